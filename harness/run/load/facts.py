"""Watches for the facts that a schedule waits for, such as a new primary or a node that is ready, and notifies it of them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

from splitbrain.harness.core.nemesis.schedule import CAUGHT_UP, RECOVERED, SERVED, SNAPSHOT_TAKEN
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.watchers.primary_watcher import PRIMARIES_EVERY_S
from splitbrain.harness.run.watchers.rejoin_watcher import probe_node
from splitbrain.harness.run.watchers.snapshot_watcher import SnapshotWatcher, list_snapshot_texts

READY_LIMIT_S = 2.0
FACTS_EVERY_S = 0.1  # polling interval if the schedule waits for an event, such as an election
POLLS_PER_FAILOVER, MIN_POLL_S = 12, 0.05  # for episodes, which scale with the failover time
Watcher = Callable[[], Coroutine[Any, Any, None]]  # runs beside the load, until it is done or cancelled


class FactWatchers:
    """Calls `notify` with each fact of the schedule `driver`. The primaries are recorded even if it does not wait for them."""

    def __init__(
        self, driver: Any, system: SystemState, logs: Path, notify: Callable[..., None], on_new_primary: Callable[[], None]
    ) -> None:
        self._driver, self._system, self._logs = driver, system, logs
        self._notify, self._on_new_primary = notify, on_new_primary

    def list_watchers(self, is_single_url: bool) -> list[Watcher]:
        """Return the watchers. With a single URL there is no other primary to see, and each poll would be a login."""
        system, facts = self._system, self._driver.facts()
        watchers: list[Watcher] = [self._watch_primaries] if system.primaries.has_hook and not is_single_url else []
        watchers += [partial(self._watch_ready, node) for fact, node in facts if fact == "ready"]
        if system.may_probe:
            awaited = {RECOVERED if fact == CAUGHT_UP else fact for fact, _ in facts}
            watchers += [partial(system.progress.watch, fact, self._notify) for fact in (SERVED, RECOVERED) if fact in awaited]
        if (SNAPSHOT_TAKEN, "") in facts:
            snapshots = SnapshotWatcher(self._logs, list_snapshot_texts(system.running.target))
            watchers.append(partial(snapshots.watch, self._notify))
        return watchers

    async def _watch_primaries(self) -> None:
        self._system.primaries.on_change = self._note_new_primary
        await self._system.primaries.watch(self._choose_poll_interval())

    def _note_new_primary(self) -> None:
        self._system.progress.note_change()
        self._notify("primary-changed")
        self._on_new_primary()

    def _choose_poll_interval(self) -> float:
        """Return the seconds between two polls for the primary."""
        if self._driver.episodes:
            return min(PRIMARIES_EVERY_S, max(MIN_POLL_S, self._system.failover_s / POLLS_PER_FAILOVER))
        return FACTS_EVERY_S if ("primary-changed", "") in self._driver.facts() else PRIMARIES_EVERY_S

    async def _watch_ready(self, node: str) -> None:
        """Notify the schedule whenever a node serves again."""
        was_serving = True
        while True:
            is_serving = await probe_node(self._system.running, node, READY_LIMIT_S) is None
            if is_serving and not was_serving:
                self._notify("ready", node)
            was_serving = is_serving
            await asyncio.sleep(FACTS_EVERY_S)
