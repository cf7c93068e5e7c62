"""`splitbrain look`: detects the systems in a compose project, in pods or on ssh hosts, and prints the command that would test them.

It surveys and decides as `splitbrain run` does (harness/run/preparation), and prints the decision instead of executing it.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Iterator
from copy import deepcopy
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.harness.cli.commands.url_commands import look_at_urls
from splitbrain.harness.cli.diagnostics.draft import write_draft, write_new_file
from splitbrain.harness.cli.diagnostics.probing import probe_possible_faults
from splitbrain.harness.cli.diagnostics.starting_file import format_starting_file
from splitbrain.harness.cli.diagnostics.system_lines import format_system_lines
from splitbrain.harness.cli.system_files import check_origin
from splitbrain.harness.clusters.ssh.hosts import parse_hosts
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.decisions.system_files import has_toml_suffix
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.run.preparation.application import Api, format_application, read_openapi_option
from splitbrain.harness.run.preparation.consent import SYSTEM_FILE_HINT
from splitbrain.harness.run.preparation.facts import PROJECT_HINT, Facts, inspect_selection, open_system
from splitbrain.harness.run.preparation.preview import add_preview
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import (
    format_assessment_command,
    format_draft_command,
    format_named_assessment_command,
    format_run_command,
    list_project_options,
    narrow_selection,
)
from splitbrain.harness.run.preparation.selection import explain_no_system, find_main_unknown_cluster, list_containers_to_describe
from splitbrain.harness.run.preparation.survey import (
    ProjectReport,
    SystemReport,
    probe_project,
)
from splitbrain.harness.store.plan import Plan, check_attach, locate_compose_files


def look_command(plan: Plan, as_json: bool, draft_to: str = "", openapi: str = "", details: bool = False) -> int:
    """Print the detected systems. Return 0 if one of them can be tested or there is only an application, otherwise 254.

    With `draft_to`, write scenarios (FILE.toml) or a target template to that file instead. `openapi` is the option --openapi.
    `details` adds the workloads, episodes and faults of other tests than the suggested one.
    """
    wants_scenarios = draft_to.lower().endswith(".toml")
    if openapi and not wants_scenarios:
        raise UsageError("--openapi is only for drafting scenarios", way_out="add --write FILE.toml")
    document = read_openapi_option(openapi)
    if plan.urls and draft_to:
        raise UsageError("--write needs containers, not a URL", way_out=f"use {PROJECT_HINT}")
    if plan.urls:
        return look_at_urls(plan, as_json)
    if plan.target and draft_to:
        raise UsageError("--write creates a new target or scenarios, so it cannot be combined with TARGET", way_out="remove one of them")
    if wants_scenarios and plan.ssh:
        raise UsageError("scenarios run only on containers, not on --ssh-hosts", way_out=f"use {PROJECT_HINT}")
    locate_compose_files(plan)
    check_attach(plan)
    if not plan.attach and not plan.ssh:
        raise UsageError("no project is given", way_out=f"use {PROJECT_HINT}")
    if has_toml_suffix(plan.target):  # its `primary` may be a command
        check_origin(plan.target, allow_code=False)
    sends_requests = not plan.ssh and not plan.target and (wants_scenarios or not draft_to)
    api: Api | None = None

    def inspect(located: Plan) -> ProjectReport:
        nonlocal api
        if not sends_requests:
            return inspect_selection(located)
        project, api = probe_project(located.attach, located.target_options, document)
        return project

    if plan.attach:
        plan.cluster = plan.attached_cluster
    request = Request(plan, frozenset() if plan.round_limit else frozenset({"time_limit"}))
    with open_system(request, inspect) as facts:
        detection = facts.project
    if wants_scenarios:
        if openapi and not (api and api.document):
            problem = f"{openapi} is no file, and {api.service} serves no OpenAPI document as JSON there without a login" if api else ""
            hint = "check the path, or download the document and name that file" if api else "start the application, and try again"
            raise UsageError(problem or "no service answered a plain HTTP request", "nothing was written", hint)
        _write_scenarios(plan, Path(draft_to), api, openapi if isinstance(document, dict) else "")
        return 0
    if draft_to:
        write_draft(Path(draft_to), detection.unknown)
        print(f"wrote a target template to {draft_to}; fill in the parts marked with ..., then run: splitbrain show {draft_to}")
        return 0
    return _show_project(request, facts, as_json, details)


def _show_project(request: Request, facts: Facts, as_json: bool, details: bool) -> int:
    plan, detection = request.plan, deepcopy(facts.project)
    detection.unknown, detection.containers = [], {}  # they have secrets
    if not plan.ssh:
        for system in detection.systems:
            add_preview(request, facts, system)
    _add_application_commands(plan, detection)
    if facts.database is not None and detection.systems and not detection.systems[0].wrong:
        _show_database(detection, deepcopy(facts.database.system))
        if facts.database.stated_failover_s is not None:  # the commands must not override it with the database's
            plan = msgspec.structs.replace(plan, target_options={"T": facts.database.stated_failover_s, **plan.target_options})
    for system in detection.systems:
        _add_system_commands(msgspec.structs.replace(request, plan=plan), system, detection)
    if plan.namespace:
        detection.not_tried = f"that takes an agent pod: {shlex.join(['splitbrain', 'doctor', *list_project_options(plan)])}"
    elif detection.systems and not plan.ssh and (details or as_json):
        probe_possible_faults(detection, facts.located.copy)
    if as_json:
        sys.stdout.buffer.write(msgspec.json.encode(detection) + b"\n")
    else:
        format_lines = partial(format_system_lines, msgspec.structs.replace(request, plan=plan), details=details)
        name_by_service = partial(facts.project.name_by_service, plan=facts.located)
        _print_systems(detection, _format_host_lines if plan.ssh else format_lines, name_by_service)
        if not plan.ssh:
            for line in _format_further_tests(request, detection, details):
                print(escape_line(line))
        if not plan.target and not plan.ssh:
            for line in _format_unknown_services(request, facts.project):
                print(escape_line(line), flush=True)
    if plan.target and not detection.systems:
        way_out = "fix its `recognise` or `ports` (docs/guides/write-a-target.md), or omit the target to detect all known systems"
        if has_toml_suffix(plan.target):
            way_out = "correct `port` or `services` in the file"
        where = f" in these containers: {format_exclusions(detection.beside.items())}" if detection.beside else ""
        raise SetupError(f"{plan.target} was not detected{where}", "nothing was touched", way_out)
    if not detection.systems and not detection.application:
        raise explain_no_system(plan, detection, is_look=True)
    return 0 if not detection.systems or any(not system.wrong for system in detection.systems) else 254


def _show_database(detection: ProjectReport, database: SystemReport) -> None:
    """Replace an application by the database behind it, with the application's load."""
    application = detection.systems[0]
    database.system = f"{application.system} on {database.system}"
    database.target, database.workload, database.workloads = application.target, application.workload, application.workloads
    database.nodes = [*(msgspec.structs.replace(row, role="application") for row in application.nodes), *database.nodes]
    database.writes += application.writes
    database.leaves += application.leaves
    database.warnings += application.warnings
    database.entry_points, database.decision = [], application.decision
    detection.systems = [database]
    for row in database.nodes:
        detection.beside.pop(row.name, None)


def _format_unknown_services(request: Request, project: ProjectReport) -> Iterator[str]:
    """Yield a line for each data service that no target knows, and the draft of a system file for the project's main one."""
    for service in project.unknown_services:
        kind = "a cluster" if service.is_cluster else "a data service"
        folders = f", with data in {', '.join(service.data_folders)}" if service.data_folders else ""
        uses = f"; it uses {', '.join(service.uses)}" if service.uses else ""
        yield f"{service.title} is {kind} of an unknown system{folders}{uses}"
    if project.systems:
        if find_main_unknown_cluster(project) is None:
            return
        yield from ("The commands above do not test that cluster, so a run that names no target or service is refused.", "")
    offline = ("--offline",) if request.plan.offline else ()
    yield from format_starting_file(list_containers_to_describe(project), msgspec.structs.replace(request, other_options=offline))


def _add_system_commands(request: Request, system: SystemReport, project: ProjectReport) -> None:
    """Fill in the commands that test the system: directly, and through each port of each entry point."""
    plan = narrow_selection(request.plan, system, project)

    def format_command(via: str) -> str:
        routed = msgspec.structs.replace(plan, via=via)
        if not request.implies_assessment:
            return format_run_command(routed, system)
        if len(project.systems) == 1 and _needs_no_target(plan, project):
            return format_assessment_command(routed, [system])
        return format_named_assessment_command(routed, system)

    system.command = format_fault_command(plan) if plan.ssh else format_command(plan.via)
    for entry in system.entry_points:
        entry.commands = [format_command(f"{entry.service}:{port}") for port in entry.ports]


def _needs_no_target(plan: Plan, project: ProjectReport) -> bool:
    """Return whether a run without a target would test the systems that were found."""
    return not plan.target and find_main_unknown_cluster(project) is None


def _write_scenarios(plan: Plan, path: Path, api: Api | None, file: str) -> None:
    """Write a draft of scenarios, and print what the user must fill in. `file` is where the document came from, if not from the API."""
    from splitbrain.harness.cli.diagnostics.scenario_draft import draft_scenarios

    command = shlex.join(["splitbrain", "run", str(path), *list_project_options(plan)])
    draft = draft_scenarios(api, command)
    write_new_file(path, draft.text)
    if api is None:
        summary = "only a commented skeleton, because no service answered a plain HTTP request"
    elif api.document is None:
        summary = f"only a commented skeleton, because {api.service} serves no OpenAPI document as JSON at a usual path without a login"
        summary += "; --openapi names another path, or a file"
    elif not draft.scenarios:
        summary = f"only a commented skeleton, because {file or api.service + api.path} has no POST with a write below the new object"
    else:
        summary = f"scenarios for {', '.join(draft.scenarios)}, from the OpenAPI document at {file or api.service + api.path}"
    lines = [f"wrote {path}: {summary}", "to do:", *(f"  - {each}" for each in draft.todo)]
    print(*map(escape_line, [*lines, "then run it on a test copy, since it creates real data:", "", f"  {command}"]), sep="\n")


def _add_application_commands(plan: Plan, detection: ProjectReport) -> None:
    """Fill in the commands that draft scenarios for the application, and that inject random faults into its services."""
    if (application := detection.application) is None:
        return
    application.command = format_draft_command(plan)
    system = next((each for each in detection.systems if not each.wrong), None)
    if system is not None and system.faults and (plan.compose or plan.namespace):
        names = [each.name for each in application.services if each.kind not in ("tool", "other")]
        application.faults_command = format_run_command(msgspec.structs.replace(plan, service=names, nemesis=system.faults), system)


def format_fault_command(plan: Plan) -> str:
    """Return the `splitbrain fault` command that partitions the ssh hosts, or "" if there is only one host."""
    if len(parse_hosts(plan.ssh_hosts)) == 1:
        return ""
    ssh_options = {"--ssh-user": plan.ssh_user, "--ssh-key": plan.ssh_key, "--ssh-jump": plan.ssh_jump, "--ssh-password": plan.ssh_password}
    options = [word for option, value in ssh_options.items() if value for word in (option, value)]
    return shlex.join(["splitbrain", "fault", "partition", "--ssh-hosts", ",".join(plan.ssh_hosts), *options, "--for", "30s"])


def _print_systems(
    detection: ProjectReport, format_lines: Callable[[SystemReport, ProjectReport], Iterator[str]], name_by_service: Callable[[str], str]
) -> None:
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    console, application = Console(), detection.application
    if application:
        print(*map(escape_line, [*format_application(application), *_format_application_advice(detection)]), sep="\n")
    for system in detection.systems:
        print(escape_line(system.title))
        table = Table(box=None, pad_edge=False, show_header=False)
        for row in system.nodes:
            folders = f"data in {', '.join(row.data_folders)}" if row.data_folders else ""
            table.add_row(name_by_service(row.name), row.role or "node", Text(escape_line(folders), overflow="fold"))
        for entry in system.entry_points:
            for name in sorted(set(entry.containers) - {row.name for row in system.nodes}):
                table.add_row(name_by_service(name), "proxy")
        console.print(table)
        print(name_by_service("\n".join(format_lines(system, detection))), end="\n\n")
    shown = {name for each in application.services if each.name in application.members for name in each.containers} if application else ()
    proxies = {name for system in detection.systems if not system.wrong for entry in system.entry_points for name in entry.containers}
    unknown = {name for service in detection.unknown_services for name in service.containers}
    if ignored := [(name, why) for name, why in detection.beside.items() if name not in {*shown, *proxies, *unknown}]:
        print(name_by_service(f"ignored: {format_exclusions(ignored)}"))
    for text in detection.on_restart:
        print(escape_line(f"warning: {name_by_service(text)}"))
    if detection.not_allowed:
        print(escape_line(f"note: {detection.not_allowed}"))


def _format_further_tests(request: Request, detection: ProjectReport, details: bool) -> Iterator[str]:
    """Yield the lines about tests that concern the whole project."""
    plan, application = request.plan, detection.application
    if request.implies_assessment and plan.compose_files and len(detection.systems) > 1 and _needs_no_target(plan, detection):
        yield from ("To assess all of these systems in one run:", "", f"  {format_assessment_command(plan, detection.systems)}", "")
    if not details:
        if any(not system.wrong for system in detection.systems):
            yield "With --details, `look` also lists the workloads, episodes and faults for other tests."
    elif application and application.faults_command:
        yield "random faults spare the application's services unless --service names them. Such a run still checks only the database:"
        yield f"    {application.faults_command}"


def _format_application_advice(detection: ProjectReport) -> Iterator[str]:
    assert detection.application is not None
    yield from ("", "To test the application, draft scenarios:", "", f"  {detection.application.command}")
    if systems := " or ".join(dict.fromkeys(each.system for each in detection.systems)):
        yield from ("", f"Testing {systems} does not test this application: none of its code gets a request.")
        yield from (f"To test it during a failover, {SYSTEM_FILE_HINT}", "")
    else:
        yield from ("", "No supported database was detected. If this is a database of your own, --write FILE.py drafts a target for it.")


def _format_host_lines(system: SystemReport, detection: ProjectReport) -> Iterator[str]:
    if system.wrong:
        yield f"{system.wrong}\nhint: {system.way_out}"
    if system.holds:
        yield f"it holds {system.holds}"
    yield "`splitbrain run` cannot attach to it: on ssh hosts, a run starts its own servers"
    if system.command:
        yield f"you can still inject network faults between the hosts:\n\n  {system.command}"
