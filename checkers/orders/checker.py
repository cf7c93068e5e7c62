"""The shop's rules for offers, orders, changes and reads.

An *offer* puts a number of *units* on sale for `lasts` seconds. An *order* buys one unit of an offer. A *change* edits an order's *text*,
which is a number that rises with each change, so a lower text is an older one. The package docstring has the rules and the op formats.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping, Sequence
from itertools import islice
from math import ceil
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, list_acts
from splitbrain.checkers.invariant import Invariant
from splitbrain.checkers.orders.names import (
    CLOCK_DRIFT,
    DEPEND_ON_ABSENCE,
    DOUBLE,
    LATE,
    LOST,
    LOST_CHANGE,
    OPS,
    OVERSOLD,
    PHANTOM,
    PHANTOM_CHANGE,
    STALE,
)
from splitbrain.checkers.transactions.txns import format_value, to_hashable
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.op import FAIL
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Verdict
from splitbrain.harness.history.history import History

Order = tuple[str, str]  # offer, order


class Orders(Invariant):
    """Checks the shop's rules. `grace` is the number of seconds after its end during which an offer may still take orders."""

    name: ClassVar[str] = "orders"
    signature = signatures.ORDERS
    options: ClassVar[dict[str, Option]] = {"grace": Option(0.0, "seconds after an offer ends during which it may still accept orders")}
    anomalies: ClassVar[Mapping[str, Sequence[str]]] = {
        **dict.fromkeys((OVERSOLD, DOUBLE, LOST, LOST_CHANGE, LATE, PHANTOM, PHANTOM_CHANGE), ()),
        STALE: ("linearizable",),
    }

    def __init__(self, grace: float = options["grace"].default) -> None:
        self.grace = float(grace)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. In a large history, the rules are applied only to the offers that the arrays do not prove sound."""
        if history.table is None or type(self) is not Orders:  # a subclass may have more rules
            return super().check(history, context)
        from splitbrain.checkers.orders.arrays import find_suspects  # loads numpy

        if (suspects := find_suspects(history, self.grace, context)) is None:
            return super().check(history, context)
        verdict = super().check(suspects.history, context)
        verdict.facts |= suspects.facts
        for summary in verdict.at_end:
            summary.acknowledged += suspects.acknowledged[summary.of]
        return verdict

    def name_unprinted(self, history: History, verdict: Verdict) -> str:
        """Name what a printed history lacks to show a late order."""
        return "the times of the operations" if verdict.valid is True and not history.ops[-1].time else ""

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield the `grace` with which the late orders would be in time."""
        if needed_grace := max((ceil(anomaly.witness["late"]) for anomaly in verdict.anomalies if anomaly.type == LATE), default=0):
            hint = (
                f"an offer may take no order later than {self.grace:g} s after its end; if it may until {needed_grace} s after: -o "
                f"grace={needed_grace}"
            )
            yield Otherwise({"grace": needed_grace}, hint)

    def broken(self, acts: Sequence[Act], context: CheckContext) -> Iterator[Anomaly]:
        """Yield the violations of each rule in turn."""
        shop = Shop.from_ops(acts, context)
        yield from find_oversold(shop)
        yield from find_double_orders(shop)
        yield from find_late_orders(shop, self.grace)
        yield from find_missing(shop)
        yield from find_phantom_orders(shop)
        yield from find_phantom_changes(shop)

    def unseen(self, acts: Sequence[Act]) -> str:
        """Return why nothing can be concluded if no order or no read succeeded, else ""."""
        missing_kinds = [f for f in ("order", "read") if not any(act.ok and act.f == f for act in acts)]
        return f"no {' and no '.join(missing_kinds)} succeeded" if missing_kinds else ""

    def at_end(self, acts: Sequence[Act], context: CheckContext) -> list[AtEnd]:
        """Count the acknowledged offers, orders and latest texts that the final reads miss."""
        return summarize_final_reads(Shop.from_ops(acts, context), context.nodes) if context.phases else []

    def facts(self, acts: Sequence[Act]) -> dict[str, Any]:
        """Return the number of successful ops of each kind."""
        return {f: sum(act.ok and act.f == f for act in acts) for f in OPS}


class Shop(NamedTuple):
    """The ops of a history, indexed by offer and order.

    offers   offer -> its op
    orders   order -> all attempts to place it
    changes  order -> its changes
    reads    the successful reads
    final    the invocation indices of the reads that must show everything
    units    order -> unit -> the first op that shows it
    shown    order -> text -> the first read that shows it
    """

    offers: dict[str, Act]
    orders: dict[Order, list[Act]]
    changes: dict[Order, list[Act]]
    reads: list[Act]
    final: frozenset[int]
    units: dict[Order, dict[int, Act]]
    shown: dict[Order, dict[Hashable, Act]]

    @classmethod
    def from_ops(cls, acts: Sequence[Act], context: CheckContext) -> Shop:
        """Build the index from the ops."""
        reads = [act for act in acts if act.f == "read" and act.ok]
        shop = cls({act.asked["offer"]: act for act in acts if act.f == "offer"}, {}, {}, reads, _find_final_reads(reads, context), {}, {})
        for act in acts:
            if act.f in ("order", "change"):
                order_key = act.asked["offer"], act.asked["order"]
                (shop.orders if act.f == "order" else shop.changes).setdefault(order_key, []).append(act)
                if act.f == "order" and act.ok:
                    shop.units.setdefault(order_key, {}).setdefault(act.given["unit"], act)
        for read in reads:
            for offer, shown_orders in read.given["orders"].items():
                for order, entry in (shown_orders or {}).items():
                    shop.units.setdefault((offer, order), {}).setdefault(entry["unit"], read)
                    shop.shown.setdefault((offer, order), {}).setdefault(to_hashable(entry["text"]), read)
        return shop


def _find_final_reads(reads: Sequence[Act], context: CheckContext) -> frozenset[int]:
    """Return the invocation index of each node's last read of each offer. In a run with phases, only the final phase counts."""
    start = next((phase.start for phase in context.phases if phase.name == "final"), None)
    if context.phases:
        reads = [read for read in reads if start is not None and read.began >= start]
    last = {(read.node, offer): read.call for read in reads for offer in read.asked["offers"]}
    return frozenset(last.values())


def find_oversold(shop: Shop) -> Iterator[Anomaly]:
    """Yield an anomaly for each unit that two orders have, or that the offer never had."""
    # Invert `shop.units` into (offer, unit) -> order -> the op that shows that the order has the unit.
    holders: dict[tuple[str, int], dict[str, Act]] = {}
    for (offer, order), units in shop.units.items():
        for unit, act in units.items():
            holders.setdefault((offer, unit), {})[order] = act
    for (offer, unit), unit_holders in sorted(holders.items()):
        evidence_ops = [op for act in unit_holders.values() for op in act.ops]
        if len(unit_holders) > 1:
            who = " and ".join(f"order {order} (#{act.call}{act.place})" for order, act in unit_holders.items())
            yield Anomaly(OVERSOLD, f"unit {unit} of {offer} was sold to {who}", evidence_ops, "twice", offer)
        unit_count = shop.offers[offer].asked["units"] if offer in shop.offers else None
        if unit_count is not None and not 0 <= unit < unit_count:
            order, act = next(iter(unit_holders.items()))
            evidence_ops = shop.offers[offer].ops + act.ops
            yield Anomaly(
                OVERSOLD,
                f"order {order} (#{act.call}{act.place}) has unit {unit} of {offer}, which has {unit_count}",
                evidence_ops,
                "beyond",
                offer,
            )


def find_double_orders(shop: Shop) -> Iterator[Anomaly]:
    """Yield an anomaly for each order for which two responses name different units."""
    for (offer, order), units in shop.units.items():
        if len(units) > 1:
            two = list(islice(units.items(), 2))
            message = " and ".join(f"unit {unit} (#{act.ret}{act.place})" for unit, act in two)
            yield Anomaly(DOUBLE, f"order {order} of {offer} has {message}", [op for _, act in two for op in act.ops], "double", offer)


def find_late_orders(shop: Shop, grace: float) -> Iterator[Anomaly]:
    """Yield an anomaly for each existing order that was first requested after its offer had certainly ended."""
    for order_key, attempts in shop.orders.items():
        (offer, order), offer_op = order_key, shop.offers.get(order_key[0])
        if offer_op is None or not offer_op.ok or order_key not in shop.units:
            continue
        # A retry may only repeat the answer to an attempt that was in time, so check the first attempt that was not refused.
        act = next((act for act in attempts if act.outcome != FAIL), attempts[0])
        # The offer opened no later than its acknowledgement, so it has certainly closed `lasts` after that, allowing for drift.
        deadline = offer_op.ended + round((offer_op.asked["lasts"] * (1 + CLOCK_DRIFT) + grace) * 1e9)
        if act.began > deadline:
            seconds_late = (act.began - deadline) / 1e9 + grace
            message = (
                f"order {order} (#{act.call}{act.place}) was accepted, though it came {seconds_late:.3f} s after the end of {offer} "
                f"(#{offer_op.call})"
            )
            evidence = next(iter(shop.units[order_key].values()))
            yield Anomaly(
                LATE,
                message,
                offer_op.ops + act.ops + (evidence.ops if evidence is not act else []),
                "late",
                offer,
                witness={"late": seconds_late},
            )


def find_missing(shop: Shop) -> Iterator[Anomaly]:
    """Yield one anomaly per acknowledged offer, order or text that a later read misses: lost if a final read misses it, else stale."""
    # Take each order's earliest acknowledgement: every read that begins after it must show the order.
    by_offer: dict[str, list[tuple[str, Act]]] = {}
    for (offer, order), attempts in shop.orders.items():
        if acknowledged := [act for act in attempts if act.ok]:
            by_offer.setdefault(offer, []).append((order, min(acknowledged, key=lambda act: act.ret)))
    reported: dict[tuple[str | None, Order], Anomaly] = {}
    for read in shop.reads:
        for offer in read.asked["offers"]:
            shown_orders = read.given["orders"].get(offer)
            candidates = [((offer, ""), _check_missing_offer(shop, read, offer))] if shown_orders is None else []
            candidates += [
                ((offer, order), _check_missing_order(shop, read, (offer, order), act, shown_orders or {}))
                for order, act in by_offer.get(offer, ())
            ]
            for subject, anomaly in candidates:
                if anomaly is None:
                    continue
                # Report each missing thing once, by the first read that missed it. A loss replaces a stale read, as it is worse.
                previous = reported.get((anomaly.kind, subject))
                if previous is None or (previous.type == STALE and anomaly.type != STALE):
                    reported[anomaly.kind, subject] = anomaly
    yield from reported.values()


def _check_missing_offer(shop: Shop, read: Act, offer: str) -> Anomaly | None:
    """Return the anomaly for a read that lacks this offer, or None if the offer was not acknowledged before the read."""
    act = shop.offers.get(offer)
    if act is None or not act.ok or act.ret > read.call:
        return None
    message = f"offer {offer} was acknowledged (#{act.ret}), and read #{read.call}{read.place} does not show it"
    return Anomaly(LOST if read.call in shop.final else STALE, message, act.ops + read.ops, "offer", offer)


def _check_missing_order(shop: Shop, read: Act, order_key: Order, act: Act, shown_orders: Mapping[str, Any]) -> Anomaly | None:
    """Return an anomaly if this read misses the order that `act` acknowledged, or its latest text.

    `shown_orders` is what the read returned for the offer: order -> {"unit", "text"}.
    """
    (offer, order), is_final = order_key, read.call in shop.final
    if act.ret > read.call:
        return None
    if order not in shown_orders:
        message = f"order {order} of {offer} was acknowledged (#{act.ret}), and read #{read.call}{read.place} does not show it"
        return Anomaly(LOST if is_final else STALE, message, act.ops + read.ops, "order", offer)
    text = shown_orders[order]["text"]
    number = text if type(text) is int else 0
    newer = [change for change in shop.changes.get(order_key, ()) if change.ok and change.ret < read.call and change.asked["text"] > number]
    if not newer:
        return None
    message = (
        f"order {order} of {offer} was given text {newer[-1].asked['text']} (acknowledged, #{newer[-1].ret}), "
        f"and read #{read.call}{read.place} shows {text}"
    )
    return Anomaly(LOST_CHANGE if is_final else STALE, message, act.ops + newer[-1].ops + read.ops, "change", offer)


def summarize_final_reads(shop: Shop, nodes: Sequence[str]) -> list[AtEnd]:
    """Compare what was acknowledged before the final reads with each node's last read.

    An offer is skipped unless every node that made a final read has read it.
    """
    # Index the final reads by offer and node.
    final_reads: dict[str, dict[str, Act]] = {}
    for read in shop.reads:
        for offer in read.asked["offers"] if read.call in shop.final and read.node else ():
            final_reads.setdefault(offer, {})[str(read.node)] = read
    answering_nodes = {node for by_node in final_reads.values() for node in by_node}
    began = min((read.call for by_node in final_reads.values() for read in by_node.values()), default=0)
    offers, orders, texts = AtEnd("offers"), AtEnd("orders"), AtEnd("texts")
    # Count only the orders that were acknowledged before the first final read began, since all final reads must show those.
    acknowledged_orders: dict[str, list[str]] = {}
    for (offer, order), tries in shop.orders.items():
        if any(act.ok and act.ret < began for act in tries):
            acknowledged_orders.setdefault(offer, []).append(order)
    for offer, by_node in final_reads.items():
        if by_node.keys() != answering_nodes:
            continue
        # `AtEnd.add` takes the expected items and, for each node, the items that it has.
        shown = {node: read.given["orders"].get(offer) for node, read in by_node.items()}
        offer_op = shop.offers.get(offer)
        if offer_op is not None and offer_op.ok:
            offers.add(
                (offer,),
                {node: () if offer_orders is None else (offer,) for node, offer_orders in shown.items()},
                [*answering_nodes, *nodes],
            )
        orders.add(
            acknowledged_orders.get(offer, ()),
            {node: offer_orders or () for node, offer_orders in shown.items()},
            [*answering_nodes, *nodes],
        )
        for order in acknowledged_orders.get(offer, ()):
            latest = max((act.asked["text"] for act in shop.changes.get((offer, order), ()) if act.ok and act.ret < began), default=0)
            text_by_node = {
                node: offer_orders[order]["text"] for node, offer_orders in shown.items() if offer_orders and order in offer_orders
            }
            if latest and text_by_node:  # a missing order is counted as an order
                newest = {node: (order,) if type(text) is int and text >= latest else () for node, text in text_by_node.items()}
                texts.add((order,), newest, [])
    return [summary for summary in (offers, orders, texts) if summary.acknowledged]


def find_phantom_orders(shop: Shop) -> Iterator[Anomaly]:
    """Yield an anomaly for each order that a read shows although it was never placed, or was always refused."""
    for (offer, order), texts in shop.shown.items():
        read, attempts = next(iter(texts.values())), shop.orders.get((offer, order), [])
        if not _is_accounted_for(attempts, read):
            refused = next((act for act in attempts if act.outcome == FAIL), None)
            why = f"its customer was refused (#{refused.ret})" if refused is not None else "it was never placed"
            message = f"read #{read.call}{read.place} shows order {order} of {offer}, but {why}"
            yield Anomaly(PHANTOM, message, read.ops + [op for act in attempts for op in act.ops], "order from nowhere", offer)


def find_phantom_changes(shop: Shop) -> Iterator[Anomaly]:
    """Yield an anomaly for each text that a read shows although no client wrote it, or only refused changes did."""
    for (offer, order), texts in shop.shown.items():
        for text, read in texts.items():
            changes = [act for act in shop.changes.get((offer, order), ()) if to_hashable(act.asked["text"]) == text]
            if text != to_hashable(None) and not _is_accounted_for(changes, read):
                message = (
                    f"read #{read.call}{read.place} shows text {format_value(text)} of order {order} of {offer}, which was never written"
                )
                yield Anomaly(PHANTOM_CHANGE, message, read.ops + [op for act in changes for op in act.ops], "text from nowhere", offer)


def _is_accounted_for(attempts: Sequence[Act], read: Act) -> bool:
    """Return whether one of these ops may have caused what the read shows."""
    return any(act.outcome != FAIL and act.call < read.ret for act in attempts)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops alone break the same rule.

    If the rule depends on the absence of an op, all orders and changes of that offer are included.
    """
    all_ops = list_acts(history)
    depends_on_absence = anomaly.type in DEPEND_ON_ABSENCE
    quoted = [
        act
        for act in all_ops
        if act.call in anomaly.ops or (depends_on_absence and act.f in ("order", "change") and act.asked["offer"] == anomaly.key)
    ]
    return any((repeated.kind, repeated.key) == (anomaly.kind, anomaly.key) for repeated in Orders().broken(quoted, CheckContext()))
