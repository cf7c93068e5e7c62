"""Finds the phases of a run in its events."""

from __future__ import annotations

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import PhaseBegan


def find_final_start(events: Events) -> int | None:
    """Return when the final reads began, in ns since the start of the run, or None if they never did."""
    return next((event.time for event in events.select(PhaseBegan) if event.phase == "final"), None)
