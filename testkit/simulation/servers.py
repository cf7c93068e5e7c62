"""What one node holds, and the faults that act on the nodes and on the links between them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, NamedTuple

DOWN, PAUSED, CUT = "down", "paused", "cut"
SKEWED, FULL = "skewed", "full"


@dataclass(eq=False)
class Write:
    """An acknowledged write.

    lost_to, lost_at  the faults that destroyed the copy of it that disappeared last, and when
    was_unsynced      a power cut has destroyed a copy of it
    """

    key: str
    element: Any
    node: str
    at: float
    lost_to: frozenset[str] = frozenset()
    lost_at: float = 0.0
    was_unsynced: bool = False


@dataclass(eq=False)
class Server:
    """One node. Times are those of the clock.

    files      the paths of the files that a run has put into its data folder
    synced     how many writes of its log are on its disk
    term       the latest election that it knows of
    log_term   that of the primary from which it has its log
    serves_at  when its start ends; None while it is down, or cannot start
    was_full   its disk has been full
    moves      how often it has got a new address
    is_lost    the others do not know its address
    heard_at   when it last heard from a primary
    alone_s    as a primary: for how long it has run without a majority
    outdated_s as a primary: for how long it has been in touch with a server that knows a later term
    wakes_at   as a primary: until then it neither contacts the others nor checks its role, but it serves its clients
    """

    name: str
    service: str
    log: list[Write] = field(default_factory=list)
    files: set[str] = field(default_factory=set)
    synced: int = 0
    term: int = 0
    log_term: int = 0
    leads: bool = False
    serves_at: float | None = 0.0
    is_stuck: bool = False
    was_full: bool = False
    moves: int = 0
    is_lost: bool = False
    heard_at: float = 0.0
    alone_s: float = 0.0
    outdated_s: float = 0.0
    wakes_at: float = 0.0


class Effect(NamedTuple):
    """What one fault does: `subjects` are nodes or, for CUT, pairs of them."""

    kind: str
    subjects: frozenset[Any]

    def list_nodes(self) -> set[str]:
        """Return the nodes that it touches."""
        return {node for pair in self.subjects for node in pair} if self.kind == CUT else set(self.subjects)


class Conditions:
    """The time, and the faults that are in effect, by their ids."""

    def __init__(self, now: float) -> None:
        self.now = now
        self.effects: dict[str, Effect] = {}

    def has(self, kind: str, subject: Any) -> bool:
        """Return whether any fault has this effect on a node or a pair."""
        return bool(self.effects) and any(effect.kind == kind and subject in effect.subjects for effect in self.effects.values())

    def has_started(self, server: Server) -> bool:
        """Return whether a server listens, even if it is paused."""
        return server.serves_at is not None and self.now >= server.serves_at

    def is_awake(self, server: Server) -> bool:
        """Return whether a server answers."""
        return self.has_started(server) and not self.has(PAUSED, server.name)

    def can_talk(self, one: Server, other: Server) -> bool:
        """Return whether both are awake, and messages pass in both directions."""
        if one is not other and (one.is_lost or other.is_lost):
            return False
        is_cut = self.has(CUT, (one.name, other.name)) or self.has(CUT, (other.name, one.name))
        return self.is_awake(one) and self.is_awake(other) and not is_cut
