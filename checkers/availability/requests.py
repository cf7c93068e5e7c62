"""The requests of a run's load as arrays: when, where and on which keys clients asked, and whether they were served.

A request is a number: the place of its invocation among those of the clients. So requests are in order of their start.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from functools import cached_property
from typing import Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.availability.spans import Span
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.records.not_leader import is_not_leader
from splitbrain.harness.core.verdicts.service import READ_MICRO_OPS, is_answer, is_read_only_txn
from splitbrain.harness.history.arrays.outline import KINDS, Mask
from splitbrain.harness.history.arrays.shapes import KEYED, KEYED_OTHER
from splitbrain.harness.history.history import History

Ints = NDArray[np.int64]
MAX_SAMPLED_ERRORS = 1000
WITH_MICRO_OPS = frozenset({"txn", "send"})
LOCAL_OPS = ("assign", "subscribe")  # a log's client may complete these without any server
TXN_COLUMN_READ = 0  # in `TxnColumns.f`


class KeyUses(NamedTuple):
    """Each use of a key by a request, in order of the requests. Keys are numbers that `Requests.name_key` resolves."""

    request: Ints
    key: NDArray[np.signedinteger[Any]]


class Requests:
    """Parallel arrays with one entry for each client request.

    invoke, done  the indices of its two ops; `done` is -1 if it never completed
    start, end    their times; a request that never completed ends with the history
    f, node       indexes into `names`
    """

    def __init__(self, history: History, read_only: Collection[str]) -> None:
        self._history = history
        self._listed_keys: dict[str, int] = {}
        outline = history.outline
        self.invoke, self.done = _pair_ops(history)
        self._erred = np.flatnonzero(outline.erred & (outline.process >= 0))  # the rows of a table's `errors`
        self.names = outline.names
        self.start: Ints = outline.time[self.invoke]
        self.end: Ints = outline.time[self.done]
        self.f = outline.f[self.invoke]
        self.node = outline.node[self.invoke]
        outcome = outline.kind[self.done]
        self.is_served: Mask = (outcome == KINDS[OK]) & (self.done >= 0)
        self._has_failed: Mask = (outcome == KINDS[FAIL]) & (self.done >= 0)
        self.is_read: Mask = np.array([name in read_only for name in self.names], np.bool_)[self.f]
        self.is_remote: Mask = np.array([name not in LOCAL_OPS for name in self.names], np.bool_)[self.f]
        if "txn" in self.names:
            txns = np.flatnonzero(self.f == self.names.index("txn"))
            self.is_read[txns] |= self._mark_read_only_txns(txns)

    @cached_property
    def _latest_ends(self) -> Ints:
        return np.maximum.accumulate(self.end)

    def select_pending(self, span: Span) -> Ints:
        """Return the requests of any kind that were pending at some time within the span."""
        first = np.searchsorted(self._latest_ends, span.start, side="right")
        candidates = np.arange(first, np.searchsorted(self.start, span.end, side="right"))
        pending: Ints = candidates[self.end[candidates] > span.start]
        return pending

    def select_unconnected(self, span: Span) -> Ints:
        """Return the local operations within the span whose client could not connect. It neither writes nor reads until one succeeds."""
        pending = self.select_pending(span)
        failed = pending[self._has_failed[pending] & ~self.is_remote[pending]]
        unconnected: Ints = failed[np.array([str(error).startswith("no-client") for error in self.list_errors(failed)], np.bool_)]
        return unconnected

    def drop_answered(self, requests: Ints) -> Ints:
        """Return the requests without those that failed by design, such as a compare-and-set that found another value."""
        failed = np.flatnonzero(self._has_failed[requests])
        return np.delete(requests, failed[self._mark_answers(requests[failed])])

    def select_not_leader(self, requests: Ints) -> Ints:
        """Return those of the requests that a node refused because it was a follower."""
        failed = requests[self._has_failed[requests]]
        refused: Ints = failed[np.array(list(map(is_not_leader, self.list_errors(failed))), np.bool_)]
        return refused

    def _mark_answers(self, failed: Ints) -> Mask:
        errors = self.list_errors(failed)
        answers = {error for error in set(errors) if is_answer(error)}
        return np.array([error in answers for error in errors], np.bool_)

    def find_commonest_error(self, requests: Ints) -> str:
        """Return the commonest error of these requests, or "" if none has one."""
        completed = requests[~self.is_served[requests] & (self.done[requests] >= 0)]
        sample = completed[:: 1 + len(completed) // MAX_SAMPLED_ERRORS]
        counts = Counter(error for error in self.list_errors(sample) if error)
        return counts.most_common(1)[0][0] if counts else ""

    def list_key_uses(self) -> KeyUses:
        """Return the keys of all keyed values and of all micro-ops."""
        txns, table = self._history.txns, self._history.table
        if txns is not None:
            owner = np.repeat(np.arange(len(txns.size)), txns.size)
            # The micro-ops of a transaction are consecutive in the columns, from `first` on.
            preceding = np.cumsum(txns.size) - txns.size
            micro_ops = (txns.first - preceding).take(owner)
            micro_ops += np.arange(len(owner), dtype=np.int32)
            return KeyUses(owner, txns.key.take(micro_ops))
        if table is None:
            return self._list_decoded_key_uses()
        if WITH_MICRO_OPS.intersection(self.names):
            owner, items = table.parse(self.invoke).items()
            has_key = items.lengths > 2
            return KeyUses(owner[has_key], items[has_key].item(1).codes)
        shape = table.shape[self.invoke]
        keyed = np.flatnonzero((shape >= KEYED) & (shape <= KEYED_OTHER))
        return KeyUses(keyed, table.key[self.invoke[keyed]])

    def name_key(self, key: int) -> str:
        """Return the key that has this number in `list_key_uses`."""
        txns, table = self._history.txns, self._history.table
        if txns is not None:
            starts, ends = txns.key_texts
            return txns.data[starts[key] : ends[key]].decode().strip('"')
        if table is not None:
            return str(table.decode(key))
        return list(self._listed_keys)[key]

    def _list_decoded_key_uses(self) -> KeyUses:
        requests, keys = [], []
        for request, position in enumerate(self.invoke.tolist()):
            op = self._history.ops[position]
            for key in _list_keys(op.f, op.value):
                requests.append(request)
                keys.append(self._listed_keys.setdefault(str(key), len(self._listed_keys)))
        return KeyUses(np.array(requests, np.int64), np.array(keys, np.int64))

    def _mark_read_only_txns(self, requests: Ints) -> Mask:
        txns, table = self._history.txns, self._history.table
        if txns is not None:
            writes_before = np.zeros(len(txns.f) + 1, np.int32)
            np.cumsum(txns.f != TXN_COLUMN_READ, dtype=np.int32, out=writes_before[1:])
            has_no_write: Mask = writes_before[txns.first + txns.size] == writes_before[txns.first]
            return has_no_write
        if table is None:
            return np.array([is_read_only_txn(self._history.ops[at].value) for at in self.invoke[requests].tolist()], np.bool_)
        owner, items = table.parse(self.invoke[requests]).items()
        writers = owner[~np.isin(items.item(0).codes, [table.strings.encode(name) for name in READ_MICRO_OPS])]
        is_read_only = np.ones(len(requests), np.bool_)
        is_read_only[writers] = False
        return is_read_only

    def list_errors(self, requests: Ints) -> list[str | None]:
        """Return the errors of these completed requests, without decoding the whole ops of a large history."""
        positions, table = self.done[requests], self._history.table
        if table is None:
            errors = (self._history.ops[position].error for position in positions.tolist())
            return [None if error is None else str(error) for error in errors]
        erred = positions[table.erred[positions]]
        spans = table.errors[np.searchsorted(self._erred, erred)]
        texts = {position: str(msgspec.json.decode(table.data[begin:end])) for position, begin, end in spans.tolist()}
        return [texts.get(position) for position in positions.tolist()]


def _pair_ops(history: History) -> tuple[Ints, Ints]:
    """Return the indices of the clients' invocations and completions, from the arrays that have them already if there are any."""
    if history.txns is not None:
        return history.txns.call, history.txns.done
    calls = None if history.table is None else history.table.calls()
    return history.outline.calls() if calls is None else (calls.invoke, calls.done)


def _list_keys(f: str, value: Any) -> list[Any]:
    if isinstance(value, dict) and "key" in value:
        return [value["key"]]
    if f in WITH_MICRO_OPS and isinstance(value, list):
        return [micro_op[1] for micro_op in value if isinstance(micro_op, list) and len(micro_op) > 2]
    return []
