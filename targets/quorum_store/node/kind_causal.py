"""A cell that is a last-write-wins register with a vector clock of the writes that it depends on.

The clock travels with the value to its readers, and into their writes. When two writes are merged, the value with the greater tag stays and
the clock covers both, so a node with this cell has also seen the losing write. The state is [tag, value, {node: how many of its writes this
depends on}].

Source: Fidge 1988, Mattern 1989 (vector clocks); Ladin, Liskov, Shrira, Ghemawat: Lazy replication, TOCS 1992.
"""

from __future__ import annotations

from typing import Any

from .kind_siblings import merge_clocks, validate_clock

EMPTY: list[Any] = [[0, "", 0, 0], None, {}]


def join(one: list[Any], other: list[Any]) -> list[Any]:
    """Return the value with the greater tag, with the dependencies of both."""
    last = one if one[0] >= other[0] else other
    return [last[0], last[1], merge_clocks(one[2], other[2])]


def show(state: list[Any]) -> Any:
    """Return the value. Raise TypeError if the clock is invalid."""
    validate_clock(state[2])
    return state[1]
