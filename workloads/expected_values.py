"""Records the acknowledged writes that final reads should show: of sets, lists, registers and counters."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.expected_writes import ExpectedValues
from splitbrain.harness.history.keys import split_named_key


class ExpectedElements(ExpectedValues):
    """A set has each element that was added, unless a remove may have taken it, and none whose remove was acknowledged."""

    def __init__(self) -> None:
        self._added: defaultdict[Any, set[Any]] = defaultdict(set)
        self._removed: defaultdict[Any, set[Any]] = defaultdict(set)

    def observe(self, op: Op) -> None:
        """Note an add or a remove."""
        if op.type in (INVOKE, FAIL):
            return
        key, element = split_named_key(op.value)
        if op.f == "add" and op.type == OK:
            self._added[key].add(element)
        elif op.f == "remove":
            self._added[key].discard(element)
            if op.type == OK:
                self._removed[key].add(element)

    def count_missing(self, read: Op) -> int:
        """Count the adds and removes that the read does not reflect."""
        key, elements = split_named_key(read.value)
        shown = _collect_scalars(elements)
        return len(self._added[key] - shown) + len(shown.intersection(self._removed.get(key, ())))


class ExpectedAppends(ExpectedValues):
    """A list has each element that a committed transaction appended."""

    def __init__(self) -> None:
        self._appended: defaultdict[Any, set[Any]] = defaultdict(set)

    def observe(self, op: Op) -> None:
        """Note a transaction's appends."""
        if op.type != OK:
            return
        for f, key, element in op.value:
            if f == "append":
                self._appended[key].add(element)

    def count_missing(self, read: Op) -> int:
        """Count the appends that the transaction's reads lack."""
        return sum(len(self._appended[key] - _collect_scalars(elements)) for _, key, elements in read.value if key in self._appended)


class ExpectedLatestValues(ExpectedValues):
    """A register has no value that was acknowledged before another acknowledged write began. Times are indexes of ops."""

    def __init__(self) -> None:
        self._invoked_at: dict[Any, int] = {}  # by process
        self._acknowledged_at: dict[tuple[Any, Any], int] = {}  # by key and value
        self._beginnings: defaultdict[Any, list[int]] = defaultdict(list)  # key -> when its acknowledged writes began

    def observe(self, op: Op) -> None:
        """Note a write or a compare-and-set."""
        if op.f not in ("write", "cas"):
            return
        if op.type == INVOKE:
            self._invoked_at[op.process] = op.index
            return
        invoked_at = self._invoked_at.pop(op.process)
        if op.type == OK:
            key, value = split_named_key(op.value)
            self._acknowledged_at[key, value[1] if op.f == "cas" else value] = op.index
            self._beginnings[key].append(invoked_at)

    def count_missing(self, read: Op) -> int:
        """Count the writes that are newer than the value read."""
        key, value = split_named_key(read.value)
        written_at = -1 if value is None else self._acknowledged_at.get((key, value))
        if written_at is None:  # a write of unknown outcome may land at any time
            return 0
        return sum(began_at > written_at for began_at in self._beginnings[key])


class ExpectedSum(ExpectedValues):
    """A counter is the sum of the acknowledged adds, and of any of those whose outcome is unknown."""

    def __init__(self) -> None:
        self._least = self._most = 0
        self._has_subtracted = False

    def observe(self, op: Op) -> None:
        """Note an add."""
        if op.f != "add" or op.type in (INVOKE, FAIL):
            return
        self._has_subtracted |= op.value < 0
        self._least += op.value if op.type == OK else min(0, op.value)
        self._most += op.value if op.type == OK else max(0, op.value)

    def count_missing(self, read: Op) -> int:
        """Return the amount that is missing, since a sum does not show of how many adds."""
        value = int(read.value or 0)
        if self._has_subtracted and value > self._most:
            return value - self._most
        return max(0, self._least - value)


def _collect_scalars(elements: Iterable[Any] | None) -> set[Any]:
    return {element for element in elements or () if not isinstance(element, list | dict)}
