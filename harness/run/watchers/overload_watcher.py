"""Records the times in which this machine was overloaded (`core/decisions/overload.py`)."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from statistics import fmean

from splitbrain.harness.core.decisions.overload import CPU, MEMORY, WINDOW_S
from splitbrain.harness.core.events.run import Overloaded
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import NORMAL_LOAD
from splitbrain.harness.core.util.machine_load import CpuLoad, CpuMeter
from splitbrain.harness.core.util.memory import is_memory_low
from splitbrain.harness.store.events import EventLog

TICK_S = 0.5
SATURATED = 0.95


async def watch_overload(events: EventLog) -> None:
    """Emit an event after each window in which the machine lacked CPU or memory."""
    if not clock.is_real():
        return
    meter = CpuMeter()
    while True:
        since_ns = events.now()
        loads: list[CpuLoad] = []
        lacks_memory = False
        while events.now() - since_ns < WINDOW_S * 1e9 and not lacks_memory:
            await asyncio.sleep(TICK_S)
            lacks_memory = is_memory_low()
            if (load := meter.measure()) is not None:
                loads.append(load)
        if lacks_memory or lacks_cpu(loads):
            events.emit(Overloaded(since=since_ns, lacks=MEMORY if lacks_memory else CPU))


def lacks_cpu(loads: Sequence[CpuLoad]) -> bool:
    """Return whether a quota was used up, or threads queued for the cores. Busy cores alone hardly delay a server that mostly sleeps."""
    if not loads:
        return False
    if fmean(load.of_quota for load in loads) >= SATURATED:
        return True
    return fmean(load.busy for load in loads) >= SATURATED and fmean(load.runnable for load in loads) > NORMAL_LOAD
