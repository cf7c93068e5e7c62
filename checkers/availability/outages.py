"""Finds the outages of one kind of request, writes or reads.

A *gap* is the time between two consecutive successes. It is not an outage yet: perhaps nobody asked, or only the clients of a replica
or of a dead node did. Of a gap, only this time counts as down:

- It follows the next request to the node that served last. Until then, that node may have been serving.
- A request was pending, or it lies in a pause of at most a second between two requests.
- The harness was running, and had not disconnected its clients.

Example: n1 serves a write at 1.0 s. Its next write, at 1.1 s, and all others fail, the last one on n2 at 4.8 s. n2 serves a write at
5.0 s. Writes were down for 3.9 s. That may be 0.1 s too little, and 0.2 s too much.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.availability.requests import Ints, Requests
from splitbrain.checkers.availability.spans import SECOND, Span, join_spans, measure_within, subtract_spans

MIN_OUTAGE_NS = SECOND // 4
USUAL_LATENCIES = 3  # an outage must also be this many times as long as a usual request, which matters for slow clients
MAX_PAUSE_NS = SECOND


class Observation(NamedTuple):
    """How a run observed its system.

    first_fault, load_end  when the first fault was injected, and when the final reads began; NEVER if that did not happen
    blind                  when the harness or its Docker Engine stalled, or it had disconnected its clients
    max_backoff            how long a request may have waited in the harness after a refused connection
    sparse_prefix          if not empty, the keys that begin with it were asked for only now and then
    """

    first_fault: int
    load_end: int
    blind: Sequence[Span]
    max_backoff: int
    sparse_prefix: str = ""


class Measured(NamedTuple):
    """An outage of writes or reads (`kind`).

    gap            from the last success to the next one, or to the end of the last request
    down           the parts of the gap that count
    excess         by how much their sum may be too large, since the system may have been back before a client found out
    unserved       the requests that were not served
    before, after  the successful requests at the ends of the gap, if there are any
    keys           if other keys were served meanwhile: those that were not
    """

    kind: str
    gap: Span
    down: list[Span]
    excess: int
    unserved: Ints
    before: int | None
    after: int | None
    keys: tuple[int, ...] = ()

    @property
    def length(self) -> int:
        """The time for which clients saw it."""
        return measure_within(self.down)

    @property
    def at_least(self) -> int:
        """The shortest that it can have been."""
        return self.length - self.excess

    @property
    def at_most(self) -> int:
        """The longest that it can have been."""
        return self.gap.end - self.gap.start


class Service:
    """The load's requests of one kind (`members`). `served` has the successful ones in order of their ends, which are in `served_at`."""

    def __init__(self, kind: str, requests: Requests, observation: Observation) -> None:
        self.kind, self.requests, self.observation = kind, requests, observation
        self.is_member = (requests.is_read == (kind == "reads")) & requests.is_remote & (requests.start < observation.load_end)
        self.members = np.flatnonzero(self.is_member)
        served = self.members[requests.is_served[self.members]]
        self.served = served[np.argsort(requests.done[served], kind="stable")]
        self.served_at = requests.end[self.served]
        self._starts = requests.start[self.members]
        self._latest_ends = np.maximum.accumulate(requests.end[self.members])
        self.resolution = max(MIN_OUTAGE_NS, USUAL_LATENCIES * self._measure_usual_latency())

    def _measure_usual_latency(self) -> int:
        healthy = self.served[: np.searchsorted(self.served_at, self.observation.first_fault)]
        return int(np.median(self.requests.end[healthy] - self.requests.start[healthy])) if len(healthy) else 0

    def select_pending(self, span: Span) -> Ints:
        """Return the members that were pending at some time within the span."""
        first = np.searchsorted(self._latest_ends, span.start, side="right")
        candidates = self.members[first : np.searchsorted(self._starts, span.end, side="right")]
        pending: Ints = candidates[self.requests.end[candidates] > span.start]
        return pending

    def find_outages(self) -> list[Measured]:
        """Return the outages of all keys, in order. If nothing ever succeeded there are none, since nothing shows that the client works."""
        if not len(self.served):
            return []
        edges = np.concatenate((self._starts[:1], self.served_at, self._latest_ends[-1:]))
        outages = []
        for position in np.flatnonzero(np.diff(edges) >= self.resolution).tolist():
            gap = Span(int(edges[position]), int(edges[position + 1]))
            before = int(self.served[position - 1]) if position > 0 else None
            after = int(self.served[position]) if position < len(self.served) else None
            if before is None and gap.end <= self.observation.first_fault:  # the clients were still connecting
                continue
            asked = self.select_pending(gap)
            pending = self.requests.drop_answered(asked)
            if len(pending) < len(asked) and self._has_answering_node(asked, pending):
                continue
            outage = self.measure(gap, self._find_beginning(gap, before, pending), pending, before, after)
            if outage.length >= self.resolution:
                outages.append(outage)
        return outages

    def _has_answering_node(self, asked: Ints, unanswered: Ints) -> bool:
        """Return whether a node gave answers such as "the queue is empty", and refused nothing."""
        requests = self.requests
        answering = requests.node[np.setdiff1d(asked, unanswered)]
        refusing = requests.node[unanswered[~requests.is_served[unanswered]]]
        return not np.isin(answering, refusing).all()

    def _find_beginning(self, gap: Span, before: int | None, pending: Ints) -> int:
        """Return when the node that served last was asked again, or the end of the gap if it was not."""
        if before is None:
            return gap.start
        later = pending[(pending > before) & (self.requests.node[pending] == self.requests.node[before])]
        return max(gap.start, int(self.requests.start[later[0]])) if len(later) else gap.end

    def measure(self, gap: Span, beginning: int, pending: Ints, before: int | None, after: int | None) -> Measured:
        """Return the outage that these pending requests show between `beginning` and the end of the gap."""
        requests = self.requests
        asked = join_spans(zip(requests.start[pending].tolist(), requests.end[pending].tolist(), strict=True), MAX_PAUSE_NS)
        within_gap = (Span(max(span.start, beginning), min(span.end, gap.end)) for span in asked)
        down = subtract_spans(within_gap, self.observation.blind)
        unserved = pending[~requests.is_served[pending]]
        excess = measure_within(down, start=self._find_earliest_return(gap, unserved, after))
        return Measured(self.kind, gap, down, excess, unserved, before, after)

    def _find_earliest_return(self, gap: Span, unserved: Ints, after: int | None) -> int:
        """Return the earliest time at which a new request might have been served."""
        requests = self.requests
        if after is not None:
            own_delay = self.observation.max_backoff if len(unserved) else 0
            if gap.end - requests.start[after] >= own_delay + self.resolution:  # the system itself kept this request waiting
                return gap.end - own_delay
            unserved = unserved[(unserved < after) & (requests.node[unserved] == requests.node[after])]
        # A request that times out shows only that the system was down when it was sent.
        return int(requests.start[unserved[-1]]) if len(unserved) else gap.start

    def measure_longest_gap(self, span: Span, lifted: int) -> int:
        """Return the longest time without a success within the span, until both the load and the faults (`lifted`) have ended."""
        first, last = np.searchsorted(self.served_at, span)
        edges = np.concatenate(([span.start], self.served_at[first:last], [min(span.end, max(lifted, int(self._starts[-1])))]))
        return int(np.diff(edges).max(initial=0))
