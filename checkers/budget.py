"""The budget of a search, which stops an explosion at one place and does not add up ordinary work.

It is a token bucket. Each step of the search takes one token, and each operation that the search gets past puts an allowance back, up to
the size of the bucket. So any n consecutive operations may take `size + n * allowance` steps, however long the history is.
"""

from __future__ import annotations

OPS_PER_REFILL = 10_000  # the allowances of this many operations fill an empty budget


class OutOfBudget(Exception):
    """The search needs more steps than its budget allows."""


class Budget:
    """The steps that are `left` to a search. Without an allowance, it is a limit on all steps together."""

    def __init__(self, size: int, allowance: int = 0) -> None:
        self.size, self.allowance, self.left = size, allowance, size

    @staticmethod
    def with_allowance(size: int) -> Budget:
        """Return a budget for a history of any length."""
        return Budget(size, size // OPS_PER_REFILL)

    def spend(self) -> None:
        """Deduct one step, and raise OutOfBudget if nothing was left."""
        self.left -= 1
        if self.left < 0:
            raise OutOfBudget

    def refill(self) -> None:
        """Add the allowance of an operation that the search has got past for the first time."""
        self.left = min(self.size, self.left + self.allowance)

    def take_share(self, size: int) -> Budget:
        """Deduct up to `size` steps, and return them as a budget of their own, with their share of the allowance."""
        size = min(size, self.left)
        self.left -= size
        return Budget(size, self.allowance * size // max(self.size, 1))
