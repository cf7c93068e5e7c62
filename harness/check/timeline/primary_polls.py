"""Reads what the polls for the primaries saw, and decides how many primaries are usual for the system.

Each event `primary-changed` lists all nodes that claimed the role at that time. A sharded system has several by design, and few targets
name their shards. So the *usual* primaries are those that the system had settled on before its first fault.

The first polls may miss a shard. A claimant that joins the others within moments, and stays beside them until the faults begin, has
therefore been there from the start. Example: n1 at 0.0 s, and n1 and n3 at 0.5 s, are read as n1 and n3 at 0.0 s.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from math import inf
from typing import NamedTuple

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import Shards
from splitbrain.harness.core.events.primaries import GroupsFound, PrimaryChanged, TermBegan, TermEnded
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.verdicts.verdict import Primaries

# Its fields are `primaries`, `before`, `unseen_s` and, unless an earlier release stored it, `before_faults`.
FIRST_POLLS_NS = 5_000_000_000  # time for two polls that time out, and the next one
MAX_POLL_GAP_S = 2.0  # a longer gap between two observations of a primary is more than a polling interval


class Poll(NamedTuple):
    """A poll that found other claimants than the last one that found any. `time` is in ns since the start of the run.

    before    the claimants of that last poll; none for the first one
    unseen_s  how long ago they were last seen
    """

    time: int
    primaries: frozenset[str]
    before: frozenset[str]
    unseen_s: float
    is_before_faults: bool


class Term(NamedTuple):
    """A period in which a node was primary, in ns since the start of the run. `end` is None if it lasted to the end."""

    node: str
    start: int
    end: int | None


class Claim(NamedTuple):
    """A term as the polls saw it. `last_seen` is the latest time at which it is known to have stood."""

    term: Term
    last_seen: float


class Polls:
    """The polls of one run.

    seen        in order, without those that only missed a shard at the start
    claims      the terms as the run recorded them, which outlast a missed poll or two; earlier releases recorded none
    usual       the primaries that the system had settled on before its first fault
    has_groups  the target names its shards or its groups
    """

    def __init__(self, events: Events) -> None:
        self._fault_phase = _find_fault_phase(events)
        self._shard_of = _read_shards(events)
        self.has_groups = events.has(GroupsFound, Shards)
        self.claims = _read_claims(events)
        recorded = _read_polls(events, self._fault_phase)
        self.usual = self._find_usual(recorded) if recorded else frozenset[str]()
        self.seen = self._merge_first_polls(recorded)

    @property
    def usual_count(self) -> int:
        """How many primaries the system has if all is well."""
        return max(1, len(self.usual), len(set(self._shard_of.values())))

    @property
    def has_promotion(self) -> bool:
        """Whether a node became primary, in another's place or beside it."""
        first = self.seen[0].primaries if self.seen else frozenset()
        is_replaced = any(poll.primaries - first and first - poll.primaries for poll in self.seen)
        return is_replaced or bool(self.list_overlaps())

    def is_overlap(self, poll: Poll) -> bool:
        """Return whether a poll found two claimants of one role."""
        shards = [self._shard_of[node] for node in poll.primaries if node in self._shard_of]
        return len(set(shards)) < len(shards) or len(poll.primaries) > self.usual_count

    def list_contenders(self, claimants: Collection[str]) -> list[str]:
        """Return those of these claimants that certainly compete for one role, sorted.

        Among several usual primaries of unnamed shards, one more may just have been given a shard of its own.
        """
        if len(claimants) <= self.usual_count:
            return []
        if not self._shard_of:
            return sorted(claimants) if self.usual_count == 1 else []
        counts = Counter(self._shard_of[node] for node in claimants if node in self._shard_of)
        return sorted(node for node in claimants if node in self._shard_of and counts[self._shard_of[node]] > 1)

    def list_overlaps(self) -> list[Primaries]:
        """Return the periods in which several nodes claimed one role."""
        overlaps = []
        for position, poll in enumerate(self.seen):
            next_poll = self.seen[position + 1] if position + 1 < len(self.seen) else None
            is_starting = poll.is_before_faults and self._has_begun_with(poll) and next_poll is not None and next_poll.is_before_faults
            if self.is_overlap(poll) and not is_starting:
                overlaps.append(Primaries(sorted(poll.primaries), round(poll.time / 1e9, 1), _get_end_s(next_poll), self.usual_count))
        return overlaps

    def find_rivals(self) -> frozenset[str]:
        """Return the nodes that were promoted while a former primary kept the role to the end."""
        if not self.seen or not self.is_overlap(self.seen[-1]):
            return frozenset()
        return self.seen[-1].primaries - self.usual

    def find_last_primaries(self, time: int) -> frozenset[str]:
        """Return the nodes that were last seen as primaries by this time, even if they have died since."""
        return next((poll.primaries for poll in reversed(self.seen) if poll.time <= time), frozenset())

    def _has_begun_with(self, poll: Poll) -> bool:
        return poll.primaries <= self.seen[0].primaries

    def _find_usual(self, polls: Sequence[Poll]) -> frozenset[str]:
        first = polls[0]
        is_sharded = len(first.primaries) > 1 or bool(self._shard_of)  # then a late claimant is likelier a shard than a rival
        settled_by = max(first.time + FIRST_POLLS_NS, self._fault_phase if is_sharded else 0)
        healthy = [position for position, poll in enumerate(polls) if poll.is_before_faults]
        if not healthy:
            return first.primaries
        settled = self._list_standing(polls, max(position for position in (0, *healthy) if polls[position].time <= settled_by))
        has_grown = len(settled) > len(first.primaries)
        has_lasted = len(self._list_standing(polls, healthy[-1])) >= len(settled)
        has_rivals = len({self._shard_of.get(node, node) for node in settled}) < len(settled)
        return first.primaries if has_grown and (has_rivals or not has_lasted) else settled

    def _list_standing(self, polls: Sequence[Poll], position: int) -> frozenset[str]:
        """Return the claimants of a poll, and those that it only missed."""
        poll = polls[position]
        if self.claims:
            return poll.primaries | {claim.term.node for claim in self.claims if claim.term.start <= poll.time < claim.last_seen}
        first = polls[0].primaries
        are_back = any(later.primaries == first for later in polls[position + 1 : position + 2])
        return first if poll.primaries < first and are_back else poll.primaries

    def _merge_first_polls(self, polls: list[Poll]) -> list[Poll]:
        """Replace the polls that had not yet found all usual primaries by one that has."""
        for position, poll in enumerate(polls):
            if not poll.primaries <= self.usual:
                break
            if poll.primaries == self.usual:
                return [polls[0]._replace(primaries=self.usual), *polls[position + 1 :]]
        return polls


def _find_fault_phase(events: Events) -> float:
    """Return when the fault phase began. A record without any phases has no time before it."""
    starts = {event.phase: event.time for event in events.select(PhaseBegan)}
    return float(starts.get("fault", inf if starts else -inf))


def _read_polls(events: Events, fault_phase: float) -> list[Poll]:
    polls = []
    for event in events.select(PrimaryChanged):
        is_before_faults = event.time <= fault_phase if event.before_faults is None else event.before_faults
        polls.append(Poll(event.time, frozenset(event.primaries), frozenset(event.before), event.unseen_s, is_before_faults))
    return polls


def _read_claims(events: Events) -> list[Claim]:
    claims = []
    starts: dict[str, int] = {}
    for event in events.select(TermBegan, TermEnded):
        match event:
            case TermBegan():
                starts[event.node] = event.at
            case TermEnded() if event.node in starts:
                claims.append(Claim(Term(event.node, starts.pop(event.node), event.at), event.last_seen))
    return [*claims, *(Claim(Term(node, start, None), inf) for node, start in starts.items())]


def _read_shards(events: Events) -> dict[str, int]:
    """Return node -> the number of its shard; {} unless each node has one shard, and the polls cover them all."""
    recorded = events.first(Shards)
    if recorded is None or events.has(GroupsFound):
        return {}
    places = [(node, number) for number, shard in enumerate(recorded.shards) for node in shard.nodes]
    return dict(places) if len(dict(places)) == len(places) else {}


def _get_end_s(next_poll: Poll | None) -> float | None:
    """Return when the next state was first seen or, after a time without any primary, when the previous one was last seen."""
    if next_poll is None:
        return None
    return round(next_poll.time / 1e9 - (next_poll.unseen_s if next_poll.unseen_s > MAX_POLL_GAP_S else 0), 1)
