"""Ends a run's faults early, once they have caused a violation."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.run.early_check import RARELY, wait_for_violation
from splitbrain.harness.run.episode_round import shows_lost_write
from splitbrain.harness.run.live import LiveView
from splitbrain.harness.store.events import EventLog


class EarlyEnd:
    """The ways to end one run early. A `player` is that of its episodes."""

    def __init__(self, folder: Path, events: EventLog, view: LiveView) -> None:
        self.folder, self.events, self.view = folder, events, view

    async def stop_on_violation(self, stop_load: asyncio.Event) -> None:
        """End the load at the first confirmed violation."""
        violation = await wait_for_violation(self.folder, lambda: bool(self.view.stale_reads.first))
        self.events.emit("proved", msgspec.to_builtins(violation))
        self.view.say(f"{violation.type} confirmed at {violation.at_s:.1f} s: healing, final reads, then the verdict")
        stop_load.set()

    async def end_round_on_violation(self, player: Any, healthy_s: float) -> None:
        """Play no further episode once a violation is confirmed."""
        await asyncio.sleep(healthy_s)
        violation = await wait_for_violation(self.folder, lambda: bool(self.view.stale_reads.first), RARELY)
        if not player.is_finished:
            self.events.emit("proved", msgspec.to_builtins(violation))
            self.view.say(f"{violation.type} confirmed at {violation.at_s:.1f} s, so this episode is the last")
            player.end_after_episode()

    def end_round_on_loss(self, player: Any, event: Mapping[str, Any]) -> None:
        """Go on to the final reads once writes have disappeared. For some loads, nothing else can confirm that."""
        if shows_lost_write(event) and not player.is_finished and not player.is_last_episode:
            self.view.say("acknowledged writes are missing from every node, so this episode is the last")
            player.end_after_episode(f"acknowledged writes seemed to be missing from every node at {event['time'] / 1e9:.1f} s")
