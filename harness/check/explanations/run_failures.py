"""Adds the failures of the run's own process to its results: a crash, an internal error, or a failed hook of the target.

`run`, and a later `check` of the same folder, must both report what failed, and neither may call a run valid that was cut short. The source
is the events `crashed` and `hook-failed`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.protocols.points import TRACER_LOST
from splitbrain.harness.core.verdict import CUT_SHORT, Reason, Verdict
from splitbrain.harness.store.results import Results

CRASHED, HOOK_FAILED = "crashed", "hook-failed"


def discard_if_tracer_lost(verdicts: dict[str, Verdict], events: Sequence[Mapping[str, Any]]) -> dict[str, Verdict]:
    """Replace the verdicts by an unknown one if the tracer died. The nodes' writes and syncs then failed, which may explain any anomaly."""
    lost = next((event for event in events if event["event"] == TRACER_LOST), None)
    if lost is None:
        return verdicts
    headline = f"{lost.get('says')}, which broke the nodes"
    return {"coverage": Verdict.unknown(TRACER_LOST, headline, "the history says nothing about the system")}


def mark_cut_short(results: Results, why: str) -> None:
    """Make results without a violation unknown, because their run ended early."""
    results.valid, results.holds = "unknown", []
    results.set_reasons(Reason(CUT_SHORT, "the run was cut short", why), Reason("no-violation", "what was recorded shows no violation"))


def note_failures(results: Results, events: Sequence[Mapping[str, Any]]) -> None:
    """Add the failures as notes. A run that crashed before its final reads ended becomes unknown, unless it is invalid."""
    for event in events:
        if event["event"] not in (CRASHED, HOOK_FAILED):
            continue
        message = str(event.get("says", ""))
        if event.get("cut_short") and results.valid is not False:
            mark_cut_short(results, message)
        else:
            results.notes.append(message)
