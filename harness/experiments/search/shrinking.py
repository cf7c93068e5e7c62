"""Shrinks each anomaly that a search has found to a case that a person can read and repeat, using `shrink_run.py`.

In the search folder, ANOMALY.toml holds the faults, ANOMALY-plan.toml the plan, and shrunk.jsonl how often the anomaly reproduced.
Shrinking that ran out of time resumes from these files.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.experiments.reductions import ShrinkCase, Variant, simplify_line
from splitbrain.harness.experiments.relative_cases import list_relative_cases, read_written_case
from splitbrain.harness.experiments.repeats import Rate
from splitbrain.harness.experiments.result_rows import add_row, read_rows
from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.experiments.search.loop import SearchSettings
from splitbrain.harness.experiments.search.workloads import switch_workload
from splitbrain.harness.experiments.shrink_run import RunShrinker, write_case
from splitbrain.harness.store.files import read_regular_file
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.results import Results

BASELINE_RUNS = 3  # runs that measure how often the original reproduces the anomaly
SHRUNK_FIELDS = ("nodes", "rate", "concurrency", "time_limit", "healthy", "seed")  # plan fields in which a case differs from its search


class ShrinkProgress(msgspec.Struct):
    """The smallest case so far reproduced an anomaly in `shown` of `tried` runs. `run` is the search run that it came from.

    `undecided` describes the repeats without a verdict. If no repeat had one, `tried` is 0.
    """

    anomaly: str
    run: int
    shown: int
    tried: int
    finished: bool
    undecided: str = ""


def read_shrink_progress(folder: Path) -> dict[str, ShrinkProgress]:
    """Return the latest shrinking result for each anomaly."""
    return {row.anomaly: row for row in read_rows(folder / "shrunk.jsonl", ShrinkProgress)}


def get_case_paths(folder: Path, anomaly: str) -> tuple[Path, Path]:
    """Return the paths of the plan and the schedule of an anomaly's smallest case."""
    return folder / f"{anomaly}-plan.toml", folder / f"{anomaly}.toml"


def find_pending_shrinks(corpus: Corpus, folder: Path) -> dict[str, SearchRun]:
    """Return the run to shrink for each anomaly that still needs it. If one did not reproduce, a later run that showed it is tried."""
    progress, pending = read_shrink_progress(folder), {}
    for kind, runs in corpus.group_by_anomaly().items():
        row = progress.get(kind)
        if row is None:
            # No progress is recorded: start from the first run that showed it, unless a shrunk schedule already exists.
            if not get_case_paths(folder, kind)[1].exists():
                pending[kind] = runs[0]
        elif not row.finished:  # it was cut short; only the first run has a folder, which names its episodes
            pending[kind] = next((run for run in runs if run.number == row.run), runs[-1])
        # If it did not reproduce, retry only when a newer run has shown it.
        elif not row.shown and runs[-1].number != row.run:
            pending[kind] = runs[-1]
    return pending


def shrink_all(corpus: Corpus, search: SearchSettings, deadline: float, say: Callable[[str], None]) -> None:
    """Shrink all pending anomalies, each with an equal share of the remaining time."""
    pending = find_pending_shrinks(corpus, search.folder)
    for i, (kind, run) in enumerate(pending.items()):
        if (remaining_s := deadline - time.monotonic()) <= 0:
            return
        say(f"{kind}: shrinking the schedule")
        anomaly_deadline = time.monotonic() + remaining_s / (len(pending) - i)
        store = search.folder / "runs"
        jobs = search.capacity.fitting if search.capacity else search.jobs
        shrinker = RunShrinker(kind, store, jobs, anomaly_deadline, lambda line: say(f"  {line}"), search.confirmed, search.series)
        shrinker.resume(search.folder / f"{kind}-attempts.json")
        try:
            case, is_decided = _find_reproduction(shrinker, search, run)
        except SetupError as error:
            say(f"  {error.seen}")
            add_row(search.folder / "shrunk.jsonl", ShrinkProgress(kind, run.number, 0, 0, True, escape_line(error.seen)))
            continue
        if case is not None:
            case, _ = shrinker.confirm(shrinker.minimize(case, make_target(case.plan).min_nodes))
            write_case(case, *get_case_paths(search.folder, kind), search.series)
        else:
            say(f"  {'out of time' if shrinker.is_out_of_time else 'it was not reproduced' if is_decided else 'no verdict'}")
        shrinker.finish()
        rate = shrinker.best_rate if is_decided else Rate(0, 0)
        row = ShrinkProgress(kind, run.number, *rate, not shrinker.is_out_of_time, shrinker.describe_undecided())
        add_row(search.folder / "shrunk.jsonl", row)


def _find_reproduction(shrinker: RunShrinker, search: SearchSettings, run: SearchRun) -> tuple[ShrinkCase | None, bool]:
    """Return the case to start from, or None if the anomaly did not reproduce; and whether any repeat had a verdict."""
    case = _load_case(search, shrinker.anomaly, run)
    if case.is_relative:  # an earlier command has stored it, after it had shown the anomaly
        if row := read_shrink_progress(search.folder).get(shrinker.anomaly):
            shrinker.best_rate = Rate(row.shown, row.tried)
        return case, True
    if not get_case_paths(search.folder, shrinker.anomaly)[1].is_file():
        relative = shrinker.find_relative_case(_list_candidates(search, shrinker.anomaly, run, case.plan))
        if relative is not None:
            return relative, True
    baseline = shrinker.measure_baseline(case, BASELINE_RUNS)
    return case if baseline.rate.shown else None, baseline.is_decided


def _list_candidates(search: SearchSettings, kind: str, run: SearchRun, plan: Plan) -> list[Variant]:
    """Return the relative cases of a run whose folder was kept."""
    folder = search.folder / "runs" / run.run
    try:
        results = msgspec.json.decode(read_regular_file(folder / "results.json"), type=Results)
    except msgspec.DecodeError:  # the folder was not kept, or has been removed
        return []
    return list_relative_cases(plan, "", folder, results, kind)


def _load_case(search: SearchSettings, kind: str, run: SearchRun) -> ShrinkCase:
    """Return the case from an earlier, unfinished shrinking, or else the run itself."""
    plan, schedule = get_case_paths(search.folder, kind)
    if plan.is_file() and schedule.is_file():
        # Take only the fields that shrinking changes. Passwords and code must come from the plan of the search.
        stored = read_plan(plan, locate=False)
        shrunk_fields = {name: getattr(stored, name) for name in SHRUNK_FIELDS}
        case = read_written_case(switch_workload(search.plan, stored.workload), schedule).with_changes(**shrunk_fields)
        return _take_failover_time(case, stored)
    lines = [simplify_line(line, list(run.roles(search.plan.nodes))) for line in run.lines]
    case = ShrinkCase(switch_workload(search.plan, run.workload), lines)
    run_plan = search.folder / "runs" / run.run / "plan.toml"
    if run_plan.is_file():
        case = _take_failover_time(case, read_plan(run_plan, locate=False))
    return case.with_changes(seed=run.seed, time_limit=run.time_limit or search.plan.time_limit)


def _take_failover_time(case: ShrinkCase, stored: Plan) -> ShrinkCase:
    """Give the case the failover time that the search had measured for a stored plan, unless the user has stated one."""
    measured = {"T": stored.target_options["T"]} if "T" in stored.target_options else {}
    return case.with_changes(target_options={**measured, **case.plan.target_options})
