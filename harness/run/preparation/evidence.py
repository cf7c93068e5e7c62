"""Gathers the evidence that a running project returns from faults. A copy is started only if the run would choose one that needs it."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.decisions.hazards import Hazards, explain_restart_by_watcher
from splitbrain.harness.core.decisions.restart_evidence import NOT_TRIED, RestartEvidence
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.preflight.fault_notices import EFFECTS_NEEDING_OWN_NODES
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import get_faulted_plan

if TYPE_CHECKING:
    from splitbrain.harness.clusters.docker.restart_trial.original import RunningProject

NO_SYSTEM = "no server was detected at first, so nothing shows that the other containers outlast its absence"
NO_COPY_OF_PODS = "no restart can be tried on a copy of pods"
# Consequence -> the commonest fault that has it, and the words for all such faults.
KINDS = {Consequence.ENDS_PROCESS: ("kill", "kills, stops"), Consequence.ISOLATES_NODE: ("pause", "partitions, pauses")}
WAYS_OUT = "name one to inject it anyway, as in --nemesis default,kill; or test a copy with --compose FILE"


class Trial(Enum):
    """What becomes of a trial that could permit more faults. `look` assumes that it would succeed, and says so."""

    MADE = auto()
    SKIPPED = auto()
    ASSUMED = auto()


def gather_evidence(plan: Plan, project: ProjectReport, system: SystemReport | None, trial: Trial) -> RestartEvidence:
    """Return the evidence on a borrowed system; `system` is None unless exactly one was detected."""
    if plan.namespace:
        return RestartEvidence(NO_COPY_OF_PODS)
    nodes = [row.name for row in system.nodes] if system is not None else [each.name for each in project.containers.values()]
    if not nodes:
        return RestartEvidence()
    running = read_surroundings(nodes)
    if system is None:  # any of several services may turn out to be an application
        is_uniform = len({each.service for each in project.containers.values()}) == 1
        return _lack_evidence(running, NOT_TRIED) if is_uniform else RestartEvidence(NOT_TRIED, NO_SYSTEM)
    containers = [each for each in project.containers.values() if each.name in nodes]
    against_restart = next((text for each in containers for text in each.on_restart), "")
    against_absence = _explain_other_cluster(project, nodes) or _explain_watcher(containers, against_restart)
    withheld = judge_faults(load_faults(), system.hazards).withheld
    # A trial is of no use if all that it could permit is withheld anyway.
    may_permit_restart = not against_restart and "kill" not in withheld
    may_permit_absence = bool(running.bystanders) and not against_absence and "pause" not in withheld
    if trial is Trial.SKIPPED or not (may_permit_restart or may_permit_absence):
        observed = _lack_evidence(running, NOT_TRIED)
    elif obstacle := running.explain_no_copy():
        observed = _lack_evidence(running, f"no restart can be tried on a copy, since {obstacle}")
    elif trial is Trial.ASSUMED:
        needs = {Consequence.ENDS_PROCESS: may_permit_restart, Consequence.ISOLATES_NODE: may_permit_absence}
        observed = RestartEvidence("", pending=tuple(consequence for consequence, is_needed in needs.items() if is_needed))
    else:
        observed = _observe(plan, system, running, containers)
    against_restart, against_absence = against_restart or observed.against_restart, against_absence or observed.against_absence
    return replace(observed, against_restart=against_restart, against_absence=against_absence, way_out=running.explain_kill_ban())


def read_surroundings(nodes: Sequence[str]) -> RunningProject:
    """Inspect these containers and those around them. Docker's SDK is loaded only now."""
    from splitbrain.harness.clusters.docker.engine.engine import Engine
    from splitbrain.harness.clusters.docker.restart_trial.original import read_running_project

    with contextlib.closing(Engine()) as engine, engine.translate_errors("inspecting the project's containers"):
        return read_running_project(engine, nodes)


def _observe(plan: Plan, system: SystemReport, running: RunningProject, containers: Sequence[Container]) -> RestartEvidence:
    from splitbrain.harness.run.preparation.restart_trial import try_restarts

    try:
        observed = try_restarts(get_faulted_plan(plan), system, running)
    except SplitbrainError as error:
        return _lack_evidence(running, f"no restart could be tried on a copy, since {error.seen}")
    harm = observed.against_restart or observed.explain_lost_settings(system.settings)
    return replace(observed, against_absence=observed.against_absence or _explain_watcher(containers, harm))


def _lack_evidence(running: RunningProject, why: str) -> RestartEvidence:
    return RestartEvidence(why, f"{running.bystanders[0]} may exit without a server, and {why}" if running.bystanders else "")


def _explain_watcher(containers: Sequence[Container], harm: str) -> str:
    return next(filter(None, (explain_restart_by_watcher(each, harm) for each in containers)), "")


def _explain_other_cluster(project: ProjectReport, nodes: Sequence[str]) -> str:
    """A partition also separates the selected containers that are no nodes of the system, and their data was not surveyed."""
    others = {node: each for node, each in project.containers.items() if each.name not in nodes}
    clusters = [system.title for system in detect_systems(others) if len(system.instances) > 1]
    clusters += [service.title for service in project.unknown_services if service.is_cluster]
    return f"a partition could make the {clusters[0]} beside it fail over; --service leaves that out" if clusters else ""


def chooses_faults(plan: Plan, has_default_faults: bool) -> bool:
    """Return whether a run may inject a fault that needs evidence without the user having named it."""
    if not plan.schedule:
        choosing = {defaults.ASSESS, *defaults.NEMESIS_NAMES}
        return bool(plan.chosen_faults) or (not choosing.isdisjoint(plan.nemesis) if plan.nemesis else has_default_faults)
    doubts = RestartEvidence(NOT_TRIED, NOT_TRIED).list_doubts({})
    request = ScheduleRequest(1.0, plan.time_limit, seed=plan.seed, schedule=plan.schedule, own=plan.own_faults, chosen=plan.chosen_faults)
    effects = {fault.effect for fault in load_faults().values()}
    mechanisms = {effect: Mechanism(effect) for effect in effects - EFFECTS_NEEDING_OWN_NODES}  # the others' fallbacks are chosen
    cluster = ScheduleCluster(mechanisms=mechanisms, elections=True, hazards=Hazards(unproven=doubts))
    try:
        driver = find("schedules", "driver")(request, cluster)
    except UsageError:  # it may be right with the real failover time
        return True
    return not driver.clearance.withheld.keys().isdisjoint(driver.left_out)


def announce_evidence(evidence: RestartEvidence, system: SystemReport) -> None:
    """Say which faults the evidence rules out."""
    if lines := describe_evidence(evidence, system):
        print_notices([*(f"note: {line}" for line in lines), f"hint: {evidence.way_out or WAYS_OUT}"])


def describe_evidence(evidence: RestartEvidence, system: SystemReport) -> list[str]:
    """Return a sentence for each reason to leave out faults, apart from those that endanger the system's data anyway."""
    doubts, withheld = evidence.list_doubts(system.settings), judge_faults(load_faults(), system.hazards).withheld
    by_reason: dict[str, list[str]] = {}
    for consequence, (fault, words) in KINDS.items():
        if consequence in doubts and fault not in withheld:
            by_reason.setdefault(doubts[consequence], []).append(words)
    lines = [f"{', '.join(words)} and the like are injected only if named: {why}" for why, words in by_reason.items()]
    if pending := ", ".join(KINDS[consequence][1] for consequence in evidence.pending):
        lines.append(f"a run chooses {pending} and the like only after a disposable copy has returned whole from restarts")
    return lines
