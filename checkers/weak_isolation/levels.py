"""Decide which levels a history satisfies, with a cycle for each kind of violation.

Both the weak-isolation and the rw-register checker use this. Each level implies the weaker ones, so the strongest is checked first, and a
history that satisfies it needs no other check. Biswas & Enea's levels include session order. If a cycle needs it, the anomaly's name ends
with -process, and models without sessions may still hold.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.transactions.txns import Txn
from splitbrain.checkers.weak_isolation.causes import topological
from splitbrain.checkers.weak_isolation.cycle import Step, parts, shortest
from splitbrain.checkers.weak_isolation.graph import Level, demanded
from splitbrain.checkers.weak_isolation.order import Order
from splitbrain.checkers.weak_isolation.reading import FINDINGS, INITIAL, Finding, Reading, Unclear
from splitbrain.harness.op import FAIL, INFO, OK

SHOWN = 8
TYPES = {
    Level.DEPENDENCY: "G1c",
    Level.READ_COMMITTED: "non-monotonic-read",
    Level.READ_ATOMIC: "fractured-read",
    Level.CAUSAL: "causality-violation",
}
LEVELS = {"read-committed": Level.READ_COMMITTED, "read-atomic": Level.READ_ATOMIC, "causal": Level.CAUSAL, "causal-cerone": Level.CAUSAL}


class Cycles(NamedTuple):
    """The cycles of one type and the level that they violate. `found` components have one; the first MAX_SHOWN are listed."""

    type: str
    level: Level
    found: int
    cycles: list[tuple[Order, list[Step]]]


class Judgement(NamedTuple):
    """The result of checking the levels.

    figures  the counts txns, ok, fail, info and sessions
    seen     how many reads of ok transactions returned a result
    counts   the unexplained reads by type
    shown    at most MAX_SHOWN of each type, each with the order whose transaction numbers it uses
    unclear  a read with several possible writers, if there is one
    cycles   at most one type that needs no session order, and one of a weaker level that does
    upto     the strongest level that was checked
    """

    figures: dict[str, Any]
    seen: int
    counts: Counter[str]
    shown: list[tuple[Finding, Order]]
    unclear: tuple[Unclear, Sequence[Txn]] | None
    cycles: list[Cycles]
    upto: Level = Level.CAUSAL

    @property
    def violated_level(self) -> Level | None:
        """The weakest violated level, or None."""
        if self.counts:
            return Level.READ_COMMITTED
        return min((max(found.level, Level.READ_COMMITTED) for found in self.cycles), default=None)


def judge(txns: Sequence[Txn], level: Level = Level.CAUSAL, *, sessions: bool = True, first: bool = False) -> Judgement:
    """Check register transactions, as returned by `read_register_txns`, up to a level.

    With `sessions`, the order within each process counts. With `first`, the first transaction precedes all others. Read committed and read
    atomic take O(n^1.5). Causal takes one pass per 4096 writes, over the part of the history where their keys are used.
    """
    reading = Reading(txns)
    order = Order(reading, sessions, first)
    outcomes = Counter(txn.outcome for txn in txns)
    figures: dict[str, Any] = {"txns": len(txns), **{outcome: outcomes[outcome] for outcome in (OK, FAIL, INFO)}}
    figures["sessions"] = len({txn.process for txn in txns})
    counts = Counter(finding.type for finding in reading.findings)
    shown = [(one, order) for type_ in FINDINGS for one in [one for one in reading.findings if one.type == type_][:SHOWN]]
    unclear = (reading.unclear[0], txns) if reading.unclear else None
    return Judgement(figures, reading.seen, counts, shown, unclear, _cycles(order, level), level)


def _cycles(order: Order, upto: Level) -> list[Cycles]:
    if _keeps(order, upto):
        return []
    without_sessions = _weakest(Order(order.reading, False, order.first != INITIAL), upto, "")
    if not order.sessions or (without_sessions is not None and without_sessions.level == Level.DEPENDENCY):
        return [without_sessions] if without_sessions is not None else []
    with_sessions = _weakest(order, upto if without_sessions is None else Level(without_sessions.level - 1), "-process")
    return [found for found in (without_sessions, with_sessions) if found is not None]


def _keeps(order: Order, level: Level) -> bool:
    if level == Level.CAUSAL and topological(order) is None:
        return False
    return not parts(demanded(order, level), len(order.reading.txns))


def _weakest(order: Order, upto: Level, suffix: str) -> Cycles | None:
    """Return the cycles of the weakest violated level, or None."""
    for level in Level:
        if level > upto:
            break
        edges = demanded(order, level)
        found = parts(edges, len(order.reading.txns))
        if found:
            cycles = [(order, shortest(order, level, part, edges)) for part in found[:SHOWN]]
            return Cycles(TYPES[level] + suffix, level, len(found), cycles)
    return None
