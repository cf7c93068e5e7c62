"""Follows one node's calls, and knows for each what came before it and what was not synced.

A sweep learns its points from these steps, and recognises a point by them when the node is held, so both see the same.
"""

from __future__ import annotations

import os
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from splitbrain.harness.core.protocols.points import SYNC_CALLS, Call, CallPattern
from splitbrain.harness.store.crashes import BLOCK, Aim
from splitbrain.harness.sweeps.crashes.names import Names

Sides = tuple[CallPattern | None, CallPattern | None]  # the calls before and behind a gap
NAME_CALLS = ("create", "mkdir", "link", "symlink", "rename", "unlink")
EMPTYING_CALLS = ("open", "unlink", "create")


class Step(NamedTuple):
    """The gap between two calls of a process. One of them may be missing.

    nth            how often these calls have followed each other in this operation; 0 if the first belongs to an earlier one
    kind           that of the operation with the first call, or ""
    unsynced       the globs of the files that have unsynced writes
    has_new_names  whether a directory has changed since the last sync of one
    """

    after: Call | None
    before: Call | None
    sides: Sides
    nth: int
    kind: str
    unsynced: frozenset[str]
    has_new_names: bool

    @property
    def time(self) -> int:
        """When a node would be held there."""
        call = self.before or self.after
        return call.time if call is not None else 0

    def fits(self, aim: Aim, midway: bool = False) -> bool:
        """Return whether this is an occurrence that a crash aims at. `midway`: the write at the point is the one behind the gap."""
        write = self.before if midway else self.after
        if aim.span and (write is None or write.size < 1 or write.offset // aim.span == (write.offset + write.size - 1) // aim.span):
            return False
        if aim.edge and (write is None or write.size <= abs(aim.edge) or (write.offset + aim.edge % write.size) % BLOCK):
            return False
        if aim.write and not getattr(self.before, aim.write, False):
            return False
        return aim.nth in (None, self.nth) and aim.kind in ("", self.kind) and self.unsynced.issuperset(aim.unsynced)


class Trail:
    """The state after the calls so far. `beginnings` are the times at which operations and other activities began, and `kinds` theirs."""

    def __init__(self, names: Names, beginnings: Sequence[int], kinds: Sequence[str] = ()) -> None:
        self._names = names
        self._beginnings = beginnings
        self._kinds = kinds
        self._start = 0
        self._has_new_names = False
        self._writes: dict[str, list[Call]] = {}  # path -> its unsynced writes
        self._unsynced: frozenset[str] | None = None  # their globs, once they were asked for
        self._last: dict[int, Call] = {}  # by process
        self._counts: Counter[tuple[int, int, Sides]] = Counter()  # by process and operation

    def add(self, call: Call) -> Step:
        """Take the next call into account, and return the gap before it."""
        if call.start != self._start:  # the node was started again
            self._start = call.start
            self._last = {}
            self._forget_unsynced()
        last = self._last.get(call.pid)
        operation = bisect_right(self._beginnings, call.time)
        sides = (self._generalize(last), self._generalize(call))
        nth = 0
        if last is not None and bisect_right(self._beginnings, last.time) == operation:
            self._counts[call.pid, operation, sides] += 1
            nth = self._counts[call.pid, operation, sides]
        step = Step(last, call, sides, nth, self._find_kind(last or call), self._list_unsynced(), self._has_new_names)
        self._last[call.pid] = call
        self._apply(call)
        return step

    def look_behind(self, call: Call) -> Step:
        """Return the gap right after the call that was added last."""
        return Step(call, None, (self._generalize(call), None), 0, self._find_kind(call), self._list_unsynced(), self._has_new_names)

    def is_unsynced(self, path: str) -> bool:
        """Return whether a file has unsynced writes."""
        return path in self._writes

    def list_writes(self) -> list[tuple[str, Call]]:
        """Return the unsynced writes, oldest first, each with the present path of its file."""
        return sorted(((path, call) for path, calls in self._writes.items() for call in calls), key=lambda each: each[1].time)

    def _find_kind(self, call: Call) -> str:
        begun = bisect_right(self._beginnings, call.time)
        return self._kinds[begun - 1] if 0 < begun <= len(self._kinds) else ""

    def _generalize(self, call: Call | None) -> CallPattern | None:
        return None if call is None else CallPattern(call.call, self._names.generalize(call.path), self._names.generalize(call.to))

    def _list_unsynced(self) -> frozenset[str]:
        if self._unsynced is None:
            self._unsynced = frozenset(map(self._names.generalize, self._writes))
        return self._unsynced

    def _apply(self, call: Call) -> None:
        """Update what is unsynced after a call."""
        if call.call in NAME_CALLS:
            self._has_new_names = True
        if call.call == "write":
            self._note_write(call)
        elif call.call == "syncfs":
            self._forget_unsynced()
        elif call.call in SYNC_CALLS and call.path.endswith("/"):
            self._has_new_names = False
        elif call.call == "rename":
            self._note_rename(call)
        elif call.call == "link" and call.path in self._writes:
            self._writes[call.to] = self._writes.pop(call.path)  # the first name is usually removed next
            self._unsynced = None
        elif call.call in (*SYNC_CALLS, *EMPTYING_CALLS) and call.path in self._writes:
            del self._writes[call.path]
            self._unsynced = None

    def _note_write(self, write: Call) -> None:
        # A write with O_SYNC or O_DIRECT does not wait in the page cache.
        if write.mode:
            return
        self._writes.setdefault(write.path, []).append(write)
        # Most writes go to a file that is unsynced already, and leave the globs as they are.
        if self._unsynced is not None and self._names.generalize(write.path) not in self._unsynced:
            self._unsynced = None

    def _note_rename(self, rename: Call) -> None:
        """Move the unsynced writes of a file, or of all files in a folder, to their new paths. Those of a replaced file are gone."""
        moved = [rename.path]
        if rename.path.endswith("/"):
            moved = [path for path in self._writes if path.startswith(rename.path)]
        self._writes.pop(rename.to, None)
        self._writes |= {rename.to + path.removeprefix(rename.path): self._writes.pop(path) for path in moved if path in self._writes}
        self._unsynced = None

    def _forget_unsynced(self) -> None:
        self._writes = {}
        self._unsynced = None
        self._has_new_names = False


def follow_calls(calls: Iterable[Call], names: Names) -> Trail:
    """Return the state after these calls."""
    trail = Trail(names, ())
    for call in calls:
        trail.add(call)
    return trail


def are_related(first: Call, second: Call) -> bool:
    """Return whether two calls are steps of one task. Goroutines and thread pools move a task between threads, but not between folders."""
    return first.thread == second.thread or os.path.dirname(first.path) == os.path.dirname(second.path)
