"""Calls of kernels side by side, on all cores.

Why it exists  reading and judging a large history is a few long loops, many of which do not depend on each other.
Relies on      kernels, and numpy's larger functions, releasing Python's lock while they run.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from itertools import pairwise
from typing import Any, TypeVar

LEAST = 100_000  # steps of a loop; fewer are not worth a thread
MOST = 4  # parts of a loop; each may need tables of its own
T = TypeVar("T")
U = TypeVar("U")


def cores() -> int:
    """How many this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def side_by_side(work: Callable[[int], T], count: int) -> list[T]:
    """What `work` gives for 0 to count - 1. Raises the first of its errors, when all have ended."""
    given: list[Any] = [None] * count
    errors: dict[int, BaseException] = {}

    def do(number: int) -> None:
        try:
            given[number] = work(number)
        except Exception as error:
            errors[number] = error

    threads, own = [], [0][:count]
    for number in range(1, count):
        thread = threading.Thread(target=do, args=(number,), daemon=True)
        try:
            thread.start()
            threads.append(thread)
        except RuntimeError:  # a limit of memory or processes allows no more
            own.append(number)
    for number in own:
        do(number)
    for thread in threads:
        thread.join()
    if errors:
        raise errors[min(errors)]
    return given


def in_parts(work: Callable[[int, int], T], steps: int) -> list[T]:
    """What `work(begin, end)` gives for consecutive parts of so many steps, at most one for each core."""
    count = max(1, min(cores(), MOST, steps // LEAST))
    bounds = list(pairwise(steps * number // count for number in range(count + 1)))
    return side_by_side(lambda number: work(*bounds[number]), count)


def both(one: Callable[[], T], other: Callable[[], U], steps: int) -> tuple[T, U]:
    """What two calls give that take so many steps each."""
    if steps < LEAST or cores() < 2:
        return one(), other()
    found: list[Any] = side_by_side(lambda number: other() if number else one(), 2)
    return found[0], found[1]
