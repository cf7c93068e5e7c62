"""Shrinks a violation to a small *window*: a few operations that still have no linearization, and the states possible before them.

Nobody can check a violation among 10,000 operations by hand, but five are easy. Only operations whose absence cannot cause a violation are
dropped:

- those invoked after the last return in the window;
- read-only ones;
- all operations on some parts of the object (`Model.part`);
- those that had returned before some moment, provided that the search starts from every configuration that was possible then.

verifier.py verifies every window.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import NamedTuple

from splitbrain.checkers.budget import Budget, OutOfBudget
from splitbrain.checkers.linearizable.operations import AFTER_WINDOW
from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import ANY_PART, Model
from splitbrain.checkers.objects.operations import Operation
from splitbrain.checkers.objects.search import Start, Stuck, find_starts, search_model
from splitbrain.harness.core.util.minimize import minimize

MAX_SEARCHES = 300
MAX_CONFIGS = 60_000  # for all searches together
CONFIGS_PER_OP = 20  # for one search
MAX_START_CANDIDATES = 200  # the window may begin after one of this many last returns
MAX_STARTS = 8  # more would not help a reader
MAX_OPS_FROM_START = 2_000  # MAX_CONFIGS does not suffice to shrink more, so they are first cut at the search's checkpoint
OPS_PER_TRY = 1_000  # selecting this many ops that then are too many to search counts as one of MAX_SEARCHES
SMALL_WINDOW_OPS = 4  # a window of up to this many ops is not shrunk further


class Window(NamedTuple):
    """Operations that have no order from any of the starts.

    starts  the configurations possible at position `begin` (-1 for the start of the history); all operations return later
    parts   the `repr` of each part of the object that is in the window, or None for all
    """

    operations: list[Operation]
    starts: list[Start]
    begin: int
    parts: list[str] | None
    stuck: Stuck


def shrink_window(operations: Sequence[Operation], stuck: Stuck, model: Model, *, has_all_parts: bool = True) -> Window:
    """Return a small window of one object's operations. `stuck` is where the search of all of them got stuck.

    Unless `has_all_parts`, they are only those on some parts of the object. The cost is bounded by MAX_CONFIGS.
    """
    end = stuck.op.ret
    # Cut the history at the failing return. Ops that are pending then count as crashed.
    prefix = [op if op.ret <= end else op._replace(ret=AFTER_WINDOW) for op in operations if op.call < end]
    shrinker = _Shrinker(prefix, stuck, model)
    if not has_all_parts:
        shrinker.note_parts()
    if len(shrinker.kept) > SMALL_WINDOW_OPS:
        shrinker.leave_out_parts()
        # The checkpoint's states have all the parts that were searched.
        if len(shrinker.kept) == len(prefix) > MAX_OPS_FROM_START:
            shrinker.begin_at_checkpoint()
        shrinker.leave_out_reads()
    if len(shrinker.kept) > SMALL_WINDOW_OPS:
        shrinker.begin_later()
        shrinker.leave_out_reads()
    return Window(shrinker.kept, shrinker.starts, shrinker.begin, shrinker.parts, shrinker.find_stuck())


class _Shrinker:
    """Shrinks a window step by step. Invariant: the operations in `kept` have no order from any of the `starts`.

    `is_read` and `part` are indexed by an operation's call. `effort` and `tries` are the configurations and searches that are left.
    """

    def __init__(self, operations: list[Operation], stuck: Stuck, model: Model) -> None:
        self.kept, self.stuck, self.model = operations, stuck, model
        self.starts, self.begin = [Start(model.initial)], -1
        self.parts: list[str] | None = None
        self.effort, self.tries = Budget(MAX_CONFIGS), MAX_SEARCHES
        machine = MemoizedModel(model)
        acts = {op.call: machine.intern_act(op) for op in operations}
        self.is_read = {call: machine.is_read[act] for call, act in acts.items()}
        self.part = {call: model.part(machine.views[act]) for call, act in acts.items()}

    def fails(self, operations: Sequence[Operation], starts: Sequence[Start], begin: int, configs_per_op: int = CONFIGS_PER_OP) -> bool:
        """Return True if the operations certainly have no order."""
        cost = configs_per_op * len(operations) + 500
        if not self.tries:
            return False
        if self.effort.left < len(operations):
            self.tries = max(0, self.tries - 1 - len(operations) // OPS_PER_TRY)
            return False
        self.tries -= 1
        budget = Budget(min(cost, self.effort.left))
        budget_before = budget.left
        try:
            return search_model(operations, self.model, budget, starts, begin) is not None
        except OutOfBudget:
            return False
        finally:
            self.effort.left -= budget_before - max(budget.left, 0) + len(operations) // 8

    def leave_out_parts(self) -> None:
        """Try to drop all operations on other parts of the object. This is sound only if no kept operation concerns all of it."""
        if any(self.part[op.call] is None and not self.is_read[op.call] for op in self.kept):
            return
        size_before = len(self.kept)
        # Only reads concern the whole object here. They must all go first, because they could miss a dropped part.
        if any(self.part[op.call] is None for op in self.kept):
            without = [op for op in self.kept if self.part[op.call] is not None]
            if self.part[self.stuck.op.call] is None or not self.fails(without, self.starts, self.begin):
                return
            self.kept = without
        stuck_part = self.part[self.stuck.op.call]
        other_parts = [
            part for part in dict.fromkeys(self.part[op.call] for op in self.kept) if part is not ANY_PART and part != stuck_part
        ]
        self._leave_out(other_parts, lambda op: self.part[op.call])
        if len(self.kept) < size_before:
            self.note_parts()

    def note_parts(self) -> None:
        """Record that the window has only the parts that the kept operations concern."""
        self.parts = list(dict.fromkeys(repr(self.part[op.call]) for op in self.kept if self.part[op.call] is not ANY_PART))

    def leave_out_reads(self) -> None:
        """Try to drop the read-only operations, except the one at which the search got stuck."""
        droppable = [op.call for op in self.kept if self.is_read[op.call] and op.call != self.stuck.op.call]
        self._leave_out(droppable, lambda op: op.call)

    def _leave_out(self, items: Sequence[Hashable], get_item: Callable[[Operation], Hashable]) -> None:
        """Drop items while the violation remains. `get_item` returns the item that an operation belongs to."""

        def fails_with(kept_items: Sequence[Hashable]) -> bool:
            dropped = set(items).difference(kept_items)
            candidate = [op for op in self.kept if get_item(op) not in dropped]
            if has_failed := self.fails(candidate, self.starts, self.begin):
                self.kept = candidate
            return has_failed

        minimize(items, fails_with, lambda: self.tries > 0)

    def begin_at_checkpoint(self) -> None:
        """Try to start the window at the position that the search has noted shortly before it got stuck."""
        if self.stuck.checkpoint is not None:
            self.effort, self.tries = Budget(MAX_CONFIGS), MAX_SEARCHES  # what was spent on all operations has gained nothing
            self._begin_at(*self.stuck.checkpoint, configs_per_op=MAX_CONFIGS)

    def begin_later(self) -> None:
        """Try to start the window at a later return, after which few configurations were possible."""
        budget = Budget(min(CONFIGS_PER_OP * len(self.kept) + 500, self.effort.left))
        try:
            snapshots = find_starts(self.kept, self.model, budget, self.starts, self.begin, self.stuck.op.call, MAX_START_CANDIDATES)
        except OutOfBudget:
            return
        # Try the latest returns one by one, then go back in growing steps.
        returns_back = 1
        while returns_back <= len(snapshots):
            now, starts = snapshots[-returns_back]
            returns_back += 1 + returns_back // 3
            if len(starts) <= MAX_STARTS and self._begin_at(now, starts):
                return

    def _begin_at(self, now: int, starts: list[Start], configs_per_op: int = CONFIGS_PER_OP) -> bool:
        """Drop the operations that had returned by `now`, if the others have no order from these starts. Return whether they were."""
        after = [op for op in self.kept if op.ret > now]
        if is_shorter := len(after) < len(self.kept) and self.fails(after, starts, now, configs_per_op):
            self.kept, self.starts, self.begin = after, starts, now
        return is_shorter

    def find_stuck(self) -> Stuck:
        """Return where the window gets stuck, with exact states if they are cheap to compute."""
        for exact in (True, False):
            try:
                stuck = search_model(self.kept, self.model, MAX_CONFIGS, self.starts, self.begin, exact=exact)
            except OutOfBudget:
                continue
            assert stuck is not None, "the window of a history that has no linearization has none"
            return stuck
        return self.stuck
