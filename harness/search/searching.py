"""Searches: composes schedules of what has led to new behaviour, keeps those that did, and varies these.

Why it exists  random faults repeat what was seen already; most of the time they tell nothing new.
Relies on      runs in processes of their own; each finished one is on disk, so the search survives its own end.
"""

from __future__ import annotations

import shutil
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import msgspec
import tomli_w

from splitbrain.harness.errors import EXIT_INTERRUPTED, SetupError
from splitbrain.harness.experiments.batch import Ended, first_violation_s, run_apart
from splitbrain.harness.experiments.smaller import roles_in
from splitbrain.harness.history.read import read_history
from splitbrain.harness.search.behaviour import first_seen
from splitbrain.harness.search.book import Book, Tried
from splitbrain.harness.search.composition import composed, moves_of
from splitbrain.harness.search.steps import Step, credited
from splitbrain.harness.search.variation import Made, varied
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.toml_file import load_toml

FRESH = 0.1  # share of schedules that are drawn at random, so that the search reaches whatever random faults reach
LEAST = 0.2  # share of the others that are varied, and that are composed, however little that has brought
MOST_FAILED = 10  # runs in a row without a verdict
FIRST = 5  # so many runs end before any is varied


class Search(NamedTuple):
    """A plan whose faults are composed, varied or drawn. `folder` keeps everything; random: only draw, for comparisons."""

    plan: Plan
    folder: Path
    jobs: int
    random: bool = False


class Next(NamedTuple):
    """The faults of a run: varied from the run `parent`, composed of `steps`, or without `made` drawn by its own seed."""

    made: Made | None = None
    parent: int = 0
    steps: Sequence[Step] = ()


class Searching:
    """A search that goes on from its folder. `told` gets each finished run with its new features, `say` what else happens."""

    def __init__(self, search: Search, told: Callable[[Tried, list[str]], None], say: Callable[[str], None] = print) -> None:
        self.search, self.told, self.say = search, told, say
        self.book = Book(search.folder / "runs.jsonl")
        self.lock = threading.Lock()
        self.begun = max((run.number for run in self.book.runs), default=0)
        self.before_s = max((run.at_s for run in self.book.runs), default=0.0)
        self.since = time.monotonic()
        self.failed, self.broke = 0, False
        self.moves = moves_of(search.plan) if search.plan.nemesis and not search.random else None
        self.tried = {step.traits[0] for run in self.book.runs for step in run.steps}  # moves, also those of runs that still go on

    @property
    def spent_s(self) -> float:
        """Seconds of searching, those of earlier calls included."""
        return self.before_s + time.monotonic() - self.since

    def take_over(self) -> None:
        """Keep the runs that came to their end after their search had died."""
        for schedule in self.search.folder.glob("schedule-*.toml"):
            schedule.unlink()
        seeds = {run.seed for run in self.book.runs}
        for path in sorted(self.search.folder.glob("runs/*/results.json")):
            try:
                results = msgspec.json.decode(path.read_bytes(), type=Results)
            except msgspec.DecodeError:  # it was killed while it wrote
                continue
            if not path.parent.is_symlink() and results.valid is not None and results.seed is not None and results.seed not in seeds:
                seeds.add(results.seed)
                self.begun = max(self.begun + 1, results.seed - self.search.plan.seed)
                ended = Ended(results.exit_code, {**msgspec.to_builtins(results), "path": str(path.parent)}, "")
                self._keep(self.begun, Next(Made((), "left by an earlier search")), results.seed, ended, path.parent)

    def run(self, until: float, enough: Callable[[], bool] = lambda: False) -> None:
        """Search until this time.monotonic(), or until it is enough.

        SetupError if runs cannot begin; KeyboardInterrupt after runs have healed.
        """
        self.since = time.monotonic()
        try:
            with ThreadPoolExecutor(self.search.jobs) as pool:
                for ended in [pool.submit(self._work, until, enough) for _ in range(self.search.jobs)]:
                    ended.result()
        finally:
            self.before_s, self.since = self.spent_s, time.monotonic()

    def _work(self, until: float, enough: Callable[[], bool]) -> None:
        try:
            while time.monotonic() < until and not self.broke:
                with self.lock:
                    if enough():
                        return
                    self.begun += 1
                    number = self.begun
                    faults = self._next(number)
                self._one(number, faults)
        except BaseException:
            self.broke = True  # else the error would be told only when the other jobs' time is up
            raise

    def _next(self, number: int) -> Next:
        """Each move once; then composed and varied schedules, more of those that have lately brought more."""
        plan, moves, rng = self.search.plan, self.moves, Random(f"{self.search.plan.seed} {number}")
        untried = moves is not None and any(move.name not in self.tried for move in moves.moves)
        if self.search.random or (not untried and rng.random() < FRESH):
            return Next()
        parent = self.book.choose(rng) if len(self.book.runs) >= FIRST and not untried else None
        if moves is not None and moves.moves and (parent is None or rng.random() > min(1 - LEAST, max(LEAST, self.book.varying_pays()))):
            made, steps = composed(moves, self.book.prospects(), self.tried, rng)
            self.tried.update(step.traits[0] for step in steps)
            return Next(made, steps=steps)
        if parent is None:
            return Next()
        others = [run.lines for run in self.book.runs if run.new]
        return Next(varied(parent.lines, others, parent.roles(plan.nodes), plan.time_limit, rng), parent.number)

    def _one(self, number: int, faults: Next) -> None:
        folder, made = self.search.folder, faults.made
        seed = self.search.plan.seed + number
        known = bool(self.book.anomalies())  # an end at the first proof would hide what else there is
        plan = msgspec.structs.replace(self.search.plan, seed=seed, store=str(folder / "runs"), stop_on_anomaly=not known)
        schedule = folder / f"schedule-{number}.toml"
        if made is not None:
            schedule.write_text(tomli_w.dumps({"drawn": True, "line": [dict(line) for line in made.lines]}))
            plan.schedule, plan.nemesis = str(schedule), []
        try:
            ended = run_apart(plan, html=False)
        finally:
            schedule.unlink(missing_ok=True)
        if ended.exit_code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        if ended.folder is None:
            self.failed += 1
            seen, _, way_out = ended.says.partition("\nWay out: ")
            if not self.book.runs or self.failed >= MOST_FAILED:
                raise SetupError(f"no run can begin: {seen}", way_out=way_out)
            self.say(f"run {number} has no verdict: {seen}")
            return  # a schedule that cannot be run, or a run that was lost: the next one is another
        self.failed = 0
        self._keep(number, faults, seed, ended, ended.folder)

    def _keep(self, number: int, faults: Next, seed: int, ended: Ended, folder: Path) -> None:
        events, history = read_events(folder / "events.jsonl"), read_history(folder / "history.jsonl")
        found = first_seen(folder, history, events)
        lines: list[dict[str, Any]] = load_toml(folder / "schedule.toml").get("line", []) if (folder / "schedule.toml").is_file() else []
        features, how = sorted(found), faults.made.how if faults.made else "drawn"
        steps = credited(faults.steps, lines, [found[feature] for feature in features], self.moves.failover_s) if self.moves else []
        broken = list(ended.results["broken"])
        with self.lock:
            new = self.book.new(features)
            keep = any(kind not in self.book.anomalies() for kind in broken)
            row = Tried(
                number, faults.parent, how, lines, seed, features, len(new), round(self.spent_s, 1), ended.results["valid"], broken,
                first_violation_s(ended), folder.name if keep else "", roles_in(events), self.search.plan.time_limit, steps,
            )  # fmt: skip
            self.book.add(row)
            self.told(row, new)
        if not keep:
            shutil.rmtree(folder)  # its schedule and seed repeat it
