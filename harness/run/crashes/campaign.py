"""The run of a sweep: learns the points of each activity without a fault, then tries each fault at each point on the same cluster.

The data is checked after every crash. After an anomaly it is wiped, and the sweep goes on with a new history. A recovery depends on what
the crash left, so each crash that is survived may add points.
"""

from __future__ import annotations

import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from random import Random

import msgspec
from msgspec.structs import replace

from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.masking import mask
from splitbrain.harness.core.protocols.points import Call
from splitbrain.harness.core.sweep import Case, Sweep
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.run.crashes.checks import describe_effect
from splitbrain.harness.run.crashes.learning import PointLearner
from splitbrain.harness.run.crashes.runner import FEW_OPS, CrashOutcome, CrashRunner
from splitbrain.harness.store.crashes import FAULTS, INCONCLUSIVE, LOG_FILE, NOT_INJECTED, Crash, Failure, SweepLog, SweepSettings
from splitbrain.harness.store.files import replace_file

MAX_FIRST_START_POINTS = 30  # each case needs a new data folder, which takes seconds for a system with more points than this
PATIENCE = 3  # a point is awaited this many times as long as it ever took while it was learned
MIN_WAIT_S = 0.3
OPS_BEFORE_MAINTENANCE = 50
COSTS = {"load": 0, "maintenance": 1, "recovery": 2, "start-up": 3, "shutdown": 3, "first start": 4}


class Campaign:
    """Runs a sweep, and stores its `SweepLog` in the run's folder. Progress goes to stderr."""

    def __init__(self, runner: CrashRunner, settings: SweepSettings) -> None:
        self._runner, self._settings, self._plan = runner, settings, runner.setup.plan
        self._log, self._sweep, self._learner = SweepLog(), Sweep[Crash](runner.events.emit), PointLearner(runner.run_id)
        self._begun, self._rng = time.monotonic(), Random(self._plan.seed)
        self._sessions, self._renewal_s = 0, 0.0
        self._is_used, self._is_spoiled, self._is_evidence = False, False, False  # the state of the session
        self._previous: Crash | None = None  # the last crash of the session
        self._misses: defaultdict[str, list[str]] = defaultdict(list)  # point -> why the latest attempts in a row did not reach it
        self._needs_new_data: set[str] = set()  # points that occur only early in the life of a data folder

    async def run(self) -> None:
        """Learn and sweep. The log is stored as far as the sweep got, even if this raises."""
        log = self._log
        log.waived = self._runner.target.explain_write_loss()
        log.cut_short = "it was interrupted"
        self._open_session()
        try:
            if await self._learn():
                await self._sweep.run(self._try_case, self._has_time)
            if not self._runner.stop.is_set():
                log.cut_short = ""
        except SplitbrainError as error:
            log.cut_short = error.seen
            raise
        finally:
            await self._close_session()
            stopped = "an anomaly ended the sweep" if log.failures and self._plan.stop_on_anomaly else "the time was up"
            log.coverage = self._sweep.measure_coverage(log.cut_short or stopped)
            replace_file(self._runner.folder / LOG_FILE, mask(msgspec.json.encode(log).decode()))

    async def _learn(self) -> bool:
        """Do each activity without a fault, and add its cases. Return False if even the load has an anomaly."""
        runner = self._runner
        await runner.require_faults(self._settings.needs)
        await runner.sync_disks()
        load = Crash(max_ops=FEW_OPS, max_s=self._plan.time_limit)
        outcome = await self._try(load)
        if not runner.session.acknowledged:
            error = runner.session.describe_last_error()
            raise SetupError(f"no write succeeded without any fault{error}", way_out=f"read the logs in {runner.folder / 'logs'}")
        if self._is_spoiled:
            return False
        self._sweep.add(self._make_cases(Crash(), ("kill", "lost"), cost=-1))
        self._log.silent = not outcome.calls
        self._add_points(load, outcome.calls, runner.session.invoked_at)
        # The first start leaves little data, so the others are learned with as much as each of their crashes can afford.
        actions = [Crash("maintenance", action=name, warm_up=OPS_BEFORE_MAINTENANCE) for name in runner.target.maintenance()]
        recorded = []
        for activity in (Crash("first start"), *actions, Crash("shutdown"), Crash("start-up")):
            if runner.stop.is_set():
                break
            outcome = await self._try(activity)
            if outcome.missed:
                self._log.unchecked.append(f"{activity.describe()}: {outcome.missed}")
            elif not self._is_spoiled:
                recorded.append((activity, outcome.calls))
        for activity, calls in sorted(recorded, key=lambda each: COSTS[each[0].during]):  # a point belongs to its cheapest activity
            self._add_points(activity, calls)
        coverage = self._sweep.measure_coverage("")
        _say(f"learned {format_count(coverage.points, 'point')}; {format_count(coverage.cases, 'crash', 'crashes')} to try")
        return True

    def _add_points(self, activity: Crash, calls: Sequence[Call], invoked_at: Sequence[int] = ()) -> None:
        again = activity.during == "maintenance"  # the same calls, but they rewrite old data
        gaps = self._learner.learn(calls, again, remember=activity.during != "first start")
        is_slow = activity.during == "first start" and len(gaps) > MAX_FIRST_START_POINTS
        if is_slow and not self._settings.thorough:
            self._log.notes.append(f"the {len(gaps)} points of the first start, before any data exists, are tried only with --for")
        for gap in gaps:
            crash, cost = replace(activity, after=gap.after, before=gap.before, max_ops=0, max_s=0.0), COSTS[activity.during]
            if activity.during == "load":
                first_ops, most_ops, most_s = gap.measure_wait(invoked_at)
                # Where it recurs, aim at a later occurrence: the second compaction replaces what the first one wrote.
                warm_up = first_ops + 1 if len(gap.times) > 2 else 0
                crash = replace(crash, warm_up=warm_up, max_ops=PATIENCE * (most_ops + 1), max_s=round(MIN_WAIT_S + PATIENCE * most_s, 2))
                self._needs_new_data.update([crash.describe_point()] if len(gap.times) == 1 else [])
            self._sweep.add(self._make_cases(crash, list(gap.list_faults()), cost, is_slow or gap.is_chance))

    def _make_cases(self, crash: Crash, faults: Sequence[str], cost: int, optional: bool = False) -> Iterator[Case[Crash]]:
        for fault in (name for name in faults if name in self._settings.faults):
            planned = replace(crash, fault=fault, then=self._settings.choose_follow_up(fault), seed=self._rng.randrange(1 << 31))
            yield Case(crash.describe_point(), FAULTS[fault].words, cost, planned, optional)

    def _has_time(self, case: Case[Crash]) -> bool:
        is_over = self._runner.stop.is_set() or (self._plan.stop_on_anomaly and bool(self._log.failures))
        return not is_over and (self._settings.thorough or not case.optional) and time.monotonic() - self._begun < self._settings.limit_s

    async def _try_case(self, case: Case[Crash], attempt: int) -> str:
        misses = self._misses[case.point]
        if len(misses) >= PATIENCE or (misses and self._runner.stop.is_set()):
            return misses[0]
        crash = case.plan
        needs_new_data = case.point in self._needs_new_data or attempt > 0
        outcome = await self._try(crash, needs_new_data)
        if outcome.missed.startswith(NOT_INJECTED):  # the point's other faults may work
            return outcome.missed
        if outcome.missed:
            misses.append(outcome.missed)
            return misses[0]
        misses.clear()
        if outcome.results is not None and outcome.results.valid == "unknown":
            return f"{INCONCLUSIVE}: {outcome.results.reason}"
        if attempt > 0:
            self._needs_new_data.add(case.point)
        self._log.points.setdefault(case.point, []).append(crash.fault)
        if not self._is_spoiled and crash.during in ("load", "maintenance") and not crash.then:
            self._add_points(Crash("recovery", cause=crash), outcome.recovery_calls)
        return ""

    async def _try(self, crash: Crash, needs_new_data: bool = False) -> CrashOutcome:
        """Carry out a crash, on a new data folder if need be, and record an anomaly."""
        runner = self._runner
        is_slow = runner.checking_s > 2 * (self._renewal_s + self._plan.time_limit)  # reads and checks grow with the data
        if crash.during == "first start" or self._is_spoiled or is_slow or (needs_new_data and self._is_used):
            await self._renew(start=crash.during != "first start")
        crash = self._choose_warm_up(crash)
        self._is_used = True
        outcome = await runner.try_crash(crash)
        results = outcome.results
        assert results is not None
        self._is_spoiled = results.valid is not True
        if results.valid is False:
            self._is_evidence = True
            crash = replace(crash, fault="", then="") if outcome.missed and crash.cause is None else crash
            history = f"{runner.session.path.parent.name}/{runner.session.path.name}"
            has_data = bool(runner.session.acknowledged)
            failure = Failure(crash.describe(), crash, results.broken[0], describe_effect(results), history, self._previous, has_data)
            self._log.failures.append(failure)
            _say(f"{failure.description}: {failure.effect}")
        elif results.valid == "unknown":
            self._is_evidence = True
            if not any(line.startswith(f"{crash.describe()}: ") for line in self._log.unchecked):  # a case gets a second attempt
                self._log.unchecked.append(f"{crash.describe()}: {results.reason}")
        self._previous = crash if crash.fault and not outcome.missed else self._previous
        return outcome

    def _choose_warm_up(self, crash: Crash) -> Crash:
        """Return the crash with the number of operations that precede it, so that a run with only this crash has as much data."""
        if crash.cause is not None:
            return replace(crash, cause=self._choose_warm_up(crash.cause))
        is_early = crash.during == "first start" or (crash.during == "load" and crash.describe_point() in self._needs_new_data)
        done = len(self._runner.session.invoked_at)
        return replace(crash, warm_up=done if is_early else max(crash.warm_up, done + FEW_OPS))

    async def _renew(self, start: bool) -> None:
        """Wipe the nodes and begin a new history."""
        begun = time.monotonic()
        await self._runner.wipe()
        await self._close_session()
        self._open_session()
        if start:
            await self._runner.start_empty()
            await self._runner.sync_disks()
            self._renewal_s = time.monotonic() - begun

    def _open_session(self) -> None:
        self._sessions += 1
        (folder := self._runner.folder / "histories").mkdir(exist_ok=True)
        self._runner.open_session(folder / f"{self._sessions}.jsonl")
        self._is_used, self._is_spoiled, self._is_evidence, self._previous = False, False, False, None

    async def _close_session(self) -> None:
        await self._runner.session.close()
        if not self._is_evidence:
            self._runner.session.path.unlink()


def _say(line: str) -> None:
    print(escape_line(line), file=sys.stderr, flush=True)
