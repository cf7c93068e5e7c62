"""Asks a server for its time before and after a bump. A patched vDSO does not reach a program that makes the system call itself."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook

REQUEST_TIMEOUT_S = 2.0


class Lead(NamedTuple):
    """The bounds of a server's time minus our monotonic time, in seconds."""

    low: float
    high: float


async def measure_lead(running: Running, node: str) -> Lead | None:
    """Return how far a server's clock is ahead, or None if its target cannot ask or it does not answer."""
    timeout_s = scale_limit(REQUEST_TIMEOUT_S)
    sent = clock.monotonic()
    try:
        async with asyncio.timeout(timeout_s):
            shown = await call_hook(running.target.read_clock, running.access(node)._replace(timeout_s=timeout_s))
    except (Definite, Indefinite, OSError, EOFError):
        return None
    return None if shown is None else Lead(shown - clock.monotonic(), shown - sent)


def has_ignored_bump(before: Lead | None, after: Lead | None, offset_s: float) -> bool:
    """Return whether the server answered both times, and these answers do not show that its clock has moved by about the offset."""
    if before is None or after is None:
        return False
    least_shift_s = after.low - before.high if offset_s > 0 else before.low - after.high
    return least_shift_s < abs(offset_s) / 4  # the rest is for slow answers
