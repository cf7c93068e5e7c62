"""`splitbrain search TARGET`: searches for fault schedules that make a system behave in new ways, until the time is up.

Nobody knows in advance which faults, timing and order trigger a bug. A search is kept in a folder in the store, and the same command
resumes it.
"""

from __future__ import annotations

import contextlib
import fcntl
import re
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.cli.client_option import seal_client_arguments
from splitbrain.harness.cli.default_faults import separate_exclusions
from splitbrain.harness.cli.options import parse_duration_option
from splitbrain.harness.cli.plan_fields import apply_options
from splitbrain.harness.cli.plan_options import validate_plan
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.cli.system_files import apply_file_defaults, check_origin, is_plan_file, is_system_file
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_UNKNOWN, SplitbrainError, UsageError, format_error
from splitbrain.harness.core.protocols.target import node_names
from splitbrain.harness.core.secrets.masking import mask_command, mask_option
from splitbrain.harness.core.settings.durations import LIMITS
from splitbrain.harness.core.util.formatting import escape_line, escape_lines, format_count
from splitbrain.harness.core.util.private_folders import create_in_store
from splitbrain.harness.core.verdicts.undecided import describe_undecided
from splitbrain.harness.experiments.batch import forward_signals
from splitbrain.harness.experiments.copy_series import open_copy_series
from splitbrain.harness.experiments.reductions import list_case_faults
from splitbrain.harness.experiments.relative_cases import SOURCE_FILE, read_written_case
from splitbrain.harness.experiments.repeats import Rate
from splitbrain.harness.experiments.search.behaviour import describe_feature
from splitbrain.harness.experiments.search.corpus import SearchRun
from splitbrain.harness.experiments.search.coverage import describe_coverage
from splitbrain.harness.experiments.search.loop import SearchLoop, SearchSettings, fit_time_limit
from splitbrain.harness.experiments.search.shrinking import find_pending_shrinks, get_case_paths, read_shrink_progress, shrink_all
from splitbrain.harness.experiments.search.workloads import list_other_workloads
from splitbrain.harness.experiments.series_admission import open_attached_series
from splitbrain.harness.run.planning.setup import choose_default_options, set_up
from splitbrain.harness.run.preflight.fault_notices import announce_series, confirm_named_faults
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.fault_consent import read_allowed_faults
from splitbrain.harness.run.preparation.measured_failover import load_failover_time
from splitbrain.harness.run.preparation.project_files import settle_project_files
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import STORED_FIELDS, Plan, locate_files, read_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.resolve import load_workload_class, make_target
from splitbrain.harness.store.runs import report_write_errors

SHRINK_TIME_SHARE = 0.25  # share of the time that is reserved for shrinking
# The plan fields that may differ when a search is resumed.
CHANGEABLE_FIELDS = ("store", "seed", "time_limit", "own_faults", "allowed_faults", "reuse_images", "found_data", "tried_places")
# These options of `search` do not mean what the fields of the same names do for a run.
NOT_FOR_RUNS = {"concurrency", "stop_on_anomaly"}

QUARTERS = 4


class SearchOptions(NamedTuple):
    """The options of `search` that are not part of the plan. `for_` is --for, and `stop` is --stop-on-anomaly.

    `explicit` names the options that the user has typed.
    """

    for_: str
    jobs: int | None
    name: str
    random: bool
    shrink: bool
    stop: bool = False
    allow_code: bool = False
    explicit: Collection[str] = ()
    yes: bool = False
    scheduler: str = ""
    allow_faults: Sequence[str] = ()


def search_command(plan_options: Mapping[str, Any], options: SearchOptions) -> int:
    """Search, shrink the anomalies found, and print a summary.

    Return 1 with anomalies, 2 if none of this command's runs had a verdict, 130 if interrupted, and otherwise 0.
    """
    if options.jobs is not None and options.jobs < 1:
        raise UsageError(f"--jobs {options.jobs} is not a number of runs", way_out="use --jobs 1 or more")
    if "/" in options.name:
        raise UsageError(f"--name {options.name} is a path, not a name", way_out="use --store DIR to choose the directory")
    limit_s = parse_duration_option(options.for_)
    search = _prepare_search(plan_options, options)
    folder = search.folder
    search = search._replace(plan=_store_search_plan(search.plan, folder))
    code, stopped_by = 0, None
    with _lock_folder(folder):
        loop = SearchLoop(search, partial(_print_run, names_workload=bool(search.other_workloads)), _print_line)
        loop.adopt_orphaned_runs()
        if earlier := len(loop.corpus.runs):
            _print_line(f"resuming after {format_count(earlier, 'run')}")
        try:
            with forward_signals():
                _search_and_shrink(loop, options, limit_s)
        except KeyboardInterrupt:
            code = EXIT_INTERRUPTED
        except SplitbrainError as error:
            if not loop.corpus.runs:
                raise
            stopped_by = error  # what was found until then must still be shown
    # The system or its client may have changed since an earlier command, whose verdicts then say nothing about it.
    is_decided = any(run.is_decided for run in loop.corpus.runs[earlier:])
    _print_summary(loop, earlier, is_decided)
    if code:
        print("interrupted; run the same command to resume", file=sys.stderr)
    if stopped_by is not None:
        print(escape_lines(format_error(str(stopped_by))), file=sys.stderr)
    without_anomaly = stopped_by.exit_code if stopped_by is not None else 0 if is_decided else EXIT_UNKNOWN
    return code or (1 if loop.corpus.group_by_anomaly() else without_anomaly)


def _prepare_search(plan_options: Mapping[str, Any], options: SearchOptions) -> SearchSettings:
    """Return the settings of the search. For an attached cluster, this makes the checks of `run` and asks for consent."""
    plan, series = _build_plan(plan_options, options), None
    is_from_plan = is_plan_file(str(plan_options.get("target")))
    # The options -w and --consistency are meant for one workload.
    takes_turns = not (is_from_plan or plan.workload or plan.workload_options or plan.consistency)
    jobs, confirmed, capacity = options.jobs or 1, False, None
    allowed = read_allowed_faults(options.allow_faults, plan)
    request = Request(
        plan, frozenset(options.explicit), is_stored=is_from_plan, is_series=True, confirmed=options.yes, allow_faults=allowed
    )
    if plan.compose_files:
        plan, jobs, confirmed, capacity = open_copy_series(request, options.jobs, options.scheduler)
    elif plan.attach:
        plan, series = open_attached_series(request, jobs, options.scheduler)
    else:
        with open_system(request) as facts:
            decision = decide(request, facts)
        obtain_consent(decision)
        plan = decision.make_plan()
    folder = Path(plan.store) / f"search-{options.name or _name_search(plan)}"
    setup = set_up(_keep_derived_settings(request, plan, folder))
    if series is not None:
        announce_series(setup)
        setup = confirm_named_faults(setup, options.yes)
    plan = setup.plan
    has_episodes = bool(setup.schedule(setup.nodes or node_names(plan.nodes)).episodes)
    has_stored_limit = is_from_plan and not request.plan.failure  # that of an assessment's row fits only its one fault
    fits_time_limit = has_episodes and not has_stored_limit and "time_limit" not in options.explicit
    if fits_time_limit:
        plan = msgspec.structs.replace(plan, time_limit=fit_time_limit(setup.failover_s))
    other_workloads = list_other_workloads(plan) if takes_turns else ()
    return SearchSettings(plan, folder, jobs, options.random, other_workloads, series, capacity, confirmed, fits_time_limit)


def _keep_derived_settings(request: Request, plan: Plan, folder: Path) -> Plan:
    """Return the plan with the values that a resumed search began with, where they are not the user's."""
    if not (folder / "plan.toml").is_file():
        return plan
    stored = read_plan(folder / "plan.toml")
    if plan.is_borrowed:  # earlier releases did not count a running system's nodes
        plan = msgspec.structs.replace(plan, nodes=stored.nodes)
    failover_s, stored_s = plan.target_options.get("T"), stored.target_options.get("T")
    if "T" in request.plan.target_options or failover_s == stored_s:
        return plan
    measured_s = load_failover_time(load_target_class(plan.target).name, plan.cluster, request.plan.target_options)
    if plan.attach and failover_s != measured_s:  # the system's settings have changed
        return plan
    print_notices(["note: the search goes on with the failover time that it began with"])
    options = {name: value for name, value in plan.target_options.items() if name != "T"}
    if stored_s is not None:
        options["T"] = stored_s
    return msgspec.structs.replace(plan, target_options=options)


def _name_search(plan: Plan) -> str:
    """Return the name of the target, followed by that of the project or namespace if the search attaches to one, or of a copy's folder."""
    target = Path(plan.target.partition(".py")[0]).name.removesuffix(".toml")
    place = f"{Path(plan.compose_files[0]).parent.name}-copy" if plan.compose_files else plan.compose or plan.namespace
    project = re.sub(r"[^\w.-]", "-", place)
    return f"{target}-{project}" if project else target


def _search_and_shrink(loop: SearchLoop, options: SearchOptions, limit_s: float) -> None:
    """Search until the time is up. Spend the last part of the time on shrinking, while there is something to shrink."""
    corpus, search, deadline = loop.corpus, loop.search, time.monotonic() + limit_s

    def should_stop() -> bool:
        return options.stop and bool(corpus.group_by_anomaly())

    def should_shrink() -> bool:
        due = should_stop() or time.monotonic() >= deadline - limit_s * SHRINK_TIME_SHARE
        return options.shrink and not options.random and due and bool(find_pending_shrinks(corpus, search.folder))

    while time.monotonic() < deadline:
        loop.run(deadline, lambda: should_stop() or should_shrink())
        if should_shrink():
            shrink_all(corpus, search, deadline, _print_line)
        if should_stop():
            return


@contextlib.contextmanager
def _lock_folder(folder: Path) -> Iterator[None]:
    """Lock the search folder. Raise UsageError if another search holds the lock."""
    with (folder / "plan.toml").open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise UsageError(f"another search is running in {folder}", way_out="give this search another name with --name NAME") from error
        yield


def _print_line(line: str) -> None:
    print(line, flush=True)


def _build_plan(plan_options: Mapping[str, Any], options: SearchOptions) -> Plan:
    """Return the plan that all runs share, built from the options or read from a file."""
    target = str(plan_options["target"])
    if is_plan_file(target):
        replay = Replay(Path(target))
        plan = replay.plan
        plan.schedule, plan.nemesis = "", plan.nemesis or ["default"]
        plan.set_up = plan_options.get("set_up") or plan.set_up  # another machine cannot open the stored one
        apply_options(plan, plan_options, only=set(LIMITS).intersection(options.explicit))
        replay.confirm(options.allow_code)
    else:
        plan = Plan(target)
        apply_options(plan, plan_options, only=plan_options.keys() - NOT_FOR_RUNS)
        plan.nemesis = plan.nemesis or ["default"]
        separate_exclusions(plan)
        locate_files(plan)
    if is_system_file(target):
        check_origin(target, options.allow_code)
        apply_file_defaults(plan, options.explicit)
    plan = seal_client_arguments(plan)
    plan.healthy, plan.seed, plan.store = 2.0, int(plan_options["seed"]), str(plan_options["store"])
    if plan.urls:
        hint = "use `splitbrain shrink` on a failing run, or search a copy that it starts with --cluster local or docker"
        raise UsageError("a search makes hundreds of runs, so it does not take a run by URL", way_out=hint)
    validate_plan(plan)
    settle_project_files(plan, "search")
    return plan.after_change()  # a search has its own schedules, none of which applies an override


def _store_search_plan(plan: Plan, folder: Path) -> Plan:
    """Store the plan of a new search, and return the plan to go on with. Raise UsageError if a search with this name has another."""
    path = folder / "plan.toml"
    if path.is_file():
        stored = read_plan(path)
        if "appends" not in stored.workload_options and plan.load_style == "extended":  # it goes on with the load that it began with
            plan = msgspec.structs.replace(plan, workload_options={k: v for k, v in plan.workload_options.items() if k != "appends"})
        # An earlier release may have stored the plan before the target had these defaults.
        target, without_options = make_target(plan), msgspec.structs.replace(plan, workload_options={})
        implied = choose_default_options(without_options, target, load_workload_class(plan, target), None)
        stored.workload_options = {name: implied[name] for name in plan.workload_options if name in implied} | stored.workload_options
        if stored.allowed_faults == sorted(stored.nemesis):  # an earlier release stored the harmless faults in place of `default`
            stored.nemesis = plan.nemesis
        # A search of an earlier release continues as it began.
        plan = msgspec.structs.replace(plan, frequent_snapshots=stored.frequent_snapshots, crash_places=stored.crash_places)
        plan = msgspec.structs.replace(plan, load_style=stored.load_style)  # a search goes on with the load that it began with
        if stored.copy_source.set_up in (given := plan.copy_source.set_up, mask_command(given)):  # an earlier release did not seal it
            stored.set_up = plan.set_up
        if plan.attach:  # the clients are fitted to the connections that are free now
            stored.concurrency = plan.concurrency
        compared = (name for name in STORED_FIELDS if name not in CHANGEABLE_FIELDS)
        if changed := [name for name in compared if mask_option(getattr(stored, name)) != mask_option(getattr(plan, name))]:
            message = f"{folder} holds a search with different settings: {changed[0].replace('_', '-')} is {getattr(stored, changed[0])!r}"
            raise UsageError(message, way_out="give this search another name with --name NAME")
        return plan
    with report_write_errors(folder.parent, "nothing was run"):
        create_in_store(folder)
        (folder / "runs").mkdir(exist_ok=True)
        store_plan(plan, path)
    return plan


def _print_run(run: SearchRun, new: list[str], names_workload: bool = False) -> None:
    verdict = f"  INVALID: {', '.join(run.findings)}" if run.valid is False else "" if run.valid is True else "  unknown"
    example = max(new, key=lambda feature: re.search(r" [A-Za-z]{2}.*:", feature) is not None, default="")  # one with words, if any
    news = f"{format_count(len(new), 'new behaviour')}, such as {describe_feature(example)}" if new else "nothing new"
    if run.valid is None:
        news, verdict = "no verdict: " + run.reason.partition("\nhint: ")[0], ""
    how = f"{run.workload}, {run.how}" if names_workload and run.workload else run.how
    print(escape_line(f"{run.at_s:7.0f} s  run {run.number} ({how}): {news}{verdict}"), flush=True)


def _print_summary(loop: SearchLoop, earlier: int, is_decided: bool) -> None:
    """Print how many behaviours were seen, whether that number still grows, what was left out, and each anomaly with its schedule.

    `earlier` runs were made by earlier commands, and `is_decided` says whether one of the others had a verdict.
    """
    corpus, folder = loop.corpus, loop.search.folder
    if not corpus.runs:
        print("no run has finished yet")
        return
    total_s = max(0.1, *(run.at_s for run in corpus.runs))
    new_by_quarter = [0] * QUARTERS
    for run in corpus.runs:
        new_by_quarter[min(QUARTERS - 1, int(run.at_s / total_s * QUARTERS))] += run.new
    took = f"{total_s:.0f} s" if total_s < 120 else f"{total_s / 60:.0f} min"
    outlook = f"; {corpus.novelty_rate:.1%} of the next run's behaviours are expected to be new" if is_decided else ""
    print(
        f"\n{format_count(len(corpus.runs), 'run')} in {took}, {format_count(len(corpus.seen), 'behaviour')}: "
        f"{', '.join(map(str, new_by_quarter))} new in each quarter of the time{outlook}"
    )
    if undecided := corpus.list_undecided():
        print(describe_undecided(undecided, len(corpus.runs)))
    if earlier and not is_decided:
        print(f"since resuming, {describe_undecided(corpus.list_undecided(earlier), len(corpus.runs) - earlier) or 'no run has finished'}")
    for line in describe_coverage(loop):
        print(escape_line(line))
    for kind, runs in sorted(corpus.group_by_anomaly().items(), key=lambda each: -len(each[1])):
        first = runs[0]
        which = (
            escape_line(f"run {first.number}, workload {first.workload}")
            if len(loop.workloads) > 1 and first.workload
            else f"run {first.number}"
        )
        print(f"\n{kind} in {len(runs)} of {format_count(len(corpus.runs), 'run')}, first after {first.at_s:.0f} s ({which})")
        if kind in first.crashes:
            print(f"  crash   {escape_line(first.crashes[kind])}")
        if first.run:
            print(f"  details splitbrain explain {folder}/runs/{first.run}")
            if (schedule := folder / "runs" / first.run / SOURCE_FILE).is_file():
                print(f"  again   splitbrain run {schedule.parent} --schedule {schedule}")
        _print_shrunk(folder, kind)
    if not corpus.group_by_anomaly():
        scope = f" in the {format_count(len(corpus.runs) - len(undecided), 'run')} with a verdict" if undecided else ""
        print(f"no anomaly was found{scope}" if is_decided else "UNKNOWN  without a verdict, the search shows nothing about the system")


def _print_shrunk(folder: Path, kind: str) -> None:
    """Print the result of shrinking for one type of anomaly."""
    (plan, schedule), row = get_case_paths(folder, kind), read_shrink_progress(folder).get(kind)
    if row is not None and row.undecided:
        print(f"  repeats {row.undecided}")
    if not schedule.is_file():
        if row is None or not row.finished or not row.tried:
            print("  faults  not shrunk; `splitbrain shrink` does that for the run above")
        else:
            print(f"  occurs  in none of {format_count(row.tried, 'run')} with the faults of run {row.run}; it depends on timing")
        return
    case = read_written_case(Plan(""), schedule)
    separator = "\n          " if case.is_relative else "; "  # relative lines are long
    print(f"  faults  {separator.join(map(escape_line, list_case_faults(case))) or 'no fault'}")
    if row is not None:
        print(f"  occurs  in {Rate(row.shown, row.tried)}{'' if row.finished else '; a longer search may shrink it further'}")
    print(f"  replay  splitbrain run {plan if plan.is_file() else f'{folder}/plan.toml --schedule {schedule}'}")
