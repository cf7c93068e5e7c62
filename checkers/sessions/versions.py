"""The versions of each key, what is known of their order, and what the session guarantees demand of it.

Every session guarantee compares older and newer versions, and only this module decides what makes one newer. A version is identified by the
write that made it, or -1 for the initial one. With `versions` = "ext" it is instead the revision that the target returned in the
completion's `ext`, as {"revision": n}.

The known order consists of these edges, each with the operations that show it:

    first      the initial version is the oldest
    session    a process's writes of a key, in the order in which it made them; a crashed write precedes nothing
    real-time  only with `versions` = "realtime": one write was acknowledged before the other was invoked
    revision   only with `versions` = "ext": the order of the target's revisions

A *demand* is an edge that a guarantee requires. Each relates two operations of one process on one key:

    reads      a read, and the next read
    own-write  a write, and a later read
    follows    a read, and a later write

The *place* of an operation is its index in `Program.nodes`.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import CAS
from splitbrain.checkers.sequential.programs import Program, Sources

FIRST, SESSION, REALTIME, REVISION = "first", "session", "real-time", "revision"
READS, OWN, FOLLOWS = "reads", "own-write", "follows"
INITIAL = -1
Version = Any  # place of the write in the program, INITIAL, or ("revision", n)


class Edge(NamedTuple):
    """States that `older` is no newer than `newer`, with the rule and the operations (places in the program) that show it."""

    older: Version
    newer: Version
    rule: str
    ops: tuple[int, ...]


class KeyVersions(NamedTuple):
    """The edges of one key.

    order    the edges that are certain: first, real-time and revision
    session  each process's writes in its own order
    given    the known order: `order`, and `session` unless revisions order the versions
    reads    process -> the demands of its consecutive reads
    own      process -> the demands of its reads after its own writes
    follows  the demands of writes that follow reads
    unsure   the processes with a read of an ambiguous version, whose reads may contradict each other unnoticed
    """

    key: Any
    order: list[Edge]
    session: list[Edge]
    given: list[Edge]
    reads: dict[Any, list[Edge]]
    own: dict[Any, list[Edge]]
    follows: list[Edge]
    unsure: set[Any]


class NodeVersions(NamedTuple):
    """The version that each node read, and the version that each wrote. Nodes whose version is unknown are absent."""

    read: dict[int, Version]
    wrote: dict[int, Version]


def identify_versions(program: Program, sources: Sources, revisions: Mapping[int, int] | None) -> NodeVersions:
    """Identify the versions by each read's writer or, if `revisions` (node -> revision) is given, by the target's revisions."""
    certain_writes = set(sources.list_certain_writes(program))
    if revisions is None:
        return NodeVersions(dict(sources.source.items()), {place: place for place in certain_writes})
    read: dict[int, Version] = {}
    wrote: dict[int, Version] = {}
    for place, node in enumerate(program.nodes):
        revision = revisions.get(place)
        if node.writes:
            if revision is not None:
                wrote[place] = ("revision", revision)
            # The revision of a cas is that of the version that it wrote. The version that it read is that of its source.
            if node.op.f == CAS and (source := sources.source.get(place)) is not None:
                read[place] = INITIAL if source < 0 else ("revision", revisions[source]) if source in revisions else None
        elif node.reads:
            # A read that certainly saw the initial value has the initial version, whatever revision it reports.
            if revision is not None and (node.op.a != program.initial or sources.source.get(place) != -1):
                read[place] = ("revision", revision)
            elif sources.source.get(place) == -1:
                read[place] = INITIAL
    return NodeVersions({place: version for place, version in read.items() if version is not None}, wrote)


def build_key_versions(program: Program, node_versions: NodeVersions, versions: str) -> list[KeyVersions]:
    """Return the edges of each key, with keys in order of their first operation.

    A read is compared only with the process's last write, since its writes are in order. A write is compared with all the process's reads
    since its previous write. If revisions order the versions, only the newest write or read counts.
    """
    keys: dict[Any, KeyVersions] = {}
    last_read: dict[tuple[Any, Any], int] = {}
    last_write: dict[tuple[Any, Any], int] = {}
    newest_own_write: dict[tuple[Any, Any], int] = {}
    reads_since_write: dict[tuple[Any, Any], list[int]] = {}
    for place, node in enumerate(program.nodes):
        key_versions = keys.setdefault(node.key, KeyVersions(node.key, [], [], [], {}, {}, [], set()))
        session_key = (node.key, node.process)
        # The read comes first, so that a cas reads its old version before it writes its new one.
        if place in node_versions.read:
            version = node_versions.read[place]
            if (earlier_read := last_read.get(session_key)) is not None:
                key_versions.reads.setdefault(node.process, []).append(
                    Edge(node_versions.read[earlier_read], version, READS, (earlier_read, place))
                )
            if (earlier_write := newest_own_write.get(session_key)) is not None:
                key_versions.own.setdefault(node.process, []).append(
                    Edge(node_versions.wrote[earlier_write], version, OWN, (earlier_write, place))
                )
            last_read[session_key] = place
            reads_since_write[session_key] = _keep_newest([*reads_since_write.get(session_key, []), place], node_versions.read, versions)
        elif node.reads:
            key_versions.unsure.add(node.process)
        if place in node_versions.wrote:
            version = node_versions.wrote[place]
            key_versions.order.append(Edge(INITIAL, version, FIRST, (place,)))
            if (earlier_write := last_write.get(session_key)) is not None:
                key_versions.session.append(Edge(node_versions.wrote[earlier_write], version, SESSION, (earlier_write, place)))
            key_versions.follows.extend(
                Edge(node_versions.read[earlier_read], version, FOLLOWS, (earlier_read, place))
                for earlier_read in reads_since_write.get(session_key, ())
            )
            # A crashed write may take effect at any later time, so later ops of its process need not follow it.
            if not node.op.crashed:
                last_write[session_key] = place
                newest_own_write[session_key] = _keep_newest(
                    [newest_own_write.get(session_key, place), place], node_versions.wrote, versions
                )[-1]
                if versions != "ext":
                    reads_since_write[session_key] = []
    # Add the order that the `versions` option supplies. At this point `order` has one edge to each written version.
    for key_versions in keys.values():
        if versions == "ext":
            key_versions.order.extend(_make_revision_edges(key_versions, node_versions))
        elif versions == "realtime":
            key_versions.order.extend(_make_realtime_edges(program, sorted({edge.newer for edge in key_versions.order})))
        key_versions.given.extend([*key_versions.order, *(key_versions.session if versions != "ext" else ())])
    return list(keys.values())


def _keep_newest(places: list[int], table: Mapping[int, Version], versions: str) -> list[int]:
    """Return only the node with the newest version if revisions order the versions, else all the nodes."""
    if versions != "ext":
        return places
    return [max(places, key=lambda place: -1 if table[place] == INITIAL else table[place][1])]


def _make_revision_edges(key_versions: KeyVersions, node_versions: NodeVersions) -> list[Edge]:
    """Return edges that chain the revisions written or read on the key, in order."""
    groups = [key_versions.order, key_versions.follows, *key_versions.reads.values(), *key_versions.own.values()]
    places_on_key = {op for edges in groups for edge in edges for op in edge.ops}
    place_of_revision: dict[int, int] = {}
    for table in (node_versions.wrote, node_versions.read):
        for place in sorted(places_on_key & table.keys()):
            if table[place] != INITIAL:
                place_of_revision.setdefault(table[place][1], place)
    order = sorted(place_of_revision)
    new_edges = [Edge(INITIAL, ("revision", order[0]), FIRST, (place_of_revision[order[0]],))] if order else []
    for older, newer in itertools.pairwise(order):
        new_edges.append(Edge(("revision", older), ("revision", newer), REVISION, (place_of_revision[older], place_of_revision[newer])))
    return new_edges


def _make_realtime_edges(program: Program, writes: list[int]) -> list[Edge]:
    """Return the real-time edges between writes, without those that follow by transitivity."""
    new_edges: list[Edge] = []
    by_return = sorted((write for write in writes if not program.nodes[write].op.crashed), key=lambda write: program.nodes[write].op.ret)
    recent: list[int] = []  # returned writes that no other returned write has followed yet
    next_return = 0
    for write in writes:
        op = program.nodes[write].op
        # Take in the writes that returned before this one began. Each replaces those that returned before its own call,
        # which now precede this one by transitivity.
        while next_return < len(by_return) and program.nodes[by_return[next_return]].op.ret < op.call:
            returned_write = by_return[next_return]
            recent = [other for other in recent if program.nodes[other].op.ret > program.nodes[returned_write].op.call]
            recent.append(returned_write)
            next_return += 1
        new_edges += [Edge(other, write, REALTIME, (other, write)) for other in recent]
    return new_edges
