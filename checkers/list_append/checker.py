"""The entry point of the list-append checker; the package docstring describes what it decides.

Small histories are checked by the plain Python rules in phenomena.py and cycles.py. Large ones are checked as arrays (fast.py), and the
plain rules are applied only to the relevant parts.

Source: Kingsbury & Alvaro, Elle, PVLDB 2020; Adya, Weak Consistency, 1999.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.list_append.dependencies import TOO_MANY_PAIRS_REASON, Edges, has_too_many_pairs, infer_dependencies
from splitbrain.checkers.list_append.erasure import erase_lost_txns
from splitbrain.checkers.list_append.explanation import explain_cycle, explain_finding
from splitbrain.checkers.list_append.final_state import account_for_appends
from splitbrain.checkers.list_append.phenomena import find_phenomena
from splitbrain.checkers.list_append.unordered import SNAPSHOT_MODELS, decide_snapshot_models, find_ties
from splitbrain.checkers.list_append.unordered_explanation import explain_refutation
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import model_named, ruled_out
from splitbrain.checkers.transactions.component_graph import ComponentGraph
from splitbrain.checkers.transactions.components import cyclic_components, strong_components, with_real_time
from splitbrain.checkers.transactions.cycles import Cycle, find_component_cycles
from splitbrain.checkers.transactions.edges import RW, group_by_source
from splitbrain.checkers.transactions.session_models import CAUSAL, MICRO_OP_MODELS, SUFFICIENT_LEVELS
from splitbrain.checkers.transactions.txns import NEVER, Txn, format_value, read_list_txns
from splitbrain.checkers.transactions.verdicts import (
    DECIDED_MODELS,
    DECIDED_WITHOUT_RW,
    MAX_SHOWN,
    STRICT_SERIALIZABLE,
    add_spans,
    build_verdict,
    select_cycles,
    select_findings,
)
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.list_append.arrays import ListArrays

# The models that can be decided without real-time or process order.
UNTIMED_MODELS = frozenset(model for model in DECIDED_MODELS if not model.startswith("strict-") and not model.startswith("strong-"))
MIN_OPS_FOR_ARRAYS = 15_000  # below this, the plain rules are faster than loading numba


class ListAppend:
    """Checks list-append transactions. `consistency` is the promised model; the default is the context's, or strict-serializable.

    Set `overwrites` if clients append by reading a list and writing it back, and lost updates are allowed. An append that was never read
    may then have come before those that were, so it gets no dependencies, and only read-uncommitted is decided.
    """

    name: ClassVar[str] = "list-append"
    signature = signatures.LIST_TXNS

    def __init__(self, consistency: str = "", overwrites: bool = False) -> None:
        self.consistency, self.overwrites = model_named(consistency) if consistency else "", overwrites

    @staticmethod
    def warm(history: History) -> None:
        """Prepare data in the parent process before the check is forked."""
        if _is_large(history) and not history.by_sessions:
            history.shared[ListAppend.name] = _build_arrays(history)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "txns", "ok", "fail", "info" and "keys".

        Anomalies that the promised model prohibits come first, at most 8 of each type. Counts are of components for cycle types, and of
        transactions for the other types.
        """
        verdict = self._check_history(history, context)
        return account_for_appends(verdict, history, context, self.overwrites)

    def erase_lost_writes(self, history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> list[Op]:
        """Return the ops to replace, so that the lost transactions never happened."""
        return list(erase_lost_txns(history, context, may_vanish))

    def _check_history(self, history: History, context: CheckContext) -> Verdict:
        expected = self.consistency or model_named(context.expected or STRICT_SERIALIZABLE)
        verdict = self._check_dependencies(history, expected)
        if expected not in (CAUSAL, *MICRO_OP_MODELS) or self.overwrites:
            return verdict
        if not any(reason.code == "model-not-decided" for reason in verdict.list_reasons()):
            return verdict
        from splitbrain.checkers.list_append.session_models import decide_session_model

        return decide_session_model(read_list_txns(history), expected, verdict)

    def _check_dependencies(self, history: History, expected: str) -> Verdict:
        if self.overwrites:
            return check_list_txns(read_list_txns(history), expected, frozenset({"read-uncommitted"}), overwrites=True)
        if history.by_sessions and expected in SUFFICIENT_LEVELS:
            return _check_with_process_order(read_list_txns(history), expected)
        if history.by_sessions:
            txns = [txn._replace(ret=NEVER) for txn in read_list_txns(history)]
            return check_list_txns(txns, expected, UNTIMED_MODELS, "this file has only the order within each process")
        if _is_large(history) and (verdict := _check_with_arrays(history, expected)) is not None:
            return verdict
        return check_list_txns(
            read_list_txns(history), expected, crowd=lambda: _check_with_arrays(history, expected) if not _is_large(history) else None
        )


def _check_with_process_order(txns: Sequence[Txn], expected: str) -> Verdict:
    """Check a history whose positions give each process's order, but not real time."""
    decided = UNTIMED_MODELS | {model for model in DECIDED_MODELS if model.startswith("strong-session-")}
    verdict = check_list_txns(txns, expected, decided)
    if not verdict.counts:
        return verdict
    counts = Counter({type_: count for type_, count in verdict.counts.items() if not type_.endswith("-realtime")})
    anomalies = [anomaly for anomaly in verdict.anomalies if anomaly.type in counts]
    verdict.facts.pop("also_not", None)
    return build_verdict(counts, anomalies, expected, verdict.facts, frozenset(verdict.holds))


def _is_large(history: History) -> bool:
    """Return whether the history is large enough for the fast path, or is already in arrays."""
    return history.txns is not None or (len(history) > MIN_OPS_FOR_ARRAYS and use_kernels())


def _check_with_arrays(history: History, expected: str) -> Verdict | None:
    """Return the verdict of the fast path, or None if it cannot handle the history."""
    lists = history.shared[ListAppend.name] if ListAppend.name in history.shared else _build_arrays(history)
    return None if lists is None else _check_arrays(lists, expected)


def _build_arrays(history: History) -> ListArrays | None:
    """Return the history as arrays, or None if it is malformed."""
    from splitbrain.checkers.list_append.arrays import build_list_arrays

    return build_list_arrays(history)


def _check_arrays(lists: ListArrays, expected: str) -> Verdict | None:
    from splitbrain.checkers.list_append.fast_verdict import check_list_arrays

    return check_list_arrays(lists, expected)


def check_list_txns(
    txns: Sequence[Txn],
    expected: str,
    decided: frozenset[str] = DECIDED_MODELS,
    undecided: str = "",
    crowd: Callable[[], Verdict | None] = lambda: None,
    overwrites: bool = False,
) -> Verdict:
    """Check the transactions with the plain Python rules and return the verdict.

    `decided` are the models that can be decided, and `undecided` is the reason why others cannot.

    There may be too many pairs of readers and unread appends to build an edge for each (dependencies.py). The callback `crowd` is then
    asked to check the history in another way. If it returns a verdict, that verdict is used.
    """
    versions = Versions(txns, overwrites=overwrites)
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
        reason = (
            f"{format_value(element)} is appended to {format_value(key)} twice (#{first}, #{second}): "
            "a read of it cannot be traced to one append"
        )
        return Verdict.unknown("ambiguous-history", reason, facts=facts)
    nearby_only = has_too_many_pairs(versions)
    if nearby_only and (verdict := crowd()) is not None:
        return verdict
    findings = find_phenomena(versions)
    edges = infer_dependencies(versions, near=nearby_only)
    cycles = find_cycles(versions, edges)
    counts = Counter(finding.type for finding in findings) + Counter(cycle.type for cycle in cycles)
    if not counts and not any(reading.txn.outcome == OK for key in versions.keys.values() for reading in key.readings):
        return Verdict.unknown("nothing-observed", "no transaction with a read succeeded, so nothing was observed", facts=facts)
    anomalies = [explain_finding(finding) for finding in select_findings(findings, MAX_SHOWN)]
    anomalies += [explain_cycle(cycle, versions, edges) for cycle in select_cycles(cycles)]
    # Some rw edges were skipped, so only the models that ignore rw edges are decided.
    if nearby_only:
        return add_spans(
            build_verdict(counts, anomalies, expected, facts, decided & DECIDED_WITHOUT_RW, TOO_MANY_PAIRS_REASON), cycles, txns
        )
    # A snapshot model that allows these cycles may still depend on the order of unread appends.
    if cycles and not (violated := ruled_out(counts)) >= SNAPSHOT_MODELS:
        unsettled, refuted = decide_snapshot_models(
            txns, _find_cyclic_groups(versions, edges), group_by_source(edges), find_ties(versions), violated
        )
        if unsettled is not None:
            decided, undecided = decided - unsettled.models, unsettled.reason if expected in unsettled.models else undecided
        if refuted is not None:
            counts[refuted.type] += 1
            anomalies.append(explain_refutation(refuted, versions, edges))
    return add_spans(build_verdict(counts, anomalies, expected, facts, decided, undecided), cycles, txns)


def _find_cyclic_groups(versions: Versions, edges: Edges) -> list[list[int]]:
    """Return the cyclic components of dependencies and real time."""
    committed_numbers = [txn.number for txn in versions.txns if versions.committed[txn.number]]
    return cyclic_components(with_real_time(versions.txns, committed_numbers, edges), len(versions.txns))


def find_cycles(versions: Versions, edges: Edges) -> list[Cycle]:
    """Return the cycles to report, component by component."""
    txns = versions.txns
    groups = _find_cyclic_groups(versions, edges)
    if not groups:
        return []
    committed_numbers = [txn.number for txn in txns if versions.committed[txn.number]]
    # The components of the graph without rw edges prune the search for G-single-item.
    without_rw = with_real_time(txns, committed_numbers, (pair for pair, dependency in edges.items() if dependency.kind != RW))
    rank = strong_components(without_rw)
    edges_by_source = group_by_source(edges)
    return [cycle for members in groups for cycle in find_component_cycles(ComponentGraph(txns, members, edges_by_source, rank))]
