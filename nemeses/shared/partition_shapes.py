"""Computes which directed pairs (source, destination) of nodes a partition blocks.

These are pure functions of node names, so every shape can be tested on all small clusters without a network. They use no randomness;
shuffle the nodes first. The shapes come from Jepsen's nemesis ("grudges") and from the study of partition failures at OSDI 2018. Directed
pairs and the named one-way shape are our additions.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

Pair = tuple[str, str]


def majority(n: int) -> int:
    """Return the smallest group size at which any two groups out of n nodes overlap."""
    return n // 2 + 1


def one_way(sources: Iterable[str], destinations: Collection[str]) -> list[Pair]:
    """Return the pairs that block all traffic from the sources to the destinations."""
    return sorted({(source, destination) for source in sources for destination in destinations if source != destination})


def split(side: Collection[str], nodes: Iterable[str]) -> list[Pair]:
    """Return the pairs that separate `side` from all other nodes, in both directions."""
    others = [node for node in nodes if node not in side]
    return sorted(one_way(side, others) + one_way(others, side))


def isolate_each(chosen: Collection[str], nodes: Sequence[str]) -> list[Pair]:
    """Return the pairs that isolate each chosen node from all others, including the other chosen ones."""
    return sorted({pair for node in chosen for pair in split([node], nodes)})


def bridge(nodes: Sequence[str]) -> list[Pair]:
    """Return the pairs that split the nodes into two halves, except for the first node, which still reaches everyone."""
    rest = nodes[1:]
    half = rest[: len(rest) // 2]
    return split(half, rest)


def majorities_ring(nodes: Sequence[str]) -> list[Pair]:
    """Return the pairs to block so that every node reaches a majority, but no two nodes reach the same one.

    Up to five nodes form a ring, each in the middle of a window of majority size. With three nodes the window is two, so every link is
    blocked in one direction. With more than five, the nodes with the fewest links are connected until each has a majority.
    """
    n = len(nodes)
    if n > 5:
        return _greedy_majorities(nodes)
    size = majority(n)
    # Node i hears from `size` consecutive nodes of the ring, itself in the middle. All other sources are blocked.
    reachable = {node: {nodes[(i + k - (size - 1) // 2) % n] for k in range(size)} for i, node in enumerate(nodes)}
    return sorted((source, node) for node in nodes for source in nodes if source not in reachable[node])


def _greedy_majorities(nodes: Sequence[str]) -> list[Pair]:
    """Link the least connected nodes until each reaches a majority, itself included. Return the pairs that stay unlinked."""
    links = {node: {node} for node in nodes}
    while underconnected := [node for node in nodes if len(links[node]) < majority(len(nodes))]:
        node = min(underconnected, key=lambda each: len(links[each]))
        other = min((each for each in nodes if each not in links[node]), key=lambda each: len(links[each]))
        links[node].add(other)
        links[other].add(node)
    return sorted((a, b) for a in nodes for b in nodes if b not in links[a])
