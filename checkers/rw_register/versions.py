"""Index which transaction wrote and read each register value, and infer which transactions committed.

A read shows only one version, so the version order is inferred separately (version_order.py). No value may be written twice to a key, and
null counts as written at the start. Otherwise a read does not identify its write, and `repeated` names the value.

A transaction committed if it is ok, or if its outcome is unknown and a committed transaction read one of its values. Only reads of
committed transactions count, because an aborted one may have seen anything. The versions of a key are the last writes of committed
transactions.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import INFO, OK


class Write(NamedTuple):
    """The transaction that wrote a value, and whether it was its last write of that key."""

    txn: Txn
    final: bool


class Reading(NamedTuple):
    """A committed transaction's read of null or of another transaction's value. `at` is the micro-op's position."""

    txn: Txn
    at: int
    value: Hashable


class RepeatedWrite(NamedTuple):
    """A value written twice to a key, by the transactions invoked at `first` and `second`. `first` is None for the initial null."""

    key: Hashable
    value: Hashable
    first: int | None
    second: int


class Key:
    """The writes and reads of one key.

    finals   the committed versions as (value, writer), in order of invocation
    readers  value (None for null) -> the committed transactions other than its writer that read it, each once, in order of invocation
    """

    def __init__(self, name: Hashable) -> None:
        self.name = name
        self.writes: dict[Hashable, Write] = {}
        self.readings: list[Reading] = []
        self.finals: list[tuple[Hashable, Txn]] = []
        self.readers: dict[Hashable, list[Txn]] = {}

    def build_index(self, committed: Sequence[bool]) -> None:
        """Fill `readers` and `finals`, after all reads have been added."""
        self.readings.sort(key=lambda reading: (reading.txn.number, reading.at))
        for reading in self.readings:
            readers = self.readers.setdefault(reading.value, [])
            if not readers or readers[-1] is not reading.txn:
                readers.append(reading.txn)
        self.finals = [(value, write.txn) for value, write in self.writes.items() if write.final and committed[write.txn.number]]

    def committed_writer(self, value: Hashable, committed: Sequence[bool]) -> Txn | None:
        """Return the committed transaction whose last write to the key is this value, or None."""
        write = self.writes.get(value)
        return write.txn if write is not None and write.final and committed[write.txn.number] else None


class Versions:
    """The writes and reads of all keys of a history, in order of first use.

    committed  per transaction
    repeated   the first value that was written twice, or None
    """

    def __init__(self, txns: Sequence[Txn]) -> None:
        self.txns = txns
        self.keys: dict[Hashable, Key] = {}
        self.repeated: RepeatedWrite | None = None
        for txn in txns:
            self._record_writes(txn)
        self.committed = [txn.outcome == OK for txn in txns]
        self._record_readings(txn for txn in txns if txn.outcome == OK)
        for key in self.keys.values():
            key.build_index(self.committed)

    def _record_writes(self, txn: Txn) -> None:
        last_value_by_key: dict[Hashable, Hashable] = {}
        for mop in txn.mops:
            key = self.keys.get(mop.key)
            if key is None:
                key = self.keys[mop.key] = Key(mop.key)
            if mop.kind != WRITE:
                continue
            earlier_write = key.writes.get(mop.value)
            if self.repeated is None and (earlier_write is not None or mop.value is None):
                self.repeated = RepeatedWrite(mop.key, mop.value, None if earlier_write is None else earlier_write.txn.call, txn.call)
            # The transaction's previous write to this key turns out not to be its final one.
            if mop.key in last_value_by_key:
                key.writes[last_value_by_key[mop.key]] = Write(txn, False)
            last_value_by_key[mop.key] = mop.value
            key.writes[mop.value] = Write(txn, True)

    def _record_readings(self, txns: Iterable[Txn]) -> None:
        """Record these transactions' reads. If a read shows that a writer with unknown outcome committed, record its reads too."""
        waiting = list(txns)
        while waiting:
            newly_committed: list[Txn] = []
            for txn in waiting:
                for at, mop in enumerate(txn.mops):
                    if mop.kind == WRITE or mop.value is UNSEEN:
                        continue
                    key = self.keys[mop.key]
                    write = key.writes.get(mop.value)
                    if write is not None and write.txn is txn:
                        continue
                    key.readings.append(Reading(txn, at, mop.value))
                    if write is not None and write.txn.outcome == INFO and not self.committed[write.txn.number]:
                        self.committed[write.txn.number] = True
                        newly_committed.append(write.txn)
            waiting = newly_committed


def external_read(txn: Txn, key: Hashable) -> Hashable:
    """Return what a transaction read from a key before writing it, or UNSEEN if it read nothing first or the value is unknown."""
    for mop in txn.mops:
        if mop.key == key:
            return UNSEEN if mop.kind == WRITE else mop.value
    return UNSEEN


def external_write(txn: Txn, key: Hashable) -> Hashable:
    """Return the last value that a transaction wrote to a key, or UNSEEN if it wrote none."""
    written: Hashable = UNSEEN
    for mop in txn.mops:
        if mop.kind == WRITE and mop.key == key:
            written = mop.value
    return written
