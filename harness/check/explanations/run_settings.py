"""Adds to a run's results what it tested: its nodes, its settings and its length."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.check.explanations.copies import add_copy_facts
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.known.known_findings import summarize_settings
from splitbrain.harness.check.remedies.fixes import list_standing_risks
from splitbrain.harness.check.timeline.node_changes import count_nodes
from splitbrain.harness.core.events.node_names import read_node_labels, read_services
from splitbrain.harness.core.registry import split_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

Events = Sequence[Mapping[str, Any]]


def add_event_summary(results: Results, events: Events) -> None:
    """Fill the fields that only repeat what the run has recorded."""
    results.convergence, results.final_reads = _get_event_fields(events, "convergence"), _get_event_fields(events, "final-reads")
    results.nodes, results.services = read_node_labels(events), read_services(events)
    results.versions = _get_event_fields(events, "versions").get("nodes", {})
    results.standing_risks = list_standing_risks(events)
    results.notes += [f"the run stopped at its first violation: {event['type']}" for event in events if event["event"] == "proved"]


def add_settings(results: Results, evidence: Evidence, plan: Plan) -> None:
    """Fill `tested`."""
    case, events = evidence.case, evidence.events
    results.tested = summarize_settings(plan)
    if split_file(plan.target) and isinstance(name := case.history.header.get("target"), str) and name:
        results.tested["target"] = name  # a target in a file has a name of its own
    results.tested |= count_nodes(events, case.context.nodes)
    if any(event["event"] == "shards" for event in events):
        results.tested["sharded"] = True
    if others := _get_event_fields(events, "other-workloads").get("names"):
        results.tested["other_workloads"] = others
    if subject := _get_event_fields(events, "subject").get("says"):
        results.tested["subject"] = str(subject)
    add_copy_facts(results, plan, events)
    if plan.via:
        results.tested["via"] = plan.via
    promises = [event for event in events if event["event"] == "promised"]  # an entry point may weaken the first one
    if promised := promises[-1].get("model") if promises else plan.promised:
        results.tested["promised"] = promised
    if overrides := _get_event_fields(events, "overrides"):
        results.tested["overrides"] = overrides["settings"]
        results.tested |= {"own": overrides["own"]} if overrides.get("own") else {}
    if assumed := _get_event_fields(events, "client-assumptions").get("settings"):
        results.tested["assumes"] = [str(setting) for setting in assumed]
    if chosen := evidence.request.consistency or plan.consistency:
        results.tested["consistency"] = chosen
    fault_phase_s = sum(phase.end - phase.start for phase in case.context.phases if phase.name == "fault") / 1e9
    is_cut_short = fault_phase_s < plan.time_limit - 1  # it was interrupted, or stopped at its first anomaly
    if fault_phase_s > 0 and (is_cut_short or plan.is_measured_in_episodes):
        results.tested["seconds"] = round(fault_phase_s, 1)


def _get_event_fields(events: Events, name: str) -> dict[str, Any]:
    """Return the fields of the run's first event with this name."""
    first_event = next((event for event in events if event["event"] == name), {})
    return {field: value for field, value in first_event.items() if field not in ("event", "time")}
