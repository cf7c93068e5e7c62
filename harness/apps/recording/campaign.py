"""All trials of a recording. Each kind of request, and each pair, becomes a scenario (scenarios/campaign.py).

1. For each kind of request: check that a replay reproduces it, and try its likeliest races against itself.
2. For each pair (choosing.py): find a checkpoint from which both work, and try their likeliest races.
3. Race the other requests of a kind too, if they end differently when sent twice in turn: one may take the last item.
4. Plan the less likely pairs, such as those of a write and a read.
5. Sweep: the other races, then lost messages and duplicates, and last the crashes, which are slow.
6. Test the requests that depend on a cache in memory again, with restarts.

A scope ends this early (apps/verdict/scope.py), and a shard leaves requests and pairs to other jobs (planning.py).
"""

from __future__ import annotations

import math
import statistics
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import msgspec

from splitbrain.harness.apps.recording.choosing import (
    Candidate,
    Footprint,
    Kind,
    Link,
    Pair,
    fills_cache_of,
    group_requests,
    list_pairs,
    measure_footprint,
    measure_reads,
)
from splitbrain.harness.apps.recording.estimating import Estimator, Work, describe_estimate, format_duration, measure_request, sum_work
from splitbrain.harness.apps.recording.memory import CacheFinder, Suspect
from splitbrain.harness.apps.recording.planning import find_common_points, parse_shard, stage_cases
from splitbrain.harness.apps.recording.recorded import RecordedRequest, Recording
from splitbrain.harness.apps.recording.references import FIRST, SECOND, References, Replayer
from splitbrain.harness.apps.recording.replaying import Replay, ReplayObserver, ReplayTracker, Resend, get_request, has_late_work
from splitbrain.harness.apps.recording.state.project import ProjectState
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.unheld import UnheldRunner, plan_race_at_once
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.campaign import Campaign, Settings
from splitbrain.harness.apps.scenarios.confirming import Confirmer
from splitbrain.harness.apps.scenarios.observer import call_in_thread
from splitbrain.harness.apps.scenarios.points import Learned, Plan
from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.apps.scenarios.stored_log import mask_problem
from splitbrain.harness.apps.scenarios.trials import TrackedTrial
from splitbrain.harness.apps.verdict import effects
from splitbrain.harness.apps.verdict.findings import Finding, group_findings
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.apps.verdict.recorded import name_finding, name_routes, split_name
from splitbrain.harness.apps.verdict.replayed import MEMORY_REASON, SERVER_ERROR, explain_uncompared
from splitbrain.harness.apps.verdict.scope import LAST_STAGES, Stage
from splitbrain.harness.apps.verdict.verdict import describe_finding
from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.store.trials import Point, Recorded, RequestGroup, ScenarioRecord, TrialLog

STAGE_COST = 100_000  # above any cost of plan_cases
RACE_KINDS, FAULT_KINDS = (effects.RACE, SERVER_ERROR, effects.STATUS), (effects.DOUBLE, effects.MISSING, effects.REDELIVERY)
MAX_STAND_INS, MAX_VARIANTS, MAX_FAILED_RESTORES = 2, 5, 3
TIMED_REPLAYS, USUAL_OVERHEAD_S = 3, 0.4  # for the estimate; the latter if no request can be replayed


class Task(NamedTuple):
    """A request or a pair: what plans its trials, how much work those are expected to be, its kinds, and the stage of the first."""

    take_up: Callable[[], Awaitable[None]]
    work: Work
    kinds: tuple[Kind, ...]
    stage: Stage = Stage.LIKELY_RACE


class ReplayConfirmer(Confirmer):
    """Confirms the findings in recorded requests. `describe_replay` returns the command that tries only a named one."""

    describe_replay: Callable[[str], str] = str
    _scenario = ""  # that of the trial which is being examined

    async def examine(self, plan: Plan, trial: TrackedTrial) -> bool:
        self._scenario = plan.scenario.name
        try:
            return await super().examine(plan, trial)
        finally:
            self._scenario = ""

    async def _observe_again(self) -> None:
        """Do nothing: the trials' data is gone."""

    def _announce(self) -> list[Finding]:
        scenarios = [each for each in self._log.scenarios if self._scenario in ("", each.name)]
        trials = [each for each in self._log.trials if self._scenario in ("", each.scenario)]
        findings = self._list_stored_findings(msgspec.structs.replace(self._log, scenarios=scenarios, trials=trials))
        confirmed = [each for each in findings if each.is_confirmed]
        for finding in (each for each in confirmed if each.check in effects.VIOLATIONS and (each.lasting or not each.trials[0].final)):
            if (key := (name_finding(finding), "", "")) not in self._announced:
                self._announced.add(key)
                self._say(f"{'accepted' if finding.reason else 'found'}: {describe_finding(finding)}")
                self._say(f"  to try only this: {self.describe_replay(key[0])}")
        return confirmed


class ReplayCampaign(Campaign):
    """Tests the requests of `recording`, which is to be set before `run`. `accept` maps a finding's name to why it is acceptable."""

    def __init__(
        self,
        suite: Suite,
        application: Application,
        settings: Settings,
        log: TrialLog,
        say: Callable[[str], None],
        emit: Emit,
        state: ProjectState,
        accept: Mapping[str, str],
    ) -> None:
        super().__init__(suite, application, settings, log, say, emit)
        self._state, self._accept, self.recording, self._failed_restores = state, accept, Recording(), 0
        self._recorded = log.recorded = log.recorded or Recorded()
        self._observer = observer = ReplayObserver(suite, application)
        self.tracker = ReplayTracker(log, application.clock_ahead_s)
        self._runner = runner = UnheldRunner(suite, application, observer, self.tracker, log, say, self._restore, state.block_writes)
        self._confirmer = self.confirmer = ReplayConfirmer(runner, log, say, is_replay=False)
        self._replayer = Replayer(application, observer, runner, suite.ignore)
        self._cache_finder = CacheFinder(application, self._replayer, runner)
        self._groups: dict[Kind, RequestGroup] = {}
        self._tested: dict[str, RequestGroup] = {}  # by the scenario of a single request
        self._stand_ins: dict[Kind, RecordedRequest] = {}
        self._problems: dict[int, str] = {}  # request -> why its replay is not trusted, or ""
        self._only_rule, self._only_routes = split_name(self._recorded.only)
        self._recorded.scope, self._recorded.shard = settings.scope, settings.shard
        self._last_stage, self._shard = LAST_STAGES[settings.scope], parse_shard(settings.shard)
        self._tasks: list[Task] = []
        self._is_restarting = False
        self._common_points: set[Point] = set()

    async def run(self) -> None:
        """Run all trials. The log is complete as far as the run got, even if this raises."""
        self._begun, runner = time.monotonic(), self._replayer.runner
        self.names.fix_routes(request.route for request in self.recording.list_all())
        for request in self.recording.requests:
            runner.learn_roles(request)
            if not request.is_refused:
                self._observer.successes.setdefault((request.route, ""), set()).add(request.shape)
        runner.prober.learn(self.recording, filter(has_late_work, self.recording.requests))
        self._common_points = find_common_points(self.recording.requests)
        footprints = [measure_footprint(each, self.tracker, runner.list_sends) for each in self.recording.requests]
        singles, pairs = self._choose([*footprints, *measure_reads(self.recording.reads)])
        self._recorded.groups, self._recorded.unplanned = list(self._groups.values()), len(singles) + len(pairs)
        in_scope = sum((pair.stage or 0) <= self._last_stage for pair in pairs)
        self._say(f"testing {format_count(len(singles), 'distinct request')}, and up to {format_count(in_scope, 'pair')}")
        try:
            self._tasks = await self._list_tasks(singles, pairs)
            await self._take_up(self._tasks, lambda case: case.cost < STAGE_COST and self._has_time(case))
            await self._sweep.run(self._try_case, self._has_time)
            await self._account()
            await self._confirmer.confirm_rest()
            await self._test_after_restarts(singles)
        finally:
            self._note_uncompared()
            await self._account()

    def _choose(self, footprints: Sequence[Footprint]) -> tuple[list[list[Footprint]], list[Pair]]:
        """Return the kinds of request whose replay is checked, and the pairs to race. A pair may need another shard's request."""
        groups, all_pairs = group_requests(footprints), self._list_pairs(footprints)
        pairs = [each for each in all_pairs if self._is_selected(each.list_routes())]
        paired = {one.kind for each in pairs for one in each.candidates[0]}
        singles = [members for kind, members in groups.items() if kind in paired or self._is_selected([kind.route])]
        if self._settings.shard:
            self._recorded.elsewhere = len(all_pairs) - len(pairs) + sum(not self._is_selected([kind.route]) for kind in groups)
        self._groups = {each[0].kind: RequestGroup(each[0].kind.route, len(each), "the run ended first") for each in singles}
        # Trials with late work take seconds each, so the others come first.
        singles.sort(key=lambda members: has_late_work(members[0].request))
        pairs.sort(key=lambda pair: any(has_late_work(each.request) for each in pair.candidates[0]))
        return singles, pairs

    def _list_pairs(self, footprints: Sequence[Footprint]) -> list[Pair]:
        """Return the pairs of the scope. `--trial` and `--exhaustive` also get those for which others stand."""
        pairs = list_pairs(footprints)
        if self._only_routes:
            return [pair._replace(stage=Stage.LIKELY_RACE) for pair in pairs]
        if self._settings.exhaustive:
            pairs = [pair._replace(stage=Stage.READ_RACE) if pair.stage is None else pair for pair in pairs]
        if alike := sum(pair.stage is None and pair.link is not Link.ONE_LOOK for pair in pairs):
            count = format_count(alike, "pair")
            self._log.notes.append(f"not raced: {count} with only such conflicts as several others have; --exhaustive races them")
        return [pair for pair in pairs if pair.stage is not None]

    async def _list_tasks(self, singles: list[list[Footprint]], pairs: list[Pair]) -> list[Task]:
        """Return what is to be taken up, in its order, and say how long all of it will take."""
        overhead_s = await self._measure_overhead([members[0].request for members in singles])
        estimator = Estimator(
            overhead_s,
            may_crash=lambda service: not self._application.explain_no_crash(service),
            proxies=self._runner.proxies,
            exhaustive=self._settings.exhaustive,
            common=self._common_points,
        )
        tasks, variants = [], []
        for members in singles:
            is_own = self._is_selected([members[0].kind.route])
            kinds: tuple[Kind, ...] = (members[0].kind,)
            tasks.append(Task(partial(self._test_group, members), estimator.estimate([members[0].request]) if is_own else Work(), kinds))
            if is_own and len(members) > 1:
                work = estimator.estimate_twice([each.request for each in members[: MAX_VARIANTS + 1]])
                variants.append(Task(partial(self._test_variants, members), work, kinds))
        for pair in pairs:
            stage = pair.stage or Stage.LIKELY_RACE
            work = estimator.estimate([(each.model or each).request for each in pair.candidates[0]], stage)
            kinds = tuple(each.kind for each in pair.candidates[0])
            tasks.append(Task(partial(self._test_pair, pair.candidates, stage), work, kinds, stage))
        tasks = sorted([*tasks, *variants], key=lambda task: task.stage)
        total = sum_work(task.work for task in tasks)
        if tasks and not self._recorded.only:
            self._recorded.estimated_s = {scope: round(total.sum_seconds(last)) for scope, last in LAST_STAGES.items()}
            self._say(describe_estimate(total, self._settings.scope))
        return [task for task in tasks if task.stage <= self._last_stage]

    async def _measure_overhead(self, requests: Sequence[RecordedRequest]) -> float:
        """Check the first few replays now, and return what a trial takes besides its request."""
        times = []
        for request in requests[:TIMED_REPLAYS]:
            begun = time.monotonic()
            if not await self._distrust(request):
                times.append(max(0.0, time.monotonic() - begun - measure_request(request)))
        return statistics.median_low(times or [USUAL_OVERHEAD_S])

    async def _test_after_restarts(self, singles: Sequence[Sequence[Footprint]]) -> None:
        """Take up once more the requests that depend on a cache in memory, now with a restart before each trial (memory.py)."""
        if self._recorded.unplanned or not self._is_within_limit():
            return
        suspects = self._list_suspects(singles)
        restarted = await self._cache_finder.find(sorted(suspects.values(), key=lambda suspect: suspect.is_trusted))
        has_pairs = self._last_stage > Stage.LIKELY_RACE  # restarts are too slow for the pairs of the quickest scope
        self._announce_restarts(restarted, has_pairs)
        self._forget_routes(restarted.keys())
        cached = {kind for kind in suspects if kind.route in restarted}
        tasks = [task for task in self._tasks if not cached.isdisjoint(task.kinds)]
        if not has_pairs:
            tasks = [task for task in tasks if len(task.kinds) == 1]
        self._is_restarting = True
        await self._take_up(tasks, self._has_time)
        if tasks:
            await self._confirmer.confirm_rest()

    async def _take_up(self, tasks: Sequence[Task], is_due: Callable[[Case[Plan]], bool]) -> None:
        """Plan each task while there is time, and at once try the cases that are due."""
        self._recorded.unplanned = len(tasks)
        for task in tasks:
            if self._is_within_limit():
                await task.take_up()
                self._recorded.unplanned -= 1
                await self._sweep.run(self._try_case, is_due)

    def _list_suspects(self, singles: Sequence[Sequence[Footprint]]) -> dict[Kind, Suspect]:
        """Return the first request of each kind whose replay was not quite the recording, as a cache in memory would cause."""
        suspects = {}
        for first, *_ in singles:
            request = first.request
            problem = self._problems.get(request.number)
            if problem is None or not self._is_selected([first.kind.route]):
                continue
            if MEMORY_REASON in problem:
                suspects[first.kind] = Suspect(request, is_trusted=False)
            elif not problem and self._replayer.varying.get(request.number):
                suspects[first.kind] = Suspect(request, is_trusted=True)
        return suspects

    def _announce_restarts(self, restarted: Mapping[str, Sequence[str]], has_pairs: bool) -> None:
        if restarted and not has_pairs:
            self._log.notes.append("the requests that need restarts were raced only against themselves; --scope races adds their pairs")
        for route, services in restarted.items():
            note = f"{route} depends on a cache in memory, so it is tested again, with a restart of {', '.join(services)} before each trial"
            self._log.notes.append(note)
            self._say(mask_problem(note, self.names))

    def _forget_routes(self, routes: Collection[str]) -> None:
        """Forget how the requests on these routes were replayed, so that they are checked anew."""
        numbers = {request.number for request in self.recording.requests if request.route in routes}
        self._replayer.forget(numbers)
        self._problems = {number: problem for number, problem in self._problems.items() if number not in numbers}
        self._note_uncompared()  # that stays true of a request for which no time is left
        self._tested = {name: group for name, group in self._tested.items() if group.route not in routes}

    def _is_within_limit(self) -> bool:
        return time.monotonic() - self._begun < (math.inf if self._settings.time_limit_s is None else self._settings.time_limit_s)

    def _note_uncompared(self) -> None:
        """Count a request as not tested if none of its effects was compared. Its trials still run, since an effect can be missing."""
        for scenario in self._log.scenarios:
            group = self._tested.get(scenario.name)
            if group is None or group.problem:
                continue
            if problem := explain_uncompared(Judge(self._log, scenario).weights):
                findings = group_findings(msgspec.structs.replace(self._log, scenarios=[scenario]))
                has_shown_bug = any(finding.stands and not finding.is_warning for finding in findings)
                group.problem = "" if has_shown_bug else problem

    def _is_selected(self, routes: Sequence[str]) -> bool:
        if self._only_routes:
            return self._only_routes in self._list_names(routes)
        return self._shard.owns(name_routes([self.names.mask_route(route) for route in routes]))

    def _list_names(self, routes: Sequence[str]) -> set[str]:
        """Return the names by which `--trial` and `accept` may mean these routes: as a verdict has them, or with their users' data."""
        return {name_routes([self.names.mask_route(route) for route in routes]), name_routes(routes)}

    def _restore(self, checkpoint: int) -> None:
        """Restore a checkpoint. Raise UsageError if only this one fails, which costs only its scenarios."""
        try:
            self._state.restore(checkpoint)
        except RestoreError as error:
            self._failed_restores += 1
            if self._failed_restores > MAX_FAILED_RESTORES:
                raise
            raise UsageError(f"the state before it could not be restored: {error.seen}") from error
        self._failed_restores = 0

    async def _test_group(self, members: Sequence[Footprint]) -> None:
        """Plan the first request of a kind whose replay can be trusted."""
        group = self._groups[members[0].kind]
        for request in [each.request for each in sorted(members, key=lambda each: bool(each.request.problem))][:MAX_STAND_INS]:
            if not (problem := await self._distrust(request)):
                break
        try:
            if not problem and self._is_selected([request.route]):
                self._tested[await self._plan([request], request.before, has_faults=True)] = group
                self._stand_ins[members[0].kind] = request
        except UsageError as error:
            problem = error.seen
        group.problem = problem
        if problem:
            self._say(mask_problem(f"not tested: {group.route}: {problem}", self.names))

    async def _test_variants(self, members: Sequence[Footprint]) -> None:
        """Plan the races of the requests that end in another way than the tested one of their kind, when they are sent twice in turn."""
        if (tested := self._stand_ins.get(members[0].kind)) is None:
            return
        others = [each.request for each in members if each.request is not tested and not each.request.problem][:MAX_VARIANTS]
        try:
            endings = [await self._replayer.describe_twice(tested)]
            for request in others:
                if (ending := await self._replayer.describe_twice(request)) not in endings and not await self._distrust(request):
                    endings.append(ending)
                    await self._plan([request], request.before)
        except UsageError as error:
            self._log.notes.append(f"only one {tested.route} of its kind was raced: {error.seen}")

    async def _test_pair(self, candidates: Sequence[Candidate], stage: Stage) -> None:
        """Plan the first pair of a kind that has a checkpoint from which both requests do their work."""
        for pair in candidates:
            # A read's checkpoint comes last, unless it has filled a cache: that is empty only there.
            for home, guest in sorted((pair, pair[::-1]), key=lambda order: (not fills_cache_of(*order), order[0].is_read)):
                if home.is_refused or any(self._groups[each.kind].problem for each in pair if each.kind in self._groups):
                    continue
                try:
                    works = await self._works_at(guest, home)
                    if works and not await self._distrust(home.request) and not await self._explain_unrestorable(guest.request):
                        await self._plan([each.request for each in pair], home.request.before, first_stage=stage)
                        return
                except UsageError as error:
                    self._log.notes.append(f"{name_routes([each.kind.route for each in pair])} was not raced: {error.seen}")
                    return

    async def _works_at(self, guest: Footprint, home: Footprint) -> bool:
        """Return True if a request does its work from another one's checkpoint. That of a read is to succeed."""
        checkpoint = home.request.before
        if guest.is_read and not guest.is_refused:
            return (await self._replayer.run_alone(guest.request, checkpoint)).record.requests[0].outcome == "ok"
        is_rival = guest.is_refused and guest.kind.route == home.kind.route
        return await self._replayer.works_at(guest, checkpoint, home if is_rival else guest.model or guest)

    async def _distrust(self, request: RecordedRequest) -> str:
        """Return why a request's replay cannot be trusted, or ""."""
        if request.number not in self._problems:
            try:
                problem = request.problem or await self._explain_unrestorable(request) or await self._replayer.verify(request)
            except UsageError as error:
                problem = error.seen
            self._problems[request.number] = self.tracker.masker.mask_text(problem)
        return self._problems[request.number]

    async def _explain_unrestorable(self, request: RecordedRequest) -> str:
        if unrestored := sorted({service for service, _, _ in request.ledger.rows} & self._state.unrestored.keys()):
            return self._state.unrestored[unrestored[0]]
        return await call_in_thread(self._state.explain_unrestorable, request.before, request.after)

    async def _plan(
        self, requests: Sequence[RecordedRequest], checkpoint: int, has_faults: bool = False, first_stage: Stage = Stage.LIKELY_RACE
    ) -> str:
        """Make a scenario of one request or two, add its cases to the sweep, and return its name."""
        routes, steps = [each.route for each in requests], [Resend(each, self._application) for each in requests]
        label = name_routes(routes)
        count = sum(name_routes(each.routes) == label for each in self._log.scenarios)
        name = f"{label} ({count + 1})" if count else label
        scenario = Replay(name, {FIRST: steps[0], SECOND: steps[-1]}, checkpoint=checkpoint)
        record = ScenarioRecord(scenario.name, [FIRST, SECOND], {}, self._suite.within, has_effects=True, routes=routes)
        record.ignore = list(self._suite.ignore)
        labels = self._list_names(routes)
        record.accept = {split_name(line)[0]: reason for line, reason in self._accept.items() if split_name(line)[1] in labels}
        # A request that stands for its kind has shown what varies in all of them.
        same = (each.number for each in self.recording.requests if each.route in routes)
        record.varying = sorted({column for number in same for column in self._replayer.varying.get(number, ())})
        self._log.scenarios.append(record)
        references = self._confirmer.learners[scenario.name] = References(scenario, self._replayer, self._confirmer.keep)
        try:
            learned = await references.learn()
        except UsageError as error:
            record.problem = error.seen
            raise
        record.points = {step: [message.point for message in messages] for step, messages in learned.messages.items()}
        self._sweep.add(self._list_cases(scenario, learned, has_faults, first_stage))
        return scenario.name

    def _list_cases(self, scenario: Replay, learned: Learned, has_faults: bool, first_stage: Stage) -> Iterator[Case[Plan]]:
        """Yield those of a scenario's cases that the scope and `--trial` ask for, with costs that put their stages in order."""
        kind, is_pair = self._only_rule.partition(":")[0], get_request(scenario, FIRST) is not get_request(scenario, SECOND)
        has_races, has_faults = kind not in FAULT_KINDS, has_faults and kind not in RACE_KINDS
        may_crash = self._may_crash if has_faults and self._last_stage is Stage.CRASH else lambda _: False
        if has_races:
            yield from plan_race_at_once(scenario, learned.request_s)
        for case, stage, is_equivalent in stage_cases(scenario, learned, may_crash, self._runner.proxies, is_pair, self._common_points):
            if stage > self._last_stage or not (has_races if case.fault == "race" else has_faults):
                continue
            if is_equivalent and not self._settings.exhaustive:
                self._sweep.equivalent += 1
            else:  # a race at the last write of a transaction shows the most
                yield replace(case, cost=max(stage, first_stage) * STAGE_COST + (0 if case.plan.is_last_write and stage else case.cost))

    def _describe_progress(self) -> str:
        """Until all cases are known, correct the first estimate by how long its finished part has really taken."""
        if not self._recorded.unplanned:
            return self._sweep.describe_progress()
        if self._is_restarting:  # the estimate knows nothing of restarts
            return f"with restarts: {format_count(self._recorded.unplanned, 'request or pair', 'requests and pairs')} left"
        taken_up = len(self._tasks) - self._recorded.unplanned
        done_s = sum(task.work.seconds[Stage.LIKELY_RACE] for task in self._tasks[:taken_up])
        left_s = sum(task.work.sum_seconds(self._last_stage) for task in self._tasks) - done_s
        pace = (time.monotonic() - self._begun) / done_s if taken_up > TIMED_REPLAYS and done_s else 1.0
        return f"about {format_duration(pace * left_s)} left"

    def _is_wanted(self, case: Case[Plan]) -> bool:
        """Refuse every pair of faults."""
        return False

    async def _try_plan(self, plan: Plan, attempt: int) -> str:
        """Try a case. If that shows no success, check that its request still works: a token may have expired, which would hide any bug."""
        why = await super()._try_plan(plan, attempt)
        answers = [] if why else next(each for each in reversed(self._log.trials) if each.injections).requests
        if (why and not attempt) or (len(answers) > 1 and not any(each.outcome == "ok" for each in answers)):
            assert isinstance(plan.scenario, Replay)
            requests = (get_request(plan.scenario, step) for step in (FIRST, SECOND))
            home = next(each for each in requests if each.before == plan.scenario.checkpoint)
            if problem := await self._replayer.verify(home, anew=True):
                raise UsageError(f"it stopped working during the run: {problem}")
        return why

    def _note_problem(self, record: ScenarioRecord, error: SplitbrainError) -> None:
        record.problem = self.tracker.masker.mask_text(error.seen)
        if record.name in self._tested:
            self._tested[record.name].problem = record.problem
        self._say(mask_problem(f"{record.name} is left out: {record.problem}", self.names))
