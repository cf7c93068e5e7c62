"""Finds the times when all nodes were down at once.

A *downtime* is a period in which every node of a group was down. The groups are the whole cluster, the nodes that serve clients, and each
role.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes
from splitbrain.harness.core.verdicts.verdict import ROLE, SERVING, Downtime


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
        if fault.in_place and fault.impact.crashes and (fault.over or end is None or end > begin):
            # The second field breaks ties: 0 for the end of a lasting fault, 1 for a beginning, 2 for the end of a restart,
            # which must follow its own beginning.
            events.append((begin, 1, True, fault))
            events += [(end, 2 if fault.over else 0, False, fault)] if end is not None else []
    return [(time, is_beginning, fault) for time, _, is_beginning, fault in sorted(events, key=lambda edge: edge[:2])]


def _list_simultaneous_groups(fault: FaultInterval, affected: Collection[str]) -> list[frozenset[str]]:
    """Return the sets of nodes that a restart had down together: one set of all, or single nodes if it was rolling."""
    return [frozenset({node}) for node in affected] if fault.impact.is_staggered else [frozenset(affected)]
