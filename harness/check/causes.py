"""Ranks the faults that may have caused an anomaly, and finds the times when all nodes were down at once.

Dozens of faults may overlap the minute between a write and the read that misses it. Users need the few likely causes first, and only the
number of the others. A *downtime* is a period in which every node of a group was down; the groups are the whole cluster, the nodes that
serve clients, and each role. This module uses only the history's fault ops (intervals.py) and returns data, which reports format.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

from splitbrain.harness.check.intervals import FaultInterval, fault_intervals, get_affected_nodes, select_active
from splitbrain.harness.core.registry import find, is_registered
from splitbrain.harness.core.verdict import ROLE, SERVING, Downtime
from splitbrain.harness.history.history import History

KILLING_EFFECTS = frozenset({"process", "version", "membership", "disk:power"})  # values of a fault's `effect`
DATA_LOSS_EFFECTS = KILLING_EFFECTS | {"disk:damage", "disk:full", "disk:eio", "command"}  # data only in memory is lost with the process


class RankedFaults(NamedTuple):
    """The faults active in a span of a history.

    `matter` has the relevant ones, likeliest cause first, and `others` the rest. `all_down` lists when all nodes were down.
    """

    matter: list[FaultInterval]
    others: list[FaultInterval]
    all_down: list[Downtime]


class RunFaults:
    """The faults of a run. `roles` maps each node to its role, and `serving` lists the nodes that clients talk to."""

    def __init__(self, history: History, roles: Mapping[str, str], serving: Collection[str] = ()) -> None:
        self.history, self.intervals = history, fault_intervals(history)
        self.all_down = find_downtimes(self.intervals, roles, serving)

    def around(self, first: int, last: int, nodes: Collection[str] = ()) -> RankedFaults:
        """Rank the faults that were active between two op indices, for an anomaly on `nodes` (empty: on all).

        From the likeliest cause to the least likely, the ranks are:
        0. the fault helped to take all nodes down at once
        1. it can lose data, and affected these nodes
        2. it affected these nodes in another way
        3. it can lose data, but affected other nodes
        4. anything else; these are returned as `others`
        Within a rank the earlier fault comes first.
        """
        begin, end = self.history.ops[first].time, self.history.ops[last].time
        down = [each for each in self.all_down if each.from_s * 1e9 <= end and (each.to_s is None or each.to_s * 1e9 >= begin)]
        by = {index for each in down for index in each.faults}

        def rank(fault: FaultInterval) -> int:
            touched = get_affected_nodes(fault.value)
            near = not nodes or not touched or not touched.isdisjoint(nodes)
            loses = _get_effect(fault) in DATA_LOSS_EFFECTS
            return 0 if fault.invoked in by else 1 if loses and near else 2 if near else 3 if loses else 4

        ranked = sorted(
            ((rank(fault), fault) for fault in select_active(self.intervals, first, last)), key=lambda pair: (pair[0], pair[1].first)
        )
        return RankedFaults(
            [fault for priority, fault in ranked if priority < 4], [fault for priority, fault in ranked if priority == 4], down
        )


def find_downtimes(intervals: Sequence[FaultInterval], roles: Mapping[str, str], serving: Collection[str] = ()) -> list[Downtime]:
    """Return the times when all nodes were certainly down at once, in order.

    Downtimes of a group (see `Downtime.of`) are included only if those of the whole cluster do not cover them.
    """
    groups = {"": set(roles)}
    if serving:
        groups.setdefault(SERVING, set(serving))
    for role in sorted(set(roles.values())):
        groups[f"{ROLE}{role}"] = {node for node, node_role in roles.items() if node_role == role}
    found: list[Downtime] = []
    # The whole cluster ("") comes first, so that its downtimes hide those of smaller groups. Skip a group that equals an
    # earlier one, and a role with a single node.
    for of, group in groups.items():
        if not group or (of and group == groups[""]) or (of.startswith(ROLE) and (len(group) == 1 or group == set(serving))):
            continue
        for down in _iter_group_downtimes(intervals, of, sorted(group)):
            if not any(_is_within(down, other) for other in found):
                found.append(down)
    return sorted(found, key=lambda down: down.from_s)


def _is_within(down: Downtime, other: Downtime) -> bool:
    return other.from_s <= down.from_s and (other.to_s is None or (down.to_s is not None and down.to_s <= other.to_s))


def _iter_group_downtimes(intervals: Sequence[FaultInterval], of: str, group: Collection[str]) -> Iterable[Downtime]:
    """Yield a group's downtimes: intervals in which faults kept all its nodes down, and restarts of all that were still up."""
    held: dict[str, set[int]] = {node: set() for node in group}  # node -> ids of the faults that keep it down
    since: tuple[int, set[int]] | None = None  # the open downtime: (its start, its fault ids)
    before: dict[int, dict[str, set[int]]] = {}  # restart in progress -> the nodes' faults when it began
    for time, begins, fault in _list_down_events(intervals):
        touched = get_affected_nodes(fault.value) & held.keys()
        # A restart (`over`) kills and starts its nodes within one op. The whole group was down at some moment of it if it
        # took down together all nodes that other faults did not keep down throughout.
        if fault.over and begins:
            before[fault.invoked] = {node: set(by) for node, by in held.items()}
        elif fault.over:
            # A fault kept a node down throughout if it was active both when the restart began and now.
            down_throughout = {node: by & held[node] for node, by in before.pop(fault.invoked).items()}
            up = {node for node, by in down_throughout.items() if not by}
            if up and any(up <= down_together for down_together in _list_simultaneous_groups(fault, touched)):
                by = {fault.invoked}.union(*down_throughout.values())
                yield Downtime(sorted(group), fault.certain[0] / 1e9, time / 1e9, of, moment=True, faults=sorted(by))
        else:
            # A lasting fault begins or ends. A downtime is open for as long as every node is kept down by some fault.
            for node in touched:
                (held[node].add if begins else held[node].discard)(fault.invoked)
            if all(held.values()):
                since = (time if since is None else since[0], set() if since is None else since[1])
                since[1].update(*held.values())
            elif since is not None:
                yield Downtime(sorted(group), since[0] / 1e9, time / 1e9, of, faults=sorted(since[1]))
                since = None
    if since is not None:
        yield Downtime(sorted(group), since[0] / 1e9, None, of, faults=sorted(since[1]))


def _list_down_events(intervals: Sequence[FaultInterval]) -> list[tuple[int, bool, FaultInterval]]:
    """Return (time, whether it is a beginning, fault) for the verified faults that kill processes, in order of time."""
    edges = []
    for fault in intervals:
        begin, end = fault.certain
        if fault.in_place and _get_effect(fault) in KILLING_EFFECTS and (fault.over or end is None or end > begin):
            # The second field breaks ties: 0 for the end of a lasting fault, 1 for a beginning, 2 for the end of a restart,
            # which must follow its own beginning.
            edges.append((begin, 1, True, fault))
            edges += [(end, 2 if fault.over else 0, False, fault)] if end is not None else []
    return [(time, begins, fault) for time, _, begins, fault in sorted(edges, key=lambda edge: edge[:2])]


def _list_simultaneous_groups(fault: FaultInterval, touched: Collection[str]) -> list[frozenset[str]]:
    """Return the sets of nodes that a restart had down together: one set of all, or single nodes if it was rolling."""
    asked = fault.value.get("params") if isinstance(fault.value, dict) else None
    in_turn = getattr(_find_fault_class(fault.kind), "in_turn", None)
    return [frozenset({node}) for node in touched] if in_turn is not None and in_turn(asked or {}) else [frozenset(touched)]


def _get_effect(fault: FaultInterval) -> str:
    return getattr(_find_fault_class(fault.kind), "effect", "")


@cache
def _find_fault_class(kind: str) -> Any:
    """Return the registered fault class, or None for one from a user's file."""
    return find("faults", kind) if is_registered("faults", kind) else None
