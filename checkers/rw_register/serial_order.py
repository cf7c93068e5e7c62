"""Look for a serial order of register transactions that respects real time, which shows in near-linear time that a history is valid.

Most histories are valid. If each transaction can be placed between its invocation and its completion so that every read returns the last
write, then all models hold and there is no anomaly.

Idea: first narrow the time window of each transaction and infer precedence constraints (windows.py). Then execute lazily (executing.py): a
transaction runs when it completes, or when one that must follow it runs. Before it come the writers of what it reads and, for each key that
it writes, the readers of the current version and the versions that real time puts first. Real time puts v before v' if a writer or reader
of v completed before one of v' was invoked. Only forced choices are made, so there is little backtracking.

Invariant: the search is a heuristic, and no verdict depends on its being right. An order counts only after `is_valid_order` has replayed
it, and finding none refutes nothing.

Example: W writes x = 1 and completes, while the concurrent R reads x = null and completes later. W is due first, but would overwrite the
version that R reads, so R is executed before it. The order is R, W.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.rw_register import executing, windows
from splitbrain.checkers.transactions.txns import NEVER, UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import FAIL, INFO, OK

MAX_ROUNDS, MAX_NARROWINGS = 5, 20  # both loops usually end after two or three iterations
FIRST_NARROWINGS = 3  # before the first attempt, which usually succeeds


class OrderProblem(NamedTuple):
    """The input of the search, as lists or arrays. Versions are numbers: the writes, then the initial version of each key.

    call, ret          per transaction; ret is NEVER unless it was acknowledged
    due                the acknowledged transactions in order of completion
    read_at, read      the versions that t read from others: read[read_at[t] : read_at[t + 1]]
    write_at, write    in the same layout: the final writes of each committed transaction
    reader_at, reader  in the same layout: the readers of each version
    key, writer        per version; writer is -1 for initial, intermediate and uncommitted versions
    chain              per version: the representative of its chain, a run of versions in which each writer read the previous one
    rank_at, rank      in the same layout: the versions of each key, sorted by `first`
    first, last        per version: the earliest completion and latest invocation among the writers and readers of its chain
    """

    call: Any
    ret: Any
    due: Any
    read_at: Any
    read: Any
    write_at: Any
    write: Any
    reader_at: Any
    reader: Any
    key: Any
    writer: Any
    chain: Any
    rank_at: Any
    rank: Any
    first: Any
    last: Any


def build_order_problem(txns: Sequence[Txn]) -> OrderProblem | None:
    """Return the input of the search, or None if a read has no possible writer or a value has several."""
    numbers: dict[tuple[Hashable, Hashable], int] = {}
    keys: dict[Hashable, int] = {}
    writers: list[Txn] = []
    final: list[bool] = []
    for txn in txns:
        last: dict[Hashable, int] = {}
        for mop in txn.mops:
            keys.setdefault(mop.key, len(keys))
            if mop.kind == WRITE:
                if mop.value is None or (mop.key, mop.value) in numbers:
                    return None
                if mop.key in last:
                    final[last[mop.key]] = False
                last[mop.key] = numbers[mop.key, mop.value] = len(writers)
                writers.append(txn)
                final.append(True)
    # The writes are numbered. Now find the version that each read saw; its writer has then committed, whatever its
    # outcome.
    committed = [txn.outcome == OK for txn in txns]
    reads: list[list[int]] = [[] for _ in txns]
    for txn in txns:
        if txn.outcome == OK:
            found = _resolve_external_reads(txn, numbers, keys, writers, final)
            if found is None:
                return None
            reads[txn.number] = found
            for version in found:
                if version < len(writers):
                    committed[writers[version].number] = True
    for txn in txns:
        # The reads of a committed transaction with unknown outcome would count too, which this path does not support.
        if committed[txn.number] and txn.outcome == INFO and any(m.kind != WRITE and m.value is not UNSEEN for m in txn.mops):
            return None
    return _assemble_problem(
        txns, numbers, keys, [final[v] and committed[writer.number] for v, writer in enumerate(writers)], writers, reads
    )


def _resolve_external_reads(
    txn: Txn, numbers: dict[tuple[Hashable, Hashable], int], keys: dict[Hashable, int], writers: Sequence[Txn], final: Sequence[bool]
) -> list[int] | None:
    """Return the versions that an acknowledged transaction read from others.

    Return None if a value is not a valid version, or if the transaction contradicts itself.
    """
    state: dict[Hashable, Hashable] = {}
    found: list[int] = []
    for mop in txn.mops:
        if mop.kind != WRITE:
            # After the transaction's first access to a key, its reads must repeat what it last saw or wrote.
            if mop.key in state:
                if state[mop.key] != mop.value:
                    return None
                continue
            version = len(writers) + keys[mop.key] if mop.value is None else numbers.get((mop.key, mop.value), -1)
            if version < 0:
                return None
            if version < len(writers) and (not final[version] or writers[version] is txn or writers[version].outcome == FAIL):
                return None
            found.append(version)
        state[mop.key] = mop.value
    return found


def _assemble_problem(
    txns: Sequence[Txn],
    numbers: dict[tuple[Hashable, Hashable], int],
    keys: dict[Hashable, int],
    kept: Sequence[bool],
    writers: Sequence[Txn],
    reads: Sequence[Sequence[int]],
) -> OrderProblem:
    """Lay out the writes and reads as an `OrderProblem`. `is_installed` marks the final writes of committed transactions."""
    count = len(writers) + len(keys)
    key, writer = [0] * count, [-1] * count
    writes: list[list[int]] = [[] for _ in txns]
    readers: list[list[int]] = [[] for _ in range(count)]
    first, last = [NEVER] * count, [-1] * count
    ranked: list[list[int]] = [[] for _ in keys]
    for number in range(len(keys)):
        key[len(writers) + number] = number
    for (name, _), version in numbers.items():
        key[version] = keys[name]
        if kept[version]:
            txn = writers[version]
            writer[version] = txn.number
            writes[txn.number].append(version)
            ranked[keys[name]].append(version)
            first[version], last[version] = txn.ret, txn.call
    for number, versions in enumerate(reads):
        for version in versions:
            readers[version].append(number)
            first[version] = min(first[version], txns[number].ret)
            last[version] = max(last[version], txns[number].call)
    # Gather the bounds at each chain's representative, then copy them to all its members.
    chain = _find_chains(reads, writes, key)
    for version, head in enumerate(chain):
        first[head], last[head] = min(first[head], first[version]), max(last[head], last[version])
    for version, head in enumerate(chain):
        first[version], last[version] = first[head], last[head]
    for versions in ranked:
        versions.sort(key=first.__getitem__)
    due = sorted((txn.number for txn in txns if txn.outcome == OK), key=lambda number: txns[number].ret)
    return OrderProblem(
        [txn.call for txn in txns], [txn.ret if txn.outcome == OK else NEVER for txn in txns], due,
        *_flatten(reads), *_flatten(writes), *_flatten(readers), key, writer, chain, *_flatten(ranked), first, last,
    )  # fmt: skip


def _find_chains(reads: Sequence[Sequence[int]], writes: Sequence[Sequence[int]], key: Sequence[int]) -> list[int]:
    """Return the representative of each version's chain. A transaction that reads a version and writes the key writes the next one."""
    chain = list(range(len(key)))

    def head(version: int) -> int:
        while chain[version] != version:
            chain[version] = chain[chain[version]]
            version = chain[version]
        return version

    for txn, versions in enumerate(writes):
        for written in versions:
            for read in reads[txn]:
                if key[read] == key[written]:
                    chain[head(written)] = head(read)
    return [head(version) for version in range(len(key))]


def _flatten(lists: Sequence[Sequence[int]]) -> tuple[list[int], list[int]]:
    """Flatten the lists and return (offsets, items)."""
    at: list[int] = [0]
    flat: list[int] = []
    for one in lists:
        flat += one
        at.append(len(flat))
    return at, flat


class Loops(NamedTuple):
    """The functions of windows.py and executing.py, either plain or compiled, and two helpers for their containers.

    tighten   narrows the windows
    crossed   returns a transaction whose window is empty, or -1
    infer     adds precedence constraints
    by_first  sorts each key's versions by `OrderProblem.first`
    places    initialises the index arrays and the current versions
    execute   builds an order
    replay    verifies an order
    filled    filled(count, value) makes a list or an array
    sort      sort(due, high) sorts the acknowledged transactions by `high`
    """

    tighten: Callable[..., Any]
    crossed: Callable[..., Any]
    infer: Callable[..., Any]
    by_first: Callable[..., Any]
    places: Callable[..., Any]
    execute: Callable[..., Any]
    replay: Callable[..., Any]
    filled: Callable[[int, int], Any]
    sort: Callable[[Any, Any], Any]


PLAIN_LOOPS = Loops(
    windows.tighten,
    windows.crossed,
    windows.infer,
    windows.by_first,
    executing.places,
    executing.execute,
    executing.replay,
    lambda count, value: [value] * count,
    lambda due, high: sorted(due, key=high.__getitem__),
)


def find_serial_order(steps: OrderProblem, loops: Loops = PLAIN_LOOPS) -> Any:
    """Return the transactions in a serial order, or None if none was found. The cost is nearly linear."""
    return search_serial_order(steps, loops)[0]


def search_serial_order(steps: OrderProblem, loops: Loops = PLAIN_LOOPS) -> tuple[Any, tuple[int, int]]:
    """Return (a serial order or None, the positions in the history between which the search failed)."""
    txns, versions, keys = len(steps.call), len(steps.key), len(steps.rank_at) - 1
    starts, max_constraints, filled = versions - keys, 8 * txns + 100, loops.filled
    # The windows start as the call intervals. Each round narrows them and infers more constraints.
    low, high = steps.call.copy(), steps.ret.copy()
    of_reads, of_writes, of_readers = (steps.read_at, steps.read), (steps.write_at, steps.write), (steps.reader_at, steps.reader)
    ranked = (steps.chain, steps.rank_at, steps.rank, steps.first, steps.last, starts)
    note, noted, of, following = filled(txns, -1), filled(max_constraints, 0), filled(max_constraints, 0), filled(max_constraints, 0)
    notes = known = 0
    for number in range(MAX_ROUNDS):
        narrowings = MAX_NARROWINGS if number else FIRST_NARROWINGS
        loops.tighten(low, high, *of_reads, *of_readers, steps.writer, *ranked, noted, of, notes, narrowings)
        if (txn := loops.crossed(low, high)) >= 0:
            return None, (int(high[txn]), int(low[txn]))
        notes = loops.infer(
            low, high, *of_reads, *of_writes, *of_readers, steps.key, steps.writer, *ranked, note, noted, of, following, notes
        )
        converged = notes == known
        if converged or not number:  # the first windows are usually narrow enough
            # Pass copies: the execution adds guessed constraints, which must not be taken as facts in the next round.
            found = _execute_in_windows(steps, high, [one.copy() for one in (note, noted, of, following)], notes, loops)
            if found[0] is not None or converged:
                return found
        known = notes
    return _execute_in_windows(steps, high, [note, noted, of, following], notes, loops)


def _execute_in_windows(steps: OrderProblem, high: Any, known: Sequence[Any], notes: int, loops: Loops) -> tuple[Any, tuple[int, int]]:
    """Execute the transactions within these windows. Return (the order or None, where the search failed).

    `constraints` holds the four constraint arrays that windows.py describes.
    """
    txns, versions, keys, filled = len(steps.call), len(steps.key), len(steps.rank_at) - 1, loops.filled
    starts = versions - keys
    loops.by_first(steps.rank, steps.rank_at, steps.first)
    steps = steps._replace(ret=high, due=loops.sort(steps.due, high))
    due_place, rank_place, now = filled(txns, NEVER), filled(versions, 0), filled(keys, 0)
    loops.places(steps.due, steps.rank, starts, due_place, rank_place, now)
    found, state = filled(txns, 0), filled(txns, 0)
    count = loops.execute(
        *steps, starts, due_place, rank_place, found, state, now, steps.reader_at[:versions].copy(), steps.rank_at[:keys].copy(),
        filled(txns + 1, 0), filled(txns + 1, 0), filled(txns, 0), filled(len(steps.write), 0), *known, notes, filled(200, 0),
    )  # fmt: skip
    if count >= 0:
        return found[:count], (0, 0)
    # Report the invocation of the last transaction that was executed (state 2).
    last = int(steps.call[found[max(0, sum(one == 2 for one in state) - 1)]]) if txns else 0
    return None, (last, last)


def is_valid_order(steps: OrderProblem, order: Any, loops: Loops = PLAIN_LOOPS) -> bool:
    """Return whether the order has each acknowledged transaction once, within its interval, and every read sees the last write. O(n)."""
    keys = len(steps.rank_at) - 1
    starts = len(steps.key) - keys
    now, done = loops.filled(keys, 0), loops.filled(len(steps.call), 0)
    loops.places(steps.due[:0], steps.rank[:0], starts, now, now, now)  # only sets `current` to the initial versions
    of_txns = (steps.call, steps.ret, steps.due, steps.read_at, steps.read, steps.write_at, steps.write)
    return bool(loops.replay(order, *of_txns, steps.key, now, done))
