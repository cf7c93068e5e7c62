"""Helpers for verifying that the edges of a witness form one cycle of the named type.

The list and register verifiers check each edge by their own definitions and share these parts. No cycle search code is used here.

An edge is a dict with "from" and "to" (transaction names), "kind" (one of `KINDS` in edges.py) and, if it was inferred by assuming an
order, "by" ("process" or "realtime").
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

import msgspec


def is_same_value(a: Any, b: Any) -> bool:
    """Return whether two JSON values have the same type and value."""
    if type(a) is not type(b):
        return False
    if type(a) is int or type(a) is str:
        return bool(a == b)
    return bool(msgspec.json.encode(a, order="deterministic") == msgspec.json.encode(b, order="deterministic"))


def contains_value(elements: Sequence[Any], element: Any) -> bool:
    """Return whether `elements` contains a value with the same type and value as `element`."""
    return element in elements and any(is_same_value(element, other) for other in elements if other == element)


def is_simple_cycle(edges: Sequence[dict[str, Any]]) -> bool:
    """Return whether the edges form one simple cycle: each begins where the previous one ends, and no transaction occurs twice."""
    joined = all(edge["to"] == after["from"] for edge, after in zip(edges, [*edges[1:], edges[0]], strict=True))
    visited = [edge["from"] for edge in edges]
    return joined and len(set(visited)) == len(visited)


def classify_cycle(edges: Sequence[dict[str, Any]]) -> str:
    """Return the anomaly type of a cycle. An edge inferred "by" real-time or process order also counts as an edge of that kind."""
    kinds = [edge["kind"] for edge in edges]
    rw = kinds.count("rw")
    if rw == 0:
        base = "G1c" if "wr" in kinds else "G0"
    elif rw == 1:
        base = "G-single-item"
    else:
        adjacent = any(a == b == "rw" for a, b in pairwise([*kinds, kinds[0]]))
        base = "G2-item" if adjacent else "G-nonadjacent-item"
    orders = {*kinds, *(edge.get("by") for edge in edges)}
    return base + ("-realtime" if "realtime" in orders else "-process" if "process" in orders else "")
