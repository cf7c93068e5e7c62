"""Enters the latency and the failed requests into the rows of the table, and judges the latency against the user's limit."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.availability.findings import Findings
from splitbrain.checkers.availability.groups import Group, get_end
from splitbrain.checkers.availability.latency import Arrivals, Experience
from splitbrain.checkers.availability.outages import Service
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import SECOND, Span
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, measure_overload_s
from splitbrain.harness.core.settings.durations import format_latency
from splitbrain.harness.core.verdicts.fault_costs import FaultCost, Latency
from splitbrain.harness.core.verdicts.verdict import Reason

MIN_ANSWERS = 20  # fewer cannot show that a limit was kept
MAX_FAILED_SHARE = 0.9  # beyond it, the answers are those at the edges of an outage
MIN_SPAN_NS = SECOND  # of a fault that is over at once
UNDECIDED = "latency-undecided"
TOO_SLOW_HINT = "find what the requests waited for, or raise the limit if this latency is acceptable"
OUTAGE_HINT = "add --max-outage, so that requests during an outage count only towards that limit"
MORE_CLIENTS_HINT = "use a higher --concurrency"
MORE_ANSWERS_HINT = "measure more answers, with a higher --rate, a longer --op-timeout or more time between the faults"


class LatencyCosts:
    """Measures rows, and applies --max-latency (`default_s`) and the limits of the schedule's lines."""

    def __init__(self, run: Run, services: Sequence[Service], default_s: float | None, findings: Findings) -> None:
        self._run, self._default_s, self._findings = run, default_s, findings
        self._arrivals = Arrivals(services)
        self._healthy = self._arrivals.measure(self._arrivals.healthy_span)

    def judge(self, group: Group, cost: FaultCost) -> None:
        """Complete a row, whose `max_outage_s` must be set already."""
        measured = [self._arrivals.measure(span) for span in self._list_spans(group)]
        self._enter(cost, measured)
        limits = [self._run.get_limit(fault, "max_latency_s", self._default_s) for fault in group.faults]
        cost.max_latency_s = max((limit_s for limit_s in limits if limit_s is not None), default=self._default_s)
        if cost.max_latency_s is None:
            return
        if _has_limited_outages(group, cost):
            measured = self._measure_while_up(group)
            if cost.latency is not None and (slowest := _find_slowest(measured)):
                cost.latency.up_p99_s = _to_seconds(slowest.p99)
        self._apply_limit(group, cost, measured, cost.max_latency_s, has_unlimited_fault=None in limits)
        if not cost.too_slow:
            for limit_s in sorted({limit_s for limit_s in limits if limit_s is not None and limit_s < cost.max_latency_s}):
                self._apply_lower_limit(group, cost, limits, limit_s)

    def enter_row(self, row: Group, cost: FaultCost, whole: FaultCost) -> None:
        """Complete one row of a group whose cost, `whole`, has been judged. The row breaks a limit only if the group did."""
        of_others = [outage.gap for outage in row.others]
        self._enter(cost, [self._arrivals.measure(span, of_others) for span in self._list_spans(row)])
        cost.max_latency_s = whole.max_latency_s
        if cost.latency is None or cost.max_latency_s is None:
            return
        slowest_s = cost.latency.p99_s
        if _has_limited_outages(row, cost):
            slowest = _find_slowest(self._measure_while_up(row))
            cost.latency.up_p99_s = _to_seconds(slowest.p99) if slowest else None
            slowest_s = cost.latency.up_p99_s or 0.0
        cost.too_slow = whole.too_slow and slowest_s > cost.max_latency_s

    def _apply_lower_limit(self, group: Group, cost: FaultCost, limits: Sequence[float | None], limit_s: float) -> None:
        """Doubt a row that was too slow while no fault allowed that. It is no violation, since such a fault may have had late effects."""
        own: list[Span] = []
        excused = [outage.gap for outage in group.outages] if _has_limited_outages(group, cost) else []
        for fault, fault_limit_s in zip(group.faults, limits, strict=True):
            span = Span(fault.start, max(fault.start + MIN_SPAN_NS, get_end(fault)))
            if fault_limit_s is None or fault_limit_s > limit_s:
                excused.append(span)
            else:
                own.append(span)
        measured = self._arrivals.measure(Span(own[0].start, max(span.end for span in own)), excused)
        if measured is not None and measured.p99 > limit_s * SECOND:
            headline = f"the latency limit of {format_latency(limit_s)} was exceeded, but a fault with a higher limit took part"
            self._doubt(headline, cost, "give each of these lines the same max_latency, or leave time between them")

    def _list_spans(self, group: Group) -> list[Span]:
        """Return the time of the faults with their outages, and the whole window.

        The worse one counts: quiet time after a fault must not dilute its cost, but a node that catches up may slow the others only then.
        """
        window = group.window
        if not group.faults:
            return [Span(self._arrivals.healthy_span.start, window.end)]
        end = max(window.start + MIN_SPAN_NS, *map(get_end, group.faults), *(outage.gap.end for outage in group.outages))
        return [Span(window.start, min(end, window.end)), window]

    def _measure_while_up(self, group: Group) -> list[Experience | None]:
        gaps = [outage.gap for outage in (*group.outages, *group.others)]
        return [self._arrivals.measure(span, gaps) for span in self._list_spans(group)]

    def _would_outage_limit_help(self, group: Group, cost: FaultCost, limit_s: float) -> bool:
        if not group.outages or cost.max_outage_s is not None:
            return False
        slowest = _find_slowest(self._measure_while_up(group))
        return slowest is not None and slowest.p99 <= limit_s * SECOND

    def _enter(self, cost: FaultCost, measured: Sequence[Experience | None]) -> None:
        cost.failed_share = max((round(each.failed_share, 4) for each in measured if each), default=None)
        if self._healthy is not None:
            cost.healthy_failed_share = round(self._healthy.failed_share, 4)
        if (slowest := _find_slowest(measured)) is None:
            return
        median = max(each.median for each in measured if each)
        cost.latency = Latency(_to_seconds(median), _to_seconds(slowest.p99), slowest.is_cut_off)
        if self._healthy is not None and self._healthy.answers:
            cost.latency.healthy_median_s = _to_seconds(self._healthy.median)
            cost.latency.healthy_p99_s = _to_seconds(self._healthy.p99)

    def _apply_limit(
        self, group: Group, cost: FaultCost, measured: Sequence[Experience | None], limit_s: float, has_unlimited_fault: bool
    ) -> None:
        limit = f"the latency limit of {format_latency(limit_s)}"
        outage_hint = OUTAGE_HINT if self._would_outage_limit_help(group, cost, limit_s) else ""
        slowest = _find_slowest(measured)
        answers = list(map(_count_answers, measured))
        if slowest is not None and slowest.p99 > limit_s * SECOND:
            excessive = f"the p99 latency was {format_latency(slowest.p99 / SECOND)}, over {limit}"
            if has_unlimited_fault:
                hint = "give each of these lines a max_latency, or leave time between them"
                self._doubt(f"{excessive}, but a fault without a limit took part", cost, hint)
            elif measure_overload_s(self._run.events, *group.window):
                self._doubt(f"{excessive}, but the machine was overloaded", cost, OVERLOAD_HINT)
            elif self._is_explained_by_stragglers(group, cost, limit_s):
                self._doubt(f"a few slow requests occupied all clients of a node, so {limit} was not tested", cost, MORE_CLIENTS_HINT)
            else:
                cost.too_slow = True
                headline = f"{excessive}, when {cost.occasion}"
                self._findings.add_slowness(headline, slowest.example, slowest.p99, outage_hint or TOO_SLOW_HINT)
        elif not group.faults and self._run.faults:  # a run need not have a healthy phase
            return
        elif max(answers, default=0) < MIN_ANSWERS or (not _has_limited_outages(group, cost) and not all(answers)):
            self._doubt(f"too few requests were answered to test {limit}", cost, outage_hint or MORE_ANSWERS_HINT)
        elif any(each.is_cut_off for each in measured if each):
            hint = outage_hint or "use an --op-timeout above the limit"
            self._doubt(f"over 1 % of requests waited and then failed, so {limit} was not tested", cost, hint)

    def _is_explained_by_stragglers(self, group: Group, cost: FaultCost, limit_s: float) -> bool:
        """Return whether the limit is kept without the times at which rare slow requests were pending."""
        limit = round(limit_s * SECOND)
        gaps = [outage.gap for outage in group.outages] if _has_limited_outages(group, cost) else []
        for span in self._list_spans(group):
            rest = self._arrivals.measure(span, [*gaps, *self._arrivals.list_rare_stragglers(span, limit)])
            if rest is not None and rest.p99 > limit:
                return False
        return True

    def _doubt(self, headline: str, cost: FaultCost, hint: str) -> None:
        self._findings.doubts.append(Reason(UNDECIDED, headline, f"that was when {cost.occasion}", hint))


def _has_limited_outages(group: Group, cost: FaultCost) -> bool:
    """Return whether there were outages, and the user has said how long requests may wait in those."""
    return bool(group.outages) and cost.max_outage_s is not None


def _count_answers(experience: Experience | None) -> int:
    """Return how many answers can vouch for a limit."""
    return experience.answers if experience and experience.failed_share <= MAX_FAILED_SHARE else 0


def _find_slowest(measured: Sequence[Experience | None]) -> Experience | None:
    return max((each for each in measured if each and each.answers), key=lambda each: each.p99, default=None)


def _to_seconds(ns: int) -> float:
    return round(ns / SECOND, 6)
