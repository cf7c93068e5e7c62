"""Chooses the elements that a set load with readers removes, so that a remove does not hide a lost add.

A removed element may be absent, so nobody could tell afterwards that its add had been lost. An element is therefore removed only once it
is *confirmed*: it is two seconds old, and each reader that is being served has found it since. One that a read misses is never removed,
so the final reads count it as lost.

The candidates come from few sets. The others only grow, and for those the checker is complete and fast.
"""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass, replace
from typing import NamedTuple

from splitbrain.harness.core.op import Op

MIN_AGE_NS = 2_000_000_000
MAX_CANDIDATES = 256
MIN_SHARE_OF_SET = 0.5  # of the elements of a set that has removes
GOLDEN_RATIO = (5**0.5 - 1) / 2  # its multiples modulo 1 are spread evenly, and have no period


class Candidate(NamedTuple):
    """An acknowledged element, and the threads that have found it since it was old enough."""

    key: str
    element: int
    acknowledged: int
    found_by: frozenset[int] = frozenset()
    is_confirmed: bool = False


@dataclass(frozen=True, slots=True)
class Removals:
    """The candidates, oldest first. `share` is that of the removes among the writes."""

    share: float
    set_size: int
    candidates: tuple[Candidate, ...] = ()

    def note_add(self, add: Op) -> Removals:
        """Return the state after an acknowledged add."""
        key, element = add.value["key"], add.value["value"]
        if len(self.candidates) >= MAX_CANDIDATES or not self._is_chosen(element):
            return self
        return replace(self, candidates=(*self.candidates, Candidate(key, element, add.time)))

    def _is_chosen(self, element: int) -> bool:
        share_of_adds = self.share / max(self.share, 1 - self.share)
        share_of_set = max(MIN_SHARE_OF_SET, share_of_adds)
        is_set_chosen = element // self.set_size * GOLDEN_RATIO % 1 < share_of_adds / share_of_set
        return is_set_chosen and element * GOLDEN_RATIO % 1 < share_of_set

    def note_read(self, read: Op, thread: int, invoked: int, served_readers: Set[int]) -> Removals:
        """Return the state after a successful read, which this thread had sent at the time `invoked`."""
        key, elements = read.value["key"], read.value["value"]
        remaining = []
        for candidate in self.candidates:
            if candidate.key != key or invoked < candidate.acknowledged + MIN_AGE_NS:
                remaining.append(candidate)
            elif candidate.element in elements:
                found_by = candidate.found_by | {thread}
                remaining.append(candidate._replace(found_by=found_by, is_confirmed=served_readers <= found_by))
        return replace(self, candidates=tuple(remaining))

    def find_unconfirmed_set(self, now: int) -> str | None:
        """Return the oldest set in which reads could now confirm a candidate, or None."""
        unconfirmed = (candidate for candidate in self.candidates if not candidate.is_confirmed)
        return next((candidate.key for candidate in unconfirmed if now >= candidate.acknowledged + MIN_AGE_NS), None)

    def take(self) -> tuple[Candidate | None, Removals]:
        """Return the oldest confirmed candidate or None, and the state without it."""
        taken = next((candidate for candidate in self.candidates if candidate.is_confirmed), None)
        return taken, replace(self, candidates=tuple(candidate for candidate in self.candidates if candidate is not taken))
