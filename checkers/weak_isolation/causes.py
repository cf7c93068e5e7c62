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
    successors: list[list[int]] = [[] for _ in order.reading.txns]
    in_degree = [0] * len(order.reading.txns)
    for source, target in order.base_edges():
        successors[source].append(target)
        in_degree[target] += 1
    ready = [txn.number for txn in reversed(order.members) if not in_degree[txn.number]]
    sorted_: list[int] = []
    while ready:
        number = ready.pop()
        sorted_.append(number)
        for target in successors[number]:
            in_degree[target] -= 1
            if not in_degree[target]:
                ready.append(target)
    return sorted_ if len(sorted_) == len(order.members) else None


def find_latest_causes(order: BaseOrder) -> Iterator[tuple[int, Read, int]]:
    """Yield (reader, read, cause) for the latest causes of each read, other than the writer that it read from."""
    sorted_txns = sort_topologically(order)
    assert sorted_txns is not None, "the caller checked that the base has no cycle"
    position = {number: i for i, number in enumerate(sorted_txns)}
    readers: dict[Hashable, list[tuple[int, Read]]] = {}
    writers: dict[Hashable, list[int]] = {}
    for number in sorted_txns:
        for key in order.reading.last[number]:
            writers.setdefault(key, []).append(number)
        for read in order.reading.reads[number]:
            readers.setdefault(read.key, []).append((number, read))
    for keys in _batch_keys(writers, readers):
        batch_writers = sorted({number for key in keys for number in writers[key]}, key=position.__getitem__)
        bit_of = {number: i for i, number in enumerate(batch_writers)}
        # Only the stretch from the batch's first writer to its last reader can carry a path between them.
        last_position = max(position[readers[key][-1][0]] for key in keys)
        reaching = _propagate_bits(order, sorted_txns[position[batch_writers[0]] : last_position + 1], bit_of)
        for key in keys:
            key_writer_bits = sum(1 << bit_of[number] for number in writers[key])
            for reader, read in readers[key]:
                read_writer_bit = 1 << bit_of[read.writer] if read.writer != INITIAL else 0
                remaining = reaching.get(reader, 0) & key_writer_bits & ~read_writer_bit
                # Bits are in topological order, so the highest one reaches none of the others. Report it, and drop all that
                # reach it.
                while remaining:
                    cause = batch_writers[remaining.bit_length() - 1]
                    yield reader, read, cause
                    remaining &= ~(reaching[cause] | 1 << bit_of[cause])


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


def _propagate_bits(order: BaseOrder, sorted_txns: Sequence[int], bit_of: dict[int, int]) -> dict[int, int]:
    """Map each transaction in this part of the topological order to the bits of the writers that reach it."""
    reaching: dict[int, int] = {}
    for number in sorted_txns:
        bits = 0
        for source in (order.before[number], *(read.writer for read in order.reading.reads[number])):
            if source in reaching:
                bits |= reaching[source]
                if source in bit_of:
                    bits |= 1 << bit_of[source]
        reaching[number] = bits
    return reaching


def reaching_bits(order: BaseOrder, bit_of: dict[int, int]) -> dict[int, int]:
    """Map each transaction to the bits of the transactions that reach it. `bit_of` gives the bit of each one of interest."""
    sorted_txns = sort_topologically(order)
    assert sorted_txns is not None, "the caller checked that the base has no cycle"
    return _propagate_bits(order, sorted_txns, bit_of)


def find_causal_path(order: BaseOrder, source: int, target: int) -> list[int]:
    """Return a shortest path from `source` to `target` through session order and reads-from, including both ends.

    Any distance within a session counts as one step.
    """
    # Search backwards from the target, because only predecessors are stored.
    successor: dict[int, int] = {target: target}
    queue = [target]
    for number in queue:
        if number == source:
            break
        predecessors = [read.writer for read in order.reading.reads[number]]
        if order.sessions and order.precedes(source, number):
            predecessors.insert(0, source)
        elif order.before[number] != INITIAL:
            predecessors.append(order.before[number])
        for predecessor in predecessors:
            if predecessor not in successor and predecessor != INITIAL:
                successor[predecessor] = number
                queue.append(predecessor)
    route = [source]
    while route[-1] != target:
        route.append(successor[route[-1]])
    return _merge_session_steps(order, route)


def _merge_session_steps(order: BaseOrder, route: list[int]) -> list[int]:
    """Merge consecutive steps along one session."""
    merged = [route[0]]
    for i, number in enumerate(route[1:], 1):
        if i + 1 < len(route) and order.precedes(merged[-1], route[i + 1]) and order.precedes(number, route[i + 1]):
            continue
        merged.append(number)
    return merged
