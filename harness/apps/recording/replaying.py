"""Runs one trial of recorded requests: restores a checkpoint, sends the same bytes, and watches until the trial is over.

The next restore wipes a trial, so trials do not overlap, and each one's deadline is its own end: as soon as the application is quiet,
and later only if a request had late work or the trial looks wrong.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from splitbrain.harness.apps.recording.late_work import has_all_writes, has_open_job, is_driven_by_jobs, measure_pause
from splitbrain.harness.apps.recording.probing import Prober, is_cheap
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.sending import describe_answer, send_again
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.observer import READY_TIMEOUT_S, Observer, OpenTrial, call_in_thread
from splitbrain.harness.apps.scenarios.points import Plan
from splitbrain.harness.apps.scenarios.scenario import Scenario, Suite, Trial
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, Ledger, RowId, list_new_ids, list_new_keys
from splitbrain.harness.apps.scenarios.trials import QUIET_S, RECOVERY_S, TrackedTrial, TrialRunner
from splitbrain.harness.apps.verdict import effects
from splitbrain.harness.apps.verdict.facts import collect_facts
from splitbrain.harness.apps.verdict.judge import Broken, Judge
from splitbrain.harness.apps.verdict.roles import FAILURE, RETRY, STATE_COLUMN, UNDONE_COLUMN, has_name, is_queue_table
from splitbrain.harness.apps.verdict.weights import Probed
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.store.trials import Change, Injection, Request, TrialLog, TrialRecord

SHORT_QUIET_S = 0.03
LATE_FACTOR = 1.5  # late work may take so much longer than it did in the recording
FINAL_FACTOR = 3  # a trial whose effect is missing is watched for so many times `within`, since it may yet come
LASTING_RACES = 2  # so many must stay wrong until their deadline before others end sooner: one could be a stalled worker
RECONNECT_S = 2.0  # for a pool to replace the connections that the relay's start or a restore has ended
MAY_COME_RIGHT = (effects.MISSING, effects.PENDING, effects.REFUSED)
LATE_WORK_MAY_REPAIR = (effects.RACE, effects.HALF_DONE, effects.OTHER)


@dataclass(frozen=True, eq=False)
class Resend:
    """A `do` step that sends a recorded request."""

    request: RecordedRequest
    application: Application

    def __call__(self, trial: Trial) -> Answer:
        """Send it, and return the answer."""
        return send_again(self.request, self.application)


@dataclass
class Replay(Scenario):
    """A scenario whose `given` is the restore of a checkpoint."""

    checkpoint: int = 0


def get_request(scenario: Scenario, step: str) -> RecordedRequest:
    """Return the request that a step sends."""
    resend = scenario.do[step]
    assert isinstance(resend, Resend)
    return resend.request


async def finish_first(work: Awaitable[None]) -> None:
    """Await some work. If this task is cancelled meanwhile, the work still ends first."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.shield(task)
    finally:
        await task


def has_late_work(request: RecordedRequest) -> bool:
    """Return True if a request hands work to a worker, or has effects after its answer."""
    writes = (message for message in request.messages if "effect" in message.traits)
    return bool(request.late) or any(message.at_s > request.duration_s or message.point.on == "answer" for message in writes)


class ReplayTracker(ChangeTracker):
    """Gives every change to the running trial, except those that the idle application also makes, and tells old rows apart."""

    def __init__(self, log: TrialLog, clock_ahead_s: float = 0.0) -> None:
        super().__init__(log, clock_ahead_s)
        self._numbers: dict[RowId, int] = {}  # a key may be personal data
        self._has_background = True

    async def learn_background(self, idle: Ledger) -> None:
        self._has_background = False  # so that no change counts as linked
        try:
            await super().learn_background(idle)
        finally:
            self._has_background = True

    def list_changes(self, ledger: Ledger) -> list[Change]:
        background, changes = collect_facts(self._log.background), []
        new_ids, new_keys = list_new_ids(ledger), list_new_keys(ledger)
        for row_id, row in ledger.rows.items():
            if (change := self._describe_change(row_id, ledger, new_ids, new_keys)) is None:
                continue
            is_background = all(place in background or place.rows in background for place in collect_facts([change]))
            change.is_linked = self._has_background and not is_background
            if change.action != "add":
                change.row = f"row {self._numbers.setdefault(row_id, len(self._numbers) + 1)}"
            elif len(row.key) == 1 and row.key[0] in new_keys:
                change.key = self.masker.hash_text(row_id[2])
            changes.append(change)
        return changes


class ReplayObserver(Observer):
    """Sends recorded requests. `successes` has the shapes of the answers with which each route has written, under (route, "")."""

    async def send(self, trial: OpenTrial, name: str) -> None:
        resend, sent = trial.scenario.do[name], time.monotonic()
        assert isinstance(resend, Resend)
        answer = await call_in_thread(resend, trial.session.trial)
        at_s, answered_s = (round(each - trial.begun, 4) for each in (sent, time.monotonic()))
        trial.session.trial.values[name] = answer  # its parts are read when the trial's new rows are known
        trial.record.requests.append(self.describe_request(name, resend.request, answer, at_s, answered_s))

    def describe_request(self, step: str, request: RecordedRequest, answer: Answer, at_s: float, answered_s: float) -> Request:
        """Return how a request ended, without its data."""
        shape, outcome = describe_answer(answer), answer.outcome
        if 300 <= answer.status < 400 and outcome != "refused":
            outcome = "ok" if shape in self.successes.get((request.route, ""), ()) else "unsure"
        return Request(step, request.route, request.service, outcome, answer.summary, at_s, answered_s, shape)


class ReplayRunner(TrialRunner):
    """Runs the trials of `Replay` scenarios. `restore` blocks."""

    def __init__(
        self,
        suite: Suite,
        application: Application,
        observer: Observer,
        tracker: ChangeTracker,
        log: TrialLog,
        say: Callable[[str], None],
        restore: Callable[[int], None],
    ) -> None:
        super().__init__(suite, application, observer, tracker, log, say)
        self._restore = restore
        self._came_late: set[int] = set()  # the trials whose missing effect came after their deadline
        self._lasting: Counter[tuple[str, str]] = Counter()  # scenario and rule -> how many races left it broken at their deadline
        self._repaired: set[tuple[str, str]] = set()  # the same, if late work has ever put it right
        self._latest: dict[str, RecordedRequest] = {}  # route -> the request whose late work took longest
        self._has_broken_connections = False
        self.prober = Prober(tracker)
        self._unspoiled: TrackedTrial | None = None  # the trial whose data is still there

    def start_recovery_deadline(self) -> Deadline:
        """Return until when a request that fails is worth sending again. That is long only if a fault may be the cause."""
        has_restarted = bool(self._restarted_at)
        return Deadline(READY_TIMEOUT_S if self._has_broken_connections or has_restarted else RECONNECT_S)

    def learn_roles(self, request: RecordedRequest) -> None:
        """Learn from a recorded request's messages which services are mocks and brokers, and which routes have late work."""
        if has_late_work(request) and request.late_s >= self._latest.get(request.route, request).late_s:
            self._latest[request.route] = request
        for message in request.messages:
            self._sends.note(message)

    def list_sends(self, request: RecordedRequest) -> list[Change]:
        """Return the mail, calls and jobs of a recorded request."""
        sent = Request("", "", request.service, "ok", "", 0.0, 0.0)
        return self._sends.list_sends(TrialRecord(0, "", "", [], requests=[sent], messages=request.messages))

    async def run(self, plan: Plan, attempt: int = 0, watch: bool = False, look_first: bool = False) -> TrackedTrial:
        """Run a trial to its end."""
        trial = await super().run(plan, attempt)
        trial.due = math.inf
        was_injected = bool(plan.faults) and trial.record.injections[0].at_s is not None
        if was_injected:
            await self._watch_while_wrong(trial)
        trial.record.quiet = None
        trial.record.deadline = trial.latest
        self._unspoiled = trial
        new_keys = list_new_keys(trial.ledger)
        for request in trial.record.requests:
            if (answer := trial.session.trial.values[request.step]).status:
                request.shown = self.prober.describe(get_request(trial.scenario, request.step), answer, new_keys)
        if was_injected and self._needs_probes(trial):
            await self.probe(trial)
        return trial

    async def _watch_while_wrong(self, trial: TrackedTrial) -> None:
        """Watch a quiet trial for as long as it may come right, and remember what a race has left although it had the whole time."""
        judge, ended = self._make_judge(trial), time.monotonic()
        first_rules = _list_race_rules(judge, trial)
        await super().follow(trial, lambda: time.monotonic() >= ended + self._measure_patience(judge, trial))
        if not first_rules:
            return
        last_rules = _list_race_rules(judge, trial)
        self._repaired |= first_rules - last_rules
        if time.monotonic() >= ended + self._suite.within:
            self._lasting.update(first_rules & last_rules)

    def list_probes(self, scenario: Scenario) -> list[RecordedRequest]:
        """Return the requests that are sent after a scenario's trials."""
        return self.prober.choose(scenario.name, [get_request(scenario, step) for step in scenario.do])

    async def probe(self, trial: TrackedTrial) -> None:
        """Send the probes after the latest trial, and add what they show."""
        answers: list[tuple[RecordedRequest, Answer]] = []
        has_fault = any(injection.fault != "race" for injection in trial.record.injections)
        self._unspoiled = None
        for probe in self.list_probes(trial.scenario):
            answer = await call_in_thread(send_again, probe, self._application)
            if answer.status >= 500 and has_fault and self.prober.is_read(probe):  # a pool may still have had a broken connection
                answer = await call_in_thread(send_again, probe, self._application)
            if not answer.status or (answer.status >= 500 and has_fault):
                break
            answers.append((probe, answer))
        written = Ledger(given=None)
        await self.tracker.update(written)
        await self._collect(None)
        new_keys = list_new_keys(trial.ledger) | list_new_keys(written)
        steps = [get_request(trial.scenario, step) for step in trial.scenario.do]
        trial.latest.probes = [self.prober.describe_probe(probe, answer, new_keys, steps) for probe, answer in answers]

    def _needs_probes(self, trial: TrackedTrial) -> bool:
        if not (probes := self.list_probes(trial.scenario)):
            return False
        silent = Probed()
        for probe in probes:
            silent.queried |= self.prober.list_queried(probe)
            if self.prober.is_read(probe):
                silent.displayed |= self.prober.list_queried(probe)
        return self._make_judge(trial).needs_probes(trial.record, trial.latest, silent, is_cheap(probes))

    def keep(self, trial: TrackedTrial) -> None:
        """Add a trial to the log. It is over."""
        trial.record.number = len(self._log.trials) + 1
        self._log.trials.append(trial.record)

    async def follow(self, trial: TrackedTrial, is_done: Callable[[], bool], limit_s: float = math.inf) -> None:
        """Go on watching a suspicious trial whose effect is missing, and its repeat if that came late. Others have been watched enough."""
        judge, deadline = self._make_judge(trial), trial.record.deadline

        def is_missing() -> bool:
            return any(each.check == effects.MISSING for each in judge.list_broken(trial.record, trial.latest))

        if trial is self._unspoiled and is_missing() and (trial.record.repeats is None or trial.record.repeats in self._came_late):
            limit_s, trial.record.deadline = (FINAL_FACTOR - 1) * self._suite.within, None
            self._say(f"  waiting {limit_s:g} s more for the missing effect")
            try:
                await super().follow(trial, lambda: not is_missing(), limit_s)
            finally:
                trial.record.deadline = deadline
            trial.record.final = trial.latest
            if not is_missing():
                self._came_late.add(trial.record.number)
            trial.latest = deadline or trial.latest

    async def _prepare(self, plan: Plan, look_first: bool) -> TrackedTrial:
        scenario = plan.scenario
        assert isinstance(scenario, Replay)
        await self._wait_for_quiet(self._silence_s, 5.0)
        self._silence_s = self._choose_silence(plan)
        await call_in_thread(self._restore, scenario.checkpoint)
        await self._collect(None)
        record = TrialRecord(0, scenario.name, plan.name, list(plan.steps))
        record.injections = [Injection(fault, message.point) for fault, message in plan.faults]
        return TrackedTrial(scenario, await self._observer.prepare(scenario), record, [], ledger=Ledger(given=None))

    def _choose_silence(self, plan: Plan) -> float:
        """Return after how much silence a trial is over. Unless a connection breaks, a request without late work ends with its answer."""
        if any(fault != "race" for fault, _ in plan.faults) or self.list_late(plan.scenario, plan.steps):
            return QUIET_S
        return min(QUIET_S, scale_limit(SHORT_QUIET_S))

    def list_late(self, scenario: Scenario, steps: Sequence[str]) -> list[RecordedRequest]:
        """Return the recorded requests that show the late work of these steps.

        From another request's checkpoint, one that had none, as when it was refused, may have that of any request on its route.
        """
        assert isinstance(scenario, Replay)
        requests = (get_request(scenario, step) for step in steps)
        models = (
            each if has_late_work(each) else self._latest.get(each.route) if each.before != scenario.checkpoint else None
            for each in requests
        )
        return list(filter(None, models))

    async def _send_alone(self, trial: TrackedTrial, step: str, quiet_s: float) -> None:
        await self._observer.send(trial, step)
        if self.list_late(trial.scenario, [step]):
            await self._wait_for_late_work(trial, self._suite.within)
            await self._wait_for_quiet(2 * QUIET_S, 5.0)

    async def _send_with_faults(self, trial: TrackedTrial, plan: Plan, attempt: int) -> None:
        self._has_broken_connections |= any(fault != "race" for fault, _ in plan.faults)  # a race only delays a message
        sending = super()._send_with_faults(trial, plan, attempt)
        if any(fault.startswith("crash") for fault, _ in plan.faults):  # the last restore needs the container, also after Ctrl-C
            await finish_first(sending)
        else:
            await sending
        await self._wait_for_late_work(trial, RECOVERY_S)

    async def _wait_for_late_work(self, trial: TrackedTrial, patience_s: float) -> None:
        """Wait for the trial's jobs. Then wait while a job is queued in a table, or a table that changed late in the recording has not."""
        if not (sent := self.list_late(trial.scenario, [each.step for each in trial.record.requests])):
            return
        await self._wait_for_jobs(trial, sent)
        await self.tracker.update(trial.ledger)
        tables = self._list_due_tables(trial)
        # Some queues keep the rows of finished jobs.
        kept_by_steps = sum(_count_jobs(get_request(trial.scenario, each.step).ledger) for each in trial.record.requests)
        kept_jobs = max(kept_by_steps, sum(_count_jobs(each.ledger) for each in sent))

        def is_done() -> bool:
            return tables <= trial.ledger.arrivals and _count_jobs(trial.ledger) <= kept_jobs

        await self._poll(trial.ledger, is_done, time.monotonic() + patience_s)

    async def _wait_for_jobs(self, trial: TrackedTrial, sent: Sequence[RecordedRequest]) -> None:
        """Wait a little longer than the late work of `sent` took in the recording, or until it is seen to be over (late_work.py)."""
        end = time.monotonic() + LATE_FACTOR * max(each.late_s for each in sent)
        # After a lost message, a retry may follow any pause.
        has_loss = any(injection.fault != "race" for injection in trial.record.injections)
        if has_loss or not all(map(is_driven_by_jobs, sent)):
            await asyncio.sleep(end - time.monotonic())
            return
        silence_s = max(QUIET_S, LATE_FACTOR * max(map(measure_pause, sent)))
        working = self.list_late(trial.scenario, [each.step for each in trial.record.requests if each.outcome != "refused"])
        while (left_s := end - time.monotonic()) > 0:
            await asyncio.sleep(min(QUIET_S, left_s))
            # A message that is collected before its answer has come loses that answer.
            if not await self._wait_for_quiet(silence_s, min(RECOVERY_S, left_s)):
                continue
            await self._collect(trial)
            if not has_open_job(trial.record.messages) and has_all_writes(trial.record.messages, working):
                return

    def _list_due_tables(self, trial: TrackedTrial) -> set[str]:
        """Return the tables that must still change: those that the request which was answered first changed late in the recording."""
        first = min(trial.record.requests, key=lambda each: each.answered_s)  # a later one may succeed without any effect
        if first.outcome != "ok":
            return set()
        tables = set()
        for request in self.list_late(trial.scenario, [first.step]):
            late_rows = [row for row in request.ledger.rows.values() if row.table in request.late and row.before != row.after]
            tables |= {row.table for row in late_rows if not (row.expires or is_queue_table(row.table))}
        return tables

    async def _wait_for_retry(self, trial: TrackedTrial) -> None:
        """Do nothing: `_measure_patience` allows for it."""

    def _list_unlinked_tables(self, trial: TrackedTrial) -> set[str]:
        return {row[1] for row in trial.ledger.rows}  # the next restore wipes them all

    def _make_judge(self, trial: TrackedTrial) -> Judge:
        return Judge(self._log, next(each for each in self._log.scenarios if each.name == trial.scenario.name))

    def _measure_patience(self, judge: Judge, trial: TrackedTrial) -> float:
        """Return for how long a trial with a fault is to be watched after the application has become quiet, by how it looks now."""
        if self._may_repeat_unseen(trial):
            return self._suite.within
        is_late = bool(self.list_late(trial.scenario, trial.record.steps))
        broken = judge.list_broken(trial.record, trial.latest)
        if trial.record.injections[0].fault == "race":
            # A race without late work is over with its answers.
            may_come_right = is_late and any(self._may_repair_race(trial, each) for each in broken)
            return self._suite.within if may_come_right else 0.0
        least_s = RECOVERY_S if is_late else 0.0  # a job may be delivered again, although all looks right
        return max([least_s, *(self._measure_patience_after_loss(each, is_late) for each in broken)])

    def _may_repair_race(self, trial: TrackedTrial, broken: Broken) -> bool:
        """Return True if late work may still put right what a race has left."""
        if _is_too_much(broken):
            return False
        if broken.check == effects.OTHER and broken.difference and _is_settled(broken.difference):
            return False
        rule = (trial.scenario.name, broken.rule)
        is_lasting = self._lasting[rule] >= LASTING_RACES and rule not in self._repaired
        if is_lasting and not has_open_job(trial.record.messages):
            return False  # earlier races have shown that this stays
        return broken.check in (*MAY_COME_RIGHT, *LATE_WORK_MAY_REPAIR)

    def _measure_patience_after_loss(self, broken: Broken, is_late: bool) -> float:
        if _is_too_much(broken):
            return 0.0
        if broken.check in MAY_COME_RIGHT or (is_late and broken.check in LATE_WORK_MAY_REPAIR):
            return self._suite.within
        return RECOVERY_S if broken.check == effects.HALF_DONE else 0.0


def _list_race_rules(judge: Judge, trial: TrackedTrial) -> set[tuple[str, str]]:
    """Return the scenario and the name of each race that a trial shows now. Warnings are left out, since waiting may make them worse."""
    broken = judge.list_broken(trial.record, trial.latest)
    return {(trial.scenario.name, each.rule) for each in broken if each.check == effects.RACE}


def _is_too_much(broken: Broken) -> bool:
    """Return True if more was done than in any order, which more work will not take back."""
    return broken.difference is not None and broken.difference.amount == "more" and broken.check != effects.OTHER


def _is_settled(difference: effects.Difference) -> bool:
    """Return True if all has arrived, with other values, and none of them is a state or says that something has failed."""
    is_open = (
        has_name(STATE_COLUMN, place) or has_name(UNDONE_COLUMN, place) or FAILURE.search(value) or RETRY.search(value)
        for place, _, value in difference.rows
    )
    return not difference.amount and not any(is_open)


def _count_jobs(ledger: Ledger) -> int:
    """Return how many rows have been added to queues, and are still there."""
    return sum(row.before is None and row.after is not None and is_queue_table(row.table) for row in ledger.rows.values())
