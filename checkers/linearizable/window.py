"""Shrinks a violation to a small *window*: a few operations that still have no linearization, so that a person can check them by hand.

Nobody can check a violation in 10,000 operations, but five are easy. An operation is dropped only if its absence cannot cause a violation.
verifier.py lists those cases, and verifies every window.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.linearizable.operations import AFTER_WINDOW, APPEND, CAS, FAILED_CAS, HELD, READ, WRITE, Operation
from splitbrain.checkers.linearizable.prepared import Stuck
from splitbrain.checkers.linearizable.search import search
from splitbrain.harness.core.util.minimize import minimize

MAX_SEARCHES = 400  # maximum number of searches
MAX_ANCHORS = 24  # number of reads tried as the start of the window
MAX_CONFIGS = 40_000  # total budget of configurations
SMALL_WINDOW_OPS = 6  # a window of up to this many ops skips the coarse steps


def shrink_window(operations: Sequence[Operation], stuck: Stuck, initial: object) -> list[Operation]:
    """Return a few of a key's operations that have no linearization. `stuck` is where the search of all of them got stuck.

    The cost is bounded by MAX_CONFIGS.
    """
    end = stuck.op.ret
    # Cut the history at the failing return. Ops that are pending then count as crashed, so pending reads are dropped.
    window = [op if op.ret <= end else op._replace(ret=AFTER_WINDOW) for op in operations if op.call < end]
    window = [op for op in window if op.f not in (READ, FAILED_CAS) or not op.crashed]
    searcher = _BudgetedSearch(initial)
    # Two rounds, each with coarse steps first and then single ops. Each step keeps its result only if the violation remains.
    for try_anchor in (True, False):
        if len(window) > SMALL_WINDOW_OPS:
            window = _restrict_values(window, stuck, searcher)
            window = _start_at_anchor(window, stuck.op, searcher) or window if try_anchor else window
        window = _drop_ops(window, stuck.op, searcher)
    return _drop_ops(_relax_cas(window, stuck.op, searcher), stuck.op, searcher)


class _BudgetedSearch:
    """Runs searches on candidate windows within one shared budget: `left` configurations, in at most `tries` more searches."""

    def __init__(self, initial: object) -> None:
        self.initial, self.left, self.tries = initial, MAX_CONFIGS, MAX_SEARCHES

    def has_budget(self) -> bool:
        return self.left > 0 and self.tries > 0

    def fails(self, window: Sequence[Operation]) -> bool:
        """Return True if the window certainly has no linearization."""
        cost = len(window) + 1
        if self.left < cost or not self.tries:
            return False
        self.tries -= 1
        self.left -= cost
        try:
            return search(window, self.initial, min(self.left, 10 * cost + 2000)) is not None
        except OutOfBudget:
            self.left -= min(self.left, 10 * cost + 2000)
            return False


def _restrict_values(window: list[Operation], stuck: Stuck, searcher: _BudgetedSearch) -> list[Operation]:
    """Try to keep only the writes and the operations that need one of a few values. A cas from another value is relaxed to a write."""
    relevant: list[object] = [stuck.op.a, *stuck.states, *(op.a for op in stuck.pending if op.f in (READ, CAS))]
    values = list(dict.fromkeys(relevant))
    # Try the stuck op's value alone, then two values, then all that were involved when the search got stuck.
    for count in sorted({1, 2, len(values)}):
        chosen_values = set(values[:count])
        candidate = [
            _as_write(op) if op.f == CAS and op.a not in chosen_values else op
            for op in window
            if op.f not in (READ, FAILED_CAS) or op.a in chosen_values
        ]
        # A crashed write whose value no remaining op needs can go too, unless a failed cas or an append could observe it.
        needed = {op.a for op in candidate if op.f in (READ, CAS)}
        keep_all_changes = any(op.f in (FAILED_CAS, APPEND) for op in candidate)
        candidate = [op for op in candidate if keep_all_changes or not op.crashed or op.f in (READ, HELD) or op.written in needed]
        if candidate != window and searcher.fails(candidate):
            return candidate
    return window


def _relax_cas(window: list[Operation], stuck_op: Operation, searcher: _BudgetedSearch) -> list[Operation]:
    """Relax each cas to a write where the violation remains, so that the writes that it needed can be dropped."""
    for i, op in enumerate(window):
        if op.f == CAS and op.index != stuck_op.index:
            candidate = [*window[:i], _as_write(op), *window[i + 1 :]]
            if searcher.fails(candidate):
                window = candidate
    return window


def _as_write(op: Operation) -> Operation:
    return op._replace(f=WRITE, a=op.b, b=None)


def _start_at_anchor(window: list[Operation], stuck: Operation, searcher: _BudgetedSearch) -> list[Operation] | None:
    """Try to start the window at a late read, the anchor. Return None if no anchor works.

    At some moment during that read the register held the value that it returned, so earlier operations do not matter.
    """
    reads = sorted((op for op in window if op.f == READ and op.ret < stuck.call), key=lambda op: -op.call)
    reads_back = 0
    for _ in range(MAX_ANCHORS):
        if reads_back >= len(reads):
            return None
        anchor = reads[reads_back]
        # Drop what returned before the anchor began, and the reads that may have come before it. Overlapping writes stay.
        candidate = [op for op in window if op.ret > anchor.call and (op.f not in (READ, FAILED_CAS) or op.call > anchor.ret)]
        # Try the latest reads one by one, then go back in growing steps.
        reads_back += 1 + reads_back // 3
        if any(op.f == CAS and op.call < anchor.ret for op in candidate):
            continue  # the cas may be before or after the anchor, so it can be neither kept nor dropped
        candidate = sorted([*candidate, anchor._replace(f=HELD)], key=lambda op: op.call)
        if searcher.fails(candidate):
            return candidate
    return None


def is_removable(op: Operation, rest: Sequence[Operation]) -> bool:
    """Return whether none of the remaining operations could have observed this one's effect."""
    if op.f in (READ, FAILED_CAS):
        return True
    if op.f == HELD or any(other.f == FAILED_CAS for other in rest):
        return False
    if op.f == APPEND or any(other.f == APPEND for other in rest):
        return not any(other.f == CAS or (other.f == READ and _may_produce(op, other.a)) for other in rest)
    return not any(other.f in (READ, CAS) and other.a == op.written for other in rest)


def _may_produce(op: Operation, text: object) -> bool:
    """Return whether a string may result from the operation: it contains the appended text, or begins with the written one."""
    if not isinstance(text, str) or not isinstance(op.written, str):
        return True
    return op.written in text if op.f == APPEND else text.startswith(op.written)


def _drop_ops(window: list[Operation], stuck_op: Operation, searcher: _BudgetedSearch) -> list[Operation]:
    """Drop operations while the violation remains. `stuck_op`, where the search got stuck, always stays."""
    by_index = {op.index: op for op in window}

    def select(indices: list[int]) -> list[Operation]:
        return [by_index[index] for index in indices]

    def list_droppable(indices: list[int]) -> list[int]:
        kept = select(indices)
        return [op.index for i, op in enumerate(kept) if op.index != stuck_op.index and is_removable(op, kept[:i] + kept[i + 1 :])]

    return select(minimize(by_index, lambda indices: searcher.fails(select(indices)), searcher.has_budget, list_droppable))
