"""Measures latency and the share of failed requests as users would see them, who do not wait for each other.

A client that waits sends nothing. So a history has few requests from bad times and many from good ones, and counting them flatters the
system (*coordinated omission*). Instead, imagine *arrivals* at even intervals in each *stream*: the writes or the reads of one node. An
arrival fares like the request that its stream sent last. If that is still pending, the arrival is answered together with it, but takes at
least as long as the quicker of that request and the next one.

Example: a write at 1.0 s takes 0.5 s, and nothing is sent meanwhile. If the next write takes 5 ms, the system stalled once, and an arrival
at 1.3 s waits 0.2 s. If the next one also takes 0.5 s, the system is slow, and so does that arrival.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.availability.outages import MAX_PAUSE_NS, Service
from splitbrain.checkers.availability.requests import Ints
from splitbrain.checkers.availability.spans import NEVER, SECOND, Span, join_spans
from splitbrain.harness.history.arrays.outline import Mask

Floats = NDArray[np.float64]
TAIL = 0.01
ARRIVAL_INTERVAL_NS = 2_000_000
MAX_ARRIVALS = 50_000  # for each stream and span
MAX_REFUSAL_NS = SECOND // 10  # a failure that takes longer, beyond the harness's own backoff, has kept its client waiting
MAX_WARM_UP_NS, MAX_WARM_UP_SHARE = SECOND, 0.2  # of the healthy phase, while clients connect


class Experience(NamedTuple):
    """How the arrivals of some time fared. The latencies are in ns, and are 0 if `answers` is.

    answers       how many answered requests the figures rest on
    is_cut_off    over 1 % waited and then failed, so an answer would have taken longer than `p99`
    example       a request that took at least `p99`
    """

    failed_share: float
    answers: int = 0
    median: int = 0
    p99: int = 0
    is_cut_off: bool = False
    example: int = 0


class _Stream(NamedTuple):
    members: Ints
    starts: Ints
    latest_ends: Ints
    spacing: int  # the usual time between two requests
    weight: float  # the share of its kind in the load


class _Arrivals(NamedTuple):
    request: Ints
    latency: Ints
    weight: Floats


class Arrivals:
    """The arrivals of a load. `healthy_span` is the time before the first fault, without the warm-up."""

    def __init__(self, services: Sequence[Service]) -> None:
        self._requests, self._observation = services[0].requests, services[0].observation
        self._streams = [stream for service in services for stream in _list_streams(service)]
        self._has_failed = np.zeros(len(self._requests.start), np.bool_)
        self._has_failed[self._requests.drop_answered(np.flatnonzero(~self._requests.is_served))] = True
        self._is_redirected = np.zeros_like(self._has_failed)  # neither a failure, nor an answer whose latency counts
        for service in services:
            self._is_redirected[_list_redirected(service)] = True
        self._load_end = _find_load_end(services)
        first = min((int(service.served_at[0]) for service in services if len(service.served)), default=0)
        end = min(self._observation.first_fault, self._load_end)
        self.healthy_span = Span(first + min(MAX_WARM_UP_NS, round(MAX_WARM_UP_SHARE * (end - first))), end)

    def measure(self, span: Span, excluded: Iterable[Span] = ()) -> Experience | None:
        """Return how the arrivals within the span fared, or None if nobody asked. Requests that touch an excluded time do not count."""
        end = min(span.end, self._load_end)
        if end <= span.start:
            return None
        times = np.arange(span.start, end, max(ARRIVAL_INTERVAL_NS, (end - span.start) // MAX_ARRIVALS), dtype=np.int64)
        holes = np.array([*join_spans([*self._observation.blind, *excluded]), (NEVER, NEVER)], np.int64)
        by_stream = [self._place_arrivals(stream, times, holes) for stream in self._streams]
        arrivals = _Arrivals(*map(np.concatenate, zip(*by_stream, strict=True)))
        return self._summarize(arrivals) if len(arrivals.request) else None

    def list_rare_stragglers(self, span: Span, limit: int) -> list[Span]:
        """Return when requests over the limit were overtaken on their own node, or [] if over 1 % of the requests exceeded the limit.

        Such a request did not hold up others. Yet a few of them can occupy all clients of a node, which then looks like a stall.
        """
        stragglers: list[Span] = []
        sent = slow = 0
        for stream in self._streams:
            members = stream.members[slice(*np.searchsorted(stream.starts, span))]
            starts, ends = self._requests.start[members], self._requests.end[members]
            is_slow = ends - starts > limit
            is_quick = ~is_slow & ~self._has_failed[members]
            overtaken = np.flatnonzero(is_slow[:-1] & is_quick[1:] & (ends[1:] < ends[:-1]))
            stragglers += map(Span, starts[overtaken].tolist(), ends[overtaken].tolist())
            sent += len(members)
            slow += int(is_slow.sum())
        return stragglers if slow <= TAIL * sent else []

    def _place_arrivals(self, stream: _Stream, times: Ints, holes: Ints) -> _Arrivals:
        starts, ends = self._requests.start, self._requests.end
        times = times[times >= stream.starts[0]]
        position = np.searchsorted(stream.starts, times, side="right") - 1
        request = stream.members[position]
        following = stream.members[np.minimum(position + 1, len(stream.members) - 1)]
        own = ends[request] - starts[request]
        # A request stands for itself during the usual spacing. Only later arrivals were omitted.
        waited = np.maximum(0, times - starts[request] - stream.spacing)
        shortest = np.minimum(own, ends[following] - starts[following])
        is_behind = (times < ends[request]) & ~self._has_failed[request]
        latency = np.where(is_behind, np.maximum(own - waited, shortest), own)
        # A stream that is idle for long has lost its clients, as when they have moved to another node.
        counts = times <= stream.latest_ends[position] + MAX_PAUSE_NS
        counts &= ~_mark_touching(starts[request], np.maximum(times, ends[request]), holes)
        return _Arrivals(request[counts], latency[counts], np.full(int(counts.sum()), stream.weight))

    def _summarize(self, arrivals: _Arrivals) -> Experience:
        request, latency, weight = arrivals
        failed, redirected = self._has_failed[request], self._is_redirected[request]
        failed_share = float(weight[failed & ~redirected].sum() / weight.sum())
        if weight[failed].sum() / weight.sum() > 1 - TAIL:  # the few answers are from the moment before the fault took effect
            return Experience(failed_share)
        # Quick refusals would make the latency look better, and so would leaving out the timeouts.
        gave_up = failed & ~redirected & (latency > self._observation.max_backoff + MAX_REFUSAL_NS)
        timed = np.flatnonzero(~failed | gave_up)
        timed = timed[np.argsort(latency[timed])]
        cumulative = np.cumsum(weight[timed])
        median, p99 = timed[np.searchsorted(cumulative, cumulative[-1] * np.array([0.5, 1 - TAIL]))]
        is_cut_off = bool(weight[gave_up].sum() > TAIL * cumulative[-1])
        answers = 1 + int(np.count_nonzero(np.diff(request[~failed])))
        return Experience(failed_share, answers, int(latency[median]), int(latency[p99]), is_cut_off, int(request[p99]))


def _list_redirected(service: Service) -> Ints:
    """Return the requests that followers refused while a leader served. A user's client would have asked that instead."""
    if not len(service.served):
        return service.served
    refused = service.requests.select_not_leader(service.members)
    refused_at = service.requests.end[refused]
    position = np.searchsorted(service.served_at, refused_at)
    served_before = np.minimum(refused_at, service.served_at.take(position - 1, mode="clip"))
    served_after = np.maximum(refused_at, service.served_at.take(position, mode="clip"))
    # At a low rate, even a healthy leader is asked only now and then.
    healthy_gaps = np.diff(service.served_at[service.served_at < service.observation.first_fault])
    usual_gap = max(service.resolution, min(MAX_PAUSE_NS, healthy_gaps.max(initial=0)))
    redirected: Ints = refused[served_after - served_before <= usual_gap]
    return redirected


def _find_load_end(services: Sequence[Service]) -> int:
    """Return when a client first became free after the last request was sent. Until then, all may have been waiting."""
    requests = services[0].requests
    members = np.concatenate([service.members for service in services])
    if not len(members):
        return 0
    ends = requests.end[members]
    last_start = requests.start[members].max()
    return int(ends[ends >= last_start].min(initial=ends.max()))


def _list_streams(service: Service) -> list[_Stream]:
    requests = service.requests
    nodes = requests.node[service.members]
    # Under a fault the quicker kind crowds out the other one, so the mix is that of the healthy phase.
    weight = max(1, int(np.searchsorted(requests.start[service.members], service.observation.first_fault)))
    streams = []
    for node in np.flatnonzero(np.bincount(nodes)).tolist():
        members = service.members[nodes == node]
        starts = requests.start[members]
        spacing = int(np.median(np.diff(starts))) if len(starts) > 1 else 0
        streams.append(_Stream(members, starts, np.maximum.accumulate(requests.end[members]), spacing, float(weight)))
    return streams


def _mark_touching(starts: Ints, ends: Ints, holes: Ints) -> Mask:
    """Mark the intervals that overlap a hole. The holes are sorted rows of a start and an end, and the last one is at NEVER."""
    next_hole = np.searchsorted(holes[:, 1], starts, side="right")
    touches: Mask = holes[next_hole, 0] < ends
    return touches
