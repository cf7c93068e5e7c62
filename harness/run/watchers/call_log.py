"""Stores the nodes' system calls in calls.jsonl, for a schedule with `record`. Users read them to choose crash points."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import msgspec

from splitbrain.harness.core.errors import LostError
from splitbrain.harness.core.protocols.fault_backend import FaultPlane

STORE_EVERY_S = 0.5


@contextlib.asynccontextmanager
async def store_calls(plane: FaultPlane, folder: Path, now: Callable[[], int]) -> AsyncIterator[None]:
    """Write the calls from the nodes' first start until the end of the block, one JSON object a line, with times on the clock `now`."""
    ended = asyncio.Event()

    async def copy() -> None:
        with contextlib.suppress(LostError, OSError), (folder / "calls.jsonl").open("wb") as file:  # the verdict reports both
            while not ended.is_set():
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(ended.wait(), STORE_EVERY_S)
                calls, offset = await plane.points.take_calls(), now() - time.monotonic_ns()
                for call in calls:
                    call.time += offset
                file.write(msgspec.json.Encoder().encode_lines(calls))

    copying = asyncio.create_task(copy())
    try:
        yield
    finally:
        ended.set()
        await copying
