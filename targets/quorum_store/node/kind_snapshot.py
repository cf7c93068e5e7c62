"""A cell that holds a snapshot, [version, state], so that it survives a restart (snapshots.py).

Otherwise the next read would fold the whole history again. Each version must have exactly one state.
"""

from __future__ import annotations

from typing import Any

INTERNAL = True  # not visible to readers
EMPTY: list[Any] = [0, 0]


def join(one: list[Any], other: list[Any]) -> list[Any]:
    """Return the later snapshot."""
    return one if one[0] >= other[0] else other


def show(state: list[Any]) -> Any:
    """Return the snapshot itself."""
    return state
