"""Records the times in which the run's own process did not run, so that they are not taken for outages of the system."""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.events.run import Stalled
from splitbrain.harness.store.events import EventLog

TICK_NS = 50_000_000
MIN_STALL_NS = 150_000_000  # shorter delays are usual on a busy machine, and far below the shortest outage that is reported


async def watch_stalls(events: EventLog) -> None:
    """Emit `stalled`, with the time at which it began, after each stall of the event loop that drives the clients."""
    while True:
        due_ns = events.now() + TICK_NS
        await asyncio.sleep(TICK_NS / 1e9)
        if events.now() - due_ns >= MIN_STALL_NS:
            events.emit(Stalled(due_ns))
