"""Decides from successive polls which nodes claim to be primary, and which of them are current.

An isolated primary often keeps its claim, so the newest claimant is the current one. The exception is a node that comes back from a pause
or a restart and claims a role that is taken: its claim looks new, but is a stale one. A sharded system has several current primaries: one
in each shard or, if the target does not name its shards, as many as before the first fault.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.primaries import TermBegan, TermEnded
from splitbrain.harness.run.watchers.active_faults import ActiveFaults

MAX_MISSED_POLLS = 3  # a busy node may miss a poll or two without having lost its role


class Sighting(NamedTuple):
    """The result of one poll. Times are in ns since the start of the run.

    claimants  node -> when it claimed the role
    followers  the nodes that are known to have denied it
    silent     the nodes that are known not to have answered
    """

    asked: int
    claimants: Mapping[str, int]
    followers: frozenset[str] = frozenset()
    silent: frozenset[str] = frozenset()


@dataclass
class _Claim:
    rank: int  # higher is newer; 0 for those from before the first fault
    last_seen: int
    is_superseded: bool = False
    missed_polls: int = 0
    missing_since: int = 0


class PrimaryClaims:
    """The standing claims. It emits an event when one begins or ends."""

    def __init__(self, events: EventSink, active: ActiveFaults, shards: Sequence[Collection[str]] = ()) -> None:
        self._shard_of = {node: number for number, nodes in enumerate(shards) for node in nodes}
        self._events, self._active = events, active
        self._claims: dict[str, _Claim] = {}
        self._usual_count = 1  # of the primaries among nodes that compete for the role
        self._fell_silent: set[str] = set()  # former claimants that have not answered since

    def follow_one_group(self) -> None:
        """Take all claims as rivals for one role, whichever other shards their nodes have."""
        self._shard_of = {}

    def is_deposed(self, node: str) -> bool:
        """Return whether the node still claims a role that another has taken over."""
        return node in self._claims and self._claims[node].is_superseded and len(self._find_rivals(node)) >= self._usual_count

    def _find_rivals(self, node: str) -> set[str]:
        return {name for name in self._claims if name != node and self._shard_of.get(name) == self._shard_of.get(node)}

    def get_ranks(self) -> dict[str, int]:
        """Return claimant -> a number that is higher for a newer claim, and negative for a deposed primary."""
        return {node: -1 if self.is_deposed(node) else claim.rank for node, claim in self._claims.items()}

    def update(self, sighting: Sighting) -> None:
        """Apply the result of a poll."""
        is_healthy = self._active.last_injection_ns is None
        newcomers = [node for node in sighting.claimants if node not in self._claims]
        for node, claim in list(self._claims.items()):
            if node in sighting.claimants:
                claim.last_seen, claim.missed_polls = sighting.claimants[node], 0
            else:
                self._note_absence(node, sighting, has_successor=bool(newcomers))
        if is_healthy and not self._shard_of:
            self._usual_count = max(1, len(self._claims) + len(newcomers))
        # Nodes that come back go last, so that they find their role taken.
        for node in sorted(newcomers, key=self._is_returning):
            self._begin_claim(node, sighting)
        # Not every target tells silence from a denial. A node that a fault disturbs is taken to be silent.
        self._fell_silent &= sighting.silent | self._active.struck | self._active.returning
        self._fell_silent -= sighting.followers | sighting.claimants.keys()
        for node, claim in self._claims.items():
            if not self._active.faults and not self.is_deposed(node):  # it has outlasted its rival
                claim.is_superseded = False

    def _is_returning(self, node: str) -> bool:
        return node in self._active.returning or node in self._fell_silent

    def _note_absence(self, node: str, sighting: Sighting, has_successor: bool) -> None:
        claim = self._claims[node]
        if not claim.missed_polls:
            # A fault that began during the poll may be why the node is missing. It was still primary when that began.
            after_injection = (self._active.last_injection_ns or 0) + 1
            claim.missing_since = max(sighting.asked, claim.last_seen, after_injection)
        claim.missed_polls += 1
        is_explained = has_successor or node in sighting.followers or node in self._active.returning
        if is_explained or claim.missed_polls >= MAX_MISSED_POLLS:
            del self._claims[node]
            self._fell_silent.add(node)
            self._events.emit(TermEnded(node, at=claim.missing_since, last_seen=claim.last_seen))

    def _begin_claim(self, node: str, sighting: Sighting) -> None:
        rivals = {name for name in self._find_rivals(node) if not self._claims[name].is_superseded}
        rank = 0 if self._active.last_injection_ns is None else sighting.asked
        claim = self._claims[node] = _Claim(rank, sighting.claimants[node])
        self._events.emit(TermBegan(node, at=claim.last_seen))
        if len(rivals) < self._usual_count:
            return
        # A restarted follower may well win an election, if a fault has hit the primary.
        is_role_vacant = bool(rivals & self._active.struck)
        if node in self._fell_silent or (node in self._active.returning and not is_role_vacant):
            claim.is_superseded = True
            return
        if self._usual_count > 1:  # the primaries of the other shards keep their roles
            rivals &= self._active.struck | self._active.returning
        for name in rivals:
            self._claims[name].is_superseded = True
