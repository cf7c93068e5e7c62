"""The fault-free trials of recorded requests: they decide whether a replay can be trusted, and what the other trials are compared with.

Every trial of a scenario starts from the same state with the same bytes, so few are run. The recording is one of them, no request at all
changes nothing, a request against itself has only one order, and a request that has run alone from a checkpoint need not run again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

import msgspec

from splitbrain.harness.apps.recording.choosing import Footprint, list_own_places
from splitbrain.harness.apps.recording.probing import is_cheap
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.replaying import Replay, ReplayObserver, ReplayRunner, Resend, get_request
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.observer import RETRY_S
from splitbrain.harness.apps.scenarios.points import Learned, Plan, find_stable_messages
from splitbrain.harness.apps.scenarios.tracker import list_new_keys
from splitbrain.harness.apps.scenarios.trials import TrackedTrial
from splitbrain.harness.apps.verdict.facts import Facts, collect_facts, format_fact, is_moved_time
from splitbrain.harness.apps.verdict.replayed import MEMORY_REASON
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.store.trials import Change, Observation, TrialRecord

FIRST, SECOND = STEPS = ("first", "second")
MAX_REPLAYS = 2  # the first may fill a cache
EXPIRED_REASON = "its login or token has probably expired, or is kept where it is not restored, such as in memory"


class Replayer:
    """Sends single requests without a fault. `varying` maps a trusted request to the columns whose values differ from the recording."""

    def __init__(self, application: Application, observer: ReplayObserver, runner: ReplayRunner, ignore: Sequence[str]) -> None:
        self.application, self.observer, self.runner, self._ignore = application, observer, runner, ignore
        self._alone: dict[tuple[int, int], TrackedTrial] = {}  # by request and checkpoint
        self.varying: dict[int, set[str]] = {}

    async def run_alone(self, request: RecordedRequest, checkpoint: int, anew: bool = False) -> TrackedTrial:
        """Return a trial of one request. At its own checkpoint, wait until the application has recovered from an earlier fault."""
        plan = Plan(Replay(request.route, {FIRST: Resend(request, self.application)}, checkpoint=checkpoint), (FIRST,))
        if anew or (request.number, checkpoint) not in self._alone:
            should_succeed = anew and checkpoint == request.before and request.answer.status < 500
            deadline = self.runner.start_recovery_deadline() if should_succeed else Deadline(0)
            while has_failed((trial := await self.runner.run(plan)).record) and deadline.left():
                await asyncio.sleep(RETRY_S)
            self._alone[request.number, checkpoint] = trial
        return self._alone[request.number, checkpoint]

    async def verify(self, request: RecordedRequest, anew: bool = False) -> str:
        """Return "" if a replay has the recorded answer and effects, or else a clause that says how it differs."""
        recorded = collect_facts(self.list_recorded_changes(request))
        for attempt in range(MAX_REPLAYS):
            trial = await self.run_alone(request, request.before, anew or attempt > 0)
            [answer], changes = trial.record.requests, trial.latest.changes
            if answer.shape != request.shape:
                self.runner.tracker.names.note_quotable(answer.shape)
                is_expired = answer.answer.startswith(("401", "403", "419")) or "login" in answer.shape.lower().partition(" {")[0]
                why = f"sent again, it got {answer.shape or answer.answer} and not {request.shape}"
                why += f"; {EXPIRED_REASON if is_expired else MEMORY_REASON}"
            elif changes is None:
                why = "its effects could not be read"
            elif why := self._describe_mismatch(recorded, changes):
                why += f"; {MEMORY_REASON}"
            else:
                facts = collect_facts(changes)
                differing = (place for place in recorded.keys() & facts.keys() if place.column and recorded[place] != facts[place])
                self.varying.setdefault(request.number, set()).update(f"{place.table}.{place.column}" for place in differing)
                self.runner.prober.trust(request)
                break
        return why

    def forget(self, requests: Collection[int]) -> None:
        """Forget how the requests with these numbers were replayed."""
        self._alone = {key: trial for key, trial in self._alone.items() if key[0] not in requests}
        self.varying = {number: columns for number, columns in self.varying.items() if number not in requests}

    async def works_at(self, footprint: Footprint, checkpoint: int, model: Footprint) -> bool:
        """Return True if a request succeeds from another one's checkpoint, and writes at least half of the tables that `model` did."""
        trial = await self.run_alone(footprint.request, checkpoint)
        tables = {place.table for place in list_own_places(trial.latest.changes or ())}
        usual = {place.table for place in model.kind.places}
        return trial.record.requests[0].outcome == "ok" and bool(tables) and 2 * len(tables & usual) >= len(usual)

    async def describe_twice(self, request: RecordedRequest) -> object:
        """Return how a request ends if it is sent twice in turn: its answers, its tables, and the amounts that the second changes."""
        scenario = Replay(request.route, dict.fromkeys(STEPS, Resend(request, self.application)), checkpoint=request.before)
        trial = await self.runner.run(Plan(scenario, STEPS))
        places = {place.rows for place in list_own_places(trial.latest.changes or ())}
        facts = collect_facts(trial.latest.changes or ())
        numbers = {place for place, entries in facts.items() if any(not isinstance(value, str) for _, value in entries)}
        amounts = {place: facts[place] for place in numbers if place.rows in places}
        once = collect_facts(self.list_recorded_changes(request))
        return [each.shape for each in trial.record.requests], places, {place for place in amounts if amounts[place] != once.get(place)}

    def list_recorded_changes(self, request: RecordedRequest) -> list[Change]:
        """Return the masked effects of a request in the recording."""
        return [*self.runner.tracker.list_changes(request.ledger), *self.runner.list_sends(request)]

    def _describe_mismatch(self, recorded: Facts, changes: list[Change]) -> str:
        facts = collect_facts(changes)
        # What is named like bookkeeping may differ, so that the request is still tested. The comparison then masks it as varying.
        places = (place for place in recorded.keys() | facts.keys() if not place.is_side and (place.is_linked or place.action == "send"))
        for place in sorted(places, key=lambda place: (bool(place.column), place)):
            was, now = recorded.get(place, ()), facts.get(place, ())
            if len(was) != len(now) and not place.matches(self._ignore) and not is_moved_time([*was, *now]):
                return f"sent again, it had other effects ({place}: {format_fact(place, now)}, but {format_fact(place, was)} when recorded)"
        return ""


class References:
    """The fault-free trials of one scenario. `keep` adds a trial to the log."""

    def __init__(self, scenario: Replay, replayer: Replayer, keep: Callable[[Plan, TrackedTrial], None]) -> None:
        self._scenario, self._replayer, self._keep = scenario, replayer, keep
        self._requests = {step: get_request(scenario, step) for step in STEPS}
        self._is_symmetric = self._requests[FIRST] is self._requests[SECOND]
        self._begun_by: dict[str, TrialRecord] = {}
        self.has_late_work = bool(replayer.runner.list_late(scenario, STEPS))

    async def learn(self) -> Learned:
        """Log the trials to compare with, and return the points."""
        replayer, singles, request_s, tables = self._replayer, dict[str, TrialRecord](), 0.0, set[str]()
        for step, request in self._requests.items():
            alone = await replayer.run_alone(request, self._scenario.checkpoint)
            if step == FIRST:
                self._add_copy(alone, TrialRecord(0, "", "", [], deadline=Observation(0.0, changes=[])), {})
            singles[step] = alone.record
            if request.before == self._scenario.checkpoint:
                answer = replayer.observer.describe_request(FIRST, request, request.answer, 0.0, round(request.duration_s, 4))
                answer.shown = replayer.runner.prober.describe(request, request.answer, list_new_keys(request.ledger))
                recorded = TrialRecord(0, "", "", [FIRST], requests=[answer])
                recorded.deadline = Observation(0.0, changes=replayer.list_recorded_changes(request))
                self._add_copy(alone, recorded, {FIRST: step})
            self._add_copy(alone, alone.record, {FIRST: step}, has_messages=step == FIRST and self._is_symmetric)
            request_s = max(request_s, alone.record.requests[0].answered_s)
            tables |= {place.table.lower().rpartition(".")[2] for place in list_own_places(alone.latest.changes or ())}
        await self.refresh(STEPS, watches_idle=False)
        # A step's messages occur a second time in the order that it begins.
        messages = {step: find_stable_messages(self._begun_by.get(step, self._begun_by[FIRST]), singles[step]) for step in STEPS}
        return Learned(messages, request_s, tables)

    async def refresh(self, steps: tuple[str, ...], watches_idle: bool) -> None:
        """Run these steps without a fault, in each order."""
        for order in [steps] if self._is_symmetric or len(steps) == 1 else [steps, steps[::-1]]:
            self._begun_by[order[0]] = await self._run(order, is_probed=is_cheap(self._replayer.runner.list_probes(self._scenario)))

    async def rerun(self, steps: tuple[str, ...], linger_s: float = 0.0) -> None:
        """Run these steps without a fault once more, in this order, and send their probes after `linger_s`."""
        await self._run(steps, is_probed=True, linger_s=linger_s)

    async def _run(self, order: tuple[str, ...], is_probed: bool, linger_s: float = 0.0) -> TrialRecord:
        plan, runner = Plan(self._scenario, order, linger_s=linger_s), self._replayer.runner
        if has_failed((trial := await runner.run(plan)).record):  # an earlier fault may have broken a connection
            trial = await runner.run(plan)
        if is_probed:
            await runner.probe(trial)
        self._keep(plan, trial)
        if self._is_symmetric and order:
            self._add_copy(trial, trial.record, {FIRST: SECOND, SECOND: FIRST})
        return trial.record

    def _add_copy(self, trial: TrackedTrial, record: TrialRecord, names: dict[str, str], has_messages: bool = False) -> None:
        """Log a trial under this scenario, with its steps renamed."""
        plan = Plan(self._scenario, tuple(names[step] for step in record.steps))
        copy = TrialRecord(0, self._scenario.name, plan.name, list(plan.steps), deadline=record.deadline, is_copy=not has_messages)
        copy.requests = [msgspec.structs.replace(each, step=names[each.step]) for each in record.requests]
        copy.messages = record.messages if has_messages else []
        self._keep(plan, replace(trial, scenario=self._scenario, record=copy, latest=record.deadline or trial.latest))


def has_failed(trial: TrialRecord) -> bool:
    """Return True if a request got a server error, or no answer."""
    return any(not each.shape or each.shape.startswith("5") for each in trial.requests)
