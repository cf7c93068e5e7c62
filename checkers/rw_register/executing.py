"""Build a serial order by executing each transaction as late as possible. This is the inner loop of serial_order.py.

The same code runs on lists for small histories and, compiled by compiled.py, on arrays for large ones. A "constraint" says that one
transaction precedes another. windows.py describes the input arrays and the four arrays that hold the constraints.

Idea: take the transactions in order of completion, and execute each after its prerequisites, depth first with an explicit stack. Invariant:
every read of an executed transaction returned the version that was current at that point.

A dependency on the stack is "soft" if the waiting transaction only needs the readers of a key's current version to go first; it could
instead have preceded that version's writer. When the search is stuck, it reverses one soft dependency, records that as a constraint, and
undoes everything from that writer on.

Example: A wrote x = 1 and was executed. B writes x = 2 and y = 2, so it waits for R, which reads x = 1. But R also reads y = 2 and waits
for B. The soft dependency is B's, so the search records "B before A", undoes A, and arrives at B, A, R.

The working arrays:

    order, position        the executed transactions; per executed transaction, its index in `order`
    due_index, rank_index  the inverses of `due` and `rank`
    state                  per transaction: 0 new, 1 on the stack, 2 executed
    current                per key: its current version
    next_reader            per version: the index in `reader` of its first reader that may not have been executed
    next_rank              per key: the index in `rank` of its first version that may not have been written
    stack, soft            the waiting transactions; for each, the version whose readers it waits for, or -1
    replaced               per entry of `write`: the version that it replaced
    inferred_count         the number of constraints that were inferred, and so may not be dropped
    queue                  scratch space for `depends_on`
"""

from __future__ import annotations

# mypy: disable-error-code="no-untyped-def, no-untyped-call"

MAX_ATTEMPTS, RESET_DISTANCE = 400, 100  # attempts at one dead end; the count resets this many transactions past it


def execute(
    call, ret, due, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, min_high, max_low,
    first_initial, due_index, rank_index, order, state, current, next_reader, next_rank, stack, soft, position, replaced, pred_head,
    pred_txn, succ_txn, pred_next, inferred_count, queue,
):  # fmt: skip
    """Fill `order` with a serial order and return its length, or -1 on giving up. The module docstring describes the arrays."""
    executed = next_due = attempt = farthest = dead_ends = 0
    constraint_count = inferred_count
    work_left = len(order) * 30 + 1000  # a work limit that keeps the search linear
    while next_due < len(due):
        # The root is the next transaction to complete. It must take effect now, unless it already has as a prerequisite.
        root = due[next_due]
        next_due += 1
        if state[root] == 2:
            continue
        deadline = ret[root]
        stack[0] = root
        state[root] = 1
        depth = 1
        while depth:
            work_left -= 1
            if work_left < 0:
                return -1
            txn = stack[depth - 1]
            needed, current_version = find_prerequisite(
                txn, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, min_high, max_low,
                first_initial, state, current, next_reader, next_rank, pred_head, pred_txn, pred_next,
            )  # fmt: skip
            # Nothing is missing: execute the top of the stack. Once well past the last dead end, forget the attempts spent on it.
            if needed == -1:
                apply_txn(txn, executed, order, position, state, write_at, write, key, current, replaced)
                executed += 1
                attempt = 0 if executed > farthest + RESET_DISTANCE else attempt
                depth -= 1
                continue
            soft[depth - 1] = current_version
            # A prerequisite can be pushed unless it is on the stack already or was invoked after the root completed.
            if needed >= 0 and state[needed] == 0 and call[needed] < deadline:
                state[needed] = 1
                stack[depth] = needed
                depth += 1
                continue
            # A dead end: choose a soft dependency to reverse.
            dead_ends += 1
            chosen = -1 if needed < 0 else choose_reversal(
                needed, state, stack, soft, depth, first_initial, writer, position, read_at, read, write_at, write, key, min_high,
                max_low, pred_head, pred_txn, pred_next, queue, attempt, dead_ends * 7919 + attempt,
            )  # fmt: skip
            if chosen < 0:
                attempt += 1
                farthest = max(farthest, executed)
            # Give up if a version that is still needed was overwritten, if no constraint fits, or after too many attempts.
            if needed < 0 or constraint_count == len(pred_txn) or attempt > MAX_ATTEMPTS:
                return -1
            constraint_count, keep_count = revise_constraints(
                chosen, executed, stack, soft, writer, position, pred_head, pred_txn, succ_txn, pred_next, inferred_count,
                constraint_count, attempt,
            )  # fmt: skip
            # Clear the stack and undo the executions from `keep_count` on. Resume at the earliest transaction that was undone.
            for i in range(depth):
                state[stack[i]] = 0
            depth = 0
            next_due -= 1
            while executed > keep_count:
                executed -= 1
                next_due = min(next_due, due_index[order[executed]])
                undo_txn(
                    order[executed], read_at, read, write_at, write, reader_at, key, rank_index, state, current, next_reader, next_rank,
                    replaced,
                )  # fmt: skip
    return executed


def apply_txn(txn, executed, order, position, state, write_at, write, key, current, replaced):
    """Append the transaction to the order and apply its writes."""
    state[txn] = 2
    order[executed] = txn
    position[txn] = executed
    for at in range(write_at[txn], write_at[txn + 1]):
        replaced[at] = current[key[write[at]]]
        current[key[write[at]]] = write[at]


def revise_constraints(
    chosen, executed, stack, soft, writer, position, pred_head, pred_txn, succ_txn, pred_next, inferred_count, constraint_count, attempt
):
    """Record the reverse of the chosen soft dependency. Return the number of constraints and how many executed transactions to keep.

    If none was chosen, the latest constraints contradict each other. Some recent ones are then dropped, how many depending on `attempt`, so
    that others can be tried.
    """
    if chosen < 0:
        # Back up by 50 to 350 transactions, and unlink the guessed constraints on those, newest first.
        keep_count = max(0, executed - 50 - 20 * (attempt % 16))
        while constraint_count > inferred_count and position[succ_txn[constraint_count - 1]] >= keep_count:
            constraint_count -= 1
            pred_head[succ_txn[constraint_count]] = pred_next[constraint_count]
        return constraint_count, keep_count
    # The waiting transaction now has to precede the writer of the current version, so that writer is undone.
    current_writer = writer[soft[chosen]]
    pred_txn[constraint_count] = stack[chosen]
    succ_txn[constraint_count] = current_writer
    pred_next[constraint_count] = pred_head[current_writer]
    pred_head[current_writer] = constraint_count
    return constraint_count + 1, position[current_writer]


def replay(order, call, ret, due, read_at, read, write_at, write, key, current, done):
    """Return whether the order is valid: each acknowledged transaction once, within its interval, and every read sees the last write."""
    latest_call = call[order[0]] if len(order) else 0
    for txn in order:
        latest_call = max(latest_call, call[txn])
        # Real time is violated if this transaction completed before an earlier one in the order was invoked.
        if latest_call >= ret[txn] or done[txn]:
            return False
        done[txn] = 1
        for at in range(read_at[txn], read_at[txn + 1]):
            if current[key[read[at]]] != read[at]:
                return False
        for at in range(write_at[txn], write_at[txn + 1]):
            current[key[write[at]]] = write[at]
    for txn in due:  # noqa: SIM110 - a generator is not compiled
        if not done[txn]:
            return False
    return True


def places(due, rank, first_initial, due_index, rank_index, current):
    """Fill `due_index` and `rank_index` with the inverses of `due` and `rank`, and set each key in `current` to its initial version."""
    for i in range(len(due)):
        due_index[due[i]] = i
    for i in range(len(rank)):
        rank_index[rank[i]] = i
    for key_number in range(len(current)):
        current[key_number] = first_initial + key_number


def choose_reversal(
    needed,
    state,
    stack,
    soft,
    depth,
    first_initial,
    writer,
    position,
    read_at,
    read,
    write_at,
    write,
    key,
    min_high,
    max_low,
    pred_head,
    pred_txn,
    pred_next,
    queue,
    attempt,
    seed,
):
    """Return the stack position of the soft dependency to reverse, or -1 if none can be reversed.

    The first attempt takes the one with the latest writer, which undoes the least. Later attempts choose pseudo-randomly from `seed`.
    """
    begin = 0
    if state[needed] == 1:  # a cycle: only its own edges count
        while stack[begin] != needed:
            begin += 1
    chosen = -1
    candidate_count = 0
    for level in range(begin, depth):
        # Skip hard dependencies, and waits for the readers of an initial version, which nothing can precede.
        if soft[level] < 0 or soft[level] >= first_initial:
            continue
        current_writer = writer[soft[level]]
        if attempt == 0 and chosen >= 0 and position[current_writer] < position[writer[soft[chosen]]]:
            continue
        # It cannot be reversed if real time puts the current version first, or if the transaction depends on that writer.
        forced = False
        for w in range(write_at[stack[level]], write_at[stack[level] + 1]):
            forced = forced or (key[write[w]] == key[soft[level]] and min_high[soft[level]] < max_low[write[w]])
        if not forced and not depends_on(
            stack[level], current_writer, first_initial, writer, read_at, read, pred_head, pred_txn, pred_next, queue
        ):
            candidate_count += 1
            seed = (seed * 1103515245 + 12345) & 0x7FFFFFFF
            if attempt == 0 or (seed >> 8) % candidate_count == 0:  # reservoir sampling
                chosen = level
    return chosen


def depends_on(txn, other, first_initial, writer, read_at, read, pred_head, pred_txn, pred_next, queue):
    """Return whether a bounded search finds that `txn` must follow `other`, by its reads or by constraints."""
    queue[0] = txn
    at, end = 0, 1
    while at < end:
        visited = queue[at]
        at += 1
        if visited == other:
            return True
        # The queue is nearly full: expand no further. A missed dependency only makes for a worse guess.
        if end + 16 > len(queue):
            continue
        for i in range(read_at[visited], read_at[visited + 1]):
            if read[i] < first_initial and end < len(queue):
                queue[end] = writer[read[i]]
                end += 1
        constraint = pred_head[visited]
        while constraint >= 0 and end < len(queue):
            queue[end] = pred_txn[constraint]
            end += 1
            constraint = pred_next[constraint]
    return False


def undo_txn(txn, read_at, read, write_at, write, reader_at, key, rank_index, state, current, next_reader, next_rank, replaced):
    """Undo the execution of a transaction."""
    state[txn] = 0
    for at in range(write_at[txn], write_at[txn + 1]):
        key_number = key[write[at]]
        current[key_number] = replaced[at]
        next_rank[key_number] = min(next_rank[key_number], rank_index[write[at]])
    # It is a pending reader again, so the scans over the readers of its versions must start over.
    for at in range(read_at[txn], read_at[txn + 1]):
        next_reader[read[at]] = reader_at[read[at]]


def find_prerequisite(
    txn, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, min_high, max_low, first_initial, state,
    current, next_reader, next_rank, pred_head, pred_txn, pred_next,
):  # fmt: skip
    """Return (a transaction that must be executed before `txn`, the version that it has yet to read or -1).

    A version is given only for a soft dependency. (-1, -1) means that `txn` can run now, and (-2, -1) that a version it reads has been
    overwritten.
    """
    # First the writers of the versions that it reads.
    for at in range(read_at[txn], read_at[txn + 1]):
        version = read[at]
        if current[key[version]] != version:
            if version >= first_initial or state[writer[version]] == 2:
                return -2, -1
            return writer[version], -1
    # Then the recorded constraints.
    constraint = pred_head[txn]
    while constraint >= 0:
        if state[pred_txn[constraint]] != 2:
            return pred_txn[constraint], -1
        constraint = pred_next[constraint]
    for at in range(write_at[txn], write_at[txn + 1]):
        version = write[at]
        key_number = key[version]
        while next_rank[key_number] < rank_at[key_number + 1] and state[writer[rank[next_rank[key_number]]]] == 2:
            next_rank[key_number] += 1
        # Then, for each key that it writes, the versions of other chains that real time puts first.
        for i in range(next_rank[key_number], rank_at[key_number + 1]):
            other = rank[i]
            if min_high[other] >= max_low[version]:
                break
            if chain[other] != chain[version] and state[writer[other]] != 2:
                return writer[other], -1
        # Last, the remaining readers of the version that it would overwrite: the soft dependencies.
        current_version = current[key_number]
        while next_reader[current_version] < reader_at[current_version + 1] and state[reader[next_reader[current_version]]] == 2:
            next_reader[current_version] += 1
        for i in range(next_reader[current_version], reader_at[current_version + 1]):
            other = reader[i]
            if other != txn and state[other] != 2:
                return other, current_version
    return -1, -1
