"""Reduces a failing case to the items that it needs: operations of a witness, parts of a history, or messages of an order.

The method is delta debugging: try dropping chunks, keep each drop after which the case still fails, and halve the chunks. For items
a, b, c, d, of which b and c matter, dropping a, b or c, d is rejected; then a goes, b and c stay, and d goes.

Invariant: the kept items fail, so the search can stop at any time.

Source: Zeller & Hildebrandt, Simplifying and isolating failure-inducing input, IEEE TSE 2002.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable
from typing import TypeVar

T = TypeVar("T", bound=Hashable)


def minimize(
    items: Iterable[T],
    fails: Callable[[list[T]], bool],
    has_budget: Callable[[], bool],
    list_droppable: Callable[[list[T]], list[T]] = list,
    add_dependents: Callable[[list[T]], Collection[T]] = set,
) -> list[T]:
    """Return those of the distinct items that are needed to fail, in their order. Unless the budget ends, no single one can be dropped.

    fails           whether the case fails with only these items; if it does, they become the kept ones
    list_droppable  those of the kept items that may be dropped now
    add_dependents  a set of these items and all that must be dropped with them
    """
    kept = list(items)
    droppable = list_droppable(kept) if has_budget() else []
    size = len(droppable)
    needed: set[T] = set()  # items that could not go alone, since the last drop
    while droppable and not needed.issuperset(droppable):
        count_before, remaining = len(kept), set(kept)
        for start in range(0, len(droppable), size):
            if not has_budget():
                return kept
            if not (chunk := [item for item in droppable[start : start + size] if item in remaining]) or needed.issuperset(chunk):
                continue
            dropped = add_dependents(chunk)
            rest = [item for item in kept if item not in dropped]
            if fails(rest):
                kept, remaining, needed = rest, set(rest), set()
            elif len(chunk) == 1:
                needed.update(chunk)
        # A drop may free other items, such as the write that a dropped read saw. Try those in large chunks too.
        previous, droppable = droppable, list_droppable(kept) if len(kept) < count_before else droppable
        size = max(1, min(size // 2 if set(droppable) <= set(previous) else size, len(droppable)))
    return kept
