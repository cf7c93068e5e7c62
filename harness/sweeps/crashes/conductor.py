"""Conducts a run with crash points once its cluster is up: a whole sweep, or one crash."""

from __future__ import annotations

import asyncio
from pathlib import Path

from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.sweeps.crashes.campaign import Campaign
from splitbrain.harness.sweeps.crashes.runner import CrashRunner
from splitbrain.harness.sweeps.crashes.single import run_single_crash


async def conduct_crashes(setup: Setup, running: Running, events: EventLog, folder: Path, run_id: str, stop: asyncio.Event) -> None:
    """Make the crashes of the sweep, or else the one of the plan."""
    runner = CrashRunner(setup, running, events, folder, run_id, stop)
    if setup.sweep is None:
        await run_single_crash(runner)
    else:
        await Campaign(runner, setup.sweep).run()
