"""Ends a run's faults early, once they have caused a violation."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path
from typing import Any

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.run import Proved
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.progress.early_check import RARELY, wait_for_violation
from splitbrain.harness.run.progress.episode_round import shows_lost_write
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.store.events import EventLog

log = logging.getLogger(__name__)
CRASH_WATCH = "splitbrain.checkers.crash_watch:CrashWatch"  # by name, since the harness imports no checker
CRASH_POLL_S, EVENTS_PER_POLL_S = 1.0, 2000  # each poll goes through all events, so a long run polls less often


class EarlyEnd:
    """The ways to end one run early. A `player` is that of its episodes."""

    def __init__(self, folder: Path, events: EventLog, view: LiveView) -> None:
        self.folder, self.events, self.view = folder, events, view
        self._crashes = find("checkers", CRASH_WATCH)(folder)
        self._has_crashed = False

    def _is_suspected(self) -> bool:
        return self._has_crashed or bool(self.view.stale_reads.first)

    async def announce_crashes(self) -> None:
        """Print each new kind of crash with its reason, until cancelled."""
        while True:
            await asyncio.sleep(max(CRASH_POLL_S, len(self.events.log) / EVENTS_PER_POLL_S))
            try:
                headlines = await asyncio.to_thread(self._crashes.poll, self.events.log.copy())
            except Exception:  # the verdict does not depend on it
                log.exception("the logs could not be searched for crashes")
                return
            for headline in headlines:
                self._has_crashed = True
                self.view.say(f"{self.events.now() / 1e9:7.1f} s  {headline}")

    async def stop_on_violation(self, stop_load: asyncio.Event) -> None:
        """End the load at the first confirmed violation."""
        violation = await wait_for_violation(self.folder, self._is_suspected)
        self.events.emit(Proved(violation))
        self.view.say(f"{violation.type} confirmed at {violation.at_s:.1f} s: healing, final reads, then the verdict")
        stop_load.set()

    async def end_round_on_violation(self, player: Any, healthy_s: float) -> None:
        """Play no further episode once a violation is confirmed."""
        await asyncio.sleep(healthy_s)
        violation = await wait_for_violation(self.folder, self._is_suspected, RARELY)
        if not player.is_finished:
            self.events.emit(Proved(violation))
            self.view.say(f"{violation.type} confirmed at {violation.at_s:.1f} s, so this episode is the last")
            player.end_after_episode()

    def end_round_on_loss(self, player: Any, event: Event) -> None:
        """Go on to the final reads once writes have disappeared. For some loads, nothing else can confirm that."""
        if shows_lost_write(event) and not player.is_finished and not player.is_last_episode:
            self.view.say("acknowledged writes are missing from every node, so this episode is the last")
            player.end_after_episode(f"acknowledged writes seemed to be missing from every node at {event.time / 1e9:.1f} s")
