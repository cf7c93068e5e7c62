"""What a workload tells the final phase about its acknowledged writes, so that the run can wait for those that are late.

These counts decide only how long the run looks. The checkers decide what is lost, from the history.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any, ClassVar, Protocol, runtime_checkable

from splitbrain.harness.core.op import Op


class ExpectedValues(ABC):
    """Writes that are looked for by repeating a read."""

    @abstractmethod
    def observe(self, op: Op) -> None:
        """Take note of a client's op under load."""

    @abstractmethod
    def count_missing(self, read: Op) -> int:
        """Return how many acknowledged writes this successful read should show, and does not."""


class ExpectedDeliveries(ABC):
    """Writes that are looked for by consuming further. With `may_always_lag`, no model says how soon a consumer gets them."""

    may_always_lag: ClassVar[bool] = False

    @abstractmethod
    def observe(self, op: Op) -> None:
        """Take note of a client's op under load."""

    def observe_final(self, op: Op) -> None:
        """Take note of an op of the final phase."""
        self.observe(op)

    @abstractmethod
    def count_missing(self) -> int:
        """Return how many acknowledged writes may still be delivered."""

    @abstractmethod
    def consume_further(self) -> Any:
        """Return a generator that asks for them."""

    def list_blocked_keys(self) -> list[str]:
        """Return the keys whose missing writes may be hidden behind a transaction of unknown outcome."""
        return []


@runtime_checkable
class ExpectsWrites(Protocol):
    """A workload in which a write can be looked for."""

    def expect_writes(self) -> ExpectedValues | ExpectedDeliveries:
        """Return an empty record of the writes that the final phase should find."""
