"""The entry point of the list-append checker; the package docstring describes what it decides.

Small histories are checked by the plain Python rules in phenomena.py and cycles.py. Large ones are checked as arrays (fast.py), and the
plain rules are applied only to the relevant parts.

Source: Kingsbury & Alvaro, Elle, PVLDB 2020; Adya, Weak Consistency, 1999.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from splitbrain.checkers.list_append.dependencies import CROWDED, Edges, crowded, dependencies
from splitbrain.checkers.list_append.either import tell_either
from splitbrain.checkers.list_append.ends import appends_at_end
from splitbrain.checkers.list_append.phenomena import phenomena
from splitbrain.checkers.list_append.story import tell_cycle, tell_finding
from splitbrain.checkers.list_append.unordered import FAMILY, settle, ties
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import model_named, ruled_out
from splitbrain.checkers.transactions.components import cyclic_components, strong_components, with_real_time
from splitbrain.checkers.transactions.composition import BY_READS, DECIDED, SHOWN, STRICT, compose, first_of_each, shown
from splitbrain.checkers.transactions.cycles import Cycle, cycles
from splitbrain.checkers.transactions.edges import RW, group
from splitbrain.checkers.transactions.region import Region
from splitbrain.checkers.transactions.txns import NEVER, Txn, read_txns, show
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.history import History
from splitbrain.harness.op import INVOKE, OK, Op
from splitbrain.harness.verdict import Verdict

if TYPE_CHECKING:
    from splitbrain.checkers.list_append.arrays import Lists
    from splitbrain.harness.history.columns import Columns

# The models that can be decided without real-time or process order.
UNTIMED = frozenset(model for model in DECIDED if not model.startswith("strict-") and not model.startswith("strong-"))
LARGE = 15_000  # below this, the plain rules are faster than loading numba


class ListAppend:
    """Checks list-append transactions. `consistency` is the promised model; the default is the context's, or strict-serializable."""

    name: ClassVar[str] = "list-append"

    def __init__(self, consistency: str = "") -> None:
        self.consistency = model_named(consistency) if consistency else ""

    @staticmethod
    def warm(history: History) -> None:
        """Prepare data in the parent process before the check is forked, and compile missing kernels outside its budget."""
        if _is_large(history) and not history.by_sessions and _compilable():
            from splitbrain.checkers.list_append.edge_kernels import named
            from splitbrain.harness.compiled.kernels import announce

            if announce(named, "checking a large history of lists"):
                ListAppend.compile_kernels(None)
            history.shared[ListAppend.name] = _lists(history)

    @staticmethod
    def compile_kernels(columns: Columns | None) -> None:
        """Compile the kernels for large histories by checking a small one with a lost update. `columns` is unused."""
        values: list[Any] = [[["r", 1, []], ["append", 1, 1], ["append", 2, 1]], [["r", 1, []], ["append", 1, 2], ["r", 2, [1]]]]
        ops = [Op(0, 0, i % 2, type_, "txn", values[i % 2]) for i, type_ in enumerate((INVOKE, INVOKE, OK, OK))]
        lists = _lists(History(ops))
        assert lists is not None, "the small history is regular"
        _judge_lists(lists, STRICT)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "txns", "ok", "fail", "info" and "keys".

        Anomalies that the promised model prohibits come first, at most 8 of each type. Counts are of components for cycle types, and of
        transactions for the other types.
        """
        verdict = self._check_history(history, context)
        verdict.at_end = appends_at_end(history, context)
        return verdict

    def _check_history(self, history: History, context: CheckContext) -> Verdict:
        expected = self.consistency or model_named(context.expected or STRICT)
        if history.by_sessions:
            txns = [txn._replace(ret=NEVER) for txn in read_txns(history)]
            return judge(txns, expected, UNTIMED, "this file has only the order within each process")
        if _is_large(history) and (verdict := _by_arrays(history, expected)) is not None:
            return verdict
        return judge(read_txns(history), expected, crowd=lambda: _by_arrays(history, expected) if not _is_large(history) else None)


def _is_large(history: History) -> bool:
    """Return whether the history is large enough for the fast path, or is already in arrays."""
    return len(history) > LARGE or history.txns is not None


def _by_arrays(history: History, expected: str) -> Verdict | None:
    """Return the verdict of the fast path, or None if it cannot handle the history."""
    lists = history.shared[ListAppend.name] if ListAppend.name in history.shared else _lists(history)
    return None if lists is None else _judge_lists(lists, expected)


def _lists(history: History) -> Lists | None:
    """Return the history as arrays, or None if it is malformed or there is no writable folder for compiled code."""
    if not _compilable():
        return None
    from splitbrain.checkers.list_append.arrays import lists_of

    return lists_of(history)


def _compilable() -> bool:
    try:
        from splitbrain.checkers.list_append import kernels
    except RuntimeError:  # no writable folder for compiled code
        return False
    return kernels is not None


def _judge_lists(lists: Lists, expected: str) -> Verdict | None:
    from splitbrain.checkers.list_append.selected import judge_lists

    return judge_lists(lists, expected)


def judge(
    txns: Sequence[Txn],
    expected: str,
    decided: frozenset[str] = DECIDED,
    undecided: str = "",
    crowd: Callable[[], Verdict | None] = lambda: None,
) -> Verdict:
    """Check the transactions with the plain Python rules and return the verdict.

    `decided` are the models that can be decided, and `undecided` is the reason why others cannot. `crowd` is tried first if there are too
    many pairs of readers and unread appends (dependencies.py); a verdict that it returns is used instead.
    """
    versions = Versions(txns)
    outcomes = Counter(txn.outcome for txn in txns)
    facts: dict[str, Any] = {
        "txns": len(txns),
        "ok": outcomes["ok"],
        "fail": outcomes["fail"],
        "info": outcomes["info"],
        "keys": len(versions.keys),
    }
    if versions.repeated is not None:
        key, element, first, second = versions.repeated
        reason = f"{show(element)} is appended to {show(key)} twice (#{first}, #{second}): a read of it does not show which one it saw"
        return Verdict("unknown", reason=reason, facts=facts)
    near = crowded(versions)
    if near and (verdict := crowd()) is not None:
        return verdict
    findings = phenomena(versions)
    edges = dependencies(versions, near=near)
    found = find_cycles(versions, edges)
    counts = Counter(finding.type for finding in findings) + Counter(cycle.type for cycle in found)
    if not counts and not any(reading.txn.outcome == OK for key in versions.keys.values() for reading in key.readings):
        return Verdict("unknown", reason="no transaction with a read succeeded, so nothing was observed", facts=facts)
    anomalies = [tell_finding(finding) for finding in first_of_each(findings, SHOWN)]
    anomalies += [tell_cycle(cycle, versions, edges) for cycle in shown(found)]
    # Some rw edges were skipped, so only the models that ignore rw edges are decided.
    if near:
        return compose(counts, anomalies, expected, facts, decided & BY_READS, CROWDED)
    # A snapshot model that allows these cycles may still depend on the order of unread appends.
    if found and not (violated := ruled_out(counts)) >= FAMILY:
        unsettled, refuted = settle(txns, _groups(versions, edges), group(edges), ties(versions), violated)
        if unsettled is not None:
            decided, undecided = decided - unsettled.models, unsettled.reason if expected in unsettled.models else undecided
        if refuted is not None:
            counts[refuted.type] += 1
            anomalies.append(tell_either(refuted, versions, edges))
    return compose(counts, anomalies, expected, facts, decided, undecided)


def _groups(versions: Versions, edges: Edges) -> list[list[int]]:
    """Return the cyclic components of dependencies and real time."""
    nodes = [txn.number for txn in versions.txns if versions.committed[txn.number]]
    return cyclic_components(with_real_time(versions.txns, nodes, edges), len(versions.txns))


def find_cycles(versions: Versions, edges: Edges) -> list[Cycle]:
    """Return the cycles to report, component by component."""
    txns = versions.txns
    groups = _groups(versions, edges)
    if not groups:
        return []
    nodes = [txn.number for txn in txns if versions.committed[txn.number]]
    # The components of the graph without rw edges prune the search for G-single-item.
    without_rw = with_real_time(txns, nodes, (pair for pair, why in edges.items() if why.kind != RW))
    rank = strong_components(without_rw)
    following = group(edges)
    return [cycle for members in groups for cycle in cycles(Region(txns, members, following, rank))]
