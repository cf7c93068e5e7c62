"""Ranks the faults that may have caused an anomaly, and finds the times when all nodes were down at once.

Dozens of faults may overlap the minute between a write and the read that misses it. Users need the few likely causes first, and only the
number of the others. A *downtime* is a period in which every node of a group was down; the groups are the whole cluster, the nodes that
serve clients, and each role. This module uses only the history's fault ops (intervals.py) and returns data, which reports format.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.check.timeline.episodes import list_plays
from splitbrain.harness.check.timeline.intervals import FaultInterval, fault_intervals, get_affected_nodes, select_active
from splitbrain.harness.check.timeline.primary_terms import find_primary_terms, list_primaries_at
from splitbrain.harness.core.registry import is_registered
from splitbrain.harness.core.util.node_labels import find_nodes_event
from splitbrain.harness.core.verdict import ROLE, SERVING, Downtime
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.harness.core.protocols.fault import Fault

KILLING_EFFECTS = frozenset({"process", "version", "membership", "disk:power"})  # values of a fault's `effect`
# Memory is lost with the process.
DATA_LOSS_EFFECTS = KILLING_EFFECTS | {"disk:damage", "disk:full", "disk:eio", "disk:call", "command", "delete"}


class RankedFaults(NamedTuple):
    """The faults active in a span of a history.

    `matter` has the relevant ones, likeliest cause first, and `others` the rest. `all_down` lists when all nodes were down.
    """

    matter: list[FaultInterval]
    others: list[FaultInterval]
    all_down: list[Downtime]


class RunFaults:
    """The faults of a run. `roles` maps each node to its role, and `serving` lists the nodes that clients talk to."""

    def __init__(
        self, history: History, roles: Mapping[str, str], serving: Collection[str] = (), events: Sequence[Mapping[str, Any]] = ()
    ) -> None:
        self.history, self.intervals = history, fault_intervals(history)
        self.terms = find_primary_terms(events, self.intervals)
        self.plays, self.node_count = list_plays(self.intervals, events), len(roles)
        self.all_down = find_downtimes(self.intervals, roles, serving)

    def list_hit_primaries(self, fault: FaultInterval) -> list[str]:
        """Return the nodes that a fault affected and that were primaries when it began."""
        return sorted(get_affected_nodes(fault.value).intersection(list_primaries_at(self.terms, fault.start)))

    def around(self, first: int, last: int, nodes: Collection[str] = ()) -> RankedFaults:
        """Rank the faults that were active between two op indices, for an anomaly on `nodes` (empty: on all).

        From the likeliest cause to the least likely, the ranks are:
        0. the fault helped to take all nodes down at once
        1. it can lose data, and affected these nodes
        2. it affected these nodes in another way
        3. it can lose data, but affected other nodes
        4. anything else; these are returned as `others`
        Within a rank the earlier fault comes first, except that in rank 1 those that hit a primary precede the others.
        """
        begin, end = self.history.ops[first].time, self.history.ops[last].time
        downtimes = [
            downtime
            for downtime in self.all_down
            if downtime.from_s * 1e9 <= end and (downtime.to_s is None or downtime.to_s * 1e9 >= begin)
        ]
        downtime_fault_ids = {index for downtime in downtimes for index in downtime.faults}

        def rank(fault: FaultInterval) -> int:
            affected = get_affected_nodes(fault.value)
            is_near = not nodes or not affected or not affected.isdisjoint(nodes)
            can_lose_data = get_effect(fault) in DATA_LOSS_EFFECTS
            return (
                0
                if fault.invoked in downtime_fault_ids
                else 1
                if can_lose_data and is_near
                else 2
                if is_near
                else 3
                if can_lose_data
                else 4
            )

        ranked = sorted(
            ((rank(fault), fault) for fault in select_active(self.intervals, first, last)),
            key=lambda pair: (pair[0], pair[0] == 1 and not self.list_hit_primaries(pair[1]), pair[1].first),
        )
        return RankedFaults(
            [fault for priority, fault in ranked if priority < 4], [fault for priority, fault in ranked if priority == 4], downtimes
        )


def read_run_faults(history: History, events: Sequence[Mapping[str, Any]], nodes: Sequence[str]) -> RunFaults:
    """Return a run's faults, with the roles that its events record. `nodes` stands in if they record none."""
    nodes_event = find_nodes_event(events)
    roles = nodes_event.get("roles") or dict.fromkeys(nodes_event.get("nodes", nodes), "")
    return RunFaults(history, roles, nodes_event.get("serving", ()), events)


def find_downtimes(intervals: Sequence[FaultInterval], roles: Mapping[str, str], serving: Collection[str] = ()) -> list[Downtime]:
    """Return the times when all nodes were certainly down at once, in order.

    Downtimes of a group (see `Downtime.of`) are included only if those of the whole cluster do not cover them.
    """
    groups = {"": set(roles)}
    if serving:
        groups.setdefault(SERVING, set(serving))
    for role in sorted(set(roles.values())):
        groups[f"{ROLE}{role}"] = {node for node, node_role in roles.items() if node_role == role}
    downtimes: list[Downtime] = []
    # The whole cluster ("") comes first, so that its downtimes hide those of smaller groups. Skip a group that equals an
    # earlier one, and a role with a single node.
    for group_name, group in groups.items():
        if (
            not group
            or (group_name and group == groups[""])
            or (group_name.startswith(ROLE) and (len(group) == 1 or group == set(serving)))
        ):
            continue
        for down in _iter_group_downtimes(intervals, group_name, sorted(group)):
            if not any(_is_within(down, other) for other in downtimes):
                downtimes.append(down)
    return sorted(downtimes, key=lambda down: down.from_s)


def _is_within(down: Downtime, other: Downtime) -> bool:
    return other.from_s <= down.from_s and (other.to_s is None or (down.to_s is not None and down.to_s <= other.to_s))


def _iter_group_downtimes(intervals: Sequence[FaultInterval], group_name: str, group: Collection[str]) -> Iterable[Downtime]:
    """Yield a group's downtimes: intervals in which faults kept all its nodes down, and restarts of all that were still up."""
    down_by: dict[str, set[int]] = {node: set() for node in group}  # node -> ids of the faults that keep it down
    open_downtime: tuple[int, set[int]] | None = None  # the open downtime: (its start, its fault ids)
    down_by_at_start: dict[int, dict[str, set[int]]] = {}  # restart in progress -> the nodes' faults when it began
    for time, is_beginning, fault in _list_down_events(intervals):
        affected = get_affected_nodes(fault.value) & down_by.keys()
        # A restart (`over`) kills and starts its nodes within one op. The whole group was down at some moment of it if it
        # took down together all nodes that other faults did not keep down throughout.
        if fault.over and is_beginning:
            down_by_at_start[fault.invoked] = {node: set(fault_ids) for node, fault_ids in down_by.items()}
        elif fault.over:
            # A fault kept a node down throughout if it was active both when the restart began and now.
            down_throughout = {node: fault_ids & down_by[node] for node, fault_ids in down_by_at_start.pop(fault.invoked).items()}
            up = {node for node, fault_ids in down_throughout.items() if not fault_ids}
            if up and any(up <= down_together for down_together in _list_simultaneous_groups(fault, affected)):
                fault_ids = {fault.invoked}.union(*down_throughout.values())
                yield Downtime(sorted(group), fault.certain[0] / 1e9, time / 1e9, group_name, moment=True, faults=sorted(fault_ids))
        else:
            # A lasting fault begins or ends. A downtime is open for as long as every node is kept down by some fault.
            for node in affected:
                (down_by[node].add if is_beginning else down_by[node].discard)(fault.invoked)
            if all(down_by.values()):
                open_downtime = (time if open_downtime is None else open_downtime[0], set() if open_downtime is None else open_downtime[1])
                open_downtime[1].update(*down_by.values())
            elif open_downtime is not None:
                yield Downtime(sorted(group), open_downtime[0] / 1e9, time / 1e9, group_name, faults=sorted(open_downtime[1]))
                open_downtime = None
    if open_downtime is not None:
        yield Downtime(sorted(group), open_downtime[0] / 1e9, None, group_name, faults=sorted(open_downtime[1]))


def _list_down_events(intervals: Sequence[FaultInterval]) -> list[tuple[int, bool, FaultInterval]]:
    """Return (time, whether it is a beginning, fault) for the verified faults that kill processes, in order of time."""
    events = []
    for fault in intervals:
        begin, end = fault.certain
        if fault.in_place and get_effect(fault) in KILLING_EFFECTS and (fault.over or end is None or end > begin):
            # The second field breaks ties: 0 for the end of a lasting fault, 1 for a beginning, 2 for the end of a restart,
            # which must follow its own beginning.
            events.append((begin, 1, True, fault))
            events += [(end, 2 if fault.over else 0, False, fault)] if end is not None else []
    return [(time, is_beginning, fault) for time, _, is_beginning, fault in sorted(events, key=lambda edge: edge[:2])]


def _list_simultaneous_groups(fault: FaultInterval, affected: Collection[str]) -> list[frozenset[str]]:
    """Return the sets of nodes that a restart had down together: one set of all, or single nodes if it was rolling."""
    params = fault.value.get("params") if isinstance(fault.value, dict) else None
    is_rolling = (cls := _find_fault_class(fault.kind)) is not None and cls.in_turn(params or {})
    return [frozenset({node}) for node in affected] if is_rolling else [frozenset(affected)]


def get_effect(fault: FaultInterval) -> str:
    """Return the `effect` of a fault's class, or "" for a fault from a user's file."""
    return cls.effect if (cls := _find_fault_class(fault.kind)) is not None else ""


@cache
def _find_fault_class(kind: str) -> type[Fault] | None:
    """Return the registered fault class, or None for one from a user's file."""
    from splitbrain.harness.core.protocols.fault import load_fault_class  # it imports asyncio, which a small check would notice

    return load_fault_class(kind) if is_registered("faults", kind) else None
