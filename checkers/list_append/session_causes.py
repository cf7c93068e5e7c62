"""Causal consistency on lists: no read lacks an append of a transaction that is among its causes.

A transaction's causes are its process's earlier transactions, the writers of all elements that it read, and their causes. An append alone
does not depend on earlier ones. The graph has a node for each transaction, and one for each version of a list, so that a read needs one
edge. The history must have no other anomaly that causal consistency prohibits: then all reads are prefixes, and the graph has no cycle.

An append is a *suspect* if a read that is later in a topological order lacks it. Suspects become the bits of an integer, and one pass over
a part of that order shows which readers they reach (as in weak_isolation/causes.py).
"""

from __future__ import annotations

import heapq
from collections.abc import Hashable, Iterator, Sequence
from graphlib import TopologicalSorter
from itertools import accumulate, groupby, pairwise
from typing import NamedTuple

from splitbrain.checkers.list_append.session_steps import Place, Step, find_path, merge_steps
from splitbrain.checkers.list_append.versions import Key, Reading, Versions
from splitbrain.checkers.transactions.txns import APPEND, READ, Mop, Txn
from splitbrain.harness.core.op import OK

BITS_PER_PASS = 4096


class Suspect(NamedTuple):
    """An append. Reads of at most `rank` elements lack it, and the last of them is at `last_miss` in the topological order."""

    key: Key
    element: Hashable
    rank: int
    last_miss: int

    @property
    def writer(self) -> int:
        """The number of its transaction."""
        return self.key.appends[self.element].txn.number


class Causes:
    """The causes of each committed transaction. Transactions are nodes by their numbers, and versions have negative ones."""

    def __init__(self, txns: Sequence[Txn]) -> None:
        self._txns = txns
        self._versions = Versions(txns)
        self._earlier: dict[int, list[int]] = {}
        latest: dict[int, list[int]] = {}
        for txn in txns:
            if self._versions.committed[txn.number]:
                self._earlier[txn.number] = list(latest.get(txn.process, ()))
            if txn.outcome == OK:
                latest[txn.process] = [txn.number]
        for key in self._versions.keys.values():
            self._add_versions(key)
        self._order = list(self._sort())
        self._position = {node: position for position, node in enumerate(self._order)}

    def _add_versions(self, key: Key) -> None:
        nodes: list[int] = []
        for element in key.order:
            node = -len(self._earlier)
            self._earlier[node] = [key.appends[element].txn.number, *nodes[-1:]]
            nodes.append(node)
        for reading in key.readings:
            length = len(reading.elements)
            while length and key.appends[reading.elements[length - 1]].txn is reading.txn:
                length -= 1
            if length:
                self._earlier[reading.txn.number].append(nodes[length - 1])

    def _sort(self) -> Iterator[int]:
        """Yield a topological order that is close to that of the history, so that there are few suspects."""
        sorter = TopologicalSorter(self._earlier)
        sorter.prepare()
        ready: list[int] = []
        while sorter.is_active():
            for node in sorter.get_ready():
                heapq.heappush(ready, node)
            node = heapq.heappop(ready)
            sorter.done(node)
            yield node

    def find_misses(self) -> dict[Place, Suspect]:
        """Map each read that lacks an append of one of its causes to such an append."""
        suspects = [suspect for key in self._versions.keys.values() for suspect in self._list_suspects(key)]
        misses: dict[Place, Suspect] = {}
        for start in range(0, len(suspects), BITS_PER_PASS):
            for reading, suspect in self._check_batch(suspects[start : start + BITS_PER_PASS]):
                misses.setdefault((reading.txn.number, reading.at), suspect)
        return misses

    def _list_suspects(self, key: Key) -> Iterator[Suspect]:
        """Yield the key's suspects in order of rank."""
        last_reads = [-1] * (len(key.order) + 1)  # by length
        for reading in key.readings:
            length = len(reading.elements)
            last_reads[length] = max(last_reads[length], self._position[reading.txn.number])
        last_misses = list(accumulate(last_reads, max))
        unread = [(len(key.order), element) for _, element in self._versions.unread(key)]
        for rank, element in [*enumerate(key.order), *unread]:
            if self._position[key.appends[element].txn.number] < last_misses[rank]:
                yield Suspect(key, element, rank, last_misses[rank])

    def _check_batch(self, suspects: list[Suspect]) -> Iterator[tuple[Reading, Suspect]]:
        own: dict[int, int] = {}
        for bit, suspect in enumerate(suspects):
            own[suspect.writer] = own.get(suspect.writer, 0) | 1 << bit
        first = min(self._position[writer] for writer in own)
        last = max(suspect.last_miss for suspect in suspects)
        reaching: dict[int, int] = {}
        for node in self._order[first : last + 1]:
            bits = own.get(node, 0)
            for earlier in self._earlier[node]:
                bits |= reaching.get(earlier, 0)
            reaching[node] = bits
        for key, of_key in groupby(range(len(suspects)), lambda bit: suspects[bit].key):
            mask = sum(1 << bit for bit in of_key)
            for reading in key.readings:
                causes = reaching.get(reading.txn.number, 0) & mask & ~own.get(reading.txn.number, 0)
                if causes and (newest := suspects[causes.bit_length() - 1]).rank >= len(reading.elements):
                    yield reading, newest

    def trace_miss(self, read: Place, missed: Suspect) -> list[Step]:
        """Return the cycle from the append's transaction to the read, and back."""
        path = [self._txns[node] for node in find_path(missed.writer, read[0], self._earlier.__getitem__) if node >= 0]
        steps = merge_steps(_link(cause, effect) for cause, effect in pairwise(path))
        at = path[0].mops.index(Mop(APPEND, missed.key.name, missed.element))
        return [*steps, Step(read, "rw", (missed.writer, at))]


def _link(cause: Txn, effect: Txn) -> Step:
    """Return the step between a transaction and one that depends on it directly."""
    if cause.process == effect.process and cause.outcome == OK:
        return Step((cause.number, 0), "process", (effect.number, 0))
    appends = {(mop.key, mop.value): at for at, mop in enumerate(cause.mops) if mop.kind == APPEND}
    for at, mop in enumerate(effect.mops):
        if mop.kind == READ and mop.value:
            for element in mop.value:
                if (mop.key, element) in appends:
                    return Step((cause.number, appends[mop.key, element]), "wr", (effect.number, at))
    raise AssertionError("the graph has no other edges")
