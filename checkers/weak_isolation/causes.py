"""Find the causes of each read: the writers of its key that reach the reader through session order and reads-from.

The premise of causal consistency is reachability, and there are too many pairs of transactions to test one by one. So keys are taken in
batches, and the writers of a batch become the bits of one integer, numbered in topological order. One pass over the part of that order in
which these keys are used gives every reader its set of causes. This costs one such pass per BITS_PER_PASS writers.

Only the causes that reach no other cause are needed. The highest remaining bit is always one of them, and everything that reaches it is
then dropped. For example, if A reaches B, and both write x and reach the reader, only B is reported.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence

from splitbrain.checkers.weak_isolation.base_order import BaseOrder
from splitbrain.checkers.weak_isolation.reads_from import INITIAL, Read

BITS_PER_PASS = 4096  # bits per pass


def sort_topologically(order: BaseOrder) -> list[int] | None:
    """Return the committed transactions in a topological order of session order and reads-from, or None if those have a cycle."""
    following: list[list[int]] = [[] for _ in order.reading.txns]
    waiting = [0] * len(order.reading.txns)
    for source, target in order.base_edges():
        following[source].append(target)
        waiting[target] += 1
    ready = [txn.number for txn in reversed(order.members) if not waiting[txn.number]]
    sorted_: list[int] = []
    while ready:
        number = ready.pop()
        sorted_.append(number)
        for target in following[number]:
            waiting[target] -= 1
            if not waiting[target]:
                ready.append(target)
    return sorted_ if len(sorted_) == len(order.members) else None


def find_latest_causes(order: BaseOrder) -> Iterator[tuple[int, Read, int]]:
    """Yield (reader, read, cause) for the latest causes of each read, other than the writer that it read from."""
    sorted_txns = sort_topologically(order)
    assert sorted_txns is not None, "the caller checked that the base has no cycle"
    place = {number: at for at, number in enumerate(sorted_txns)}
    readers: dict[Hashable, list[tuple[int, Read]]] = {}
    writers: dict[Hashable, list[int]] = {}
    for number in sorted_txns:
        for key in order.reading.last[number]:
            writers.setdefault(key, []).append(number)
        for read in order.reading.reads[number]:
            readers.setdefault(read.key, []).append((number, read))
    for keys in _batch_keys(writers, readers):
        chosen = sorted({number for key in keys for number in writers[key]}, key=place.__getitem__)
        bit = {number: at for at, number in enumerate(chosen)}
        # Only the stretch from the batch's first writer to its last reader can carry a path between them.
        last = max(place[readers[key][-1][0]] for key in keys)
        reaching = _propagate_bits(order, sorted_txns[place[chosen[0]] : last + 1], bit)
        for key in keys:
            mask = sum(1 << bit[number] for number in writers[key])
            for reader, read in readers[key]:
                own = 1 << bit[read.writer] if read.writer != INITIAL else 0
                remaining = reaching.get(reader, 0) & mask & ~own
                # Bits are in topological order, so the highest one reaches none of the others. Report it, and drop all that
                # reach it.
                while remaining:
                    top = chosen[remaining.bit_length() - 1]
                    yield reader, read, top
                    remaining &= ~(reaching[top] | 1 << bit[top])


def _batch_keys(writers: dict[Hashable, list[int]], readers: dict[Hashable, list[tuple[int, Read]]]) -> Iterator[list[Hashable]]:
    """Yield batches of the keys that are both written and read, in order of first writer, so that a batch's keys are used together."""
    batch: list[Hashable] = []
    size = 0
    for key, numbers in writers.items():
        if key in readers:
            batch.append(key)
            size += len(numbers)
            if size >= BITS_PER_PASS:
                yield batch
                batch, size = [], 0
    if batch:
        yield batch


def _propagate_bits(order: BaseOrder, sorted_txns: Sequence[int], bit: dict[int, int]) -> dict[int, int]:
    """Map each transaction in this part of the topological order to the bits of the writers that reach it."""
    reaching: dict[int, int] = {}
    for number in sorted_txns:
        found = 0
        for source in (order.before[number], *(read.writer for read in order.reading.reads[number])):
            if source in reaching:
                found |= reaching[source]
                if source in bit:
                    found |= 1 << bit[source]
        reaching[number] = found
    return reaching


def reaching_bits(order: BaseOrder, bit: dict[int, int]) -> dict[int, int]:
    """Map each transaction to the bits of the transactions that reach it. `bit_of` gives the bit of each one of interest."""
    sorted_txns = sort_topologically(order)
    assert sorted_txns is not None, "the caller checked that the base has no cycle"
    return _propagate_bits(order, sorted_txns, bit)


def find_causal_path(order: BaseOrder, source: int, target: int) -> list[int]:
    """Return a shortest path from `source` to `target` through session order and reads-from, including both ends.

    Any distance within a session counts as one step.
    """
    # Search backwards from the target, because only predecessors are stored.
    successor: dict[int, int] = {target: target}
    waiting = [target]
    for number in waiting:
        if number == source:
            break
        steps = [read.writer for read in order.reading.reads[number]]
        if order.sessions and order.precedes(source, number):
            steps.insert(0, source)
        elif order.before[number] != INITIAL:
            steps.append(order.before[number])
        for step in steps:
            if step not in successor and step != INITIAL:
                successor[step] = number
                waiting.append(step)
    found = [source]
    while found[-1] != target:
        found.append(successor[found[-1]])
    return _merge_session_steps(order, found)


def _merge_session_steps(order: BaseOrder, route: list[int]) -> list[int]:
    """Merge consecutive steps along one session."""
    kept = [route[0]]
    for at, number in enumerate(route[1:], 1):
        if at + 1 < len(route) and order.precedes(kept[-1], route[at + 1]) and order.precedes(number, route[at + 1]):
            continue
        kept.append(number)
    return kept
