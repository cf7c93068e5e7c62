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
    called: Ints, inside: Ints, leaving: Ints, gone: Ints, segment: Ints, count: int, head: Ints, after: Ints, look_from: Ints,
    look_to: Ints, begins: Work, ends: Work, owners: Work, low: Work, add: Work, met: MutableSequence[bool], need: Work, todo: Work,
    out: MutableSequence[bool],
) -> int:  # fmt: skip
    """Peel off all values that can be, and return how many remain. The module's docstring describes the arrays."""
    rows = len(called)
    never = len(segment) - 1
    windows = 0
    # List the windows. The push and the pop lie outside the value's own critical interval, so each needs a segment of
    # depth 0.
    for row in range(rows):
        begins[windows], ends[windows], owners[windows] = segment[called[row]], segment[inside[row] - 1] + 1, row
        windows, need[row] = windows + 1, 1
        if leaving[row] < never:
            begins[windows], ends[windows], owners[windows] = segment[leaving[row]], segment[gone[row] - 1] + 1, row
            windows, need[row] = windows + 1, 2
        look = head[row]
        while look >= 0:  # the parts of a peek outside its own value's critical interval are ordinary windows
            enter, leave = look_to[look], look_to[look]
            if inside[row] < leaving[row]:
                enter, leave = min(enter, segment[inside[row]]), max(look_from[look], segment[leaving[row]])
            if look_from[look] < enter:
                begins[windows], ends[windows], owners[windows] = look_from[look], enter, rows + look
                windows += 1
            if leave < look_to[look]:
                begins[windows], ends[windows], owners[windows] = leave, look_to[look], rows + look
                windows += 1
            look = after[look]
    # `size` is the number of leaves of the depth tree: segment s is node size + s.
    size = len(low) // 2
    _build_depth_tree(inside, leaving, segment, count, low, add, size)
    order, until = _sort_windows(begins, windows, count)
    latest = _build_window_tree(ends, order, windows)
    filled = 0  # the length of `todo`
    left = rows
    while True:
        # Each newly uncovered segment gives a moment to every window that contains it.
        while low[1] == 0:
            freed = _pop_uncovered(low, add, size)
            while True:
                window = _pop_window(latest, until[freed], freed)
                if window < 0:
                    break
                owner = owners[order[window]]
                # `_pop_window` returns each window once, so a push or pop is never counted twice.
                if owner >= rows:
                    met[owner - rows] = True
                else:
                    need[owner] -= 1
                    if need[owner] == 0:
                        todo[filled] = owner
                        filled += 1
        # Peel off the waiting values whose peeks all have a moment. That lowers the depths for the next round.
        kept, before = 0, left
        for at in range(filled):
            row = todo[at]
            if _are_peeks_free(row, inside, leaving, segment, head, after, look_from, look_to, met, low, add, size):
                out[row] = True
                left -= 1
                if inside[row] < leaving[row]:
                    _decrement_range(low, add, size, segment[inside[row]], segment[leaving[row]])
            else:
                todo[kept] = row
                kept += 1
        filled = kept
        # Nothing was peeled off, so no depth changed, and nothing more can be.
        if left == before:
            return left


def _build_depth_tree(inside: Ints, leaving: Ints, segment: Ints, count: int, low: Work, add: Work, size: int) -> None:
    """Build the tree of depths."""
    # Store the changes of depth in the leaves, sum them from left to right, and then compute the minima bottom-up.
    for row in range(len(inside)):
        if inside[row] < leaving[row]:
            low[size + segment[inside[row]]] += 1
            if segment[leaving[row]] < size:
                low[size + segment[leaving[row]]] -= 1
    depth = 0
    for at in range(size):
        depth += low[size + at]
        low[size + at] = depth if at < count - 1 else FREED  # the last segment is "never"
    for node in range(size - 1, 0, -1):
        low[node] = min(low[2 * node], low[2 * node + 1])
        add[node] = 0


def _decrement_range(low: Work, add: Work, size: int, begin: int, end: int) -> None:
    """Decrease the depth of the segments [begin, end) by one."""
    a, b = begin + size, end + size
    first, last = a, b - 1
    # Climb from both ends of the range. A right child at the left end, or a left child at the right end, lies wholly
    # inside the range while its parent does not, so it takes the update.
    while a < b:
        if a & 1:
            low[a] -= 1
            add[a] -= 1
            a += 1
        if b & 1:
            b -= 1
            low[b] -= 1
            add[b] -= 1
        a >>= 1
        b >>= 1
    # Every node with a changed child is an ancestor of the first or the last leaf.
    _update_ancestors(low, add, first)
    _update_ancestors(low, add, last)


def _update_ancestors(low: Work, add: Work, node: int) -> None:
    """Recompute the minimum in each ancestor of a node."""
    node >>= 1
    while node > 0:
        low[node] = min(low[2 * node], low[2 * node + 1]) + add[node]
        node >>= 1


def _pop_uncovered(low: Work, add: Work, size: int) -> int:
    """Return a segment of depth 0, which must exist, and mark it as handled."""
    node, want = 1, 0
    # Descend to a leaf of depth 0. `want` is the value of `min_depth` that means depth 0, given the `delta` of the nodes passed.
    while node < size:
        want -= add[node]
        node *= 2
        if low[node] != want:
            node += 1
    low[node] = FREED
    _update_ancestors(low, add, node)
    return node - size


def _find_min_depth(low: Work, add: Work, size: int, begin: int, end: int) -> int:
    """Return the minimum depth of the segments [begin, end)."""
    least = FREED
    for leaf in range(begin + size, end + size):
        # The true depth of a leaf includes the updates stored in its ancestors.
        depth, node = low[leaf], leaf >> 1
        while node > 0:
            depth += add[node]
            node >>= 1
        least = min(least, depth)
    return least


def _are_peeks_free(
    row: int, inside: Ints, leaving: Ints, segment: Ints, head: Ints, after: Ints, look_from: Ints, look_to: Ints,
    met: MutableSequence[bool], low: Work, add: Work, size: int,
) -> bool:  # fmt: skip
    """Return whether each peek of a value has a moment that no other value covers."""
    look = head[row]
    while look >= 0:
        if not met[look]:
            if inside[row] >= leaving[row]:
                return False
            # Within the value's own critical interval, a depth of 1 is the value itself.
            begin, end = max(look_from[look], segment[inside[row]]), min(look_to[look], segment[leaving[row]])
            if _find_min_depth(low, add, size, begin, end) > 1:
                return False
            met[look] = True
        look = after[look]
    return True


def _sort_windows(begins: Ints, windows: int, count: int) -> tuple[list[int], list[int]]:
    """Counting-sort the windows by start. Return (the sorted windows, segment -> how many windows start there or earlier)."""
    until = [0] * (count + 1)
    for window in range(windows):
        until[begins[window]] += 1
    for at in range(1, count + 1):
        until[at] += until[at - 1]
    # Placing the windows moves each count back to the start of its bucket. The last loop restores the counts.
    order = [0] * windows
    for window in range(windows - 1, -1, -1):
        begin = begins[window]
        until[begin] -= 1
        order[until[begin]] = window
    for window in range(windows):
        until[begins[window]] += 1
    return order, until


def _build_window_tree(ends: Ints, order: Ints, windows: int) -> list[int]:
    """Build the tree of windows: the leaves are their ends in order of start, and each node has the maximum below it."""
    size = 1
    while size < windows:
        size *= 2
    latest = [-1] * (2 * size)
    for at in range(windows):
        latest[size + at] = ends[order[at]]
    for node in range(size - 1, 0, -1):
        latest[node] = max(latest[2 * node], latest[2 * node + 1])
    return latest


def _pop_window(latest: Work, before: int, segment: int) -> int:
    """Remove and return the first window that contains the segment, or -1. Only the first `started` windows start early enough."""
    if latest[1] <= segment or before == 0:
        return -1
    # Descend to the leftmost window that ends after the segment. If that one starts too late, so do all the others that
    # end after it.
    size, node = len(latest) // 2, 1
    while node < size:
        node *= 2
        if latest[node] <= segment:
            node += 1
    window = node - size
    if window >= before:
        return -1
    latest[node] = -1
    node >>= 1
    while node > 0:
        latest[node] = max(latest[2 * node], latest[2 * node + 1])
        node >>= 1
    return window
