"""A cell that keeps concurrent writes as siblings, using a dotted version vector (a multi-value register).

A write replaces only the versions that its writer had seen. Each node numbers its own writes of a key from 1, one at a time (siblings.py),
so (node, number), the dot, identifies a version. The state is {"seen": {node: number}, "versions": {"node number": value}}. `seen` holds
each node's highest number that this cell has or that was replaced. A dot that `seen` covers but `versions` lacks has therefore been
replaced.

Source: Preguiça, Baquero, Almeida, Fonte, Gonçalves: Dotted version vectors, 2012; Shapiro et al. 2011, 3.2.2 (MV-Register).
"""

from __future__ import annotations

from typing import Any

EMPTY: dict[str, Any] = {"seen": {}, "versions": {}}


def join(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """Keep the versions that both sides have, and those of each side that the other has never seen."""
    if one == other:
        return one
    # A version that the other side has seen but does not hold was replaced there, so it is dropped.
    versions = {dot: value for dot, value in one["versions"].items() if dot in other["versions"] or not covers(other["seen"], dot)}
    versions.update({dot: value for dot, value in other["versions"].items() if not covers(one["seen"], dot)})
    return {"seen": merge_clocks(one["seen"], other["seen"]), "versions": versions}


def write(state: dict[str, Any], node: str, value: Any, context: dict[str, int]) -> dict[str, Any]:
    """Return the state after a write through `node`, which replaces the versions that `context` covers and keeps the others."""
    seen = merge_clocks(state["seen"], context)
    # The new dot is beyond all of this node's that the cell or the writer has seen, so no replica takes it for a replaced one.
    number = seen.get(node, 0) + 1
    others = {dot: held for dot, held in state["versions"].items() if not covers(context, dot)}
    return {"seen": {**seen, node: number}, "versions": {**others, f"{node} {number}": value}}


def erase(context: dict[str, int]) -> dict[str, Any]:
    """Return a state that removes exactly the versions that `context` covers."""
    return {"seen": context, "versions": {}}


def covers(seen: dict[str, int], dot: str) -> bool:
    """Return True if the write with this dot was seen."""
    node, _, number = dot.rpartition(" ")
    return int(number) <= seen.get(node, 0)


def validate_clock(clock: dict[str, int]) -> None:
    """Raise TypeError for an invalid clock, since writes based on it would always be refused."""
    if not all(type(number) is int and number >= 0 for number in clock.values()):
        raise TypeError("a clock must contain only integers")


def merge_clocks(one: dict[str, int], other: dict[str, int]) -> dict[str, int]:
    """Return the greater number for each node."""
    return {node: max(one.get(node, 0), other.get(node, 0)) for node in {**one, **other}}


def show(state: dict[str, Any]) -> Any:
    """Return all values, in the same order on every replica. Raise TypeError for a version with an invalid dot."""
    validate_clock(state["seen"])
    if not all(covers(state["seen"], dot) for dot in state["versions"]):
        raise TypeError("a version that was never seen")
    return [state["versions"][dot] for dot in sorted(state["versions"])]
