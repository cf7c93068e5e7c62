"""A cell that is a PN-counter: each node has its own sums of additions and subtractions, and the value is their total.

Concurrent increments are in different entries, so a merge keeps both. An entry only grows, and only its own node changes it, one change at
a time (counters.py). The state is {node: [added, subtracted]}.

Source: Shapiro, Preguiça, Baquero, Zawirski: A comprehensive study of convergent and commutative replicated data types, 2011, 3.1.3.
"""

from __future__ import annotations

from typing import Any

EMPTY: dict[str, list[int]] = {}


def join(one: dict[str, list[int]], other: dict[str, list[int]]) -> dict[str, list[int]]:
    """Return the greater number in each entry."""
    joined = dict(one)
    for node, (plus, minus) in other.items():
        held = joined.get(node, [0, 0])
        joined[node] = [max(held[0], plus), max(held[1], minus)]
    return one if joined == one else joined


def show(state: dict[str, list[int]]) -> Any:
    """Return the counter's value."""
    return sum(plus - minus for plus, minus in state.values())
