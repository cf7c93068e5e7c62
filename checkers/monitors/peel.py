"""The peeling algorithm of stack.py: repeatedly removes a value whose operations each have a moment that no other value covers.

Removing a value uncovers moments, which may free other values. Coverage only decreases, so each moment is uncovered once and each operation
is freed once: O((values + peeks) log n) in all. The functions are plain loops over integers, so that they run both as Python on lists and
compiled on arrays.

table.py defines gaps, rows and critical intervals. An operation *has a moment* if it has a gap that no other remaining value covers.

Consecutive gaps with the same coverage form a *segment*, whose *depth* is the number of critical intervals that cover it. A *window* is the
range of segments in which a push, pop or peek (look) must take effect. Two binary trees, stored as arrays with the root at 1, do the work:

- `min_depth` and `delta` are a segment tree of depths with range updates. delta[node] applies to the node's whole range, and
  min_depth[node] is the minimum depth in that range, not counting the `delta` of its ancestors. So min_depth[1] == 0
  means that some segment is newly uncovered.
- `max_end` has the windows sorted by start as leaves, and the maximum end in each node. It finds the windows that contain a segment.

The other arrays of `peel_values`, besides the bounds of table.py, are:

    segment               gap -> its segment; there are `count` segments
    head, next_peek       one linked list of peeks per row: row -> a peek, peek -> the next one; -1 ends a list
    look_from, look_to    peek -> its range of segments
    begins, ends, owners  window -> its range of segments, and its row (for a peek, the number of rows plus the peek)
    met                   peek -> whether it has a moment
    need                  row -> how many of its push and pop still lack a moment
    todo                  the rows whose push and pop have a moment, and that wait only for their peeks
    peeled                row -> whether it has been peeled off; this is the result
"""

from __future__ import annotations

from collections.abc import MutableSequence, Sequence

FREED = 1 << 40  # the depth given to a segment once it has been uncovered and handled
Ints = Sequence[int]
Work = MutableSequence[int]


def number_segments(inside: Ints, leaving: Ints, segment: Work) -> tuple[Work, int]:
    """Number the segments: coverage changes only where a critical interval begins or ends.

    Return (gap -> its segment, the number of segments). `segment` must start as zeros, and is filled in place.
    """
    # Mark the gaps at which a segment begins. The running sum of the marks is then the number of each gap's segment.
    for row in range(len(inside)):
        if inside[row] < leaving[row]:
            segment[inside[row]] = 1
            segment[leaving[row]] = 1
    segment[len(segment) - 1] = 1  # "never" gets a segment of its own
    number = 0
    for gap in range(len(segment)):
        if gap > 0:
            number += segment[gap]
        segment[gap] = number
    return segment, number + 1


def peel_values(
    called: Ints, inside: Ints, leaving: Ints, gone: Ints, segment: Ints, count: int, head: Ints, next_peek: Ints, look_from: Ints,
    look_to: Ints, begins: Work, ends: Work, owners: Work, min_depth: Work, delta: Work, met: MutableSequence[bool], need: Work, todo: Work,
    peeled: MutableSequence[bool],
) -> int:  # fmt: skip
    """Peel off all values that can be, and return how many remain. The module's docstring describes the arrays."""
    rows = len(called)
    never = len(segment) - 1
    window_count = 0
    # List the windows. The push and the pop lie outside the value's own critical interval, so each needs a segment of
    # depth 0.
    for row in range(rows):
        begins[window_count], ends[window_count], owners[window_count] = segment[called[row]], segment[inside[row] - 1] + 1, row
        window_count, need[row] = window_count + 1, 1
        if leaving[row] < never:
            begins[window_count], ends[window_count], owners[window_count] = segment[leaving[row]], segment[gone[row] - 1] + 1, row
            window_count, need[row] = window_count + 1, 2
        look = head[row]
        while look >= 0:  # the parts of a peek outside its own value's critical interval are ordinary windows
            enter, leave = look_to[look], look_to[look]
            if inside[row] < leaving[row]:
                enter, leave = min(enter, segment[inside[row]]), max(look_from[look], segment[leaving[row]])
            if look_from[look] < enter:
                begins[window_count], ends[window_count], owners[window_count] = look_from[look], enter, rows + look
                window_count += 1
            if leave < look_to[look]:
                begins[window_count], ends[window_count], owners[window_count] = leave, look_to[look], rows + look
                window_count += 1
            look = next_peek[look]
    # `size` is the number of leaves of the depth tree: segment s is node size + s.
    size = len(min_depth) // 2
    _build_depth_tree(inside, leaving, segment, count, min_depth, delta, size)
    order, started_by = _sort_windows(begins, window_count, count)
    max_end = _build_window_tree(ends, order, window_count)
    todo_count = 0  # the length of `todo`
    remaining = rows
    while True:
        # Each newly uncovered segment gives a moment to every window that contains it.
        while min_depth[1] == 0:
            freed = _pop_uncovered(min_depth, delta, size)
            while True:
                window = _pop_window(max_end, started_by[freed], freed)
                if window < 0:
                    break
                owner = owners[order[window]]
                # `_pop_window` returns each window once, so a push or pop is never counted twice.
                if owner >= rows:
                    met[owner - rows] = True
                else:
                    need[owner] -= 1
                    if need[owner] == 0:
                        todo[todo_count] = owner
                        todo_count += 1
        # Peel off the waiting values whose peeks all have a moment. That lowers the depths for the next round.
        still_waiting, remaining_before = 0, remaining
        for at in range(todo_count):
            row = todo[at]
            if _are_peeks_free(row, inside, leaving, segment, head, next_peek, look_from, look_to, met, min_depth, delta, size):
                peeled[row] = True
                remaining -= 1
                if inside[row] < leaving[row]:
                    _decrement_range(min_depth, delta, size, segment[inside[row]], segment[leaving[row]])
            else:
                todo[still_waiting] = row
                still_waiting += 1
        todo_count = still_waiting
        # Nothing was peeled off, so no depth changed, and nothing more can be.
        if remaining == remaining_before:
            return remaining


def _build_depth_tree(inside: Ints, leaving: Ints, segment: Ints, count: int, min_depth: Work, delta: Work, size: int) -> None:
    """Build the tree of depths."""
    # Store the changes of depth in the leaves, sum them from left to right, and then compute the minima bottom-up.
    for row in range(len(inside)):
        if inside[row] < leaving[row]:
            min_depth[size + segment[inside[row]]] += 1
            if segment[leaving[row]] < size:
                min_depth[size + segment[leaving[row]]] -= 1
    depth = 0
    for at in range(size):
        depth += min_depth[size + at]
        min_depth[size + at] = depth if at < count - 1 else FREED  # the last segment is "never"
    for node in range(size - 1, 0, -1):
        min_depth[node] = min(min_depth[2 * node], min_depth[2 * node + 1])
        delta[node] = 0


def _decrement_range(min_depth: Work, delta: Work, size: int, begin: int, end: int) -> None:
    """Decrease the depth of the segments [begin, end) by one."""
    a, b = begin + size, end + size
    first, last = a, b - 1
    # Climb from both ends of the range. A right child at the left end, or a left child at the right end, lies wholly
    # inside the range while its parent does not, so it takes the update.
    while a < b:
        if a & 1:
            min_depth[a] -= 1
            delta[a] -= 1
            a += 1
        if b & 1:
            b -= 1
            min_depth[b] -= 1
            delta[b] -= 1
        a >>= 1
        b >>= 1
    # Every node with a changed child is an ancestor of the first or the last leaf.
    _update_ancestors(min_depth, delta, first)
    _update_ancestors(min_depth, delta, last)


def _update_ancestors(min_depth: Work, delta: Work, node: int) -> None:
    """Recompute the minimum in each ancestor of a node."""
    node >>= 1
    while node > 0:
        min_depth[node] = min(min_depth[2 * node], min_depth[2 * node + 1]) + delta[node]
        node >>= 1


def _pop_uncovered(min_depth: Work, delta: Work, size: int) -> int:
    """Return a segment of depth 0, which must exist, and mark it as handled."""
    node, want = 1, 0
    # Descend to a leaf of depth 0. `want` is the value of `min_depth` that means depth 0, given the `delta` of the nodes passed.
    while node < size:
        want -= delta[node]
        node *= 2
        if min_depth[node] != want:
            node += 1
    min_depth[node] = FREED
    _update_ancestors(min_depth, delta, node)
    return node - size


def _find_min_depth(min_depth: Work, delta: Work, size: int, begin: int, end: int) -> int:
    """Return the minimum depth of the segments [begin, end)."""
    least = FREED
    for leaf in range(begin + size, end + size):
        # The true depth of a leaf includes the updates stored in its ancestors.
        depth, node = min_depth[leaf], leaf >> 1
        while node > 0:
            depth += delta[node]
            node >>= 1
        least = min(least, depth)
    return least


def _are_peeks_free(
    row: int, inside: Ints, leaving: Ints, segment: Ints, head: Ints, next_peek: Ints, look_from: Ints, look_to: Ints,
    met: MutableSequence[bool], min_depth: Work, delta: Work, size: int,
) -> bool:  # fmt: skip
    """Return whether each peek of a value has a moment that no other value covers."""
    look = head[row]
    while look >= 0:
        if not met[look]:
            if inside[row] >= leaving[row]:
                return False
            # Within the value's own critical interval, a depth of 1 is the value itself.
            begin, end = max(look_from[look], segment[inside[row]]), min(look_to[look], segment[leaving[row]])
            if _find_min_depth(min_depth, delta, size, begin, end) > 1:
                return False
            met[look] = True
        look = next_peek[look]
    return True


def _sort_windows(begins: Ints, window_count: int, count: int) -> tuple[list[int], list[int]]:
    """Counting-sort the windows by start. Return (the sorted windows, segment -> how many windows start there or earlier)."""
    started_by = [0] * (count + 1)
    for window in range(window_count):
        started_by[begins[window]] += 1
    for at in range(1, count + 1):
        started_by[at] += started_by[at - 1]
    # Placing the windows moves each count back to the start of its bucket. The last loop restores the counts.
    order = [0] * window_count
    for window in range(window_count - 1, -1, -1):
        begin = begins[window]
        started_by[begin] -= 1
        order[started_by[begin]] = window
    for window in range(window_count):
        started_by[begins[window]] += 1
    return order, started_by


def _build_window_tree(ends: Ints, order: Ints, window_count: int) -> list[int]:
    """Build the tree of windows: the leaves are their ends in order of start, and each node has the maximum below it."""
    size = 1
    while size < window_count:
        size *= 2
    max_end = [-1] * (2 * size)
    for at in range(window_count):
        max_end[size + at] = ends[order[at]]
    for node in range(size - 1, 0, -1):
        max_end[node] = max(max_end[2 * node], max_end[2 * node + 1])
    return max_end


def _pop_window(max_end: Work, started: int, segment: int) -> int:
    """Remove and return the first window that contains the segment, or -1. Only the first `started` windows start early enough."""
    if max_end[1] <= segment or started == 0:
        return -1
    # Descend to the leftmost window that ends after the segment. If that one starts too late, so do all the others that
    # end after it.
    size, node = len(max_end) // 2, 1
    while node < size:
        node *= 2
        if max_end[node] <= segment:
            node += 1
    window = node - size
    if window >= started:
        return -1
    max_end[node] = -1
    node >>= 1
    while node > 0:
        max_end[node] = max(max_end[2 * node], max_end[2 * node + 1])
        node >>= 1
    return window
