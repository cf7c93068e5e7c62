"""`splitbrain run RUN --repeat N`: repeats a stored invalid run, and says how often its anomaly appears and whether it is fixed.

The repeats are stored inside the run's folder, so that `latest` still names the run when the command is given again.
"""

from __future__ import annotations

import shlex
import sys
import textwrap
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.cli.commands.scenario_command import build_trial_repeat
from splitbrain.harness.cli.stored_verdict import read_results
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_UNKNOWN, EXIT_USAGE, SplitbrainError, UsageError, format_error
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.util.formatting import escape_line, escape_lines, format_count
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.experiments.fix_check import MAX_RUNS, FixVerdict, Series, Symptom, append_series, decide_fixed, read_series
from splitbrain.harness.experiments.single_run import RunEnd, complete_run, run_plan
from splitbrain.harness.report.broken_containers import describe_broken_containers
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.store.assessment import find_leading_part
from splitbrain.harness.store.kinds import SCENARIO_RUN, identify_run, is_stored_run
from splitbrain.harness.store.plan import Plan, locate_files, read_plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import report_write_errors

PrepareRun = Callable[[Mapping[str, Any], set[str], ExitStack], tuple[Decision, bool]]
REFUSED_OPTIONS = ("keep", "junit", "trial", "isolation_table", "accept", "jobs")
# The fields of a plan that decide how likely a run is to show an anomaly. A seed does not: it only picks among equally good runs.
TEST_FIELDS = ["workload", "nemesis", "interval", "time_limit", "nodes", "cluster", "rate", "concurrency", "op_timeout", "healthy"]
TEST_FIELDS += ["final_wait", "consistency", "stop_on_anomaly", "max_connections", "max_traffic", "via"]
TEST_FIELDS += ["max_outage", "max_latency", "max_loss"]
WORDS = {True: "VALID", False: "INVALID", "unknown": "UNKNOWN"}
WIDTH = 100


def repeat_command(options: Mapping[str, Any], explicit: set[str], prepare_run: PrepareRun, resources: ExitStack) -> int:
    """Repeat the run. Return 0 if a fix is believable, 1 if a repeat was invalid, and 2 if it is too early to tell."""
    folder, results = _read_original(options, explicit)
    symptom, interrupted = Symptom.of(results), False
    plan, series, repeat = _prepare(folder, results, options, explicit, prepare_run, resources)
    if "store" not in explicit:
        plan = msgspec.structs.replace(plan, store=str(folder / "repeats"))
        if (folder / "repeats").is_symlink():  # it may lead out of the run's folder
            raise UsageError(f"{plan.store} is a symbolic link", way_out="name another folder for the repeats: --store DIR")
    undecided: list[Undecided] = []
    for number in range(1, options["repeat"] + 1):
        try:
            end = repeat(number, plan.store)
        except SplitbrainError as error:
            if number == 1:
                raise
            message = f"run {number} of {options['repeat']} was refused, so only the earlier ones count: {error}"
            print(escape_lines(format_error(message)), file=sys.stderr, flush=True)
            break
        if end.exit_code == EXIT_USAGE and number == 1:  # the error was printed, and it would only be repeated
            return EXIT_USAGE
        if interrupted := end.exit_code == EXIT_INTERRUPTED:
            break
        outcome = _count(end, symptom, series, undecided)
        if not options["quiet"] and not options["json"]:
            print(escape_line(f"run {number} of {options['repeat']} ({end.folder.name}): {outcome}"), file=sys.stderr, flush=True)
        if plan.is_borrowed and end.results is not None and end.results.broken_containers:
            print(escape_line(f"no further run is made: {describe_broken_containers(end.results)}"), file=sys.stderr, flush=True)
            break
    verdict = decide_fixed(symptom, read_series(folder, lambda line: print(escape_line(line), file=sys.stderr)), series)
    verdict.undecided = describe_undecided(undecided, series.rate.tried + series.other + series.unknown)
    print(msgspec.json.encode(verdict).decode() if options["json"] else escape_lines(_format(verdict, folder, plan)), flush=True)
    with report_write_errors(folder, "the result is shown above, but later repeats cannot build on it"):
        append_series(folder, series)
    return EXIT_INTERRUPTED if interrupted else EXIT_UNKNOWN if verdict.valid == "unknown" else int(not verdict.valid)


def _prepare(
    folder: Path, results: Results, options: Mapping[str, Any], explicit: set[str], prepare_run: PrepareRun, resources: ExitStack
) -> tuple[Plan, Series, Callable[[int, str], RunEnd]]:
    """Return the plan of the repeats, their empty series, and the function that makes the repeat with a given number in a given store."""
    if identify_run(folder) is SCENARIO_RUN:
        plan, make_run = build_trial_repeat(folder, results, options, explicit)

        def repeat_trial(_number: int, store: str) -> RunEnd:
            with provide_copy(msgspec.structs.replace(plan, store=store), is_application=True) as attached:
                return complete_run(make_run(attached))

        return plan, Series(), repeat_trial
    replay_options = {**options, "target": str(folder)}
    first, allow_commands = prepare_run(replay_options, explicit, resources)
    plan = first.make_plan()
    series = _describe_changes(plan, folder, explicit)

    def repeat(number: int, store: str) -> RunEnd:
        decision = first
        if number > 1 and plan.compose_files:
            resources.close()  # removes the previous copy
            decision, _ = prepare_run(replay_options, explicit, resources)
        fresh = msgspec.structs.replace(decision.make_plan(), store=store)
        if number > 1 and plan.is_borrowed:  # it may have got data meanwhile
            fresh = msgspec.structs.replace(fresh, admission=msgspec.structs.replace(fresh.admission, inspected=False))
        return run_plan(fresh, True, allow_commands, bool(options["yes"]) or number > 1, decision, resources.close)

    return plan, series, repeat


def _read_original(options: Mapping[str, Any], explicit: set[str]) -> tuple[Path, Results]:
    """Return the run to repeat: the one named, or that of its first finding. Raise UsageError if the options name no invalid run."""
    if not 1 <= options["repeat"] <= MAX_RUNS:
        raise UsageError(f"--repeat {options['repeat']} is not a number of runs", way_out=f"give a number from 1 to {MAX_RUNS}")
    if refused := [name for name in REFUSED_OPTIONS if name in explicit]:
        raise UsageError(f"--repeat and --{refused[0].replace('_', '-')} cannot be combined", way_out="remove one of them")
    folder = Path(str(options["target"]))
    if not options["target"] or not is_stored_run(folder):
        hint = "run the test until it is invalid, then: splitbrain run store/latest --repeat 10"
        raise UsageError("--repeat needs the folder of a stored run", way_out=hint)
    folder = folder.parent / folder.readlink() if folder.is_symlink() else folder
    folder = find_leading_part(folder)
    results = read_results(folder)
    if results is not None and (runs := make_report(results).list_finding_runs()):
        folder, results = runs[0], read_results(runs[0])
    if results is None or results.valid is not False or not results.broken:
        hint = "`splitbrain list runs` shows each run's verdict"
        raise UsageError(f"{folder} is not an invalid run, so it has no anomaly to count", way_out=hint)
    return folder, results


def _describe_changes(plan: Plan, folder: Path, explicit: set[str]) -> Series:
    """Return an empty series that lists how the plan differs from the stored one."""
    stored = read_plan(folder / "plan.toml", of_run=True)
    locate_files(stored, folder)

    def list_options(flag: str, given: Mapping[str, Any], old: Mapping[str, Any]) -> list[str]:
        changed = sorted(name for name, value in given.items() if name not in old or old[name] != value)
        return [f"{flag} {shlex.quote(f'{name}={_format_value(mask_option(given[name]))}')}" for name in changed]

    changed_fields = [name for name in TEST_FIELDS if name in explicit and getattr(plan, name) != getattr(stored, name)]
    changed_fields += [name for name in ("nemesis", "schedule") if name in explicit and name not in changed_fields]  # not the recorded ones
    test = [f"--{name.replace('_', '-')} {_format_value(getattr(plan, name))}".removesuffix(" true") for name in changed_fields]
    of_load = {name for name, option in load_target_class(plan.target).options.items() if option.is_load}
    system = list_options("-o", {name: value for name, value in plan.target_options.items() if name not in of_load}, stored.target_options)
    test += list_options("-o", {name: value for name, value in plan.target_options.items() if name in of_load}, stored.target_options)
    return Series(system, [*test, *list_options("-w", plan.workload_options, stored.workload_options)])


def _format_value(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else ",".join(map(str, value)) if isinstance(value, list) else str(value)


def _count(end: RunEnd, symptom: Symptom, series: Series, undecided: list[Undecided]) -> str:
    """Add a run to the series, and to `undecided` if it has no verdict. Describe its outcome."""
    results = end.results
    if results is not None and symptom.appears_in(results):
        series.shown += 1
        return str(symptom)
    if results is not None and results.valid is False:
        series.other += 1
        return f"another anomaly: {', '.join(results.broken)}"
    missing = _list_refused_faults(results) if results is not None else []
    if results is not None and results.valid is True and not missing:
        series.clean += 1
        return "clean"
    series.unknown += 1
    reason = results.reason if results is not None else end.error.splitlines()[0] if end.error else "it has no verdict"
    if missing:
        reason = f"{', '.join(missing)} of the original run had to be left out, to protect the running system"
    undecided.append(Undecided(reason, str(end.folder)))
    return f"unknown: {reason}"


def _list_refused_faults(results: Results) -> list[str]:
    """Return the faults whose lines were skipped to protect data. Without them, a clean repeat shows no fix."""
    return [kind for kind, facts in (results.coverage.get("faults") or {}).items() if facts.get("withheld") and facts["asked"]]


def _format(verdict: FixVerdict, folder: Path, plan: Plan) -> str:
    series = verdict.series
    changes = " ".join([*series.system_changes, *series.test_changes])
    lines = [f"{WORDS[verdict.valid]}  {verdict.anomaly} in {series.rate}{f' with {changes}' if changes else ''}"]
    lines += textwrap.wrap(verdict.summary, WIDTH, initial_indent="  ", subsequent_indent="  ")
    left_out = {"without a verdict": series.unknown, "with another anomaly": series.other}
    lines += [f"  not counted: {format_count(count, 'run')} {why}" for why, count in left_out.items() if count]
    lines += [f"  {verdict.undecided}"] if verdict.undecided else []
    command = f"splitbrain run {shlex.quote(str(folder))}"
    if plan.crash and series.unknown and not series.rate.tried and not series.other:
        sweep = ["splitbrain search", shlex.quote(str(folder / "plan.toml")), "--crash-points", *series.system_changes]
        lines.append(f"  if the fix has removed this crash point, sweep again: {' '.join(sweep)}")
    elif verdict.valid == "unknown" and series.clean and verdict.needed is None:
        lines.append(f"  measure it before the fix: {' '.join([command, *series.test_changes])} --repeat {max(10, 2 * series.clean)}")
    elif verdict.valid is not True and verdict.needed is not None:
        same = " ".join([command, *([] if series.shown else series.system_changes), *series.test_changes])
        lines.append(f"  {'after a fix' if series.shown else 'next'}: {same} --repeat {verdict.needed}")
    return "\n".join([*lines, f"  the runs are in {plan.store}"])
