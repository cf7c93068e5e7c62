"""A cell that stores a hint, so that it survives a crash of the node that keeps it (hints.py).

The key holds the replica and the state that it missed. The state is {"since": wall clock seconds}. The cell is dropped after delivery.
"""

from __future__ import annotations

from typing import Any

INTERNAL = True  # not visible to readers
EMPTY: dict[str, Any] = {"since": 0.0}


def join(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """Return the later state."""
    return one if one["since"] >= other["since"] else other


def show(state: dict[str, Any]) -> Any:
    """Return the state itself."""
    return state
