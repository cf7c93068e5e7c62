"""Decides whether a row that was played beside others may owe its verdict or its figures to their load. It is then played again, alone."""

from __future__ import annotations

import math
from collections.abc import Mapping
from pathlib import Path

from splitbrain.harness.check.assessed_row import judge_row
from splitbrain.harness.core.fault_costs import LOSS_NOT_ACCEPTED
from splitbrain.harness.core.overload import measure_overload_s
from splitbrain.harness.experiments.assessment.player import Attempt
from splitbrain.harness.store.accepted_rows import LOST_WRITE
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import Acceptance
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.results import Results

MAX_STALL_NS = 1e9  # of the clients' process; the nodes may have stood still for as long, which can set off an election
TIMED_FINDINGS = frozenset({"outage-too-long", "latency-too-high"})
OVERLOADED = "the machine was overloaded"
OVER_A_LIMIT = "the load of other rows may have pushed it over your limit"


def explain_disturbance(attempt: Attempt, folder: Path, accepted: Mapping[str, Acceptance]) -> str:
    """Return why the attempt cannot stand, or "". `folder` is that of the assessment."""
    if attempt.failed_run is not None:
        return "its run had no verdict"
    if attempt.results is None:  # nothing was injected
        return ""
    row = judge_row(attempt.part, attempt.results, False, accepted)
    if _has_only_certain_loss(row, attempt.results):  # a second try could be luckier, but those writes are gone
        return ""
    events = read_events(folder / attempt.part.folder / "events.jsonl")
    end_ns = math.inf
    if row.valid is True:  # its figures are complete once the system has recovered
        end_ns = next((event["time"] for event in events if event.get("phase") == "settle"), math.inf)
    stalls_ns = [event["time"] - event["since"] for event in events if event["event"] == "stalled" and event["since"] < end_ns]
    if measure_overload_s(events, end_ns=end_ns) or max(stalls_ns, default=0) >= MAX_STALL_NS:
        return OVERLOADED
    # A load that is too light to be recorded can still add the last tenth of a second.
    if any(finding.fails and (finding.exceeds or finding.type in TIMED_FINDINGS) for finding in row.findings):
        return OVER_A_LIMIT
    return ""


def _has_only_certain_loss(row: AssessedRow, results: Results) -> bool:
    """Return whether a row fails only for writes that no node has, and would fail however few they were."""
    failing = [finding for finding in row.findings if finding.fails]
    has_limit = any(reason.code == LOSS_NOT_ACCEPTED for reason in results.reasons)
    if not row.lost or not failing or has_limit:
        return False
    return all(finding.type == LOST_WRITE and not finding.exceeds for finding in failing)
