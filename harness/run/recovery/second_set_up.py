"""Sets a system up again once `down` and `up` have erased its data, so that the final reads can count what was lost.

The run's own table, topic or login is gone with the data, and so is what the user's set-up command has formed. Without them, an empty
system would look like one that never serves again. Repeating a set-up could also hide a flaw, or change the data. So that is done only
if no node has kept anything.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path

from splitbrain.harness.core.decisions.erasure import read_erasure
from splitbrain.harness.core.decisions.readiness import RETRY_INTERVAL_S, retry_hook, start_ready_timeout
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.projects import SetUpAgain
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.recreation import RepeatsSetUp
from splitbrain.harness.core.util.deadlines import finish_all
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

MAX_START_S = 30.0
REPEATED = "{occasion} also erased what the set-up command had made, so Splitbrain ran that command again"
NOT_REPEATED = "the set-up command was not run again after {occasion}, since some data had survived"


class SecondSetUp:
    """The last step of `up`. `loaded` is where the load goes: the `system`, or an application in front of it.

    `open_client` connects once directly, and returns why it could not. A client behind a proxy does not create its own tables.
    """

    def __init__(
        self, plan: Plan, system: Running, loaded: Running, events: EventLog, folder: Path, open_client: Callable[[], Awaitable[str]]
    ) -> None:
        self._plan, self._system, self._loaded = plan, system, loaded
        self._events, self._folder, self._open_client = events, folder, open_client
        self._was_withheld = False
        self._occasion = "`down` and `up`"

    async def run(self) -> None:
        """Set the system up if it needs that, and wait for its start."""
        erasure = read_erasure(self._events.log)
        if erasure is not None:
            await self._restore(erasure.is_total, erasure.has_hit_holders)

    async def restore(self, occasion: str, is_total: bool) -> None:
        """Do the same after something else has emptied some nodes, or all."""
        self._occasion = occasion
        # An empty member may never start. On a busy machine, the wait for it must not outlast the heal's limit, and be repeated.
        await self._restore(is_total, has_hit_holders=True, max_start_s=None if is_total else MAX_START_S)

    async def _restore(self, is_total: bool, has_hit_holders: bool, max_start_s: float | None = None) -> None:
        if is_total:
            await self._try_set_up()
        else:
            self._was_withheld = bool(self._plan.set_up)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._await_first_start(), max_start_s)
        if self._plan.via and has_hit_holders:
            deadline = start_ready_timeout(self._system.target)
            while deadline.left() and await self._open_client():
                await asyncio.sleep(RETRY_INTERVAL_S)

    async def _await_first_start(self) -> None:
        """Give the servers time to start, in which their restart policies may act. The run's own wait judges them afterwards."""
        limit_s = min(MAX_START_S, float(self._system.target.opt["ready_timeout"]))
        with contextlib.suppress(SplitbrainError):
            await finish_all(self._system.serves(node, limit_s) for node in self._system.names)

    def on_event(self, event: Event) -> None:
        """Warn once if a node may stay broken for want of the set-up command."""
        if isinstance(event, NotRecovered) and self._was_withheld:
            self._was_withheld = False
            self._events.emit(Warned(NOT_REPEATED.format(occasion=self._occasion)))

    async def _try_set_up(self) -> None:
        try:
            if self._plan.set_up:
                await self._repeat_command()
                self._events.emit(Warned(REPEATED.format(occasion=self._occasion)))
            await self._repeat_hook(self._system)
            if self._loaded is not self._system:
                await self._repeat_hook(self._loaded)
        except SplitbrainError as error:
            # The erased data is a finding whether or not it can be counted.
            self._events.emit(Warned(f"the empty system could not be set up again: {error.seen}"))
        self._events.emit(SetUpAgain())

    async def _repeat_hook(self, running: Running) -> None:
        hook = "set_up_again" if isinstance(running.target, RepeatsSetUp) else "set_up"
        await retry_hook(running.target, hook, running.cluster, self._folder)

    async def _repeat_command(self) -> None:
        from splitbrain.harness.clusters.docker.copies.start.set_up_command import repeat_set_up  # it loads Docker's SDK

        assert self._plan.copy is not None
        cancel, limit_s = threading.Event(), start_ready_timeout(self._system.target).limit_s
        try:
            await asyncio.to_thread(repeat_set_up, self._plan.copy, self._plan.copy_source.set_up, limit_s, cancel)
        finally:
            cancel.set()
