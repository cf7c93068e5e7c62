"""Events: deposits on accounts whose balance shows which deposits it includes, and how often.

Ops        add {"key": account, "value": n}: deposit 8^n; read {"key": account, "value": null -> [n, ..]}: the balance, split into its
           deposits
Values     n from 0 to 19, each deposited once on an account: written in octal, a balance has one digit per deposit, which counts it. So a
           lost, late or duplicate event shows in the balance itself, whether it comes from the log, a snapshot or a read model
Load       half deposits, half reads, over a few accounts at a time; an account with all its deposits is replaced by a new one
Final      every account is read on every node
Checker    set-full, account by account: lost, duplicate and late deposits
Needs      Counter
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Counter
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.expected_values import ExpectedElements
from splitbrain.workloads.final_reads import insist, on_every_node

BASE = 8  # a deposit may be counted up to seven times before its digit overflows into the next one
DEPOSITS_PER_ACCOUNT = 20  # 8^21 is the first power that does not fit into 64 bits


class EventsWorkload(Workload):
    """Accounts that are sums of events."""

    name: ClassVar[str] = "events"
    title: ClassVar[str] = "event-sourced accounts: a balance shows which deposits it includes; none lost, none duplicated"
    options: ClassVar[Mapping[str, Option]] = {
        "accounts": Option(4, "number of active accounts"),
        "hop": Option(False, "send each operation to a random node (non-sticky sessions)"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    grows: ClassVar[bool] = True
    model: ClassVar[str] = "linearizable"

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.accounts = max(1, int(context.options.get("accounts", 4)))
        self.hop = bool(context.options.get("hop", False))
        self.used: dict[str, None] = {}  # accounts in order of first use

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Counter: each account is a counter."""
        return Counter

    def load(self) -> Any:
        """Generate deposits and reads without end."""
        rules = _Settings(self.context.seed, self.context.prefix, tuple(self.context.nodes) if self.hop else ())
        return _Load(rules, tuple((number, 0) for number in range(self.accounts)), self.accounts)

    def final(self) -> Any:
        """Read all accounts on every node. Without a final read, a late deposit could not be told from a lost one."""

        def reads(node: str) -> list[Generator]:
            return [insist({"f": "read", "value": {"key": key, "value": None}, "node": node}, tries=5) for key in self.used]

        return on_every_node(self.context.nodes, self.context.concurrency, reads) if self.used else None

    def expect_writes(self) -> ExpectedElements:
        """Expect each acknowledged deposit."""
        return ExpectedElements()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        key = op.value["key"]
        self.used.setdefault(key)
        return client.value(key, ext=op.ext) if op.f == "read" else client.add(key, BASE ** op.value["value"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. A read's value lists each deposit as often as the balance includes it."""
        return Completion(OK, {"key": op.value["key"], "value": decode_deposits(answer)} if op.f == "read" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check for lost, late, duplicate and phantom deposits."""
        return [CheckerSpec("set-full")]

    def requires(self) -> list[Require]:
        """Require deposits and reads under load, and a final read on every node."""
        return [Require("add"), Require("read"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent deposits, which show lost updates, and reads under load, which show late ones."""
        return [Overlap(["add"]), ReadAfterWrite(["add"], ["read"], under_load=True)]


def decode_deposits(balance: int) -> Sequence[int]:
    """Return the deposits in a balance, each as often as it is counted. A negative balance gives an element that nobody added."""
    if balance < 0:
        return [balance]
    return [n for n, digit in enumerate(reversed(f"{balance:o}")) for _ in range(int(digit))]


class _Settings(NamedTuple):
    """Settings shared by all operations. `nodes` are the nodes that they may go to; empty if processes stay on their own."""

    seed: int
    prefix: str
    nodes: tuple[str, ...]


class _Load(Generator):
    """Generates deposits and reads.

    live   (account number, deposits so far) of each account in use
    fresh  the next unused account number
    n      the number of ops so far, which seeds the next op's random choices
    """

    __slots__ = ("fresh", "live", "n", "rules")

    def __init__(self, rules: _Settings, live: tuple[tuple[int, int], ...], fresh: int, n: int = 0) -> None:
        self.rules, self.live, self.fresh, self.n = rules, live, fresh, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        rules, live, fresh = self.rules, list(self.live), self.fresh
        dice = Dice(rules.seed, self.n)
        slot = dice.below(len(live))
        number, deposits = live[slot]
        reading, node = dice.below(2) == 0, dice.choice(rules.nodes) if rules.nodes else None
        if not reading:
            live[slot] = (number, deposits + 1)
            if deposits + 1 == DEPOSITS_PER_ACCOUNT:
                live[slot], fresh = (fresh, 0), fresh + 1
        value = {"key": f"{rules.prefix}a{number}", "value": None if reading else deposits}
        op = Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "read" if reading else "add", value, None, node)
        return op, _Load(rules, tuple(live), fresh, self.n + 1)
