"""Checks that a follower which returns from a fault catches up under the leader that it finds.

A leader may stop replicating to one follower for good, as after an interrupted snapshot. The next leader repairs that, so the next fault
would hide it. Episodes therefore wait for such a follower, and end if it stays behind. The run's last phases then judge it like any other.

A follower has caught up once it is ready, and `in_sync` says so. That hook counts only if it has held under load before the first fault.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from splitbrain.harness.check.final_reads.final_wait import IN_SYNC
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes
from splitbrain.harness.core.decisions.readiness import start_ready_timeout
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.nemesis.schedule import BEHIND
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.run.recovery.final_wait import wait_until_in_sync
from splitbrain.harness.run.watchers.active_faults import ActiveFault, ActiveFaults
from splitbrain.harness.run.watchers.health_watcher import HealthWatcher
from splitbrain.harness.run.watchers.rejoin_watcher import RejoinWatcher

POLL_S = 0.05
IN_SYNC_LIMIT_S = 0.5  # under load, a healthy replica is often a moment behind
PATIENCE_S = 5.0  # once the episodes have waited this long in all for followers that were only slow, they wait no more
NOT_READY = "it does not serve"


class CatchUpWatcher:
    """Feed it with `note_lifted`, and run `watch` beside the load. Until then it knows of no follower that is behind."""

    def __init__(self, running: Running, active: ActiveFaults, rejoins: RejoinWatcher, health: HealthWatcher) -> None:
        self._running, self._active, self._rejoins, self._health = running, active, rejoins, health
        self._behind: dict[str, str] = {}  # node -> what it lacks
        self._deadline: Deadline | None = None  # counts from the last lift
        self._is_watching = self._trusts_in_sync = False
        self._patience_s = PATIENCE_S
        self._problem = ""

    def note_lifted(self, fault: ActiveFault) -> None:
        """Note that a fault has just ended."""
        if self._is_watching:
            self._behind |= dict.fromkeys(sorted(fault.affected), NOT_READY)
            self._deadline = start_ready_timeout(self._running.target)

    async def await_followers(self) -> str:
        """Wait until no follower is behind. Return "", or the sentence about one that has stayed behind."""
        begun = clock.monotonic()
        while self._behind and self._patience_s > 0 and not self._active.faults:
            await asyncio.sleep(POLL_S)
        self._patience_s -= max(0.0, clock.monotonic() - begun - IN_SYNC_LIMIT_S)
        return self._problem

    async def watch(self, healthy_s: float, notify: Callable[[str], None], on_stuck: Callable[[str], None]) -> None:
        """Poll until cancelled. `notify` gets BEHIND again and again while that holds, and `on_stuck` a sentence."""
        self._is_watching = True
        announcing = asyncio.create_task(self._announce(notify))  # a probe may hang
        try:
            await asyncio.sleep(healthy_s / 2)
            if type(self._running.target).in_sync is not Target.in_sync:
                self._trusts_in_sync = await self._find_lagging(self._list_nodes()) == {}
            while True:
                await asyncio.sleep(POLL_S)
                if self._behind and not self._active.faults:
                    await self._poll(on_stuck)
        finally:
            announcing.cancel()
            self._is_watching, self._behind = False, {}

    async def _announce(self, notify: Callable[[str], None]) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            if self._behind and not self._active.faults:  # during a fault, nobody looks whether it has caught up
                notify(BEHIND)

    def _list_nodes(self) -> list[str]:
        return list_serving_nodes(self._running.target, self._running.cluster)

    async def _poll(self, on_stuck: Callable[[str], None]) -> None:
        deadline, injected_ns = self._deadline, self._active.last_injection_ns
        nodes = [node for node in self._list_nodes() if node in self._behind and not self._health.may_stay_away(node)]
        behind = dict.fromkeys(filter(self._rejoins.is_awaited, nodes), NOT_READY)
        if self._trusts_in_sync:
            behind |= await self._find_lagging([node for node in nodes if node not in behind]) or {}
        if deadline is not self._deadline or injected_ns != self._active.last_injection_ns:  # the answers are out of date
            return
        self._behind = behind
        if behind and deadline is not None and not deadline.left():
            lacks = "; ".join(f"{node}: {why}" for node, why in behind.items())
            self._problem = f"{', '.join(behind)} did not catch up within {deadline.limit_s:.0f} s without any fault ({lacks})"
            self._behind = {}
            on_stuck(self._problem)

    async def _find_lagging(self, nodes: list[str]) -> dict[str, str] | None:
        """Return node -> what it lacks, for those that were not in sync even once. Return None if the target's hook is broken."""
        target, _, access = self._running
        try:
            waits = await asyncio.gather(*(wait_until_in_sync(target, [access(node)], IN_SYNC_LIMIT_S, lambda _: None) for node in nodes))
        except UsageError:  # the final phase reports that
            return None
        return {node: why for wait in waits if wait.ended != IN_SYNC for node, why in wait.behind.items()}
