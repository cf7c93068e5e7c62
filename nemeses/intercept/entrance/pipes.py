"""Passes a connection on without reading it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ..connection import CHUNK, Streams

Connect = Callable[[], Awaitable[Streams]]


async def pass_on(client: Streams, server: Streams, sent: bytes = b"", answered: bytes = b"") -> None:
    """Forward both directions until they have ended, beginning with the bytes that were read already."""
    try:
        await run_pumps(_pump(client[0], server[1], sent), _pump(server[0], client[1], answered))
    finally:
        server[1].close()


async def run_pumps(*pumps: Coroutine[Any, Any, None]) -> None:
    """Run the pumps until all have ended, or one has failed."""
    tasks = [asyncio.create_task(each) for each in pumps]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


async def _pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, data: bytes) -> None:
    writer.write(data)
    while data := await reader.read(CHUNK):
        writer.write(data)
        await writer.drain()
    writer.write_eof()
