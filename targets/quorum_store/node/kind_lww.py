"""A cell in which the last write wins: each value has a tag, and the one with the greater tag stays.

Timestamps (stamps_*.py) decide which write is the last, and tags are never reused (cells.py). The state is [tag, value, deleted]; a delete
is a write without a value that is marked as deleted.

Source: DeCandia et al.: Dynamo, SOSP 2007, section 4.4 ("last write wins"); Cassandra's cells.
"""

from __future__ import annotations

from typing import Any

EMPTY: list[Any] = [[0, "", 0, 0], None, False]


def join(one: list[Any], other: list[Any]) -> list[Any]:
    """Return the state with the greater tag."""
    return one if one[0] >= other[0] else other


def write(tag: list[Any], value: Any, deleted: bool = False) -> list[Any]:
    """Return the state for a new value, or with `deleted`, for a tombstone."""
    return [tag, value, deleted]


def show(state: list[Any]) -> Any:
    """Return the value, or None if it was never written or is deleted."""
    return state[1]
