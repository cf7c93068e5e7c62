"""Virtual time: an event loop whose clock stands still while any task runs, and jumps to the next deadline once all wait."""

import asyncio
import gc
import heapq
import time
from unittest import mock

EPOCH_S = 1_700_000_000


class Loop(asyncio.SelectorEventLoop):
    """An event loop with a virtual clock, for code that opens no connections. Machine load does not affect its timing."""

    now = 100.0

    def time(self):
        return self.now

    def run_in_executor(self, executor, function, *arguments):
        """Run the function immediately: in a thread it would still be working while the clock jumps."""
        done = self.create_future()
        done.set_result(function(*arguments))
        return done

    def _run_once(self):
        while self._scheduled and self._scheduled[0].cancelled():
            self._timer_cancelled_count -= 1
            heapq.heappop(self._scheduled)._scheduled = False
        if self._scheduled and not self._ready:
            self.now = max(self.now, self._scheduled[0].when())
        super()._run_once()


def run(work):
    """Run a coroutine function in virtual time and return its result. The module `time` follows the virtual clock meanwhile."""
    with asyncio.Runner(loop_factory=Loop) as runner:
        loop = runner.get_loop()
        clocks = {"monotonic": loop.time, "monotonic_ns": lambda: round(loop.now * 1e9), "time": lambda: EPOCH_S + loop.now}
        # A run collects garbage before its load, to avoid lag. Virtual time has no lag, and among pytest's objects that takes a second.
        with mock.patch.multiple(time, **clocks), mock.patch.object(gc, "collect", return_value=0):
            return runner.run(work())
