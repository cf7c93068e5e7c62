"""Chooses whether the rows of an assessment send their load through a proxy, if the user has left that open."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.core.records.fronts import Front, Way
from splitbrain.harness.core.settings.defaults import NO_VIA

DIRECT = "the load goes directly to the nodes"


class WayIn(NamedTuple):
    """`via` is as in a plan, and "" for the servers themselves. `says` gives the reason; it is "" if there was nothing to choose from."""

    via: str = ""
    says: str = ""


def choose_way_in(front: Front, fails_over: bool) -> WayIn:
    """Return the only outermost port that accepts writes, if an application would have to use it."""
    writing = [way for way in front.ways if not way.no_writes]
    outer = [way for way in writing if not way.is_inner]
    if len(outer) > 1:
        return WayIn(says=f"{DIRECT}, since {' and '.join(way.label for way in outer)} all accept writes; --via chooses one")
    if not outer:
        problems = [*(f"{way.label} {way.no_writes}" for way in front.ways if way.no_writes), *front.dead_ends]
        return WayIn(says=f"{DIRECT}, since {'; '.join(problems)}" if problems else "")
    (way,) = outer
    if fails_over and (sibling := _find_sibling(way, front)) is not None:
        return WayIn(says=f"{DIRECT}, since a failover may move the writes from {way.label} to {sibling.label}; --via chooses one")
    return WayIn(way.label, f"the load goes through {way.label}, the project's way in for writes; --via {NO_VIA} goes around it")


def _find_sibling(way: Way, front: Front) -> Way | None:
    """Return a way through another proxy, if each server may have a pooler of its own, among which the application chooses."""
    if any(other.is_inner for other in front.ways):  # then it is not just the pooler of one server
        return None
    return next((other for other in front.ways if other.service != way.service), None)
