"""Doubts a run that has left a store or a member of its project untested (`run/preparation/untested.py`)."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.rulings import Doubt
from splitbrain.harness.store.untested import GAPS_EVENT


def doubt_gaps(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each gap. What the run has found in the rest stands."""
    if (event := evidence.find_event(GAPS_EVENT)) is not None:
        yield from (Doubt(GAPS_EVENT, service.describe_gap()) for service in msgspec.convert(event["services"], list[UntestedService]))
