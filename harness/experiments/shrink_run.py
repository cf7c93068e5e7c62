"""Shrinks an invalid run by repeating it with fewer faults, less time, fewer nodes and less load, while the anomaly still appears.

A system's developers need a schedule that they can read at a glance, and shrinking also shows what did not matter. The search is greedy.
`smaller.py` proposes variants of the current case, and the first one that reproduces the anomaly replaces it. Invariant: the current case
has passed a statistical test (`repeats.py`) that it reproduces about as often as the original.

Example: a run has faults A, B, C, D, and only C matters. The first half (A, B) fails the test and the second (C, D) passes. Dropping D
passes, and dropping C fails. Then C is moved earlier, the cluster is reduced, C's duration is halved and the load is halved, each for as
long as the test passes.

Each test can pass by luck, so the result is measured again with new runs, and steps are undone until it is confirmed.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import msgspec

from splitbrain.harness.errors import EXIT_INTERRUPTED, SetupError
from splitbrain.harness.experiments.batch import first_violation_s, run_apart
from splitbrain.harness.experiments.repeats import Rate, enough
from splitbrain.harness.experiments.smaller import Small, Variant, earlier, fewer_nodes, less_load, shorter, without_faults
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.provenance import store_plan

LOST = ("lost", "never-read", "unseen", "not-recovered")  # only the final reads reveal these, so their runs must not stop early
AT_LEAST = 5  # runs that the final rate is based on


class Try(NamedTuple):
    """The outcome of one run: whether it showed the anomaly, and after how many seconds of load."""

    shows: bool
    after_s: float | None


class Shown(NamedTuple):
    """How often the anomaly appeared, and after how many seconds each time."""

    rate: Rate
    after_s: Sequence[float]

    def __str__(self) -> str:
        after = f", the first violation after {statistics.median(self.after_s):.1f} s (median)" if self.after_s else ""
        return f"{self.rate}{after}"


class Shrinking:
    """Shrinks one run. `jobs` is the number of parallel runs, `until` the deadline on time.monotonic(), and `say` reports each step."""

    def __init__(self, anomaly: str, store: Path, jobs: int, until: float, say: Callable[[str], None]) -> None:
        self.anomaly, self.store, self.jobs, self.until, self.say = anomaly, store, jobs, until, say
        self.runs, self.baseline_rate = 0, 1.0
        self.best_rate = Rate(0, 0)  # reproduction rate of the smallest case so far
        self.steps: list[tuple[str, Small]] = []  # undo stack: each accepted reduction, with the case before it

    @property
    def is_out_of_time(self) -> bool:
        """Whether the deadline has passed."""
        return time.monotonic() >= self.until

    def measure_baseline(self, case: Small, runs: int) -> Shown:
        """Measure how often the original case reproduces the anomaly. Variants are compared with this rate."""
        before = self.measure(case, runs)
        self.baseline_rate, self.best_rate = before.rate.shown / before.rate.tried, before.rate
        return before

    def minimize(self, case: Small, least_nodes: int) -> Small:
        """Apply each kind of reduction in turn, as far as possible, and return the smallest case."""
        reductions: list[Callable[[Small], Iterator[Variant]]] = [
            without_faults,
            earlier,  # makes all later tries shorter
            lambda now: fewer_nodes(now, least_nodes),
            shorter,
            lambda now: less_load(now, now.plan.nodes),
        ]
        for reduction in reductions:
            case = self._reduce_repeatedly(case, reduction)
        return case

    def _reduce_repeatedly(self, case: Small, reduction: Callable[[Small], Iterator[Variant]]) -> Small:
        """Apply one kind of reduction until none of its variants reproduces the anomaly."""
        # Each test costs several runs, so a rejected reduction is not tried again on a smaller case.
        rejected: set[str] = set()
        while not self.is_out_of_time:
            for variant in reduction(case):
                if variant.what in rejected or self.is_out_of_time:
                    continue
                if self.reproduces(variant.case, variant.what):
                    self.steps.append((variant.what, case))
                    case = variant.case
                    # Generate the variants anew from the smaller case.
                    break
                rejected.add(variant.what)
            else:
                return case
        return case

    def confirm(self, case: Small) -> tuple[Small, Shown]:
        """Measure the case again, and undo reductions until it reproduces: one of many steps may have passed by luck.

        Return the case and its measurement. After the deadline, at most one more step is undone.
        """
        shown, late = self.measure(case), False
        while self.steps and not late and enough(*shown.rate, self.baseline_rate) is False:
            (what, case), late = self.steps.pop(), self.is_out_of_time
            self.say(f"taken back (now {shown.rate.shown} of {shown.rate.tried}): {what}")
            shown = self.measure(case)
        self.best_rate = shown.rate
        return case, shown

    def reproduces(self, case: Small, what: str) -> bool:
        """Return whether a variant reproduces the anomaly about as often as the original, running it until that is decided."""
        shown = tried = 0
        answer: bool | None = None
        while answer is None and not self.is_out_of_time:
            tries = self.run_attempts(case, self.jobs, tried)
            tried += len(tries)
            shown += sum(one.shows for one in tries)
            answer = enough(shown, tried, self.baseline_rate)
        self.say(f"{'still shows' if answer else 'gone' if answer is False else 'out of time'} ({shown} of {tried}): {what}")
        if answer:
            self.best_rate = Rate(shown, tried)
        return answer is True

    def measure(self, case: Small, at_least: int = AT_LEAST) -> Shown:
        """Run the case `at_least` times and return how often the anomaly appeared."""
        tries: list[Try] = []
        while len(tries) < at_least:
            tries += self.run_attempts(case, min(self.jobs, at_least - len(tries)), len(tries))
        after = [one.after_s for one in tries if one.shows and one.after_s is not None]
        return Shown(Rate(sum(one.shows for one in tries), len(tries)), after)

    def run_attempts(self, case: Small, times: int, before: int) -> list[Try]:
        """Run the case `times` times in parallel, with seeds offset by `before`. Raise SetupError if it cannot be run at all."""
        with tempfile.TemporaryDirectory(dir=self.store, prefix="shrink-") as folder:
            schedule = Path(folder) / "schedule.toml"
            write_lines(case, schedule)
            stop = not self.anomaly.startswith(LOST)
            same = msgspec.structs.replace(case.plan, schedule=str(schedule), nemesis=[], store=folder, stop_on_anomaly=stop)
            plans = [msgspec.structs.replace(same, seed=same.seed + before + number) for number in range(times)]
            with ThreadPoolExecutor(times) as pool:
                ended = list(pool.map(lambda plan: run_apart(plan, html=False), plans))
            tries = [Try(self.anomaly in one.results.get("counts", ()) and one.exit_code == 1, first_violation_s(one)) for one in ended]
        if any(one.exit_code == EXIT_INTERRUPTED for one in ended):
            raise KeyboardInterrupt
        if not self.runs and not any(one.results for one in ended):
            message, _, way_out = ended[0].says.partition("\nWay out: ")
            raise SetupError(f"the run cannot be repeated: {message}", way_out=way_out)
        self.runs += len(ended)
        return tries


def write_case(case: Small, plan: Path, schedule: Path) -> None:
    """Write a case as a schedule and a plan that `splitbrain run` can repeat from any folder."""
    write_lines(case, schedule)
    store_plan(msgspec.structs.replace(case.plan, schedule=str(schedule.absolute()), nemesis=[]), plan)


def write_lines(case: Small, path: Path) -> None:
    """Write a case's faults as a schedule."""
    import tomli_w

    replace_file(path, tomli_w.dumps({"line": [dict(line) for line in case.lines]}))
