"""Excerpts of a transaction history that are enough to verify a witness.

The transaction verifiers look everything up naively, in time quadratic in the history. But an edge depends only on its key: on who wrote
the values in question and, for a list, on the longest read.

The small excerpt has the quoted transactions, every writer of a value that they read or wrote, a reader of each value whose writer's
outcome is unknown, and the longest read of each of their lists. The large excerpt has every transaction that uses one of their keys.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from splitbrain.checkers.transactions.txns import select_mops_op, to_hashable
from splitbrain.checkers.verification.excerpts import Excerpts
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.columns import TYPES
from splitbrain.harness.history.arrays.session_columns import get_session_columns
from splitbrain.harness.history.history import Call, History

Pair = tuple[Hashable, Hashable]  # (key, value); in columns, their numeric codes


class ValueIndex(NamedTuple):
    """The transactions that used certain (key, value) pairs, each given by the position of its invocation.

    writers  pair -> all transactions that wrote it
    reader   pair -> one ok transaction that read it
    longest  key -> the ok transaction that read its longest list
    """

    writers: dict[Pair, list[int]]
    reader: dict[Pair, int]
    longest: dict[Hashable, int]


class TxnExcerpts:
    """Builds the excerpts for the witnesses of one verdict."""

    def __init__(self, excerpts: Excerpts, anomalies: Sequence[Anomaly]) -> None:
        self.excerpts, self.anomalies, history = excerpts, anomalies, excerpts.history
        self.table = (
            _ColumnLookup(history) if history.txns is not None or get_session_columns(history) is not None else _ObjectLookup(history)
        )
        self.first = [next(op.index for op in history.ops[:1000] if op.is_client)] if history.header.get("first_txn") else []

    def of_values(self, anomaly: Anomaly) -> History:
        """Return the small excerpt, selected by the values of the quoted transactions."""
        value_index, positions = self._value_index, [*self.first, *self._quoted(anomaly)]
        for position in self._quoted(anomaly):
            not_ok = self.excerpts.call(position)[-1].type != OK
            for pair in self.table.pairs(position, anomaly.type == "garbage-read"):
                positions += value_index.writers.get(pair, ())
                positions += [value_index.reader[pair]] if not_ok and pair in value_index.reader else []
                positions += [value_index.longest[pair[0]]] if pair[0] in value_index.longest and self._needs_order(anomaly, not_ok) else []
        return self.excerpts.of_calls(positions)

    def of_keys(self, anomaly: Anomaly) -> History:
        """Return the large excerpt, selected by the keys of the quoted transactions."""
        keys = {key for position in self._quoted(anomaly) for key, _ in self.table.pairs(position, False)}
        return self.excerpts.of_calls([*self.first, *self._quoted(anomaly), *self.table.using(keys)])

    @staticmethod
    def _needs_order(anomaly: Anomaly, not_ok: bool) -> bool:
        """Return whether the excerpt needs each key's longest read, which shows the order of its appends.

        It does for a transaction that is not ok, and for a witness that argues from an order: one with "edges" (a cycle) or "lines" (the
        steps of a refutation).
        """
        return not_ok or bool(anomaly.witness.get("edges") or anomaly.witness.get("lines"))

    @cached_property
    def _value_index(self) -> ValueIndex:
        quoted = [(position, anomaly.type == "garbage-read") for anomaly in self.anomalies for position in self._quoted(anomaly)]
        return self.table.find({pair for position, elements in quoted for pair in self.table.pairs(position, elements)})

    def _quoted(self, anomaly: Anomaly) -> set[int]:
        """Return the invocation positions of the witness's transactions, and of those that it cites for a version order."""
        steps = [*anomaly.witness.get("edges", ()), *anomaly.witness.get("claims", ())]
        cited = [position for step in steps if step.get("by") and isinstance(step.get("shown"), list) for position in step["shown"]]
        return {self.excerpts.call(position)[0].index for position in (*anomaly.ops, *cited)}


class _ObjectLookup:
    """Looks up transactions in a history of Python objects."""

    def __init__(self, history: History) -> None:
        self.history = history

    @cached_property
    def _calls(self) -> dict[int, Call]:
        return {call.invoke.index: call for call in self.history.calls()}

    def pairs(self, position: int, elements: bool) -> Iterator[Pair]:
        """Yield the (key, value) pairs that a transaction read or wrote; with `elements`, also each element of the lists it read."""
        for _, key, value in select_mops_op(self._calls[position])[0].value:
            yield to_hashable(key), to_hashable(value)
            if elements and isinstance(value, list):
                yield from ((to_hashable(key), to_hashable(element)) for element in value)

    def find(self, pairs: set[Pair]) -> ValueIndex:
        """Return the index of these pairs and their keys, in one pass over the history."""
        value_index, keys, lengths = ValueIndex({}, {}, {}), {key for key, _ in pairs}, dict[Hashable, int]()
        for position, call in self._calls.items():
            for f, name, value in select_mops_op(call)[0].value:
                if (key := to_hashable(name)) not in keys or (f == "r" and call.outcome != OK):
                    continue
                if f == "r" and isinstance(value, list) and len(value) > lengths.get(key, 0):
                    lengths[key], value_index.longest[key] = len(value), position
                elif (pair := (key, to_hashable(value))) in pairs:
                    _record_access(value_index, pair, position, f != "r")
        return value_index

    def using(self, keys: set[Hashable]) -> list[int]:
        """Return the invocation positions of the transactions that use one of these keys."""
        return [position for key in keys for position in self._by_key.get(key, ())]

    @cached_property
    def _by_key(self) -> dict[Hashable, list[int]]:
        positions_by_key: dict[Hashable, list[int]] = {}
        for position, call in self._calls.items():
            for _, key, _ in select_mops_op(call)[0].value:
                positions_by_key.setdefault(to_hashable(key), []).append(position)
        return positions_by_key


class _ColumnLookup:
    """Looks up transactions in transaction or session columns, where keys and values are numeric codes.

    The methods are those of `_ObjectLookup`. `key`, `value` and `write` have one entry per micro-op. The other arrays have one per
    transaction: `call` (the position of its invocation), `first` (its first micro-op), `size` (its number of micro-ops) and `ok`.
    """

    def __init__(self, history: History) -> None:
        import numpy as np

        self.txns, sessions = history.txns, get_session_columns(history)
        columns: Any = self.txns or sessions
        self.key, self.value, self.size = columns.key, columns.value, columns.size
        if self.txns is None:
            self.call, self.first, self.ok, self.write = 2 * np.arange(len(self.size)), columns.start, columns.ok, columns.write
        else:
            self.call, self.first, self.ok, self.write = columns.call, columns.first, columns.outcome == TYPES.index(OK), columns.f

    def pairs(self, position: int, elements: bool) -> Iterator[Pair]:
        txn = int(self.call.searchsorted(position))
        mops = slice(int(self.first[txn]), int(self.first[txn] + self.size[txn]))
        keys = self.key[mops].tolist()
        yield from zip(keys, self.value[mops].tolist(), strict=True)
        if elements and self.txns is not None:
            for key, start, length in zip(keys, self.txns.start[mops].tolist(), self.txns.length[mops].tolist(), strict=True):
                yield from ((key, element) for element in self.txns.elements[start : start + max(length, 0)].tolist())

    def find(self, pairs: set[Pair]) -> ValueIndex:
        import numpy as np

        value_index = ValueIndex({}, {}, {})
        mops, txns = self._with_keys({key for key, _ in pairs})
        writes = self.write[mops] != 0
        is_relevant = writes | self.ok[txns]
        has_wanted_value = is_relevant & _is_among(self.value[mops], {value for _, value in pairs})
        if self.txns is not None:
            length = self.txns.length[mops]
            lists = np.flatnonzero(~writes & is_relevant & (length > 0))
            lists = lists[np.argsort(length[lists], kind="stable")]  # the longest of a key comes last, and wins
            value_index.longest.update(zip(self.key[mops[lists]].tolist(), self.call[txns[lists]].tolist(), strict=True))
        rows = (
            self.key[mops[has_wanted_value]],
            self.value[mops[has_wanted_value]],
            self.call[txns[has_wanted_value]],
            writes[has_wanted_value],
        )
        for key, value, position, write in zip(*(column.tolist() for column in rows), strict=True):
            if (key, value) in pairs:
                _record_access(value_index, (key, value), position, write)
        return value_index

    def using(self, keys: set[Hashable]) -> list[int]:
        return list(set(self.call[self._with_keys(keys)[1]].tolist()))

    def _with_keys(self, keys: set[Hashable]) -> tuple[Any, Any]:
        """Return the micro-ops on these keys and the transaction of each. Micro-ops that no transaction refers to are left out."""
        import numpy as np

        mops = np.flatnonzero(_is_among(self.key, keys))
        by_first, firsts = self._by_first
        # A micro-op can only belong to the last transaction that starts at or before it.
        txns = by_first[np.maximum(firsts.searchsorted(mops, side="right") - 1, 0)]
        inside = (self.first[txns] <= mops) & (mops < self.first[txns] + self.size[txns])
        return mops[inside], txns[inside]

    @cached_property
    def _by_first(self) -> tuple[Any, Any]:
        """The non-empty transactions sorted by the index of their first micro-op, and those indices."""
        txns = self.size.nonzero()[0]
        txns = txns[self.first[txns].argsort(kind="stable")]
        return txns, self.first[txns]


def _is_among(numbers: Any, wanted: set[Hashable]) -> Any:
    """Return a mask like numpy's isin, in linear time: a table of the lowest 16 bits leaves few numbers to look up."""
    import numpy as np

    ordered, table = np.sort(np.array(list(wanted), np.int64)), np.zeros(1 << 16, np.bool_)
    table[ordered.astype(np.uint16)] = True
    among = table[numbers.astype(np.uint16)]
    # The table has false positives, so confirm its hits by binary search.
    candidates = numbers[among]
    among[among] = ordered[np.minimum(ordered.searchsorted(candidates), len(ordered) - 1)] == candidates
    return among


def _record_access(value_index: ValueIndex, pair: Pair, position: int, write: bool) -> None:
    if write:
        value_index.writers.setdefault(pair, []).append(position)
    else:
        value_index.reader.setdefault(pair, position)
