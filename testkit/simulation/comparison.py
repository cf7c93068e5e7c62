"""Holds the results of one run against the truth. Each function yields a sentence for each thing that is wrong."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from itertools import combinations, islice
from math import inf

from splitbrain.checkers.availability.outages import MIN_OUTAGE_NS
from splitbrain.harness.core.events.load import LoadEnded
from splitbrain.harness.core.events.primaries import TermBegan
from splitbrain.harness.core.verdicts.fault_costs import FaultCost, Outage
from splitbrain.harness.core.verdicts.verdict import Loss
from splitbrain.harness.run.watchers.primary_watcher import PRIMARIES_EVERY_S
from splitbrain.harness.store.events import read_events
from testkit.simulation.running import Run
from testkit.simulation.target import UNSYNCED
from testkit.simulation.truth import LostWrite, Period, Truth

ROUNDING_S = 0.011  # results give some times in hundredths of a second
TENTHS_S = 0.1  # and the beginning and the end of several primaries in tenths
MILLISECONDS_S = 0.001  # and the age of a stale read in thousandths
POLL_S = PRIMARIES_EVERY_S + ROUNDING_S  # a run learns of a change of roles only with its next poll
MIN_OUTAGE_S = MIN_OUTAGE_NS / 1e9  # a run reports no shorter outage


def list_mismatches(run: Run) -> list[str]:
    """Return all that a run's results get wrong."""
    comparisons = (
        compare_verdict,
        compare_losses,
        compare_blame,
        compare_moments,
        compare_lost_seconds,
        compare_fixes,
        compare_downtime,
        compare_rows,
        compare_rejoins,
        compare_terms,
        compare_failovers,
        compare_rivals,
        compare_staleness,
    )
    truth = run.truth
    return [mismatch for compare in comparisons for mismatch in compare(run, truth)]


def compare_verdict(run: Run, truth: Truth) -> Iterator[str]:
    """A run finds a loss or a broken node exactly if there was one, and nothing else. Stale reads are compared apart."""
    expected = {kind for kind, is_true in (("lost-write", truth.lost), ("not-recovered", truth.stuck)) if is_true}
    if truth.left_down:
        expected.add("stays-down")
    if truth.emptied:
        expected.add("erases-data")
    if set(run.results.broken) - {"stale-read"} != expected:
        yield f"it is {run.results.label} ({run.results.counts}), with {len(truth.lost)} lost writes and the stuck nodes {truth.stuck}"


def compare_losses(run: Run, truth: Truth) -> Iterator[str]:
    """The counts of acknowledged and of lost writes are exact."""
    accounts = run.results.at_end
    counted = sum(each.acknowledged for each in accounts), sum(each.on_no_node for each in accounts)
    if counted != (truth.acknowledged, len(truth.lost)):
        yield f"(acknowledged, lost) is {counted}, and truly {truth.acknowledged, len(truth.lost)}"
    if (by_fault := sum(cost.lost or 0 for cost in run.results.availability)) != len(truth.lost):
        yield f"the faults' rows have {by_fault} lost writes, and truly there are {len(truth.lost)}"


def compare_blame(run: Run, truth: Truth) -> Iterator[str]:
    """No fault is blamed with certainty for a write that it did not destroy, and none is cleared of one that it did."""
    for cost in run.results.availability:
        own = set(cost.ops)
        at_most = sum(not own.isdisjoint(write.faults) for write in truth.lost)
        at_least = sum(own.issuperset(write.faults) for write in truth.lost)
        certain, possible = (cost.lost or 0) - cost.lost_in_doubt, (cost.lost or 0) + cost.maybe_lost
        if certain > at_most or possible < at_least:
            yield f"{cost.fault} is blamed for {certain} to {possible} lost writes, and truly destroyed {at_least} to {at_most}"
    for loss in (loss for account in run.results.at_end for loss in account.lost):
        causes = {fault for write in _select_writes(truth, loss) for fault in write.faults}
        if loss.candidates is not None and causes.isdisjoint(loss.candidates):
            yield f"the loss from {loss.acknowledged_s[0]} s has the candidates {loss.candidates}, and truly the causes {sorted(causes)}"


def compare_moments(run: Run, truth: Truth) -> Iterator[str]:
    """Writes are said to have disappeared neither before they were acknowledged, nor after they were gone."""
    for loss in (loss for account in run.results.at_end for loss in account.lost):
        writes, (earliest_s, latest_s) = _select_writes(truth, loss), loss.between_s
        if len(writes) < loss.count:
            yield f"{loss.count} lost writes are said to be acknowledged within {loss.acknowledged_s}, and truly {len(writes)} were"
        elif latest_s + ROUNDING_S < loss.acknowledged_s[1]:
            yield f"writes that were acknowledged until {loss.acknowledged_s[1]} s are said to be missing at {latest_s} s"
        elif earliest_s - ROUNDING_S > (gone_s := max(write.gone_s for write in writes)):
            yield f"writes that were gone at {gone_s:.3f} s are said to have disappeared after {earliest_s} s"


def compare_lost_seconds(run: Run, truth: Truth) -> Iterator[str]:
    """Unless a row is in doubt, its loss begins with its first lost write, and is not understated: --max-loss rests on that."""
    for cost in run.results.availability:
        times = [write.acknowledged_s for write in truth.lost if write.faults == cost.ops]
        if len(cost.ops) != 1 or not times or cost.lost_in_doubt or cost.maybe_lost or cost.lost != len(times):
            continue
        if cost.lost_from_s is None or abs(cost.lost_from_s - min(times)) > ROUNDING_S:
            yield f"{cost.fault}: its loss is said to begin at {cost.lost_from_s} s, and truly did at {min(times):.3f} s"
        longest_s = max(burst[-1] - burst[0] for burst in _split_at_pauses(times))
        if cost.loss_s is not None and cost.loss_s + ROUNDING_S < longest_s:
            yield f"{cost.fault}: it is said to have lost {cost.loss_s} s of writes, and truly lost {longest_s:.3f} s in a row"


def _split_at_pauses(times: list[float]) -> list[list[float]]:
    """Divide ascending times wherever an outage may lie between them, since that does not count."""
    bursts = [[times[0]]]
    for time in times[1:]:
        if time - bursts[-1][-1] >= MIN_OUTAGE_S:
            bursts.append([])
        bursts[-1].append(time)
    return bursts


def _select_writes(truth: Truth, loss: Loss) -> list[LostWrite]:
    first_s, last_s = loss.acknowledged_s
    return [write for write in truth.lost if first_s - ROUNDING_S <= write.acknowledged_s <= last_s + ROUNDING_S]


def compare_fixes(run: Run, truth: Truth) -> Iterator[str]:
    """Syncing is named as a fix only if a power cut has destroyed a lost write."""
    if any(fix.action == UNSYNCED.action for fix in run.results.fixes) and not any(write.was_unsynced for write in truth.lost):
        yield "syncing is named as a fix, although no lost write was unsynced in a power cut"


def compare_rejoins(run: Run, truth: Truth) -> Iterator[str]:
    """No node is said to have rejoined while it was still absent."""
    rows = run.results.availability
    for cost in rows:
        if cost.rejoined_s is None or cost.to_s is None:
            continue
        others = [row for row in rows if row is not cost and row.ops and row.from_s < cost.to_s and cost.from_s < (row.to_s or inf)]
        injected_s = [_get_time_s(run, injection) for row in others for injection in row.ops]
        rejoined_s = cost.to_s + cost.rejoined_s
        absences = [absence for absence in truth.absences if cost.from_s - ROUNDING_S <= absence.from_s < cost.to_s]
        if others:  # then a row answers only for the nodes that it took away, and that no other fault has kept away
            own_s = [_get_time_s(run, injection) for injection in cost.ops]
            absences = [each for each in absences if _is_among(each.from_s, own_s) and not _is_shared(each, others, injected_s)]
        if late := [absence.node for absence in absences if _get_end(absence) > rejoined_s + ROUNDING_S]:
            yield f"{cost.fault}: all are said to have rejoined at {rejoined_s:.3f} s, when {late} did not answer"


def _is_shared(absence: Period, others: Iterable[FaultCost], injected_s: Iterable[float]) -> bool:
    """Return whether another row's fault ended or began during an absence."""
    return any(absence.from_s <= time_s <= _get_end(absence) for time_s in (*injected_s, *(row.to_s or inf for row in others)))


def _get_time_s(run: Run, position: int) -> float:
    with (run.folder / "history.jsonl").open("rb") as file:
        return float(json.loads(next(islice(file, position + 1, None)))["time"]) / 1e9  # the first line is the header


def _is_among(time_s: float, times_s: Iterable[float]) -> bool:
    return any(abs(time_s - each) <= ROUNDING_S for each in times_s)


def compare_rows(run: Run, truth: Truth) -> Iterator[str]:
    """An outage that truly began with an injection is in the row of that injection, and no row's outage is older than its faults."""
    rows = [cost for cost in run.results.availability if cost.ops]
    for cost in rows:
        injected_s = [_get_time_s(run, injection) for injection in cost.ops]
        longest_s = cost.writes.down_s + cost.writes.precision_s if cost.writes else 0.0
        for period in truth.outages:
            if period.to_s is None or not _is_among(period.from_s, injected_s):
                continue
            is_seen = any(
                row.writes and row.writes.down_s and _measure_overlap([period], row.writes.from_s, row.writes.to_s) for row in rows
            )
            if is_seen and period.to_s - period.from_s > max(longest_s, MIN_OUTAGE_S) + ROUNDING_S:
                yield f"{cost.fault} stopped writes from {period.from_s:.3f} to {period.to_s:.3f} s, but its row has {longest_s:.3f} s"
        if cost.writes is not None and cost.writes.down_s and cost.writes.to_s < cost.from_s:
            yield f"{cost.fault} is charged with an outage that ended at {cost.writes.to_s} s, before it began"


def compare_downtime(run: Run, truth: Truth) -> Iterator[str]:
    """Each figure is right within the precision that it states itself, and no outage is longer than its faults' figure allows."""
    reported = [(cost, cost.writes) for cost in run.results.availability if cost.writes is not None]
    for cost, outage in reported:
        true_s = _measure_true_outage(truth, outage)
        if abs(outage.down_s - true_s) > outage.precision_s + ROUNDING_S:
            yield f"{cost.fault}: down for {outage.down_s} ± {outage.precision_s} s from {outage.from_s} s, truly {true_s:.3f} s"
    for period in truth.outages:
        if period.to_s is None:  # it has no length, but then the run has a stuck node
            continue
        longest_s = max((outage.down_s + outage.precision_s for cost, outage in reported if _covers(cost, outage, period)), default=0)
        if period.to_s - period.from_s > max(longest_s, MIN_OUTAGE_S) + ROUNDING_S:
            yield f"writes were down from {period.from_s:.3f} to {period.to_s:.3f} s, but its faults cost at most {longest_s:.3f} s"


def _measure_true_outage(truth: Truth, outage: Outage) -> float:
    """Return for how long any shard was down between the successes around a reported outage. A run joins overlapping ones of shards."""
    down_s, counted_to_s = 0.0, outage.from_s
    for period in truth.outages:  # they are in order of their start
        down_s += _measure_overlap([period], counted_to_s, outage.to_s)
        counted_to_s = max(counted_to_s, _get_end(period))
    return down_s


def _covers(cost: FaultCost, outage: Outage, period: Period) -> bool:
    """Return whether a true outage belongs to the faults of this row."""
    return bool(_measure_overlap([period], min(cost.from_s, outage.from_s), max(cost.to_s or inf, outage.to_s)))


def compare_terms(run: Run, truth: Truth) -> Iterator[str]:
    """Each term that the run records was one, it records each that lasted for a poll, and it knows whether a fault hit a primary."""
    events = read_events(run.folder / "events.jsonl")
    began = [(event.node, event.at / 1e9) for event in events.select(TermBegan)]
    for node, at_s in began:
        if not _has_role(truth.claims, node, at_s - ROUNDING_S, at_s + ROUNDING_S):
            yield f"{node} is said to be primary at {at_s} s"
    last_poll_s = max(event.time for event in events.select(LoadEnded)) / 1e9
    for term in truth.terms:
        end_s = min(_get_end(term), last_poll_s)
        claims = [claim for claim in truth.claims if claim.node == term.node]
        was_visible = any(_measure_overlap([claim], term.from_s, end_s) > 2 * POLL_S for claim in claims)  # one poll may be missed
        if was_visible and not any(node == term.node and at_s <= end_s for node, at_s in began):
            yield f"the term of {term.node} from {term.from_s:.3f} s is missing"
    for cost in run.results.availability:
        for node in cost.primaries:
            if not _has_role(truth.terms, node, cost.from_s - POLL_S, cost.to_s or inf):
                yield f"{cost.fault}: {node} is said to have been primary"


def compare_failovers(run: Run, truth: Truth) -> Iterator[str]:
    """The node that is said to have taken over did so, and a takeover from a primary that a fault has hit is reported."""
    for cost in run.results.availability:
        if cost.new_primary:
            at_s = None if cost.new_primary_s is None else cost.from_s + cost.new_primary_s
            terms = [term for term in truth.terms if term.node == cost.new_primary and term.from_s >= cost.from_s - POLL_S]
            if not any(at_s is None or term.from_s - ROUNDING_S <= at_s <= _get_end(term) + ROUNDING_S for term in terms):
                yield f"{cost.fault}: {cost.new_primary} is said to have taken over, and served at {at_s} s"
        elif cost.ops and (successor := _find_lasting_successor(truth, cost)) and not _is_in_overlapping_row(run, cost, successor):
            yield f"{cost.fault}: {successor.node} took over at {successor.from_s:.3f} s, which is not reported"


def _is_in_overlapping_row(run: Run, cost: FaultCost, takeover: Period) -> bool:
    """Return whether a takeover is reported for another fault that began before it, and overlapped with this row's."""
    others = [row for row in run.results.availability if row is not cost and row.new_primary == takeover.node]
    return any(row.from_s <= takeover.from_s and cost.from_s < (row.to_s or inf) for row in others)


def _find_lasting_successor(truth: Truth, cost: FaultCost) -> Period | None:
    """Return the claim of a node that replaced a primary while these faults were in effect, and lasted for a poll."""
    leaders = {term.node for term in truth.terms if term.from_s < cost.from_s <= _get_end(term) + ROUNDING_S}
    claims = [claim for claim in truth.claims if cost.from_s < claim.from_s < (cost.to_s or inf) and claim.node not in leaders]
    return next((claim for claim in claims if leaders.intersection(cost.primaries) and _get_end(claim) - claim.from_s > POLL_S), None)


def compare_rivals(run: Run, truth: Truth) -> Iterator[str]:
    """Two primaries are reported for the times in which one shard had them, if those lasted for a poll."""
    pairs = [(one, other) for one, other in combinations(truth.claims, 2) if one.shard == other.shard]
    overlaps = [Period(one.shard, max(one.from_s, other.from_s), min(_get_end(one), _get_end(other))) for one, other in pairs]
    overlaps = [period for period in overlaps if period.from_s < _get_end(period)]
    reported = [Period(0, each.from_s, each.to_s) for each in run.results.several_primaries]
    for period in reported:
        true_s = _measure_overlap(overlaps, period.from_s - TENTHS_S, _get_end(period))
        if not true_s or _get_end(period) - period.from_s > true_s + POLL_S + TENTHS_S:
            yield f"several primaries are reported from {period.from_s} to {period.to_s} s, and truly there were for {true_s:.3f} s"
    for period in overlaps:
        if _get_end(period) - period.from_s > _measure_overlap(reported, period.from_s, _get_end(period)) + POLL_S + TENTHS_S:
            yield f"there were two primaries from {period.from_s:.3f} to {period.to_s:.3f} s, but the run reports {reported}"


def compare_staleness(run: Run, truth: Truth) -> Iterator[str]:
    """A row claims no more staleness than its reads had, and hardly less. The truth also has its final reads."""
    staleness = run.results.staleness
    if staleness is None:
        return
    stale = [age_s for age_s in truth.read_ages if age_s]
    if staleness.reads > len(truth.read_ages) or staleness.stale > len(stale):
        yield f"{staleness.stale} of {staleness.reads} reads are said to be stale, and truly {len(stale)} of {len(truth.read_ages)} were"
    true_s = max(stale, default=0.0)
    if not true_s - ROUNDING_S <= staleness.max_s <= true_s + MILLISECONDS_S:
        yield f"reads are said to be {staleness.max_s} s stale, and truly were {true_s:.3f} s"


def _get_end(period: Period) -> float:
    return inf if period.to_s is None else period.to_s


def _has_role(periods: Iterable[Period], node: str, from_s: float, to_s: float) -> bool:
    return _measure_overlap([period for period in periods if period.node == node], from_s, to_s) > 0


def _measure_overlap(periods: Iterable[Period], from_s: float, to_s: float) -> float:
    return sum(max(0.0, min(_get_end(period), to_s) - max(period.from_s, from_s)) for period in periods)
