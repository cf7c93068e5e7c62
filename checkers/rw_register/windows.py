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
    low, high, read_at, read, reader_at, reader, writer, chain, rank_at, rank, first, last, starts, noted, of, notes, rounds,
):  # fmt: skip
    """Raise `low` and lower `high` until nothing changes or `rounds` are used up.

    `min_high` and `max_low` are recomputed for each chain, and each key's versions in `rank` are sorted by the midpoint of the two.
    """
    for _ in range(rounds):
        changed = narrow_by_constraints(low, high, noted, of, notes)
        changed = narrow_by_reads(low, high, read_at, read, writer, starts) or changed
        update_chain_bounds(low, high, reader_at, reader, writer, chain, first, last, starts)
        for key_number in range(len(rank_at) - 1):
            sort_by_midpoint(rank, rank_at[key_number], rank_at[key_number + 1], first, last)
            changed = (
                narrow_by_version_order(
                    rank, rank_at[key_number], rank_at[key_number + 1], low, high, reader_at, reader, writer, chain, first, last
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


def narrow_by_reads(low, high, read_at, read, writer, starts):
    """Narrow the windows so that each reader follows its writer. Return whether anything changed."""
    changed = False
    for txn in range(len(low)):
        for at in range(read_at[txn], read_at[txn + 1]):
            version = read[at]
            if version < starts:
                before = writer[version]
                if low[before] > low[txn]:
                    low[txn] = low[before]
                    changed = True
                if high[txn] < high[before]:
                    high[before] = high[txn]
                    changed = True
    return changed


def update_chain_bounds(low, high, reader_at, reader, writer, chain, first, last, starts):
    """Recompute `min_high` and `max_low` for each chain from the current windows of its writers and readers."""
    for version in range(len(first)):
        first[version] = 1 << 62
        last[version] = -1
    for version in range(starts):
        before = writer[version]
        if before < 0:
            continue
        # Gather the bounds at the chain's representative; the next loop copies them to all members.
        one = chain[version]
        first[one] = min(first[one], high[before])
        last[one] = max(last[one], low[before])
        for at in range(reader_at[version], reader_at[version + 1]):
            first[one] = min(first[one], high[reader[at]])
            last[one] = max(last[one], low[reader[at]])
    for version in range(starts):
        first[version] = first[chain[version]]
        last[version] = last[chain[version]]


def sort_by_midpoint(rank, begin, end, first, last):
    """Sort rank[begin:end] by the midpoints of the chains. The versions are nearly sorted, so insertion sort is fast."""
    for at in range(begin + 1, end):
        version = rank[at]
        middle = first[version] + last[version]
        place = at
        while place > begin and first[rank[place - 1]] + last[rank[place - 1]] > middle:
            rank[place] = rank[place - 1]
            place -= 1
        rank[place] = version


def by_first(rank, rank_at, first):
    """Sort each key's versions by `min_high`, using insertion sort."""
    for key_number in range(len(rank_at) - 1):
        for at in range(rank_at[key_number] + 1, rank_at[key_number + 1]):
            version = rank[at]
            place = at
            while place > rank_at[key_number] and first[rank[place - 1]] > first[version]:
                rank[place] = rank[place - 1]
                place -= 1
            rank[place] = version


def narrow_by_version_order(rank, begin, end, low, high, reader_at, reader, writer, chain, first, last):
    """Narrow the windows by the order of one key's chains. Return whether anything changed."""
    changed = False
    for at in range(begin + 1, end):
        later = rank[at]
        after = writer[later]
        for place in range(at - 1, max(begin - 1, at - 1 - MAX_LOOKBACK), -1):
            earlier = rank[place]
            # Chains cannot interleave. If part of one ends before part of another begins, all of it comes first.
            if chain[earlier] == chain[later] or first[earlier] >= last[later]:
                continue
            # The later writer follows everyone in the earlier chain, so it cannot take effect before any of their windows
            # opens.
            if last[earlier] > low[after]:
                low[after] = last[earlier]
                changed = True
            # Conversely, the earlier version's writer and readers must be done when the later writer's window closes.
            limit = high[after]
            before = writer[earlier]
            if high[before] > limit:
                high[before] = limit
                changed = True
            for one in range(reader_at[earlier], reader_at[earlier + 1]):
                if high[reader[one]] > limit:
                    high[reader[one]] = limit
                    changed = True
    return changed


def infer(
    low, high, read_at, read, write_at, write, reader_at, reader, key, writer, chain, rank_at, rank, first, last, starts, note, noted, of,
    following, notes,
):  # fmt: skip
    """Add constraints from the real-time order of versions, and whatever they and the reads imply for other keys. Return the total."""
    at = notes
    # Where the windows order two chains, the earlier version's writer and readers precede the later version's writer.
    for key_number in range(len(rank_at) - 1):
        begin, end = rank_at[key_number], rank_at[key_number + 1]
        for place in range(begin + 1, end):
            later = rank[place]
            after = writer[later]
            matches = 0
            for back in range(place - 1, max(begin - 1, place - 1 - MAX_LOOKBACK), -1):
                earlier = rank[back]
                if chain[earlier] == chain[later] or first[earlier] >= last[later]:
                    continue
                matches += 1
                notes = add_constraint(writer[earlier], after, low, high, note, noted, of, following, notes)
                for one in range(reader_at[earlier], reader_at[earlier + 1]):
                    notes = add_constraint(reader[one], after, low, high, note, noted, of, following, notes)
                # The three nearest predecessors are enough for a good guess.
                if matches == 3:
                    break
    # Each writer precedes its readers. That needs no constraint of its own, but it has consequences for other keys.
    for txn in range(len(low)):
        for place in range(read_at[txn], read_at[txn + 1]):
            if read[place] < starts:
                notes = propagate_constraint(
                    writer[read[place]], txn, low, high, read_at, read, write_at, write, reader_at, reader, key, writer, starts, note,
                    noted, of, following, notes,
                )  # fmt: skip
    # Propagate each new constraint; those that it adds join the same queue.
    while at < notes:
        notes = propagate_constraint(
            noted[at], of[at], low, high, read_at, read, write_at, write, reader_at, reader, key, writer, starts, note, noted, of,
            following, notes,
        )  # fmt: skip
        at += 1
    return notes


def add_constraint(early, late, low, high, note, noted, of, following, notes):
    """Add the constraint that `early` precedes `late`, unless it is known, follows from the windows or does not fit. Return the total."""
    if early == late or high[early] <= low[late] or notes >= len(noted):
        return notes
    one = note[late]
    while one >= 0:
        if noted[one] == early:
            return notes
        one = following[one]
    noted[notes] = early
    of[notes] = late
    following[notes] = note[late]
    note[late] = notes
    return notes + 1


def propagate_constraint(
    early, late, low, high, read_at, read, write_at, write, reader_at, reader, key, writer, starts, note, noted, of, following, notes,
):  # fmt: skip
    """Add the constraints that follow from `early` preceding `late`, and return the total."""
    # For a key that `early` writes: another version that `late` reads is newer, and if `late` writes the key too, it
    # follows the readers of `early`'s version.
    for w in range(write_at[early], write_at[early + 1]):
        early_version = write[w]
        for place in range(read_at[late], read_at[late + 1]):
            version = read[place]
            if key[version] == key[early_version] and version != early_version and version < starts:
                notes = add_constraint(early, writer[version], low, high, note, noted, of, following, notes)
        for place in range(write_at[late], write_at[late + 1]):
            if key[write[place]] == key[early_version]:
                for one in range(reader_at[early_version], reader_at[early_version + 1]):
                    notes = add_constraint(reader[one], late, low, high, note, noted, of, following, notes)
    # If `late` writes a key that `early` read, it follows the writer and all readers of that version.
    for place in range(read_at[early], read_at[early + 1]):
        version = read[place]
        for w in range(write_at[late], write_at[late + 1]):
            if key[write[w]] == key[version] and write[w] != version and version < starts:
                notes = add_constraint(writer[version], late, low, high, note, noted, of, following, notes)
                for one in range(reader_at[version], reader_at[version + 1]):
                    notes = add_constraint(reader[one], late, low, high, note, noted, of, following, notes)
    return notes


def narrow_by_constraints(low, high, noted, of, notes):
    """Narrow the windows by the constraints. Return whether anything changed."""
    changed = False
    for one in range(notes):
        early, late = noted[one], of[one]
        if low[early] > low[late]:
            low[late] = low[early]
            changed = True
        if high[late] < high[early]:
            high[early] = high[late]
            changed = True
    return changed
