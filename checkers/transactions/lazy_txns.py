"""A sequence of transactions that are built from arrays on first access.

A history may have a million transactions, but a verdict needs only a few of them as objects.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from typing import overload

from splitbrain.checkers.transactions.txns import Txn


class LazyTxns(Sequence[Txn]):
    """A sequence that builds each transaction when it is first accessed, and caches it by number."""

    def __init__(self, length: int) -> None:
        self.length = length
        self.cache: dict[int, Txn] = {}

    @abstractmethod
    def make(self, number: int) -> Txn:
        """Build the transaction with this number."""

    def __len__(self) -> int:
        return self.length

    @overload
    def __getitem__(self, number: int) -> Txn: ...

    @overload
    def __getitem__(self, number: slice) -> Sequence[Txn]: ...

    def __getitem__(self, number: int | slice) -> Txn | Sequence[Txn]:
        if isinstance(number, slice):
            return [self[at] for at in range(*number.indices(len(self)))]
        if number not in self.cache:
            self.cache[number] = self.make(number)
        return self.cache[number]
