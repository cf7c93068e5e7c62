"""Asks a broker whether its disk alarm is on. It checks its free space every 10 s at the latest, and then blocks all publishers."""

from __future__ import annotations

import asyncio
import contextlib

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.rabbitmq import topology

MISSING_QUEUE = "splitbrain.nowhere"
POLL_S = 0.1


async def find_alarm(access: Access) -> str:
    """Return what shows that an alarm is on, or "". Only a publisher is told, so send a message that no queue takes."""
    async with topology.connect(access) as connection:
        publishing = asyncio.ensure_future(connection.publish(MISSING_QUEUE, b""))
        try:
            while not (await asyncio.wait({publishing}, timeout=POLL_S))[0]:
                if await connection.is_blocked():
                    return "an alarm blocks all publishers"
        finally:
            publishing.cancel()
            with contextlib.suppress(asyncio.CancelledError, Definite, Indefinite):  # the broker returns the message
                await publishing
    return ""
