"""A run that records requests and tests them: it asks, saves the data, records, runs the campaign, and puts the data back.

On a copy, it neither asks nor puts anything back.
"""

from __future__ import annotations

import asyncio
import contextlib
import shlex
import sys
import threading
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.apps.recording.campaign import ReplayCampaign
from splitbrain.harness.apps.recording.command import read_line
from splitbrain.harness.apps.recording.on_copy import take_over_ports
from splitbrain.harness.apps.recording.recorder import record
from splitbrain.harness.apps.recording.replaying import finish_first
from splitbrain.harness.apps.recording.state.project import ProjectState
from splitbrain.harness.apps.scenarios.application import POLL_S, Application
from splitbrain.harness.apps.scenarios.campaign import Campaign, Settings
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.observer import CALL_THREAD, call_in_thread
from splitbrain.harness.apps.scenarios.runs import ScenarioRun
from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.clusters.survey.admission import can_ask, print_notices
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.run.preparation.real_effects import find_original
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.trials import FROM_BROWSER, FROM_TESTS, Recorded

NOT_RESTORED = "the run ended before it had put back the application's data"
UNTOUCHED = "no data was touched"
LAST_QUIET_S = 1.0
LAST_QUIET_TIMEOUT_S = 8.0
CALLS_TIMEOUT_S = 90.0


class Wishes(NamedTuple):
    """What the user has asked for.

    command      the tests; empty for a browser
    only         the one finding to try
    accept       a finding's name -> why it is acceptable
    mounts       the bind mounts and external volumes that may be overwritten
    may_restore  consent to overwriting the data
    """

    command: Sequence[str] = ()
    only: str = ""
    accept: Mapping[str, str] = {}
    mounts: Sequence[str] = ()
    may_restore: bool = False


class RecordedRun(ScenarioRun):
    """Records and tests the requests to the project that `plan` attaches to. `suite` has no scenarios, only their settings."""

    def __init__(self, suite: Suite, plan: Plan, settings: Settings, quiet: bool, wishes: Wishes) -> None:
        super().__init__(suite, plan, settings, quiet)
        self._wishes = wishes
        self._log.recorded = Recorded(only=wishes.only)
        self._log.source = FROM_TESTS if wishes.command else FROM_BROWSER

    @contextlib.asynccontextmanager
    async def _open_campaign(self, application: Application, run_id: str, emit: Emit) -> AsyncIterator[Campaign]:
        log = self._log
        wishes = self._wishes
        state = await call_in_thread(ProjectState, application, run_id, wishes.mounts)
        try:
            await self._admit(application, state)
            await application.wait_for_workers()
            await call_in_thread(state.begin)
            if self._plan.is_borrowed:
                log.left_behind.append(NOT_RESTORED)  # in case this process is killed
                log.unrestored_run = run_id
            campaign = ReplayCampaign(self._suite, application, self._settings, log, self._say, emit, state, wishes.accept)
            self._names = campaign.names
            campaign.confirmer.describe_replay = self._describe_replay
            campaign.tracker.watch(state.opened)
            log.unseen = list(dict.fromkeys([*log.unseen, *state.unrestored.values()]))
            campaign.recording = await record(application, state, campaign.tracker, wishes.command or None, self._say)
            log.notes += campaign.recording.notes
            for name in await application.restart_exited():  # this also intercepts a container that the tests have recreated
                log.notes.append(f"{name} exited or was replaced during the recording; what was sent to it after that was not recorded")
            await call_in_thread(state.follow_containers)
            yield campaign
        finally:
            await finish_first(self._put_back(application, state))  # a first interruption may come only now

    async def _admit(self, application: Application, state: ProjectState) -> None:
        """Say what cannot be tested. Lead the usual addresses to a copy, or get the consent to overwrite a running project."""
        overwritten = await call_in_thread(state.describe)
        if not overwritten:
            hint = "see harness/apps/recording/state/README.md for the databases that can be; for others, write a scenario with `see` steps"
            problem = "; ".join(["the project has no data that can be restored", *state.unrestored.values(), *state.notes])
            raise UsageError(problem, UNTOUCHED, hint)
        limits = await call_in_thread(state.describe_limits)
        if (copy := self._plan.copy) is not None:
            print_notices([*limits, *(f"note: {note}" for note in state.notes)])
            if leads := await take_over_ports(application, copy.original_ports):
                self._say(f"in the copy, {', '.join(leads)}")
            return
        if lasting := await call_in_thread(state.list_lasting):
            hint = await call_in_thread(suggest_recording_on_copy, self._plan, self._wishes.command)
            raise UsageError(f"the trials could change what Splitbrain cannot put back: {'; '.join(lasting)}", UNTOUCHED, hint)
        await self._ask(overwritten, [*await call_in_thread(state.describe_ending), *limits])

    async def _ask(self, overwritten: Sequence[str], remarks: Sequence[str]) -> None:
        """Name what will be overwritten, and raise UsageError unless the user agrees to that."""
        lines = ["Before each trial, this data is overwritten with an earlier state, and at the end with its present one:"]
        lines += [*(f"  {each}" for each in overwritten), "What anybody else writes to it meanwhile is lost."]
        for line in [*lines, *remarks]:
            print(escape_line(line), file=sys.stderr, flush=True)
        if not (self._wishes.may_restore or await _is_agreed("Overwrite it?")):
            raise UsageError("overwriting the data was not confirmed", UNTOUCHED, "if it is a test system's, add --yes")

    async def _put_back(self, application: Application, state: ProjectState) -> None:
        """Restore the data once nothing is under way that could write afterwards: a held message, a request, a job, another restore."""
        left = self._log.left_behind
        deadline = Deadline(CALLS_TIMEOUT_S)
        if has_begun := NOT_RESTORED in left:
            self._say("putting the data back")
            with contextlib.suppress(SplitbrainError):
                await application.call("disarm")
                await application.restart_exited()  # its files cannot be reached while it is down, and it may write when it starts
        while any(each.name == CALL_THREAD for each in threading.enumerate()) and deadline.left():
            await asyncio.sleep(POLL_S)
        with contextlib.suppress(SplitbrainError):
            if has_begun:
                await application.call("quiet", seconds=LAST_QUIET_S, timeout=LAST_QUIET_TIMEOUT_S)
        loop = asyncio.get_running_loop()

        def end_relay() -> None:
            assert isinstance(application, ContainerApplication)
            asyncio.run_coroutine_threadsafe(application.end_relay(), loop).result()

        ending = await call_in_thread(state.close, end_relay)
        left[:] = [*ending.losses, *(each for each in left if each != NOT_RESTORED), *ending.remarks]
        if not ending.losses:
            self._log.unrestored_run = ""

    def _describe_replay(self, name: str) -> str:
        """Return the command that tries only one finding. It is for the terminal, and is not stored."""
        wishes = self._wishes
        options = [
            word
            for option, values in (("--restore", wishes.mounts), ("--allow", self._suite.allow))
            for each in values
            for word in (option, each)
        ]
        source = ["--", *wishes.command] if wishes.command else [FROM_BROWSER]
        return shlex.join(["splitbrain", "run", *self._log.attach, *options, "--trial", name, *source])


def suggest_recording_on_copy(plan: Plan, command: Sequence[str]) -> str:
    """Return a hint with the commands that record on a copy of a running project. It may be stored, so the tests' command is not in it."""
    original = find_original(plan)
    stop = shlex.join(["docker", "stop", *original.containers])
    run = shlex.join(["splitbrain", "run", *original.copy_options, *(FROM_TESTS if command else FROM_BROWSER).split()])
    return f"let a disposable copy take the project's place: `{stop} && {run}`"


async def _is_agreed(question: str) -> bool:
    """Ask the user, and return whether the answer is yes. Without a terminal it is no."""
    if not can_ask():
        return False
    print(f"{escape_line(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    return (await read_line()).strip().lower() in ("y", "yes")
