"""A cell that holds one event: written once and never changed.

Only decided events are stored here (events.py), so all copies are equal, and a node that has one needs no further request. Two different
events under one key must not occur; the first would stay. The state is the event, or None if it is not known yet.
"""

from __future__ import annotations

from typing import Any

from .account import event_problem

EMPTY: Any = None


def join(one: Any, other: Any) -> Any:
    """Return the existing event, or else the new one."""
    return other if one is None else one


def show(state: Any) -> Any:
    """Return the event. Raise TypeError if it is invalid."""
    if state is not None and (problem := event_problem(state)):
        raise TypeError(problem)
    return state
