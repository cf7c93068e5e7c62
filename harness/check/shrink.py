"""Shrinks an invalid history by delta debugging, until no further part can be removed.

A person can follow four operations, not four thousand. Only two kinds of change are made, so that the result is still a history that could
have been recorded:
1. Truncate the history. Operations that lose their completion stay pending.
2. Remove parts. A *part* is a group of ops that can only be removed together, and one part may depend on another, as a read does on the
write that it saw. How a history divides into parts depends on its checker. The entry point `splitbrain.parts` has a divider under the
checker's name or its `shrinks_like`.

Invariant: after every step the checker still finds an anomaly of the same type.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import NamedTuple, Protocol

from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.util.formatting import format_count, format_times
from splitbrain.harness.core.util.minimize import minimize
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

SHRINK_TIMEOUT_S = 120.0  # a slow checker may have to run thousands of times
ShowsAnomaly = Callable[[History], bool]


class Divided(Protocol):
    """A history divided into removable parts (parts.py)."""

    def __len__(self) -> int: ...

    def holding(self, ops: Collection[int]) -> set[int]:
        """Return the parts that contain the ops with these indices."""
        ...

    def with_needed(self, parts: Iterable[int]) -> set[int]:
        """Return these parts and all that they depend on."""
        ...

    def with_needing(self, parts: Iterable[int]) -> set[int]:
        """Return these parts and all that depend on them."""
        ...

    def of(self, kept: Collection[int]) -> History:
        """Return the history of only these parts, with its ops renumbered."""
        ...


Divide = Callable[[History, bool], Divided]  # (history, whether to divide it finely) -> its parts


class Shrunk(NamedTuple):
    """The shrunk history, its verdict, the number of checks (`asked`), and whether shrinking finished in time (`smallest`)."""

    history: History
    verdict: Verdict
    asked: int
    smallest: bool


def shrink(
    case: Case,
    anomaly: Anomaly,
    request: CheckRequest,
    report_progress: Callable[[str], None] = lambda line: None,
    patience_s: float = SHRINK_TIMEOUT_S,
) -> Shrunk:
    """Return a minimal history with an anomaly of this type, or the smallest one found within `patience_s`.

    The callback receives progress messages. Raise UsageError if no checker of the case finds the anomaly again, or if none that does
    supports shrinking.
    """
    deadline = time.monotonic() + patience_s
    # Use the first checker that has a divider and finds the anomaly.
    for spec in case.specs:
        test = _AnomalyTest(case, spec, request, anomaly.type)
        if case.context.expected.lower().startswith("eventual") and "read" in anomaly.witness:
            test.read = _identify_read(case.history, anomaly)
        divide = _find_divider(spec)
        if divide is None or not test(case.history):
            continue
        history = _truncate(case.history, anomaly, test)
        report_progress(f"truncated after the anomaly: {history.operations} of {case.history.operations} operations")
        witness_ops = _get_quoted_ops(test, anomaly)
        for fine in (False, True):  # coarse parts first, then fine ones
            parts = divide(history, fine)
            kept = _minimize(parts, history, witness_ops if not fine else None, test, deadline)
            history = parts.of(kept)
            report_progress(
                f"{format_count(history.operations, 'operation remains', 'operations remain')}, checked {format_times(test.checks)}"
            )
            # This also refreshes `test.verdict`, whose ops must refer to the renumbered history.
            assert test(history), "the same history gets the same verdict"
            witness_ops = _get_quoted_ops(test, anomaly)
        assert test.verdict is not None
        return Shrunk(history, test.verdict, test.checks, time.monotonic() < deadline)
    raise UsageError(
        f"{anomaly.type} cannot be shrunk: the checkers that find it do not support shrinking",
        way_out="splitbrain explain without --minimize shows it in full",
    )


class _AnomalyTest:
    """Tests whether a history shows the anomaly, by running the checker in a child within the budget.

    `checks` counts the tests, and `verdict` is that of the latest history that showed the anomaly.
    """

    def __init__(self, case: Case, spec: CheckerSpec, request: CheckRequest, type_: str) -> None:
        self.case, self.spec, self.question, self.type = case, spec, request, type_
        self.checks = 0
        self.verdict: Verdict | None = None
        # Under eventual consistency only a final read can be wrong. If it were removed, an earlier read that is allowed to
        # be stale would become the final one and look like the same anomaly. So that read must stay.
        self.read: object = None

    def __call__(self, history: History) -> bool:
        self.checks += 1
        checker = make_checker(self.spec, self.question)
        job = Job(self.spec.name, partial(check_and_verify, checker, history, self.case.context))
        budget = self.question.budget
        verdict = run_jobs([job], budget.timeout_s, budget.memory_mb)[self.spec.name]
        shows_anomaly = verdict.valid is False and self.type in {*verdict.counts, *(anomaly.type for anomaly in verdict.anomalies)}
        if shows_anomaly and self.read is not None:
            shows_anomaly = any(
                reported_anomaly.ops and not reported_anomaly.allowed and _identify_read(history, reported_anomaly) == self.read
                for reported_anomaly in verdict.anomalies
            )
        if shows_anomaly:
            self.verdict = verdict
        return shows_anomaly


def _identify_read(history: History, anomaly: Anomaly) -> object:
    """Identify the last op that an anomaly quotes, by fields that survive renumbering."""
    op = history.ops[max(anomaly.ops)]
    return op.process, op.time, op.value


def _find_divider(spec: CheckerSpec) -> Divide | None:
    from splitbrain.harness.core.settings.registry import find, list_registered

    family = getattr(find("checkers", spec.name), "shrinks_like", spec.name)
    return find("parts", family) if family in list_registered("parts") else None


def _get_quoted_ops(test: _AnomalyTest, anomaly: Anomaly) -> list[int]:
    """Return the ops that the latest verdict quotes for an anomaly of this type."""
    assert test.verdict is not None
    return next((reported.ops for reported in test.verdict.anomalies if reported.type == anomaly.type), [])


def _truncate(history: History, anomaly: Anomaly, shows_anomaly: ShowsAnomaly) -> History:
    """Return the shortest prefix that shows the anomaly, as far as bisection finds it, or else the whole history."""
    ops = history.ops
    low, high = 0, len(ops)  # the first `low` ops do not show it, the first `high` ops do
    # Try the likeliest cut first: just after the last op of the witness.
    witness_end = max(anomaly.ops, default=high - 1) + 1
    if witness_end < high and shows_anomaly(_take_prefix(history, witness_end)):
        high = witness_end
    # Stop at a precision of 1/4096 of the history, which takes about 12 checks. Removing parts does the rest.
    while high - low > max(1, len(ops) >> 12):
        middle = (low + high) // 2
        if shows_anomaly(_take_prefix(history, middle)):
            high = middle
        else:
            low = middle
    return _take_prefix(history, high) if shows_anomaly(_take_prefix(history, high)) else history


def _take_prefix(history: History, count: int) -> History:
    return History(history.ops[:count], dict(history.header))


def _minimize(
    parts: Divided, history: History, witness_ops: Collection[int] | None, shows_anomaly: ShowsAnomaly, deadline: float
) -> set[int]:
    """Return a set of parts that shows the anomaly and has none to spare, or what remained when time ran out."""
    kept = set(range(len(parts)))
    if witness_ops:  # shortcut: the witness's own parts are often enough
        around_witness = parts.with_needed(parts.holding(witness_ops))
        if len(around_witness) < len(kept) and shows_anomaly(parts.of(around_witness)):
            kept = around_witness

    def fails(rest: list[int]) -> bool:
        return bool(rest) and shows_anomaly(parts.of(set(rest)))

    # Try to drop later parts first: few others depend on them.
    return set(minimize(sorted(kept, reverse=True), fails, lambda: time.monotonic() < deadline, add_dependents=parts.with_needing))
