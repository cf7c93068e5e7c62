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
    call, ret, due, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, first, last, starts, due_place,
    rank_place, found, state, now, waiting, head, stack, soft, place, was, note, noted, of, following, given, waits,
):  # fmt: skip
    """Fill `order` with a serial order and return its length, or -1 on giving up. The module docstring describes the arrays."""
    count = at = attempt = farthest = tries = 0
    notes = given
    steps = len(found) * 30 + 1000  # a work limit that keeps the search linear
    while at < len(due):
        # The root is the next transaction to complete. It must take effect now, unless it already has as a prerequisite.
        root = due[at]
        at += 1
        if state[root] == 2:
            continue
        deadline = ret[root]
        stack[0] = root
        state[root] = 1
        depth = 1
        while depth:
            steps -= 1
            if steps < 0:
                return -1
            txn = stack[depth - 1]
            needed, current_version = find_prerequisite(
                txn, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, first, last, starts, state, now,
                waiting, head, note, noted, following,
            )  # fmt: skip
            # Nothing is missing: execute the top of the stack. Once well past the last dead end, forget the attempts spent on
            # it.
            if needed == -1:
                apply_txn(txn, count, found, place, state, write_at, write, key, now, was)
                count += 1
                attempt = 0 if count > farthest + RESET_DISTANCE else attempt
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
            tries += 1
            chosen = -1 if needed < 0 else choose_reversal(
                needed, state, stack, soft, depth, starts, writer, place, read_at, read, write_at, write, key, first, last, note, noted,
                following, waits, attempt, tries * 7919 + attempt,
            )  # fmt: skip
            if chosen < 0:
                attempt += 1
                farthest = max(farthest, count)
            # Give up if a version that is still needed was overwritten, if no constraint fits, or after too many attempts.
            if needed < 0 or notes == len(noted) or attempt > MAX_ATTEMPTS:
                return -1
            notes, until = revise_constraints(chosen, count, stack, soft, writer, place, note, noted, of, following, given, notes, attempt)
            # Clear the stack and undo the executions from `keep_count` on. Resume at the earliest transaction that was undone.
            for one in range(depth):
                state[stack[one]] = 0
            depth = 0
            at -= 1
            while count > until:
                count -= 1
                at = min(at, due_place[found[count]])
                undo_txn(found[count], read_at, read, write_at, write, reader_at, key, rank_place, state, now, waiting, head, was)
    return count


def apply_txn(txn, count, found, place, state, write_at, write, key, now, was):
    """Append the transaction to the order and apply its writes."""
    state[txn] = 2
    found[count] = txn
    place[txn] = count
    for at in range(write_at[txn], write_at[txn + 1]):
        was[at] = now[key[write[at]]]
        now[key[write[at]]] = write[at]


def revise_constraints(chosen, count, stack, soft, writer, place, note, noted, of, following, given, notes, attempt):
    """Record the reverse of the chosen soft dependency. Return the number of constraints and how many executed transactions to keep.

    If none was chosen, the latest constraints contradict each other. Some recent ones are then dropped, how many depending on `attempt`, so
    that others can be tried.
    """
    if chosen < 0:
        # Back up by 50 to 350 transactions, and unlink the guessed constraints on those, newest first.
        until = max(0, count - 50 - 20 * (attempt % 16))
        while notes > given and place[of[notes - 1]] >= until:
            notes -= 1
            note[of[notes]] = following[notes]
        return notes, until
    # The waiting transaction now has to precede the writer of the current version, so that writer is undone.
    late = writer[soft[chosen]]
    noted[notes] = stack[chosen]
    of[notes] = late
    following[notes] = note[late]
    note[late] = notes
    return notes + 1, place[late]


def replay(order, call, ret, due, read_at, read, write_at, write, key, now, done):
    """Return whether the order is valid: each acknowledged transaction once, within its interval, and every read sees the last write."""
    deadline = call[order[0]] if len(order) else 0
    for txn in order:
        deadline = max(deadline, call[txn])
        # Real time is violated if this transaction completed before an earlier one in the order was invoked.
        if deadline >= ret[txn] or done[txn]:
            return False
        done[txn] = 1
        for at in range(read_at[txn], read_at[txn + 1]):
            if now[key[read[at]]] != read[at]:
                return False
        for at in range(write_at[txn], write_at[txn + 1]):
            now[key[write[at]]] = write[at]
    for txn in due:  # noqa: SIM110 - a generator is not compiled
        if not done[txn]:
            return False
    return True


def places(due, rank, starts, due_place, rank_place, now):
    """Fill `due_index` and `rank_index` with the inverses of `due` and `rank`, and set each key in `current` to its initial version."""
    for place in range(len(due)):
        due_place[due[place]] = place
    for place in range(len(rank)):
        rank_place[rank[place]] = place
    for key_number in range(len(now)):
        now[key_number] = starts + key_number


def choose_reversal(
    needed,
    state,
    stack,
    soft,
    depth,
    starts,
    writer,
    place,
    read_at,
    read,
    write_at,
    write,
    key,
    first,
    last,
    note,
    noted,
    following,
    waits,
    attempt,
    drawn,
):
    """Return the stack position of the soft dependency to reverse, or -1 if none can be reversed.

    The first attempt takes the one with the latest writer, which undoes the least. Later attempts choose pseudo-randomly from `seed`.
    """
    begin = 0
    if state[needed] == 1:  # a cycle: only its own edges count
        while stack[begin] != needed:
            begin += 1
    chosen = -1
    possible = 0
    for at in range(begin, depth):
        # Skip hard dependencies, and waits for the readers of an initial version, which nothing can precede.
        if soft[at] < 0 or soft[at] >= starts:
            continue
        late = writer[soft[at]]
        if attempt == 0 and chosen >= 0 and place[late] < place[writer[soft[chosen]]]:
            continue
        # It cannot be reversed if real time puts the current version first, or if the transaction depends on that writer.
        forced = False
        for w in range(write_at[stack[at]], write_at[stack[at] + 1]):
            forced = forced or (key[write[w]] == key[soft[at]] and first[soft[at]] < last[write[w]])
        if not forced and not depends_on(stack[at], late, starts, writer, read_at, read, note, noted, following, waits):
            possible += 1
            drawn = (drawn * 1103515245 + 12345) & 0x7FFFFFFF
            if attempt == 0 or (drawn >> 8) % possible == 0:  # reservoir sampling
                chosen = at
    return chosen


def depends_on(txn, other, starts, writer, read_at, read, note, noted, following, waits):
    """Return whether a bounded search finds that `txn` must follow `other`, by its reads or by constraints."""
    waits[0] = txn
    at, end = 0, 1
    while at < end:
        one = waits[at]
        at += 1
        if one == other:
            return True
        # The queue is nearly full: expand no further. A missed dependency only makes for a worse guess.
        if end + 16 > len(waits):
            continue
        for place in range(read_at[one], read_at[one + 1]):
            if read[place] < starts and end < len(waits):
                waits[end] = writer[read[place]]
                end += 1
        before = note[one]
        while before >= 0 and end < len(waits):
            waits[end] = noted[before]
            end += 1
            before = following[before]
    return False


def undo_txn(txn, read_at, read, write_at, write, reader_at, key, rank_place, state, now, waiting, head, was):
    """Undo the execution of a transaction."""
    state[txn] = 0
    for at in range(write_at[txn], write_at[txn + 1]):
        key_number = key[write[at]]
        now[key_number] = was[at]
        head[key_number] = min(head[key_number], rank_place[write[at]])
    # It is a pending reader again, so the scans over the readers of its versions must start over.
    for at in range(read_at[txn], read_at[txn + 1]):
        waiting[read[at]] = reader_at[read[at]]


def find_prerequisite(
    txn, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, first, last, starts, state, now, waiting,
    head, note, noted, following,
):  # fmt: skip
    """Return (a transaction that must be executed before `txn`, the version that it has yet to read or -1).

    A version is given only for a soft dependency. (-1, -1) means that `txn` can run now, and (-2, -1) that a version it reads has been
    overwritten.
    """
    # First the writers of the versions that it reads.
    for at in range(read_at[txn], read_at[txn + 1]):
        version = read[at]
        if now[key[version]] != version:
            if version >= starts or state[writer[version]] == 2:
                return -2, -1
            return writer[version], -1
    # Then the recorded constraints.
    one = note[txn]
    while one >= 0:
        if state[noted[one]] != 2:
            return noted[one], -1
        one = following[one]
    for at in range(write_at[txn], write_at[txn + 1]):
        version = write[at]
        key_number = key[version]
        while head[key_number] < rank_at[key_number + 1] and state[writer[rank[head[key_number]]]] == 2:
            head[key_number] += 1
        # Then, for each key that it writes, the versions of other chains that real time puts first.
        for place in range(head[key_number], rank_at[key_number + 1]):
            other = rank[place]
            if first[other] >= last[version]:
                break
            if chain[other] != chain[version] and state[writer[other]] != 2:
                return writer[other], -1
        # Last, the remaining readers of the version that it would overwrite: the soft dependencies.
        current_version = now[key_number]
        while waiting[current_version] < reader_at[current_version + 1] and state[reader[waiting[current_version]]] == 2:
            waiting[current_version] += 1
        for place in range(waiting[current_version], reader_at[current_version + 1]):
            other = reader[place]
            if other != txn and state[other] != 2:
                return other, current_version
    return -1, -1
