"""The fast path for large histories of integers: the monitors on columns.

It checks a million operations in a fraction of a second, where plain Python takes half a minute. It applies the same rules, compiled, but
only as a prefilter that finds the few operations without an order. The rest of the package, the *plain* path, explains those, and checks
every unusual history (a value added twice, invocations and completions that do not pair up).

table.py defines rows, ranks, gaps and the bounds of a value. A *line* is an invocation or a completion in the history.
In `columns.kind`, 0 is invoke, 1 ok, 2 fail and 3 info. `partner` has the line of each invocation's completion, or -1.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from splitbrain.checkers.monitors.cover import CoverIndex, find_blocking_set, find_smallest_cover
from splitbrain.checkers.monitors.operations import ADD, REMOVE
from splitbrain.harness.history.arrays.columns import Columns

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Numbers = NDArray[np.int64]

MAX_LINES = 1 << 31
MAX_BLOCKING_STARTS = 8  # stuck values that are tried as the start of a small blocking set


class Prefiltered(NamedTuple):
    """The result of the prefilter.

    keys       the number of keys
    seen       whether anything was observed
    left       the positions of the operations that the plain path must check; all others have an order
    conflicts  the number of keys (for a set, of elements) that certainly have a conflict
    """

    keys: int
    seen: bool
    left: Numbers
    conflicts: int


def assign_roles(columns: Columns, names: Mapping[str, str], keyed: str) -> NDArray[np.int8] | None:
    """Return the role of each line (ADDS, REMOVES or LOOKS), or None if a function is unknown or the keys need the general reader."""
    import numpy as np

    from splitbrain.checkers.monitors.kernels import ADDS, LOOKS, REMOVES

    if len(columns.kind) >= MAX_LINES or not set(columns.fs) <= names.keys():
        return None
    role_of_kind = {ADD: ADDS, REMOVE: REMOVES}
    role = np.array([role_of_kind.get(names[f], LOOKS) for f in columns.fs], np.int8)[columns.f]
    if not columns.pairs:
        return role if keyed == "auto" else None
    query_calls = (columns.kind == 0) & (role != ADDS)
    return role if query_calls.any() and columns.null[query_calls].all() else None


def prefilter_container(columns: Columns, object_: str, names: Mapping[str, str], keyed: str, smallest: bool) -> Prefiltered | None:
    """Prefilter a history of queues, stacks or priority queues. Return None if the plain path must check everything."""
    import numpy as np

    from splitbrain.checkers.monitors import kernels

    role, partner = assign_roles(columns, names, keyed), columns.pair()
    if role is None or partner is None or columns.result.any():
        return None
    count, keys = len(columns.kind), columns.keys
    adds = int(((columns.kind == 0) & (role == kernels.ADDS)).sum())
    queries = int(((columns.kind == 0) & (role != kernels.ADDS)).sum())
    # Group the lines by key. With one key they are in order already.
    order, starts = np.arange(count), np.array([0, count])
    rank_in_key = order
    if keys > 1:
        rank_in_key, starts = np.empty(count, np.int64), np.zeros(keys + 1, np.int64)
        kernels.sort_by_key(columns.key, starts, order, rank_in_key)
    # The outputs of `fill_tables` in kernels.py, in the order of its parameters.
    by_row = [np.empty(adds, np.int64) for _ in range(7)]
    by_look = [np.empty(queries, np.int64) for _ in range(6)]
    by_key = [np.zeros(keys + 1, np.int64) for _ in range(5)]
    hash_table = np.full(1 << max(4, (2 * adds).bit_length()), -1, np.int64)
    inputs = (columns.kind, role, columns.value, columns.null, partner, hash_table)
    kernels.fill_tables(order, rank_in_key, starts, *inputs, *by_row, *by_look, *by_key)
    tables = _AllKeysTable(object_, smallest, by_row, by_look, by_key)
    crashed = (columns.kind == 0) & (role == kernels.REMOVES) & ((partner < 0) | (columns.kind[partner] == 3))
    # Apply the rule to each key, and collect the lines that the plain path must examine.
    suspects, conflicts = [np.empty(0, np.int64)], 0
    for key in range(keys):
        key_lines = order[starts[key] : starts[key + 1]]
        conflict = tables.check_key(key, len(key_lines), rank_in_key[key_lines[crashed[key_lines]]])
        if conflict is not None:
            suspects.append(_select_conflict_ops(columns, role, partner, key_lines, conflict))
            conflicts += conflict.values is not None
    seen = bool(((columns.kind == 1) & (role != kernels.ADDS)).any())
    return Prefiltered(keys, seen, np.sort(np.concatenate(suspects)), conflicts)


class _Conflict(NamedTuple):
    """The values, and the positions of "empty" answers, in a conflict. If `values` is None, the plain path must check the whole key."""

    values: Numbers | None
    holes: Sequence[int] = ()


_WHOLE_KEY = _Conflict(None)


def _select_conflict_ops(columns: Columns, role: NDArray[np.int8], partner: Numbers, key_lines: Numbers, conflict: _Conflict) -> Numbers:
    """Return the positions of a conflict's operations: all on its values, its "empty" answers, and the crashed removes."""
    import numpy as np

    from splitbrain.checkers.monitors.kernels import ADDS

    if conflict.values is None:
        return key_lines
    invoked = key_lines[columns.kind[key_lines] == 0]
    done = partner[invoked]
    outcome = np.where(done >= 0, columns.kind[done], 3)
    adding = role[invoked] == ADDS
    # An add has its value on the invocation, and a remove or peek on the completion.
    value_line = np.where(adding, invoked, done)
    chosen = np.isin(columns.value[value_line], conflict.values) & ~columns.null[value_line] & (adding | (outcome == 1)) & (outcome != 2)
    chosen |= ~adding & (outcome == 3)
    chosen |= np.isin(invoked, np.array(conflict.holes, np.int64))
    lines = np.concatenate([invoked[chosen], done[chosen]])
    return lines[lines >= 0]


class _AllKeysTable:
    """Applies one object's rule to each key in the table of all keys. The attributes are the outputs of `fill_tables` in kernels.py."""

    def __init__(self, object_: str, smallest: bool, by_row: list[Numbers], by_look: list[Numbers], by_key: list[Numbers]) -> None:
        self.object_, self.smallest = object_, smallest
        _, self.value, *self.bounds = by_row
        self.look, self.hole = by_look[:3], by_look[3:]
        self.rows, self.looks, self.holes, self.status, self.wrong = by_key

    def check_key(self, key: int, end: int, crashed_calls: Numbers) -> _Conflict | None:
        """Return the conflict of one key, or None. The key has `end` lines, and its crashed removes begin at `crashed_calls`."""
        import numpy as np

        from splitbrain.checkers.monitors.kernels import BAD, NEEDS_PLAIN

        if self.status[key] == NEEDS_PLAIN:
            return _WHOLE_KEY
        if self.status[key] == BAD:
            return _Conflict(self.wrong[key : key + 1])
        # Cut this key's table out of the table of all keys. The peeks then refer to rows counted from the key's first.
        rows, looks, holes = (slice(at[key], at[key + 1]) for at in (self.rows, self.looks, self.holes))
        value, (called, inside, leaving, gone, first) = self.value[rows], (column[rows] for column in self.bounds)
        look = [self.look[0][looks] - rows.start, self.look[1][looks], self.look[2][looks]]
        hole = [column[holes] for column in self.hole]
        took_effect = inside < end
        if not took_effect.all():  # drop crashed adds whose value was never seen, and renumber the rows
            look[0] = (np.cumsum(took_effect) - 1)[look[0]]
            value, called, inside, leaving, gone, first = (column[took_effect] for column in (value, called, inside, leaving, gone, first))
        table = _KeyTable(end, value, called, inside, leaving, gone, first, look, hole)
        conflict = table.find_conflict(self.object_, self.smallest)
        if conflict is None or not len(crashed_calls):
            return conflict
        return table.find_conflict_with_crashes(self.object_, self.smallest, crashed_calls)


class _KeyTable(NamedTuple):
    """The table of one key, as arrays; see table.py. Ranks are line numbers within the key."""

    end: int
    value: Numbers
    called: Numbers
    inside: Numbers
    leaving: Numbers
    gone: Numbers
    first: Numbers
    look: list[Numbers]  # the peeks: row, from, to
    hole: list[Numbers]  # the "empty" answers: position, from, to

    def find_conflict(self, object_: str, smallest: bool) -> _Conflict | None:
        """Return the values and "empty" answers that are in a conflict, or None."""
        conflict_rows = {"queue": self._check_queue, "stack": self._check_stack}.get(
            object_, lambda: self._check_priority_queue(smallest)
        )()
        if conflict_rows is not None:
            return _Conflict(self.value[conflict_rows])
        return self._check_empty_answers()

    def find_conflict_with_crashes(self, object_: str, smallest: bool, crashed_calls: Numbers) -> _Conflict | None:
        """Return the conflict given crashed removes invoked at `crashed_calls`, or None.

        These are steps 2 to 4 of crashed.py. If they do not decide, the whole key goes to the plain path.
        """
        import numpy as np

        from splitbrain.checkers.monitors.deadlines import match_deadlines
        from splitbrain.checkers.monitors.kernels import fill_deadlines

        # Step 2: let every value without a known remove leave once the first crashed remove is invoked.
        unremoved = np.flatnonzero(self.leaving == self.end)
        relaxed = self._assume_removed(unremoved, np.full(len(unremoved), crashed_calls[0])).find_conflict(object_, smallest)
        if relaxed is not None:
            return relaxed
        # Step 3: compute the deadlines. `fill_deadlines` needs both the values and the fronts sorted by key.
        keys, fronts = self._fronts(object_, smallest)
        unremoved = unremoved[np.argsort(keys[unremoved], kind="stable")]
        fronts = fronts[:, np.argsort(fronts[0], kind="stable")]
        deadlines = np.full(len(unremoved), self.end)
        fill_deadlines(keys[unremoved], self.inside[unremoved], fronts[0], fronts[1], fronts[2], np.full(self.end + 1, self.end), deadlines)
        due = np.flatnonzero(deadlines < self.end)
        order, served = match_deadlines(deadlines[due].tolist(), crashed_calls.tolist())
        rows = unremoved[due[order]]
        # Step 4: there are enough crashed removes. If this assignment has a conflict, another may not, so the plain path decides.
        if served == len(rows):
            return self._assume_removed(rows, crashed_calls[:served]).find_conflict(object_, smallest) and _WHOLE_KEY
        # These values must share too few crashed removes. The conflict also needs the events that set their deadlines.
        late = rows[: served + 1]
        sources = [self._find_binding_source(keys, fronts, row) for row in late.tolist()]
        others = [front for front in sources if front < len(self.value)]
        holes = [int(self.hole[0][front - len(self.value)]) for front in sources if front >= len(self.value)]
        return _Conflict(self.value[[*late.tolist(), *others]], holes)

    def _assume_removed(self, rows: Numbers, calls: Numbers) -> _KeyTable:
        """Return the table in which these rows are taken by crashed removes invoked at `calls`."""
        import numpy as np

        # As in table.py, a value leaves no earlier than the latest call of its add, its peeks and its remove.
        leaving = self.leaving.copy()
        leaving[rows] = np.maximum(calls, self.called[rows])
        last_peek_call = np.full(len(self.value), -1, np.int64)
        np.maximum.at(last_peek_call, self.look[0], self.look[1])
        leaving[rows] = np.maximum(leaving[rows], last_peek_call[rows])
        return self._replace(leaving=leaving)

    def _fronts(self, object_: str, smallest: bool) -> tuple[Numbers, Numbers]:
        """Return (the key of each row, the fronts as the four arrays before, at, until and source); see deadlines.py.

        A source is a row, or the number of rows plus the number of an "empty" answer.
        """
        import numpy as np

        rows = np.arange(len(self.value))
        # These are the same keys and fronts as `list_fronts` builds in the module of each object.
        if object_ == "queue":
            keys = np.ones(len(rows), np.int64)
            front_rows = rows[self.first < self.end]
            parts = [(np.zeros(len(front_rows), np.int64), self.called[front_rows], self.first[front_rows], front_rows)]
        else:
            keys = self.called
            before = self.inside
            if object_ == "priority-queue":
                keys = before = np.empty(len(rows), np.int64)
                keys[np.argsort(-self.value if smallest else self.value, kind="stable")] = rows
            front_rows = rows[self.gone < self.end]
            row, call, ret = self.look
            parts = [(before[front_rows], self.leaving[front_rows], self.gone[front_rows], front_rows), (before[row], call, ret, row)]
        _, call, ret = self.hole
        parts.append((np.full(len(call), -1), call, ret, len(rows) + np.arange(len(call))))
        return keys, np.array([np.concatenate(column) for column in zip(*parts, strict=True)])

    def _find_binding_source(self, keys: Numbers, fronts: Numbers, row: int) -> int:
        """Return the source of the front that sets a row's deadline."""
        import numpy as np

        applicable = np.flatnonzero((fronts[0] < keys[row]) & (fronts[1] >= self.inside[row]))
        return int(fronts[3][applicable[np.argmin(fronts[2][applicable])]])

    def _make_scratch(self) -> Numbers:
        """Return a scratch array with one entry per rank, all -1."""
        import numpy as np

        return np.full(self.end + 1, -1, np.int64)

    def _build_cover_index(self, rows: Numbers) -> CoverIndex:
        """Build the cover index of these rows with numpy."""
        import numpy as np

        ordered = rows[np.argsort(self.inside[rows], kind="stable")]
        leaving = self.leaving[ordered]
        # Mark each row that lasts longer than all before it. The best row of a prefix is then its last marked one.
        is_new_longest = np.concatenate([[True], leaving[1:] > np.maximum.accumulate(leaving)[:-1]])[: len(ordered)]
        best = ordered[np.maximum.accumulate(np.where(is_new_longest, np.arange(len(ordered)), 0))]
        return CoverIndex(self.inside[ordered], best, self.leaving)

    def _check_empty_answers(self) -> _Conflict | None:
        """Return the conflict of the first "empty" answer whose gaps are all covered, or None."""
        import numpy as np

        from splitbrain.checkers.monitors.kernels import fill_next_free

        positions, call, ret = self.hole
        if not len(positions):
            return None
        free = np.zeros(self.end + 1, np.int64)
        fill_next_free(self.inside, self.leaving, free)
        covered = np.flatnonzero(free[call] >= ret)
        if not len(covered):
            return None
        hole = covered[0]
        chosen = find_smallest_cover(int(call[hole]), int(ret[hole]), self._build_cover_index(np.arange(len(self.value))))
        assert chosen is not None
        return _Conflict(self.value[chosen], [int(positions[hole])])

    def _check_queue(self) -> list[int] | None:
        from splitbrain.checkers.monitors.kernels import find_overtaking, find_two_at_front

        pair = find_overtaking(self.called, self.inside, self.leaving, self.first, self._make_scratch(), self._make_scratch())
        if pair[0] < 0 and len(self.look[0]):
            pair = find_two_at_front(self.first, self.leaving, self._make_scratch())
        return list(pair) if pair[0] >= 0 else None

    def _link_peeks(self) -> tuple[Numbers, Numbers]:
        """Return the peeks as one linked list per row: (row -> its last peek, peek -> the one before it), with -1 for none."""
        import numpy as np

        first_peek, next_peek = np.full(len(self.value), -1, np.int64), np.full(len(self.look[0]), -1, np.int64)
        for look, row in enumerate(self.look[0].tolist()):
            next_peek[look], first_peek[row] = first_peek[row], look
        return first_peek, next_peek

    def _check_priority_queue(self, smallest: bool) -> list[int] | None:
        import numpy as np

        from splitbrain.checkers.monitors.kernels import find_blocked_op

        order = np.argsort(self.value if smallest else -self.value, kind="stable")
        _, calls, rets = self.look
        row, look = find_blocked_op(order, self.inside, self.leaving, self.gone, *self._link_peeks(), calls, rets, np.arange(self.end + 1))
        if row < 0:
            return None
        begin, end = (calls[look], rets[look]) if look >= 0 else (self.leaving[row], self.gone[row])
        above = order[: int(np.flatnonzero(order == row)[0])]
        chosen = find_smallest_cover(int(begin), int(end), self._build_cover_index(above))
        assert chosen is not None
        return [row, *chosen]

    def _check_stack(self) -> list[int] | None:
        import numpy as np

        from splitbrain.checkers.monitors.kernels import number_segments, peel_values

        rows, looks = len(self.value), len(self.look[0])
        segment, count = number_segments(self.inside, self.leaving, np.zeros(self.end + 1, np.int64))
        # Allocate the working arrays of peel.py. `size` is the number of segments, rounded up to a power of two.
        size = 1 << max(0, int(count - 1).bit_length())
        capacity = 2 * rows + 2 * looks
        peeled = np.zeros(rows, np.bool_)
        work = [np.zeros(size_, np.int64) for size_ in (capacity, capacity, capacity, 2 * size, 2 * size)]
        row_scratch = [np.zeros(rows, np.int64) for _ in range(2)]
        froms, tos = segment[self.look[1]], segment[self.look[2] - 1] + 1
        bounds = (self.called, self.inside, self.leaving, self.gone)
        remaining = peel_values(
            *bounds, segment, count, *self._link_peeks(), froms, tos, *work, np.zeros(looks, np.bool_), *row_scratch, peeled
        )
        if not remaining:
            return None
        # Many values may remain. As the witness, find a few that block each other.
        stuck = np.flatnonzero(~peeled)

        cover_index = self._build_cover_index(stuck)

        def cover(begin: int, end: int, row: int) -> list[int] | None:
            covering = find_smallest_cover(begin, end, cover_index)
            if covering is not None and row in covering:  # a peek within its own value's critical interval
                return find_smallest_cover(begin, end, self._build_cover_index(stuck[stuck != row]))
            return covering

        return min((find_blocking_set(int(start), self._windows, cover) for start in stuck[:MAX_BLOCKING_STARTS]), key=len)

    def _windows(self, row: int) -> Iterable[tuple[int, int]]:
        """Yield the range of gaps in which each operation on a row must take effect."""
        yield int(self.called[row]), int(self.inside[row])
        if self.leaving[row] < self.end:
            yield int(self.leaving[row]), int(self.gone[row])
        for look in (self.look[0] == row).nonzero()[0]:
            yield int(self.look[1][look]), int(self.look[2][look])


def prefilter_set(columns: Columns, names: Mapping[str, str], keyed: str) -> Prefiltered | None:
    """Prefilter a history of sets, keeping the elements that conflict or change more than once. Return None if it does not apply."""
    import numpy as np

    from splitbrain.checkers.monitors import kernels

    role, partner = assign_roles(columns, names, keyed), columns.pair()
    if role is None or partner is None or columns.pairs:
        return None
    capacity = int((columns.kind == 0).sum())
    hash_table = np.full(1 << max(4, (2 * capacity).bit_length()), -1, np.int64)
    row_key, row_value, adds, removes, begun, entered, seen, left, removal = (np.empty(capacity, np.int64) for _ in range(9))
    unanswered, line_element = np.zeros(capacity, np.bool_), np.empty(len(columns.kind), np.int64)
    inputs = (columns.kind, role, columns.key, columns.value, columns.null, columns.result, partner, hash_table, row_key, row_value)
    count = kernels.collect_elements(*inputs, adds, removes, begun, entered, seen, left, removal, unanswered, line_element)
    if count < 0:
        return None
    bad = np.zeros(capacity, np.int8)
    bounds = (adds, removes, begun, entered, seen, left, removal, unanswered, line_element)
    kernels.check_elements(count, columns.kind, role, columns.result, partner, *bounds, bad)
    # Hand over all ops on elements that have a violation, or that the simple rule cannot decide.
    invoked = np.flatnonzero((columns.kind == 0) & (line_element >= 0))
    wanted = invoked[bad[line_element[invoked]] > 0]
    done = partner[wanted]
    left = np.sort(np.concatenate([wanted, done[done >= 0]]))
    return Prefiltered(columns.keys, bool(columns.result[columns.kind == 1].any()), left, int((bad == 1).sum()))
