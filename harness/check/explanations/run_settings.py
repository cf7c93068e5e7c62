"""Adds to a run's results what it tested: its nodes, its settings and its length."""

from __future__ import annotations

from typing import Any

from splitbrain.harness.check.explanations.copies import add_copy_facts
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.known.known_findings import summarize_settings
from splitbrain.harness.check.remedies.fixes import list_standing_risks
from splitbrain.harness.check.timeline.node_changes import count_nodes
from splitbrain.harness.check.timeline.unplayed import list_unplayed_faults
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import Versions
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import EpisodeBegan
from splitbrain.harness.core.events.load import Shards
from splitbrain.harness.core.events.node_names import read_node_labels, read_services
from splitbrain.harness.core.events.recovery import FinalWaitEnded
from splitbrain.harness.core.events.replicas import ReplicasCompared
from splitbrain.harness.core.events.run import Proved
from splitbrain.harness.core.events.subject import ClientAssumptions, OtherWorkloads, Promised, SettingsOverridden, Subject
from splitbrain.harness.core.settings.registry import split_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results


def add_event_summary(results: Results, events: Events) -> None:
    """Fill the fields that only repeat what the run has recorded."""
    results.convergence, results.final_reads = _copy_fields(events, ReplicasCompared), _copy_fields(events, FinalWaitEnded)
    results.nodes, results.services = read_node_labels(events), read_services(events)
    versions = events.first(Versions)
    results.versions = versions.nodes if versions else {}
    results.standing_risks = list_standing_risks(events)
    results.notes += [f"the run stopped at its first violation: {event.violation.type}" for event in events.select(Proved)]


def add_settings(results: Results, evidence: Evidence, plan: Plan) -> None:
    """Fill `tested`."""
    case, events = evidence.case, evidence.events
    results.tested = summarize_settings(plan)
    if split_file(plan.target) and isinstance(name := case.history.header.get("target"), str) and name:
        results.tested["target"] = name  # a target in a file has a name of its own
    results.tested |= count_nodes(events, case.context.nodes)
    if events.has(Shards):
        results.tested["sharded"] = True
    if (others := events.first(OtherWorkloads)) and others.names:
        results.tested["other_workloads"] = others.names
    if (subject := events.first(Subject)) and subject.says:
        results.tested["subject"] = subject.says
    add_copy_facts(results, plan, events)
    if plan.schedule and not events.has(EpisodeBegan):
        results.tested["scheduled"] = True
        if unplayed := list_unplayed_faults(case.timeline, events):
            results.tested["unplayed"] = unplayed
    if plan.via:
        results.tested["via"] = plan.via
    promise = events.last(Promised)  # an entry point may weaken the first one
    if promised := promise.model if promise else plan.promised:
        results.tested["promised"] = promised
    if overrides := events.first(SettingsOverridden):
        results.tested["overrides"] = overrides.settings
        results.tested |= {"own": overrides.own} if overrides.own else {}
    if (assumed := events.first(ClientAssumptions)) and assumed.settings:
        results.tested["assumes"] = assumed.settings
    if chosen := evidence.request.consistency or plan.consistency:
        results.tested["consistency"] = chosen
    fault_phase_s = sum(phase.end - phase.start for phase in case.context.phases if phase.name == "fault") / 1e9
    is_cut_short = fault_phase_s < plan.time_limit - 1  # it was interrupted, or stopped at its first anomaly
    if fault_phase_s > 0 and (is_cut_short or plan.is_measured_in_episodes or plan.may_end_with_schedule):
        results.tested["seconds"] = round(fault_phase_s, 1)


def _copy_fields(events: Events, kind: type[Event]) -> dict[str, Any]:
    """Return a block of results.json: the first event of this kind as it was stored, without the fields that its release lacked."""
    return next((fields for _, fields in events.select_with_fields(kind)), {})
