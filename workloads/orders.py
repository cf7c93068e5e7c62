"""Orders: a shop whose offers have few units and a closing time; orders, changes of orders, reads of everything that was sold.

Ops        offer {"offer", "units", "lasts"}; order {"offer", "order"} -> with "unit"; change {"offer", "order", "text": n};
           read {"offers": [..]} -> with "orders": {offer: {order: {"unit", "text"}}}
Values     offers and orders are used once, but a customer who got no answer retries on any node; texts of an order count from 1, and each
           change is made after the previous one was acknowledged
Load       five live offers, some with few units; orders continue until shortly after an offer's end; old offers are read in turn
Final      every offer is read on every node
Checker    orders: no unit sold twice, no order or change lost, no order after the end
Needs      Orders

An offer closes `lasts` seconds after the controller sent it, by the controller's own clock, which counts as true time.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Orders
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import insist, on_every_node

SECOND = 1_000_000_000
LIVE_OFFERS = 5  # offers at a time
FEW_UNITS, MANY_UNITS = 3, 60  # units of an offer: with few, customers compete; with many, the offer ends by time
OFFER_DURATIONS_S = (0.8, 1.0, 1.2)
LATE_ORDERS_NS = SECOND  # how long customers continue to order after the end
OFFERS_PER_READ, OFFERS_PER_FINAL_READ = 8, 20  # offers in one read
MAX_CHANGEABLE = 40  # number of acknowledged orders kept for later changes


class OrdersWorkload(Workload):
    """Customers who place, change and read the orders of a shop."""

    name: ClassVar[str] = "orders"
    title: ClassVar[str] = "a shop's orders: no unit sold twice, no order or update lost, none accepted after the offer ends"
    options: ClassVar[Mapping[str, Option]] = {
        "reads": Option(0.15, "fraction of operations that read offers"),
        "changes": Option(0.2, "fraction of operations that change an order"),
        "grace": Option(0.0, "seconds after an offer ends during which it may still accept orders"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "linearizable"

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.used: dict[str, None] = {}  # offers in order of use

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Orders."""
        return Orders

    def load(self) -> Any:
        """Generate offers, orders, changes and reads without end."""
        context = self.context
        options = {name: option.default for name, option in self.options.items()} | dict(context.options)
        return _Customers(_Settings(context.seed, f"{context.prefix}o", float(options["reads"]), float(options["changes"])))

    def final(self) -> Any:
        """Read all offers on every node, with retries."""
        offers = list(self.used)
        groups = [offers[i : i + OFFERS_PER_FINAL_READ] for i in range(0, len(offers), OFFERS_PER_FINAL_READ)]
        context = self.context
        return on_every_node(
            context.nodes,
            context.concurrency,
            lambda node: [insist({"f": "read", "value": {"offers": group}, "node": node}) for group in groups],
        )

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        value = op.value
        if op.f == "offer":
            self.used[value["offer"]] = None
            return client.offer(value["offer"], value["units"], time.time() + value["lasts"], ext=op.ext)
        if op.f == "order":
            return client.order(value["offer"], value["order"], ext=op.ext)
        if op.f == "change":
            return client.change(value["offer"], value["order"], value["text"], ext=op.ext)
        return client.orders(value["offers"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the unit of an order or the result of a read."""
        result_field = {"order": "unit", "read": "orders"}.get(op.f)
        return Completion(OK, {**op.value, result_field: answer} if result_field else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check the shop's business rules."""
        return [CheckerSpec("orders", {"grace": float(self.context.options.get("grace", 0.0))})]

    def requires(self) -> list[Require]:
        """Require orders and reads under load, and a final read on every node."""
        return [Require("order"), Require("read"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent orders, which compete for a unit, and reads under load that follow them on other nodes."""
        return [Overlap(["order"], keys=["offer"]), ReadAfterWrite(["order"], ["read"], keys=["offer", "offers"], under_load=True)]


class _Settings(NamedTuple):
    """Settings shared by the whole run. `reads` and `changes` are the shares of ops that read offers and that change an order."""

    seed: int
    prefix: str
    reads: float
    changes: float


class _LiveOffer(NamedTuple):
    """An offer that customers order from until the run time `until`, in nanoseconds."""

    offer: str
    until: int


class _ChangeableOrder(NamedTuple):
    """An acknowledged order without a pending change, with the last text that was tried."""

    offer: str
    order: str
    text: int


class _Customers(Generator):
    """Generates the customers' operations.

    n, offered  the number of operations, and of offers, so far
    opening     the number of offers that have not been acknowledged yet
    live        the acknowledged offers that customers still order from
    changeable  the orders that may be changed next
    unheard     (offer, order) of the orders with an unknown outcome, which are retried next
    """

    __slots__ = ("changeable", "live", "n", "offered", "opening", "rules", "unheard")

    def __init__(
        self,
        rules: _Settings,
        n: int = 0,
        offered: int = 0,
        opening: int = 0,
        live: tuple[_LiveOffer, ...] = (),
        changeable: tuple[_ChangeableOrder, ...] = (),
        unheard: tuple[tuple[str, str], ...] = (),
    ) -> None:
        self.rules, self.n, self.offered, self.opening, self.live = rules, n, offered, opening, live
        self.changeable, self.unheard = changeable, unheard

    def _replace(self, **changed: Any) -> _Customers:
        fields = {name: changed.get(name, getattr(self, name)) for name in self.__slots__ if name != "rules"}
        return _Customers(self.rules, **fields)

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        rules, dice = self.rules, Dice(self.rules.seed, self.n)
        live = tuple(live_offer for live_offer in self.live if live_offer.until > ctx.time)
        updated_fields: dict[str, Any] = {"n": self.n + 1, "live": live}
        sample = dice.random()
        if len(live) + self.opening < LIVE_OFFERS:
            units = dice.choice((FEW_UNITS, MANY_UNITS))
            f, value = "offer", {"offer": f"{rules.prefix}{self.offered}", "units": units, "lasts": dice.choice(OFFER_DURATIONS_S)}
            updated_fields.update(offered=self.offered + 1, opening=self.opening + 1)
        elif sample < rules.reads or not (live or self.unheard):
            # Read a window of offers that moves through all of them but the newest.
            readable_offers = max(1, self.offered - 1)
            f, value = (
                "read",
                {
                    "offers": [
                        f"{rules.prefix}{(self.n * OFFERS_PER_READ + i) % readable_offers}"
                        for i in range(min(OFFERS_PER_READ, readable_offers))
                    ]
                },
            )
        elif sample < rules.reads + rules.changes and self.changeable:
            offer, order, text = self.changeable[0]
            f, value = "change", {"offer": offer, "order": order, "text": text + 1}
            updated_fields["changeable"] = self.changeable[1:]
        elif self.unheard:
            f, value = "order", dict(zip(("offer", "order"), self.unheard[0]))
            updated_fields["unheard"] = self.unheard[1:]
        else:
            f, value = "order", {"offer": dice.choice(live).offer, "order": str(self.n)}
        return Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, f, value), self._replace(**updated_fields)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE or event.f not in ("offer", "order", "change"):
            return self
        value, succeeded = event.value, event.type == OK
        if event.f == "offer":
            until = event.time + round(value["lasts"] * SECOND) + LATE_ORDERS_NS
            return self._replace(opening=self.opening - 1, live=(*self.live, _LiveOffer(value["offer"], until)) if succeeded else self.live)
        if event.f == "order" and event.type == INFO:
            return self._replace(unheard=(*self.unheard, (value["offer"], value["order"])))
        if not succeeded or len(self.changeable) >= MAX_CHANGEABLE:
            # An order is changed again only after an acknowledgement, so that its texts take effect in order.
            return self  # a change after one with an unknown outcome could be overtaken by it
        return self._replace(changeable=(*self.changeable, _ChangeableOrder(value["offer"], value["order"], value.get("text", 0))))
