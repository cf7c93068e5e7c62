"""A history: ops in index order, and the pairing of invocations with completions.

Checkers get the ops as Python objects and, for large histories, also as numpy columns. The index order is trusted: nothing here sorts,
repairs or drops an op.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INFO, INVOKE, SKIPPED_PROCESS, Op

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.columns import Columns, LazyOps
    from splitbrain.harness.history.arrays.decodable import Decodable
    from splitbrain.harness.history.arrays.outline import Mask, Outline
    from splitbrain.harness.history.arrays.table import Table
    from splitbrain.harness.history.arrays.txn_columns import TxnColumns

_REWRITTEN = "; Python rewrote some operations"


class Call(NamedTuple):
    """An invocation with its completion; `completion` is None if the op was still pending at the end."""

    invoke: Op
    completion: Op | None

    @property
    def outcome(self) -> str:
        """The type of the completion: ok, fail or info. A pending op counts as info."""
        return "info" if self.completion is None else self.completion.type


class History:
    """Ops in index order, with the file's header and the reader's notes for the user.

    A large history also has arrays, which are None otherwise:

    table    for any operations
    columns  for objects that hold integers, such as queues and sets; a view of the table, if there is one
    txns     for transactions
    """

    def __init__(
        self, ops: Sequence[Op], header: dict[str, Any] | None = None, notes: Sequence[str] = (), columns: Columns | None = None
    ) -> None:
        self.ops = ops
        self.header = header or {}
        self.notes = list(notes)
        self.interpretations: list[str] = []  # those of the notes without which a finding cannot be judged
        if columns is not None:
            self.columns = columns
        self.txns: TxnColumns | None = None
        self.table: Table | None = None if columns is None else columns.table
        self.is_printed = False  # Jepsen printed it for people, without further fields such as `final?`
        self.route = ""  # how it was read, or else why not into arrays (route.py)
        self.shared: dict[str, Any] = {}  # checker -> what its method `warm` computed before the checkers were forked

    def __len__(self) -> int:
        return len(self.ops)

    @cached_property
    def columns(self) -> Columns | None:
        """The table as columns of integers, or None if there is none or its values do not fit."""
        from splitbrain.harness.history.arrays.columns import view_as_columns

        return None if self.table is None else view_as_columns(self.table)

    @property
    def operations(self) -> int:
        """The number of ops that clients invoked; each has a line for its invocation, and one for its completion if it ended."""
        columns = self.table or self.columns or self.txns or getattr(self.ops, "columns", None)
        if columns is None:
            return sum(isinstance(op.process, int) for op in self.ops if op.type == INVOKE)
        # Kind 0 is an invocation, and the nemesis has process -1. Columns without `process` have only clients.
        return int(((columns.kind == 0) & (getattr(columns, "process", 0) >= 0)).sum())

    @cached_property
    def outline(self) -> Outline:
        """The ops without their values, as arrays. Those of a large history are not decoded for this."""
        from splitbrain.harness.history.arrays.outline import build_outline

        arrays = self.table or self._get_undecoded()
        return build_outline(self.ops) if arrays is None else arrays.outline

    def where(self, chosen: Mask) -> Iterator[Op]:
        """Yield the ops that a mask over the outline selects. In a large history they are decoded in small batches."""
        from splitbrain.harness.history.arrays.decodable import decode_in_batches

        positions, arrays = chosen.nonzero()[0], self._get_undecoded()
        if arrays is not None:
            return decode_in_batches(self.table or arrays, positions)
        return (self.ops[position] for position in positions.tolist())

    def read_ext(self, position: int) -> Any:
        """Return the `ext` of an op. In a large history, this does not keep its value, which may be a huge read."""
        return self.ops[position].ext if self.table is None or self.is_decoded else self.table.read_ext(position)

    def _get_undecoded(self) -> Decodable | None:
        """Return the arrays from which the ops are decoded on demand, or None if they all exist as objects."""
        return None if self.is_decoded else cast("LazyOps", self.ops).columns

    @property
    def is_decoded(self) -> bool:
        """Whether all ops already exist as Python objects."""
        return getattr(self.ops, "all", ()) is not None

    def of_nemesis(self) -> list[Op]:
        """Return the nemesis's ops, without decoding the others of a large history."""
        if (arrays := self.table or self.txns) is not None:
            return [op for _, op in sorted(arrays.odd.items()) if op.process != SKIPPED_PROCESS]
        if self.columns is not None or not self.is_decoded:
            return []  # the other arrays have only clients
        return [op for op in self.ops if not op.is_client and op.process != SKIPPED_PROCESS]

    def note_interpretation(self, note: str) -> None:
        """Add a note on how the ops were understood. Unlike other notes, it is shown with an invalid verdict too."""
        self.notes.append(note)
        self.interpretations.append(note)

    def replace_ops(self, changed: Collection[Op]) -> None:
        """Put each of these ops at its index, and drop all that was derived from the former ops."""
        if not changed:
            return
        ops = list(self.ops)
        for op in changed:
            ops[op.index] = op
        self.ops, self.table, self.columns, self.txns = ops, None, None, None
        vars(self).pop("outline", None)
        self.shared.clear()
        self.route = self.route.removesuffix(_REWRITTEN) + _REWRITTEN

    @property
    def by_sessions(self) -> bool:
        """True if only the order within each process is known, so positions of different processes' ops do not show real time."""
        return self.header.get("order") == "session"

    def calls(self, *, nemesis: bool = False) -> Iterator[Call]:
        """Pair client ops (or the nemesis's) by process, in order of invocation.

        A nemesis that never invokes, such as Jepsen's, has no calls.
        Raise HistoryError, naming the index, if a completion has no invocation or a process has two pending ops.
        """
        ops = self.of_nemesis() if nemesis else self.ops
        if nemesis and all(op.type == INFO for op in ops):
            return iter(())
        pending: dict[int | str, int] = {}  # process -> the place of its pending op in `invoked`
        invoked: list[Op] = []
        completed: list[Op | None] = []
        for op in ops:
            process = op.process
            if isinstance(process, int) is nemesis:  # op.is_client, inlined for speed
                continue
            if op.type == INVOKE:
                if process in pending:
                    raise HistoryError(f"op {op.index}: process {process} invokes {op.f} while its previous operation is still pending")
                pending[process] = len(invoked)
                invoked.append(op)
                completed.append(None)
            else:
                position = pending.pop(process, None)
                if position is None:
                    raise HistoryError(f"op {op.index}: process {process} completes {op.f}, which it never invoked")
                completed[position] = op
        return map(Call, invoked, completed)
