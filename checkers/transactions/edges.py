"""The kinds of edges between transactions, and the type of a dependency graph.

    ww        b overwrote a version that a wrote
    wr        b read a version that a wrote
    rw        a read a version that b overwrote
    process   the same process ran a before b
    realtime  a completed before b was invoked

Each is an edge from a to b; the first three are the dependencies. The list and register checkers infer edges in different ways; the cycle
search sees only their kinds. The order of the kinds matters: if several dependencies join two transactions, the first of ww, wr, rw is
used.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol

WW, WR, RW, PROCESS, REALTIME = range(5)
KINDS = ("ww", "wr", "rw", "process", "realtime")


class EdgeEvidence(Protocol):
    """The evidence for an edge. The cycle search uses only its kind."""

    @property
    def kind(self) -> int:
        """WW, WR or RW."""
        ...


Graph = Mapping[tuple[int, int], EdgeEvidence]  # (from, to) as transaction numbers -> the evidence for that edge


def group_by_source(edges: Graph, inside: Collection[int] | None = None) -> dict[int, list[tuple[int, int]]]:
    """Return the edges by source as sorted (target, kind) pairs. If `inside` is given, keep only edges between those transactions."""
    pairs = edges if inside is None else [pair for pair in edges if pair[0] in inside and pair[1] in inside]
    edges_by_source: dict[int, list[tuple[int, int]]] = {}
    for source, target in sorted(pairs):
        edges_by_source.setdefault(source, []).append((target, edges[source, target].kind))
    return edges_by_source
