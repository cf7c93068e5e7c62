"""Explains why a node could not start, rejoin or save its data in a fault, from the line that it logged."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.mechanisms import Evidence, blame_crash
from splitbrain.harness.check.losses.write_fates import take_sample
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.core.protocols.repairs import FAILED_SAVE, FULL_DISK, MECHANISMS, REJOIN, TORN_FILE, Repair
from splitbrain.harness.core.settings.registry import collect_from_targets
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.fixes import Fix, FoundRisk
from splitbrain.harness.store.results import Results

BROKEN_NODE_TYPES = frozenset({"not-recovered", "unexpected-exit"})
TWO_PRIMARIES = "two-primaries"


def list_repairs() -> list[Repair]:
    """Return those of all registered targets, in the order in which a verdict names them."""
    return sorted(collect_from_targets("known_repairs"), key=lambda repair: MECHANISMS.index(repair.mechanism))


def select_repairs(case: Case, results: Results, evidence: Evidence, risks: Sequence[FoundRisk]) -> list[Fix]:
    """Return a fix for each known reason that a node has logged since the first fault that can cause it."""
    causes = {mechanism: _list_causes(mechanism, evidence, results) for mechanism in MECHANISMS}
    if not any(causes.values()):  # so that no target is imported in vain
        return []
    fixes = []
    for repair in list_repairs():
        at_risk = [node for found in risks if found.risk.change and repair.needs in found.risk.change.settings for node in found.nodes]
        if not causes[repair.mechanism] or (repair.needs and not at_risk):
            continue
        if repair.mechanism == FAILED_SAVE:
            nodes, says = _find_failed_saves(case, repair, evidence, causes[FAILED_SAVE])
        else:
            broken = _find_broken(case, repair, results, evidence, causes[repair.mechanism])
            nodes, says = broken and (at_risk or broken), repair.says
        if nodes:
            fixes.append(Fix(says, repair.action, repair.mechanism, cost=repair.cost, nodes=nodes, change=repair.change))
    return fixes


def list_unsaved_nodes(case: Case, evidence: Evidence, found: FoundRisk) -> list[str]:
    """Return the nodes with a risk, except those that logged at each of their ends that they had saved all their data."""
    if not found.risk.saved_line:
        return found.nodes
    pattern = re.compile(found.risk.saved_line)

    def has_saved(node: str) -> bool:
        crashes = [crash for crash in evidence.crashes if node in evidence.struck[crash.invoked]]
        return bool(crashes) and all(_find_line(case, node, pattern, crash.start, crash.end) for crash in crashes)

    return [node for node in found.nodes if not has_saved(node)]


def _list_causes(mechanism: str, evidence: Evidence, results: Results) -> list[FaultInterval]:
    """Return the run's faults after which a repair's line means what the repair says."""
    if mechanism == REJOIN:
        return evidence.faults if TWO_PRIMARIES in results.broken else []
    if mechanism == FULL_DISK:
        return [fault for fault in evidence.faults if fault.kind == "disk_full"]
    if any(fault.impact.disk in ("damaged", "failing") for fault in evidence.faults):  # a bad disk causes the same lines as a crash
        return []
    return [crash for crash in evidence.crashes if mechanism != TORN_FILE or crash.impact.cuts_power]


def _find_broken(case: Case, repair: Repair, results: Results, evidence: Evidence, causes: Sequence[FaultInterval]) -> list[str]:
    witnesses = [anomaly.witness for anomaly in results.anomalies if anomaly.type in BROKEN_NODE_TYPES]
    broken = {witness.get("node") for witness in witnesses}
    since = min(cause.start for cause in causes)
    suspects = [node for node in sorted(case.timeline.roles) if node in broken or (repair.is_fatal and node in evidence.serving)]
    quoted = {witness.get("node") for witness in witnesses if repair.line.search(str(witness.get("line", "")))}
    return [node for node in suspects if node in quoted or _find_line(case, node, repair.line, since)]


def _find_failed_saves(case: Case, repair: Repair, evidence: Evidence, stops: Sequence[FaultInterval]) -> tuple[list[str], str]:
    """Return the nodes whose end has lost writes, and which logged the line as they were stopped; and the cause, with that line."""
    losers = {node for write in take_sample(evidence.fates.lost) for node in blame_crash(write, evidence)}
    lines = {node: line for node in sorted(losers) for stop in stops if (line := _find_line(case, node, repair.line, stop.start, stop.end))}
    if not lines:
        return [], ""
    node, line = next(iter(lines.items()))
    return list(lines), f"{repair.says}; {node}{LOGGED_MARKER}{quote_text(line)}"


def _find_line(case: Case, node: str, pattern: re.Pattern[str], since: int, until: int | None = None) -> str:
    """Return a node's first matching line in a period, which by default lasts to the end of the run; "" if there is none."""
    lines = case.context.service_lines
    logged = lines.read_node(node, since, until or case.context.log.end) if lines is not None else ()
    return next((line.text for line in logged if pattern.search(line.text)), "")
