"""Ends a run before its first fault if an application's client program reads back none of the load's first writes.

Otherwise a mistake in the program would be reported as the loss of every write. A system file has its rehearsal for this. A program gets no
such extra writes, since it may keep all sets in one list, where they would look like elements that nobody added.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.util import clock
from splitbrain.harness.history.keys import has_named_key
from splitbrain.harness.run.clients.write_sampler import Written
from splitbrain.harness.run.workers.client_worker import ClientWorker

CHECKED_WRITES = 5  # if only some are missing, that is for the checker to report
MIN_AGE_S, PAUSE_S = 1.0, 0.25  # a younger write may be on its way to a replica
SHARE_OF_HEALTHY_PHASE = 0.9


class ReadBack:
    """Reads the first acknowledged adds until one is there. `error` is set if none is."""

    def __init__(self) -> None:
        self._acknowledged: list[tuple[Written, float]] = []
        self._is_missed = False
        self.error: SetupError | None = None

    def observe(self, op: Op) -> None:
        """Take note of a recorded op."""
        if len(self._acknowledged) < CHECKED_WRITES and op.is_client and (op.type, op.f) == (OK, "add"):
            key, value = (op.value["key"], op.value["value"]) if has_named_key(op.value) else (None, op.value)
            self._acknowledged.append((Written(op.index, op.f, key, value), clock.monotonic()))

    async def watch(self, make_workers: Callable[[], Sequence[ClientWorker]], healthy_s: float, stop_load: asyncio.Event) -> None:
        """End the load shortly before the end of the healthy phase, if reads have succeeded and shown none of the writes."""
        workers = make_workers()
        try:
            # An answer of the wrong shape is reported by the load's own reads.
            with contextlib.suppress(TypeError):
                async with asyncio.timeout(SHARE_OF_HEALTHY_PHASE * healthy_s):
                    while not await self._find_any(workers):
                        await asyncio.sleep(PAUSE_S)
        except TimeoutError:
            if self._is_missed:
                problem = "the application does not return what was written: no read shows any of its first acknowledged writes"
                hint = "let the client program return the numbers that it wrote; if they only appear late, raise --healthy"
                self.error = SetupError(problem, "no fault was injected", hint)
                stop_load.set()
        finally:
            await asyncio.gather(*(worker.close() for worker in workers))

    async def _find_any(self, workers: Sequence[ClientWorker]) -> bool:
        for write, acknowledged_at in self._acknowledged:
            for worker in workers:
                is_due = clock.monotonic() - acknowledged_at >= MIN_AGE_S
                read = await worker.invoke(write.make_read(worker.node))
                if read.type != OK:
                    continue
                if write.is_shown_by(read):
                    return True
                self._is_missed |= is_due
        return False
