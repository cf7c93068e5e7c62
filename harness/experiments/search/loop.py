"""The main loop of a search: takes the next schedule (`strategies.py`) and workload, runs them, and adds the result to the corpus.

Each run is a separate process. Each result is stored at once in the corpus (`corpus.py`), so a search can be resumed after it is killed.
"""

from __future__ import annotations

import contextlib
import math
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_USAGE, LostError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.verdicts.undecided import Undecided, select_commonest
from splitbrain.harness.experiments.attached_series import AttachedSeries, NotRecoveredError
from splitbrain.harness.experiments.batch import (
    ChildResult,
    find_first_violation_s,
    find_run_folder,
    raise_if_refused,
    run_in_parallel,
    run_in_subprocess,
)
from splitbrain.harness.experiments.crash_names import name_crashes
from splitbrain.harness.experiments.relative_cases import SOURCE_FILE
from splitbrain.harness.experiments.repeats import SEED_LIMIT, SEED_STRIDE, derive_seed
from splitbrain.harness.experiments.search.capacity import Capacity
from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule
from splitbrain.harness.experiments.search.observation import observe_run
from splitbrain.harness.experiments.search.strategies import CHAINS, EPISODES, NextSchedule, ScheduleChooser
from splitbrain.harness.experiments.search.workloads import choose_workload, switch_workload
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.toml_file import load_toml

MAX_HISTORY_AGE_S = 10.0  # a run whose history has grown within this time has clients at work
MAX_FAILED_RUNS = 10  # runs in a row without any results, after which the search stops
MAX_KEPT_UNDECIDED = 10  # folders of runs without a verdict, one for each reason; the commonest reason always has one
MIN_EPISODES_T = 20  # the default length of a run with episodes, in failover times, if that is more than a run's own default


def fit_time_limit(failover_s: float) -> float:
    """Return the time limit of a search's runs with episodes, if the user has given none."""
    return max(defaults.TIME_LIMIT, float(math.ceil(MIN_EPISODES_T * failover_s)))


class SearchSettings(NamedTuple):
    """The settings of a search. `folder` holds all its files. `random` uses only random schedules, as a baseline.

    `other_workloads` take turns with the plan's own. `series` guards the runs on an attached cluster. On copies, `capacity` may replace
    `jobs`, and `confirmed` gives the runs --yes. With `fits_time_limit`, their length follows the measured failover time.
    """

    plan: Plan
    folder: Path
    jobs: int
    random: bool = False
    other_workloads: Sequence[str] = ()
    series: AttachedSeries | None = None
    capacity: Capacity | None = None
    confirmed: bool = False
    fits_time_limit: bool = False

    @property
    def named(self) -> frozenset[str]:
        """The faults that the user has named for an attached cluster or a copy."""
        if self.plan.compose_files:
            return frozenset(self.plan.nemesis).difference(self.plan.chosen_faults, ["default", "all"])
        return self.series.named if self.series else frozenset()


class SearchLoop:
    """Runs a search, resuming from its folder.

    `on_run` is called with each finished run and its new features, and `say` with other messages. `lock` protects the corpus and the choice
    of schedules from parallel jobs. `before_s` is the time spent in earlier invocations, and `failed` counts consecutive runs without
    results.
    """

    def __init__(self, search: SearchSettings, on_run: Callable[[SearchRun, list[str]], None], say: Callable[[str], None] = print) -> None:
        self.search, self.on_run, self.say = search, on_run, say
        self.corpus = Corpus(search.folder / "runs.jsonl")
        self.lock = threading.Lock()
        self.last_number = max((run.number for run in self.corpus.runs), default=0)
        self.before_s = max((run.at_s for run in self.corpus.runs), default=0.0)
        self.since = time.monotonic()
        self.failed = 0
        self.most_at_once = 0  # known only if the load decides it
        self.chooser = ScheduleChooser(search.plan, self.corpus, search.random, say)
        self.workloads = [search.plan.workload, *search.other_workloads]
        # the workload and strategy of each run so far, including those in progress
        self.turns = [(run.workload or search.plan.workload, run.strategy) for run in self.corpus.runs]

    @property
    def spent_s(self) -> float:
        """The total seconds spent searching, including earlier invocations."""
        return self.before_s + time.monotonic() - self.since

    def adopt_orphaned_runs(self) -> None:
        """Add the runs that finished after an earlier search process had died."""
        for schedule in self.search.folder.glob("schedule-*.toml"):
            schedule.unlink()
        seeds = {run.seed for run in self.corpus.runs}
        for path in sorted(self.search.folder.glob("runs/*/results.json")):
            try:
                results = msgspec.json.decode(path.read_bytes(), type=Results)
            except msgspec.DecodeError:  # the run was killed while writing it
                continue
            if not path.parent.is_symlink() and results.valid is not None and results.seed is not None and results.seed not in seeds:
                seeds.add(results.seed)
                # Advance past the number that its seed was derived from, so that no seed is used twice. The seed of a search
                # with another --seed, or by an earlier release, cannot come again.
                number = (results.seed - derive_seed(self.search.plan.seed, 1) + 1) % SEED_LIMIT
                self.last_number = max(self.last_number + 1, number if number < SEED_STRIDE else 0)
                result = ChildResult(results.exit_code, {**msgspec.to_builtins(results), "path": str(path.parent)}, "")
                workload = str(load_toml(path.parent / "plan.toml").get("workload", "")) if (path.parent / "plan.toml").is_file() else ""
                unknown = NextSchedule(GeneratedSchedule((), "left by an earlier search"))
                plan = msgspec.structs.replace(self.search.plan, seed=results.seed, workload=workload)
                self._record_run(self.last_number, unknown, plan, result, path.parent)

    def run(self, deadline: float, is_done: Callable[[], bool] = lambda: False) -> None:
        """Search until time.monotonic() reaches the deadline, or the callback returns True.

        Raise SetupError if runs cannot start, LostError if they keep ending without results, and KeyboardInterrupt once
        interrupted runs have healed.
        """
        self.since = time.monotonic()
        try:
            capacity = self.search.capacity
            run_in_parallel(self._plan_runs(deadline, is_done), self.search.jobs, partial(self._admit_run, capacity) if capacity else None)
        finally:
            self.before_s, self.since = self.spent_s, time.monotonic()

    def _admit_run(self, capacity: Capacity, running: int) -> bool:
        """Return whether the load allows another run now. Say so when more are in progress than ever before."""
        if running > self.most_at_once:
            self.most_at_once = running
            self.say(f"{self.spent_s:7.0f} s  {format_count(running, 'run')} in progress")
        capacity.measure(running, min(running, self._count_loaded_runs()))
        return capacity.admit_run(running)

    def _count_loaded_runs(self) -> int:
        """Return how many runs have clients at work. The others wait for their copy, which may look cheap."""
        count = 0
        for folder in (self.search.folder / "runs").iterdir():
            if folder.is_symlink() or (folder / "results.json").exists():
                continue
            with contextlib.suppress(OSError):  # it has no history yet, or is being removed
                if time.time() - (folder / "history.jsonl").stat().st_mtime < MAX_HISTORY_AGE_S:
                    count += 1
        return count

    def _plan_runs(self, deadline: float, is_done: Callable[[], bool]) -> Iterator[Callable[[], None]]:
        """Yield a task for each run. Its schedule is chosen only when it can start, from all results so far."""
        while time.monotonic() < deadline:
            with self.lock:
                if is_done():
                    return
                self.last_number += 1
                self._refit_time_limit()
                next_schedule = self.chooser.choose(self.last_number)
                workload = choose_workload(self.workloads, self.turns, next_schedule.strategy)
                self.turns.append((workload, next_schedule.strategy))
                plan = self._state_failover_time(switch_workload(self.search.plan, workload))
                plan = msgspec.structs.replace(plan, tried_places=dict(self.corpus.count_place_tries()))
                task = partial(self._run_one, self.last_number, next_schedule, plan)
            yield task

    def _refit_time_limit(self) -> None:
        """Let the next schedules and runs be as long as the measured failover time requires."""
        failover_s = self.chooser.measured_failover_s
        if self.search.fits_time_limit and failover_s is not None:
            self.chooser.plan = msgspec.structs.replace(self.search.plan, time_limit=fit_time_limit(failover_s))
            self.search = self.search._replace(plan=self.chooser.plan)

    def _state_failover_time(self, plan: Plan) -> Plan:
        """Return the plan with the failover time that earlier runs measured, so that this run does not measure it again.

        A run on slow links would measure a longer one, and scale its delays to that, until no election could succeed.
        """
        if (failover_s := self.chooser.measured_failover_s) is None:
            return plan
        if any("T" in limit for limit in plan.limits.values()):  # another T would change the user's limit, and with it the verdict
            return plan
        return msgspec.structs.replace(plan, target_options={**plan.target_options, "T": failover_s})

    def _run_one(self, number: int, next_schedule: NextSchedule, workload_plan: Plan) -> None:
        """Execute one run and record it. On an attached cluster, then wait until that has recovered."""
        seed = derive_seed(self.search.plan.seed, number)
        has_anomalies = bool(self.corpus.group_by_anomaly())  # after the first anomaly, stopping early would hide other kinds
        plan = msgspec.structs.replace(workload_plan, seed=seed, store=str(self.search.folder / "runs"), stop_on_anomaly=not has_anomalies)
        result = self._execute(number, next_schedule.made, plan)
        if result.exit_code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        lasting_damage = self._await_recovery(number, find_run_folder(result, plan))
        if result.folder is not None:
            self.failed = 0
            self._record_run(number, next_schedule, plan, result, result.folder, must_keep=lasting_damage is not None)
        elif not self._drop_refused_choice(next_schedule, plan, result):
            self._handle_failure(number, next_schedule, plan, result)
        if lasting_damage is not None:
            raise lasting_damage

    def _execute(self, number: int, generated: GeneratedSchedule | None, plan: Plan) -> ChildResult:
        """Run the plan, with the generated schedule if there is one."""
        schedule, series = self.search.folder / f"schedule-{number}.toml", self.search.series
        if generated is not None:
            schedule.write_text(generated.format_toml(self.search.named))
            plan = msgspec.structs.replace(plan, schedule=str(schedule), nemesis=[], round_limit=0.0)
        try:
            if series is None:
                return run_in_subprocess(plan, html=False, confirmed=self.search.confirmed)
            series.admit_run(plan)
            return run_in_subprocess(plan, html=False, confirmed=series.confirmed)
        finally:
            schedule.unlink(missing_ok=True)

    def _await_recovery(self, number: int, folder: Path | None) -> NotRecoveredError | None:
        """Wait until an attached cluster is healthy again. If it is not, return the error, to be raised once the run is recorded."""
        try:
            if self.search.series is not None:
                self.search.series.await_recovery(f"run {number}{f' ({folder})' if folder else ''}", folder, self.say)
        except NotRecoveredError as error:
            return error
        return None

    def _drop_refused_choice(self, next_schedule: NextSchedule, plan: Plan, result: ChildResult) -> bool:
        """If a run was refused for crash points or a workload that the user did not ask for, go on without them, and return True."""
        if result.exit_code != EXIT_USAGE:
            return False
        why = escape_line(result.says.partition("\nhint: ")[0])
        with self.lock:
            if next_schedule.strategy == CHAINS and not any(run.strategy == CHAINS and run.is_decided for run in self.corpus.runs):
                self.chooser.give_up_points(why)
                return True
            worked = {run.workload for run in self.corpus.runs if run.valid is not None}
            if plan.workload == self.search.plan.workload or plan.workload in worked:
                return False
            if plan.workload in self.workloads:
                self.workloads.remove(plan.workload)
                self.say(f"note: the search goes on without the workload {plan.workload}, because {why}")
            return True

    def _handle_failure(self, number: int, next_schedule: NextSchedule, plan: Plan, result: ChildResult) -> None:
        """Record a run whose schedule was invalid or that was lost. Raise SplitbrainError if no run seems able to finish."""
        if not any(run.valid is not None for run in self.corpus.runs):
            raise_if_refused(result.exit_code, result.says, "cannot start a run")
        self._record_failure(number, next_schedule, plan, result)
        if self.failed >= MAX_FAILED_RUNS:
            raise_if_refused(result.exit_code, result.says, "cannot start a run")
            raise LostError(f"the search stopped early: {self.failed} runs in a row ended without results", way_out="fix the reason above")

    def _needs_example(self, reason: str) -> bool:
        """Return whether to keep the folder of a run that has no verdict for this reason. Call it with the lock held."""
        if not reason:
            return False
        earlier, run = self.corpus.list_undecided(), Undecided(reason)
        kept = {each.kind for each in earlier if each.folder}
        return run.kind not in kept and (len(kept) < MAX_KEPT_UNDECIDED or select_commonest([*earlier, run])[0].kind == run.kind)

    def _record_failure(self, number: int, next_schedule: NextSchedule, plan: Plan, result: ChildResult) -> None:
        """Add a run without results to the corpus, so that it is counted."""
        assert result.undecided is not None
        folder = find_run_folder(result, plan)
        with self.lock:
            self.failed += 1
            row = SearchRun(number, 0, next_schedule.how, [], plan.seed, [], 0, round(self.spent_s, 1), reason=result.undecided.reason)
            row.workload, row.strategy = plan.workload, next_schedule.strategy
            row.run = folder.name if folder is not None else ""  # always kept, since the reason may name its logs
            self.corpus.add(row)
            self.on_run(row, [])

    def _record_run(
        self, number: int, next_schedule: NextSchedule, plan: Plan, result: ChildResult, folder: Path, must_keep: bool = False
    ) -> None:
        """Add a finished run to the corpus. Keep its folder only for a new finding, or a new reason to have no verdict."""
        row = SearchRun(number, next_schedule.parent, next_schedule.how, [], plan.seed, [], 0, 0.0, result.results["valid"])
        row.broken, row.first_s = list(result.results["broken"]), find_first_violation_s(result)
        row.crashes = name_crashes(result.results)
        row.reason = result.undecided.reason if result.undecided else ""
        row.workload, row.strategy, row.time_limit = plan.workload, next_schedule.strategy, plan.time_limit
        observe_run(row, folder, next_schedule, self.chooser.moves)
        for text in result.results.get("left_behind", ()):
            self.say(f"warning: run {number}: {escape_line(text)}")  # its folder may be removed, so nothing else would report it
        with self.lock:
            new_features = self.corpus.find_new(row.features)
            has_new_anomaly = any(kind not in self.corpus.group_by_anomaly() for kind in row.findings)
            keep_folder = must_keep or has_new_anomaly or self._needs_example(row.reason)
            row.new, row.at_s, row.run = len(new_features), round(self.spent_s, 1), folder.name if keep_folder else ""
            self.corpus.add(row)
            self.on_run(row, new_features)
        if not keep_folder:
            shutil.rmtree(folder)  # the stored schedule and seed can reproduce it
        elif next_schedule.made is not None and next_schedule.strategy in (EPISODES, CHAINS):
            replace_file(folder / SOURCE_FILE, next_schedule.made.format_toml(self.search.named))
