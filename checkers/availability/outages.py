"""Finds the outages of one kind of request, writes or reads.

A *gap* is the time between two consecutive answers: successes, or negative answers such as "the old value differed". It is not an outage
yet: perhaps nobody asked, or only the clients of a replica or of a dead node did. Of a gap, only this time counts as down:

- The node that answered last has been asked again, or a fault has silenced it. Until then, it may have been serving. For writes, a read
  that it leaves unanswered counts too, but proves nothing.
- A request was pending, or it lies in a pause of at most a second between two requests. While all nodes are silenced, it may be a request
  of the other kind. A log's client that fails to connect before its first send or poll counts for both kinds.
- The harness was running, and had neither disconnected its clients nor held their writes.

A gap between slow answers is no outage either: see `is_only_slow`. A few refusals that the healthy system gave too count as answers.

Example: n1 serves a write at 1.0 s. Its next write, at 1.1 s, and all others fail, the last one on n2 at 4.8 s. n2 serves a write at
5.0 s. Writes were down for 3.9 s. That may be 0.1 s too little, and 0.2 s too much.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.availability.requests import Ints, Requests
from splitbrain.checkers.availability.silences import confirm_silences
from splitbrain.checkers.availability.spans import SECOND, Span, intersect_spans, join_spans, measure_within, subtract_spans
from splitbrain.checkers.availability.usual_refusals import MAX_CHANCE, UsualRefusals

MIN_OUTAGE_NS = SECOND // 4
USUAL_LATENCIES = 3  # an outage must also be this many times as long as a usual request, which matters for slow clients
MAX_PAUSE_NS = SECOND
# A slow load meets few refusals even in a long outage. It also has few occasions for bad luck.
LONG_GAP_NS, MAX_CHANCE_OF_LONG_GAP = SECOND, 1e-3
NEIGHBOURING_GAPS = 2  # a gap is compared with the requests within this many of its lengths


class Observation(NamedTuple):
    """How a run observed its system.

    first_fault, load_end  when the first fault was injected, and when the final reads began; NEVER if that did not happen
    blind                  when the harness or its Docker Engine stalled, or it had disconnected its clients or held their writes
    max_backoff            how long a request may have waited in the harness after a refused connection
    sparse_prefix          if not empty, the keys that begin with it were asked for only now and then
    silences               node -> when it was certainly paused or dead
    shard_keys             a key of each shard, if the target names its shards
    """

    first_fault: int
    load_end: int
    blind: Sequence[Span]
    max_backoff: int
    sparse_prefix: str = ""
    silences: Mapping[str, Sequence[Span]] = {}
    shard_keys: frozenset[str] = frozenset()


class Measured(NamedTuple):
    """An outage of writes or reads (`kind`).

    gap            from the last answer to the next one, or to the end of the last request
    down           the parts of the gap that count
    excess         by how much their sum may be too large, since the system may have been back before a client found out
    unserved       the requests that were not served
    before, after  the answered requests at the ends of the gap, if there are any
    keys           if other keys were served meanwhile: those that were not
    unproven       like `excess`, but at its beginning
    """

    kind: str
    gap: Span
    down: list[Span]
    excess: int
    unserved: Ints
    before: int | None
    after: int | None
    keys: tuple[int, ...] = ()
    unproven: int = 0

    @property
    def length(self) -> int:
        """The time for which clients saw it."""
        return measure_within(self.down)

    @property
    def at_least(self) -> int:
        """The shortest that it can have been."""
        return max(0, self.length - self.excess - self.unproven)

    @property
    def at_most(self) -> int:
        """The longest that it can have been."""
        return self.gap.end - self.gap.start


def is_only_slow(gap: Span, sent_at: Ints, served_at: Ints) -> bool:
    """Return whether a gap is usual for the latency just before or after it, given all successes in order of their ends.

    A request that hangs through a failover has quick ones on both sides. Those that hung with it are on neither side.
    """
    length = gap.end - gap.start
    reach = NEIGHBOURING_GAPS * length
    for side in (Span(gap.start - reach, gap.start), Span(gap.end, gap.end + reach)):
        near = slice(*np.searchsorted(served_at, side, side="right"))
        is_outside = (served_at[near] <= gap.start) | (sent_at[near] >= gap.end)
        latencies = (served_at[near] - sent_at[near])[is_outside]
        if len(latencies) and length < USUAL_LATENCIES * np.median(latencies):
            return True
    return False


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

    @cached_property
    def usual_refusals(self) -> UsualRefusals:
        """How the system refused these requests before the first fault."""
        healthy = self.members[self.requests.end[self.members] < self.observation.first_fault]
        return UsualRefusals(self.requests, healthy, self.resolution)

    def select_pending(self, span: Span) -> Ints:
        """Return the members that were pending at some time within the span."""
        first = np.searchsorted(self._latest_ends, span.start, side="right")
        candidates = self.members[first : np.searchsorted(self._starts, span.end, side="right")]
        pending: Ints = candidates[self.requests.end[candidates] > span.start]
        return pending

    def find_outages(self) -> list[Measured]:
        """Return the outages of all keys, in order. If nothing ever succeeded there are none, since nothing shows that the client works."""
        return [gap for gap in self._gaps if not self._is_slowness(gap)]

    def select_slow_gaps(self, span: Span) -> list[Measured]:
        """Return the gaps that end within the span, and that only the slow answers around them keep from being outages."""
        first, last = (bisect_right(self._gaps, edge, key=lambda each: each.gap.end) for edge in span)
        return [gap for gap in self._gaps[first:last] if self._is_slowness(gap)]

    @cached_property
    def _gaps(self) -> list[Measured]:
        if not len(self.served):
            return []
        edges = np.concatenate((self._starts[:1], self.served_at, self._latest_ends[-1:]))
        outages: list[Measured] = []
        for position in np.flatnonzero(np.diff(edges) >= self.resolution).tolist():
            gap = Span(int(edges[position]), int(edges[position + 1]))
            before = int(self.served[position - 1]) if position > 0 else None
            after = int(self.served[position]) if position < len(self.served) else None
            if before is None and gap.end <= self.observation.first_fault:  # the clients were still connecting
                continue
            outages += self._measure_between_answers(gap, before, after)
        return outages

    def _measure_between_answers(self, whole: Span, first: int | None, last: int | None) -> Iterator[Measured]:
        """Yield the outages between two successes."""
        answers = self._list_answers(whole, is_last=last is None)
        edges = [whole.start, *self.requests.end[answers].tolist(), whole.end]
        for (start, end), (before, after) in zip(pairwise(edges), pairwise([first, *answers.tolist(), last]), strict=True):
            if end - start < self.resolution:
                continue
            outage = self._measure_gap(Span(start, end), before, after)
            if outage.length >= self.resolution:
                yield outage

    def _is_slowness(self, outage: Measured) -> bool:
        """Return whether the nodes that answered around a gap failed no request in it, and were merely slow."""
        nodes = self.requests.node
        answering = [nodes[request] for request in (outage.before, outage.after) if request is not None]
        if np.isin(nodes[outage.unserved], answering).any():
            return False
        return is_only_slow(outage.gap, *self._answer_times)

    @cached_property
    def _answer_times(self) -> tuple[Ints, Ints]:
        return self.requests.start[self.served], self.served_at

    def _list_answers(self, span: Span, is_last: bool) -> Ints:
        """Return the negative answers within the span that show a working node, in order of their ends.

        A node without a quorum may answer a compare-and-set from its own copy. So its answers do not count between its refusals of an
        operation that never gets such answers.
        """
        requests = self.requests
        asked = self.select_pending(span)
        unanswered = requests.drop_answered(asked)
        max_chance = MAX_CHANCE if span.end - span.start < LONG_GAP_NS else MAX_CHANCE_OF_LONG_GAP
        unanswered = np.setdiff1d(
            unanswered, self.usual_refusals.select_coincidences(unanswered[~requests.is_served[unanswered]], max_chance)
        )
        answers = np.setdiff1d(asked, unanswered)
        refused = unanswered[~requests.is_served[unanswered] & ~np.isin(requests.f[unanswered], requests.f[answers])]
        answered_at = requests.end[answers]
        counts = answered_at <= span.end
        for node in np.unique(requests.node[refused]).tolist():
            own = refused[requests.node[refused] == node]
            until = requests.end[own].max() + (MAX_PAUSE_NS if is_last else 0)  # the load ended before the next refusal
            counts &= ~((requests.node[answers] == node) & (answers > own[0]) & (answered_at <= until))
        in_order: Ints = answers[counts][np.argsort(requests.done[answers[counts]])]
        return in_order

    def _measure_gap(self, gap: Span, before: int | None, after: int | None) -> Measured:
        requests = self.requests
        asked = self.select_pending(gap)
        # A request that hangs until the end of the gap was kept waiting, even if its answer is then negative.
        pending = np.union1d(requests.drop_answered(asked), asked[requests.end[asked] >= gap.end])
        pending = np.union1d(pending, requests.select_unconnected(gap))
        beginning = proven_from = gap.start
        if before is not None:
            node = int(requests.node[before])
            proven_from = self._find_first_failure(gap, node, pending[pending > before])
            beginning = min(proven_from, self._find_unanswered_read(gap, node))
        outage = self.measure(gap, beginning, pending, before, after)
        if after is not None:  # another node than the one that answered first may have been back sooner
            nodes = np.unique(requests.node[np.append(requests.select_pending(gap), after)]).tolist()
            back = min(self._find_node_return(gap, node, pending, outage.unserved) for node in nodes)
            outage = outage._replace(excess=measure_within(outage.down, start=back))
        return outage._replace(unproven=measure_within(outage.down, end=proven_from))

    def measure_unproven(self, outage: Measured) -> int:
        """Return how much of an outage passed before the node that served last was asked again; 0 if its clients had left it."""
        if outage.before is None:
            return 0
        failed_at = self._find_first_failure(outage.gap, int(self.requests.node[outage.before]), outage.unserved)
        return measure_within(outage.down, end=failed_at) if failed_at < outage.gap.end else 0

    def _find_first_failure(self, gap: Span, node: int, pending: Ints) -> int:
        """Return when a node was first asked in vain or silenced, or the end of the gap."""
        asked_at = self.requests.start[pending[self.requests.node[pending] == node][:1]].tolist()
        silenced_at = [span.start for span in intersect_spans([gap], self._silences[node])]
        return max(gap.start, int(min([gap.end, *asked_at, *silenced_at])))

    def _find_unanswered_read(self, gap: Span, node: int) -> int:
        """Return from when on a node answered none of the reads that it got in a gap of writes, or the end of the gap.

        Its clients hang in those reads, and so send no write. The converse says nothing: many systems serve reads while writes hang.
        """
        if self.kind == "reads":
            return gap.end
        requests = self.requests
        asked = requests.select_pending(gap)
        reads = asked[(requests.node[asked] == node) & requests.is_read[asked] & (requests.start[asked] >= gap.start)]
        reads = requests.drop_answered(reads)
        # Reads that waited for the end of the outage may be served just before the first write.
        late = gap.end - self.resolution
        served = reads[requests.is_served[reads] & (requests.end[reads] < late)]
        unanswered = reads[(reads > served.max(initial=-1)) & (requests.start[reads] < late)]
        return int(requests.start[unanswered[0]]) if len(unanswered) else gap.end

    @cached_property
    def _silences(self) -> dict[int, Sequence[Span]]:
        return confirm_silences(self.observation.silences, self.requests)

    def measure(self, gap: Span, beginning: int, pending: Ints, before: int | None, after: int | None) -> Measured:
        """Return the outage that these pending requests show between `beginning` and the end of the gap."""
        asked = join_spans([*self._join_requests(pending), *self._list_blackouts(gap)])
        within_gap = (Span(max(span.start, beginning), min(span.end, gap.end)) for span in asked)
        down = subtract_spans(within_gap, self.observation.blind)
        unserved = self.requests.drop_answered(pending[~self.requests.is_served[pending]])
        excess = measure_within(down, start=self._find_earliest_return(gap, unserved, after))
        return Measured(self.kind, gap, down, excess, unserved, before, after)

    def _join_requests(self, pending: Ints) -> list[Span]:
        return join_spans(zip(self.requests.start[pending].tolist(), self.requests.end[pending].tolist(), strict=True), MAX_PAUSE_NS)

    def _list_blackouts(self, gap: Span) -> list[Span]:
        """Return the parts of a gap in which all nodes were silenced, and clients asked for anything."""
        blackouts = [gap]
        for silences in self._silences.values():
            blackouts = intersect_spans(blackouts, silences)
        return intersect_spans(blackouts, self._join_requests(self.requests.select_pending(gap))) if blackouts else []

    def _find_earliest_return(self, gap: Span, unserved: Ints, after: int | None) -> int:
        """Return the earliest time at which a new request might have been served, judging by the node that served first."""
        requests = self.requests
        if after is not None:
            own_delay = self.observation.max_backoff if len(unserved) else 0
            if gap.end - requests.start[after] >= own_delay + self.resolution:  # the system itself kept this request waiting
                return gap.end - own_delay
            unserved = unserved[(unserved < after) & (requests.node[unserved] == requests.node[after])]
        # A request that times out shows only that the system was down when it was sent.
        return int(requests.start[unserved[-1]]) if len(unserved) else gap.start

    def _find_node_return(self, gap: Span, node: int, pending: Ints, unserved: Ints) -> int:
        """Return the earliest time at which a node might have served a new request, or else the end of the gap."""
        requests = self.requests
        failed = unserved[requests.node[unserved] == node]
        answered = np.setdiff1d(pending[requests.node[pending] == node], failed)
        if not len(answered) and not self._answers_next(node, gap.end):  # such as a replica, or a node that is still isolated
            return gap.end
        down_at = [gap.start, *(span.end for span in intersect_spans([gap], self._silences[node]))]
        if len(answered):
            own_delay = self.observation.max_backoff if len(unserved) else 0
            if gap.end - requests.start[answered[0]] >= own_delay + self.resolution:  # the node kept this request waiting
                down_at.append(gap.end - own_delay)
            failed = failed[failed < answered[0]]
        # A request that times out shows only that the node was down when it was sent.
        return int(max(down_at + requests.start[failed[-1:]].tolist()))

    def _answers_next(self, node: int, time: int) -> bool:
        """Return whether a node answered the first request that it got after this time."""
        own = self._members_by_node[node]
        following = own[np.searchsorted(own, np.searchsorted(self.requests.start, time, side="right")) :][:1]
        return len(following) > 0 and bool(self.requests.is_served[self.requests.drop_answered(following)].all())

    @cached_property
    def _members_by_node(self) -> dict[int, Ints]:
        nodes = self.requests.node[self.members]
        return {node: self.members[nodes == node] for node in self._silences}

    def measure_longest_gap(self, span: Span, lifted: int) -> int:
        """Return the longest time without a success within the span, until both the load and the faults (`lifted`) have ended.

        Each shard counts by itself: the successes of the others hide an outage that is too short for `partial.py` to prove.
        """
        end = min(span.end, max(lifted, int(self._starts[-1])))
        longest = 0
        for served_at in (self.served_at, *self._served_at_by_shard):
            first, last = np.searchsorted(served_at, span)
            edges = np.concatenate(([span.start], served_at[first:last], [end]))
            if lifted > span.end and end - edges[-2] >= self.resolution:  # the gap was open when an overlapping fault ended the span
                edges[-1] = served_at[last] if last < len(served_at) else max(end, int(self._starts[-1]))
            longest = max(longest, int(np.diff(edges).max(initial=0)))
        return longest

    @cached_property
    def _served_at_by_shard(self) -> list[Ints]:
        """The times of the successes on each shard's key. A load that does not use those keys has none."""
        if not self.observation.shard_keys:
            return []
        uses = self.requests.list_key_uses()
        used = np.unique(uses.key[self.is_member[uses.request]]).tolist()
        keys = [key for key in used if self.requests.name_key(key) in self.observation.shard_keys]
        return [self.served_at[np.isin(self.served, uses.request[uses.key == key])] for key in keys]
