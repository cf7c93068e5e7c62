"""Finds the distinct crash points in a node's recorded calls, and the faults that apply to each.

A point is the gap between two calls that follow each other in one process. There is one case per gap and fault, at the gap's end, when
any calls that are not traced have had their effect too. Files with the same glob (`names.py`) count as one, so a thousand appends give
two points: (write, fsync) and (fsync, write).

Unrelated threads interleave by chance. Their calls make no pair, and get a point with one side only if they are in no pair at all.

Which faults apply depends on what is not synced yet. Nothing can be torn after an fsync, for example.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from splitbrain.harness.core.protocols.points import SYNC_CALLS, Call, CallPattern
from splitbrain.harness.run.crashes.names import generalize_path

Sides = tuple[CallPattern | None, CallPattern | None]  # the calls before and behind a gap
FOLDER_CALLS = ("rename", "unlink", "truncate")
MIN_SHARE = 0.2  # a pair of calls of two threads is chance if it has less than this share of the occurrences of both


@dataclass
class Gap:
    """A point and its occurrences.

    times        when it occurred, on the monotonic clock in ns
    has_unsynced whether some written data was not synced at one of these times
    is_chance    whether it seems to be an accident of scheduling
    """

    after: CallPattern | None
    before: CallPattern | None
    times: list[int] = field(default_factory=list)
    has_unsynced: bool = False
    is_chance: bool = False

    def list_faults(self) -> Iterator[str]:
        """Yield the faults that can leave a state here which they leave at no neighbouring point."""
        last, following = self.after.call if self.after else "", self.before.call if self.before else ""
        if last not in SYNC_CALLS or following:  # the gap may hide an open that creates or empties a file
            yield "kill"
        yield "lost"
        if self.has_unsynced and last in FOLDER_CALLS:
            yield "metadata"
        # What a program wrote through mmap is not seen, but its sync is.
        is_mapped = following == "msync" or (following in SYNC_CALLS and self.after in (None, self.before))
        if last == "write" or is_mapped:
            yield from ("torn", "reordered")
        if following == "write" or following in SYNC_CALLS:
            yield "enospc" if following == "write" else "eio"

    def measure_wait(self, invoked_at: Sequence[int]) -> tuple[int, int, float]:
        """Return how many operations came before its first occurrence, and the most operations and seconds between two."""
        times = [*invoked_at[:1], *self.times]
        counts = [bisect_left(invoked_at, time) for time in times]
        most_ops = max((late - early for early, late in pairwise(counts)), default=0)
        most_ns = max((late - early for early, late in pairwise(times)), default=0)
        return bisect_left(invoked_at, self.times[0]), most_ops, most_ns / 1e9


class PointLearner:
    """Remembers the points of a sweep, so that each is reported once."""

    def __init__(self, run_id: str) -> None:
        self._run_id = run_id
        self._known: set[Sides] = set()
        self._by_chance: set[Sides] = set()  # their cases are optional, so they are learned again if they turn out to be regular

    def learn(self, calls: Sequence[Call], again: bool = False, remember: bool = True) -> list[Gap]:
        """Return the new points in a sequence of calls, in the order of their first occurrence. With `again`, known ones count as new.

        Without `remember`, they can be learned again later: a crash during the first start has no data to lose, but one in a recovery has.
        """
        gaps, known = self._find_gaps(calls), set() if again else self._known
        pairs = [*(sides for sides, gap in gaps.items() if not gap.is_chance), *self._known]
        new = [gap for sides, gap in gaps.items() if sides not in known and not _is_covered(sides, pairs)]
        new = [gap for gap in new if again or not gap.is_chance or (gap.after, gap.before) not in self._by_chance]
        for gap in new if remember else ():
            (self._by_chance if gap.is_chance else self._known).add((gap.after, gap.before))
        return new

    def _find_gaps(self, calls: Sequence[Call]) -> dict[Sides, Gap]:
        gaps: dict[Sides, Gap] = {}
        unsynced: set[str] = set()
        last_of: dict[tuple[int, int], tuple[Call, bool, bool]] = {}  # process -> its last call, whether that had an effect, unsynced data
        ordered: set[Sides] = set()  # pairs of a process that has only one thread with calls
        threads = Counter(process for process, _ in {((call.start, call.pid), call.thread) for call in calls})

        def add(after: Call | None, before: Call | None, has_unsynced: bool) -> Sides:
            sides = self._generalize(after), self._generalize(before)
            gap = gaps.setdefault(sides, Gap(*sides))
            gap.times += [call.time for call in (before or after,) if call is not None]
            gap.has_unsynced |= has_unsynced
            return sides

        for call in calls:
            process = call.start, call.pid
            last, had_effect, was_unsynced = last_of.get(process, (None, True, False))
            is_idle_sync = call.call in SYNC_CALLS and call.path not in unsynced
            if last is None or not _are_related(last, call):
                add(None, call, bool(unsynced))
                if last is not None and had_effect:
                    add(last, None, was_unsynced)
            elif had_effect or not is_idle_sync or last.path == call.path:  # some systems sync each of their files at the start
                sides = add(last, call, bool(unsynced))
                ordered.update([sides] if threads[process] == 1 else [])
            _track_unsynced(call, unsynced)
            last_of[process] = call, not is_idle_sync, bool(unsynced)
        for last, had_effect, was_unsynced in last_of.values():
            if had_effect:
                add(last, None, was_unsynced)
        counts = Counter(map(self._generalize, calls))
        for sides, gap in gaps.items():
            gap.is_chance = all(sides) and sides not in ordered and len(gap.times) < MIN_SHARE * min(counts[side] for side in sides)
        return gaps

    def _generalize(self, call: Call | None) -> CallPattern | None:
        if call is None:
            return None
        return CallPattern(call.call, generalize_path(call.path, self._run_id), generalize_path(call.to, self._run_id))


def _are_related(first: Call, second: Call) -> bool:
    """Return whether two calls are steps of one task. Goroutines and thread pools move a task between threads, but not between folders."""
    return first.thread == second.thread or os.path.dirname(first.path) == os.path.dirname(second.path)


def _is_covered(sides: Sides, pairs: Collection[Sides]) -> bool:
    """Return whether a point has one side only, and another point has that side and a second one."""
    after, before = sides
    return not all(sides) and any(all(pair) and (pair[0] == after or pair[1] == before) for pair in pairs)


def _track_unsynced(call: Call, unsynced: set[str]) -> None:
    """Update the set of files that have data which is not synced."""
    if call.call == "write":
        unsynced.add(call.path)
    elif call.call == "rename":
        had_data = call.path in unsynced
        unsynced -= {call.path, call.to}
        unsynced.update([call.to] if had_data else [])
    elif call.call != "truncate":
        unsynced.discard(call.path)
