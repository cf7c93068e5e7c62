"""Tells what a limit can decide if writes were lost from one fault into the next.

The table of costs counts each loss for its likeliest cause, but reads seldom show where one fault's losses end and the next one's begin.
So a *stretch* of adjoining losses is surely over the limits only if no division among its faults fits, and surely within them only if
each failover's limit would cover all of it.

Example: failovers at 3 s and 13 s lose all writes from 3 to 24 s. A limit of 10 s is exceeded, and one of 21 s is kept. A limit in between
is undecided. The times of a `Stretch` count only the seconds in which writes were served (`Uptime`).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from splitbrain.harness.check.losses.fault_costs import FaultLoss, measure_loss
from splitbrain.harness.check.losses.moments import MIN_BURST_PAUSE_NS
from splitbrain.harness.check.timeline.windows import Suspect
from splitbrain.harness.core.verdicts.fault_costs import FaultCost

MAX_PAUSE_S = 1.0  # lost writes that are this close to each other may be one loss, and faults that are this close cause one failover
MAX_SPACING_S = 0.25  # a longer time without any acknowledgement ends a span, since no fault need answer for it
MAX_HIDDEN_PAUSE_S = MIN_BURST_PAUSE_NS / 1e9  # a span may contain a time of this length in which no write was lost
Span = tuple[float, float]


class Culprit(NamedTuple):
    """A fault that may have lost a part of a stretch. Only one that `is_failover` can have lost writes from before its start.

    `limit_s` is the largest limit in its row of the table. `own_limit_s` is that of its own line, and counts only for a failover.
    """

    start_s: float
    limit_s: float
    is_failover: bool
    own_limit_s: float = 0.0


class Stretch(NamedTuple):
    """Losses that adjoin, the `spans` in which their writes were acknowledged, and their possible culprits in order of time."""

    losses: list[FaultLoss]
    spans: list[Span]
    culprits: list[Culprit]

    def may_fit(self) -> bool:
        """Return whether the lost writes can be divided among the culprits in turn, so that each stays within its limit."""
        # A pause is not always the better choice: it can push a share into a span that its culprit cannot take.
        return self._fits_with_pauses(0.0) or self._fits_with_pauses(MAX_HIDDEN_PAUSE_S)

    def _fits_with_pauses(self, pause_s: float) -> bool:
        """Return whether the shares fit if no write was lost for this long after each of them."""
        remaining, unused = self.spans, list(self.culprits)
        last_s = max(to_s for _, to_s in self.spans)
        # Greedy: the earliest culprit that can take the first write takes as much as it may.
        while True:
            culprit = next((each for each in unused if _can_take_first(each, remaining)), None)
            if culprit is None:
                return False
            unused.remove(culprit)
            end_s = round(remaining[0][0] + culprit.limit_s, 3)
            if end_s >= last_s:
                return True
            next_s = min(round(end_s + pause_s, 3), last_s)  # no pause hides the last write
            untaken = [(from_s, to_s) for from_s, to_s in remaining if to_s > end_s]
            remaining = [(max(from_s, next_s), to_s) for from_s, to_s in untaken if to_s >= next_s]

    def may_exceed(self) -> bool:
        """Return whether a failover would be over its own limit if it had lost all of the writes."""
        length_s = round(max(to_s for _, to_s in self.spans) - self.spans[0][0], 3)
        return any(length_s > each.own_limit_s or each.own_limit_s == 0 for each in self.culprits if each.is_failover)


def list_stretches(
    losses: Sequence[FaultLoss],
    rows: Sequence[FaultCost],
    suspects: Sequence[Suspect],
    limits_s: Mapping[int, float],
    acknowledged_s: Sequence[float],
) -> list[Stretch]:
    """Join the losses that adjoin, and find the faults that may have a share in them.

    `limits_s` has each injection's own limit, and `acknowledged_s` the times of all acknowledgements, in order.
    """
    by_injection = {suspect.fault.invoked: suspect for suspect in suspects}
    stretches = []
    for adjoining in _join_adjoining(losses):
        uptime = adjoining[0].uptime
        bursts = (burst for loss in adjoining for burst in _list_bursts(loss))
        busy = (span for burst in bursts for span in _split_at_pauses(burst, acknowledged_s))
        spans = sorted((uptime.convert(from_s), uptime.convert(to_s)) for from_s, to_s in busy)
        culprits = _merge_simultaneous(_list_culprits(adjoining, rows, by_injection, limits_s))
        stretches.append(Stretch(adjoining, spans, [each._replace(start_s=uptime.convert(each.start_s)) for each in culprits]))
    return stretches


def _join_adjoining(losses: Sequence[FaultLoss]) -> list[list[FaultLoss]]:
    joined: list[list[FaultLoss]] = []
    for loss in sorted(losses, key=lambda loss: loss.first_s):
        if not joined or not any(_adjoins(earlier, loss) for earlier in reversed(joined[-1])):
            joined.append([])
        joined[-1].append(loss)
    return joined


def _adjoins(earlier: FaultLoss, later: FaultLoss) -> bool:
    """Return whether two losses may be one. An outage between them separates them only if no fault is a candidate for both."""
    if later.first_s - earlier.last_s <= MAX_PAUSE_S:
        return True
    shared = {each.index for each in earlier.candidates} & {each.index for each in later.candidates}
    return bool(shared) and later.uptime.measure(earlier.last_s, later.first_s) <= MAX_PAUSE_S


def _list_bursts(loss: FaultLoss) -> Iterator[Span]:
    for part in loss.parts:
        yield from [(burst.from_s, burst.to_s) for burst in part.bursts] or [part.acknowledged_s]


def _split_at_pauses(span: Span, acknowledged_s: Sequence[float]) -> Iterator[Span]:
    from_s, to_s = span
    within_s = acknowledged_s[bisect_right(acknowledged_s, from_s) : bisect_left(acknowledged_s, to_s)]
    for before_s, after_s in pairwise([from_s, *within_s, to_s]):
        if after_s - before_s > MAX_SPACING_S:
            yield from_s, before_s
            from_s = after_s
    yield from_s, to_s


def _list_culprits(
    losses: Sequence[FaultLoss], rows: Sequence[FaultCost], suspects: Mapping[int, Suspect], limits_s: Mapping[int, float]
) -> Iterator[Culprit]:
    """Yield the likeliest causes of these losses, and the other candidates that began with them or amid them."""
    for loss in losses:
        if loss.injection:
            yield Culprit(loss.fault_s, loss.row.max_loss_s or 0.0, is_failover=True, own_limit_s=limits_s[loss.injection.index])
    uptime = losses[0].uptime
    first_s, last_s = losses[0].first_s, max(loss.last_s for loss in losses)
    nodes = {node for loss in losses for part in loss.parts for node in part.by}
    row_of = {injection: row for row in rows for injection in row.ops}
    likeliest = {loss.injection.index for loss in losses if loss.injection}
    for injection in {each.index for loss in losses for each in loss.candidates} - likeliest:
        suspect, row = suspects.get(injection), row_of.get(injection)
        if suspect is None or row is None:
            continue
        start_s, is_failover = suspect.fault.start / 1e9, _is_failover(suspect, row, nodes)
        latest_onset_s = suspect.until / 1e9 if is_failover else start_s  # a failover may begin to lose writes until its nodes are back
        if uptime.measure(latest_onset_s, first_s) < MAX_PAUSE_S and uptime.measure(last_s, start_s) < MAX_PAUSE_S:
            yield Culprit(start_s, row.max_loss_s or 0.0, is_failover, own_limit_s=limits_s[injection] if is_failover else 0.0)


def _is_failover(suspect: Suspect, row: FaultCost, nodes: Collection[str]) -> bool:
    """Return whether a fault stopped or cut off the primary, or was seen to have such an effect."""
    if suspect.interrupts(nodes) and not suspect.fault.impact.runs_command:  # the user's command may only take a backup
        return True
    if row.lost:  # the likeliest cause is in the same row, and explains what was seen
        return False
    return bool(row.new_primary) or (row.writes is not None and row.writes.down_s > 0)


def _merge_simultaneous(culprits: Iterable[Culprit]) -> list[Culprit]:
    """Count the faults that begin together as one, with the largest of their limits."""
    merged: list[Culprit] = []
    for culprit in sorted(culprits):
        if merged and culprit.start_s - merged[-1].start_s <= MAX_PAUSE_S:
            earlier = merged.pop()
            limit_s, own_limit_s = max(earlier.limit_s, culprit.limit_s), max(earlier.own_limit_s, culprit.own_limit_s)
            culprit = Culprit(earlier.start_s, limit_s, earlier.is_failover or culprit.is_failover, own_limit_s)
        merged.append(culprit)
    return merged


def _can_take_first(culprit: Culprit, spans: Sequence[Span]) -> bool:
    """Return whether a culprit stays within its limit if it lost the first of these writes."""
    first_s = spans[0][0]
    if culprit.limit_s == 0:
        return False
    if not culprit.is_failover:
        return first_s >= culprit.start_s - MAX_PAUSE_S
    end_s = first_s + culprit.limit_s
    # It cannot stop amid a span before its own start: the writes that follow would have been as exposed to it.
    last_s = max(min(to_s, max(end_s, culprit.start_s)) for from_s, to_s in spans if from_s <= end_s)
    return measure_loss(first_s, last_s, culprit.start_s) <= round(culprit.limit_s, 3)
