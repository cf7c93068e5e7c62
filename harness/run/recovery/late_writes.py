"""Follows which acknowledged writes the final reads still lack, and whether they are arriving."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.expected_writes import ExpectedDeliveries, ExpectedValues
from splitbrain.harness.core.util import clock

log = logging.getLogger(__name__)
MIN_QUIET_S = 5.0
QUIET_GAPS = 1.5  # data that comes in batches has stopped only after this many times the longest gap between two


class LateWrites:
    """A workload's expected writes, of either kind. Without any, nothing is ever missing."""

    def __init__(self, expected: ExpectedValues | ExpectedDeliveries | None = None) -> None:
        self._expected = expected
        self.may_always_lag = isinstance(expected, ExpectedDeliveries) and expected.may_always_lag

    @property
    def is_expecting(self) -> bool:
        """Whether late writes are looked for."""
        return self._expected is not None

    @contextlib.contextmanager
    def _tolerate_malformed_ops(self) -> Iterator[None]:
        """A user's client may return anything. The checkers report that, so it must not end the run."""
        try:
            yield
        except (TypeError, ValueError, LookupError):
            log.exception("an op has an unexpected form, so the final phase will not look for late writes")
            self._expected = None

    def observe(self, op: Op) -> None:
        """Take note of a client's op under load."""
        if self._expected is not None:
            with self._tolerate_malformed_ops():
                self._expected.observe(op)

    def observe_final(self, op: Op) -> None:
        """Take note of an op of the final phase."""
        if isinstance(self._expected, ExpectedDeliveries):
            with self._tolerate_malformed_ops():
                self._expected.observe_final(op)

    def count_missing_in(self, read: Op) -> int:
        """Return how many writes a successful final read lacks."""
        if isinstance(self._expected, ExpectedValues):
            with self._tolerate_malformed_ops():
                return self._expected.count_missing(read)
        return 0

    def count_undelivered(self) -> int:
        """Return how many writes a consumer may still get."""
        if isinstance(self._expected, ExpectedDeliveries):
            with self._tolerate_malformed_ops():
                return self._expected.count_missing()
        return 0

    def consume_further(self) -> gen.Generator:
        """Return a generator that asks for the undelivered writes. There must be some."""
        assert isinstance(self._expected, ExpectedDeliveries)
        return gen.lift(self._expected.consume_further())

    def list_blocked_keys(self) -> list[str]:
        """Return the keys whose missing writes may be hidden behind an open transaction."""
        return self._expected.list_blocked_keys() if isinstance(self._expected, ExpectedDeliveries) else []


class Arrivals:
    """Watches the number of missing writes. Only a new low is an arrival, since answers may alternate between replicas."""

    def __init__(self, missing: int) -> None:
        self.missing = self._most = self._fewest = missing
        self._changed_at = self._counted_at = clock.monotonic()
        self._longest_gap_s = 0.0

    @property
    def arrived(self) -> int:
        """The number of writes that were missing, and are not any more."""
        return self._most - self.missing

    def note(self, missing: int) -> None:
        """Record the number after a round of reads."""
        self.missing, self._counted_at = missing, clock.monotonic()
        if missing > self._most:  # a read has been answered for the first time
            self._most = self._fewest = missing
        elif missing < self._fewest:
            self._longest_gap_s = max(self._longest_gap_s, self._counted_at - self._changed_at)
            self._fewest, self._changed_at = missing, self._counted_at

    def is_arriving(self) -> bool:
        """Return whether writes were missing at the last count, and others had come shortly before."""
        if not self.missing or not self.arrived:
            return False
        return self._counted_at - self._changed_at < max(MIN_QUIET_S, QUIET_GAPS * self._longest_gap_s)
