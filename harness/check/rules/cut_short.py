"""Denies VALID to a run that a failure of its own process has ended early. What it found until then stands."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from splitbrain.harness.check.explanations.run_facts import ERROR_FILE, describe_early_end
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events.run import HookFailed, RunCrashed
from splitbrain.harness.core.verdicts.rulings import Doubt
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason


def doubt_early_end(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if the run crashed before its final reads ended, or is unfinished and has left an error."""
    folder, context = Path(evidence.case.path), evidence.case.context
    if not context.is_run:
        return
    failures = [event for event in evidence.events.select(RunCrashed, HookFailed) if event.cut_short]
    if failures:
        yield make_early_end_doubt(failures[-1].says)
    elif context.unfinished and (folder / ERROR_FILE).exists():  # a full disk, or a mistake in a user's file
        yield make_early_end_doubt(describe_early_end(evidence.events, folder))


def make_early_end_doubt(why: str) -> Doubt:
    """Return the doubt about a run that was cut short."""
    return Doubt(CUT_SHORT, Reason(CUT_SHORT, "the run was cut short", why))
