"""The main loop of a search: chooses the next schedule, runs it, and adds the result to the corpus.

Random faults mostly repeat known behaviour, so most schedules are composed (`composition.py`) or mutated (`mutation.py`) from what led to
new behaviour. Each run is a separate process. Each result is stored at once in the corpus (`corpus.py`), so a search can be resumed after
it is killed.
"""

from __future__ import annotations

import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import msgspec
import tomli_w

from splitbrain.harness.core.errors import EXIT_INTERRUPTED, LostError
from splitbrain.harness.core.undecided import Undecided, select_commonest
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.experiments.batch import (
    ChildResult,
    find_first_violation_s,
    find_run_folder,
    raise_if_refused,
    run_in_parallel,
    run_in_subprocess,
)
from splitbrain.harness.experiments.reductions import read_node_roles
from splitbrain.harness.experiments.repeats import SEED_LIMIT, SEED_STRIDE, derive_seed
from splitbrain.harness.experiments.search.behaviour import extract_timed_features
from splitbrain.harness.experiments.search.composition import compose_schedule, discover_moves
from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.experiments.search.credit import Step, credit_steps
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule, mutate_schedule
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.toml_file import load_toml

RANDOM_SHARE = 0.1  # so that the search still reaches whatever random faults reach
MIN_STRATEGY_SHARE = 0.2  # of the other schedules, mutating and composing each get at least this share
MAX_FAILED_RUNS = 10  # runs in a row without any results, after which the search stops
MAX_KEPT_UNDECIDED = 10  # folders of runs without a verdict, one for each reason; the commonest reason always has one
RUNS_BEFORE_MUTATION = 5  # finished runs before any schedule is mutated


class SearchSettings(NamedTuple):
    """The settings of a search. `folder` holds all its files. `random` uses only random schedules, as a baseline."""

    plan: Plan
    folder: Path
    jobs: int
    random: bool = False


class NextSchedule(NamedTuple):
    """The schedule for a run: mutated from the run `parent`, composed of `steps`, or, if `made` is None, sampled from the run's seed."""

    made: GeneratedSchedule | None = None
    parent: int = 0
    steps: Sequence[Step] = ()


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
        self.moves = discover_moves(search.plan) if search.plan.nemesis and not search.random else None
        # names of the moves used so far, including by runs in progress
        self.tried = {step.traits[0] for run in self.corpus.runs for step in run.steps}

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
                self._record_run(
                    self.last_number, NextSchedule(GeneratedSchedule((), "left by an earlier search")), results.seed, result, path.parent
                )

    def run(self, deadline: float, is_done: Callable[[], bool] = lambda: False) -> None:
        """Search until time.monotonic() reaches the deadline, or the callback returns True.

        Raise SetupError if runs cannot start, LostError if they keep ending without results, and KeyboardInterrupt once
        interrupted runs have healed.
        """
        self.since = time.monotonic()
        try:
            run_in_parallel(self._plan_runs(deadline, is_done), self.search.jobs)
        finally:
            self.before_s, self.since = self.spent_s, time.monotonic()

    def _plan_runs(self, deadline: float, is_done: Callable[[], bool]) -> Iterator[Callable[[], None]]:
        """Yield a task for each run. Its schedule is chosen only when it can start, from all results so far."""
        while time.monotonic() < deadline:
            with self.lock:
                if is_done():
                    return
                self.last_number += 1
                task = partial(self._run_one, self.last_number, self._choose_schedule(self.last_number))
            yield task

    def _choose_schedule(self, number: int) -> NextSchedule:
        """Choose the schedule for a run: first each move once, then mostly composed or mutated ones, by their recent yield."""
        plan, moves, rng = self.search.plan, self.moves, Random(f"{self.search.plan.seed} {number}")
        # 1. A share of the schedules is purely random, but only once every move (kind of fault and selector) has been tried.
        has_untried_moves = moves is not None and any(move.name not in self.tried for move in moves.moves)
        if self.search.random or (not has_untried_moves and rng.random() < RANDOM_SHARE):
            return NextSchedule()
        # 2. Compose if there is nothing to mutate. Otherwise choose between the two strategies in proportion to their
        # recent yield, giving each a minimum share.
        parent = self.corpus.choose_parent(rng) if len(self.corpus.runs) >= RUNS_BEFORE_MUTATION and not has_untried_moves else None
        if (
            moves is not None
            and moves.moves
            and (
                parent is None or rng.random() > min(1 - MIN_STRATEGY_SHARE, max(MIN_STRATEGY_SHARE, self.corpus.estimate_mutation_share()))
            )
        ):
            generated, steps = compose_schedule(moves, self.corpus.score_traits(), self.tried, rng)
            self.tried.update(step.traits[0] for step in steps)
            return NextSchedule(generated, steps=steps)
        if parent is None:
            return NextSchedule()
        # 3. Mutate the parent. Faults may be copied from any run that showed something new.
        donor_schedules = [run.lines for run in self.corpus.runs if run.new]
        return NextSchedule(mutate_schedule(parent.lines, donor_schedules, parent.roles(plan.nodes), plan.time_limit, rng), parent.number)

    def _run_one(self, number: int, next_schedule: NextSchedule) -> None:
        """Execute one run and record it."""
        folder, generated = self.search.folder, next_schedule.made
        seed = derive_seed(self.search.plan.seed, number)
        has_anomalies = bool(self.corpus.group_by_anomaly())  # after the first anomaly, stopping early would hide other kinds
        plan = msgspec.structs.replace(self.search.plan, seed=seed, store=str(folder / "runs"), stop_on_anomaly=not has_anomalies)
        schedule = folder / f"schedule-{number}.toml"
        if generated is not None:
            schedule.write_text(tomli_w.dumps({"drawn": True, "line": [dict(line) for line in generated.lines]}))
            plan.schedule, plan.nemesis = str(schedule), []
        try:
            result = run_in_subprocess(plan, html=False)
        finally:
            schedule.unlink(missing_ok=True)
        if result.exit_code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        if result.folder is not None:
            self.failed = 0
            self._record_run(number, next_schedule, seed, result, result.folder)
            return
        # The schedule was invalid or the run was lost. Go on with another, unless no run seems able to finish.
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
        folder, how = find_run_folder(result, plan), next_schedule.made.how if next_schedule.made else "drawn"
        with self.lock:
            self.failed += 1
            row = SearchRun(number, 0, how, [], plan.seed, [], 0, round(self.spent_s, 1), reason=result.undecided.reason)
            row.run = folder.name if folder is not None else ""  # always kept, since the reason may name its logs
            self.corpus.add(row)
            self.on_run(row, [])

    def _record_run(self, number: int, next_schedule: NextSchedule, seed: int, result: ChildResult, folder: Path) -> None:
        """Add a finished run to the corpus. Keep its folder only for a new type of anomaly, or a new reason to have no verdict."""
        events, history = read_events(folder / "events.jsonl"), read_history(folder / "history.jsonl")
        feature_times = extract_timed_features(folder, history, events)
        lines: list[dict[str, Any]] = load_toml(folder / "schedule.toml").get("line", []) if (folder / "schedule.toml").is_file() else []
        features, how = sorted(feature_times), next_schedule.made.how if next_schedule.made else "drawn"
        steps = (
            credit_steps(next_schedule.steps, lines, [feature_times[feature] for feature in features], self.moves.failover_s)
            if self.moves
            else []
        )
        broken = list(result.results["broken"])
        for text in result.results.get("left_behind", ()):
            self.say(f"warning: run {number}: {escape_line(text)}")  # its folder may be removed, so nothing else would report it
        reason = result.undecided.reason if result.undecided else ""
        with self.lock:
            new_features = self.corpus.find_new(features)
            keep_folder = any(kind not in self.corpus.group_by_anomaly() for kind in broken) or self._needs_example(reason)
            row = SearchRun(
                number, next_schedule.parent, how, lines, seed, features, len(new_features), round(self.spent_s, 1),
                result.results["valid"], broken, find_first_violation_s(result), folder.name if keep_folder else "",
                read_node_roles(events), self.search.plan.time_limit, steps, reason,
            )  # fmt: skip
            self.corpus.add(row)
            self.on_run(row, new_features)
        if not keep_folder:
            shutil.rmtree(folder)  # the stored schedule and seed can reproduce it
