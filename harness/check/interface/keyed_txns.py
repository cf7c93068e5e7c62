"""Gives the checkers of transactions a history with independent keys, such as ScalarDB's, as that of one database.

    [0, [["append", 1, 5]]]   becomes   [["append", [0, 1], 5]]

The verdict equals that of checking each independent key alone. No data dependency joins two keys. Real time does, but a cycle with two
real-time edges has a shortcut, so a shortest cycle stays within one key. Only the order of a process can close a cycle across keys. If
that is possible, each process is split into one for each key.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import split_keyed_txn
from splitbrain.harness.history.values import to_hashable

NOTE_PREFIX = "the transactions have independent keys"


def merge_independent_keys(history: History) -> bool:
    """Rewrite the transactions if the first has an independent key, and return whether it has. Raise HistoryError if another has none."""
    if history.txns is not None or history.by_sessions:
        return False  # their readers accept only plain transactions
    first = next((op for position in range(len(history)) if (op := history.ops[position]).is_client), None)
    if first is None or split_keyed_txn(first.value) is None:
        return False
    calls = list(history.calls())
    keys = [_get_key(call.invoke) for call in calls]
    splits_processes = _has_cycle_of_keys(calls, keys)
    sessions: dict[tuple[int | str, Hashable], int] = {}
    changed = []
    for call, key in zip(calls, keys, strict=True):
        process = call.invoke.process
        if splits_processes:
            process = sessions.setdefault((process, to_hashable(key)), len(sessions))
        changed += [msgspec.structs.replace(op, process=process, value=_qualify_mops(op, key)) for op in call if op is not None]
    history.replace_ops(changed)
    renumbered = ", and processes are numbered anew for each k" if splits_processes else ""
    history.note_interpretation(f"{NOTE_PREFIX}: [k,x] is the key x within the independent key k{renumbered}")
    return True


def _get_key(invoke: Op) -> Any:
    if (txn := split_keyed_txn(invoke.value)) is None:
        hint = "write every transaction as [key, [micro-op, …]], or leave out other operations with --skip NAME"
        raise HistoryError(f"op {invoke.index} is not a transaction with an independent key, but others are", way_out=hint)
    return txn.key


def _qualify_mops(op: Op, key: Any) -> Any:
    """Return the op's micro-ops with the independent key in each. A completion may lack the key. The checker reports any other shape."""
    mops = op.value
    if (txn := split_keyed_txn(op.value)) is not None:
        if op.type != INVOKE and to_hashable(txn.key) != to_hashable(key):
            raise HistoryError(f"op {op.index} completes a transaction for another key", way_out="check what the client recorded")
        mops = txn.mops
    elif op.type != OK and op.value == [key, None]:
        return None
    if not isinstance(mops, list):
        return mops
    return [[mop[0], [key, mop[1]], mop[2]] if isinstance(mop, list) and len(mop) == 3 else mop for mop in mops]


def _has_cycle_of_keys(calls: Sequence[Call], keys: Sequence[Any]) -> bool:
    """Return whether the processes visit the keys in no common order."""
    earlier_keys: dict[Hashable, set[Hashable]] = defaultdict(set)
    last_key: dict[int | str, Hashable] = {}
    for call, key in zip(calls, map(to_hashable, keys), strict=True):
        if last_key.get(call.invoke.process, key) != key:
            earlier_keys[key].add(last_key[call.invoke.process])
        last_key[call.invoke.process] = key
    try:
        TopologicalSorter(earlier_keys).prepare()
    except CycleError:
        return True
    return False
