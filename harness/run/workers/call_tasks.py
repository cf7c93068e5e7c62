"""Tracks the asyncio tasks that a client call starts, so that they can be cancelled before the client is closed.

A wait behind `asyncio.shield`, or in a separate task, outlives the call's cancellation. If its connection is then closed, libuv aborts the
process or a C library uses freed memory. Tracking uses a task factory, and the fact that tasks inherit the context in which they are
created.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any

from splitbrain.harness.core.util import clock

Tasks = set[asyncio.Task[Any]]
CANCEL_TIMEOUT_S, CANCEL_INTERVAL_S = 0.3, 0.01
_started: ContextVar[Tasks | None] = ContextVar("tasks of the current call", default=None)


async def call_tracking_tasks(call: Callable[[], Any], started: Tasks) -> Any:
    """Run the call and return its result. Each task that it starts, directly or not, is in `started` until it ends."""
    loop = asyncio.get_running_loop()
    if loop.get_task_factory() is None:
        loop.set_task_factory(_create_task)
    token = _started.set(started)
    try:
        answer = call()
        return await answer if isinstance(answer, Awaitable) else answer
    finally:
        if _started.get() is started:  # false if the coroutine is discarded outside its task
            _started.reset(token)


async def cancel_tasks(started: Tasks) -> None:
    """Cancel the tasks repeatedly until they end or time runs out: some libraries catch a cancellation to wait for the server again."""
    deadline = clock.monotonic() + CANCEL_TIMEOUT_S
    while started and clock.monotonic() < deadline:
        for task in list(started):
            task.cancel()
        await asyncio.wait(list(started), timeout=CANCEL_INTERVAL_S)


def _create_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    task_options = {name: value for name, value in options.items() if value is not None}  # uvloop passes options of newer Pythons too
    task: asyncio.Task[Any] = asyncio.Task(coroutine, loop=loop, **task_options)
    if (started := _started.get()) is not None:
        started.add(task)
        task.add_done_callback(started.discard)
    return task
