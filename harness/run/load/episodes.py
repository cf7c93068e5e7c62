"""Plays a schedule's episodes beside the load, if it has any, and ends them when they would test nothing more."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any

from splitbrain.harness.core.nemesis.schedule import EpisodeStage
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.settings.durations import AssumedSeconds
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.load.phases import LoadStop, Phases
from splitbrain.harness.run.load.row_deadline import RowDeadline
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.progress.early_end import EarlyEnd
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan


class Episodes:
    """The episodes of the schedule `driver`. Their player exists from the start of `play`."""

    def __init__(
        self,
        driver: Any,
        plan: Plan,
        system: SystemState,
        application: Application | None,
        *,
        deadline: RowDeadline,
        phases: Phases,
        load_stop: LoadStop,
        early_end: EarlyEnd,
        events: EventLog,
        say: Say,
        read_only: Collection[str],
    ) -> None:
        self._driver, self._plan, self._system, self._application = driver, plan, system, application
        self._deadline, self._phases, self._load_stop, self._early_end = deadline, phases, load_stop, early_end
        self._events, self._say, self._read_only = events, say, read_only
        self._player: Any = None

    def is_finished(self) -> bool:
        """Return whether a single round has been played to its end."""
        return bool(self._player.is_finished)

    def observe(self, op: Op) -> None:
        """Note a recorded op."""
        if self._player is not None:
            self._player.observe(op)

    def note_new_primary(self) -> None:
        """Note that another node has claimed the role."""
        if self._player is not None:
            self._player.note_new_primary()

    def report_broken_node(self, problem: str) -> None:
        """End the episodes, which each assume a healthy system. Other schedules go on, since a later line may repair the node."""
        if self._player is not None:
            self._load_stop.end_faults(problem)
        elif self._phases.current == "fault":
            self._say(problem)

    def report_lagging_node(self, problem: str) -> None:
        """End the faults, since a change of leader would repair a follower that stays behind. After them, it has its usual time."""
        if self._phases.current == "fault":
            self._load_stop.end_faults(problem)

    @contextlib.contextmanager
    def play(self, start_ns: int, end_ns: int, notify: Callable[..., None]) -> Iterator[None]:
        """Play the episodes in the background during the block, and afterwards record which were played."""
        player = self._player = self._driver.make_player(self._make_stage(start_ns, end_ns, notify))
        if player is None:
            yield
            return
        playing = asyncio.create_task(player.play())
        tasks = [playing]
        if self._driver.is_single_round and not self._plan.stop_on_anomaly and not self._plan.failure:  # a row has no next episode
            tasks.append(asyncio.create_task(self._early_end.end_round_on_violation(player, self._plan.healthy)))
            loaded = self._system.running if self._application is None else self._application.running
            if loaded.target.passive_reads:  # elsewhere, a later read may still repair what a sample lacks
                self._events.listeners.append(partial(self._early_end.end_round_on_loss, player))
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
        if playing.done() and not playing.cancelled():
            playing.result()  # a run whose episodes broke off must not pass as one that played them
        self._events.emit(player.summarize(self._driver.left_out_episodes))

    def _make_stage(self, start_ns: int, end_ns: int, notify: Callable[..., None]) -> EpisodeStage:
        system, target = self._system, self._system.running.target
        is_assumed = not target.opt.get("T") and isinstance(target.failover_s, AssumedSeconds)
        stage = EpisodeStage(
            start_ns=start_ns,
            end_ns=end_ns,
            now=self._events.now,
            notify=notify,
            emit=self._events.emit,
            read_only=self._read_only,
            measures_failover=is_assumed and system.primaries.has_hook,
            has_deposed_primary=system.has_deposed_primary,
            has_absent_nodes=system.rejoins.is_waiting,
            has_served=system.progress.has_served,
            is_overdue=self._deadline.is_missed,
            await_health=self._await_health,
        )
        if self._application is None:
            return stage
        return stage._replace(await_application=partial(self._application.await_calm, system.primaries, self._say, self._load_stop.event))

    async def _await_health(self) -> str:
        if problem := await self._system.catch_up.await_followers() or await self._system.health.await_suspects():
            self._load_stop.end_faults(problem)
        return problem
