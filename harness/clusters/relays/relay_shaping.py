"""Computes when a relay forwards bytes, from the delay, jitter and rate limit of each ordered pair of nodes.

A stream can be delayed and throttled like a link, but has no packets to lose, duplicate or reorder; the relay keeps each stream in order.
As on a real link, all connections of a pair share its rate limit.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import Counter

Pair = tuple[str, str]
Impairment = dict[str, float]  # delay_ms, jitter_ms, rate_kbit


class TrafficShaper:
    """The delays and rate limits of all degraded pairs of one run."""

    def __init__(self) -> None:
        self.impairments: dict[Pair, Impairment] = {}
        self.worsened: Counter[Pair] = Counter()  # bytes that were delayed or slowed
        self._idle_at: dict[Pair, float] = {}  # when the link will have sent all accepted bytes
        self._changed = asyncio.Event()

    def set(self, impairments: dict[Pair, Impairment]) -> None:
        """Replace the set of degraded pairs. Bytes waiting on any other pair become due at once."""
        self.impairments = impairments
        self._idle_at = {pair: idle_at for pair, idle_at in self._idle_at.items() if pair in impairments}
        previous_event, self._changed = self._changed, asyncio.Event()
        previous_event.set()

    def due_time(self, pair: Pair, size: int, counted: bool) -> float:
        """Return the event loop time at which bytes that have just arrived are to be forwarded."""
        now = asyncio.get_running_loop().time()
        impairment = self.impairments.get(pair)
        if impairment is None:
            return now
        if counted:
            self.worsened[pair] += size
        due = now
        if impairment.get("rate_kbit"):
            # These bytes queue behind those already on the link, and then take their own transmission time.
            due = self._idle_at[pair] = max(self._idle_at.get(pair, 0.0), now) + size * 8 / (impairment["rate_kbit"] * 1e3)
        jitter = impairment.get("jitter_ms", 0.0)
        return due + max(0.0, impairment.get("delay_ms", 0.0) + random.uniform(-jitter, jitter)) / 1e3

    async def wait_until(self, pair: Pair, due: float) -> None:
        """Wait until `due`, or until the pair is no longer degraded."""
        loop = asyncio.get_running_loop()
        while pair in self.impairments and (remaining_s := due - loop.time()) > 0:
            changed = self._changed
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(changed.wait(), remaining_s)
