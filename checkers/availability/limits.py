"""Judges outages against the user's limits and the target's promise.

An outage is a violation only if it exceeds the limit whatever the error of the measurement is. It passes only if it cannot have exceeded
the limit. Between the two, the verdict is unknown. Time in which the machine was overloaded counts as such an error.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from splitbrain.checkers.availability.costs import has_ended, measure_longest_gap
from splitbrain.checkers.availability.findings import Findings, name_subject
from splitbrain.checkers.availability.groups import Group, get_end, get_onset
from splitbrain.checkers.availability.majority import Majority
from splitbrain.checkers.availability.outages import MIN_OUTAGE_NS, Measured, Service
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import SECOND, Span, measure_within, to_seconds
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, measure_overload_s
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.core.verdicts.verdict import Reason

TOO_LONG_HINT = "shorten the failure detection of the system and of any proxy, or raise the limit if this outage is acceptable"
MAJORITY_HINT = "read in the healthy nodes' logs (logs/ in the run folder) what they were waiting for"
PRECISION_HINT = "measure more precisely, with a higher --rate, a shorter --op-timeout or a less busy machine"
SLOW_HINT = "judge slow answers with --max-latency"
UNDECIDED = "outage-undecided"


class Limits:
    """Applies --max-outage (`default_s`), and the limits of the schedule's lines."""

    def __init__(self, run: Run, services: Mapping[str, Service], default_s: float | None, findings: Findings) -> None:
        self._run, self._services, self._default_s, self._findings = run, services, default_s, findings
        self._exceeded: dict[tuple[str, Span, tuple[int, ...]], float] = {}  # the kind, gap and keys of an outage -> the limit it broke

    def judge(self, group: Group, cost: FaultCost) -> None:
        """Judge the outages of one row, and enter the result there."""
        cost.max_outage_s = self._find_largest_limit(group.faults)
        if cost.max_outage_s is None:
            return
        self.judge_outages(group, cost)
        if not cost.too_long:
            self._check_observed(group, cost, cost.max_outage_s)
            self._findings.doubts += doubt_slow_gaps(self._services, group, cost.max_outage_s)

    def enter_row(self, row: Group, cost: FaultCost) -> None:
        """Enter the limit into one row of a group that has been judged, and whether an outage of that row broke it."""
        cost.max_outage_s = self._find_largest_limit(row.faults)
        for outage in sorted(row.outages, key=lambda outage: outage.length):
            if (limit_s := self._exceeded.get((outage.kind, outage.gap, outage.keys))) is not None:
                cost.too_long, cost.max_outage_s = True, limit_s

    def judge_outages(self, group: Group, cost: FaultCost) -> None:
        """Judge only the outages that were seen."""
        for outage in sorted(group.outages, key=lambda outage: outage.length):
            self._judge_outage(outage, self._list_suspects(group, outage), cost)

    def _get_limit(self, fault: FaultInterval) -> float | None:
        return self._run.get_limit(fault, "max_outage_s", self._default_s)

    def _find_largest_limit(self, faults: Sequence[FaultInterval]) -> float | None:
        return max((limit_s for limit_s in map(self._get_limit, faults) if limit_s is not None), default=self._default_s)

    def _list_suspects(self, group: Group, outage: Measured) -> list[FaultInterval]:
        """Return the faults that may have caused or prolonged an outage. One that began after it was too long already is no excuse."""
        onset = get_onset(outage)
        earlier = [fault for fault in group.faults if fault.start <= onset]
        suspects = [fault for fault in earlier if get_end(fault) >= outage.gap.start] or sorted(earlier, key=get_end)[-1:]
        for fault in group.faults[len(earlier) :]:
            if fault.start >= outage.gap.end:
                break
            limit_s = self._find_largest_limit(suspects)
            if limit_s is not None and measure_within(outage.down, end=fault.start) > limit_s * SECOND:
                break
            suspects.append(fault)
        return suspects

    def _judge_outage(self, outage: Measured, suspects: Sequence[FaultInterval], cost: FaultCost) -> None:
        limit_s = self._find_largest_limit(suspects)
        if limit_s is None:
            return
        subject = name_subject(outage)
        excessive = f"{subject} were down for {outage.length / SECOND:.1f} s, over the limit of {limit_s:g} s"
        if outage.at_least > limit_s * SECOND and None in map(self._get_limit, suspects):
            hint = "give each of these lines a max_outage, or leave time between them"
            self._findings.doubts.append(Reason(UNDECIDED, f"{excessive}, but a fault without a limit took part", cost.occasion, hint))
        elif _is_explained_by_overload(self._run, outage, outage.at_least / SECOND - limit_s):
            self._findings.doubts.append(Reason(UNDECIDED, f"{excessive}, but the machine was overloaded", cost.occasion, OVERLOAD_HINT))
        elif outage.at_least > limit_s * SECOND:
            cost.too_long, cost.max_outage_s = True, limit_s
            self._exceeded[outage.kind, outage.gap, outage.keys] = limit_s
            self._findings.add_violation("outage-too-long", f"{excessive}, when {cost.occasion}", outage, TOO_LONG_HINT)
        elif not has_ended(self._services[outage.kind], outage) and outage.at_least >= MIN_OUTAGE_NS:
            headline = f"{subject} were still down when the load ended, so the outage may exceed the limit of {limit_s:g} s"
            self._findings.doubts.append(Reason(UNDECIDED, headline, self._findings.describe(outage), "use a longer --time-limit"))
        elif outage.at_most > limit_s * SECOND:
            bounds = f"{outage.at_least / SECOND:.1f} to {outage.at_most / SECOND:.1f} s"
            headline = f"{subject} were down for {bounds}, which may or may not exceed the limit of {limit_s:g} s"
            self._findings.doubts.append(Reason(UNDECIDED, headline, f"that was when {cost.occasion}", PRECISION_HINT))

    def _check_observed(self, group: Group, cost: FaultCost, limit_s: float) -> None:
        """Doubt a row in which an outage over the limit could have gone unseen. Many workloads hardly read, so only writes count."""
        writes = self._services["writes"]
        if not len(writes.served):
            return
        unseen = measure_longest_gap(writes, group)
        judged = [outage.at_most for outage in group.outages if outage.kind == writes.kind]
        if group.faults and cost.writes is None:
            headline = f"no client tried to write when {cost.occasion}, so the limit of {limit_s:g} s was not tested"
            self._findings.doubts.append(Reason(UNDECIDED, headline, hint=PRECISION_HINT))
        elif unseen > max(limit_s * SECOND, MIN_OUTAGE_NS, *judged):
            headline = f"writes were not observed for {unseen / SECOND:.1f} s, which is more than the limit of {limit_s:g} s"
            detail = f"too few clients asked, they got only slow or negative answers, or the harness stalled, when {cost.occasion}"
            self._findings.doubts.append(Reason(UNDECIDED, headline, detail, PRECISION_HINT))


def doubt_slow_gaps(services: Mapping[str, Service], group: Group, limit_s: float, majority: Majority | None = None) -> list[Reason]:
    """Doubt a limit if clients waited for longer between slow answers. With `majority`, only the time with a healthy one counts."""
    doubts = []
    for service in services.values():
        for gap in service.select_slow_gaps(group.window):
            length = gap.length if majority is None else majority.measure(gap).length
            if length > limit_s * SECOND:
                headline = f"{service.kind} got no answer for {length / SECOND:.1f} s, which is more than the limit of {limit_s:g} s"
                doubts.append(Reason(UNDECIDED, headline, "the answers around that time were slow, so it need not be an outage", SLOW_HINT))
    return doubts


def _is_explained_by_overload(run: Run, outage: Measured, excess_s: float) -> bool:
    """Return whether an outage is over its limit, but by no more than the time for which the machine was overloaded meanwhile."""
    return 0 < excess_s <= measure_overload_s(run.events, outage.gap.start, outage.gap.end)


def enter_majority(majority: Majority, group: Group, cost: FaultCost) -> None:
    """Enter the longest outage with a healthy majority into the row."""
    parts = map(majority.measure, group.outages)
    cost.majority_down_s = max((to_seconds(part.length) for part in parts if part.at_least >= MIN_OUTAGE_NS), default=None)


def judge_majority(run: Run, majority: Majority, promised_s: float | None, group: Group, cost: FaultCost, findings: Findings) -> None:
    """Enter the longest outage with a healthy majority into the row, and judge each against the target's promise, if it has one."""
    enter_majority(majority, group, cost)
    if promised_s is None:
        return
    for outage in group.outages:
        part = majority.measure(outage)
        if part.at_least < MIN_OUTAGE_NS or part.length <= promised_s * SECOND:
            continue
        seen = f"{name_subject(outage)} were down for {part.length / SECOND:.1f} s with a healthy majority"
        if _is_explained_by_overload(run, outage, part.at_least / SECOND - promised_s):
            findings.doubts.append(Reason(UNDECIDED, f"{seen}, but the machine was overloaded", hint=OVERLOAD_HINT))
        elif part.at_least > promised_s * SECOND:
            findings.add_violation("majority-outage", f"{seen}, but the target promises at most {promised_s:g} s", outage, MAJORITY_HINT)
        else:
            findings.doubts.append(Reason(UNDECIDED, f"{seen}, too close to the promised {promised_s:g} s to decide", hint=PRECISION_HINT))
