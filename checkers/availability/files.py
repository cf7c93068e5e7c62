"""Applies --max-outage and --max-latency to the history file of another tool, such as Jepsen.

Such a file lacks what a run records. Its errors and its nemesis's operations have any names, so it does not say when a fault ended: an
outage is only dated by the nemesis's last operation. If it names no nodes, the clients count as those of one entry point.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Sequence

import msgspec
import numpy as np

from splitbrain.checkers.availability.costs import measure_longest_gap, summarize_outages
from splitbrain.checkers.availability.findings import Findings
from splitbrain.checkers.availability.groups import Group, get_onset
from splitbrain.checkers.availability.latency_costs import LatencyCosts
from splitbrain.checkers.availability.limits import UNDECIDED, Limits, doubt_slow_gaps
from splitbrain.checkers.availability.outages import MIN_OUTAGE_NS, Measured, Observation, Service
from splitbrain.checkers.availability.requests import Ints, Requests
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import NEVER, SECOND, Span, to_seconds
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.fault_costs import NO_FAULT, FaultCost
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict
from splitbrain.harness.history.arrays.outline import Mask
from splitbrain.harness.history.history import History

EPOCH_NS = 365 * 24 * 3600 * SECOND  # a history that begins later has dates for times
PRECISION_HINT = "record a history with more frequent requests and shorter timeouts, or choose another limit"
UNCONDITIONAL_WRITES = ("write", "put", "append", "enqueue", "send")  # they have no negative answer
_READ = re.compile(r"(?:\w+-)?read(?:-all|-init)?|get|poll|peek|contains|drain")
_NOTHING_THERE = re.compile(r"not.?found|not.?exist|no.?such|no.?node|empty|exhausted|missing", re.IGNORECASE)
_CONSTRAINT = re.compile(r"duplicate|constraint", re.IGNORECASE)  # its "primary" is a key, and not a node
_REFUSAL = re.compile(
    r"time[d -]*out|deadline|refused|connect|closed|unavailable|unreachable|no.client|leader|primary|master|quorum|read.?only|down\b",
    re.IGNORECASE,
)


def explain_unusable_times(history: History, limit_s: float) -> Reason | None:
    """Return why a file's times cannot test the limit, or None if they can."""
    times = np.array([op.time for op in history.ops if op.is_client] or [0], np.int64)
    if (np.maximum.accumulate(times) - times).max() >= MIN_OUTAGE_NS:
        hint = "give every operation a time from one clock; if only the lines are out of order, add --order times"
        return Reason(UNDECIDED, "outages cannot be measured, since the times of the operations go backwards", hint=hint)
    if (length_s := (times.max() - times[0]) / SECOND) <= limit_s:
        hint = "whole numbers are read as nanoseconds: convert other units, or choose a lower limit"
        return Reason(UNDECIDED, f"the history lasts only {length_s:.3g} s, so the limit of {limit_s:g} s was not tested", hint=hint)
    return None


class _FileRequests(Requests):
    """Requests whose errors are in another tool's words."""

    def _mark_answers(self, failed: Ints) -> Mask:
        return np.array([self._is_answer(*pair) for pair in zip(failed.tolist(), self.list_errors(failed), strict=True)], np.bool_)

    def _is_answer(self, request: int, error: str | None) -> bool:
        if self.names[self.f[request]] in UNCONDITIONAL_WRITES:
            return False
        if _REFUSAL.search(error or "") and not _CONSTRAINT.search(error or ""):
            return False
        if self.is_read[request]:
            return _NOTHING_THERE.search(error or "") is not None
        # If this is wrong, the limit is not passed either: no write succeeded, so the verdict is unknown.
        return True


class _UnansweredRequests(Requests):
    """The worst case, in which no failure is a negative answer."""

    def _mark_answers(self, failed: Ints) -> Mask:
        return np.zeros(len(failed), np.bool_)


def _straighten_times(ops: Sequence[Op]) -> History:
    """Return the ops with times that count from the test's start, and never go back as those of Jepsen's threads do by a little."""
    first = next(op.time for op in ops if op.time)
    origin = 0 if 0 < first <= EPOCH_NS else first  # a monotonic clock, such as Java's, may be negative
    straightened, latest = [], 0
    for op in ops:
        time = max(latest, op.time - origin)
        straightened.append(op if time == op.time else msgspec.structs.replace(op, time=time))
        if op.is_client:
            latest = time
    return History(straightened)


class HistoryFile:
    """A history file's `requests`, and its `services` by kind."""

    def __init__(self, history: History) -> None:
        self._history = _straighten_times(history.ops)
        self._nemesis = sorted(self._history.of_nemesis(), key=lambda op: op.time)
        self._read_names = [name for name in self._history.outline.names if _READ.fullmatch(name)]
        self.requests = _FileRequests(self._history, self._read_names)
        observation = Observation(self._nemesis[0].time if self._nemesis else NEVER, NEVER, blind=(), max_backoff=0)
        self.services = {kind: Service(kind, self.requests, observation) for kind in ("writes", "reads")}

    def judge(self, outages: Sequence[Measured], limit_s: float | None, latency_s: float | None) -> Verdict:
        """Return the verdict, with a row for each operation of the nemesis that an outage followed."""
        findings = Findings(self.requests)
        unrecorded = Run(History([]), CheckContext())  # no fault has a limit of its own, and no event excuses an outage
        limits = Limits(unrecorded, self.services, limit_s, findings)
        costs = []
        for position, own in sorted(self._group_outages(outages).items()):
            group = Group([], Span(min(each.gap.start for each in own), max(each.gap.end for each in own)), own)
            costs.append(self._make_cost(group, self._nemesis[position] if position >= 0 else None, limit_s))
            limits.judge_outages(group, costs[-1])
        whole = Group([], Span(0, NEVER))
        if limit_s is not None:
            findings.doubts += self._list_unobserved(whole, limit_s)
            findings.doubts += doubt_slow_gaps(self.services, whole, limit_s)
            findings.doubts = findings.doubts or self._list_failing_reads(limit_s)
        if latency_s is not None:  # the file does not say how long each fault lasted
            costs.append(FaultCost("whole history", [], 0.0, None, "the whole history is counted", max_outage_s=limit_s))
            if not outages:
                costs[-1].writes = summarize_outages(self.services["writes"], whole)
            latencies = LatencyCosts(unrecorded, list(self.services.values()), latency_s, findings)
            latencies.judge(Group([], whole.window, list(outages)), costs[-1])
        # The usual hints name the options of a run.
        findings.doubts = [msgspec.structs.replace(doubt, hint=PRECISION_HINT) for doubt in findings.doubts]
        if not costs:
            costs = [msgspec.structs.replace(self._make_cost(whole, None, limit_s), fault="whole history")]
        resolution_s = to_seconds(max(service.resolution for service in self.services.values()))
        return findings.make_verdict({"costs": msgspec.to_builtins(costs), "resolution_s": resolution_s})

    def _group_outages(self, outages: Sequence[Measured]) -> dict[int, list[Measured]]:
        """Return the outages by the position of the nemesis's last operation before them, which is -1 if there is none."""
        groups: dict[int, list[Measured]] = {}
        for outage in outages:
            position = bisect_right(self._nemesis, get_onset(outage), key=lambda op: op.time) - 1
            groups.setdefault(position, []).append(outage)
        return groups

    def _make_cost(self, group: Group, last: Op | None, limit_s: float | None) -> FaultCost:
        cost = FaultCost(NO_FAULT, [], to_seconds(group.window.start), None, "no fault had been recorded", max_outage_s=limit_s)
        if last is not None:
            cost.fault, cost.from_s = f"after {last.f} (#{last.index})", to_seconds(last.time)
            cost.occasion = f"the nemesis's last operation was {last.f} (#{last.index})"
        cost.writes = summarize_outages(self.services["writes"], group)
        cost.reads = summarize_outages(self.services["reads"], group)
        return cost

    def _list_failing_reads(self, limit_s: float) -> list[Reason]:
        """Doubt a limit that is kept only if failed reads were answers. "No such key" is one, but "no such host" is not."""
        reads = Service("reads", _UnansweredRequests(self._history, self._read_names), self.services["reads"].observation)
        longest = max(reads.find_outages(), key=lambda outage: outage.length, default=None)
        if longest is None or longest.length <= limit_s * SECOND:
            return []
        headline = f"no read succeeded for {longest.length / SECOND:.1f} s, which is more than the limit of {limit_s:g} s"
        error = self.requests.find_commonest_error(longest.unserved)
        return [Reason(UNDECIDED, headline, f"their error may or may not be a negative answer: {error}")]

    def _list_unobserved(self, whole: Group, limit_s: float) -> list[Reason]:
        """Return the doubts that remain even if no outage was too long."""
        writes, reads = self.services["writes"], self.services["reads"]
        if not len(writes.served):
            return [Reason(UNDECIDED, f"no write succeeded, so the limit of {limit_s:g} s was not tested")]
        if len(reads.members) and not len(reads.served):
            return [Reason(UNDECIDED, f"no read succeeded, so the limit of {limit_s:g} s was not tested")]
        before_first = int(writes.served_at[0] - self.requests.start[writes.members[0]])
        unseen = max(before_first, measure_longest_gap(writes, whole))
        if unseen <= max(limit_s * SECOND, MIN_OUTAGE_NS):
            return []
        headline = f"no write succeeded for {unseen / SECOND:.1f} s, which is more than the limit of {limit_s:g} s"
        return [Reason(UNDECIDED, headline, "the system was starting, too few clients asked, or their errors may be negative answers")]
