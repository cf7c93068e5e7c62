"""`splitbrain look`: detects the systems in a compose project or on ssh hosts, and prints the command that would test them.

It also completes the plan of a `splitbrain run` that names no target. Such a run prints the equivalent explicit command, which must behave
the same. Detection is done by `look.py`, whose `SystemReport` explains the fields used here.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.harness.cli.diagnostics.draft import write_draft
from splitbrain.harness.cli.diagnostics.look import (
    ALWAYS_DESTRUCTIVE_FAULTS,
    ProjectReport,
    SystemReport,
    inspect_hosts,
    inspect_project,
    probe_possible_faults,
    select_only_system,
)
from splitbrain.harness.clusters.ssh.hosts import parse_hosts
from splitbrain.harness.core.aliases import format_exclusions
from splitbrain.harness.core.errors import SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.masking import mask_option
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.target_loading import load_target_class
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.store.plan import Plan, check_attach

MIXES = frozenset({"default", "all"})  # values of --nemesis that mean a mix of all faults
PROJECT_HINT = "--compose PROJECT, --label key=value or --containers a,b,c"


def look_command(plan: Plan, as_json: bool, draft_to: str = "") -> int:
    """Print the detected systems. Return 0 if one of them can be tested, otherwise 254.

    With `draft_to`, write a target template to that file instead.
    """
    if plan.target and draft_to:
        raise UsageError("--write begins a new target, but one is given already", way_out="leave one of them out")
    detection = _detect_systems(plan)
    if draft_to:
        write_draft(Path(draft_to), detection.unknown)
        print(f"{draft_to} is the beginning of a target: fill in what is marked with ..., then: splitbrain show {draft_to}")
        return 0
    detection.unknown = []
    for found in detection.systems:
        found.command = format_fault_command(plan) if plan.ssh else format_run_command(plan, found)
    if detection.systems and not plan.ssh:
        probe_possible_faults(detection)
    if as_json:
        sys.stdout.buffer.write(msgspec.json.encode(detection) + b"\n")
    else:
        _print_systems(detection, _format_host_lines if plan.ssh else partial(_format_project_lines, plan))
    if plan.target and not detection.systems:
        way_out = "correct its `recognise` or `ports` (docs/target-look.md), or leave it out to see the systems that are known"
        raise SetupError(
            f"nothing of {plan.target} runs there: {format_exclusions(detection.beside.items())}", "nothing was touched", way_out
        )
    if not detection.systems:
        select_only_system(detection, [])
    return 0 if any(not found.wrong for found in detection.systems) else 254


def choose_target(plan: Plan) -> None:
    """Complete a plan that has no target with the system detected in its project, and a suitable workload and faults."""
    if not plan.attach:
        way_out = f"splitbrain run TARGET (splitbrain list targets), or {PROJECT_HINT}"
        raise UsageError("neither a target nor a project is given", way_out=way_out)
    detection = _detect_systems(plan)
    found = select_only_system(detection, [format_run_command(plan, each) for each in detection.systems])
    print(f"{_format_headline(found)}\nthe same by hand: {format_run_command(plan, found)}", file=sys.stderr)
    chosen_by_user = bool(plan.schedule) or (bool(plan.nemesis) and MIXES.isdisjoint(plan.nemesis))
    _complete_plan(plan, found)
    if not chosen_by_user:
        _print_kill_exclusion(plan, found)
    _print_excluded_faults(plan, found)
    _warn_about_data(plan, found)


def _print_excluded_faults(plan: Plan, found: SystemReport) -> None:
    """Print the faults that are excluded because they could destroy existing data, and the command that includes them."""
    excluded = {kind: why for kind, why in found.losing.items() if kind not in plan.nemesis}
    if excluded and plan.schedule in ("", found.schedule):
        words = f"{_describe_data_risk(found)} are not drawn: {format_exclusions(excluded.items())}"
        print(f"{words}\nwith these: {format_risky_command(plan, found, list(excluded))}", file=sys.stderr, flush=True)


def _describe_data_risk(found: SystemReport) -> str:
    return f"it holds {found.holds}; faults that could cost some of it" if found.holds else "faults that could cost data"


def _print_kill_exclusion(plan: Plan, found: SystemReport) -> None:
    """Print why containers are not killed, if so, and the command that kills them anyway."""
    if found.avoided and "kill" not in plan.nemesis and not plan.schedule:
        _print_notice(f"containers are not killed: {found.avoided['kill']}")
        _print_notice(f"to kill them anyway: {format_risky_command(plan, found, ['kill'])}")


def _warn_about_data(plan: Plan, found: SystemReport) -> None:
    """Warn about requested faults that could destroy existing data, and print the warnings of the target's `survey`."""
    named = [f"{kind} could cost existing data: {found.losing[kind]}" for kind in plan.nemesis if kind in found.losing]
    for text in [*named, *([] if _has_preflight(plan) else found.warnings)]:
        _print_notice(f"warning: {text}")


def _has_preflight(plan: Plan) -> bool:
    """Return whether the target defines `preflight`, which warns or aborts at the start of the run."""
    return load_target_class(plan.target).preflight is not Target.preflight


def _print_notice(line: str) -> None:
    print(escape_line(line), file=sys.stderr, flush=True)


def apply_detected_settings(plan: Plan) -> None:
    """Apply the result of a named target's `survey` (its inspection of the running system) to the plan.

    This sets the failover time T, prints warnings, and removes harmful faults from a mix of all faults. It also works for targets in users'
    files. If the inspection fails, the system is still tested. Raise SetupError if the run's writes would destroy data.
    """
    if load_target_class(plan.target).survey is Target.survey:
        return
    try:
        found = next(iter(_detect_systems(plan).systems), None)
    except SplitbrainError:  # the run will hit the same error and report it
        return
    if found is None:
        return
    if found.unsafe and not _has_preflight(plan):
        raise SetupError(f"{found.system}: {found.wrong}", "nothing was touched", found.way_out)
    if not found.answered and (plan.nemesis or plan.schedule):
        _print_notice(f"warning: the survey failed, so T and risks to existing data are unknown: {found.wrong}")
    if found.answered and _exclude_harmful_faults(plan, found):
        _print_kill_exclusion(plan, found)
        _print_excluded_faults(plan, found)
    _warn_about_data(plan, found)
    if found.failover_s is not None and "T" not in plan.target_options:
        plan.target_options["T"] = found.failover_s
        _print_notice(f"T = {found.failover_s:g} s, from the system's settings; -o T= overrides it")


def _detect_systems(plan: Plan) -> ProjectReport:
    check_attach(plan)
    if plan.attach and plan.ssh:
        raise UsageError("a project and ssh hosts are given", way_out="look at one of them")
    if plan.ssh:
        return inspect_hosts(plan.ssh, plan.target_options, plan.target)
    if not plan.attach:
        raise UsageError("no project is given", way_out=PROJECT_HINT)
    return inspect_project(plan.attach, plan.target_options, plan.target)


def _complete_plan(plan: Plan, found: SystemReport) -> None:
    """Fill in the settings that the command line leaves open from the detected system."""
    plan.target = found.target
    plan.workload = plan.workload or found.workload
    if found.failover_s is not None:
        plan.target_options.setdefault("T", found.failover_s)
    if not plan.nemesis and not plan.schedule:
        plan.schedule = found.schedule
        plan.nemesis = [] if found.schedule else found.faults
    _exclude_harmful_faults(plan, found)


def _exclude_harmful_faults(plan: Plan, found: SystemReport) -> bool:
    """Replace a mix of all faults by the harmless ones if it could destroy data or a container. Return whether it was replaced.

    Harmful faults are only injected when requested by name.
    """
    # ALWAYS_DESTRUCTIVE_FAULTS are never part of a mix, so they need no replacement.
    is_harmful = bool(found.losing.keys() - ALWAYS_DESTRUCTIVE_FAULTS or found.avoided) and not MIXES.isdisjoint(plan.nemesis)
    if is_harmful:
        plan.nemesis = list(dict.fromkeys([*(kind for kind in plan.nemesis if kind not in MIXES), *found.faults]))
    return is_harmful


def format_run_command(plan: Plan, found: SystemReport) -> str:
    """Return the `splitbrain run` command that tests this system, with only the options it declares and no secrets."""
    completed = msgspec.structs.replace(plan, target_options=dict(plan.target_options), nemesis=list(plan.nemesis))
    _complete_plan(completed, found)
    words = ["splitbrain", "run", found.target]
    named = {
        "--compose": completed.compose,
        "--label": completed.label,
        "--containers": completed.containers,
        "--workload": completed.workload,
    }
    for option, value in {**named, "--schedule": completed.schedule, "--nemesis": completed.nemesis}.items():
        # These two options take a comma-separated list. Other lists, such as labels, repeat their option.
        for each in [",".join(value)] if option in ("--containers", "--nemesis") else [value] if isinstance(value, str) else value:
            words += [option, each] if each else []
    if completed.service:
        words += ["--service", ",".join(completed.service)]
    declared = get_declared_options(load_target_class(found.target))
    for name, value in completed.target_options.items():
        if name in declared:  # other options belong to another system in the project
            shown = f"{value:g}" if isinstance(value, float) else str(mask_option(value))
            words += ["-o", f"{name}=env:NAME" if declared[name].secret and not shown.startswith("env:") else f"{name}={shown}"]
    return shlex.join([*words, "--time-limit", f"{completed.time_limit:g}"])


def format_risky_command(plan: Plan, found: SystemReport, kinds: Sequence[str]) -> str:
    """Return the command that injects these faults even though they could destroy existing data."""
    return format_run_command(msgspec.structs.replace(plan, nemesis=list(kinds), schedule=""), found)


def format_fault_command(plan: Plan) -> str:
    """Return the `splitbrain fault` command that partitions the ssh hosts, or "" if there is only one host."""
    if len(parse_hosts(plan.ssh_hosts)) == 1:
        return ""
    named = {"--ssh-user": plan.ssh_user, "--ssh-key": plan.ssh_key, "--ssh-jump": plan.ssh_jump, "--ssh-password": plan.ssh_password}
    options = [word for option, value in named.items() if value for word in (option, value)]
    return shlex.join(["splitbrain", "fault", "partition", "--ssh-hosts", ",".join(plan.ssh_hosts), *options, "--for", "30s"])


def _format_headline(found: SystemReport) -> str:
    """Return a summary such as "Redis 7.0.15: shop_redis_1 (primary), shop_sentinel_1 (sentinel)" """
    versions = sorted({row.version for row in found.nodes if row.version})
    members = ", ".join(f"{row.name} ({row.role or 'node'})" for row in found.nodes)
    return f"{' '.join([found.system, ' and '.join(versions)]).strip()}: {members}"


def _print_systems(detection: ProjectReport, lines: Callable[[SystemReport, ProjectReport], Iterator[str]]) -> None:
    from rich.console import Console
    from rich.table import Table

    console = Console()
    for found in detection.systems:
        versions = sorted({row.version for row in found.nodes if row.version})
        table = Table(title=" ".join([found.system, *versions]), title_justify="left", box=None, pad_edge=False, show_header=False)
        for row in found.nodes:
            table.add_row(row.name, row.role or "node")
        console.print(table)
        print("\n".join(lines(found, detection)), end="\n\n")
    if detection.beside:
        print(f"left out: {format_exclusions(detection.beside.items())}")
    for text in detection.on_restart:
        print(escape_line(f"warning: {text}"))


def _format_host_lines(found: SystemReport, detection: ProjectReport) -> Iterator[str]:
    if found.wrong:
        yield f"{found.wrong}\nway out: {found.way_out}"
    if found.holds:
        yield f"it holds {found.holds}"
    yield "a run cannot test it where it is: on ssh hosts it starts servers of its own"
    if found.command:
        yield f"by hand, links between the hosts can be broken:\n\n  {found.command}"


def _format_project_lines(plan: Plan, found: SystemReport, detection: ProjectReport) -> Iterator[str]:
    if found.wrong:
        yield f"no run can begin: {found.wrong}"
        yield f"way out: {found.way_out}"
        return
    yield f"workloads: {', '.join(found.workloads)}"
    if found.failover_s is not None:
        yield f"a failover takes about {found.failover_s:g} s, by its own settings"
    yield f"faults of a run without --nemesis: {found.schedule or ', '.join(found.faults) or 'none'}"
    if detection.not_tried:
        yield f"others were not tried: {detection.not_tried}"
    elif free := [kind for kind in detection.possible if kind not in {*found.losing, *found.avoided, *found.faults}]:
        yield f"others by --nemesis: {', '.join(free)}"
    yield from (escape_line(f"warning: {text}") for text in (*found.warnings, *found.on_restart))
    if found.avoided:
        yield (
            f"{', '.join(found.avoided)} are only injected by name: {found.avoided['kill']}\n    "
            f"{format_risky_command(plan, found, ['kill'])}"
        )
    if found.losing:
        intro = f"it holds {found.holds}. These faults could cost some of it" if found.holds else "These faults could cost data"
        yield f"{intro}, and are only made by name:"
        by_reason: dict[str, list[str]] = {}
        for kind, why in found.losing.items():
            by_reason.setdefault(why, []).append(kind)
        yield from (f"  {', '.join(kinds)}: {why}\n    {format_risky_command(plan, found, kinds)}" for why, kinds in by_reason.items())
    yield f"\n  {found.command}"
