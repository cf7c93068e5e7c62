"""What `look` says about one system in containers or pods: what its owner must know before a run, and then the command."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.nemesis.fault import load_fault_class
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.isolation import ISOLATION_TABLE_NOTE, MeasuresIsolation
from splitbrain.harness.core.settings.defaults import ALLOW_FAULTS
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.run.preparation.consent import describe_omitted
from splitbrain.harness.run.preparation.preview import describe_preview
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import format_risky_command, narrow_selection
from splitbrain.harness.run.preparation.subject import describe_absent_members
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport, can_name_in_nemesis
from splitbrain.harness.store.plan import Plan


def format_system_lines(request: Request, system: SystemReport, project: ProjectReport, details: bool) -> Iterator[str]:
    """Yield the lines below a system's nodes. `details` adds the other tests, and the commands that inject dangerous faults."""
    if system.wrong:
        yield f"cannot start a run: {system.wrong}"
        yield f"hint: {system.way_out}"
        return
    plan = narrow_selection(request.plan, system, project)
    if system.absent_members:
        yield escape_line(f"warning: {describe_absent_members(system)}")
    if system.failover_s is not None:
        is_assumed = any("-o T=" in text for text in system.hidden)
        yield f"failover time: about {system.failover_s:g} s{'' if is_assumed else ', according to its settings'}"
    if details:
        yield from _format_other_tests(system, project)
    if plan.compose_files:
        yield "each run starts a fresh copy and removes it, so no fault is left out to protect data"
    else:
        yield from map(escape_line, system.describe_writes(lists_statements=False))
    yield from (escape_line(f"warning: {text}") for text in (*system.warnings, *system.on_restart))
    yield from _format_withheld_faults(plan, system, details)
    if plan.is_borrowed and system.decision is not None and system.decision.needs_consent:
        yield f"a run asks before it injects a fault; in a script, allow them: {ALLOW_FAULTS} {','.join(system.decision.needs_consent)}"
    yield from _format_commands(system, request.implies_assessment)


def _format_other_tests(system: SystemReport, project: ProjectReport) -> Iterator[str]:
    yield f"workloads: {', '.join(system.workloads)}"
    if issubclass(load_target_class(system.target), MeasuresIsolation):
        yield ISOLATION_TABLE_NOTE
    if system.decision is not None:
        yield from map(escape_line, describe_preview(system.decision))
    if system.schedule:
        yield f"a shorter test that suits this system: --schedule {system.schedule}"
    elif system.faults:
        yield f"a shorter test that suits this system: --nemesis {','.join(system.faults)}"
    if system.not_default:
        yield escape_line(describe_omitted(system))
    mentioned = {*system.losing, *system.avoided, *system.faults, *system.unpromised}
    if project.not_tried:
        yield f"other faults were not probed: {project.not_tried}"
    elif harmless := [kind for kind in project.possible if kind not in mentioned]:
        yield f"also available with --nemesis: {', '.join(harmless)}"


def _format_withheld_faults(plan: Plan, system: SystemReport, details: bool) -> Iterator[str]:
    """Yield which faults a run injects only by name, and why."""
    if system.avoided:
        yield f"{', '.join(_select_offered(plan, system.avoided))} are injected only if named in --nemesis: {system.avoided['kill']}"
        if details:
            yield f"    {format_risky_command(plan, system, ['kill'])}"
    by_reason: dict[str, list[str]] = {}
    for kind in _select_offered(plan, system.losing):
        by_reason.setdefault(system.losing[kind], []).append(kind)
    if by_reason:
        intro = f"it holds {system.holds}. These faults could destroy some of it" if system.holds else "These faults could destroy data"
        yield f"{intro}, so they are injected only if named in --nemesis:"
    for why, kinds in by_reason.items():
        yield f"  {', '.join(kinds)}: {why}"
        if details and (offered := _omit_damaging_faults(kinds)):
            yield f"    {format_risky_command(plan, system, offered)}"


def _select_offered(plan: Plan, kinds: Iterable[str]) -> list[str]:
    """Return those of the faults that a user could name for the plan's containers or pods."""
    return [kind for kind in kinds if can_name_in_nemesis(kind) and (plan.namespace or kind != "delete")]


def _omit_damaging_faults(kinds: Iterable[str]) -> list[str]:
    """Return the faults that do not damage files on purpose. Nobody should paste a command that does that to existing data."""
    return [kind for kind in kinds if Consequence.DAMAGES_FILES not in load_fault_class(kind).consequences]


def _format_commands(system: SystemReport, is_assessment: bool) -> Iterator[str]:
    yield "\nTo see what each failure costs, and how to fix it:" if is_assessment else "\nTo test it under the default faults:"
    yield f"\n  {system.command}"
    for entry in system.entry_points:
        choice = "; choose the port that accepts writes" if len(entry.ports) > 1 else ""
        yield f"\nTo send the load through {entry.service}, as an application would{choice}:\n"
        yield from (f"  {command}" for command in entry.commands)
