"""Gives a run's lost writes their windows (windows.py), and groups those that disappeared together.

Each lost write has a window of its own, but most are wide, since few writes are read twice. A *series* consists of lost writes that were
acknowledged in a row. Its *anchor* is the write that was missed first and, among those, known to be well last. The anchor's window stands
for all writes of the series that its likeliest candidate can have destroyed too, and the rest get another anchor. So the candidates of
each loss include the fault that destroyed at least one of its writes.

Example: all writes up to 20 s are lost. A sample shows one of them at 18 s, and misses it at 23 s. A kill at 20 s is then the only
candidate, for all of them, although most were acknowledged during earlier partitions and read only at the end.

Failovers in a row can lose writes without a pause. Their series is divided at the later failover, unless a loss is accepted. A failover
during a series stays a candidate for all its later writes until a read clears it, since nobody may tell a primary that it was replaced.
"""

from __future__ import annotations

import logging
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.moments import Gap, group_into_losses, is_first_write, make_burst, make_loss, split_into_series
from splitbrain.harness.check.timeline.intervals import list_turns
from splitbrain.harness.check.timeline.windows import Suspect, select_candidates
from splitbrain.harness.core.events.load import Behind, WritesSampled
from splitbrain.harness.core.events.recovery import FinalWaitEnded
from splitbrain.harness.core.records.write_samples import WriteSample
from splitbrain.harness.core.verdicts.verdict import Loss
from splitbrain.harness.history.history import History

log = logging.getLogger(__name__)
STRICT_MODELS = ("linearizable", "strict-serializable")
LAG_NS = 1_000_000_000  # what a single node says may be this much out of date
IN_FLIGHT_NS = 500_000_000  # writes this close to an injection were in flight, or not yet replicated
MIN_SCATTERED_SERIES, MIN_INTERRUPTED_SHARE = 4, 0.75
MIN_FRAMED_WRITES = 3  # fewer may begin and end with a fault by chance
MAX_CHANCE_SPACINGS = 4  # of the pauses between random losses, 98 % are shorter than this many average ones


class Dated(NamedTuple):
    """A lost write with its window, in ns. It was last `shown` by its acknowledgement or a read, so all was well at `well`."""

    gap: Gap
    acknowledged: int
    shown: int
    well: int
    missed: int


class _Group(NamedTuple):
    anchor: Dated
    writes: list[Dated]
    candidates: tuple[int, ...]
    may_need_no_fault: bool


def find_losses(gaps: Iterable[Gap], history: History, context: CheckContext, kept: Sequence[int] | None = None) -> list[Loss]:
    """Group lost writes into losses, the largest first. In a run each has its candidates. See `split_into_series` for `kept`."""
    gaps = list(gaps)
    if gaps and context.is_run and not context.log.has_damaged(WritesSampled):
        try:
            return _Dating(history, context).find_losses(gaps, kept)
        except Exception:  # a failure here must not cost the verdict; the losses then blame no fault
            log.exception("the lost writes could not be related to the faults")
    return group_into_losses(gaps, history)


def has_loss_limit(history: History, context: CheckContext) -> bool:
    """Return whether --max-loss or a line of the schedule accepts a loss."""
    return bool(context.max_loss) or (context.is_run and has_line_with_limit(history))


def has_line_with_limit(history: History) -> bool:
    """Return whether a line of a run's schedule has a limit of its own on the loss."""
    return any(isinstance(op.value, dict) and "max_loss_s" in op.value for op in history.of_nemesis())


class _Dating:
    """The evidence of one run."""

    def __init__(self, history: History, context: CheckContext) -> None:
        self.history, self.outline = history, history.outline
        self.timeline = context.get_timeline(history)
        self.suspects = self.timeline.suspects
        self.injections = sorted(suspect.fault.start for suspect in self.suspects)
        self.later_turns = {suspect.fault.invoked: list_turns(suspect.fault)[1:] for suspect in self.suspects}
        self.elections = sorted(term.start for term in self.timeline.terms)
        self.is_strict = context.expected in STRICT_MODELS
        self.has_loss_limit = has_loss_limit(history, context)
        self.final_start = min((phase.start for phase in context.phases if phase.name == "final"), default=inf)
        self.is_application = context.log.has(Behind)
        self.has_backlog = self.is_application and any(event.wait.arrived for event in context.log.select(FinalWaitEnded))
        self.samples: dict[int, list[WriteSample]] = {}  # by the acknowledgement of each write in them
        self._is_calm: dict[int, bool] = {}  # by the position of a read
        for event in context.log.select(WritesSampled):
            for index in (*event.sample.present, *event.sample.missing):
                self.samples.setdefault(index, []).append(event.sample)

    def find_losses(self, gaps: Sequence[Gap], kept: Sequence[int] | None) -> list[Loss]:
        """Return one loss for each list of candidates, and for each node's turn in a rolling restart."""
        all_series = [list(map(self._date, series)) for series in split_into_series(gaps, self.history, kept)]
        writes = [write for series in all_series for write in series]
        are_scattered = self._are_scattered(all_series)
        if are_scattered:
            groups = list(self._group(writes, (), (), is_series=False))
        else:
            groups = [group for series in all_series for group in self._group_series(series)]
        if (are_scattered or len(all_series) == 1) and self._are_steady(writes):
            groups = [group._replace(may_need_no_fault=True) for group in groups]
        alike: dict[object, list[_Group]] = {}
        for group in groups:
            cause = group.candidates or self._count_injections(group.anchor.well)
            alike.setdefault((cause, self._find_turn(group), group.may_need_no_fault), []).append(group)
        return sorted(map(self._make_loss, alike.values()), key=lambda loss: -loss.count)

    def _find_turn(self, group: _Group) -> int:
        """Return in which turn of its likeliest cause a group was last acknowledged or read; 0 for a fault without turns."""
        turns = self.later_turns[group.candidates[0]] if group.candidates else []
        return bisect_right(turns, max(group.writes[-1].acknowledged + IN_FLIGHT_NS, group.anchor.well), key=lambda turn: turn.start)

    def _get_time(self, position: int) -> int:
        return int(self.outline.time[position])

    def _count_injections(self, time: int) -> int:
        return bisect_right(self.injections, time)

    def _list_nodes(self, writes: Iterable[Dated]) -> set[str]:
        return {self.outline.names[self.outline.node[write.gap.acknowledged]] or "" for write in writes}

    def _date(self, gap: Gap) -> Dated:
        """Return a write's window, from the history's reads and the samples."""
        shown = self._get_time(gap.there)
        if self.is_application and shown >= self.final_start:  # a cache showed it, so no read tells how long the database had it
            acknowledged = self._get_time(gap.acknowledged)
            return Dated(gap, acknowledged, acknowledged, acknowledged - LAG_NS, self._find_miss(gap, shown))
        well = shown - LAG_NS
        samples = self.samples.get(gap.acknowledged, [])
        for sample in samples:
            if gap.acknowledged in sample.present:
                shown = max(shown, sample.began)
                well = max(well, sample.began if sample.is_complete else sample.began - LAG_NS)
        # Where reads may be stale, the write may be on the node that did not answer.
        misses = [sample.ended for sample in samples if sample.began > shown and (sample.is_complete or self.is_strict)]
        return Dated(gap, self._get_time(gap.acknowledged), shown, well, min([self._find_miss(gap, shown), *misses]))

    def _find_miss(self, gap: Gap, shown: int) -> int:
        """Return when a read of the history first missed a write, and was not merely stale."""
        earliest = max(shown, self._get_time(gap.acknowledged)) if self.is_strict else self.final_start
        first = bisect_left(gap.reads, earliest, lo=gap.first_miss, key=lambda read: self._get_time(read.call))
        for position in range(first, len(gap.reads)):
            if not self._may_be_stale(gap.reads[position].call, gap):
                return self._get_time(gap.reads[position].ret)
        return max(shown, self._get_time(gap.reads[-1].ret))

    def _may_be_stale(self, read: int, gap: Gap) -> bool:
        """Return whether the write may not have reached the node of a read yet."""
        time, nodes = self._get_time(read), self.outline.node
        if time >= self.final_start:
            return False
        if time < self._get_time(gap.acknowledged) + LAG_NS:
            return True
        if read not in self._is_calm:
            self._is_calm[read] = not any(suspect.can_act(time - LAG_NS, time) for suspect in self.suspects)
        return not self._is_calm[read] and nodes[read] not in (nodes[gap.acknowledged], nodes[gap.there])

    def _list_at_end(self, series: Sequence[Dated], suspects: Sequence[Suspect]) -> list[Suspect]:
        """Return the faults with which a series ended. The sparser its writes are, the less exactly its end is known."""
        last = series[-1].acknowledged
        spacing = (last - series[0].acknowledged) // len(series)
        return [suspect for suspect in suspects if suspect.can_act(last, last + IN_FLIGHT_NS + 2 * spacing)]

    def _list_at_onset(self, series: Sequence[Dated]) -> list[Suspect]:
        """Return the faults that interrupted the acknowledging nodes just when a series began, unless a sample clears them."""
        if is_first_write(series[0].gap.acknowledged, self.history):
            return []
        near = [suspect for suspect in self.suspects if abs(series[0].acknowledged - suspect.fault.start) <= IN_FLIGHT_NS]
        complete = [write.well for write in series if write.well == write.shown]  # only that evidence has no lag
        # A sample that also misses a write, or follows a miss, may show only what a later fault lost.
        first_miss = min(write.missed for write in series)
        on_all_nodes = max((time for time in complete if time < first_miss - LAG_NS), default=0)
        return [suspect for suspect in near if suspect.until >= on_all_nodes and suspect.interrupts(self._list_nodes(series))]

    def _are_scattered(self, all_series: Sequence[Sequence[Dated]]) -> bool:
        """Return whether there are many series that have nothing to do with the faults of their time. One later fault does that."""
        interrupted = sum(map(self._is_tied_to_fault, all_series))
        return len(all_series) >= MIN_SCATTERED_SERIES and interrupted < MIN_INTERRUPTED_SHARE * len(all_series)

    def _is_tied_to_fault(self, series: Sequence[Dated]) -> bool:
        """Return whether a series ended with a fault that interrupted its nodes, or with any fault with which it also began."""
        ending, nodes = self._list_at_end(series, self.suspects), self._list_nodes(series)
        if any(each.interrupts(nodes) for each in ending):
            return True
        return len(series) >= MIN_FRAMED_WRITES and any(abs(series[0].acknowledged - each.fault.start) <= IN_FLIGHT_NS for each in ending)

    def _are_steady(self, writes: Sequence[Dated]) -> bool:
        """Return whether writes that no read ever showed were lost from the load's beginning to its end, as without any fault."""
        if len(writes) < MIN_SCATTERED_SERIES or any(write.shown > write.acknowledged for write in writes):
            return False
        outline, like = self.outline, writes[0].gap.acknowledged
        times = outline.time[(outline.kind == outline.kind[like]) & (outline.f == outline.f[like]) & (outline.time < self.final_start)]
        # The last fault may have ended the losses, unless writes that followed it show otherwise.
        if not len(times) or self._count_injections(int(times[-1]) - IN_FLIGHT_NS) < len(self.injections):
            return False
        first, last = writes[0].acknowledged, writes[-1].acknowledged
        margin = MAX_CHANCE_SPACINGS * (last - first) / (len(writes) - 1)
        return bool(first - times[0] <= margin and times[-1] - last <= margin)

    def _group_series(self, series: list[Dated]) -> Iterator[_Group]:
        """Group a series. If it outlasts the faults with which it began, a later fault on the primary begins a series of its own."""
        at_onset = self._list_at_onset(series)
        failovers = self._list_failovers(series)
        # The first lost write may come well after the injection, if that was slow or the clients were.
        began_with = at_onset or [each for each in failovers if each.can_act(series[0].acknowledged, series[0].acknowledged)]
        while began_with and not self.has_loss_limit:  # a limit must hold even if the first fault lost them all
            # These faults have likely done their harm once their nodes are back and a read has missed a write.
            done = max(min(write.missed for write in series), *(each.until for each in began_with))
            successors = self._list_successors(series, done)
            if not successors:
                break
            boundary = max(done, min(each.fault.start for each in successors))
            count = bisect_right(series, boundary, key=lambda write: write.acknowledged)
            yield from self._group(series[:count], began_with, failovers, is_series=True)
            series, at_onset = series[count:], [each for each in successors if each.fault.start <= boundary]
            began_with = at_onset
        yield from self._group(series, at_onset, failovers, is_series=True)

    def _list_failovers(self, series: Sequence[Dated]) -> list[Suspect]:
        """Return the faults that interrupted the acknowledging nodes during a series, and that no read clears; the latest first."""
        first, last = series[0].acknowledged, series[-1].acknowledged
        nodes, shown = self._list_nodes(series), _list_firmly_shown(series)
        during = [each for each in self.suspects if each.can_act(first, last + IN_FLIGHT_NS) and each.interrupts(nodes)]
        return [each for each in reversed(during) if not each.took_all_down and not _is_failover_cleared(each, shown)]

    def _list_successors(self, series: Sequence[Dated], since: float) -> list[Suspect]:
        """Return the faults that interrupted the acknowledging nodes amid a series, and could act between a time and its end."""
        # A fault at either end of the series has only begun it, or cut it off.
        first, last = series[0].acknowledged + IN_FLIGHT_NS, series[-1].acknowledged - IN_FLIGHT_NS
        if since >= last:
            return []
        nodes = self._list_nodes(series)
        return [each for each in self.suspects if each.fault.start > first and each.can_act(since, last) and each.interrupts(nodes)]

    def _group(self, writes: list[Dated], began_with: Sequence[Suspect], failovers: Sequence[Suspect], is_series: bool) -> Iterator[_Group]:
        """Divide writes, which are in order of acknowledgement, among anchors.

        `began_with` are the faults with which these writes began to be lost. `failovers` are those of the whole series.
        """
        nodes, last = self._list_nodes(writes), writes[-1].acknowledged
        at_onset = _collect_ids(began_with)
        # A fault still acts while the losses that began with it go on, as when nobody tells a primary that it was replaced.
        suspects = [each._replace(until=max(each.until, last)) if each.fault.invoked in at_onset else each for each in self.suspects]
        ending = self._list_at_end(writes, self.suspects) if is_series else []
        at_end = _collect_ids(ending)
        if not any(each.fault.start >= last - IN_FLIGHT_NS and each.interrupts(nodes) for each in ending):
            at_end |= at_onset  # no other fault cut the series off
        just_before = _collect_ids(each for each in suspects if is_series and each.can_act(last - LAG_NS, last))
        restarts = _find_restarts(suspects, writes)
        while writes:
            anchor = self._choose_anchor(writes)
            candidates = self._select_candidates(suspects, anchor, nodes)
            candidates.sort(key=lambda each: [each.fault.invoked not in sign for sign in (at_end, at_onset, at_end | just_before)])
            candidates.sort(key=lambda each: anchor.acknowledged >= restarts.get(each.fault.invoked, inf))
            until = candidates[0].until if candidates and candidates[0].until < inf else anchor.missed
            members = [write for write in writes if write is anchor or write.well <= anchor.well or write.shown <= until]
            if candidates and anchor.acknowledged < (restart := restarts.get(candidates[0].fault.invoked, inf)):
                members = [write for write in members if write.acknowledged < restart]
            begun = [each for each in failovers if each.fault.start <= members[-1].acknowledged + IN_FLIGHT_NS]
            may_need_no_fault = is_series and not self._needs_fault(members, [*candidates, *begun])
            listed = _collect_ids(candidates)
            others = {each.fault.invoked: each for each in (*self._list_uncleared(suspects, members), *begun)}
            candidates += [each for injection, each in others.items() if injection not in listed]
            group = _Group(anchor, members, tuple(each.fault.invoked for each in candidates), may_need_no_fault)
            if is_series and not self.has_loss_limit:  # a limit must hold even if the last crash lost them all
                yield from self._divide_among_crashes(group, candidates)
            else:
                yield group
            taken = set(map(id, members))
            writes = [write for write in writes if id(write) not in taken]

    def _list_uncleared(self, suspects: Sequence[Suspect], writes: Sequence[Dated]) -> list[Suspect]:
        """Return the faults amid these writes that may have lost some of them, even if they lie outside the anchor's window."""
        crashes = [each for each in suspects if _may_have_erased(each, writes)]
        failovers = [each for each in self._list_successors(writes, writes[0].acknowledged) if not _is_cleared(each, writes)]
        return [*crashes, *_list_since_first_miss(suspects, writes), *failovers]

    def _choose_anchor(self, writes: Sequence[Dated]) -> Dated:
        return min(writes, key=lambda write: (self._count_injections(write.missed), -write.well))

    def _divide_among_crashes(self, group: _Group, candidates: Sequence[Suspect]) -> Iterator[_Group]:
        """If the likeliest candidate repeats earlier crashes of all nodes, blame each write first on the crash that followed it."""
        writes = group.writes
        crashes = [each for each in candidates[1:] if each.took_all_down and _is_repeated_by(each, candidates[0])]
        for crash in sorted(crashes, key=lambda each: each.fault.start):
            lifted = crash.fault.certain[1] or 0
            count = bisect_left(writes, lifted, key=lambda write: write.acknowledged)
            earlier, later = writes[:count], writes[count:]
            if not earlier or not later or not _may_have_erased(crash, writes):
                continue
            if any(write.shown > lifted for write in earlier):
                continue
            others = [each.fault.invoked for each in candidates if each is not crash and each.until >= earlier[0].well]
            yield group._replace(anchor=self._choose_anchor(earlier), writes=earlier, candidates=(crash.fault.invoked, *others))
            writes = later
        remaining = [each.fault.invoked for each in candidates if each not in crashes or each.until >= writes[0].well]
        yield group._replace(anchor=self._choose_anchor(writes), writes=writes, candidates=tuple(remaining))

    def _needs_fault(self, writes: Sequence[Dated], candidates: Sequence[Suspect]) -> bool:
        """Return whether a later read showed one of the writes, or a candidate met them. Else they may never have been stored."""
        if any(write.shown > write.acknowledged + LAG_NS for write in writes):
            return True
        if self.has_backlog and candidates:  # a later fault may have met them in the queue
            return True
        return any(each.fault.start <= writes[-1].acknowledged for each in candidates) or bool(self._list_at_end(writes, candidates))

    def _select_candidates(self, suspects: Sequence[Suspect], write: Dated, nodes: Collection[str]) -> list[Suspect]:
        return [each for each in select_candidates(suspects, write.well, write.missed, nodes) if self._can_reach(each, write)]

    def _can_reach(self, suspect: Suspect, write: Dated) -> bool:
        """Return False for a later fault on a few replicas, if the primary stayed: that cannot take a write from every node."""
        start = suspect.fault.start
        if start <= write.acknowledged or not suspect.primaries or not suspect.spares((), self.timeline.node_count):
            return True
        return bisect_right(self.elections, start) < bisect_right(self.elections, write.missed)

    def _make_loss(self, groups: Sequence[_Group]) -> Loss:
        largest = max(groups, key=lambda group: len(group.writes))
        shown = largest.anchor.shown
        missed = min(write.missed for write in largest.writes if write.missed >= shown)
        gaps = [write.gap for group in groups for write in group.writes]
        loss = make_loss(gaps, self.history)
        loss.bursts = [make_burst(series, self.history) for series in split_into_series(gaps, self.history)]
        last = max((write for group in groups for write in group.writes), key=lambda write: write.acknowledged)
        if missed < last.acknowledged:  # that read says nothing about the later writes
            loss.first_missed_s, missed = round(missed / 1e9, 3), last.missed
        loss.between_s = (round(shown / 1e9, 3), round(missed / 1e9, 3))
        loss.ops[2:] = [max(0, int(self.outline.time.searchsorted(time, side="right")) - 1) for time in (shown, missed)]
        loss.seen = all(write.shown > self._get_time(loss.ops[1]) for group in groups for write in group.writes)
        loss.candidates, loss.may_need_no_fault = list(largest.candidates), largest.may_need_no_fault
        return loss


def _find_restarts(suspects: Iterable[Suspect], writes: Sequence[Dated]) -> dict[int, float]:
    """Map each crash of all nodes to the time from which the restarted ones acknowledged these writes. It cannot have lost those.

    Neither its heal nor the rejoin gives that time, since a server answers before they are recorded. The longest pause in the writes does.
    """
    times = [write.acknowledged for write in writes]
    restarts: dict[int, float] = {}
    for fault in (suspect.fault for suspect in suspects if suspect.took_all_down):
        if fault.end is not None:
            during = times[bisect_left(times, fault.start) : bisect_right(times, fault.end)]
            pauses = pairwise([fault.start, *during, fault.end])
            restarts[fault.invoked] = max(pauses, key=lambda pause: pause[1] - pause[0])[1]
    return restarts


def _may_have_erased(suspect: Suspect, writes: Sequence[Dated]) -> bool:
    """Return whether a fault took all nodes down amid these writes, and no read showed an earlier one afterwards."""
    if not suspect.took_all_down or not writes[0].acknowledged < suspect.fault.start < writes[-1].acknowledged:
        return False
    return not _is_cleared(suspect, writes)


def _is_cleared(suspect: Suspect, writes: Sequence[Dated]) -> bool:
    """Return whether a read showed one of the writes from before a fault when that could no longer act."""
    return any(write.well > suspect.until for write in writes if write.acknowledged < suspect.fault.start)


def _list_firmly_shown(series: Sequence[Dated]) -> list[Dated]:
    """Return the writes that were not shown by a deposed primary alone: after the series, when none served any longer, or on all nodes."""
    # A sample that follows a miss may show only what a later fault lost.
    before_miss = min(write.missed for write in series) - LAG_NS
    return [write for write in series if write.well > series[-1].acknowledged or write.shown == write.well < before_miss]


def _is_failover_cleared(suspect: Suspect, shown: Sequence[Dated]) -> bool:
    """Return whether one of these writes is from a fault's time, and was well when that could no longer act."""
    return any(write.acknowledged < suspect.until < write.well for write in shown)


def _list_since_first_miss(suspects: Iterable[Suspect], writes: Sequence[Dated]) -> list[Suspect]:
    """Return the faults that could act while writes were still being lost after the first miss. No single window clears those."""
    first_miss, last = min(write.missed for write in writes), writes[-1].acknowledged
    return [each for each in suspects if first_miss < last and each.can_act(first_miss, last)]


def _is_repeated_by(earlier: Suspect, later: Suspect) -> bool:
    """Return whether the same kind of fault hit the same nodes again after it was lifted."""
    if earlier.fault.end is None or earlier.fault.end > later.fault.start:
        return False
    return (earlier.fault.kind, earlier.struck) == (later.fault.kind, later.struck)


def _collect_ids(suspects: Iterable[Suspect]) -> set[int]:
    return {suspect.fault.invoked for suspect in suspects}
