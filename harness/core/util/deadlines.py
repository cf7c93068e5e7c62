"""Time limits that grow with the machine's load.

A limit that is generous on an idle machine is missed when twenty processes share a core. A slow helper would then count as dead, and a slow
restart as a node that never recovers. So limits are multiplied by a factor derived from the load average. SPLITBRAIN_SLOWDOWN sets the
factor instead, for example if the slow machine is a remote Docker host.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, TypeVar

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util import clock

T = TypeVar("T")
Scale = Callable[[float], float]  # returns a time limit for the present load
SLOWDOWN_VARIABLE = "SPLITBRAIN_SLOWDOWN"
MAX_SLOWDOWN = 10.0
NORMAL_LOAD = 2.0  # runnable processes per CPU that the unscaled limits allow for
MAX_BURST_S = 10.0  # what one reading of the present load may add to a deadline that has expired


def measure_load() -> float:
    """Return the number of runnable processes: the one-minute average or, since that lags, the current number if it is higher."""
    with contextlib.suppress(OSError, ValueError, IndexError), open("/proc/loadavg") as file:
        fields = file.read().split()
        return max(float(fields[0]), float(fields[3].partition("/")[0]))
    return measure_mean_load()


def measure_mean_load() -> float:
    """Return the one-minute average of the runnable processes."""
    with contextlib.suppress(OSError):
        return os.getloadavg()[0]
    return 0.0


def measure_slowdown(ignores_bursts: bool = False) -> float:
    """Return the current factor for time limits, from 1 to MAX_SLOWDOWN. Raise UsageError if SPLITBRAIN_SLOWDOWN is invalid."""
    if not clock.is_real():
        return 1.0
    if not (text := os.environ.get(SLOWDOWN_VARIABLE, "")):
        load = measure_mean_load() if ignores_bursts else measure_load()
        return min(MAX_SLOWDOWN, max(1.0, round(load / (NORMAL_LOAD * (os.cpu_count() or 1)), 1)))
    with contextlib.suppress(ValueError):
        if 1.0 <= float(text) <= MAX_SLOWDOWN:
            return float(text)
    raise UsageError(
        f"{SLOWDOWN_VARIABLE}={text!r} is not a number from 1 to {MAX_SLOWDOWN:g}", way_out=f"export {SLOWDOWN_VARIABLE}=3, or unset it"
    )


def scale_limit(limit_s: float) -> float:
    """Return the time limit scaled for the current load."""
    return limit_s * measure_slowdown()


class Deadline:
    """A time limit that starts now. When it expires it is extended as far as the load then justifies, unless it is `fixed`.

    `scale` returns that extended limit. By default, a burst of load adds only a little, and the load is then read again.
    """

    def __init__(self, limit_s: float, fixed: bool = False, scale: Scale | None = None) -> None:
        self._start, self._unscaled_s, self._fixed = clock.monotonic(), limit_s, fixed
        self._scale = scale or self._scale_by_load
        self.limit_s = limit_s

    def left(self) -> float:
        """Return the seconds until the deadline, or 0 if it has passed."""
        if not self._fixed and clock.monotonic() >= self._start + self.limit_s:
            self.limit_s = max(self.limit_s, self._scale(self._unscaled_s))
        return max(0.0, self._start + self.limit_s - clock.monotonic())

    def _scale_by_load(self, limit_s: float) -> float:
        for_burst_s = min(scale_limit(limit_s), round(clock.monotonic() - self._start + MAX_BURST_S))
        return max(for_burst_s, limit_s * measure_slowdown(ignores_bursts=True))

    async def wait(self, *futures: asyncio.Future[Any]) -> None:
        """Wait until one of the futures is done, or the time is up."""
        while not any(future.done() for future in futures) and (left := self.left()):
            await asyncio.wait(futures, timeout=left, return_when=asyncio.FIRST_COMPLETED)

    async def run(self, step: Awaitable[T]) -> T:
        """Return the result of `step`. Like asyncio.wait_for, cancel it and raise TimeoutError if the deadline passes."""
        task = asyncio.ensure_future(step)
        try:
            await self.wait(task)
        except asyncio.CancelledError:
            task.cancel()
            await asyncio.wait({task})
            raise
        return await asyncio.wait_for(task, 0)

    async def finish(self, task: asyncio.Future[Any], stop: asyncio.Event) -> bool:
        """Return whether the task ends in time, and before `stop` is set. If not, cancel it and wait, so that no tear-down overlaps it."""
        stopped = asyncio.ensure_future(stop.wait())
        await self.wait(task, stopped)
        stopped.cancel()
        if task.done():
            return True
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError, Exception):
            await task
        return False


async def run_until_stopped(step: Callable[[], Awaitable[None]], stop: asyncio.Event) -> bool:
    """Run a step, and cancel it once `stop` is set. Return whether it came to its end."""
    if stop.is_set():
        return False
    task, stopped = asyncio.ensure_future(step()), asyncio.ensure_future(stop.wait())
    futures: list[asyncio.Future[Any]] = [task, stopped]
    try:
        await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
    finally:
        stopped.cancel()
        while task.cancel():  # wait_for drops a cancellation that coincides with its result
            await asyncio.wait([task], timeout=1)
    if task.cancelled():
        return False
    task.result()
    return True


async def finish_all(steps: Iterable[Awaitable[Any]]) -> None:
    """Run the steps concurrently, and raise the first error only when all have ended, so that a clean-up finds what each has made."""
    for result in await asyncio.gather(*steps, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
