"""The fault-free trials of a scenario: they show that it works, which messages and effects each step has, and how it may end."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from itertools import permutations

from splitbrain.harness.apps.scenarios.observer import Observer, call_in_thread, count_outcomes
from splitbrain.harness.apps.scenarios.points import Learned, Plan, find_stable_messages
from splitbrain.harness.apps.scenarios.scenario import Scenario, Suite
from splitbrain.harness.apps.scenarios.sensitivity import find_blind_rules
from splitbrain.harness.apps.scenarios.stores.discovery import Unseen
from splitbrain.harness.apps.scenarios.trials import LateWork, TrackedTrial, TrialRunner
from splitbrain.harness.apps.verdict.baseline import Baseline
from splitbrain.harness.apps.verdict.facts import REPEATED, collect_facts
from splitbrain.harness.apps.verdict.gaps import describe_answers, expects_no_effect
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.apps.verdict.roles import is_queue_table, is_side_table
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.store.trials import Message, Request, TrialLog, TrialRecord, normalize_table

# The relay's start resets pooled connections, and each may fail one request or lose one job. So many trials are discarded for that.
MAX_UNSURE = 12
MAX_BROKEN = 2
# How long to watch for work that begins late, such as that of a polled outbox: with rules, which wait for it themselves, and without.
LINGER_S = 3.0
LONG_LINGER_S = 30.0
MAX_PERMUTED_STEPS = 3
MAX_NOTED = 3


class Learner:
    """Runs the fault-free trials of the scenario that was last added to `log`. `keep` adds a trial to the log."""

    def __init__(
        self,
        suite: Suite,
        scenario: Scenario,
        runner: TrialRunner,
        observer: Observer,
        keep: Callable[[Plan, TrackedTrial], None],
        log: TrialLog,
    ) -> None:
        self._suite = suite
        self._scenario = scenario
        self._runner = runner
        self._observer = observer
        self._keep = keep
        self._log = log
        self._record = log.scenarios[-1]
        self._notes = log.notes
        self._within_s = suite.get_within(scenario)
        self._trials: list[TrialRecord] = []
        self._holds = True
        self._has_idled = False
        self._linger_s = 0.0
        self.has_late_work = False

    async def learn(self, unseen: Mapping[str, Unseen]) -> Learned | None:
        """Return what was learned, or None if a rule is broken without any fault. Raise UsageError if the scenario cannot test anything."""
        steps = tuple(self._scenario.do)
        first = await self._run_until_definite(Plan(self._scenario, steps), watch=False)  # fills pools and caches
        self._runner.tracker.release(first.ledger)
        await self._runner.listen_if_noisy()
        survey = await self._survey(steps)
        if self._scenario.rule or self._scenario.see:
            await self._probe()
        await self._run(())
        messages = await self._learn_steps()
        if self._holds and not all(self._list_unlearned(messages, survey.record).values()):
            # Some effect may begin only after a step's trial has ended, so learn the steps again and watch them for longer.
            self._linger_s = self._choose_linger_s(survey.record)
            messages = await self._learn_steps()
        for order in _list_orders(steps):
            if self._holds:
                await self._run(order, watch=False)
        if not self._holds:
            return None
        self._check_usable(unseen)
        self._note_unlearned(messages, survey.record)
        self.has_late_work |= any({"late", "effect"} <= set(each.traits) for trace in messages.values() for each in trace)
        request_s = max(each.answered_s - each.at_s for trial in self._trials for each in trial.requests)
        return Learned(messages, request_s, self._list_changed_tables())

    async def rerun(self, steps: tuple[str, ...], linger_s: float = 0.0) -> None:
        """Run these steps without a fault once more, in this order."""
        await self._run(steps, linger_s)

    async def refresh(self, steps: tuple[str, ...], watches_idle: bool) -> None:
        """Run these steps without a fault again, before a trial is blamed for differing: what varies or has drifted is then masked."""
        if watches_idle and not self._has_idled:
            self._has_idled = True
            await self._run((), min(self._within_s, LONG_LINGER_S))
        is_symmetric = len({self._scenario.do[step] for step in steps}) == 1
        orders: list[tuple[str, ...]]
        if len(steps) == 1:
            orders = [steps] * 4
        elif is_symmetric or len(steps) > MAX_PERMUTED_STEPS:
            orders = [steps]
        else:
            orders = list(permutations(steps))
        for order in orders:
            await self._run(order, watch=False)

    async def _survey(self, steps: tuple[str, ...]) -> TrackedTrial:
        """Watch one trial for a long time, to learn what its steps change late. Its effects may include late ones of `given`."""
        linger_s = min(self._within_s, LINGER_S if self._scenario.rule else LONG_LINGER_S)
        tracker = self._runner.tracker
        survey = await self._run_until_definite(Plan(self._scenario, steps, linger_s=linger_s), watch=False)
        if not self._list_own_tables(survey) & survey.late:
            return survey
        # The same without `do` steps shows which of it comes from `given`, or from background work.
        idle = await self._run_until_definite(Plan(self._scenario, (), linger_s=linger_s), watch=False)
        await tracker.learn_background(idle.ledger)
        self._has_idled = linger_s == min(self._within_s, LONG_LINGER_S)
        late = self._list_own_tables(survey) & survey.late
        rows = {row: change for row, change in idle.ledger.rows.items() if row in idle.ledger.linked}
        added = {row for row, change in rows.items() if change.before is None and change.after is not None}
        prepared = Counter(row[1] for row in idle.ledger.prepared | added if row[1] in late)
        given_s = min(LINGER_S, 2 * (idle.ledger.linked_at - idle.begun)) if rows.keys() - added else 0.0
        self._runner.late_work[self._scenario.name] = LateWork(prepared, given_s, {step: set(late) for step in steps}, linger_s)
        self.has_late_work = bool(late)
        return survey

    def _list_own_tables(self, trial: TrackedTrial) -> set[str]:
        """Return the tables and messages of the application's own data that a trial has changed, as far as is known yet."""
        background = collect_facts(self._log.background)
        places = (place for place in collect_facts(trial.latest.changes or ()) if not place.is_temporary and place.column != REPEATED)
        return {place.table for place in places if place.is_linked or (place not in background and place.rows not in background)}

    async def _probe(self) -> None:
        """Run each step between two looks at the result: to learn which redirects are successes, and which rules notice its effect."""
        scenario = self._scenario
        blind: list[set[str]] = []
        for text in dict.fromkeys(scenario.do.values()):
            step = next(step for step, each in scenario.do.items() if each == text)
            trial = await self._run_until_definite(Plan(scenario, (step,)), watch=False, look_first=True)
            after = {name: trial.session.trial.values.get(name) for name in scenario.see}
            is_seen = trial.before is not None and trial.before != after
            self._learn_redirect(trial, is_seen)
            if is_seen and trial.before is not None and not trial.latest.undecided:
                blind.append(set(await call_in_thread(find_blind_rules, trial, trial.before, after)))
        for rule in (each for each in scenario.rule if blind and all(each in rules for rules in blind)):
            self._notes.append(f'{scenario.name}: "{rule}" would also hold if the effect of a `do` step were missing, or doubled')

    def _learn_redirect(self, trial: TrackedTrial, is_seen: bool = False) -> None:
        """If a step that ran alone was redirected and had an effect, count that redirect as a success, in this trial and from now on."""
        [request] = trial.record.requests
        do = self._scenario.do
        stores = self._runner.tracker.stores
        unobserved = (table for each in trial.record.messages if each.point.receiver not in stores for table in each.writes)
        if request.answer.startswith("3") and (is_seen or self._list_own_tables(trial) or any(map(_is_own_table, unobserved))):
            for step in (step for step in do if do[step] == do[request.step]):
                self._observer.successes.setdefault((self._scenario.name, step), set()).add(request.shape)
            request.outcome = "ok"
            count_outcomes(trial)

    async def _learn_steps(self) -> dict[str, list[Message]]:
        messages: dict[str, list[Message]] = {}
        late = self._runner.late_work[self._scenario.name]
        for step in self._scenario.do:
            if self._holds:
                first = await self._run((step,))
                late.tables[step] = late.tables.get(step, set()) & first.late
                if same := next((each for each in messages if self._scenario.do[each] == self._scenario.do[step]), None):
                    messages[step] = messages[same]
                else:
                    messages[step] = find_stable_messages(first.record, (await self._run((step,))).record, self._is_foreign)
        return messages

    def _is_foreign(self, message: Message) -> bool:
        """Return True if a message writes only to tables of an observed database in which no trial has had an effect."""
        if message.point.receiver not in self._runner.tracker.stores or not message.writes or "*" in message.writes:
            return False
        if not {"write", "commit"} & set(message.list_meanings()) or any(map(is_queue_table, message.writes)):
            return False  # a queue is as empty after a trial as before
        return self._list_changed_tables().isdisjoint(map(normalize_table, message.writes))

    def _list_changed_tables(self) -> set[str]:
        """Return the tables in which the steps have effects, as messages name them."""
        places = Baseline(self._record, self._trials, self._log.background).list_effects()
        return {normalize_table(place.table) for place in places if not place.is_temporary}

    def _list_unlearned(self, messages: dict[str, list[Message]], survey: TrialRecord) -> dict[str, bool]:
        """Return the effects that some trial had, but that are no step's point. Polls and periodic jobs are none of the trial's.

        Each has True if it was sent only while a second or later step was being answered, so that it is no late work of a step alone.
        """
        learned = {str(each.point) for trace in messages.values() for each in trace}
        answering = {each.point.sender for trace in messages.values() for each in trace if "late" not in each.traits}
        unlearned: dict[str, bool] = {}
        for trial in (each for each in (survey, *self._trials) if each.steps):
            for each in find_stable_messages(trial, trial, self._is_foreign):
                point = str(each.point)
                if _is_first_named_effect(each) and point not in learned:
                    is_second = any(one.at_s <= each.at_s <= one.answered_s for one in trial.requests[1:])
                    unlearned[point] = unlearned.get(point, True) and is_second and each.point.sender in answering
        return unlearned

    def _note_unlearned(self, messages: dict[str, list[Message]], survey: TrialRecord) -> None:
        """Tell the user which effects will get no fault, and why."""
        for point, is_second in list(self._list_unlearned(messages, survey).items())[:MAX_NOTED]:
            if is_second:
                why = "a step sends it only after another one; to test it, put that one into `given`"
            else:
                why = "no step causes it every time that it runs alone"
            self._notes.append(f"{self._scenario.name}: {point} got no fault, because {why}")

    def _choose_linger_s(self, survey: TrialRecord) -> float:
        """Return how long to watch a trial: a second past the survey's last effect, within limits."""
        last_s = max((message.at_s for message in survey.messages if "effect" in message.traits), default=0.0)
        return min(self._within_s, max(LINGER_S, min(last_s + 1, 2 * LINGER_S)))

    def _check_usable(self, unseen: Mapping[str, Unseen]) -> None:
        """Raise UsageError if a step never works, or if nothing could show what the steps do."""
        requests = [request for trial in self._trials for request in trial.requests]
        if not expects_no_effect(self._record):
            self._check_accepted(requests)
        if self._scenario.rule or self._scenario.see:
            return  # the scenario reads its result itself
        where = self._suite.locate(f"{self._scenario.name}.do")
        for service, gap in unseen.items():
            if self._may_hide_effects(service):
                problem = f"{where} has effects that cannot be observed, and no `see` step or rule: {gap.reason}"
                raise UsageError(problem, way_out=gap.hint or "add see.NAME = 'GET /path', which reads the result")
        judge = Judge(self._log, self._record)
        if not judge.list_tables() and not judge.list_unstable():
            hint = "check that the requests are logged in and accepted; if their effects are elsewhere, add see.NAME = 'GET /path'"
            raise UsageError(f"{where} got {describe_answers(requests)} and had no effect that could be observed", way_out=hint)

    def _check_accepted(self, requests: list[Request]) -> None:
        """Raise UsageError for a step that was refused in every trial."""
        for step in self._scenario.do:
            own = [request for request in requests if request.step == step]
            if all(request.outcome == "refused" for request in own):
                raise self._explain_failure(own[0], "is always refused")

    def _may_hide_effects(self, service: str) -> bool:
        """Return True if the steps may have effects in a service whose data is not observed."""
        messages = [message for trial in self._trials for message in trial.messages if message.point.sender not in self._runner.proxies]
        received = [message for message in messages if message.point.receiver == service]
        if any(map(_may_write_own_table, received)):
            return True
        if any(map(_has_changed_rows, self._trials)):
            return False  # the application keeps its data where it is observed
        # A mock gets calls and makes none. It does not matter if it keeps them in SQLite, since the calls are seen.
        is_called = any("effect" in message.traits for message in received)
        is_mock = is_called and not any(message.point.sender == service for message in messages)
        return not is_mock

    async def _run(self, steps: tuple[str, ...], linger_s: float = 0.0, watch: bool = True) -> TrackedTrial:
        """Run these steps in order, and keep the trial."""
        plan = Plan(self._scenario, steps, linger_s=linger_s or (self._linger_s if steps else 0.0))
        for discarded in range(MAX_BROKEN + 1):
            trial = await self._run_until_definite(plan, watch)
            if not trial.latest.broken or not self._holds:
                if discarded:
                    why = "probably because the start of the run reset the application's connections"
                    self._notes.append(f"{self._scenario.name}: a first fault-free trial broke a rule and was not counted, {why}")
                break
        else:
            self._holds = False
        if len(steps) == 1:
            self._learn_redirect(trial)
        if steps and trial.latest.undecided:
            key, problem = next(iter(trial.latest.undecided.items()))
            raise UsageError(f"{self._suite.locate(key)} {problem}", way_out=self._observer.hints[key])
        self._keep(plan, trial)
        self._trials.append(trial.record)
        return trial

    async def _run_until_definite(self, plan: Plan, watch: bool, look_first: bool = False) -> TrackedTrial:
        for _ in range(MAX_UNSURE):
            trial = await self._runner.run(plan, watch=watch, look_first=look_first)
            if not (unsure := [each for each in trial.record.requests if each.outcome == "unsure" and not each.answer.startswith("3")]):
                return trial
        raise self._explain_failure(unsure[0], "fails")

    def _explain_failure(self, request: Request, verb: str) -> UsageError:
        key = self._suite.locate(f"{self._scenario.name}.do.{request.step}")
        hint = "correct that function"
        if request.service:
            hint = f"correct the request, or read `{self._observer.describe_logs(request.service)}`"
        if request.answer.startswith(("401", "403")):
            hint = "log in with a `given` step, and send its token with `headers`"
        return UsageError(f"{key} {verb} without any fault: {request.answer}", way_out=hint)


def _list_orders(steps: tuple[str, ...]) -> list[tuple[str, ...]]:
    """Return the serial orders to learn: every order of two or more steps, or of many steps only the beginnings of the given one."""
    sizes = range(2, len(steps) + 1)
    if len(steps) > MAX_PERMUTED_STEPS:
        return [steps[:size] for size in sizes]
    return [order for size in sizes for order in permutations(steps, size)]


def _is_first_named_effect(message: Message) -> bool:
    return "effect" in message.traits and "opaque" not in message.traits and message.point.occurrence == 1


def _has_changed_rows(trial: TrialRecord) -> bool:
    changes = (trial.quiet and trial.quiet.changes) or ()
    return any(change.action != "send" for change in changes)


def _may_write_own_table(message: Message) -> bool:
    return "opaque" in message.traits or any(map(_is_own_table, message.writes))


def _is_own_table(table: str) -> bool:
    return table != "*" and not is_side_table(table)
