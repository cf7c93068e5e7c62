"""What the checks inside the nodes have in common: invariants over their status, and their own assertions.

Their findings cite no operations. Instead the witness has the `nodes`, a `headline`, and the times between which the finding arose: `since`
and `time`, in ns since the start of the run. Their facts list what was `not_exercised`, and may have `warnings`.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from pathlib import Path

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.status import StatusRules
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.store.assertions import read_assertions
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.statuses import read_statuses

BROKEN_INVARIANT, FAILED_ASSERTION = INSIDE_TYPES = ("broken-invariant", "failed-assertion")
STATUS_RUN, ASSERTIONS_RUN = "status", "assertions"  # values in a checker's RUNS
STATUS_CHECKER, ASSERTIONS_CHECKER = INSIDE_CHECKERS = ("status-invariants", "assertions")


def read_inside(folder: Path, context: CheckContext) -> set[str]:
    """Add a run's samples and assertions to the context. Return which of STATUS_RUN and ASSERTIONS_RUN the run is."""
    context.statuses, context.assertions = read_statuses(folder), read_assertions(folder)
    kinds = set()
    if context.log.has(StatusRules):
        kinds.add(STATUS_RUN)
    if context.assertions.records or context.assertions.damaged:
        kinds.add(ASSERTIONS_RUN)
    return kinds


def get_period(anomaly: Anomaly) -> tuple[int, int] | None:
    """Return the times between which a finding inside the nodes arose, or None for any other anomaly."""
    if anomaly.type not in INSIDE_TYPES or anomaly.ops:
        return None
    since, time = anomaly.witness.get("since"), anomaly.witness.get("time")
    return (since, time) if isinstance(since, int) and isinstance(time, int) else None


def locate_period(period: tuple[int, int], history: History) -> tuple[int, int]:
    """Return the positions of the last ops before the beginning and the end of a period. The history must not be empty.

    Each change of the active faults is an op. So the faults between these positions are those of the period.
    """
    first = bisect_left(history.ops, period[0], key=lambda op: op.time) - 1
    last = bisect_right(history.ops, period[1], key=lambda op: op.time) - 1
    return max(first, 0), max(last, first, 0)


def add_inside_gaps(results: Results) -> None:
    """Add to the results what the checks inside the nodes did not exercise."""
    if results.coverage and (gaps := collect_inside_facts(results, "not_exercised")):
        results.coverage = results.coverage | {"not_exercised": [*results.coverage.get("not_exercised", ()), *gaps]}


def collect_inside_facts(results: Results, fact: str) -> list[str]:
    """Return the texts that the checks inside the nodes list under this name."""
    return [text for name in INSIDE_CHECKERS for text in (results.checkers.get(name, {}).get("facts") or {}).get(fact, ())]


def describe_what_held(results: Results) -> str:
    """Return a text such as `3 invariants held over 1,412 samples of the nodes' status; 5 assertions held`, or ""."""
    status, assertions = (results.checkers.get(name, {}) for name in INSIDE_CHECKERS)
    phrases = []
    if status.get("valid") is True and (held := sum(bool(counts["comparisons"]) for counts in status["facts"]["rules"].values())):
        samples = format_count(status["facts"]["samples"], "sample")
        phrases.append(f"{format_count(held, 'invariant')} held over {samples} of the nodes' status")
    if assertions.get("valid") is True and (held := len(assertions["facts"]["held"])):
        phrases.append(f"{format_count(held, 'assertion')} of the program held")
    return "; ".join(phrases)


def has_unequal_states(anomalies: Iterable[Anomaly]) -> bool:
    """Return whether nodes had different data at the same index. No waiting repairs that."""
    rules = [anomaly.witness.get("rule", {}) for anomaly in anomalies if anomaly.type == BROKEN_INVARIANT]
    return any(rule.get("kind") == "same-state" for rule in rules)
