"""The topologies that the workload `broadcast` suggests to nodes: a line, a grid, a tree, or a complete graph.

Nodes may use the topology to spread messages, and Maelstrom's exercises compare them. Positions follow the order of the nodes.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

TOPOLOGIES = ("grid", "line", "tree", "tree2", "tree3", "tree4", "total")


def neighbours(name: str, nodes: Sequence[str]) -> dict[str, list[str]]:
    """Return each node's neighbours in the named topology. Links go both ways."""
    count = len(nodes)
    if name == "total":
        links = [(a, b) for b in range(count) for a in range(b)]
    elif name == "line":
        links = [(i - 1, i) for i in range(1, count)]
    elif name == "grid":
        # Fill a square row by row, and link each node to the one on its left and the one above it.
        side = math.ceil(math.sqrt(count))
        links = [(i - 1, i) for i in range(count) if i % side] + [(i - side, i) for i in range(side, count)]
    else:
        # Number the nodes as in a heap with `width` children each, and link each to its parent.
        width = int(name.removeprefix("tree") or 2)
        links = [((i - 1) // width, i) for i in range(1, count)]
    adjacent: dict[str, list[str]] = {node: [] for node in nodes}
    for a, b in links:
        adjacent[nodes[a]].append(nodes[b])
        adjacent[nodes[b]].append(nodes[a])
    return adjacent
