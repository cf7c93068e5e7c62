"""One run's faults, roles and node states over time. Checkers, explanations and reports ask this instead of decoding events.

A case has one (`Case.timeline`, `CheckContext.get_timeline`). Each part is computed on first use, so that a damaged event or op costs only
the answers that depend on it. Times are in ns since the start of the run.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping, Sequence, Sized
from contextlib import suppress
from functools import cached_property

from splitbrain.harness.check.timeline.downtimes import find_downtimes
from splitbrain.harness.check.timeline.episodes import Play, list_plays
from splitbrain.harness.check.timeline.failovers import Failover, find_failovers, iter_deposed, read_group_failovers
from splitbrain.harness.check.timeline.intervals import FaultInterval, fault_intervals, get_affected_nodes
from splitbrain.harness.check.timeline.node_states import Absence, NodeState, StatePeriod, find_states, read_absences
from splitbrain.harness.check.timeline.primary_polls import Polls, Term
from splitbrain.harness.check.timeline.primary_terms import find_primary_terms, list_primaries_at
from splitbrain.harness.check.timeline.windows import Suspect, list_suspects
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events, GivenEvents
from splitbrain.harness.core.verdicts.verdict import Downtime, Primaries
from splitbrain.harness.history.history import History


class Timeline:
    """The faults, the primaries and the nodes' states of a run. `nodes` stands in if the events name none, as for a history file."""

    def __init__(self, history: History, events: GivenEvents = (), nodes: Sequence[str] = ()) -> None:
        self.history, self.log = history, Events.of(events)
        self.events = self.log.for_users()
        self._given_events: object = events
        self._event_count = len(self.log)
        recorded = self.log.last(Nodes) or Nodes(list(nodes))
        self.roles: Mapping[str, str] = recorded.roles or dict.fromkeys(recorded.nodes, "")
        self.serving: Collection[str] = recorded.serving

    def is_built_from(self, history: History, events: Sized) -> bool:
        """Return whether it describes this very history and these events, and no event has been added since."""
        are_same = events is self._given_events or events is self.events
        return history is self.history and are_same and len(events) == self._event_count

    def warm(self) -> None:
        """Compute the parts before the checkers are forked, so that they share them."""
        for part in ("faults", "terms", "failovers", "states", "suspects"):
            with suppress(Exception):  # whoever needs that part gets the error again, and reports it
                getattr(self, part)

    @property
    def node_count(self) -> int:
        """The number of nodes, of all roles."""
        return len(self.roles)

    @cached_property
    def faults(self) -> list[FaultInterval]:
        """All injections in order of invocation, each with its `impact`. Raise HistoryError if the nemesis's ops cannot be paired."""
        return fault_intervals(self.history)

    @cached_property
    def plays(self) -> list[Play]:
        """The episodes that were played, in order."""
        return list_plays(self.faults, self.log)

    @cached_property
    def all_down(self) -> list[Downtime]:
        """The times when all nodes, or all of one role, were down at once."""
        return find_downtimes(self.faults, self.roles, self.serving)

    @cached_property
    def suspects(self) -> list[Suspect]:
        """The faults that may have acted, in order, each with the time until which it could."""
        return list_suspects(self.history, self.faults, self.terms, self.all_down, self.absences)

    def list_all_down(self, begin: int, end: int) -> list[Downtime]:
        """Return those of `all_down` that overlap a period."""
        return [down for down in self.all_down if down.from_s * 1e9 <= end and (down.to_s is None or down.to_s * 1e9 >= begin)]

    @cached_property
    def polls(self) -> Polls:
        """What the polls for the primaries saw."""
        return Polls(self.log)

    @cached_property
    def terms(self) -> list[Term]:
        """The periods in which each node was primary, in order of their start."""
        return find_primary_terms(self.polls, self.faults)

    @cached_property
    def failovers(self) -> list[Failover]:
        """The failovers that the polls saw, in order."""
        return find_failovers(self.polls, self.faults)

    @cached_property
    def failover_times(self) -> list[int]:
        """The times of `failovers`, and of those in groups that the polls do not follow; ascending."""
        return sorted([*(failover.time for failover in self.failovers), *read_group_failovers(self.log)])

    @cached_property
    def overlaps(self) -> list[Primaries]:
        """The periods in which several nodes claimed one role."""
        return self.polls.list_overlaps()

    @property
    def may_hide_failovers(self) -> bool:
        """Whether the system has several primaries of unknown groups, so that one could take over from another unseen."""
        return not self.polls.has_groups and self.polls.usual_count > 1

    def list_primaries_at(self, time: int) -> list[str]:
        """Return the nodes that were primary at this time, the newest last. A node that was down or paused is none of them."""
        return list_primaries_at(self.terms, time)

    def find_deposed(self, time: int) -> frozenset[str]:
        """Return the nodes that had lost the role by this time, and not regained it. They may still have claimed it."""
        count = bisect_right(self.polls.seen, time, key=lambda poll: poll.time)
        return self._deposed_by_poll[count - 1] if count else frozenset()

    @cached_property
    def _deposed_by_poll(self) -> list[frozenset[str]]:
        return list(iter_deposed(self.polls, self.failovers))

    def list_hit_primaries(self, fault: FaultInterval) -> list[str]:
        """Return the nodes that a fault affected and that were primaries when it began."""
        return sorted(get_affected_nodes(fault.value).intersection(self.list_primaries_at(fault.start)))

    @cached_property
    def absences(self) -> dict[int, dict[str, Absence]]:
        """Injection -> node -> the wait for it after that fault was lifted."""
        return read_absences(self.log)

    @cached_property
    def states(self) -> list[StatePeriod]:
        """The periods in which a fault kept a node from serving."""
        return find_states(self.faults, self.absences, self.node_count)

    def get_state(self, node: str, time: int) -> NodeState:
        """Return the state of a node at this time."""
        own = (period for period in self.states if period.node == node)
        states = {period.state for period in own if period.start <= time and (period.end is None or time < period.end)}
        return next((state for state in NodeState if state in states), NodeState.SERVING)

    def list_absences(self, node: str) -> list[Absence]:
        """Return the waits for one node, after all faults."""
        return [by_node[node] for by_node in self.absences.values() if node in by_node]

    def find_last_rejoin(self, node: str) -> int:
        """Return when a node was last seen to serve again after a fault, or 0."""
        return max((absence.rejoined or 0 for absence in self.list_absences(node)), default=0)
