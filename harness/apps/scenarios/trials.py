"""Runs one trial: fresh data, the requests with their faults, and the rules when the application is quiet and again at the deadline.

Trials run one after the other, and the evaluations at their deadlines are made between later trials. Only a crash waits for them.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.file import report_at
from splitbrain.harness.apps.scenarios.messages import append_message
from splitbrain.harness.apps.scenarios.observer import Observer, OpenTrial
from splitbrain.harness.apps.scenarios.points import Plan
from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.apps.scenarios.sends import SendFilter
from splitbrain.harness.apps.scenarios.steps import Session
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, Ledger
from splitbrain.harness.apps.verdict.patterns import count_deliveries
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.store.trials import Injection, Message, Observation, Outcome, Point, TrialLog, TrialRecord

QUIET_S, LEARNING_QUIET_S = 0.12, 0.7  # how long no message must pass
IDLE_S = 2.5  # how long background traffic is learned
NOISE_S, NOISE_TIMEOUT_S = 1.1, 5.0  # without this much silence within that time, it is learned again
RECOVERY_S = 1.0  # how long a trial with a fault is watched while a rule is false
BLOCKED_S = 0.3  # after this, requests that race with a held message are taken to be waiting for its locks
LOCK_POLL_S = 0.04  # the same, if the database confirms it twice
MAX_HOLD_S = 2.0  # how long a race waits for requests that are slow rather than blocked
MAX_LATE_HOLD_S = 2.5  # and for their workers; at 3 s, go-redis times out, and the race becomes a lost message
SQL_VERBS = ("SELECT", "INSERT", "UPDATE", "DELETE", "COMMIT")
MAX_CALL_S = 10.0  # the relay must answer each command well within the link's timeout
MAX_UNFINISHED = 50  # the relay looks for each one's values in every message
DISTINCTIVE_LENGTH = 6  # shorter values, such as an id of 7, cannot attribute a late message to its trial
UNANSWERED = ("lost-answer", "crash-after")  # the message arrived, and its sender does not know


@dataclass(eq=False)
class TrackedTrial(OpenTrial):
    """A trial with its changes. `before` has the values of the `see` steps before the first `do` step, if they were read."""

    has_blocked_rival: bool = False  # a database has reported that a request waited for a lock during the hold
    ledger: Ledger = field(default_factory=Ledger)
    before: dict[str, Any] | None = None
    late: set[str] = field(default_factory=set)  # the tables that changed after a step's answer, if there was no fault
    recognizable: set[tuple[str, str]] = field(default_factory=set)  # (receiver, name) of its messages with a distinctive value


@dataclass
class LateWork:
    """What a scenario's steps change after they are answered. Trials wait for it, for at most `patience_s`.

    prepared  table -> how many rows the `given` steps add to it in the end
    given_s   how long the `given` steps go on updating rows
    tables    `do` step -> the tables that it changes late
    """

    prepared: Counter[str] = field(default_factory=Counter)
    given_s: float = 0.0
    tables: dict[str, set[str]] = field(default_factory=dict)
    patience_s: float = 0.0


class TrialRunner:
    """Runs trials and appends them to `log`."""

    def __init__(
        self, suite: Suite, application: Application, observer: Observer, tracker: ChangeTracker, log: TrialLog, say: Callable[[str], None]
    ) -> None:
        self._say, self.tracker, self.proxies = say, tracker, application.list_proxies()
        self._sends = SendFilter(self.proxies, tracker.stores)
        self._suite, self._application, self._observer, self._log = suite, application, observer, log
        self.late_work: dict[str, LateWork] = defaultdict(LateWork)  # by scenario
        self._waiting: list[TrackedTrial] = []  # for their deadline
        self._unfinished: deque[TrackedTrial] = deque(maxlen=MAX_UNFINISHED)
        self._current: TrackedTrial | None = None
        self._reads: list[tuple[float, float]] = []  # when `see` steps ran during the current trial
        self._readers: set[str] = set()  # the services that `see` steps make send messages
        self._offset = 0.0  # the relay's clock minus ours
        self._restarted_at = 0.0
        self._silence_s = QUIET_S  # after which the latest trial is taken to be over

    async def run(self, plan: Plan, attempt: int = 0, watch: bool = False, look_first: bool = False) -> TrackedTrial:
        """Run a trial until the application is quiet. It counts only once it is passed to `keep`.

        A trial without a fault is watched until its rules hold or its deadline has come. With `watch`, it also waits longer for silence
        after each step, so that its messages are complete. With `look_first`, the `see` steps also run before the `do` steps.
        """
        await self._recover()
        await self.observe_due()
        if any(fault.startswith("crash") for fault, _ in plan.faults):
            await self._wait_for_false_rules()
        trial = await self._prepare(plan, look_first)
        record = trial.record
        # A short value may have matched by chance when the point was learned, so a second attempt does not insist on it.
        strict = not attempt or all(len(value) >= DISTINCTIVE_LENGTH for value in trial.values)
        await self._begin(trial, [_describe_trap(fault, message, strict) for fault, message in plan.faults])
        if plan.faults:
            await self._send_with_faults(trial, plan, attempt)
        else:
            for step in plan.steps:
                await self._send_alone(trial, step, LEARNING_QUIET_S if watch else 2 * QUIET_S)
        if plan.linger_s:
            await self._poll(trial.ledger, lambda: False, time.monotonic() + plan.linger_s)
        trial.due = time.monotonic() + self._suite.get_within(plan.scenario)
        await self._watch(trial, watch or not plan.faults)
        trial.late |= trial.ledger.arrivals
        await self._collect(trial)
        await self._wait_for_redelivery(trial)
        await self._wait_for_retry(trial)
        await self._begin(None, [])
        if not plan.steps and not plan.linger_s:  # only the `see` steps ran
            if plan.scenario.see:
                self._readers |= {message.point.sender for message in record.messages}
            record.messages = []
        return trial

    async def _prepare(self, plan: Plan, look_first: bool) -> TrackedTrial:
        """Create a trial's data, and wait until that has had all its effects."""
        scenario, ledger, late = plan.scenario, Ledger(), self.late_work[plan.scenario.name]

        async def note_rows(session: Session, step: str) -> None:
            ledger.given = step
            self.tracker.claim(ledger, session.list_values([]))
            await self.tracker.update(ledger)

        await self.tracker.update(None)
        session = await self._observer.prepare(scenario, note_rows)
        with report_at(self._suite, scenario.name):
            values = session.list_values([*scenario.do.values(), *scenario.see.values()])
        self.tracker.claim(ledger, values)
        record = TrialRecord(0, scenario.name, plan.name, list(plan.steps), session.trial.unique)
        record.injections = [Injection(fault, message.point) for fault, message in plan.faults]
        session.trial.values |= {"ok": 0, "refused": 0, "unsure": 0, "unique": session.trial.unique}
        session.trial.values |= {"did": dict.fromkeys(scenario.do, False), "answer": dict.fromkeys(scenario.do)}
        trial = TrackedTrial(scenario, session, record, values, ledger=ledger)
        ledger.given = ""  # which step a late row comes from is unknown
        await asyncio.sleep(late.given_s)
        await self._poll(ledger, lambda: late.prepared <= Counter(row[1] for row in ledger.prepared), time.monotonic() + late.patience_s)
        if look_first and (await self._observer.observe(trial)).undecided.keys().isdisjoint(
            f"{scenario.name}.see.{n}" for n in scenario.see
        ):
            trial.before = {name: session.trial.values[name] for name in scenario.see}
        await self._wait_for_quiet(QUIET_S, RECOVERY_S)
        await self._collect(None)
        await self.tracker.update(ledger)
        ledger.given = None
        return trial

    async def _send_alone(self, trial: TrackedTrial, step: str, quiet_s: float) -> None:
        """Send a step without a fault, and wait for what it does after its answer."""
        ledger, late = trial.ledger, self.late_work[trial.scenario.name]
        await self._observer.send(trial, step)
        await self.tracker.update(ledger)
        ledger.arrivals.clear()
        if trial.record.requests[-1].outcome != "refused":
            await self._poll(ledger, lambda: late.tables.get(step, set()) <= ledger.arrivals, time.monotonic() + late.patience_s)
        await self._wait_for_quiet(quiet_s, 5.0)
        await self.tracker.update(ledger)
        trial.late |= ledger.arrivals

    async def _poll(self, ledger: Ledger, is_done: Callable[[], bool], end: float) -> None:
        while not is_done() and time.monotonic() < end:
            await asyncio.sleep(QUIET_S)
            await self.tracker.update(ledger)

    async def listen(self) -> None:
        """Learn the background work: all messages and changes while no request is sent."""
        await self._application.call("listen")
        await self.tracker.update(None)
        await asyncio.sleep(IDLE_S)
        await self.tracker.learn_background(Ledger(given=None))
        await self._begin(None, [])

    async def listen_if_noisy(self) -> None:
        """Listen again if the application does not become quiet: a worker that polls may have been starting the first time."""
        if not await self._wait_for_quiet(NOISE_S, NOISE_TIMEOUT_S):
            await self.listen()

    def keep(self, trial: TrackedTrial) -> None:
        """Add a trial to the log, and evaluate its rules again at its deadline."""
        trial.record.number = len(self._log.trials) + 1
        self._log.trials.append(trial.record)
        self._waiting.append(trial)

    def expect_late_messages(self, trial: TrackedTrial) -> None:
        """Recognize a trial's messages after its deadline too: a restart in another trial may make up for what it lacks."""
        self._unfinished.append(trial)

    def discard(self, scenario: str) -> None:
        """Remove the trials of the latest scenario, which has turned out not to work."""
        self._waiting = [each for each in self._waiting if each.scenario.name != scenario]
        self._log.trials = [each for each in self._log.trials if each.scenario != scenario]
        self._current = None

    async def observe(self, trial: TrackedTrial, patient: bool = False) -> Observation:
        """Evaluate a trial's rules, and list its effects so far."""
        await self._collect(self._current)
        await self.tracker.update(self._current.ledger if self._current else None)
        changes, begun = [*self.tracker.list_changes(trial.ledger), *self._sends.list_sends(trial.record)], time.monotonic()
        observation, masker = await self._observer.observe(trial, patient), self.tracker.masker
        if trial.scenario.see and trial.record.steps:
            self._reads.append((begun, time.monotonic()))
        observation.changes = changes if trial.ledger.is_complete else None
        observation.seen = observation.seen and {name: masker.mask_seen(value, name) for name, value in observation.seen.items()}
        observation.broken = {rule: masker.mask_text(values) for rule, values in observation.broken.items()}
        return observation

    async def observe_due(self) -> None:
        """Evaluate the rules of the trials whose deadline has come."""
        for trial in [each for each in self._waiting if each.due <= time.monotonic()]:
            trial.record.deadline = trial.latest = await self.observe(trial, patient=True)
            self._waiting.remove(trial)

    async def finish(self) -> None:
        """Wait for every deadline."""
        await self._recover()
        while self._waiting:
            await asyncio.sleep(min(RECOVERY_S, min(each.due for each in self._waiting) - time.monotonic()))
            await self._restart_exited()
            await self.observe_due()

    async def _wait_for_false_rules(self) -> None:
        """Wait until each waiting trial's rules hold or its deadline has come: a restart could repair it, and so hide a bug.

        A rule that has already been broken at a deadline needs no further proof.
        """
        announced = False
        while True:
            known = {(each.scenario, rule) for each in self._log.trials if each.deadline for rule in each.deadline.broken}
            false = [each for each in self._waiting if {(each.scenario.name, rule) for rule in each.latest.broken} - known]
            if not false:
                return
            if not announced and (left_s := max(each.due for each in false) - time.monotonic()) > MAX_CALL_S:
                announced = True
                self._say(f'waiting up to {left_s:.0f} s for "{min(false[0].latest.broken)}" before the next crash')
            await asyncio.sleep(2 * QUIET_S)
            for trial in false:
                trial.latest = await self.observe(trial)
            await self._restart_exited()
            await self.observe_due()

    async def _recover(self) -> None:
        """Restart what has exited, and wait until the application is ready."""
        await self._restart_exited()
        await self._observer.wait_until_ready()

    async def _restart_exited(self) -> None:
        if exited := await self._application.restart_exited():
            self._restarted_at = time.monotonic()
            if self._log.trials:
                self._log.trials[-1].exited += exited
            for trial in self._waiting[:-1]:  # the last trial's own fault made it exit
                trial.record.disturbed = True

    def _note_disturbance(self) -> None:
        for trial in self._waiting:
            trial.record.disturbed = True

    async def _begin(self, trial: TrackedTrial | None, traps: list[dict[str, Any]]) -> None:
        self._current = trial
        values = {value for each in (*self._waiting, *self._unfinished) for value in each.values}
        earlier = sorted(value for value in values if len(value) >= DISTINCTIVE_LENGTH)
        asked = time.monotonic()
        now = (await self._application.call("begin", values=trial.values if trial else [], earlier=earlier, traps=traps))["now"]
        # The clocks are the same unless Docker runs on another machine.
        self._offset, self._reads = 0.0 if asked <= now <= time.monotonic() else now - (asked + time.monotonic()) / 2, []
        if trial is not None:
            trial.begun = time.monotonic()

    async def _send_with_faults(self, trial: TrackedTrial, plan: Plan, attempt: int) -> None:
        """Send the first step, and see each fault through when its trap fires."""
        requests = [asyncio.create_task(self._observer.send(trial, plan.steps[0]))]
        try:
            for number, (injection, (_, message)) in enumerate(zip(trial.record.injections, plan.faults, strict=True)):
                # A service that was just restarted may take much longer than it did in the fault-free trials.
                patient = attempt or time.monotonic() - self._restarted_at < MAX_CALL_S
                timeout_s = min(MAX_CALL_S, scale_limit(2 * message.at_s + (5.0 if patient else 1.5)))
                state = await self._application.call("wait", trap=number, timeout=timeout_s)
                if state:
                    self._note_disturbance()
                if "at" not in state:
                    break
                injection.at_s, injection.container = round(state["at"] - self._offset - trial.begun, 4), state["container"]
                evidence = _describe_evidence(injection, state["answer"])
                if injection.fault == "race":
                    requests += [asyncio.create_task(self._observer.send(trial, step)) for step in plan.steps[1:]]
                    trial.has_blocked_rival = await self._hold(plan, requests[1:], after_answer=requests[0].done())
                    injection.released_s = round(time.monotonic() - trial.begun, 4)
                    others = "ran" if all(each.done() for each in requests[1:]) else "ran until they had to wait"
                    evidence = f"it was held for {injection.released_s - injection.at_s:.2f} s while the other requests {others}"
                elif injection.fault.startswith("crash"):
                    evidence += f"; {await self._application.crash(injection.container)}"
                await self._application.call("release", trap=number)
                if injection.fault.startswith("crash"):
                    await self._application.restart(injection.container)
                    self._restarted_at = time.monotonic()
                injection.evidence = evidence if state["verified"] else ""
            await self._application.call("disarm")
            await asyncio.gather(*requests)
        finally:
            for request in requests:
                request.cancel()

    async def _hold(self, plan: Plan, others: list[asyncio.Task[None]], after_answer: bool) -> bool:
        """Wait until the other requests are done or blocked, and for the workers that take part. Return True if one waits for a lock."""
        begun = time.monotonic()
        is_locked_out = await self._wait_for_rivals(plan, others)
        if after_answer or plan.awaits_worker:
            await asyncio.sleep(begun + min(plan.span_s, self._limit_late_hold(plan)) - time.monotonic())
        await self._application.call("quiet", seconds=self._silence_s / 2, timeout=RECOVERY_S, answers=False)
        return is_locked_out

    async def _wait_for_rivals(self, plan: Plan, others: list[asyncio.Task[None]]) -> bool:
        """Wait until the other requests are done, or evidently blocked. Return True if a database says that one waits for a lock."""
        # `request_s` was measured under the present load, so it is not scaled.
        overdue_at = time.monotonic() + 2 * plan.request_s + scale_limit(BLOCKED_S)
        # Unless one waits for a server, they may only be slow: a cold process, a new connection.
        end = max(overdue_at, time.monotonic() + scale_limit(MAX_HOLD_S))
        was_locked_out = False
        while (await asyncio.wait(others, timeout=LOCK_POLL_S))[1] and time.monotonic() < end:
            is_locked_out = await self._is_blocked(LOCK_POLL_S) and await self.tracker.has_lock_waiter()
            if is_locked_out and was_locked_out:  # once, it may have met a short lock of a background job
                return True
            was_locked_out = is_locked_out
            if not is_locked_out and time.monotonic() > overdue_at and await self._is_blocked(BLOCKED_S):
                break
        return False

    async def _is_blocked(self, silence_s: float) -> bool:
        """Return True if no message has passed for this long, and one that is not held waits for a server."""
        return bool((await self._application.call("quiet", seconds=silence_s, timeout=LOCK_POLL_S / 4, answers=False)).get("blocked"))

    def _limit_late_hold(self, plan: Plan) -> float:
        """Return for how long a worker's message may be held. Note it if the other request's worker cannot have come by then."""
        message = plan.faults[0][1]
        # The clients of SQL databases wait far longer than those of caches and queues.
        is_patient = message.point.receiver in self.tracker.stores and message.point.name.startswith(SQL_VERBS)
        limit_s = min(max(MAX_LATE_HOLD_S, 1.5 * message.at_s), MAX_CALL_S) if is_patient else MAX_LATE_HOLD_S
        note = f"races at {message.point} may be missed: it comes later after its request than it can be held"
        if message.at_s > limit_s and note not in self._log.notes:
            self._log.notes.append(note)
        return limit_s

    async def _watch(self, trial: TrackedTrial, until_deadline: bool) -> None:
        """Evaluate the rules each time the application is quiet, until they hold or the time for watching is over."""
        end = trial.due if until_deadline else min(trial.due, time.monotonic() + RECOVERY_S)
        while True:
            await self._wait_for_quiet(self._silence_s, 2.0)
            observation = await self.observe(trial)
            # A fault-free trial is compared with before its deadline, so it keeps its latest effects.
            trial.record.quiet = (trial.record.injections and trial.record.quiet) or observation
            trial.latest = observation
            if not (observation.broken or observation.undecided) or time.monotonic() >= end:
                return
            await asyncio.sleep(2 * QUIET_S)

    async def _wait_for_redelivery(self, trial: TrackedTrial) -> None:
        """Verify a lost acknowledgement: the broker delivers the message again once the consumer has reconnected."""
        for injection in trial.record.injections:
            if injection.fault != "duplicate" or "dropped" not in injection.evidence:
                continue
            injection.evidence, end = "", min(trial.due, time.monotonic() + MAX_CALL_S)
            while not injection.evidence:
                if any("redelivered" in each.answer and each.at_s > (injection.at_s or 0) for each in trial.record.messages):
                    injection.evidence = "the acknowledgement was dropped, and the broker delivered the message again"
                elif time.monotonic() >= end:
                    break
                await asyncio.sleep(2 * QUIET_S)
                await self._wait_for_quiet(QUIET_S, RECOVERY_S)
                await self._collect(trial)

    async def _wait_for_retry(self, trial: TrackedTrial) -> None:
        """Watch a trial until its deadline if a retry after a pause is likely, and would be taken for a later trial's work."""
        if trial.scenario.rule or not self._may_repeat_unseen(trial):
            return
        if (left_s := trial.due - time.monotonic()) > MAX_CALL_S:
            self._say(f"  waiting {left_s:.0f} s (`within`) for a late retry")
        while time.monotonic() < trial.due and self._may_repeat_unseen(trial):
            await asyncio.sleep(min(RECOVERY_S, trial.due - time.monotonic()))
            await self._restart_exited()
            await self._wait_for_quiet(QUIET_S, RECOVERY_S)
            trial.latest = await self.observe(trial)
            await self.observe_due()

    def _may_repeat_unseen(self, trial: TrackedTrial) -> bool:
        """Return True if a trial has effects that do not say whose they are, and its last fault invites the application to repeat them."""
        record = trial.record
        hit = next((each for each in reversed(record.messages) if each.fault), None)
        if hit is None or hit.fault == "race" or "effect" not in hit.traits:
            return False
        points = next(each.points for each in self._log.scenarios if each.name == record.scenario).get(record.steps[0], [])
        if _is_retried(hit, record.messages, points):
            return False
        calls = {(each.source, each.table) for each in self._sends.list_sends(record) if not each.is_temporary}
        tables = {each.lower().rpartition(".")[2] for each in self._list_unlinked_tables(trial)}
        if calls <= trial.recognizable and not tables:  # a repeat would carry the trial's values
            return False
        is_call = (hit.point.receiver, hit.point.name) in calls
        return _invites_repeat(hit, record.requests[0].outcome, is_call, tables, points)

    def _list_unlinked_tables(self, trial: TrackedTrial) -> set[str]:
        return {row[1] for row in trial.ledger.rows.keys() - trial.ledger.linked}

    async def follow(self, trial: TrackedTrial, is_done: Callable[[], bool], limit_s: float = math.inf) -> None:
        """Go on watching the latest trial, which has been kept, with no other one beside it: until `is_done`, the limit or its deadline."""
        begun, end = trial.begun, time.monotonic() + limit_s
        await self._begin(trial, [])
        trial.begun = begun
        while trial.record.deadline is None and not is_done() and time.monotonic() < end:
            await asyncio.sleep(min(2 * QUIET_S + (time.monotonic() - begun) / 20, trial.due - time.monotonic()))
            await self._wait_for_quiet(QUIET_S, RECOVERY_S)
            await self._restart_exited()
            trial.latest = await self.observe(trial)
            await self.observe_due()
        await self._collect(trial)
        await self._begin(None, [])

    async def _wait_for_quiet(self, seconds: float, timeout_s: float) -> bool:
        return bool((await self._application.call("quiet", seconds=seconds, timeout=timeout_s))["quiet"])

    async def _collect(self, current: TrackedTrial | None) -> None:
        """Give each logged message to its trial: the one whose values it carries, or else the current one."""
        for entry in (await self._application.call("messages"))["messages"]:
            self.tracker.note_message(entry)
            at, values = entry["at"] - self._offset, set(entry["values"])
            owners = (each for each in (*filter(None, [current]), *self._waiting, *self._unfinished) if values & set(each.values))
            trial = next(owners, current)
            is_read = entry["sender"] in self._readers and (current is None or any(start <= at <= end for start, end in self._reads))
            # Between trials, the `ready` request may list their rows.
            is_read |= current is None and entry["on"] == "answer" and entry["meanings"] == ["read"] and "effect" not in entry["traits"]
            if trial is None or (is_read and "fault" not in entry):
                continue
            if any(len(value) >= DISTINCTIVE_LENGTH for value in values):
                trial.recognizable.add((entry["receiver"], entry["name"]))
            self._sends.note(append_message(trial.record.messages, entry, self._offset + trial.begun, self.tracker.stores))


def _invites_repeat(hit: Message, outcome: Outcome, is_call: bool, tables: set[str], usual: Sequence[Point]) -> bool:
    """Return True if a fault at this message may make the application repeat a call, or a write to one of these tables."""
    if outcome != "ok":  # the request's own work is over, but a call may have been left to a job
        return outcome == "unsure" and is_call and hit.fault == "lost-answer"
    writes_tables = bool(tables) and not {"*", *tables}.isdisjoint(hit.writes)
    if hit.fault in UNANSWERED and (is_call or writes_tables):
        return True  # the message itself may be sent again
    # If its sender's last message fails, a job is not known to be done, and may run again.
    sent = [point for point in usual if point.sender == hit.point.sender and point.on == "request"]
    return sent[-1:] == [hit.point]


def _is_retried(hit: Message, messages: Sequence[Message], usual: Sequence[Point]) -> bool:
    """Return True if the sender of a lost message has sent it again, and has got an answer.

    A duplicate and a crash do not count: there, a job that is delivered again may follow the first repeat.
    """
    if hit.fault not in ("lost-answer", "lost-request"):
        return False
    # The request may send several messages of that name anyway.
    usual_count = sum(msgspec.structs.replace(point, occurrence=hit.point.occurrence) == hit.point for point in usual)
    repeat = msgspec.structs.replace(hit.point, occurrence=max(usual_count, hit.point.occurrence) + 1)
    return any(each.point == repeat and each.answered_s is not None and count_deliveries(each) for each in messages)


def _describe_trap(fault: str, message: Message, strict: bool) -> dict[str, Any]:
    """Return a trap for the relay. If `strict`, it fires only at a message that the trial's values show to be its own."""
    conditions = {trait: strict and trait in message.traits for trait in ("by_value", "after_value")}
    return {"fault": fault, **msgspec.structs.asdict(message.point), **conditions}


def _describe_evidence(injection: Injection, answer: str) -> str:
    if injection.fault == "duplicate" and answer:
        return f"a copy was sent first, and was answered with {answer}"
    if injection.fault in ("lost-request", "duplicate", "crash-before"):
        return f"it was dropped before it reached {injection.point.receiver}"
    return f"{injection.point.receiver} answered ({answer}), and the answer was dropped" if answer else "it was delivered"
