"""Tests whether the controller can connect to a node's port."""

from __future__ import annotations

import asyncio
import contextlib

from splitbrain.harness.core.util.deadlines import scale_limit

CONNECT_TIMEOUT_S = 0.7


async def try_connect(host: str, port: int, stays_s: float = 0.0) -> str:
    """Connect and return "open", "refused" or "silent". With `stays_s`, the connection must also stay open that long or send data."""
    try:
        reader, writer = await asyncio.wait_for(asyncio.open_connection(host, port), scale_limit(CONNECT_TIMEOUT_S))
    except ConnectionRefusedError:
        return "refused"
    except (OSError, TimeoutError):
        return "silent"
    try:
        if stays_s:
            with contextlib.suppress(TimeoutError):
                if not await asyncio.wait_for(reader.read(1), scale_limit(stays_s)):
                    return "refused"
        return "open"
    except OSError:
        return "refused"
    finally:
        writer.transport.abort()
