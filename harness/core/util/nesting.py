"""Measures how deeply decoded data is nested, without recursion. Readers refuse deep data, since the code after them is recursive."""

from __future__ import annotations

import gc
from collections.abc import Sequence
from itertools import compress
from typing import Any

CONTAINERS = frozenset({list, tuple, dict})


def reaches_depth(values: Sequence[Any], depth: int) -> bool:
    """Return whether one of the values has an item within this many lists and mappings."""
    for _ in range(depth):
        if CONTAINERS.isdisjoint(map(type, values)):
            return False
        containers = compress(values, map(CONTAINERS.__contains__, map(type, values)))
        values = gc.get_referents(*containers)  # their items, without a step in Python for each
    return bool(values)
