"""`splitbrain run`: builds a plan, executes it, prints the verdict and returns the exit code.

The plan comes from the command line, or from a plan file whose values options can override. `single_run.py` executes it.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from splitbrain.harness.cli.commands.assess_command import prepare_assessment_or_run
from splitbrain.harness.cli.commands.check_command import report_to_ci, write_junit_file
from splitbrain.harness.cli.commands.recording_command import build_recorded_run, is_recording
from splitbrain.harness.cli.commands.scenario_command import build_scenario_run, find_suite
from splitbrain.harness.cli.commands.url_commands import split_urls
from splitbrain.harness.cli.diagnostics.starting_file import write_starting_file
from splitbrain.harness.cli.options import split_list_option
from splitbrain.harness.cli.output_files import JUNIT, check_output_file
from splitbrain.harness.cli.plan_options import (
    plan_from_options,
)
from splitbrain.harness.cli.system_files import is_plan_file, is_system_file, print_expectations
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SplitbrainError, UsageError
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment.playing import Assessment
from splitbrain.harness.experiments.assessment.rehearsal import rehearse_fixes
from splitbrain.harness.experiments.assessment.wishes import refuse_override
from splitbrain.harness.report.assessment.report import AssessmentReport
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.run.preparation.decision import Decision, decide
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.fault_consent import read_allowed_faults
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import list_other_options
from splitbrain.harness.run.preparation.selection import UnknownSystemError
from splitbrain.harness.store.assessment import find_leading_part
from splitbrain.harness.store.kinds import CRASH_SWEEP, identify_run
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results, make_error_results


def run_command(options: Mapping[str, Any], explicit: set[str]) -> int:
    """Build the plan and run it. The arguments are all options by parameter name, and the names of those that the user typed."""
    with ExitStack() as resources:
        return _dispatch_run(options, explicit, resources)


def _dispatch_run(options: Mapping[str, Any], explicit: set[str], resources: ExitStack) -> int:
    """Do the kind of run that the options ask for. A copy that it starts lasts as long as `resources`."""
    run: single_run.Run | Assessment | Decision
    quiet, details = bool(options["quiet"]) or bool(options["json"]), bool(options["details"])
    check_output_file(options["junit"], JUNIT)  # a refused run is reported there too
    try:
        given, options = options, {**options, "target": "URL"}  # a malformed URL must not be reported
        options, explicit = _separate_urls(given, explicit)
        if is_recording(options, explicit):
            run, plan = build_recorded_run(options, explicit, resources), Plan("", compose=options["compose"])
        elif "repeat" in explicit:
            from splitbrain.harness.cli.commands.repeat_command import repeat_command

            return repeat_command(options, explicit, prepare_run, resources)
        elif options.get("isolation_table"):
            from splitbrain.harness.cli.commands.isolation_command import check_table_options, isolation_command

            check_table_options(str(options["target"]), explicit)
            plan = plan_from_options(options, explicit)
            return isolation_command(resources.enter_context(provide_copy(plan)), options)
        elif (suite := find_suite(options, explicit)) is not None:
            run, plan = build_scenario_run(suite, options, explicit, resources), Plan(suite.source)
        else:
            request, commands_allowed = _make_request(options, explicit)
            run = _prepare_or_draft(request, options.get("accept", ""), quiet, resources)
            plan = run.make_plan()
            if is_system_file(request.plan.target):
                print_expectations(request.plan, names_workload=isinstance(run, Decision))
            if "nodes" in explicit and not plan.attach and not plan.urls:
                warn_about_node_count(plan)
    except SplitbrainError as error:
        partial_plan = Plan(
            str(options["target"]), workload=options["workload"], nemesis=split_list_option(options["nemesis"]), compose=options["compose"]
        )
        _report_no_verdict(partial_plan, str(error), options["junit"], bool(options["json"]))
        raise
    html, confirmed = not options.get("no_html"), bool(options.get("yes"))
    if isinstance(run, Decision):
        return run_and_report(
            plan, quiet, bool(options["json"]), commands_allowed, details, options["junit"], html, confirmed, run, resources.close
        )
    if isinstance(run, Assessment):
        return _assess_and_report(run, plan, bool(options["json"]), details, options["junit"], html, resources.close)
    return report_run(partial(single_run.complete_run, run), plan, bool(options["json"]), details, options["junit"], html)


def _prepare_or_draft(request: Request, accept_file: str, quiet: bool, resources: ExitStack) -> Assessment | Decision:
    """Return what the request leads to. If its system is unknown, write a draft of a system file before the run is refused."""
    try:
        return prepare_assessment_or_run(request, accept_file, quiet, resources)
    except UnknownSystemError as refusal:
        raise write_starting_file(refusal, request) from refusal


def _assess_and_report(
    assessment: Assessment, plan: Plan, as_json: bool, details: bool, junit: Path | None, html: bool, discard_copy: Callable[[], None]
) -> int:
    """Print the verdict, and then how its fixes did in their rehearsal. JSON is one document, so that waits for both."""

    def play() -> single_run.RunEnd:
        run_end = assessment.play()
        if as_json and (rehearsed := rehearse_fixes(assessment, discard_copy)) is not None:
            return run_end._replace(results=rehearsed)
        return run_end

    start = time.monotonic()
    exit_code = report_run(play, plan, as_json, details, junit, html)
    if not as_json and (results := rehearse_fixes(assessment, discard_copy)) is not None:
        _report_rehearsal(results, time.monotonic() - start, plan, junit, html)
    return exit_code


def _report_rehearsal(results: Results, seconds: float, plan: Plan, junit: Path | None, html: bool) -> None:
    """Bring up to date all that has reported the verdict, since it may offer a fix that is now withdrawn."""
    from splitbrain.harness.report.github import add_text_to_summary

    if junit is not None and junit.is_file() and not junit.is_symlink():  # /dev/stdout must not get a second document
        write_junit_file([(results, seconds)], junit, plan)
    if html:
        _write_page(Path(results.path))
    text = AssessmentReport(results).format_rehearsal()
    add_text_to_summary(text)
    print(text, flush=True)


def warn_about_node_count(plan: Plan) -> None:
    """Print a warning if the target will not have as many nodes as `--nodes` asks for."""
    from splitbrain.harness.store.resolve import make_target

    target = make_target(plan)
    if (count := len(target.node_names(plan.nodes))) != plan.nodes:
        print(f"warning: --nodes {plan.nodes} is ignored, since {target.name} has {format_count(count, 'node')}", file=sys.stderr)


def _separate_urls(options: Mapping[str, Any], explicit: set[str]) -> tuple[Mapping[str, Any], set[str]]:
    """Move a URL that was given as the target to the other URLs."""
    target, urls = split_urls(str(options["target"]), options.get("urls") or ())
    return {**options, "target": target, "urls": urls}, explicit | {"urls"} if urls else explicit - {"urls"}


def prepare_run(options: Mapping[str, Any], explicit: set[str], resources: ExitStack) -> tuple[Decision, bool]:
    """Return the decision, and whether the commands in its schedule may run. A copy lasts as long as `resources`."""
    request, commands_allowed = _make_request(options, explicit)
    refuse_override(request.plan)
    decision = obtain_consent(decide(request, resources.enter_context(open_system(request))))
    if is_system_file(request.plan.target):
        print_expectations(request.plan)
    return decision, commands_allowed


def _make_request(options: Mapping[str, Any], explicit: set[str]) -> tuple[Request, bool]:
    """Return the request, and whether the commands in its schedule may run."""
    options, explicit = _expand_stored_run(options, explicit)
    target = str(options["target"])
    plan = plan_from_options(options, explicit)
    request = Request(
        plan,
        frozenset(explicit),
        is_stored=is_plan_file(target),
        confirmed=bool(options.get("yes")),
        other_options=tuple(list_other_options(options, explicit)),
        jobs=options.get("jobs"),
        accepts_real_effects=bool(options.get("yes_outside")),
        allow_faults=read_allowed_faults(options.get("allow_faults") or (), plan),
    )
    return request, bool(options["allow_commands"]) or not _is_replay(request.plan, target)


def _expand_stored_run(options: Mapping[str, Any], explicit: set[str]) -> tuple[Mapping[str, Any], set[str]]:
    """Replace a run folder given as the target by that run's plan and, unless other faults are requested, its recorded schedule."""
    folder = Path(str(options["target"]))
    if options["target"] and identify_run(folder) is CRASH_SWEEP:
        hint = "splitbrain search TARGET --crash-points; or add --repeat N, to repeat the crash of its first finding"
        raise UsageError(f"{folder} is {CRASH_SWEEP.title}, which `search` repeats", way_out=hint)
    if not options["target"] or not (folder / "plan.toml").is_file():
        return options, explicit
    folder = find_leading_part(folder)
    schedule = folder / "schedule.toml"  # a run that replays the steps of a spec has none
    # "folder" is not an option. It tells `plan_from_options` that the plan belongs to a stored run.
    options, explicit = {**options, "target": str(folder / "plan.toml")}, explicit | {"folder"}
    if not schedule.is_file() or explicit & {"schedule", "nemesis"}:
        return options, explicit
    return {**options, "schedule": str(schedule)}, explicit | {"schedule"}


def _is_replay(plan: Plan, target: str) -> bool:
    """Return whether the schedule may be someone else's: it came with a plan file or is in a run folder."""
    schedule = Path(plan.schedule)
    in_run_folder = schedule.is_file() and any((schedule.parent / name).is_file() for name in ("plan.toml", "history.jsonl"))
    return is_plan_file(target) or in_run_folder


def run_and_report(
    plan: Plan,
    quiet: bool = False,
    as_json: bool = False,
    allow_commands: bool = True,
    details: bool = False,
    junit: Path | None = None,
    html: bool = True,
    confirmed: bool = False,
    decision: Decision | None = None,
    discard_copy: Callable[[], None] = lambda: None,
) -> int:
    """Run and check a plan, print the verdict, and return the exit code."""
    notices: list[str] = []

    def run() -> single_run.RunEnd:
        run_end = single_run.run_plan(plan, quiet, allow_commands, confirmed, decision, discard_copy)
        if decision is not None and (plan.compose or plan.compose_files):
            notices.extend(_write_fixes(run_end, decision.request))
        return run_end

    exit_code = report_run(run, _name_workload(plan) if junit else plan, as_json, details, junit, html)
    print_notices(notices)
    return exit_code


def _name_workload(plan: Plan) -> Plan:
    """Return the plan with the workload that it will run, which is part of the test's name."""
    from splitbrain.harness.run.planning.setup import settle_workload
    from splitbrain.harness.store.resolve import make_target

    try:
        return settle_workload(plan, make_target(plan))[0]
    except SplitbrainError:  # the run reports it
        return plan


def _write_fixes(run_end: single_run.RunEnd, request: Request) -> list[str]:
    """Write fix.yaml if settings of the servers explain an invalid run. Return the lines that say how to try it."""
    from splitbrain.harness.report.failures import isolate_failure
    from splitbrain.harness.run.overrides.writing import write_override  # it loads Docker's SDK

    lines: list[str] = []
    if run_end.results is None or run_end.results.valid is not False:
        return lines
    with isolate_failure("writing fix.yaml", str(run_end.folder)):
        override = write_override(run_end.folder, request.plan, [run_end.results], request.other_options)
        if override.file:
            lines += [f"in {override.file}: {action}" for action in override.applied]
            lines += [f"not in {override.file}: {action} ({why})" for action, why in override.unapplied.items()]
            lines += [f"caution: {caution}" for caution in override.cautions]
            lines += override.list_step_lines()
            lines.append(f"try the fix: {override.command}")
    return lines


def report_run(
    run: Callable[[], single_run.RunEnd],
    plan: Plan,
    as_json: bool,
    details: bool = False,
    junit: Path | None = None,
    html: bool = True,
    encode: Callable[[Results], bytes] = Results.to_json,
) -> int:
    """Complete a run of any kind, print its verdict, report it to CI, and return the exit code. `plan` names the test for CI."""
    check_output_file(junit, JUNIT)
    start = time.monotonic()
    try:
        run_end = run()
    except SplitbrainError as error:
        _report_no_verdict(plan, str(error), junit, as_json)
        raise
    if run_end.results is not None:
        if as_json:
            sys.stdout.buffer.write(encode(run_end.results) + b"\n")
            sys.stdout.buffer.flush()
        else:
            print(make_report(run_end.results).format_run(details), flush=True)
        report_to_ci([(run_end.results, time.monotonic() - start)], junit, as_json, plan)
        if html:
            _write_page(run_end.folder)
    elif run_end.exit_code != EXIT_INTERRUPTED:
        _report_no_verdict(plan, run_end.error or f"the run ended without a verdict; its log is in {run_end.folder}", junit, as_json)
    return run_end.exit_code


def _report_no_verdict(plan: Plan, why: str, junit: Path | None, as_json: bool) -> None:
    """Report a run without a verdict to CI."""
    report_to_ci([(make_error_results(plan.target or plan.compose_options["--compose"] or plan.namespace, why), 0.0)], junit, as_json, plan)


def _write_page(folder: Path) -> None:
    """Write report.html. This happens after the verdict is printed, and a failure does not change the verdict."""
    from splitbrain.harness.cli.commands.open_command import ensure_report_page
    from splitbrain.harness.report.failures import isolate_failure

    with isolate_failure("writing report.html", str(folder)):
        ensure_report_page(folder)
