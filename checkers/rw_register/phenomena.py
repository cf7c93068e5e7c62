"""Find the register anomalies that need no cycle search.

    internal      a read differs from what its transaction last wrote or read in that key
    future-read   a transaction read a value that it wrote only later
    garbage-read  a read of a value that was never written
    G1a           a read of a value of a failed transaction
    G1b           a read of a value that was not its writer's last write to that key
    dirty-update  a transaction read a failed one's value and wrote the key, so it depends on a write that never happened
    lost-update   two transactions read the same version of a key and both wrote it

Aborted reads, intermediate reads and the like violate read committed, or weaker models, without any cycle. The rules are Elle's, with
future-read and dirty-update carried over from lists. A transaction with unknown outcome whose writes were observed has committed
(versions.py), and its reads count like acknowledged ones.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from typing import NamedTuple

from splitbrain.checkers.rw_register.versions import Key, Versions, external_read, external_write
from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import FAIL


class Finding(NamedTuple):
    """A phenomenon: the transactions that show it, the key and the value; `expected` is what an internal read should have returned."""

    type: str
    txns: tuple[Txn, ...]
    key: Hashable
    value: Hashable
    expected: Hashable = None


def find_phenomena(versions: Versions) -> list[Finding]:
    """Return all anomalies without a cycle, by transaction and by key in history order."""
    findings: list[Finding] = []
    for txn in versions.txns:
        if versions.committed[txn.number]:
            findings += find_txn_phenomena(txn)
    for key in versions.keys.values():
        findings += find_key_phenomena(key)
    return findings


def find_txn_phenomena(txn: Txn) -> Iterator[Finding]:
    """Yield the anomalies within one committed transaction."""
    yield from _find_internal(txn)
    yield from _find_future_reads(txn)


def find_key_phenomena(key: Key) -> Iterator[Finding]:
    """Yield the anomalies in one key's versions and their readers."""
    yield from _find_uncommitted_reads(key)
    yield from _find_dirty_updates(key)
    yield from _find_lost_updates(key)


def _find_internal(txn: Txn) -> Iterator[Finding]:
    """Replay the transaction and yield the first mismatch for each key."""
    last_value: dict[Hashable, Hashable] = {}
    reported: set[Hashable] = set()
    for mop in txn.mops:
        if mop.kind != WRITE and mop.value is UNSEEN:
            continue
        if mop.kind != WRITE and last_value.get(mop.key, mop.value) != mop.value and mop.key not in reported:
            reported.add(mop.key)
            yield Finding("internal", (txn,), mop.key, mop.value, last_value[mop.key])
        last_value[mop.key] = mop.value


def _find_future_reads(txn: Txn) -> Iterator[Finding]:
    later_writes: set[tuple[Hashable, Hashable]] = set()
    reported: set[tuple[Hashable, Hashable]] = set()
    for mop in reversed(txn.mops):
        if mop.kind == WRITE:
            later_writes.add((mop.key, mop.value))
        elif (mop.key, mop.value) in later_writes and (mop.key, mop.value) not in reported:
            reported.add((mop.key, mop.value))
            yield Finding("future-read", (txn,), mop.key, mop.value)


def _find_uncommitted_reads(key: Key) -> Iterator[Finding]:
    """Yield garbage-read, G1a and G1b findings, one for each value and reading transaction."""
    for value, readers in key.readers.items():
        write = key.writes.get(value)
        if value is None or (write is not None and write.txn.outcome != FAIL and write.final):
            continue
        for reader in readers:
            if write is None:
                yield Finding("garbage-read", (reader,), key.name, value)
            elif write.txn.outcome == FAIL:
                yield Finding("G1a", (write.txn, reader), key.name, value)
            else:
                yield Finding("G1b", (write.txn, reader), key.name, value)


def _find_updaters(key: Key, value: Hashable) -> list[Txn]:
    """Return the transactions that read this version and then wrote the key."""
    return [txn for txn in key.readers[value] if external_read(txn, key.name) == value and external_write(txn, key.name) is not UNSEEN]


def _find_dirty_updates(key: Key) -> Iterator[Finding]:
    for value in key.readers:
        write = key.writes.get(value)
        if write is not None and write.txn.outcome == FAIL:
            for txn in _find_updaters(key, value):
                yield Finding("dirty-update", (write.txn, txn), key.name, value)


def _find_lost_updates(key: Key) -> Iterator[Finding]:
    for value in key.readers:
        updaters = _find_updaters(key, value)
        if len(updaters) > 1:
            yield Finding("lost-update", tuple(updaters), key.name, value)
