"""Explains why a node could not start or rejoin after a fault, from the line that it logged."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.mechanisms import Evidence
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.protocols.repairs import FULL_DISK, MECHANISMS, RESTART, Repair
from splitbrain.harness.core.settings.registry import collect_from_targets
from splitbrain.harness.core.verdicts.fixes import Fix, FoundRisk
from splitbrain.harness.store.results import Results

BROKEN_NODE_TYPES = frozenset({"not-recovered", "unexpected-exit"})


def list_repairs() -> list[Repair]:
    """Return those of all registered targets, in the order in which a verdict names them."""
    return sorted(collect_from_targets("known_repairs"), key=lambda repair: MECHANISMS.index(repair.mechanism))


def select_repairs(case: Case, results: Results, evidence: Evidence, risks: Sequence[FoundRisk]) -> list[Fix]:
    """Return a fix for each known reason that a node has logged since the first fault that can cause it."""
    if not any(_list_causes(mechanism, evidence) for mechanism in MECHANISMS):  # so that no target is imported in vain
        return []
    witnesses = [anomaly.witness for anomaly in results.anomalies if anomaly.type in BROKEN_NODE_TYPES]
    broken = {witness.get("node") for witness in witnesses}
    fixes = []
    for repair in list_repairs():
        causes = _list_causes(repair.mechanism, evidence)
        at_risk = [node for found in risks if found.risk.change and repair.needs in found.risk.change.settings for node in found.nodes]
        if not causes or (repair.needs and not at_risk):
            continue
        since = min(cause.start for cause in causes)
        suspects = [node for node in sorted(evidence.serving) if repair.is_fatal or node in broken]
        quoted = {witness.get("node") for witness in witnesses if repair.line.search(str(witness.get("line", "")))}
        if nodes := [node for node in suspects if node in quoted or _has_logged(case, node, repair.line, since)]:
            fixes.append(Fix(repair.says, repair.action, repair.mechanism, cost=repair.cost, nodes=at_risk or nodes, change=repair.change))
    return fixes


def _list_causes(mechanism: str, evidence: Evidence) -> list[FaultInterval]:
    """Return the run's faults after which a repair's line means what the repair says."""
    if mechanism == FULL_DISK:
        return [fault for fault in evidence.faults if fault.kind == "disk_full"]
    if any(fault.impact.disk in ("damaged", "failing") for fault in evidence.faults):  # a bad disk causes the same lines as a crash
        return []
    return [crash for crash in evidence.crashes if mechanism == RESTART or crash.impact.cuts_power]


def _has_logged(case: Case, node: str, pattern: re.Pattern[str], since: int) -> bool:
    lines = case.context.service_lines
    return lines is not None and any(pattern.search(line.text) for line in lines.read_node(node, since, case.context.log.end))
