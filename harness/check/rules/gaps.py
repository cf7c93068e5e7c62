"""Doubts a run that has left a store or a member of its project untested (`run/preparation/untested.py`)."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events.subject import Gaps
from splitbrain.harness.core.verdicts.rulings import Doubt


def doubt_gaps(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each gap. What the run has found in the rest stands."""
    if event := evidence.events.first(Gaps):
        yield from (Doubt(event.tag, service.describe_gap()) for service in event.services)
