"""`splitbrain shrink RUN`: finds the shortest schedule and the lightest load that still reproduce a run's anomaly.

A minimal case is easier to report, understand and fix. `shrink_run.py` does the search. The result is a plan and a schedule in the run's
folder.
"""

from __future__ import annotations

import sys
import time
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from splitbrain.harness.cli.commands.url_commands import split_urls
from splitbrain.harness.cli.options import parse_duration_option
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.cli.stored_verdict import choose_history_run, read_results, require_history
from splitbrain.harness.clusters.survey.admission import CONSENT_HINT, NOTHING_WRITTEN, is_agreed, print_notices
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_UNKNOWN, SplitbrainError, UsageError
from splitbrain.harness.core.nemesis.fault_gate import format_warnings
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.experiments.attached_series import AttachedSeries
from splitbrain.harness.experiments.batch import forward_signals
from splitbrain.harness.experiments.copy_series import open_copy_series
from splitbrain.harness.experiments.crash_names import name_crashes
from splitbrain.harness.experiments.recorded_lines import drop_unused_names
from splitbrain.harness.experiments.reductions import ShrinkCase, Variant, describe_case, list_case_faults, read_node_roles, simplify_line
from splitbrain.harness.experiments.relative_cases import list_relative_cases
from splitbrain.harness.experiments.series_admission import open_attached_series
from splitbrain.harness.experiments.shrink_run import Reproduction, RunShrinker, write_case
from splitbrain.harness.report.crashes import CRASH
from splitbrain.harness.report.statements import format_sql
from splitbrain.harness.run.preflight.url_runs import admit_series
from splitbrain.harness.run.preparation.fault_consent import read_allowed_faults
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.named_faults import list_named_faults
from splitbrain.harness.store.plan import Plan, check_attach
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.runs import find_stored_run, report_write_errors
from splitbrain.harness.store.toml_file import load_toml

BASELINE_RUNS = 3  # runs that measure how often the original reproduces the anomaly
RESUME = "the same command resumes"


class ShrinkOptions(NamedTuple):
    """The options of `shrink`."""

    anomaly: str
    for_: str
    jobs: int
    store: str
    allow_code: bool = False
    urls: Sequence[str] = ()
    yes: bool = False
    scheduler: str = ""
    set_up: str = ""
    allow_faults: Sequence[str] = ()


def shrink_command(run: str, options: ShrinkOptions) -> int:
    """Shrink the run and write the result into its folder.

    Return 0, 1 if the anomaly could not be reproduced, or 2 if the repeats had no verdict or the time was up before they showed it.
    """
    if options.jobs < 1:
        raise UsageError(f"--jobs {options.jobs} is not a number of runs", way_out="use --jobs 1 or more")
    limit_s = parse_duration_option(options.for_)
    run, urls = split_urls(run, options.urls)
    named = find_stored_run(Path(options.store), run or "latest")
    output = named / "shrunk"
    folder = choose_history_run(named, options.anomaly)
    require_history(folder, "fault schedule to shrink")
    case, anomaly = _read_test_case(folder, options.allow_code, urls), _choose_anomaly(folder, options.anomaly)
    schedule = case.plan.schedule
    case = case._replace(plan=replace(case.plan, schedule="", round_limit=0.0))  # each case brings its own, and its time limit
    if options.set_up:  # another machine cannot open the stored one
        case = case._replace(plan=replace(case.plan, set_up=options.set_up))
        check_attach(case.plan)
    if by_url := bool(case.plan.urls):
        _admit_urls(case.plan, folder, options._replace(urls=urls))
    attached = None
    if case.plan.is_borrowed and not by_url:
        case, attached = _admit_attached(case, folder, options)
    if attached is not None and case.lines:
        case = _drop_withheld_lines(case, attached)
        if not case.lines:
            print(f"UNKNOWN  whether {anomaly} can be reproduced: each of the run's faults was left out to protect the running system")
            return EXIT_UNKNOWN
    confirmed_by_user = by_url or options.yes
    if case.plan.compose_files:
        copies = open_copy_series(_make_request(case.plan, options), options.jobs, options.scheduler)
        case, confirmed_by_user = case._replace(plan=copies.plan), copies.confirmed
    until = time.monotonic() + limit_s
    shrinker = RunShrinker(anomaly, Path(options.store), options.jobs, until, _print_step, confirmed_by_user, attached)
    print(f"{anomaly} in {folder.name}: {describe_case(case)}", flush=True)
    with report_write_errors(folder, "nothing was run"):
        _remove_link(output)
    if earlier := shrinker.resume(output / "attempts.json"):
        _print_step(f"resuming after {format_count(earlier, 'run')}")
    url_words = " URL" * len(urls) if list(case.plan.attach.urls) != case.plan.urls else ""
    try:
        with forward_signals():
            start = shrinker.find_relative_case(_list_candidates(case.plan, schedule, folder, shrinker))
            if start is not None:  # that is most of the answer, so the user need not wait for the rest
                _print_step(f"to replay that already: splitbrain run {_write_result(start, output, attached)}{url_words}")
            else:
                baseline = shrinker.measure_baseline(case, BASELINE_RUNS)
                _print_step(f"original run: {baseline if baseline.rate.tried else 'out of time'}")
                if not baseline.rate.shown:
                    return _report_not_reproduced(shrinker, baseline, folder)
            shrunk, confirmed = shrinker.confirm(shrinker.minimize(start or case, make_target(case.plan).min_nodes))
    except KeyboardInterrupt:
        print(f"interrupted; {RESUME}", file=sys.stderr)
        return EXIT_INTERRUPTED
    is_decided = confirmed.is_decided or not confirmed.rate.tried
    shrinker.finish(is_decided)
    plan_path = _write_result(shrunk, output, attached)
    _print_result(case, shrunk, confirmed, shrinker, is_decided)
    print(f"replay  splitbrain run {plan_path}{url_words}")
    return 0 if is_decided else EXIT_UNKNOWN


def _print_step(line: str) -> None:
    print(f"  {escape_line(line)}", flush=True)


def _list_candidates(plan: Plan, schedule: str, folder: Path, shrinker: RunShrinker) -> list[Variant]:
    """Return the relative cases to try first. `schedule` is the one that the run was given."""
    results = read_results(folder)
    if results is None:
        return []
    return list_relative_cases(plan, schedule, folder, results, shrinker.anomaly)


def _print_result(case: ShrinkCase, shrunk: ShrinkCase, confirmed: Reproduction, shrinker: RunShrinker, is_decided: bool) -> None:
    print(f"\nbefore  {describe_case(case)}\nafter   {describe_case(shrunk)}")
    if not shrunk.all_lines and case.lines:
        print("        no fault is needed")
    for text in [*list_case_faults(shrunk), *format_sql(confirmed.sql)]:
        print(f"        {escape_line(text)}")
    if confirmed.is_decided:
        print(f"occurs  {confirmed}; in at least {confirmed.rate.lower_bound:.0%} of runs, with 95 % confidence")
    else:
        why = f"{format_count(confirmed.rate.tried, 'new run')} had no verdict" if confirmed.rate.tried else "no time was left for new runs"
        print(f"occurs  {shrinker.best_rate} while shrinking; not confirmed, since {why}")
    unfinished = "; the time was up before everything was tried" if shrinker.is_out_of_time else ""
    print(f"took    {format_count(shrinker.runs, 'run')}{unfinished}")
    if undecided := shrinker.describe_undecided():
        print(f"        {undecided}")
    if unfinished or not is_decided:
        print(f"        {RESUME}")


def _report_not_reproduced(shrinker: RunShrinker, baseline: Reproduction, folder: Path) -> int:
    """Say why there is nothing to shrink, and return the exit code."""
    has_no_verdict = bool(baseline.rate.tried) and not baseline.is_decided  # relative cases may have used up the time
    shrinker.finish(not has_no_verdict)
    if has_no_verdict:
        print(f"\nUNKNOWN  whether {shrinker.anomaly} can be reproduced")
    elif shrinker.is_out_of_time:
        print(f"\nUNKNOWN  the time was up before {shrinker.anomaly} was reproduced; {RESUME}")
    else:
        print(f"\n{shrinker.anomaly} was not reproduced. It may depend on timing: repeat `splitbrain run {folder}/plan.toml` a few times.")
    if undecided := shrinker.describe_undecided():
        print(undecided)
    return 1 if baseline.is_decided and not shrinker.is_out_of_time else EXIT_UNKNOWN


def _make_request(plan: Plan, options: ShrinkOptions) -> Request:
    allowed = read_allowed_faults(options.allow_faults, plan)
    return Request(plan, is_stored=True, is_series=True, confirmed=options.yes, allow_faults=allowed)


def _admit_attached(case: ShrinkCase, folder: Path, options: ShrinkOptions) -> tuple[ShrinkCase, AttachedSeries]:
    """Return the case with its decided plan, and the guard for its repeats. Raise SplitbrainError unless its faults may be repeated."""
    # Only the faults that the run injected count as named. Its original schedule may have others.
    recorded = folder / "schedule.toml"
    named = list_named_faults(load_toml(recorded), recorded) if case.lines else set()
    without_faults = replace(case.plan, nemesis=[], chosen_faults=[])  # the recorded lines replace them
    repeated = [line["fault"] for line in case.lines]
    plan, attached = open_attached_series(_make_request(without_faults, options), options.jobs, options.scheduler, named, repeated)
    # Asking for a fault once is no consent to dozens of them, and the data may be newer than the run.
    harmful = attached.judge(plan, attached.state).dangerous
    print_notices(f"warning: {text}" for text in format_warnings(harmful))
    if harmful and not options.yes and not is_agreed("Repeat these faults many times?"):
        raise UsageError(
            f"shrinking would repeat {', '.join(harmful)} many times, and this was not confirmed", NOTHING_WRITTEN, CONSENT_HINT
        )
    return case._replace(plan=plan), attached


def _drop_withheld_lines(case: ShrinkCase, attached: AttachedSeries) -> ShrinkCase:
    """Return the case without the faults that the gate withholds, and name those."""
    clearance = attached.judge(case.plan, attached.state)
    withheld = clearance.withheld
    if dropped := {line["fault"]: clearance.explain_refusal(line["fault"]) for line in case.lines if line["fault"] in withheld}:
        print(escape_line(f"left out: {format_exclusions(dropped.items())}"), flush=True)
    return case.with_changes([line for line in case.lines if line["fault"] not in withheld])


def _admit_urls(plan: Plan, folder: Path, options: ShrinkOptions) -> None:
    """Raise SplitbrainError unless the run may be repeated on its servers."""
    if options.jobs > 1 or options.scheduler:
        message = "a run by URL is repeated on this machine, one run at a time, so that its caps hold"
        raise UsageError(message, way_out=f"leave out {'--scheduler' if options.scheduler else '--jobs'}")
    try:
        admit_series(plan, make_target(plan), options.for_, options.yes)
    except SplitbrainError as error:
        if not options.urls and "--yes" not in error.way_out:
            error.way_out = f"{error.way_out.rstrip('.')}; if the URL had credentials, give it again: splitbrain shrink {folder} URL"
        raise


def _read_test_case(folder: Path, allow_code: bool = False, urls: Sequence[str] = ()) -> ShrinkCase:
    """Return the run's plan with the faults that were actually injected. Any `urls` replace the stored ones.

    Raise UsageError if the run replays a spec, runs commands, or has an invalid recorded schedule.
    """
    replay = Replay(folder / "plan.toml", of_run=True)
    plan = replay.plan
    if plan.steps:
        raise UsageError(f"{folder} replays a spec's counterexample, which is already minimal", way_out="name a run with faults or load")
    if urls and len(urls) != len(plan.urls):
        hint = "give the run's URLs in the same order" if plan.urls else "leave out the URL"
        raise UsageError(f"{folder} was run with {format_count(len(plan.urls), 'URL')}, not {len(urls)}", way_out=hint)
    if plan.urls:
        plan.urls, plan.keep_data = list(urls or plan.urls), False  # each of the many runs would keep its data
    lines = _read_lines(folder / "schedule.toml")
    if any(line["fault"] == "command" for line in lines):
        message = f"{folder} ran commands from its schedule, and shrinking would repeat them many times"
        raise UsageError(message, way_out=f"read {folder}/schedule.toml, and shorten it by hand")
    schedule, plan.schedule = plan.schedule, ""  # its commands are never run, so they need no consent
    replay.confirm(allow_code, lines_from=str(folder / "schedule.toml"))
    plan.schedule = schedule
    nodes = list(read_node_roles(read_events(folder / "events.jsonl")))
    return ShrinkCase(plan, [simplify_line(line, nodes) for line in lines])


def _read_lines(path: Path) -> list[dict[str, Any]]:
    try:
        lines = load_toml(path).get("line", []) if path.is_file() else []
    except (OSError, tomllib.TOMLDecodeError) as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="name another run") from error
    if not isinstance(lines, list) or not all(isinstance(line, dict) and "fault" in line for line in lines):
        raise UsageError(f"{path} is not a recorded schedule", way_out="name another run")
    return drop_unused_names(lines)


def _choose_anomaly(folder: Path, requested: str) -> str:
    """Return the requested anomaly type, or the run's worst. Raise UsageError if the run does not have it."""
    results = read_results(folder)
    if results is None or results.valid is not False:
        raise UsageError(f"{folder} is not an invalid run", way_out="`splitbrain list runs` shows each run's verdict")
    crashes = list(name_crashes(msgspec.to_builtins(results)))
    if requested and requested not in (*results.counts, *crashes):
        raise UsageError(f"{folder} has no anomaly {requested}", way_out=f"--anomaly {' or '.join([*results.broken, *crashes])}")
    if not requested and results.broken[0] == CRASH and crashes:  # otherwise a simpler crash could take its place
        return crashes[0]
    return requested or results.broken[0]


def _remove_link(folder: Path) -> None:
    if folder.is_symlink():  # it may lead out of the run's folder
        folder.unlink()


def _write_result(shrunk: ShrinkCase, folder: Path, attached: AttachedSeries | None = None) -> Path:
    with report_write_errors(folder.parent, "the result is shown above"):
        _remove_link(folder)
        folder.mkdir(exist_ok=True)
        write_case(shrunk, folder / "plan.toml", folder / "schedule.toml", attached)
    return folder / "plan.toml"
