"""A cell that is overwritten: on each database, the last write to arrive stays.

This is the naive way to store changing data, and it guarantees nothing. Two databases that get two writes in different orders, or one write
each, differ permanently, and nothing shows which is right.

The state is the value, or None if it was never written.
"""

from __future__ import annotations

from typing import Any

EMPTY = None


def join(one: Any, other: Any) -> Any:
    """Return the second state, unless it is empty."""
    return one if other is None else other


def show(state: Any) -> Any:
    """Return the value."""
    return state
