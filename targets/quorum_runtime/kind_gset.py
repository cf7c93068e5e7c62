"""A cell that is a grow-only set, merged by union.

This is the simplest data type that needs no order of writes: replicas that have seen the same adds are equal. The state is {JSON text:
element}, so 1, 1.0, true and "1" are four different elements.

Source: Shapiro, Preguiça, Baquero, Zawirski: A comprehensive study of convergent and commutative replicated data types, 2011, 3.3.1.
"""

from __future__ import annotations

import json
from typing import Any

EMPTY: dict[str, Any] = {}


def join(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """Return the union."""
    return one if other.keys() <= one.keys() else {**one, **other}


def write(element: Any) -> dict[str, Any]:
    """Return the state that adds one element."""
    return {json.dumps(element): element}


def show(state: dict[str, Any]) -> Any:
    """Return the elements sorted by their text, so that equal replicas return equal lists."""
    return [state[text] for text in sorted(state)]
