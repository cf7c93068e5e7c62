"""A summary of a history's first operations, from which its model is recognised.

Different models share operation names and differ only in the values, so these are analysed once for all models. The first operations are
assumed to be representative.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_tuple_results, is_keyed_by_tuples, is_keyed_txn, is_pair, split_keyed_txn, strip_key

READS = frozenset({"read"})
SAMPLE_OPS = 5000  # number of analysed operations


class Seen:
    """What the first client operations of a history look like. `clients` holds these ops, and `fs` their names (`f`)."""

    def __init__(self, history: History, first: int = SAMPLE_OPS) -> None:
        self.history = history
        self.clients: Sequence[Op] = [op for op in history.ops[:first] if op.is_client]
        self.fs = {op.f for op in self.clients}

    def values(self, f: str, type_: str) -> list[Any]:
        """Return the values of the ops with this name and type, without their keys."""
        return [strip_key(op.value, self._tuples) for op in self.clients if op.f == f and op.type == type_]

    @cached_property
    def answers(self) -> list[Any]:
        """The results of reads that are not null, with their keys."""
        reads = (op.value for op in self.clients if op.f == "read" and op.type == OK)
        return [value for value in reads if strip_key(value, self._tuples) is not None]

    @cached_property
    def found(self) -> list[Any]:
        """The results of reads that are not null, without their keys."""
        return [strip_key(value, self._tuples) for value in self.answers]

    @cached_property
    def written(self) -> list[Any]:
        """The written values."""
        return [strip_key(op.value, self._tuples) for op in self.clients if op.f == "write" and op.value is not None]

    def changes(self, kind: type) -> bool:
        """Return whether all reads return a `kind` (list or dict), although none was written."""
        found, written = self.found, self.written
        return bool(found and written) and all(isinstance(v, kind) for v in found) and not any(isinstance(v, kind) for v in written)

    @cached_property
    def writes_micro_ops(self) -> bool:
        """Whether the values of writes have the form [["w", key, value]]."""
        return bool(self.written) and all(isinstance(v, list) and v and isinstance(v[0], list) and v[0][:1] == ["w"] for v in self.written)

    @cached_property
    def micro_op(self) -> str:
        """The kind of writes in transactions: "append" (to lists), "w" (to registers), "send" (to logs); "" if there are none."""
        if "txn" not in self.fs and self.fs - {"", "poll"}:
            return ""
        if self.keyed_txns:
            return ""  # these are taken as operations on an object with several registers
        for op in self.clients:
            keyed = split_keyed_txn(op.value)
            mops = op.value if keyed is None else keyed.mops
            for mop in mops if isinstance(mops, list) else []:
                if isinstance(mop, list) and mop and mop[0] in ("send", "poll"):
                    return "send"
                if isinstance(mop, list) and len(mop) == 3:
                    if mop[0] == "append" or (mop[0] == "r" and isinstance(mop[2], list)):
                        return "append"
                    if mop[0] == "w":
                        return "w"
        return ""

    @cached_property
    def keyed_txns(self) -> bool:
        """Whether every request is a transaction on the registers of one independent key, as in YugabyteDB's multi-key-acid."""
        return bool(self.clients) and all(is_keyed_txn(op.value) for op in self.clients if op.type == INVOKE)

    @cached_property
    def versioned(self) -> bool:
        """Whether there are reads, and each is invoked with [key, [null, null]] for a version and a value, as in Jepsen's tests of etcd."""
        reads = [op.value for op in self.clients if op.f == "read" and op.type == INVOKE]
        if not reads or not all(is_pair(value) and value[1] == [None, None] for value in reads):
            return False
        requests = (op.value for op in self.clients if op.type == INVOKE)  # an update cannot know the version that it will produce
        return not any(is_pair(value) and is_pair(value[1]) and value[1][0] is not None for value in requests)

    @property
    def adds(self) -> bool:
        """Whether the only operations are add, remove and read, and not only reads."""
        return bool(self.fs & {"add", "remove"}) and self.fs <= {"add", "read", "remove"}

    @cached_property
    def counts(self) -> bool:
        """Whether the object is a counter, not a set: reads return a number or, without reads, some number is added repeatedly."""
        ops, table = self.history.ops, self.history.table
        if table is not None and not is_keyed_by_tuples(self.history.where(table.named(*READS)), READS):  # decodes up to the first result
            results = (strip_key(op.value, False) for op in self.history.where(table.named("read")) if op.type == OK)
            if (first := next((value for value in results if value is not None), None)) is not None:
                return not isinstance(first, list)
        tuples = has_tuple_results(ops, READS)
        reads = (strip_key(op.value, tuples) for op in ops if op.is_client and op.f == "read" and op.type == OK)
        if (first := next((value for value in reads if value is not None), None)) is not None:
            return not isinstance(first, list)
        added = [op.value for op in ops if op.is_client and op.f == "add" and op.type == OK]
        numbers = bool(added) and all(type(strip_key(value, tuples)) is int for value in added)
        return numbers and len(set(map(str, added))) < len(added)

    @cached_property
    def _tuples(self) -> bool:
        return has_tuple_results(self.clients, READS)


def is_read_txn(value: Any) -> bool:
    """Return whether a value is a transaction that only reads: [["r", key, value], ...]."""
    return isinstance(value, list) and bool(value) and all(isinstance(mop, list) and len(mop) == 3 and mop[0] == "r" for mop in value)
