"""Runs the trials of applications whose state the relay cannot see: in SQLite, or in a process's memory.

SQLite sends no message that could be held. So two requests are sent at once, again and again, until they go wrong. The first tries also
take the database's write lock for a moment: both requests then read, and wait before their first write.

Memory cannot be restored. So where a replay depends on it (memory.py), the application is restarted before each trial.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.references import has_failed
from splitbrain.harness.apps.recording.replaying import Replay, ReplayRunner, finish_first, get_request
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.observer import Observer, call_in_thread
from splitbrain.harness.apps.scenarios.points import Plan
from splitbrain.harness.apps.scenarios.scenario import Scenario, Suite
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker
from splitbrain.harness.apps.scenarios.trials import RECOVERY_S, TrackedTrial
from splitbrain.harness.apps.verdict.effects import VIOLATIONS
from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.store.trials import AT_ONCE, Message, Point, TrialLog

MIN_BLOCK_S = 0.05
MAX_BLOCK_S = 1.0  # most drivers wait 5 s for a lock


class Try(NamedTuple):
    """One way to send two requests at once. The second is `later` by this share of a request's time; if that is negative, the first is."""

    blocks_writes: bool
    later: float


TRIES = (Try(True, 0.2), Try(True, -0.2), Try(False, 0.5), Try(False, -0.5), Try(False, 0.2), Try(False, -0.2), Try(False, 0.0))


def plan_race_at_once(scenario: Replay, request_s: float) -> Iterator[Case[Plan]]:
    """Yield the race of a scenario's requests, if one of them has written to SQLite."""
    requests = [get_request(scenario, step) for step in scenario.do]
    for request in requests:
        if written := sorted(request.embedded_stores & {service for service, _, _ in request.ledger.rows}):
            message = Message(Point(request.service, written[0], AT_ONCE), 0.0)
            yield Case(f"{scenario.name}: {message.point}", "race", 0, Plan(scenario, tuple(scenario.do), (("race", message),), request_s))
            return


def is_at_once(plan: Plan) -> bool:
    """Return True for a race in which no message is held."""
    return any(message.point.name == AT_ONCE for _, message in plan.faults)


class UnheldRunner(ReplayRunner):
    """Also runs races at once, and trials after a restart.

    block_writes  takes the write lock of a store for some seconds, and returns at once
    """

    def __init__(
        self,
        suite: Suite,
        application: Application,
        observer: Observer,
        tracker: ChangeTracker,
        log: TrialLog,
        say: Callable[[str], None],
        restore: Callable[[int], None],
        block_writes: Callable[[str, float], None],
    ) -> None:
        super().__init__(suite, application, observer, tracker, log, say, restore)
        self._block_writes = block_writes
        self._restarts: dict[str, list[str]] = {}  # route -> containers
        self._unrestarted: list[Scenario] = []  # their references ran without a restart, so their repeats must too

    def restart_before(self, route: str, containers: Sequence[str]) -> None:
        """Restart these containers, and no others, before each trial of a route. Scenarios that have begun stay as they are."""
        self._restarts[route] = list(containers)

    async def run(self, plan: Plan, attempt: int = 0, watch: bool = False, look_first: bool = False) -> TrackedTrial:
        """Run a trial to its end. Of a race at once, return the first try that has gone wrong, or else the last."""
        if not is_at_once(plan):
            return await super().run(plan, attempt)
        overlaps = 0
        for number, way in enumerate(TRIES):
            trial = await super().run(plan, number)
            [one, other] = trial.record.requests
            [injection] = trial.record.injections
            # Some applications do not wait for a lock. That failure would be due to our lock, and not to the other request.
            if way.blocks_writes and has_failed(trial.record):
                continue
            overlaps += max(one.at_s, other.at_s) < min(one.answered_s, other.answered_s)
            if overlaps:
                injection.evidence = f"the requests overlapped in {overlaps} of {number + 1} tries"
            if any(broken.check in VIOLATIONS for broken in self._make_judge(trial).list_broken(trial.record, trial.latest)):
                break
        return trial

    async def _send_with_faults(self, trial: TrackedTrial, plan: Plan, attempt: int) -> None:
        if not is_at_once(plan):
            await super()._send_with_faults(trial, plan, attempt)
            return
        way = TRIES[attempt]
        [injection] = trial.record.injections

        async def send(step: str, delay_s: float) -> None:
            await asyncio.sleep(max(0.0, delay_s))
            await self._observer.send(trial, step)

        if way.blocks_writes:
            with contextlib.suppress(OSError, RestoreError):  # the try is then one like the others
                block_s = min(MAX_BLOCK_S, scale_limit(MIN_BLOCK_S + 2 * plan.request_s))
                await call_in_thread(self._block_writes, injection.point.receiver, block_s)
        injection.at_s = round(time.monotonic() - trial.begun, 4)
        later_s = way.later * plan.request_s
        await asyncio.gather(send(plan.steps[0], -later_s), send(plan.steps[1], later_s))
        await self._wait_for_late_work(trial, RECOVERY_S)

    async def _prepare(self, plan: Plan, look_first: bool) -> TrackedTrial:
        scenario = plan.scenario
        assert isinstance(scenario, Replay)
        is_earlier = any(scenario is other for other in self._unrestarted)
        requests = [] if is_earlier else [get_request(scenario, step) for step in scenario.do]
        if containers := self._list_restarted(requests):
            await call_in_thread(self._restore, scenario.checkpoint)  # it may fill its cache when it starts
            await finish_first(self._restart(containers))  # the last restore needs the containers, also after Ctrl-C
        elif plan.faults and not is_earlier:
            self._unrestarted.append(scenario)
        return await super()._prepare(plan, look_first)

    def _list_restarted(self, requests: Sequence[RecordedRequest]) -> list[str]:
        return sorted({name for request in requests for name in self._restarts.get(request.route, ())})

    async def _restart(self, containers: Sequence[str]) -> None:
        for name in containers:
            await self._application.crash(name)
            await self._application.restart(name)
        self._restarted_at = time.monotonic()
