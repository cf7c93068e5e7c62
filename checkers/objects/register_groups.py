"""Proves on arrays that most groups of a large multi-register history are linearizable, by finding one order (register_group_kernels.py).

A *group* is a set of registers that transactions connect. Groups are separate objects, so they are searched one after another. A *version*
is the number of a pair (key, value). A crashed transaction is assumed to have happened exactly if a version of it was read, and then before
the first such read returned. If values repeat, that is a guess; but any order that is found with it is legal.

That search refutes nothing. The complete search decides the groups for which no order is found, unless `check_as_transactions` has.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.keyed_arrays import Suspects
from splitbrain.checkers.objects.register_group_kernels import find_order, label_groups
from splitbrain.checkers.rw_register.large import facts_if_serial
from splitbrain.checkers.serial.checker import check_large
from splitbrain.checkers.transactions.verdicts import STRICT_SERIALIZABLE
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.arrays.codes import NULL, number_codes
from splitbrain.harness.history.arrays.field_kernels import TOKENS
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.txn_columns import NEVER, TxnColumns
from splitbrain.harness.history.history import History

Ints = NDArray[np.int64]
WRITE = 2  # as in TxnColumns.f
MAX_TXN_MOPS = 100  # the search compares each micro-op of a transaction with each of another


def count_ordered_groups(history: History) -> int | None:
    """Return the number of groups if the search of rw-register finds an order. It needs unique values, and is far quicker with them."""
    if (txns := history.txns) is None or not _are_plain_registers(txns) or facts_if_serial(history) is None:
        return None
    return _count_groups(txns)


def check_as_transactions(history: History) -> Verdict | None:
    """Return the verdict of the `serial` checker's shortcuts for large histories, or None if they decide nothing.

    A multi-register is linearizable exactly if its transactions are strictly serializable. The cost of finding a dependency cycle does not
    grow exponentially with the number of clients, as that of the complete search does.
    """
    if (txns := history.txns) is None or not _are_plain_registers(txns) or (verdict := check_large(history, STRICT_SERIALIZABLE)) is None:
        return None
    verdict.facts = {"keys": 1, "objects": _count_groups(txns)}
    return verdict


def _count_groups(txns: TxnColumns) -> int:
    return len(np.unique(_label_groups(txns, np.flatnonzero(txns.outcome != KINDS[FAIL]))))


def find_suspect_groups(history: History, budget: int) -> Suspects | None:
    """Return the groups for which no order is found; None unless the registers are plain, and some transaction has observed one."""
    if (txns := history.txns) is None or not _are_plain_registers(txns):
        return None
    kept = np.flatnonzero(txns.outcome != KINDS[FAIL])
    call, size, is_ok = txns.call[kept], txns.size[kept], txns.outcome[kept] == KINDS[OK]
    # Copy the micro-ops of these transactions, so that they are in order and without gaps.
    first, owner = np.cumsum(size) - size, np.repeat(np.arange(len(kept)), size)
    source = (txns.first[kept] - first)[owner] + np.arange(len(owner))
    is_write, key = txns.f[source] == WRITE, txns.key[source]
    is_observation = ~is_write & is_ok[owner]
    if not is_observation[first[size > 0]].any():  # a later read might see only the transaction's own write
        return None
    key_count = len(txns.key_texts[0])
    version, initial, version_count = _number_versions(key, txns.value[source], key_count)

    read, reader = version[is_observation], owner[is_observation]
    first_read_return, last_read_call = np.full(version_count, NEVER), np.full(version_count, -1)
    np.minimum.at(first_read_return, read, txns.ret[kept][reader])
    np.maximum.at(last_read_call, read, call[reader])
    last_read_call[np.bincount(version[is_write], minlength=version_count) > 1] = -1  # its reads may be of another write
    ret, is_crashed_write = txns.ret[kept], is_write & ~is_ok[owner]
    np.minimum.at(ret, owner[is_crashed_write], first_read_return[version[is_crashed_write]])

    group = _label_groups(txns, kept)
    is_read_only = np.bincount(owner[is_write], minlength=len(kept)) == 0
    mops = is_write, key, version, last_read_call[version]
    events = _list_events(call, ret, is_ok, group)

    def has_order(some_events: Ints, held: Ints) -> bool:
        return bool(find_order(some_events, (first, size, ret, is_ok), mops, is_read_only, held, budget))

    failed = []
    if not has_order(events, initial.copy()):
        parts = np.split(events, np.flatnonzero(np.diff(group[events >> 1])) + 1)
        # A search changes only the registers of its own group in `initial`.
        failed = [group[part[0] >> 1] for part in parts if len(parts) == 1 or not has_order(part, initial)]
    return Suspects(_excerpt(history, txns, kept[np.isin(group, failed)]), len(np.unique(group)), observed=True)


def excerpt_groups(history: History, txns: TxnColumns, positions: Sequence[int]) -> History:
    """Return all calls of the groups that have a transaction which is invoked at one of these positions."""
    kept = np.flatnonzero(txns.outcome != KINDS[FAIL])
    group = _label_groups(txns, kept)
    return _excerpt(history, txns, kept[np.isin(group, group[np.isin(txns.call[kept], positions)])])


def _label_groups(txns: TxnColumns, kept: Ints) -> Ints:
    group = np.empty(len(kept), np.int64)
    label_groups(txns.first[kept], txns.size[kept], txns.key, np.arange(len(txns.key_texts[0])), group)
    return group


def _excerpt(history: History, txns: TxnColumns, chosen: Ints) -> History:
    positions = np.sort(np.concatenate((txns.call[chosen], txns.done[chosen])))
    return History(txns.ops(positions[positions >= 0]), history.header)


def _are_plain_registers(txns: TxnColumns) -> bool:
    """Return whether the transactions are small, and only read and write integers and plain strings. A read may also return null."""
    writes_null = (txns.f[txns.value == NULL] == WRITE).any()  # an indeterminate completion may have filled in the value
    return txns.holds_registers and not (writes_null or txns.fields >> TOKENS & 1 or txns.size.max() > MAX_TXN_MOPS)


def _number_versions(key: NDArray[np.int32], value: Ints, key_count: int) -> tuple[Ints, Ints, int]:
    """Return (the version of each micro-op, the version of null for each key, the number of versions)."""
    value_numbers = number_codes(np.append(NULL, value))[0][1:]  # so null has the number 0
    versions, distinct = number_codes(np.append(np.arange(key_count), value_numbers * key_count + key))
    return versions[key_count:], versions[:key_count].copy(), len(distinct)


def _list_events(call: Ints, ret: Ints, is_ok: NDArray[np.bool_], group: Ints) -> Ints:
    """Return the events of the transactions that are assumed to have happened: by group, and within one in real-time order."""
    happened = np.flatnonzero((call < ret) & (ret < NEVER))
    events = np.concatenate((2 * happened, 2 * happened + 1))
    # A crashed transaction returns just before the read that shows it.
    moments = np.concatenate((2 * call[happened], 2 * ret[happened] - ~is_ok[happened]))
    ordered: Ints = events[np.lexsort((moments, group[events >> 1]))]
    return ordered
