"""Find the write that each read of an ok transaction saw, and the reads that no level can explain.

Every axiom needs the relation "t3 reads x from t1", and a read without a writer violates all levels. Values must identify their writer. A
read with several possible writers is left out. That can only hide an anomaly, so the verdict is then `unknown` unless something else is
wrong.

A read is internal if its own transaction wrote the key earlier. An external read is explained by another transaction that did not fail and
whose last write to the key is that value; a read of null is also explained by the initial state. An unexplained read is garbage-read, G1a,
G1b or future-read, depending on who wrote the value.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import FAIL, OK

INITIAL = -1  # in place of a transaction number: the initial state
INTERNAL, GARBAGE, ABORTED, INTERMEDIATE, FUTURE = "internal", "garbage-read", "G1a", "G1b", "future-read"
FINDING_TYPES = (GARBAGE, ABORTED, INTERMEDIATE, FUTURE, INTERNAL)


class Read(NamedTuple):
    """An external read: its position among the transaction's micro-ops, its key, and the number of the transaction that it read from."""

    at: int
    key: Hashable
    writer: int


class Finding(NamedTuple):
    """An unexplained read.

    reader, at  the reading transaction, and the read's position among its micro-ops
    writer      a transaction that wrote the value but cannot explain the read, if there is one
    own         for an internal read: the value that it should have returned
    """

    type: str
    reader: int
    at: int
    writer: int | None = None
    own: Any = None


class AmbiguousRead(NamedTuple):
    """A read of a value that several transactions may have written. `at` is its position among the reader's micro-ops."""

    reader: int
    at: int
    writers: tuple[int, ...]


class ReadsFrom:
    """The reads-from relation of a history.

    committed  per transaction: whether it is ok, or has an unknown outcome and one of its writes was read
    last       per transaction: key -> the last value that it wrote
    reads      per transaction: its external reads that have exactly one possible writer; empty unless it is ok
    findings   the reads that no level explains
    unclear    the reads with several possible writers
    seen       how many reads of ok transactions returned a result
    """

    def __init__(self, txns: Sequence[Txn], should_check: Callable[[int, int], bool] | None = None) -> None:
        """`should_check(number, position)` selects the reads to check if `txns` is only part of a history. The default is all."""
        self.txns = txns
        self._should_check = should_check
        self.findings: list[Finding] = []
        self.unclear: list[AmbiguousRead] = []
        self.seen = 0
        self.last: list[dict[Hashable, Any]] = [{mop.key: mop.value for mop in txn.mops if mop.kind == WRITE} for txn in txns]
        self._written: dict[tuple[Hashable, Any], list[int]] = {}
        for txn in txns:
            for key, value in dict.fromkeys((mop.key, mop.value) for mop in txn.mops if mop.kind == WRITE):
                self._written.setdefault((key, value), []).append(txn.number)
        self.committed = [txn.outcome == OK for txn in txns]
        self.reads = [self._resolve_reads(txn) if txn.outcome == OK else [] for txn in txns]

    def _resolve_reads(self, txn: Txn) -> list[Read]:
        own_writes: dict[Hashable, Any] = {}
        reads: list[Read] = []
        for position, mop in enumerate(txn.mops):
            if mop.kind == WRITE:
                own_writes[mop.key] = mop.value
            elif mop.value is UNSEEN or (self._should_check is not None and not self._should_check(txn.number, position)):
                continue
            elif mop.key in own_writes:
                self.seen += 1
                if own_writes[mop.key] != mop.value:
                    self.findings.append(Finding(INTERNAL, txn.number, position, own=own_writes[mop.key]))
            else:
                self.seen += 1
                writer = self._find_writer(txn.number, position, mop.key, mop.value)
                if writer is not None:
                    reads.append(Read(position, mop.key, writer))
        return reads

    def _find_writer(self, reader: int, position: int, key: Hashable, value: Any) -> int | None:
        """Return the read's only possible writer. Otherwise record why there is none, or several, and return None."""
        writers = self._written.get((key, value), ())
        possible_writers = [
            number for number in writers if number != reader and self.txns[number].outcome != FAIL and self.last[number][key] == value
        ]
        if value is None:
            possible_writers.insert(0, INITIAL)
        if len(possible_writers) == 1:
            if possible_writers[0] != INITIAL:
                self.committed[possible_writers[0]] = True
            return possible_writers[0]
        if possible_writers:
            self.unclear.append(AmbiguousRead(reader, position, tuple(possible_writers)))
            return None
        others = [number for number in writers if number != reader]
        not_failed = [number for number in others if self.txns[number].outcome != FAIL]
        if reader in writers:
            self.findings.append(Finding(FUTURE, reader, position, reader))
        elif not_failed:
            self.findings.append(Finding(INTERMEDIATE, reader, position, not_failed[0]))
        elif others:
            self.findings.append(Finding(ABORTED, reader, position, others[0]))
        else:
            self.findings.append(Finding(GARBAGE, reader, position))
        return None
