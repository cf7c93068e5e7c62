"""Turn anomalies into a verdict: which models are ruled out, which certainly hold, and whether the promised one does.

The list and register checkers find anomalies in different ways, but what an anomaly means for a model is the same, and is listed in
checkers/data/models.tsv. A model that no anomaly rules out holds only if the caller says that its rules decide that model.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Protocol, TypeVar

from splitbrain.checkers.models import ruled_out, strongest, weakest
from splitbrain.checkers.transactions.cycles import CYCLE_TYPES, Cycle
from splitbrain.checkers.transactions.session_models import (
    MICRO_OP_MODELS,
    SEQUENTIAL,
    SUFFICIENT_LEVELS,
    is_established,
    list_prohibited_types,
    list_violated_with,
)
from splitbrain.checkers.transactions.txns import Txn
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, Anomaly, Reason, Verdict

MAX_SHOWN = 8
STRICT_SERIALIZABLE = "strict-serializable"
# Anomaly type -> its position in reports. Smaller is more severe.
SEVERITY = {
    type_: place
    for place, type_ in enumerate((
        "duplicate-elements", "incompatible-order", "cyclic-versions", "garbage-read", "dirty-update", "G1a", "G1b", "future-read",
        "internal", "lost-update", "fractured-read", *CYCLE_TYPES,
    ))
}  # fmt: skip
# The models that cycles and phenomena decide when the version order is known.
DECIDED_MODELS = frozenset({
    "read-uncommitted", "read-committed", "consistent-view", "repeatable-read", "snapshot-isolation", "serializable", "strict-serializable",
    "read-atomic", "strong-read-uncommitted", "strong-read-committed", "strong-session-read-uncommitted", "strong-session-read-committed",
    "strong-session-serializable", "strong-session-snapshot-isolation", "strong-snapshot-isolation",
})  # fmt: skip

# Those that no rw edge can violate, so they are decided even if some rw edges are unknown.
DECIDED_WITHOUT_RW = frozenset({
    "read-uncommitted", "read-committed", "strong-session-read-uncommitted", "strong-session-read-committed", "strong-read-uncommitted",
    "strong-read-committed", "read-atomic",
})  # fmt: skip


def build_verdict(
    counts: Counter[str], anomalies: Iterable[Anomaly], expected: str, facts: dict[str, Any], decided: frozenset[str], undecided: str = ""
) -> Verdict:
    """Return the verdict for the promised model, `expected`.

    `decided` are the models that hold, with all that they imply, unless an anomaly rules them out. `undecided` is the reason to report if
    the promised model is not among them. If any model is violated, the verdict's facts gain "also_not": the violated models other than the
    weakest ones, which are listed in `not`.
    """
    anomalies = list(anomalies)
    prohibited_types = list_prohibited_types(expected)
    if expected in SUFFICIENT_LEVELS:  # the table does not say what rules out a session model
        for anomaly in anomalies:
            if anomaly.type in prohibited_types:
                anomaly.rules_out = list(dict.fromkeys([*anomaly.rules_out, *list_violated_with(expected)]))
    # A type violates the promised model if the table says so, or if one of its anomalies names that model itself.
    violating_types = {type_ for type_ in counts if type_ in prohibited_types} | {
        anomaly.type for anomaly in anomalies if expected in anomaly.rules_out
    }
    violated_models = ruled_out(counts).union(*(anomaly.rules_out for anomaly in anomalies))
    # Report the violating types first, and the more severe ones first within each group.
    sort_key = {type_: (type_ not in violating_types, SEVERITY.get(type_, len(SEVERITY)), type_) for type_ in counts}
    tolerated_types = sorted(frozenset(counts) - violating_types, key=sort_key.__getitem__)
    holding_models = decided - violated_models
    # The absence of anomalies is not enough: a decided model that holds must imply the promised one.
    valid: Any = False if violating_types else True if is_established(expected, holding_models) else "unknown"
    reasons = []
    if valid == "unknown":
        reason = undecided or f"the anomalies do not violate {expected}, but these rules cannot show that it holds either"
        if not prohibited_types:
            reason = f"no anomaly violates {expected}, but no model that implies it was shown to hold either"
        reasons = [Reason("model-not-decided", reason)]
    elif counts and valid:
        reasons = [Reason(ALLOWED_ANOMALIES, f"{expected} allows what was found", ", ".join(tolerated_types))]
    violated_models -= {SEQUENTIAL, *MICRO_OP_MODELS}  # they are checked only on request, and `not` does not depend on that
    weakest_violated = weakest(violated_models)
    return Verdict(
        valid,
        reasons=reasons,
        anomalies=sorted(anomalies, key=lambda anomaly: sort_key[anomaly.type]),
        counts={type_: counts[type_] for type_ in sorted(counts, key=sort_key.__getitem__)},
        not_models=weakest_violated,
        holds=strongest(holding_models),
        facts={**facts, "also_not": sorted(violated_models - set(weakest_violated))} if violated_models else facts,
        broken=sorted(violating_types & counts.keys(), key=sort_key.__getitem__),
    )


class FindingLike(Protocol):
    """An anomaly without a cycle: its type and the transactions that show it."""

    @property
    def type(self) -> str:
        """The name of the anomaly."""
        ...

    @property
    def txns(self) -> tuple[Txn, ...]:
        """The transactions, in the order in which the message names them."""
        ...


F = TypeVar("F", bound=FindingLike)


def select_findings(findings: Sequence[F], limit: int) -> list[F]:
    """Return at most `limit` findings of each type, preferring those with the fewest transactions, then the earliest."""
    by_type: dict[str, list[F]] = {}
    for finding in findings:
        by_type.setdefault(finding.type, []).append(finding)
    chosen: list[F] = []
    for group in by_type.values():
        chosen += sorted(group, key=lambda finding: (len(finding.txns), [txn.call for txn in finding.txns]))[:limit]
    return chosen


def add_spans(verdict: Verdict, cycles: Iterable[Cycle], txns: Sequence[Txn]) -> Verdict:
    """Return the verdict with the span of each cycle that violates its model, from the invocation of its last transaction on."""
    for cycle in cycles:
        if cycle.type in verdict.broken:
            members = [txns[source] for source, _, _ in cycle.steps if source < len(txns)]
            span = max(txn.call for txn in members), max(txn.ops[-1] for txn in members)
            verdict.spans.setdefault(cycle.type, []).append(span)
    for spans in verdict.spans.values():
        spans.sort()
    return verdict


def select_cycles(cycles: Sequence[Cycle]) -> list[Cycle]:
    """Return the cycles to report: the MAX_SHOWN shortest of each type."""
    by_type: dict[str, list[Cycle]] = {}
    for cycle in cycles:
        by_type.setdefault(cycle.type, []).append(cycle)
    return [cycle for group in by_type.values() for cycle in sorted(group, key=lambda cycle: (len(cycle.steps), cycle.steps))[:MAX_SHOWN]]
