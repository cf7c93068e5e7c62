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
    write_numbers: dict[tuple[Hashable, Hashable], int] = {}
    key_numbers: dict[Hashable, int] = {}
    writers: list[Txn] = []
    is_final: list[bool] = []
    for txn in txns:
        latest_write: dict[Hashable, int] = {}
        for mop in txn.mops:
            key_numbers.setdefault(mop.key, len(key_numbers))
            if mop.kind == WRITE:
                if mop.value is None or (mop.key, mop.value) in write_numbers:
                    return None
                if mop.key in latest_write:
                    is_final[latest_write[mop.key]] = False
                latest_write[mop.key] = write_numbers[mop.key, mop.value] = len(writers)
                writers.append(txn)
                is_final.append(True)
    # The writes are numbered. Now find the version that each read saw; its writer has then committed, whatever its outcome.
    committed = [txn.outcome == OK for txn in txns]
    reads: list[list[int]] = [[] for _ in txns]
    for txn in txns:
        if txn.outcome == OK:
            versions_read = _resolve_external_reads(txn, write_numbers, key_numbers, writers, is_final)
            if versions_read is None:
                return None
            reads[txn.number] = versions_read
            for version in versions_read:
                if version < len(writers):
                    committed[writers[version].number] = True
    for txn in txns:
        # The reads of a committed transaction with unknown outcome would count too, which this path does not support.
        if committed[txn.number] and txn.outcome == INFO and any(m.kind != WRITE and m.value is not UNSEEN for m in txn.mops):
            return None
    return _assemble_problem(
        txns, write_numbers, key_numbers, [is_final[v] and committed[writer.number] for v, writer in enumerate(writers)], writers, reads
    )


def _resolve_external_reads(
    txn: Txn,
    write_numbers: dict[tuple[Hashable, Hashable], int],
    key_numbers: dict[Hashable, int],
    writers: Sequence[Txn],
    is_final: Sequence[bool],
) -> list[int] | None:
    """Return the versions that an acknowledged transaction read from others.

    Return None if a value is not a valid version, or if the transaction contradicts itself.
    """
    current_value: dict[Hashable, Hashable] = {}
    versions_read: list[int] = []
    for mop in txn.mops:
        if mop.kind != WRITE:
            # After the transaction's first access to a key, its reads must repeat what it last saw or wrote.
            if mop.key in current_value:
                if current_value[mop.key] != mop.value:
                    return None
                continue
            version = len(writers) + key_numbers[mop.key] if mop.value is None else write_numbers.get((mop.key, mop.value), -1)
            if version < 0:
                return None
            if version < len(writers) and (not is_final[version] or writers[version] is txn or writers[version].outcome == FAIL):
                return None
            versions_read.append(version)
        current_value[mop.key] = mop.value
    return versions_read


def _assemble_problem(
    txns: Sequence[Txn],
    write_numbers: dict[tuple[Hashable, Hashable], int],
    key_numbers: dict[Hashable, int],
    is_installed: Sequence[bool],
    writers: Sequence[Txn],
    reads: Sequence[Sequence[int]],
) -> OrderProblem:
    """Lay out the writes and reads as an `OrderProblem`. `is_installed` marks the final writes of committed transactions."""
    version_count = len(writers) + len(key_numbers)
    key, writer = [0] * version_count, [-1] * version_count
    writes: list[list[int]] = [[] for _ in txns]
    readers: list[list[int]] = [[] for _ in range(version_count)]
    earliest_ret, latest_call = [NEVER] * version_count, [-1] * version_count
    versions_by_key: list[list[int]] = [[] for _ in key_numbers]
    for number in range(len(key_numbers)):
        key[len(writers) + number] = number
    for (name, _), version in write_numbers.items():
        key[version] = key_numbers[name]
        if is_installed[version]:
            txn = writers[version]
            writer[version] = txn.number
            writes[txn.number].append(version)
            versions_by_key[key_numbers[name]].append(version)
            earliest_ret[version], latest_call[version] = txn.ret, txn.call
    for number, versions in enumerate(reads):
        for version in versions:
            readers[version].append(number)
            earliest_ret[version] = min(earliest_ret[version], txns[number].ret)
            latest_call[version] = max(latest_call[version], txns[number].call)
    # Gather the bounds at each chain's representative, then copy them to all its members.
    chain = _find_chains(reads, writes, key)
    for version, root in enumerate(chain):
        earliest_ret[root], latest_call[root] = min(earliest_ret[root], earliest_ret[version]), max(latest_call[root], latest_call[version])
    for version, root in enumerate(chain):
        earliest_ret[version], latest_call[version] = earliest_ret[root], latest_call[root]
    for versions in versions_by_key:
        versions.sort(key=earliest_ret.__getitem__)
    due = sorted((txn.number for txn in txns if txn.outcome == OK), key=lambda number: txns[number].ret)
    return OrderProblem(
        [txn.call for txn in txns], [txn.ret if txn.outcome == OK else NEVER for txn in txns], due, *_flatten(reads), *_flatten(writes),
        *_flatten(readers), key, writer, chain, *_flatten(versions_by_key), earliest_ret, latest_call,
    )  # fmt: skip


def _find_chains(reads: Sequence[Sequence[int]], writes: Sequence[Sequence[int]], key: Sequence[int]) -> list[int]:
    """Return the representative of each version's chain. A transaction that reads a version and writes the key writes the next one."""
    chain = list(range(len(key)))

    def find_root(version: int) -> int:
        while chain[version] != version:
            chain[version] = chain[chain[version]]
            version = chain[version]
        return version

    for txn, versions in enumerate(writes):
        for written in versions:
            for read in reads[txn]:
                if key[read] == key[written]:
                    chain[find_root(written)] = find_root(read)
    return [find_root(version) for version in range(len(key))]


def _flatten(lists: Sequence[Sequence[int]]) -> tuple[list[int], list[int]]:
    """Flatten the lists and return (offsets, items)."""
    offsets: list[int] = [0]
    flat: list[int] = []
    for items in lists:
        flat += items
        offsets.append(len(flat))
    return offsets, flat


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


def find_serial_order(problem: OrderProblem, loops: Loops = PLAIN_LOOPS) -> Any:
    """Return the transactions in a serial order, or None if none was found. The cost is nearly linear."""
    return search_serial_order(problem, loops)[0]


def search_serial_order(problem: OrderProblem, loops: Loops = PLAIN_LOOPS) -> tuple[Any, tuple[int, int]]:
    """Return (a serial order or None, the positions in the history between which the search failed)."""
    txn_count, version_count, key_count = len(problem.call), len(problem.key), len(problem.rank_at) - 1
    first_initial, max_constraints, filled = version_count - key_count, 8 * txn_count + 100, loops.filled
    # The windows start as the call intervals. Each round narrows them and infers more constraints.
    low, high = problem.call.copy(), problem.ret.copy()
    read_arrays, write_arrays, reader_arrays = (
        (problem.read_at, problem.read),
        (problem.write_at, problem.write),
        (problem.reader_at, problem.reader),
    )
    version_arrays = (problem.chain, problem.rank_at, problem.rank, problem.first, problem.last, first_initial)
    pred_head, pred_txn, succ_txn, pred_next = (
        filled(txn_count, -1),
        filled(max_constraints, 0),
        filled(max_constraints, 0),
        filled(max_constraints, 0),
    )
    constraint_count = previous_count = 0
    for round_number in range(MAX_ROUNDS):
        narrowings = MAX_NARROWINGS if round_number else FIRST_NARROWINGS
        loops.tighten(
            low, high, *read_arrays, *reader_arrays, problem.writer, *version_arrays, pred_txn, succ_txn, constraint_count, narrowings
        )
        if (txn := loops.crossed(low, high)) >= 0:
            return None, (int(high[txn]), int(low[txn]))
        constraint_count = loops.infer(
            low, high, *read_arrays, *write_arrays, *reader_arrays, problem.key, problem.writer, *version_arrays, pred_head, pred_txn,
            succ_txn, pred_next, constraint_count,
        )  # fmt: skip
        converged = constraint_count == previous_count
        if converged or not round_number:  # the first windows are usually narrow enough
            # Pass copies: the execution adds guessed constraints, which must not be taken as facts in the next round.
            copies = [filled(max_constraints, 0) for _ in range(3)]
            for copy, array in zip(copies, (pred_txn, succ_txn, pred_next), strict=True):
                copy[:constraint_count] = array[:constraint_count]
            result = _execute_in_windows(problem, high, [pred_head.copy(), *copies], constraint_count, loops)
            if result[0] is not None or converged:
                return result
        previous_count = constraint_count
    return _execute_in_windows(problem, high, [pred_head, pred_txn, succ_txn, pred_next], constraint_count, loops)


def _execute_in_windows(
    problem: OrderProblem, high: Any, constraints: Sequence[Any], constraint_count: int, loops: Loops
) -> tuple[Any, tuple[int, int]]:
    """Execute the transactions within these windows. Return (the order or None, where the search failed).

    `constraints` holds the four constraint arrays that windows.py describes.
    """
    txn_count, version_count, key_count, filled = len(problem.call), len(problem.key), len(problem.rank_at) - 1, loops.filled
    first_initial = version_count - key_count
    loops.by_first(problem.rank, problem.rank_at, problem.first)
    problem = problem._replace(ret=high, due=loops.sort(problem.due, high))
    due_index, rank_index, current = filled(txn_count, NEVER), filled(version_count, 0), filled(key_count, 0)
    loops.places(problem.due, problem.rank, first_initial, due_index, rank_index, current)
    order, state = filled(txn_count, 0), filled(txn_count, 0)
    count = loops.execute(
        *problem, first_initial, due_index, rank_index, order, state, current, problem.reader_at[:version_count].copy(),
        problem.rank_at[:key_count].copy(), filled(txn_count + 1, 0), filled(txn_count + 1, 0), filled(txn_count, 0),
        filled(len(problem.write), 0), *constraints, constraint_count, filled(200, 0),
    )  # fmt: skip
    if count >= 0:
        return order[:count], (0, 0)
    # Report the invocation of the last transaction that was executed (state 2).
    stuck_at = int(problem.call[order[max(0, sum(txn_state == 2 for txn_state in state) - 1)]]) if txn_count else 0
    return None, (stuck_at, stuck_at)


def is_valid_order(problem: OrderProblem, order: Any, loops: Loops = PLAIN_LOOPS) -> bool:
    """Return whether the order has each acknowledged transaction once, within its interval, and every read sees the last write. O(n)."""
    key_count = len(problem.rank_at) - 1
    first_initial = len(problem.key) - key_count
    current, done = loops.filled(key_count, 0), loops.filled(len(problem.call), 0)
    loops.places(problem.due[:0], problem.rank[:0], first_initial, current, current, current)  # only sets `current` to the initial versions
    txn_arrays = (problem.call, problem.ret, problem.due, problem.read_at, problem.read, problem.write_at, problem.write)
    return bool(loops.replay(order, *txn_arrays, problem.key, current, done))
