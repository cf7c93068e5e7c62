"""The outline of a history as arrays: which process did what, where, when and with which outcome, but without the values.

Counts, coverage and plots look at every operation of a run, and ten minutes at full rate produce millions. On the outline these are numpy
expressions: `outline.of_clients(OK) & outline.named("read")` is the mask of successful reads.

Invariant: entry i of every array describes op i, so a mask selects ops (`History.where`). The outline is the same whether it is built here
from objects or from the arrays of a large file (`Decodable` in columns.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op

KINDS = {INVOKE: 0, OK: 1, FAIL: 2, INFO: 3}
INT64_LIMIT = 1 << 63
Mask = NDArray[np.bool_]


class Outline(NamedTuple):
    """Parallel arrays with one entry per op, in order.

    kind     the op's type, coded as in KINDS
    process  the client's number; -1 for the nemesis
    time     ns since the start of the run
    f, node  indexes into `names`; an op without a node has the name ""
    erred    whether the op has an error
    """

    kind: NDArray[np.int8]
    process: NDArray[np.int64]
    time: NDArray[np.int64]
    f: NDArray[np.int32]
    node: NDArray[np.int32]
    erred: Mask
    names: list[str]

    def of_clients(self, type_: str) -> Mask:
        """Return the mask of the clients' ops of this type."""
        mask: Mask = (self.kind == KINDS[type_]) & (self.process >= 0)
        return mask

    def named(self, f: str) -> Mask:
        """Return the mask of the ops with this f."""
        mask: Mask = self.f == (self.names.index(f) if f in self.names else -1)
        return mask

    def counted(self, name_numbers: NDArray[np.int32]) -> dict[str, int]:
        """Count how often each name occurs in a selection of `f` or `node`, sorted by name."""
        return dict(sorted((self.names[number], count) for number, count in enumerate(np.bincount(name_numbers).tolist()) if count))

    def calls(self) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """Return the positions of the clients' invocations, and of each one's completion (-1 if it is pending).

        Raise HistoryError if the invocations and completions of a process do not alternate.
        """
        # A stable sort by process puts each completion right after its invocation. For example, the processes [0, 1, 1, 0]
        # give the order [0, 3, 1, 2], and so the pairs (0, 3) and (1, 2).
        sort_key = self.process.astype(np.int16) if self.process.max(initial=0) < 1 << 15 else self.process  # numpy radix-sorts int16
        order = np.argsort(sort_key, kind="stable")[np.count_nonzero(sort_key < 0) :]  # the nemesis sorts first and is dropped
        process, is_invoke = sort_key[order], self.kind[order] == KINDS[INVOKE]
        follows_invoke = np.zeros(len(order), np.bool_)  # whether the previous entry is an invocation by the same process
        follows_invoke[1:] = is_invoke[:-1] & (process[1:] == process[:-1])
        # A completion must follow such an invocation, and an invocation must not.
        if (is_misplaced := follows_invoke == is_invoke).any():
            raise HistoryError(f"op {order[is_misplaced].min()}: the invocations and completions of its process do not alternate")
        # Each entry that follows an invocation is its completion. Store that by the invocation's position.
        completion_of = np.full(len(self.kind), -1, np.int64)
        completion_of[order[:-1][follows_invoke[1:]]] = order[follows_invoke]
        invocations = np.flatnonzero(self.of_clients(INVOKE))
        return invocations, completion_of[invocations]


def build_outline(ops: Sequence[Op]) -> Outline:
    """Return the outline of ops that are already objects. In other tools' files, a node may be any value, and a process any integer."""
    names: dict[str, int] = {}
    processes = (op.process if isinstance(op.process, int) else -1 for op in ops)
    return Outline(
        np.array([KINDS[op.type] for op in ops], np.int8),
        np.array([process if abs(process) < INT64_LIMIT else process % INT64_LIMIT for process in processes], np.int64),
        np.array([op.time for op in ops], np.int64),
        np.array([names.setdefault(op.f, len(names)) for op in ops], np.int32),
        np.array([names.setdefault("" if op.node is None else str(op.node), len(names)) for op in ops], np.int32),
        np.array([op.error is not None for op in ops], np.bool_),
        list(names),
    )
