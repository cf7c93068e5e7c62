"""Shrinks an invalid run by repeating it with fewer faults, less time, fewer nodes and less load, while the anomaly still appears.

A system's developers need a schedule that they can read at a glance, and shrinking also shows what did not matter. The search is greedy.
`reductions.py` proposes variants of the current case, and the first one that reproduces the anomaly replaces it. Invariant: the current
case has passed a statistical test (`repeats.py`) that it reproduces about as often as the original.

Example: a run has faults A, B, C, D, and only C matters. The first half (A, B) fails the test and the second (C, D) passes. Dropping D
passes, and dropping C fails. Then C is moved earlier, the SQL is simplified, the cluster is reduced, C's duration is halved and the load
is halved, each for as long as the test passes.

A run whose faults followed the primary is first repeated as a relative case (`relative_cases.py`). Each run of such a case tries the faults
several times, so its test is cheaper: one run with the anomaly proves that a variant suffices, and a few without it reject the variant.

Each test can pass by luck, so the result is measured again with new runs, and steps are undone until it is confirmed.

The steps depend only on the outcomes of the runs. These are stored, so shrinking resumes by taking the same steps without running again.
"""

from __future__ import annotations

import hashlib
import math
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.check.interface.inside import INSIDE_TYPES
from splitbrain.harness.core.errors import EXIT_INTERRUPTED
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.private_folders import create_private_folder
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided, select_commonest
from splitbrain.harness.core.verdicts.verdict import Sql
from splitbrain.harness.experiments.attached_series import AttachedSeries, NotRecoveredError
from splitbrain.harness.experiments.batch import (
    ChildResult,
    count_parallel_runs,
    find_first_violation_s,
    find_run_folder,
    raise_if_refused,
    run_in_subprocess,
)
from splitbrain.harness.experiments.crash_names import has_finding
from splitbrain.harness.experiments.held_parts import remove_held_parts
from splitbrain.harness.experiments.reductions import (
    ShrinkCase,
    Variant,
    reduce_load,
    remove_faults,
    remove_nodes,
    shorten_faults,
    simplify_sql,
    trim_idle_time,
)
from splitbrain.harness.experiments.relative_cases import remove_episodes, remove_relative_lines, use_fewest_nodes
from splitbrain.harness.experiments.repeats import Rate, decide_reproduces, derive_seed
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.runs import report_write_errors

FINAL_READ_ANOMALIES = (
    "lost",
    "never-read",
    "unseen",
    "not-recovered",
    "outage-too-long",
    "latency-too-high",
    "majority-outage",
    "replicas-differ",
    "two-primaries",
    "no-failover",
)  # only the check of a complete run reveals these, so their runs must not stop early
CONFIRMATION_RUNS = 5  # runs that the final rate is based on
RELATIVE_MISSES, FLAKY_MISSES = 2, 4  # runs without the anomaly that reject a relative case; the latter if it has been missed before
RELATIVE_RESERVE_SHARE = 0.25  # of the time; a relative case has shown the anomaly even if it is not confirmed
UNDECIDED_FOLDER = "no-verdict"  # next to the stored attempts; it holds a run with the commonest reason for having no verdict
UNRECOVERED_FOLDER = "not-recovered"  # next to them too; it holds the run from which an attached cluster did not recover


class Attempt(NamedTuple):
    """The outcome of one run: whether it showed the anomaly, after how many seconds of load, and with which SQL if that was varied.

    `undecided` says why the run had no verdict, if so. It then counts as a miss, because it would be no use as a reproduction.
    """

    shows: bool
    after_s: float | None
    sql: Sql | None = None
    undecided: str = ""


class Reproduction(NamedTuple):
    """How often the anomaly appeared, after how many seconds each time, and its example with the fewest SQL statements.

    `undecided` counts the runs without a verdict.
    """

    rate: Rate
    after_s: Sequence[float]
    sql: Sql | None = None
    undecided: int = 0

    @property
    def is_decided(self) -> bool:
        """Whether any of the runs had a verdict."""
        return self.undecided < self.rate.tried

    def __str__(self) -> str:
        after = f", the first violation after {statistics.median(self.after_s):.1f} s (median)" if self.after_s else ""
        return f"{self.rate}{f' ({self.undecided} without a verdict)' if self.undecided else ''}{after}"


class RunShrinker:
    """Shrinks one run. `jobs` is the number of parallel runs, `until` the deadline on time.monotonic(), and `say` reports each step.

    `anomaly` is the type or crash that must recur, `baseline_rate` how often the original shows it, and `runs` counts the runs so far.
    `confirmed` says that the user has agreed to the writes of runs by URL. `is_out_of_time` says that a run was left out because it
    would have ended after the deadline. The first run is always made. `attached` guards runs on existing containers or pods; with it, each
    method that makes runs may raise NotRecoveredError.
    """

    def __init__(
        self,
        anomaly: str,
        store: Path,
        jobs: int,
        until: float,
        say: Callable[[str], None],
        confirmed: bool = False,
        attached: AttachedSeries | None = None,
    ) -> None:
        self.attached = attached
        self.anomaly, self.store, self.jobs, self.until, self.say = anomaly, store, jobs, until, say
        self.confirmed, self.runs, self.baseline_rate = attached.confirmed if attached else confirmed, 0, 1.0
        self.best_rate = Rate(0, 0)  # reproduction rate of the smallest case so far
        self.stops_early = not anomaly.startswith(FINAL_READ_ANOMALIES)  # runs end at their first violation
        self.is_flaky = False  # a variant that reproduces the anomaly has also missed it
        self.steps: list[tuple[str, ShrinkCase, Rate]] = []  # undo stack: each accepted reduction, with the case and the rate before it
        self.is_out_of_time, self.budget_s = False, until - time.monotonic()
        self.rounds_s: list[float] = []  # how long each round of parallel runs took
        self.attempts: dict[str, list[Attempt]] = {}  # by case and purpose
        self.attempts_file: Path | None = None
        self.undecided: list[Undecided] = []  # of this command's runs
        self.kept: Undecided | None = None

    def resume(self, file: Path) -> int:
        """Store all attempts in this file from now on, and reuse those that it has. Return their number."""
        self.attempts_file = file
        try:
            self.attempts = msgspec.json.decode(read_regular_file(file) or b"{}", type=dict[str, list[Attempt]])
        except (ValueError, RecursionError):
            self.say(f"warning: {file} is damaged, so shrinking starts from the beginning")
        return sum(map(len, self.attempts.values()))

    def finish(self, is_decided: bool = True) -> None:
        """Remove the stored attempts unless there is more to do. If the last runs had no verdict, forget them, so that they are retried."""
        while not is_decided and self.attempts and all(attempt.undecided for attempt in next(reversed(self.attempts.values()))):
            self.attempts.popitem()
        if is_decided and not self.is_out_of_time:
            self.attempts = {}
        self._store_attempts()

    def describe_undecided(self) -> str:
        """Describe this command's runs without a verdict, or return "" if there were none."""
        kept = self.kept
        return describe_undecided([kept if kept and kept.kind == run.kind else run for run in self.undecided], self.runs)

    def measure_baseline(self, case: ShrinkCase, runs: int) -> Reproduction:
        """Measure how often the original case reproduces the anomaly. Variants are compared with this rate."""
        baseline = _summarize(self._collect(case, "baseline", lambda attempts: runs - len(attempts)))
        self.baseline_rate, self.best_rate = baseline.rate.shown / max(1, baseline.rate.tried), baseline.rate
        return baseline

    def find_relative_case(self, candidates: Sequence[Variant]) -> ShrinkCase | None:
        """Return the first of these relative cases that shows the anomaly, or None if none does in time."""
        for candidate in candidates:
            if self.is_out_of_time:
                break
            if self.reproduces(candidate.case, candidate.what):
                return candidate.case
        return None

    def minimize(self, case: ShrinkCase, min_nodes: int) -> ShrinkCase:
        """Apply each kind of reduction in turn, as far as possible, and return the smallest case."""
        reductions: list[Callable[[ShrinkCase], Iterator[Variant]]] = [
            remove_faults,
            trim_idle_time,  # makes all later tries shorter
            simplify_sql,
            lambda current: remove_nodes(current, min_nodes),
            shorten_faults,
            lambda current: reduce_load(current, current.plan.nodes),
        ]
        if case.is_relative:
            reductions = [remove_episodes, remove_held_parts, remove_relative_lines, simplify_sql]
            reductions.append(lambda current: use_fewest_nodes(current, min_nodes))
        for reduction in reductions:
            case = self._reduce_repeatedly(case, reduction)
        return case

    def _reduce_repeatedly(self, case: ShrinkCase, reduction: Callable[[ShrinkCase], Iterator[Variant]]) -> ShrinkCase:
        """Apply one kind of reduction until none of its variants reproduces the anomaly."""
        # Each test costs several runs, so a rejected reduction is not tried again on a smaller case.
        rejected: set[str] = set()
        while not self.is_out_of_time:
            for variant in reduction(case):
                if variant.what in rejected or self.is_out_of_time:
                    continue
                rate = self.best_rate
                if self.reproduces(variant.case, variant.what):
                    self.steps.append((variant.what, case, rate))
                    case = variant.case
                    # Generate the variants anew from the smaller case.
                    break
                rejected.add(variant.what)
            else:
                return case
        return case

    def confirm(self, case: ShrinkCase) -> tuple[ShrinkCase, Reproduction]:
        """Measure the case again, and undo reductions until it reproduces: one of many steps may have passed by luck.

        Return the case and its measurement, which has fewer runs or none if the time is up.
        """
        measured = self.measure(case)
        while self.steps and measured.is_decided and self._is_refuted(case, measured.rate):
            # Go back to the case before the latest reduction.
            description, case, self.best_rate = self.steps.pop()
            self.say(f"reverted (now {measured.rate.shown} of {measured.rate.tried}): {description}")
            measured = self.measure(case)
        if measured.is_decided:
            self.best_rate = measured.rate
        return case, measured

    def _is_refuted(self, case: ShrinkCase, rate: Rate) -> bool:
        """Return whether the runs that were to confirm a case show that it passed by luck."""
        if case.is_relative:
            return rate == Rate(0, CONFIRMATION_RUNS)
        return decide_reproduces(*rate, self.baseline_rate) is False

    def _decide(self, case: ShrinkCase, rate: Rate) -> bool | None:
        """Return whether a variant with this rate reproduces the anomaly, or None if more runs are needed."""
        if not case.is_relative:
            return decide_reproduces(*rate, self.baseline_rate)
        if rate.shown:
            return True
        return False if rate.tried >= (FLAKY_MISSES if self.is_flaky else RELATIVE_MISSES) else None

    def reproduces(self, case: ShrinkCase, description: str) -> bool:
        """Return whether a variant reproduces the anomaly about as often as the original, running it until that is decided."""

        def decide(attempts: Sequence[Attempt]) -> bool | None:
            return self._decide(case, _summarize(attempts).rate) if attempts else None

        attempts = self._collect(case, "test", lambda attempts: math.inf if decide(attempts) is None else 0, leaves_time=True)
        decision, measured = decide(attempts), _summarize(attempts)
        outcome = (
            "out of time" if decision is None else "reproduced" if decision else "not reproduced" if measured.is_decided else "no verdict"
        )
        unknown = f", {measured.undecided} without a verdict" if measured.undecided and measured.is_decided else ""
        self.say(f"{outcome} ({measured.rate.shown} of {measured.rate.tried}{unknown}): {description}")
        if decision:
            self.best_rate = measured.rate
            self.is_flaky |= measured.rate.shown < measured.rate.tried
        return decision is True

    def measure(self, case: ShrinkCase, runs: int = CONFIRMATION_RUNS) -> Reproduction:
        """Run the case the given number of times, or until the time is up, and return how often the anomaly appeared."""
        return _summarize(self._collect(case, "confirmation", lambda attempts: runs - len(attempts)))

    def _collect(
        self, case: ShrinkCase, purpose: str, count_missing: Callable[[Sequence[Attempt]], float], leaves_time: bool = False
    ) -> list[Attempt]:
        """Return a case's attempts for one purpose, making more while some are missing and there is time.

        With `leaves_time`, stop early enough to confirm the result afterwards, but give that at most half of the time.
        """
        key = _hash_case(case, f"{self.anomaly} {purpose}")
        attempts = list(self.attempts.get(key, ()))
        while (missing := count_missing(attempts)) > 0:
            begun, at_once, round_s = time.monotonic(), count_parallel_runs(self.jobs), max(self.rounds_s[-3:], default=0.0)
            most_s = self.budget_s * (RELATIVE_RESERVE_SHARE if case.is_relative else 0.5)
            reserve_s = min(most_s, math.ceil(CONFIRMATION_RUNS / at_once) * round_s) if leaves_time and self.steps else 0.0
            if self.rounds_s and begun + round_s + reserve_s > self.until:
                self.is_out_of_time = True
                break
            attempts += self.run_attempts(case, int(min(at_once, missing)), len(attempts))
            self.rounds_s.append(time.monotonic() - begun)
            self.attempts[key] = attempts
            self._store_attempts()
        return attempts

    def _store_attempts(self) -> None:
        if self.attempts_file is None:
            return
        with report_write_errors(self.attempts_file.parent, "shrinking was stopped"):
            if self.attempts:
                self.attempts_file.parent.mkdir(exist_ok=True)
                replace_file(self.attempts_file, msgspec.json.encode(self.attempts))
            else:
                self.attempts_file.unlink(missing_ok=True)

    def _note_undecided(self, result: ChildResult, plan: Plan) -> None:
        """Count a run if it has no verdict, and keep its folder if its reason has become the commonest."""
        if result.undecided is None or result.exit_code == EXIT_INTERRUPTED:
            return
        run = Undecided(result.undecided.reason)
        self.undecided.append(run)
        is_wanted = select_commonest(self.undecided)[0].kind == run.kind and (self.kept is None or self.kept.kind != run.kind)
        folder = find_run_folder(result, plan) if is_wanted else None
        if self.attempts_file is not None and folder is not None and folder.parent == Path(plan.store):
            kept = _keep_folder(folder, self.attempts_file.with_name(UNDECIDED_FOLDER))
            self.kept = Undecided(run.reason.replace(str(folder), str(kept)), str(kept))

    def _run_plans(self, plans: Sequence[Plan]) -> list[ChildResult]:
        """Make these runs, at once unless they are attached."""
        if self.attached is not None:
            return [self._run_attached(plan, self.attached) for plan in plans]
        with ThreadPoolExecutor(len(plans)) as pool:
            return list(pool.map(lambda plan: run_in_subprocess(plan, html=False, confirmed=self.confirmed), plans))

    def _run_attached(self, plan: Plan, attached: AttachedSeries) -> ChildResult:
        """Make one run on an attached cluster, and wait for the cluster to recover. If it does not, keep the run's folder."""
        attached.admit_run(plan)
        result = run_in_subprocess(plan, html=False, confirmed=self.confirmed)
        if result.exit_code == EXIT_INTERRUPTED:
            return result
        folder = find_run_folder(result, plan)
        try:
            attached.await_recovery(f"run {self.runs + 1} of the shrinking", folder, self.say)
        except NotRecoveredError as error:
            self.runs += 1
            if folder is not None and self.attempts_file is not None:
                error.left += f"; that run is in {_keep_folder(folder, self.attempts_file.with_name(UNRECOVERED_FOLDER))}"
            raise
        return result

    def run_attempts(self, case: ShrinkCase, count: int, seed_offset: int) -> list[Attempt]:
        """Run the case several times in parallel. Raise SetupError if it cannot be run at all.

        The last argument is the number of earlier attempts, so that each attempt has a new seed.
        """
        with report_write_errors(self.store, "shrinking was stopped"):
            create_private_folder(self.store)  # the run to shrink may be stored elsewhere
            scratch = tempfile.TemporaryDirectory(dir=self.store, prefix="shrink-")
        with scratch as folder:
            schedule = Path(folder) / "schedule.toml"
            write_case_schedule(case, schedule, self.attached)
            base_plan = msgspec.structs.replace(
                case.plan, schedule=str(schedule), nemesis=[], store=folder, stop_on_anomaly=self.stops_early
            )
            plans = [msgspec.structs.replace(base_plan, seed=derive_seed(base_plan.seed, seed_offset + number)) for number in range(count)]
            results = self._run_plans(plans)
            attempts = [
                Attempt(
                    has_finding(result.results, self.anomaly) and result.exit_code == 1,
                    find_first_violation_s(result),
                    _find_sql(result.results, self.anomaly),
                    result.undecided.reason if result.undecided else "",
                )
                for result in results
            ]
            for result, plan in zip(results, plans, strict=True):
                self._note_undecided(result, plan)
        for text in (text for result in results for text in result.results.get("left_behind", ())):
            self.say(f"warning: {escape_line(text)}")  # the run's folder is gone, so nothing else would report it
        if any(result.exit_code == EXIT_INTERRUPTED for result in results):
            raise KeyboardInterrupt
        # An error in the very first runs means a broken set-up. Later, such a run only counts as a miss.
        if not self.runs and not any(result.results for result in results):
            raise_if_refused(results[0].exit_code, self.kept.reason if self.kept else results[0].says, "the run cannot be repeated")
        self.runs += len(results)
        if self.stops_early and any(map(self._was_stopped_by_inside_finding, results)):
            self.stops_early = False
            return self.run_attempts(case, count, seed_offset)
        return attempts

    def _was_stopped_by_inside_finding(self, result: ChildResult) -> bool:
        """Return whether an invariant or assertion may have ended a run before the anomaly appeared. They fail before clients notice."""
        counts = result.results.get("counts", ())
        return not has_finding(result.results, self.anomaly) and any(kind in counts for kind in INSIDE_TYPES)


def _keep_folder(folder: Path, kept: Path) -> Path:
    """Move a run's folder out of its temporary store to `kept`, in place of an earlier one. Return `kept`."""
    with report_write_errors(kept.parent, "shrinking was stopped"):
        kept.parent.mkdir(exist_ok=True)
        _remove_folder(kept)
        shutil.move(folder, kept)
    return kept


def _remove_folder(folder: Path) -> None:
    """Remove a folder if it exists. A link is not followed, since it may lead out of the run's folder."""
    if folder.is_symlink():
        folder.unlink()
    elif folder.exists():
        shutil.rmtree(folder)


def _summarize(attempts: Sequence[Attempt]) -> Reproduction:
    hits = [attempt for attempt in attempts if attempt.shows]
    violation_times, sql = [hit.after_s for hit in hits if hit.after_s is not None], _choose_shortest(hit.sql for hit in hits)
    return Reproduction(Rate(len(hits), len(attempts)), violation_times, sql, sum(bool(attempt.undecided) for attempt in attempts))


def _hash_case(case: ShrinkCase, purpose: str) -> str:
    """Return a hash of what shrinking may change in a case. No password goes into it."""
    plan = case.plan
    parts = [
        purpose,
        [dict(line) for line in case.lines],
        plan.nodes,
        plan.rate,
        plan.concurrency,
        plan.time_limit,
        plan.healthy,
        plan.seed,
    ]
    parts += [mask_option(plan.target_options), mask_option(plan.workload_options)]
    if case.is_relative:
        parts.append([[episode.name, [dict(line) for line in episode.lines]] for episode in case.episodes])
    return hashlib.sha256(msgspec.json.encode(parts, order="deterministic")).hexdigest()[:16]


def _find_sql(results: Mapping[str, Any], anomaly: str) -> Sql | None:
    """Return the shortest SQL among a run's anomalies of this type."""
    examples = (each.get("sql") for each in results.get("anomalies", ()) if each["type"] == anomaly)
    return _choose_shortest(msgspec.convert(example, Sql) for example in examples if example)


def _choose_shortest(examples: Iterable[Sql | None]) -> Sql | None:
    return min(filter(None, examples), key=lambda sql: len(sql.statements), default=None)


def write_case(case: ShrinkCase, plan: Path, schedule: Path, attached: AttachedSeries | None = None) -> None:
    """Write a case as a schedule and a plan that `splitbrain run` can repeat from any folder."""
    write_case_schedule(case, schedule, attached)
    store_plan(msgspec.structs.replace(case.plan, schedule=str(schedule.absolute()), nemesis=[]), plan)


def write_case_schedule(case: ShrinkCase, path: Path, attached: AttachedSeries | None = None) -> None:
    """Write a case's faults as a schedule. Its episodes go into a folder next to it."""
    import tomli_w

    # A relative line may wait in vain, which must not cost the run its verdict.
    tables: dict[str, Any] = {"drawn": True} if case.is_relative else {}
    if attached is not None:
        tables["named"] = sorted(attached.named & {line["fault"] for line in case.all_lines})
    elif case.plan.compose_files:  # a copy may leave out drawn kills, but the run did inject these
        tables["named"] = sorted({line["fault"] for line in case.lines})
    if case.lines or not case.episodes:
        tables["line"] = [dict(line) for line in case.lines]
    folder = path.with_name(f"{path.stem}-episodes")
    _remove_folder(folder)
    for episode in case.episodes:
        folder.mkdir(exist_ok=True)
        replace_file(folder / f"{episode.name}.toml", tomli_w.dumps({"line": [dict(line) for line in episode.lines]}))
        tables.setdefault("episode", []).append({"schedule": f"{folder.name}/{episode.name}.toml"})
    replace_file(path, tomli_w.dumps(tables))
