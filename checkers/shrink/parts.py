"""A history split into *parts*: calls that can only be dropped together, and the dependencies between them.

A *call* is an invocation with its completion. A part *needs* another if dropping only the other could create an anomaly, as a read needs
the write that it saw. The other modules of this package each define the parts for one family of histories, in functions `split_*(history,
fine)`. `fine` asks for smaller parts, such as single micro-ops, if the family has any.

Example: in `write 1, read 1, write 2, read 1`, both reads need the first write. The first read can be dropped by itself, and the stale read
remains. Dropping `write 1` takes both reads with it.

The nemesis's operations show nothing about data, so they are always dropped.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence

import msgspec

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import Call, History


class Parts:
    """The calls of a history, grouped into parts.

    calls    the client calls in order of invocation
    members  part -> the numbers of its calls
    """

    def __init__(self, history: History, members: Sequence[Collection[int]], needs: Mapping[int, Collection[int]]) -> None:
        """Create the parts. `needs` maps each part to the parts that must stay if it does."""
        self.history, self.members = history, members
        self.calls: list[Call] = list(history.calls())
        self._needs = needs
        self._needed_by: dict[int, list[int]] = {}
        for part, others in needs.items():
            for other in others:
                self._needed_by.setdefault(other, []).append(part)

    def __len__(self) -> int:
        return len(self.members)

    def holding(self, ops: Collection[int]) -> set[int]:
        """Return the parts that contain at least one of these operation indices."""
        wanted = set(ops)
        numbers = {number for number, call in enumerate(self.calls) if wanted & {op.index for op in call if op is not None}}
        return {part for part, members in enumerate(self.members) if not numbers.isdisjoint(self._call_numbers(members))}

    def with_needed(self, parts: Iterable[int]) -> set[int]:
        """Return these parts and all that they need."""
        return _find_reachable(parts, self._needs)

    def with_needing(self, parts: Iterable[int]) -> set[int]:
        """Return these parts and all that need them."""
        return _find_reachable(parts, self._needed_by)

    def of(self, kept: Collection[int]) -> History:
        """Return the history of the kept parts, renumbered."""
        numbers = {number for part in kept for number in self._call_numbers(self.members[part])}
        ops: list[Op] = []
        for number in sorted(numbers):
            ops += [self._rewrite_op(number, op, kept) for op in self.calls[number] if op is not None]
        ops.sort(key=lambda op: op.index)
        ops = [msgspec.structs.replace(op, index=index) for index, op in enumerate(ops)]
        header = {name: value for name, value in self.history.header.items() if name != "first_txn" or 0 in numbers}
        return History(ops, header)  # `first_txn` is dropped with the first transaction: no other precedes all

    def _call_numbers(self, members: Collection[int]) -> Collection[int]:
        return members

    def _rewrite_op(self, number: int, op: Op, kept: Collection[int]) -> Op:
        """Return the operation as it appears in the shrunk history."""
        return op


def _find_reachable(parts: Iterable[int], edges: Mapping[int, Collection[int]]) -> set[int]:
    reached = set(parts)
    waiting = sorted(reached)
    while waiting:
        for other in edges.get(waiting.pop(), ()):
            if other not in reached:
                reached.add(other)
                waiting.append(other)
    return reached


def find_dependencies(observed: Sequence[Iterable[Hashable]], written: Sequence[Iterable[Hashable]]) -> dict[int, list[int]]:
    """Map each part to all writers of the values that it observes, since it is unknown which of several writers was read.

    `observed` and `written` list, for each part, the values that it read and that it wrote.
    """
    writers: dict[Hashable, list[int]] = {}
    for part, values in enumerate(written):
        for value in values:
            writers.setdefault(value, []).append(part)
    needs = {}
    for part, values in enumerate(observed):
        needed = sorted({writer for value in values for writer in writers.get(value, ())} - {part})
        if needed:
            needs[part] = needed
    return needs
