"""A deterministic RNG: the same seed and position always give the same numbers.

A generator's `op` is called more often than its result is used, so random choices must depend only on the generator's state. The algorithm
is splitmix64 (Steele, Lea, Flood 2014), whose state is a single integer.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

T = TypeVar("T")
_MASK = (1 << 64) - 1
_GOLDEN = 0x9E3779B97F4A7C15


def mix64(state: int) -> int:
    """Return a pseudo-random 64-bit hash of `state`."""
    z = (state + _GOLDEN) & _MASK
    z = ((z ^ (z >> 30)) * 0xBF58476D1CE4E5B9) & _MASK
    z = ((z ^ (z >> 27)) * 0x94D049BB133111EB) & _MASK
    return z ^ (z >> 31)


class Dice:
    """The RNG for one op, determined by (seed, position). It is used only while that op is built."""

    __slots__ = ("_state",)

    def __init__(self, seed: int, position: int = 0) -> None:
        self._state = mix64(mix64(seed & _MASK) ^ (position & _MASK))

    def bits(self) -> int:
        """Return 64 random bits."""
        self._state = (self._state + _GOLDEN) & _MASK
        return mix64(self._state)

    def below(self, n: int) -> int:
        """Return an int in [0, n)."""
        return self.bits() % n

    def random(self) -> float:
        """Return a float in [0, 1)."""
        return (self.bits() >> 11) / (1 << 53)

    def choice(self, items: Sequence[T]) -> T:
        """Return a random item."""
        return items[self.bits() % len(items)]

    def shuffled(self, items: Sequence[T]) -> list[T]:
        """Return the items as a new list in random order."""
        mixed = list(items)
        for i in range(len(mixed) - 1, 0, -1):
            j = self.below(i + 1)
            mixed[i], mixed[j] = mixed[j], mixed[i]
        return mixed
