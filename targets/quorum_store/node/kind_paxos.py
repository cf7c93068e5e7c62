"""A cell with the state of a single-decree Paxos acceptor: [promised ballot, accepted ballot, accepted value].

An acceptor must keep this across a crash, and both ballots only grow, so an ordinary cell works. Ballots are tags (cells.py), which are
totally ordered and never reused. The acceptor's rules are in paxos.py.
"""

from __future__ import annotations

from typing import Any

ZERO: list[Any] = [0, "", 0, 0]
EMPTY: list[Any] = [ZERO, ZERO, None]


def join(one: list[Any], other: list[Any]) -> list[Any]:
    """Return the greater promise, with the value of the greater accepted ballot."""
    newest = one if one[1] >= other[1] else other
    joined = [max(one[0], other[0]), newest[1], newest[2]]
    return one if joined == one else joined


def show(state: list[Any]) -> Any:
    """Return the last value accepted here, whether or not it is decided."""
    return state[2]
