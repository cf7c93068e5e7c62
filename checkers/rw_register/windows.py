"""Narrow the time window in which each transaction can have taken effect, and infer precedence constraints.

A transaction's window starts as the interval from its invocation to its completion. A serial order is easy to guess if the windows are
narrow, and even a long transaction often has only one possible moment. A "constraint" says that one transaction precedes another. A "chain"
is a run of versions of one key in which each writer read the previous version, so nothing can come between them.

Invariant: only facts are used that hold in every serial order that respects real time. A reader takes effect after its writer, and a
version is written after all transactions that read or wrote an earlier one. Nothing is claimed for histories without such an order.

Example: W runs from position 0 to 100, and R, from 10 to 20, reads its value. W's window shrinks to 0..20.

`OrderProblem` in serial_order.py describes the input arrays. In addition:

    low, high             per transaction: the bounds of its window
    min_high, max_low     per version: the earliest `high` and the latest `low` among the writers and readers of its chain;
                          these are the fields `first` and `last` of the problem
    first_initial         the first initial version; lower numbers are writes
    pred_txn, succ_txn    per constraint i: transaction pred_txn[i] precedes transaction succ_txn[i]
    pred_head, pred_next  a linked list of each transaction's predecessors: its first constraint, and each constraint's next; -1 ends it
"""

from __future__ import annotations

# mypy: disable-error-code="no-untyped-def, no-untyped-call"

MAX_LOOKBACK = 12  # how many earlier versions of a key each one is compared with; the rest follows from those


def tighten(
    low, high, read_at, read, reader_at, reader, writer, chain, rank_at, rank, min_high, max_low, first_initial, pred_txn, succ_txn,
    constraint_count, rounds,
):  # fmt: skip
    """Raise `low` and lower `high` until nothing changes or `rounds` are used up.

    `min_high` and `max_low` are recomputed for each chain, and each key's versions in `rank` are sorted by the midpoint of the two.
    """
    for _ in range(rounds):
        changed = narrow_by_constraints(low, high, pred_txn, succ_txn, constraint_count)
        changed = narrow_by_reads(low, high, read_at, read, writer, first_initial) or changed
        update_chain_bounds(low, high, reader_at, reader, writer, chain, min_high, max_low, first_initial)
        for key_number in range(len(rank_at) - 1):
            sort_by_midpoint(rank, rank_at[key_number], rank_at[key_number + 1], min_high, max_low)
            changed = (
                narrow_by_version_order(
                    rank, rank_at[key_number], rank_at[key_number + 1], low, high, reader_at, reader, writer, chain, min_high, max_low
                )
                or changed
            )
        if not changed:
            return


def crossed(low, high):
    """Return a transaction whose window is empty, which means that there is no order, or -1."""
    for txn in range(len(low)):
        if low[txn] >= high[txn]:
            return txn
    return -1


def narrow_by_reads(low, high, read_at, read, writer, first_initial):
    """Narrow the windows so that each reader follows its writer. Return whether anything changed."""
    changed = False
    for txn in range(len(low)):
        for at in range(read_at[txn], read_at[txn + 1]):
            version = read[at]
            if version < first_initial:
                writer_txn = writer[version]
                if low[writer_txn] > low[txn]:
                    low[txn] = low[writer_txn]
                    changed = True
                if high[txn] < high[writer_txn]:
                    high[writer_txn] = high[txn]
                    changed = True
    return changed


def update_chain_bounds(low, high, reader_at, reader, writer, chain, min_high, max_low, first_initial):
    """Recompute `min_high` and `max_low` for each chain from the current windows of its writers and readers."""
    for version in range(len(min_high)):
        min_high[version] = 1 << 62
        max_low[version] = -1
    for version in range(first_initial):
        writer_txn = writer[version]
        if writer_txn < 0:
            continue
        # Gather the bounds at the chain's representative; the next loop copies them to all members.
        root = chain[version]
        min_high[root] = min(min_high[root], high[writer_txn])
        max_low[root] = max(max_low[root], low[writer_txn])
        for at in range(reader_at[version], reader_at[version + 1]):
            min_high[root] = min(min_high[root], high[reader[at]])
            max_low[root] = max(max_low[root], low[reader[at]])
    for version in range(first_initial):
        min_high[version] = min_high[chain[version]]
        max_low[version] = max_low[chain[version]]


def sort_by_midpoint(rank, begin, end, min_high, max_low):
    """Sort rank[begin:end] by the midpoints of the chains. The versions are nearly sorted, so insertion sort is fast."""
    for at in range(begin + 1, end):
        version = rank[at]
        double_midpoint = min_high[version] + max_low[version]
        place = at
        while place > begin and min_high[rank[place - 1]] + max_low[rank[place - 1]] > double_midpoint:
            rank[place] = rank[place - 1]
            place -= 1
        rank[place] = version


def by_first(rank, rank_at, min_high):
    """Sort each key's versions by `min_high`, using insertion sort."""
    for key_number in range(len(rank_at) - 1):
        for at in range(rank_at[key_number] + 1, rank_at[key_number + 1]):
            version = rank[at]
            place = at
            while place > rank_at[key_number] and min_high[rank[place - 1]] > min_high[version]:
                rank[place] = rank[place - 1]
                place -= 1
            rank[place] = version


def narrow_by_version_order(rank, begin, end, low, high, reader_at, reader, writer, chain, min_high, max_low):
    """Narrow the windows by the order of one key's chains. Return whether anything changed."""
    changed = False
    for at in range(begin + 1, end):
        later = rank[at]
        later_writer = writer[later]
        for place in range(at - 1, max(begin - 1, at - 1 - MAX_LOOKBACK), -1):
            earlier = rank[place]
            # Chains cannot interleave. If part of one ends before part of another begins, all of it comes first.
            if chain[earlier] == chain[later] or min_high[earlier] >= max_low[later]:
                continue
            # The later writer follows everyone in the earlier chain, so it cannot take effect before any of their windows opens.
            if max_low[earlier] > low[later_writer]:
                low[later_writer] = max_low[earlier]
                changed = True
            # Conversely, the earlier version's writer and readers must be done when the later writer's window closes.
            limit = high[later_writer]
            earlier_writer = writer[earlier]
            if high[earlier_writer] > limit:
                high[earlier_writer] = limit
                changed = True
            for i in range(reader_at[earlier], reader_at[earlier + 1]):
                if high[reader[i]] > limit:
                    high[reader[i]] = limit
                    changed = True
    return changed


def infer(
    low, high, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, min_high, max_low, first_initial,
    pred_head, pred_txn, succ_txn, pred_next, constraint_count,
):  # fmt: skip
    """Add constraints from the real-time order of versions, and whatever they and the reads imply for other keys. Return the total."""
    next_to_propagate = constraint_count
    # Where the windows order two chains, the earlier version's writer and readers precede the later version's writer.
    for key_number in range(len(rank_at) - 1):
        begin, end = rank_at[key_number], rank_at[key_number + 1]
        for place in range(begin + 1, end):
            later = rank[place]
            later_writer = writer[later]
            matches = 0
            for back in range(place - 1, max(begin - 1, place - 1 - MAX_LOOKBACK), -1):
                earlier = rank[back]
                if chain[earlier] == chain[later] or min_high[earlier] >= max_low[later]:
                    continue
                matches += 1
                constraint_count = add_constraint(
                    writer[earlier], later_writer, low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count
                )
                for i in range(reader_at[earlier], reader_at[earlier + 1]):
                    constraint_count = add_constraint(
                        reader[i], later_writer, low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count
                    )
                # The three nearest predecessors are enough for a good guess.
                if matches == 3:
                    break
    # Each writer precedes its readers. That needs no constraint of its own, but it has consequences for other keys.
    for txn in range(len(low)):
        for place in range(read_at[txn], read_at[txn + 1]):
            if read[place] < first_initial:
                constraint_count = propagate_constraint(
                    writer[read[place]], txn, low, high, read_at, read, write_at, write, reader_at, reader, key, writer, first_initial,
                    pred_head, pred_txn, succ_txn, pred_next, constraint_count,
                )  # fmt: skip
    # Propagate each new constraint; those that it adds join the same queue.
    while next_to_propagate < constraint_count:
        constraint_count = propagate_constraint(
            pred_txn[next_to_propagate], succ_txn[next_to_propagate], low, high, read_at, read, write_at, write, reader_at, reader, key,
            writer, first_initial, pred_head, pred_txn, succ_txn, pred_next, constraint_count,
        )  # fmt: skip
        next_to_propagate += 1
    return constraint_count


def add_constraint(early, late, low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count):
    """Add the constraint that `early` precedes `late`, unless it is known, follows from the windows or does not fit. Return the total."""
    if early == late or high[early] <= low[late] or constraint_count >= len(pred_txn):
        return constraint_count
    constraint = pred_head[late]
    while constraint >= 0:
        if pred_txn[constraint] == early:
            return constraint_count
        constraint = pred_next[constraint]
    pred_txn[constraint_count] = early
    succ_txn[constraint_count] = late
    pred_next[constraint_count] = pred_head[late]
    pred_head[late] = constraint_count
    return constraint_count + 1


def propagate_constraint(
    early, late, low, high, read_at, read, write_at, write, reader_at, reader, key, writer, first_initial, pred_head, pred_txn, succ_txn,
    pred_next, constraint_count,
):  # fmt: skip
    """Add the constraints that follow from `early` preceding `late`, and return the total."""
    # For a key that `early` writes: another version that `late` reads is newer, and if `late` writes the key too, it
    # follows the readers of `early`'s version.
    for w in range(write_at[early], write_at[early + 1]):
        early_version = write[w]
        for place in range(read_at[late], read_at[late + 1]):
            version = read[place]
            if key[version] == key[early_version] and version != early_version and version < first_initial:
                constraint_count = add_constraint(
                    early, writer[version], low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count
                )
        for place in range(write_at[late], write_at[late + 1]):
            if key[write[place]] == key[early_version]:
                for i in range(reader_at[early_version], reader_at[early_version + 1]):
                    constraint_count = add_constraint(
                        reader[i], late, low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count
                    )
    # If `late` writes a key that `early` read, it follows the writer and all readers of that version.
    for place in range(read_at[early], read_at[early + 1]):
        version = read[place]
        for w in range(write_at[late], write_at[late + 1]):
            if key[write[w]] == key[version] and write[w] != version and version < first_initial:
                constraint_count = add_constraint(
                    writer[version], late, low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count
                )
                for i in range(reader_at[version], reader_at[version + 1]):
                    constraint_count = add_constraint(
                        reader[i], late, low, high, pred_head, pred_txn, succ_txn, pred_next, constraint_count
                    )
    return constraint_count


def narrow_by_constraints(low, high, pred_txn, succ_txn, constraint_count):
    """Narrow the windows by the constraints. Return whether anything changed."""
    changed = False
    for constraint in range(constraint_count):
        early, late = pred_txn[constraint], succ_txn[constraint]
        if low[early] > low[late]:
            low[late] = low[early]
            changed = True
        if high[late] < high[early]:
            high[early] = high[late]
            changed = True
    return changed
