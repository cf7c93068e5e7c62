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
from splitbrain.checkers.weak_isolation.base_order import BaseOrder
from splitbrain.checkers.weak_isolation.causes import sort_topologically
from splitbrain.checkers.weak_isolation.cycle import Step, find_cyclic_parts, find_shortest_cycle
from splitbrain.checkers.weak_isolation.graph import Level, required_edges
from splitbrain.checkers.weak_isolation.reads_from import FINDING_TYPES, INITIAL, AmbiguousRead, Finding, ReadsFrom
from splitbrain.harness.core.op import FAIL, INFO, OK

MAX_SHOWN = 8
CYCLE_TYPE_BY_LEVEL = {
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
    cycles: list[tuple[BaseOrder, list[Step]]]


class LevelResult(NamedTuple):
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
    shown: list[tuple[Finding, BaseOrder]]
    unclear: tuple[AmbiguousRead, Sequence[Txn]] | None
    cycles: list[Cycles]
    upto: Level = Level.CAUSAL

    @property
    def violated_level(self) -> Level | None:
        """The weakest violated level, or None."""
        if self.counts:
            return Level.READ_COMMITTED
        return min((max(violation.level, Level.READ_COMMITTED) for violation in self.cycles), default=None)


def check_levels(txns: Sequence[Txn], level: Level = Level.CAUSAL, *, sessions: bool = True, first: bool = False) -> LevelResult:
    """Check register transactions, as returned by `read_register_txns`, up to a level.

    With `sessions`, the order within each process counts. With `first`, the first transaction precedes all others. Read committed and read
    atomic take O(n^1.5). Causal takes one pass per 4096 writes, over the part of the history where their keys are used.
    """
    reads_from = ReadsFrom(txns)
    order = BaseOrder(reads_from, sessions, first)
    outcomes = Counter(txn.outcome for txn in txns)
    facts: dict[str, Any] = {"txns": len(txns), **{outcome: outcomes[outcome] for outcome in (OK, FAIL, INFO)}}
    facts["sessions"] = len({txn.process for txn in txns})
    counts = Counter(finding.type for finding in reads_from.findings)
    shown = [(one, order) for type_ in FINDING_TYPES for one in [one for one in reads_from.findings if one.type == type_][:MAX_SHOWN]]
    ambiguous = (reads_from.unclear[0], txns) if reads_from.unclear else None
    return LevelResult(facts, reads_from.seen, counts, shown, ambiguous, _find_cycles(order, level), level)


def _find_cycles(order: BaseOrder, upto: Level) -> list[Cycles]:
    """Return the weakest violation that needs no session order, and any still weaker level that is violated with session order."""
    if _satisfies(order, upto):
        return []
    without_sessions = _find_weakest_violation(BaseOrder(order.reading, False, order.first != INITIAL), upto, "")
    if not order.sessions or (without_sessions is not None and without_sessions.level == Level.DEPENDENCY):
        return [without_sessions] if without_sessions is not None else []
    with_sessions = _find_weakest_violation(order, upto if without_sessions is None else Level(without_sessions.level - 1), "-process")
    return [violation for violation in (without_sessions, with_sessions) if violation is not None]


def _satisfies(order: BaseOrder, level: Level) -> bool:
    if level == Level.CAUSAL and sort_topologically(order) is None:
        return False
    return not find_cyclic_parts(required_edges(order, level), len(order.reading.txns))


def _find_weakest_violation(order: BaseOrder, upto: Level, suffix: str) -> Cycles | None:
    """Return the cycles of the weakest violated level, or None."""
    for level in Level:
        if level > upto:
            break
        edges = required_edges(order, level)
        components = find_cyclic_parts(edges, len(order.reading.txns))
        if components:
            cycles = [(order, find_shortest_cycle(order, level, component, edges)) for component in components[:MAX_SHOWN]]
            return Cycles(CYCLE_TYPE_BY_LEVEL[level] + suffix, level, len(components), cycles)
    return None
