"""Finds the distinct crash points in a node's recorded calls, and the faults that apply to each.

A point is the gap between two calls that follow each other in one process. A node is held at the gap's end, when the most has been
acknowledged; each call that changes something also gets a point right after it. Files with the same glob (`names.py`) count as one, so a
thousand appends give two gaps: (write, fsync) and (fsync, write).

The same two calls can be steps of different tasks. So a gap is several points if it occurs several times in one operation, in several
kinds of operations, or with other files unsynced, and a start-up, a recovery and each maintenance action have points of their own.

Unrelated threads interleave by chance. Their calls make no pair, and get a point with one side only if they are in no pair at all.

Which faults apply depends on what is not synced yet. Nothing can be torn after an fsync, for example.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median_low
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.protocols.points import SYNC_CALLS, Call, CallPattern
from splitbrain.harness.run.crashes.names import Names
from splitbrain.harness.run.crashes.trail import Sides, Step, Trail, are_related
from splitbrain.harness.store.crashes import BLOCK, SECTOR, Aim

EXPOSING_CALLS = ("rename", "link", "symlink", "unlink", "truncate", "open")  # after them, a program may rely on data that is not synced
PASSIVE_CALLS = (*SYNC_CALLS, "syncfs", "writeback")  # a kill right after them leaves what one before them does
MIN_SHARE = 0.2  # a pair of calls of two threads is chance if it has less than this share of the occurrences of both
MAX_NTH, MAX_UNSYNCED_SETS = 3, 3  # for one gap; the last occurrence in an operation is a point too
MAX_SPLIT_GAPS = 30  # an activity with more gets further points for a gap only if there is time to spare


class Planned(NamedTuple):
    """A fault for a point, and the occurrences at which it can do its work."""

    fault: str
    aim: Aim
    midway: bool = False


@dataclass
class Gap:
    """A point and its occurrences.

    is_optional  whether it seems to be an accident of scheduling, or is one of very many
    only         "power" if it differs from a known point only in what is unsynced; "kill" if it only precedes one
    """

    after: CallPattern | None
    before: CallPattern | None
    steps: list[Step] = field(default_factory=list)
    aim: Aim = field(default_factory=Aim)
    is_optional: bool = False
    only: str = ""

    def list_faults(self, mapped: Collection[str] = ()) -> Iterator[Planned]:
        """Yield the faults that can leave a state here which they leave at no neighbouring point. `mapped`: globs of mapped files."""
        last, following, aim = self.after.call if self.after else "", self.before.call if self.before else "", self.aim
        if self.only != "power" and (last not in PASSIVE_CALLS or following):
            yield Planned("kill", aim)
        if self.only == "kill":
            return
        yield Planned("lost", aim)
        # These two reveal which writes are unsynced, and thereby the further states. In a series of writes, its end has them all.
        is_in_series = last == "write" and self.after == self.before and (aim.nth or 0) > 1
        has_unsynced = any(step.unsynced for step in self.steps)
        is_mapped = following == "msync" or (following in SYNC_CALLS and self.before is not None and self.before.path in mapped)
        if has_unsynced and last in EXPOSING_CALLS:
            yield Planned("metadata", aim)
        elif is_mapped or (has_unsynced and not is_in_series and (last == "write" or following in SYNC_CALLS)):
            yield Planned("journal", self._aim_at_span(midway=False))
        if any(step.has_new_names and step.after is not None and step.after.size > 0 and not step.after.grows for step in self.steps):
            yield Planned("data", aim)
        if any(step.before is not None and step.before.mode for step in self.steps) and (wide := self._aim_at_span(midway=True)).span:
            yield Planned("journal", wide, midway=True)
        if self.only:
            return
        if following in SYNC_CALLS:
            yield Planned("eio", aim)
        elif following == "write":
            yield Planned("enospc", self._narrow(replace(aim, write="grows")) or aim)
            if short := self._narrow(replace(aim, write="short")):
                yield from (Planned("short", short), Planned("partial", short))

    def plan_drop(self, mapped: Collection[str]) -> Planned | None:
        """Return the failed sync that drops data, if the sync at this point has any to write."""
        path = self.before.path if self.before is not None else ""
        has_data = path in mapped or any(path in step.unsynced for step in self.steps)
        return Planned("dropped", self._aim_at_span(midway=False)) if has_data else None

    def _narrow(self, aim: Aim, midway: bool = False) -> Aim | None:
        return aim if any(step.fits(aim, midway) for step in self.steps) else None

    def _aim_at_span(self, midway: bool) -> Aim:
        """Prefer the occurrences whose write can be torn. A rare one within a series is not worth the wait."""
        least = MIN_SHARE * len(self.steps) if self.after == self.before and self.aim.nth is not None and not midway else 0
        aims = (replace(self.aim, span=span) for span in (BLOCK, SECTOR))
        return next((aim for aim in aims if sum(step.fits(aim, midway) for step in self.steps) > least), self.aim)

    def list_times(self, planned: Planned) -> list[int]:
        """Return when a fault could have been injected, on the monotonic clock in ns."""
        return [step.time for step in self.steps if step.fits(planned.aim, planned.midway)]


def measure_wait(occurred_at: Sequence[int], invoked_at: Sequence[int]) -> tuple[int, int, float]:
    """Return how many operations came before a point's first occurrence, and the most operations and seconds between two."""
    times = [*invoked_at[:1], *occurred_at]
    counts = [bisect_left(invoked_at, time) for time in times]
    most_ops = max((late - early for early, late in pairwise(counts)), default=0)
    most_ns = max((late - early for early, late in pairwise(times)), default=0)
    return bisect_left(invoked_at, occurred_at[0]), most_ops, most_ns / 1e9


class PointLearner:
    """Remembers the points of a sweep, so that each is reported once. Unless it `cuts_power`, it does not matter what is unsynced."""

    def __init__(self, names: Names, cuts_power: bool = True) -> None:
        self._names, self._cuts_power = names, cuts_power
        self._known: defaultdict[str, dict[tuple[Sides, tuple[int, str] | None], list[frozenset[str]]]] = defaultdict(dict)  # by phase
        self._by_chance: set[tuple[str, Sides]] = set()  # their cases are optional, so they are learned again if they become regular
        self._followed: set[CallPattern | None] = set()  # the calls that have a point right after them

    def learn(
        self,
        calls: Sequence[Call],
        phase: str = "load",
        beginnings: Sequence[int] = (),
        kinds: Sequence[str] = (),
        loaded: tuple[str, int] | None = None,
    ) -> list[Gap]:
        """Return the new points in a sequence of calls, in the order of their first occurrence.

        Each `phase` has points of its own. `beginnings` are the times at which operations began, and `kinds` theirs. `loaded` is the
        phase of the load, and the time from which the calls are its calls again.
        """
        steps, chance = self._find_steps(calls, Trail(self._names, beginnings, kinds))
        is_simple = len(steps) <= MAX_SPLIT_GAPS
        is_regular = is_simple and _count_lasting_threads(calls, beginnings) <= 1
        by_phase: defaultdict[str, dict[Sides, list[Step]]] = defaultdict(dict)
        for sides, own in steps.items():
            for step in own:
                is_load = loaded is not None and (first := step.after or step.before) is not None and first.time >= loaded[1]
                by_phase[loaded[0] if loaded and is_load else phase].setdefault(sides, []).append(step)
        gaps: list[Gap] = []
        for name, found in by_phase.items():
            known = {sides for sides, _ in self._known[name]}
            pairs = [*(sides for sides in steps if sides not in chance), *known]
            for sides, own in found.items():
                if sides in chance and sides not in known and (name, sides) not in self._by_chance:
                    self._by_chance.add((name, sides))
                    gaps.append(Gap(*sides, own, is_optional=True))
                elif name != phase and sides in known:
                    gaps += self._find_leftovers(name, sides, own) if is_regular and self._cuts_power else ()
                elif sides not in chance and not _is_covered(sides, pairs):
                    gaps += self._split(name, sides, own, is_regular, sides in known)
        self._followed.update(gap.after for gap in gaps if gap.before is None)
        for gap in [gap for gap in gaps if gap.after is not None and gap.after.call not in PASSIVE_CALLS and not gap.is_optional]:
            if gap.after not in self._followed and phase != "first start":
                self._followed.add(gap.after)
                gaps.append(Gap(gap.after, None, gap.steps, is_optional=not is_simple, only="kill"))
        return gaps

    def _find_leftovers(self, load: str, sides: Sides, steps: list[Step]) -> Iterator[Gap]:
        """Yield a known gap of the load again if another activity has left files unsynced that the load itself never does there."""
        seen = [unsynced for (each, _), sets in self._known[load].items() if each == sides for unsynced in sets]
        if (most := max((step.unsynced for step in steps), key=len)) and not any(most <= other for other in seen):
            self._known[load].setdefault((sides, (-1, "")), []).append(most)
            aim = Aim(unsynced=tuple(sorted(most - most.intersection(*seen))))
            yield Gap(*sides, [step for step in steps if step.fits(aim)], aim, only="power")

    def _split(self, phase: str, sides: Sides, steps: list[Step], is_regular: bool, is_known: bool) -> Iterator[Gap]:
        """Yield the new points of one gap. Unless the calls are regular, only the one that takes any occurrence is required."""
        known, nths = self._known[phase], _choose_nths(steps) if all(sides) else []
        places: defaultdict[tuple[int, str], list[Step]] = defaultdict(list)  # by (nth, kind)
        for step in sorted((step for step in steps if step.nth in nths or not nths), key=lambda step: (not step.nth, step.nth)):
            places[step.nth if nths else 0, step.kind].append(step if self._cuts_power else step._replace(unsynced=frozenset()))
        if not is_regular and not is_known:
            known[sides, None] = [frozenset().union(*(step.unsynced for step in steps))]
            yield Gap(*sides, steps)
        if not is_regular and (is_known or len(places) < 2):
            return
        kinds = {place[1] for each, place in known if each == sides and place and place[0] >= 0} | {kind for _, kind in places}
        for (nth, kind), own in places.items():
            seen = known.setdefault((sides, (nth, kind)), list(known.get((sides, None), ()) if is_known else ()))
            # The more is unsynced, the more can go wrong, so a set that is part of another adds nothing.
            for unsynced in sorted({step.unsynced for step in own}, key=lambda each: (-len(each), sorted(each))):
                if len(seen) < MAX_UNSYNCED_SETS and not any(unsynced <= other for other in seen):
                    usual = unsynced.intersection(*seen, *(step.unsynced for step in own))
                    is_numbered = len(nths) > 1 or (is_known and nth > 1)
                    aim = Aim(nth if is_numbered else None, tuple(sorted(unsynced - usual)), kind if len(kinds) > 1 else "")
                    yield Gap(*sides, [step for step in own if step.fits(aim)], aim, not is_regular, "power" if seen else "")
                    seen.append(unsynced)

    def _find_steps(self, calls: Sequence[Call], trail: Trail) -> tuple[dict[Sides, list[Step]], set[Sides]]:
        """Return the occurrences of each gap, and the gaps that seem to be accidents of scheduling."""
        steps: defaultdict[Sides, list[Step]] = defaultdict(list)
        counts = Counter[CallPattern | None]()
        behind: dict[tuple[int, int], Step | None] = {}  # process -> the gap behind its last call; None if that had no effect
        ordered: set[Sides] = set()  # pairs of a process that has only one thread with calls
        threads = Counter(process for process, _ in {((call.start, call.pid), call.thread) for call in calls})
        for call in calls:
            process, is_idle_sync = (call.start, call.pid), call.call in SYNC_CALLS and not trail.is_unsynced(call.path)
            step, last = trail.add(call), behind.get(process)
            counts[step.sides[1]] += 1
            if step.after is None or not are_related(step.after, call):
                for each in filter(None, (step._replace(after=None, sides=(None, step.sides[1])), last)):
                    steps[each.sides].append(each)
            elif last or not is_idle_sync or step.after.path == call.path:  # some systems sync each of their files at the start
                steps[step.sides].append(step)
                ordered.update([step.sides] if threads[process] == 1 else [])
            behind[process] = None if is_idle_sync else trail.look_behind(call)
        for last in filter(None, behind.values()):
            steps[last.sides].append(last)
        rare = {sides for sides, own in steps.items() if all(sides) and len(own) < MIN_SHARE * min(counts[side] for side in sides)}
        return steps, rare - ordered


def _choose_nths(steps: Sequence[Step]) -> list[int]:
    """Choose which occurrences of a gap within an operation are points: the first ones, and the last of a typical operation."""
    nths = [step.nth for step in steps]
    lasts = [nth for nth, following in pairwise([*nths, 0]) if following <= nth]
    return sorted({*(nth for nth in nths if nth <= MAX_NTH), median_low(lasts)}, key=lambda nth: (not nth, nth))


def _count_lasting_threads(calls: Sequence[Call], beginnings: Sequence[int]) -> int:
    """Count the threads that can interleave by chance: those that share a process, or whose calls span several operations."""
    operations = defaultdict(set)
    for call in calls:
        operations[call.start, call.pid, call.thread].add(bisect_right(beginnings, call.time))
    threads = Counter((start, pid) for start, pid, _ in operations)
    lasting = Counter(start for (start, pid, _), own in operations.items() if len(own) > 1 or threads[start, pid] > 1)
    return max(lasting.values(), default=0)


def _is_covered(sides: Sides, pairs: Collection[Sides]) -> bool:
    """Return whether a point has one side only, and another point has that side and a second one."""
    after, before = sides
    return not all(sides) and any(all(pair) and (pair[0] == after or pair[1] == before) for pair in pairs)
