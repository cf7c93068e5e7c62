"""Turns the results of one part of an assessment into its row: the figures, the findings, and which of those are accepted."""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Iterator, Mapping

from splitbrain.harness.check.losses.write_account import NOT_READ, may_hide_loss
from splitbrain.harness.core.durations import format_upper_bound
from splitbrain.harness.core.failures import get_expectation
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.fault_costs import FaultCost
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdict import CUT_SHORT, OTHER_REASON, Reason
from splitbrain.harness.store.accepted_rows import LOST_WRITE, name_finding
from splitbrain.harness.store.assessed_rows import AssessedRow, RowFinding
from splitbrain.harness.store.assessment import Acceptance, Part
from splitbrain.harness.store.results import Results

CRASH, NOT_RECOVERED, TWO_PRIMARIES = "unexpected-exit", "not-recovered", "two-primaries"
NOT_PLAYED = "row-not-played"
UNHEALTHY = "stayed-unhealthy"
NOT_TESTED = "fault-not-tested"


def judge_row(part: Part, results: Results, is_cache: bool, accepted: Mapping[str, Acceptance]) -> AssessedRow:
    """Return the row of a part that has a verdict."""
    row = AssessedRow(part.service, part.failure, results.valid is True, says=part.says, part=part.folder)
    _add_loss(row, results)
    _add_downtime(row, results)
    _add_anomalies(row, results)
    _add_costs(row, results)
    if part.steps:
        _add_other_steps(row, results)
    if results.valid is False:
        row.findings = list(_list_findings(part, results))
        for finding in row.findings:
            if is_cache and finding.type == LOST_WRITE:
                finding.is_cache_loss = True
            elif acceptance := accepted.get(finding.name):
                finding.exceeds = _explain_excess(finding, acceptance, row, results)
                finding.accepted = "" if finding.exceeds else acceptance.reason
        if row.findings and not any(finding.fails for finding in row.findings):
            row.reasons = list(_list_hidden_doubts(part, results))
            row.valid = "unknown" if row.reasons else True
    elif results.valid is not True:
        row.valid = "unknown"
        row.reasons = results.list_reasons() or [Reason(OTHER_REASON, "no checker reached a verdict")]
    if part.unhealthy:
        row.recovered_s = None
    if row.valid is not False and (doubts := list(_list_row_doubts(part, results))):
        row.valid, row.reasons = "unknown", [*row.reasons, *doubts]
    return row


def _list_row_doubts(part: Part, results: Results) -> Iterator[Reason]:
    """Yield what denies a row its VALID, although its run could not know of it."""
    if part.unhealthy and TWO_PRIMARIES not in results.broken:  # who accepts that they remain cannot ask for a healthy system
        yield Reason(UNHEALTHY, part.unhealthy)
    for fault, wanted in Counter(part.steps).items():  # a run is content once any of its faults has had an effect
        exercised = results.coverage.get("faults", {}).get(fault, {}).get("exercised", 0)
        if exercised < wanted:
            yield Reason(NOT_TESTED, f"only {exercised} of its {format_count(wanted, 'step')} with the fault {fault} had an effect")


def find_main_cost(results: Results) -> FaultCost | None:
    """Return the cost of the fault under which writes were down for longest, or None if no fault was injected."""
    costs = [cost for cost in results.availability if cost.ops]
    return max(costs, key=lambda cost: cost.writes.down_s if cost.writes else -1.0, default=None)


def measure_longest_outage(results: Results) -> float | None:
    """Return the seconds of the longest outage of writes or reads; None if there is no figure, or one never ended."""
    outages = [outage for cost in results.availability for outage in (cost.writes, cost.reads) if outage]
    if not all(outage.ended for outage in outages):
        return None
    return max((outage.down_s for outage in outages), default=None)


def has_lost_first_writes(results: Results) -> bool:
    """Return whether a loss reaches back to the beginning of the load, so that a longer load may have lost more."""
    return any(burst.is_initial for counts in results.at_end for loss in counts.lost for burst in loss.bursts)


def _add_loss(row: AssessedRow, results: Results) -> None:
    lost = sum(counts.on_no_node for counts in results.at_end)
    is_decided = bool(results.at_end) and not any(may_hide_loss(counts) for counts in results.at_end)
    if lost or is_decided:
        row.lost = lost
    if not has_lost_first_writes(results):
        row.loss_s = max((cost.loss_s for cost in results.availability if cost.loss_s is not None), default=None)


def _add_downtime(row: AssessedRow, results: Results) -> None:
    broken = [anomaly.witness.get("node") for anomaly in results.anomalies if anomaly.type == NOT_RECOVERED]
    row.not_recovered = [results.names.get(node, node) for node in broken if node]
    cost = find_main_cost(results)
    if cost is None:
        return
    row.new_primary = results.names.get(cost.new_primary, cost.new_primary)
    outage = cost.writes
    if outage is not None:
        row.writes_down_s = outage.down_s
    if cost.to_s is None or cost.healing_s is None:
        return
    # Starting the nodes is a part of the recovery, and some may serve long before the last one has started.
    row.fault_s = round(cost.healing_s - cost.from_s, 3)
    row.recovered_s = _measure_recovery(cost, results)
    if outage is not None and outage.down_s and outage.ended:
        margin_s = min(outage.precision_s, row.fault_s / 2)  # a short absence may be within the precision
        began_before_heal = outage.from_s + margin_s < cost.healing_s  # otherwise the node's return may have caused it
        row.down_until_healed = began_before_heal and outage.to_s >= cost.healing_s


def _add_anomalies(row: AssessedRow, results: Results) -> None:
    ended = [period.to_s - period.from_s for period in results.several_primaries if period.to_s is not None]
    row.two_primaries_s = round(sum(ended, 0.0), 3)
    row.two_primaries_remain = len(ended) < len(results.several_primaries)
    if results.staleness is not None:
        row.stale_reads, row.stale_s = results.staleness.stale, results.staleness.max_s


def _add_costs(row: AssessedRow, results: Results) -> None:
    """Add what the project has never asked for. The row's downtime must be known."""
    row.left_down, row.cures = list(results.left_down), list(results.cures)
    cost = find_main_cost(results)
    if not row.left_down or not row.down_until_healed or cost is None:
        return
    # If Docker starts some of the failed nodes, nothing shows that those alone would not serve again.
    are_all_hit = get_expectation(row.failure) is Expectation.RETURN
    primaries = set() if are_all_hit else {results.names.get(node, node) for node in cost.primaries}
    row.stays_down = results.stays_down or (bool(primaries) and primaries.issubset(row.left_down))


def _measure_recovery(cost: FaultCost, results: Results) -> float | None:
    """Return the seconds from the end of a fault until all nodes were ready, or None if that was not observed."""
    if cost.to_s is None or cost.healing_s is None or cost.rejoined_s is None or NOT_RECOVERED in results.broken:
        return None
    return round(cost.to_s + cost.rejoined_s - cost.healing_s, 3)


def _add_other_steps(row: AssessedRow, results: Results) -> None:
    """Give a row with several steps the last takeover and the longest recovery of any, not only those of the longest outage."""
    costs = [cost for cost in results.availability if cost.ops]
    if successors := [cost.new_primary for cost in costs if cost.new_primary]:
        row.new_primary = results.names.get(successors[-1], successors[-1])
    observed = [seconds for cost in costs if (seconds := _measure_recovery(cost, results)) is not None]
    is_complete = len(observed) == len(costs)  # a recovery that was not observed may have been the longest
    row.recovered_s = max(observed, default=None) if is_complete else None


def _list_findings(part: Part, results: Results) -> Iterator[RowFinding]:
    for type_ in results.broken:
        count = results.counts.get(type_, 1)
        if type_ == CRASH:  # who accepts one crash must still hear of another
            kinds = Counter(anomaly.kind for anomaly in results.anomalies if anomaly.type == CRASH and anomaly.kind)
            for kind, own_count in kinds.items():
                name = name_finding(f"{CRASH}-{zlib.crc32(kind.encode()):08x}", part.failure, part.service)
                yield RowFinding(name, type_, own_count, kind)
            count -= kinds.total()
            if count <= 0:
                continue
        if type_ == LOST_WRITE:
            count = sum(counts.on_no_node + counts.on_some_nodes for counts in results.at_end) or count
        yield RowFinding(name_finding(type_, part.failure, part.service), type_, count)
    for name, checker in results.checkers.items():
        if checker.get("valid") is False and not checker.get("counts"):  # a user's checker need not name a type
            yield RowFinding(name_finding(name, part.failure, part.service), name, 1)


def _explain_excess(finding: RowFinding, acceptance: Acceptance, row: AssessedRow, results: Results) -> str:
    """Return how a finding is not within its bounds, or ""."""
    if acceptance.max_count is not None and finding.count > acceptance.max_count:
        return f"{finding.count:,} is over the accepted count of {acceptance.max_count:,}"
    if (limit_s := acceptance.max_loss_s) is not None:
        if any(counts.on_some_nodes for counts in results.at_end):
            return "some writes are missing on only some nodes, which max_loss does not accept"
        if row.loss_s is None:
            return f"nothing shows that only the accepted {limit_s:g} s of writes can be lost"
        if row.loss_s > limit_s or limit_s == 0:
            return f"{format_upper_bound(row.loss_s)} s of writes is over the accepted loss of {limit_s:g} s"
    if (limit_s := acceptance.max_outage_s) is not None:
        down_s = measure_longest_outage(results)
        if down_s is None:
            return f"nothing shows that the outage ends within the accepted {limit_s:g} s"
        if down_s > limit_s:
            return f"{down_s:.1f} s is over the accepted outage of {limit_s:g} s"
    return ""


def _list_hidden_doubts(part: Part, results: Results) -> Iterator[Reason]:
    """Yield what would have made an invalid part unknown, had it found nothing."""
    if part.is_missing:
        yield Reason(NOT_PLAYED, part.not_played or "its run is incomplete")
    if results.cut_short:
        yield Reason(CUT_SHORT, "the run was cut short", results.cut_short)
    has_fault_lost_writes = any(cost.ops and cost.lost for cost in results.availability)
    for name, checker in results.checkers.items():
        # A power cut that finds no written file counts as idle, but the loss shows its effect.
        if has_fault_lost_writes and set(checker.get("codes", ())) == {NOT_TESTED}:
            continue
        # Who accepts that a node stays broken cannot ask for its final read.
        if name == "coverage" and set(checker.get("codes", ())) == {NOT_READ.code} and _are_only_broken_nodes_unread(results):
            continue
        if checker.get("valid") == "unknown":
            code = next(iter(checker.get("codes", ())), OTHER_REASON)
            yield Reason(code, checker.get("reason") or f"the checker {name} reached no verdict")
    for counts in results.at_end:
        if may_hide_loss(counts):
            yield from counts.doubts


def _are_only_broken_nodes_unread(results: Results) -> bool:
    """Return whether the final reads missed some nodes that did not recover, and reached all others."""
    broken = {anomaly.witness.get("node") for anomaly in results.anomalies if anomaly.type == NOT_RECOVERED}
    unread = {node for counts in results.at_end for node in counts.unread}
    return bool(unread) and unread <= broken and all(counts.nodes for counts in results.at_end)
