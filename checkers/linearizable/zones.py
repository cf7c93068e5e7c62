"""The zone algorithm: decides in O(n log n) whether a register with unique written values is linearizable.

With unique values each read belongs to one write, and together they form a *cluster*. In any linearization the operations of a cluster are
contiguous, because another write in between would replace the value for good. Let f be the earliest return in a cluster and s its latest
call:

- If f < s, the register certainly held the value throughout [f, s]. This is a *forward zone*.
- Otherwise the whole cluster can take effect at any single point of [s, f]. This is a *backward zone*.

Given that no read returns before its write is invoked, a linearization exists exactly if no two forward zones overlap and no backward zone
lies inside a forward one. For example:

    write 1 [0, 1], read 1 [4, 5]    forward zone [1, 4]
    write 2 [2, 3]                   backward zone [2, 3], inside it: the read is stale

A successful cas from v to w puts the cluster of v directly before that of w. Such a *chain* is treated as one cluster with a fixed inner
order.

A crashed write or cas whose value was observed took effect, and never returned. One whose value was not observed can be treated as never
having happened: in any order it is followed by a write, which does not need it.

Source: Gibbons & Korach, Testing shared memories, SIAM J. Comput. 1997. The extension to cas is ours, and is checked against brute force.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import CAS, READ, WRITE, Operation

START = -1  # the initial value's write: called and returned before everything


class Conflict(NamedTuple):
    """A few operations without a linearization, and the violated rule.

    The rules are:

        unwritten   an op saw a value that nothing wrote
        early-read  an op saw a value and returned before the write of that value was invoked
        two-cas     two cas replaced the same value
        cycle       cas operations form a cycle that no write leads into
        order       real time contradicts the order of the values within a chain
        overlap     the forward zones `first` and `second` overlap
        inside      the backward zone `second` lies inside the forward zone `first`
    """

    rule: str
    ops: list[Operation]
    first: Sequence[Operation] = ()  # the ops that make the first zone: [earliest return, latest call]
    second: Sequence[Operation] = ()


class _Zone(NamedTuple):
    """The zone [low, high] of one chain."""

    low: int
    high: int
    ops: list[Operation]  # of the whole chain, in chain order
    least: Operation  # with the earliest return
    most: Operation  # with the latest call


def find_zone_conflict(operations: Sequence[Operation], initial: Any) -> Conflict | None:
    """Return a few operations that have no linearization, or None if there is one. Written values must be unique (`has_unique_values`)."""
    conflict = _find_conflict(operations, initial)
    return conflict and conflict._replace(ops=_add_evidence(conflict.ops, operations))


def _add_evidence(ops: list[Operation], operations: Sequence[Operation]) -> list[Operation]:
    """Return the operations, adding for each crashed one an operation that saw its value and so shows that it took effect."""
    evidence = list(ops)
    for op in evidence:  # the list grows, because an added cas may have crashed too
        if op.crashed and op.f != READ and not any(other.f in (READ, CAS) and other.a == op.written for other in evidence):
            observers = [other for other in operations if other.f in (READ, CAS) and other.a == op.written]
            if observers:
                evidence.append(min(observers, key=lambda other: other.ret))
    return evidence


def _find_conflict(operations: Sequence[Operation], initial: Any) -> Conflict | None:
    root = Operation(WRITE, initial, None, START, START, START, START, "initial")
    write_of_value: dict[Any, Operation] = {initial: root}
    for op in operations:
        if op.f != READ:
            write_of_value[op.written] = op
    # Group the reads and cas by the value that they saw. That value must have been written.
    observers: dict[Any, list[Operation]] = {}
    for op in operations:
        if op.f != WRITE:
            if op.a not in write_of_value:
                if op.crashed:
                    continue  # a crashed cas from a value that never existed did not happen
                return Conflict("unwritten", [op])
            observers.setdefault(op.a, []).append(op)
    observed = _find_observed_values(observers, write_of_value)
    # For each value: its cluster, the write first, and the one cas that replaces it, if any.
    clusters: dict[Any, list[Operation]] = {}
    next_cas: dict[Any, Operation] = {}
    for value, write in write_of_value.items():
        # A crashed write that nobody observed is taken never to have happened.
        if write.crashed and value not in observed:
            continue
        if write.f == CAS and write.a not in write_of_value:
            return Conflict("unwritten", [write])
        clusters[value] = [write, *(op for op in observers.get(value, ()) if op.f == READ)]
        changes = [op for op in observers.get(value, ()) if op.f == CAS and not (op.crashed and op.b not in observed)]
        # A value is written once and never returns, so only one cas can replace it.
        if len(changes) > 1:
            return Conflict("two-cas", [write, *changes[:2]])
        if changes:
            next_cas[value] = changes[0]
    # Nothing can see a value before its write is invoked. The zone rules assume this.
    for value, cluster in clusters.items():
        for op in (*cluster[1:], *([next_cas[value]] if value in next_cas else ())):
            if op.ret < cluster[0].call:
                return Conflict("early-read", [cluster[0], op])
    return _check_chains(clusters, next_cas, write_of_value, initial)


def _find_observed_values(observers: dict[Any, list[Operation]], write_of_value: dict[Any, Operation]) -> set[Any]:
    """Return the values seen by a read, or by a cas that certainly took effect: it completed, or its own new value was seen."""
    observed: set[Any] = set()
    waiting = [op for ops in observers.values() for op in ops if not op.crashed]
    # Follow crashed cas backwards: if its new value was seen, it took effect, and so it saw its own old value.
    while waiting:
        op = waiting.pop()
        if op.a not in observed:
            observed.add(op.a)
            source = write_of_value[op.a]
            if source.f == CAS and source.crashed and source.a in write_of_value:
                waiting.append(source)
    return observed


def _check_chains(
    clusters: dict[Any, list[Operation]], next_cas: dict[Any, Operation], write_of_value: dict[Any, Operation], initial: Any
) -> Conflict | None:
    """Link the clusters into chains, check the order within each chain, and compare the zones of the chains."""
    zones = []
    chained_clusters = 0
    for value, cluster in clusters.items():
        if cluster[0].f == CAS:
            continue  # inside another chain
        # Each plain write starts a chain. No other write can come between its clusters, so the chain has a single zone.
        chain = [cluster]
        link = next_cas.get(value)
        while link is not None:
            chain.append(clusters[link.b])
            link = next_cas.get(link.b)
        chained_clusters += len(chain)
        if order_conflict := _check_chain_order(chain):
            return order_conflict
        ops = [op for members in chain for op in members]
        least, most = min(ops, key=lambda op: op.ret), max(ops, key=lambda op: op.call)
        zones.append(_Zone(min(least.ret, most.call), max(least.ret, most.call), ops, least, most))
    # A cluster that no chain reached does not lead back to a write, so there is a cycle of cas.
    if chained_clusters < len(clusters):
        return Conflict("cycle", _find_cas_cycle([cluster[0] for cluster in clusters.values()], write_of_value))
    return _compare_zones(zones)


def _find_cas_cycle(writes: Sequence[Operation], write_of_value: dict[Any, Operation]) -> list[Operation]:
    """Return cas operations that form a cycle, starting with the earliest call."""
    # Walk back from each cas to the writer of its old value. `rooted` has the values known to lead back to a plain write.
    rooted: set[Any] = set()
    for op in writes:
        path: dict[Any, Operation] = {}
        while op.f == CAS and op.b not in path and op.b not in rooted:
            path[op.b] = op
            op = write_of_value[op.a]
        # The walk met its own path. The cycle is the rest of the path from there, reversed into the order of the changes.
        if op.f == CAS and op.b not in rooted:
            values = list(path)
            members = [path[value] for value in values[values.index(op.b) :]][::-1]
            first = members.index(min(members, key=lambda member: member.call))
            return members[first:] + members[:first]
        rooted.update(path)
    raise AssertionError("every cas leads back to a write")


def _check_chain_order(chain: list[list[Operation]]) -> Conflict | None:
    """Return a conflict if an operation returned before one that must precede it in the chain was invoked."""
    if len(chain) == 1:
        return None
    # `latest` is the op with the latest call in the earlier clusters. All of those must precede every op of this cluster.
    latest: Operation | None = None
    for i, cluster in enumerate(chain):
        for op in cluster:
            if latest is not None and op.ret < latest.call:
                return Conflict("order", _select_with_links(chain[: i + 1], {latest, op}))
        for op in cluster:
            if latest is None or op.call > latest.call:
                latest = op
        # The cas that starts this cluster must also follow every op of the previous one.
        if i and cluster[0].ret < max(member.call for member in chain[i - 1]):
            last_invoked = max(chain[i - 1], key=lambda member: member.call)
            return Conflict("order", _select_with_links(chain[: i + 1], {last_invoked, cluster[0]}))
    return None


def _select_with_links(chain: list[list[Operation]], wanted: set[Operation]) -> list[Operation]:
    """Return the wanted operations and all writes and cas of the chain between them, in chain order."""
    touched = [i for i, cluster in enumerate(chain) if wanted & set(cluster)]
    between = chain[touched[0] : touched[-1] + 1]
    return [op for cluster in between for op in cluster if op is cluster[0] or op in wanted]


def _compare_zones(zones: list[_Zone]) -> Conflict | None:
    """Return a conflict if two forward zones overlap or a backward zone lies inside a forward one."""
    forward = sorted((zone for zone in zones if zone.least.ret < zone.most.call), key=lambda zone: zone.low)
    # The zones are sorted by their start, so if any two overlap, two adjacent ones do.
    for before, after in pairwise(forward):
        if after.low < before.high:
            return Conflict(
                "overlap",
                [*_select_zone_witness(before), *_select_zone_witness(after)],
                [before.least, before.most],
                [after.least, after.most],
            )
    lows = [zone.low for zone in forward]
    for zone in zones:
        if zone.least.ret < zone.most.call:
            continue
        # The forward zones are disjoint, so only the last one that starts before this zone can contain it.
        i = bisect_right(lows, zone.low) - 1
        if i >= 0 and zone.high < forward[i].high:
            outer = forward[i]
            return Conflict(
                "inside", [*_select_zone_witness(outer), *_select_zone_witness(zone)], [outer.least, outer.most], [zone.least, zone.most]
            )
    return None


def _select_zone_witness(zone: _Zone) -> list[Operation]:
    """Return the fewest operations of a chain that have the same zone: its two extremes, and the writes and cas that connect them."""
    if zone.ops[0] is not None and all(op.f != CAS for op in zone.ops):
        return list(dict.fromkeys([zone.ops[0], zone.least, zone.most]))
    # Split the ops into clusters again: each write or cas starts one.
    chain: list[list[Operation]] = []
    for op in zone.ops:
        if op.f != READ:
            chain.append([])
        chain[-1].append(op)
    return _select_with_links(chain, {chain[0][0], zone.least, zone.most})
