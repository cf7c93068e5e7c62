"""Runs the long steps of a fault on a copy, so that each ends at its time limit or when the run is interrupted."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.util.deadlines import Deadline

T = TypeVar("T")
POLL_INTERVAL_S = 0.2


class LimitedCalls:
    """`doing` continues a sentence about an error of the Engine. `is_hurried` tells whether the run was interrupted."""

    def __init__(self, engine: Engine, is_hurried: Callable[[], bool]) -> None:
        self._engine, self._is_hurried = engine, is_hurried

    async def call(self, doing: str, step: Callable[[], T]) -> T:
        """Call a blocking step in a thread."""
        with self._engine.translate_errors(doing):
            return await asyncio.to_thread(step)

    async def call_with_limit(self, doing: str, step: Callable[[threading.Event], T], limit_s: float) -> T:
        """Call a step that can be cancelled. It never outlives this call."""
        cancel = threading.Event()
        task = asyncio.ensure_future(self.call(doing, partial(step, cancel)))
        try:
            await self._wait_for(task, limit_s)
        finally:
            cancel.set()
            await asyncio.wait([task])
        return task.result()

    async def await_with_limit(self, step: Awaitable[None], limit_s: float) -> bool:
        """Await a step, and return whether it came to its end."""
        task = asyncio.ensure_future(step)
        try:
            await self._wait_for(task, limit_s)
            if task.done():
                task.result()
            return task.done()
        finally:
            task.cancel()

    async def _wait_for(self, task: asyncio.Future[T], limit_s: float) -> None:
        deadline = Deadline(limit_s)
        while not task.done() and deadline.left() and not self._is_hurried():
            await asyncio.wait([task], timeout=POLL_INTERVAL_S)
