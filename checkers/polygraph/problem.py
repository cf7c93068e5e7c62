"""The input of the search: the transactions that may have committed, their external reads, and the possible writers of each read.

Reads that no writer explains are also found here.

A transaction with unknown outcome and no known reads can always be placed last, where it changes nothing. So it is included if another one
may have read from it, and left out otherwise. One with known reads can have committed only if those are explained. It is "optional", unless
it is the only possible writer of a read that must be explained.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import NamedTuple

from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import FAIL, OK

START = -1  # the writer of every key's initial null


class Finding(NamedTuple):
    """An unexplained read, or several updates of one version. `txns` lists the writers first and the reader last."""

    type: str
    txns: tuple[int, ...]
    key: Hashable
    value: Hashable


class Effect(NamedTuple):
    """The external effect of a transaction: its first read of each key that it had not written, and its last write to each key.

    `trouble` is (anomaly type, key, value) of a read that contradicts the transaction's own micro-ops, or None.
    """

    reads: dict[Hashable, Hashable]
    writes: dict[Hashable, Hashable]
    trouble: tuple[str, Hashable, Hashable] | None


class Read(NamedTuple):
    """An external read with its possible writers (`sources`) in ascending order; START comes first."""

    txn: int
    key: Hashable
    value: Hashable
    sources: tuple[int, ...]


def external_effect(txn: Txn) -> Effect:
    """Return the external effect of a transaction."""
    reads: dict[Hashable, Hashable] = {}
    writes: dict[Hashable, Hashable] = {}
    contradiction = None
    for position, mop in enumerate(txn.mops):
        kind, key, value = mop
        if kind == WRITE:
            writes[key] = value
        elif value is not UNSEEN:
            if key not in writes and key not in reads:
                reads[key] = value
            elif contradiction is None and value != (writes[key] if key in writes else reads[key]):
                written_later = any(m.kind == WRITE and m.key == key and m.value == value for m in txn.mops[position:])
                contradiction = ("future-read" if written_later else "internal", key, value)
    return Effect(reads, writes, contradiction)


class Problem:
    """The transactions to order, with their reads and writes.

    txns, bodies  every transaction and its external effect, by number
    taken         the transactions that are included in the order, ascending
    optional      those of them that have known reads and may not have committed
    reads         included transaction -> its external reads
    writers       key -> the included transactions that write it, ascending
    findings      the unexplained reads
    """

    def __init__(self, txns: Sequence[Txn]) -> None:
        self.txns = txns
        self.bodies = [external_effect(txn) for txn in txns]
        self.findings: list[Finding] = []
        self._possible_writers: dict[tuple[Hashable, Hashable], list[int]] = {}  # (key, value) -> its possible writers
        for txn, effect in zip(txns, self.bodies):
            # A transaction with unknown outcome that contradicts itself cannot have committed, so it is no possible writer.
            if txn.outcome != FAIL and not (effect.trouble and txn.outcome != OK):
                for key_value in effect.writes.items():
                    self._possible_writers.setdefault(key_value, []).append(txn.number)
        self._unexplained_read: dict[int, tuple[Hashable, Hashable]] = {}
        self._drop_impossible()
        self._find_unexplained_reads()
        self.taken, self.optional = self._select_txns()
        included = frozenset(self.taken)
        left_out = {txn.number for txn in txns if txn.outcome not in (OK, FAIL)} - included
        self.reads: dict[int, list[Read]] = {}
        self.writers: dict[Hashable, list[int]] = {}
        sources_cache: dict[tuple[Hashable, Hashable], tuple[int, ...]] = {}
        for number in self.taken:
            effect, reads = self.bodies[number], []
            for key_value in effect.reads.items():
                # Readers of one value share their sources, except that no transaction is its own source.
                sources = sources_cache.get(key_value)
                if sources is None or number in sources:
                    sources = tuple(w for w in self._sources(number, *key_value) if w not in left_out)
                    if effect.writes.get(key_value[0]) != key_value[1]:
                        sources_cache[key_value] = sources
                reads.append(Read(number, *key_value, sources))
            self.reads[number] = reads
            for key in effect.writes:
                self.writers.setdefault(key, []).append(number)

    def _sources(self, reader: int, key: Hashable, value: Hashable) -> list[int]:
        """Return the possible writers of a value, other than the reader itself. START is among them if the value is null."""
        writers = self._possible_writers.get((key, value), [])
        if value is None:
            writers = [START, *writers]
        return [writer for writer in writers if writer != reader] if reader in writers else writers

    def _drop_impossible(self) -> None:
        """Remove writers with unknown outcome and an unexplained read, which cannot have committed.

        Repeat until nothing changes, since other reads may lose their only source.
        """
        info_readers = [t.number for t in self.txns if t.outcome not in (OK, FAIL) and self.bodies[t.number].reads]
        remaining = [number for number in info_readers if not self.bodies[number].trouble]
        dropped = True
        while dropped:
            dropped = False
            for number in remaining:
                unexplained = next(
                    (key_value for key_value in self.bodies[number].reads.items() if not self._sources(number, *key_value)), None
                )
                if unexplained is None:
                    continue
                self._unexplained_read[number] = unexplained
                for key_value in self.bodies[number].writes.items():
                    self._possible_writers[key_value].remove(number)
                remaining = [other for other in remaining if other != number]
                dropped = True

    def _select_txns(self) -> tuple[list[int], frozenset[int]]:
        """Return the transactions to include, and the optional ones among them.

        Starting from the ok transactions, following all possible writers gives those to include, and following sole writers those that
        certainly committed.
        """
        unsure = {
            key_value for key_value, writers in self._possible_writers.items() if any(self.txns[writer].outcome != OK for writer in writers)
        }
        certain = self._follow_writers(unsure, sole=True)
        possible = self._follow_writers(unsure, sole=False)
        optional = frozenset(number for number in possible - certain if self.bodies[number].reads)
        return sorted(possible), optional

    def _follow_writers(self, unsure: set[tuple[Hashable, Hashable]], *, sole: bool) -> set[int]:
        """Return the ok transactions and, transitively, the writers of their reads; with `sole`, only a read's sole possible writer.

        `unsure` are the (key, value) pairs that a transaction with unknown outcome may have written.
        """
        reached = {txn.number for txn in self.txns if txn.outcome == OK}
        waiting = sorted(reached) if unsure else []
        while waiting:
            reader = waiting.pop()
            for key_value in unsure.intersection(self.bodies[reader].reads.items()):
                sources = self._sources(reader, *key_value)
                for writer in sources if not sole or len(sources) == 1 else ():
                    if writer != START and writer not in reached:
                        reached.add(writer)
                        waiting.append(writer)
        return reached

    def _find_unexplained_reads(self) -> None:
        """Record the unexplained reads of ok transactions."""
        for txn, effect in zip(self.txns, self.bodies):
            if txn.outcome != OK:
                continue
            if effect.trouble:
                self.findings.append(Finding(effect.trouble[0], (txn.number,), *effect.trouble[1:]))
            for key_value in effect.reads.items():
                if (
                    key_value not in self._possible_writers or self._possible_writers[key_value] in ([], [txn.number])
                ) and not self._sources(txn.number, *key_value):
                    self.findings.append(self._classify_unexplained(txn.number, *key_value))

    def _classify_unexplained(self, reader: int, key: Hashable, value: Hashable) -> Finding:
        """Return the anomaly for a read without a possible writer, depending on who wrote the value."""
        all_writers = [txn for txn in self.txns if any(m.kind == WRITE and m.key == key and m.value == value for m in txn.mops)]
        other_writers = [txn for txn in all_writers if txn.number != reader]
        for txn in other_writers:
            if txn.outcome != FAIL and self.bodies[txn.number].writes[key] != value:
                return Finding("G1b", (txn.number, reader), key, value)
        for txn in other_writers:
            if txn.outcome != FAIL:
                # Its final write would explain the read, but it was dropped for a read of its own. That read is the real anomaly.
                return self._explain_dropped(txn.number)
        if other_writers:
            return Finding("G1a", (other_writers[0].number, reader), key, value)
        return Finding("future-read" if all_writers else "garbage-read", (reader,), key, value)

    def _explain_dropped(self, number: int) -> Finding:
        """Return the unexplained read of a transaction with unknown outcome that must have committed, as its write was read."""
        contradiction = self.bodies[number].trouble
        if contradiction:
            return Finding(contradiction[0], (number,), *contradiction[1:])
        return self._classify_unexplained(number, *self._unexplained_read[number])
