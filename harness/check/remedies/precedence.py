"""Finds what must be repaired by hand before an override may make a change, because the change would otherwise fail or harm."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from splitbrain.harness.check.jobs.case import read_recorded_case
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.protocols.repairs import FAILED_SAVE, RESTART
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.results import Results


def explain_crash_loop(services: Collection[str], parts: Iterable[Results], written: Collection[str]) -> str:
    """Return why an override that makes the actions `written` may not give these services a restart policy, as a clause; "" if it may."""
    for part in parts:
        repaired = {node for fix in part.fixes if fix.action in written for node in fix.nodes}
        unstartable = (_find_nodes(part, "unexpected-exit") & _find_nodes(part, "not-recovered")) - repaired
        # Damage to a disk is rare, and a policy still helps after any other failure. So only a cause that needs no damage counts then.
        if unstartable and any(fault.impact.disk for fault in read_recorded_case(Path(part.path)).timeline.faults):
            unstartable &= {node for fix in part.fixes if fix.mechanism == RESTART for node in fix.nodes}
        if names := sorted(set(_name_services(part, unstartable)).intersection(services)):
            return f"{', '.join(names)} cannot start again, and a policy would only repeat that crash, so first repair the start"
    return ""


def explain_failed_save(services: Collection[str], parts: Iterable[Results]) -> str:
    """Return why the servers of these services may not be told to write more to their disks, as a clause; "" if they may."""
    for part in parts:
        unable = {node for fix in part.fixes if fix.mechanism == FAILED_SAVE for node in fix.nodes}
        if names := sorted(set(_name_services(part, unable)).intersection(services)):
            return f"{', '.join(names)} must first be able to write to the data folder"
    return ""


def _find_nodes(part: Results, anomaly_type: str) -> set[str]:
    return {str(anomaly.witness.get("node")) for anomaly in part.anomalies if anomaly.type == anomaly_type}


def _name_services(part: Results, nodes: Collection[str]) -> Iterator[str]:
    if nodes:
        roles = get_nodes(read_events(Path(part.path, "events.jsonl"))).roles
        yield from (roles[node] for node in nodes if node in roles)
