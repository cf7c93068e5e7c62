"""Decides how long a run lets the system settle, between its recovery and the wait for replicas.

Settling has a part under load, and then a quiet part, in which the latest writes are replicated. Its limit leaves room for a failover that
the last fault has set off. It ends sooner if no such failover can be pending, and the system shows that it has recovered
(`progress_watcher.py`) at the end of both parts. Otherwise it takes its full time, so late data has as long to arrive as ever.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING
from splitbrain.harness.core.util import clock
from splitbrain.harness.run.watchers.active_faults import ActiveFault

MIN_SETTLE_S = 3.0
MIN_SINGLE_FAILURE_SETTLE_S = 1.5
QUIET_SHARE = 1 / 3
MIN_STEP_S = 1e-6  # less is a rounding error, and sleeping for it may not advance the clock
STEP_S, CHECK_EVERY_S = 0.1, 0.5


class PendingFailovers:
    """Knows whether a lifted fault may still cause a failover. A system can look healthy while it is about to replace its primary."""

    def __init__(self, failover_s: float) -> None:
        self._failover_s = failover_s
        self._lifted_at: dict[frozenset[str], float] = {}  # by the nodes that were affected

    @property
    def last_lifted_at(self) -> float:
        """The clock.monotonic() at which the last fault that counts has ended, or the present one if there is none."""
        return max(self._lifted_at.values(), default=clock.monotonic())

    def note_lifted(self, fault: ActiveFault) -> None:
        """Note that a fault has just ended."""
        if fault.kind == LOG_RECYCLING:  # it consists of requests, all of which the primary has answered
            return
        ended_at = clock.monotonic() if fault.ended_at is None else fault.ended_at
        self._lifted_at[fault.struck] = max(ended_at, self._lifted_at.get(fault.struck, ended_at))

    def rule_out(self) -> None:
        """Note that none of the faults so far will cause a failover."""
        self._lifted_at.clear()

    def is_possible(self, primaries: Collection[str], data_nodes: Collection[str], members: int = 0) -> bool:
        """Return False if the faults of the last failover time affected only a minority of the data nodes, and none that is primary now."""
        recent = [nodes for nodes, lifted_at in self._lifted_at.items() if clock.monotonic() - lifted_at < self._failover_s]
        if not recent:
            return False
        if not primaries or not all(recent):  # it is unknown who leads, or whom a fault affected
            return True
        affected = set[str]().union(*recent)
        followers = set(data_nodes).difference(primaries)
        # One of a pair is a minority too, if Sentinels or an arbiter are among the `members`.
        voters = max(members, len(data_nodes)) if len(affected) == 1 else len(data_nodes)
        return not affected <= followers or 2 * len(affected) >= voters


class Settling:
    """Takes from `least_s` to `limit_s`. `get_start` returns the clock.monotonic() at which it began, or None before that."""

    def __init__(
        self, least_s: float, limit_s: float, get_start: Callable[[], float | None], check_settled: Callable[[], Awaitable[bool]]
    ) -> None:
        self._least_s, self._limit_s = min(least_s, limit_s), limit_s
        self._get_start, self._check_settled = get_start, check_settled
        self._has_evidence = False

    def _get_elapsed_s(self) -> float:
        start = self._get_start()
        return 0.0 if start is None else clock.monotonic() - start

    async def watch(self) -> None:
        """Look for the evidence that ends the part under load. Run this beside the load."""
        while self._least_s < self._limit_s and not self._has_evidence:
            left_s = self._least_s * (1 - QUIET_SHARE) - self._get_elapsed_s()
            if left_s < MIN_STEP_S:
                self._has_evidence = await self._check_settled()
                left_s = CHECK_EVERY_S
            await asyncio.sleep(min(left_s, CHECK_EVERY_S))

    def prolong_load(self) -> gen.Generator | None:
        """Return a short sleep, or None once the load may end. As a generator, this function lasts for the part under load."""
        left_s = self._limit_s * (1 - QUIET_SHARE) - self._get_elapsed_s()
        if self._has_evidence or left_s < MIN_STEP_S or self._get_start() is None:
            return None
        return gen.sleep(min(STEP_S, left_s))

    async def wait_quietly(self) -> None:
        """Wait out the quiet part. If the load was interrupted, this takes over its time, because the final reads depend on it."""
        elapsed_s = self._get_elapsed_s()
        shortest_s, longest_s = (max(total_s * QUIET_SHARE, total_s - elapsed_s) for total_s in (self._least_s, self._limit_s))
        deadline = clock.monotonic() + longest_s
        await asyncio.sleep(shortest_s)
        while shortest_s < longest_s and clock.monotonic() < deadline and not await self._check_settled():
            await asyncio.sleep(min(CHECK_EVERY_S, deadline - clock.monotonic()))
