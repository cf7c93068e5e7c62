"""Finds the distinct crash points in a node's recorded calls. `gaps.py` says which faults apply to each.

A point is the gap between two calls that follow each other in one process. A node is held at the gap's end, when the most has been
acknowledged; each call that changes something also gets a point right after it. Files with the same glob (`names.py`) count as one, so a
thousand appends give two gaps: (write, fsync) and (fsync, write).

The same two calls can be steps of different tasks, so one gap can be several points:

    by phase       the load, a start-up, a shutdown, a recovery and each maintenance action have points of their own
    by occurrence  if one commit writes many pages, the first three gaps between them are points, and so is the last
    by operation   an insert, an overwrite and a delete have points of their own
    by unsynced    the gap is another point while other files are unsynced, such as a table that a flush has just written

The last three need calls that come in the same order each time. Where threads interleave, or an activity has very many gaps, one point
takes any occurrence of the gap, and the further points are optional.

Unrelated threads interleave by chance. Their calls make no pair, and get a point with one side only if they are in no pair at all. A rare
pair of calls of related threads is probably chance too, so its point is optional.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from statistics import median_low
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.protocols.points import SYNC_CALLS, Call, CallPattern
from splitbrain.harness.store.crashes import Aim
from splitbrain.harness.sweeps.crashes.gaps import EXPOSING_CALLS, MIN_SHARE, PASSIVE_CALLS, Gap, Planned
from splitbrain.harness.sweeps.crashes.names import Names
from splitbrain.harness.sweeps.crashes.trail import Sides, Step, Trail, are_related

__all__ = ["EXPOSING_CALLS", "MAX_SPLIT_GAPS", "MIN_SHARE", "PASSIVE_CALLS", "Gap", "Planned", "PointLearner", "measure_wait"]

MAX_NTH = 3  # the first occurrences of a gap in an operation that are points; the last one is a point too
MAX_UNSYNCED_SETS = 3  # points at one place of a gap that differ only in what is unsynced
MAX_SPLIT_GAPS = 30  # an activity with more gets further points for a gap only if there is time to spare


class Place(NamedTuple):
    """Where a gap occurs: for the `nth` time in an operation of this `kind`, as in `Step`."""

    nth: int
    kind: str


@dataclass
class KnownGap:
    """The points that a gap has in one phase. Each is remembered by the globs of the files that are unsynced at it.

    anywhere   the point that takes any occurrence, if the calls were irregular when the gap was first seen
    by_place   the points at single occurrences
    leftovers  the points of the load with files that another activity has left unsynced
    """

    anywhere: list[frozenset[str]] = field(default_factory=list)
    by_place: dict[Place, list[frozenset[str]]] = field(default_factory=dict)
    leftovers: list[frozenset[str]] = field(default_factory=list)

    def list_unsynced_sets(self) -> list[frozenset[str]]:
        """Return what is unsynced at each of its points."""
        return [*self.anywhere, *chain.from_iterable(self.by_place.values()), *self.leftovers]


class Recording(NamedTuple):
    """The gaps in the calls of one activity.

    steps       the occurrences of each gap
    chance      the gaps that seem to be accidents of scheduling
    is_simple   whether there are few enough gaps to afford further points for each
    is_regular  whether it is simple, and no threads interleave, so that a gap's nth occurrence is the same step each time
    """

    steps: dict[Sides, list[Step]]
    chance: set[Sides]
    is_simple: bool
    is_regular: bool


class Wait(NamedTuple):
    """How many operations came before a point's first occurrence, and the most operations and seconds between two."""

    first_ops: int
    most_ops: int
    most_s: float


def measure_wait(occurred_at: Sequence[int], invoked_at: Sequence[int]) -> Wait:
    """Return how long the load took to reach a point. The arguments are the times of its occurrences and of the operations."""
    times = [*invoked_at[:1], *occurred_at]
    counts = [bisect_left(invoked_at, time) for time in times]
    most_ops = max((late - early for early, late in pairwise(counts)), default=0)
    most_ns = max((late - early for early, late in pairwise(times)), default=0)
    return Wait(bisect_left(invoked_at, occurred_at[0]), most_ops, most_ns / 1e9)


class PointLearner:
    """Remembers the points of a sweep, so that each is reported once. Unless it `cuts_power`, it does not matter what is unsynced."""

    def __init__(self, names: Names, cuts_power: bool = True) -> None:
        self._names = names
        self._cuts_power = cuts_power
        self._known: defaultdict[str, dict[Sides, KnownGap]] = defaultdict(dict)  # by phase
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
        recording = _find_gaps(calls, Trail(self._names, beginnings, kinds), beginnings)
        gaps: list[Gap] = []
        for name, found in _group_by_phase(recording.steps, phase, loaded).items():
            gaps += self._learn_phase(name, found, recording, is_resumed_load=name != phase)
        self._followed.update(gap.after for gap in gaps if gap.before is None)
        # Nothing is acknowledged during the first start, so a kill right after a call leaves what one before the next call does.
        if phase == "first start":
            return gaps
        return [*gaps, *self._follow_changes(gaps, is_optional=not recording.is_simple)]

    def _learn_phase(self, phase: str, found: Mapping[Sides, list[Step]], recording: Recording, is_resumed_load: bool) -> Iterator[Gap]:
        """Yield the new points among the gaps that were `found` in one phase. `is_resumed_load`: it is the load after another activity."""
        known = set(self._known[phase])
        regular = [*(sides for sides in recording.steps if sides not in recording.chance), *known]
        for sides, steps in found.items():
            if is_resumed_load and sides in known:
                # The load has its points already. Only what the activity has left unsynced can be new.
                if recording.is_regular and self._cuts_power:
                    yield from _find_leftovers(self._known[phase][sides], sides, steps)
            elif sides in recording.chance:
                if sides not in known and (phase, sides) not in self._by_chance:
                    self._by_chance.add((phase, sides))
                    yield Gap(*sides, steps, is_optional=True)
            elif not _is_covered(sides, regular):
                yield from self._split(phase, sides, steps, recording.is_regular)

    def _follow_changes(self, gaps: Sequence[Gap], is_optional: bool) -> Iterator[Gap]:
        """Yield a point for a kill right after each call that changes something, unless the call has one already."""
        for gap in gaps:
            if gap.after is None or gap.after.call in PASSIVE_CALLS:
                continue
            if gap.is_optional or gap.after in self._followed:
                continue
            self._followed.add(gap.after)
            yield Gap(gap.after, None, gap.steps, is_optional=is_optional, only="kill")

    def _split(self, phase: str, sides: Sides, steps: list[Step], is_regular: bool) -> Iterator[Gap]:
        """Yield the new points of one gap. Unless the calls are regular, only the one that takes any occurrence is required."""
        was_known = sides in self._known[phase]
        known = self._known[phase].setdefault(sides, KnownGap())
        places = self._group_by_place(sides, steps)
        if not is_regular:
            if was_known:
                return
            known.anywhere.append(frozenset().union(*(step.unsynced for step in steps)))
            yield Gap(*sides, steps)
            if len(places) < 2:  # a point at the only place would be the same one
                return
        kinds = {place.kind for place in (*known.by_place, *places)}
        nths = {place.nth for place in places}
        for place, own in places.items():
            # A point that takes any occurrence was tried earlier, and stands for this place too.
            seen = known.by_place.setdefault(place, list(known.anywhere) if was_known else [])
            # A point names its occurrence and its kind of operation only if that tells it from another.
            is_numbered = len(nths) > 1 or (was_known and place.nth > 1)
            aim = Aim(nth=place.nth if is_numbered else None, kind=place.kind if len(kinds) > 1 else "")
            yield from _split_by_unsynced(Gap(*sides, own, aim, is_optional=not is_regular), seen)

    def _group_by_place(self, sides: Sides, steps: Sequence[Step]) -> dict[Place, list[Step]]:
        """Return the occurrences of a gap at each place that deserves a point, in the order of the places within an operation."""
        is_pair = all(sides)  # the occurrences of a single call are not numbered
        ordered = sorted(steps, key=lambda step: (not step.nth, step.nth))  # the gap across two operations comes last
        if is_pair:
            nths = _choose_nths(steps)
            ordered = [step for step in ordered if step.nth in nths]
        if not self._cuts_power:
            ordered = [step._replace(unsynced=frozenset()) for step in ordered]
        places: defaultdict[Place, list[Step]] = defaultdict(list)
        for step in ordered:
            places[Place(step.nth if is_pair else 0, step.kind)].append(step)
        return places


def _split_by_unsynced(gap: Gap, seen: list[frozenset[str]]) -> Iterator[Gap]:
    """Yield a point for each new set of files that is unsynced at a gap, the largest first, and add the set to those `seen` there."""
    unsynced_sets = {step.unsynced for step in gap.steps}
    for unsynced in sorted(unsynced_sets, key=lambda files: (-len(files), sorted(files))):
        if len(seen) >= MAX_UNSYNCED_SETS:
            return
        # The more is unsynced, the more can go wrong, so a set that is part of another adds nothing.
        if any(unsynced <= other for other in seen):
            continue
        # Files that are always unsynced here do not tell this point from the others.
        usual = unsynced.intersection(*seen, *unsynced_sets)
        aim = replace(gap.aim, unsynced=tuple(sorted(unsynced - usual)))
        steps = [step for step in gap.steps if step.fits(aim)]
        # Kills and failed calls do not depend on what is unsynced, so only the first point gets them.
        yield Gap(gap.after, gap.before, steps, aim, gap.is_optional, only="power" if seen else "")
        seen.append(unsynced)


def _find_leftovers(known: KnownGap, sides: Sides, steps: list[Step]) -> Iterator[Gap]:
    """Yield a known gap of the load again if another activity has left files unsynced that the load itself never does there."""
    seen = known.list_unsynced_sets()
    most = max((step.unsynced for step in steps), key=len)
    if not most or any(most <= other for other in seen):
        return
    known.leftovers.append(most)
    aim = Aim(unsynced=tuple(sorted(most - most.intersection(*seen))))
    yield Gap(*sides, [step for step in steps if step.fits(aim)], aim, only="power")


def _group_by_phase(steps: Mapping[Sides, list[Step]], phase: str, loaded: tuple[str, int] | None) -> dict[str, dict[Sides, list[Step]]]:
    """Divide the occurrences between the activity's own phase and the load that followed it, as `PointLearner.learn` describes."""

    def find_phase(step: Step) -> str:
        first_call = step.after or step.before
        if loaded is None or first_call is None:
            return phase
        load, resumed_ns = loaded
        return load if first_call.time >= resumed_ns else phase

    by_phase: defaultdict[str, dict[Sides, list[Step]]] = defaultdict(dict)
    for sides, own in steps.items():
        for step in own:
            by_phase[find_phase(step)].setdefault(sides, []).append(step)
    return by_phase


def _find_gaps(calls: Sequence[Call], trail: Trail, beginnings: Sequence[int]) -> Recording:
    """Follow the calls, and return their gaps."""
    steps: defaultdict[Sides, list[Step]] = defaultdict(list)
    call_counts = Counter[CallPattern | None]()
    behind: dict[tuple[int, int], Step | None] = {}  # process -> the gap behind its last call; None if that had no effect
    ordered: set[Sides] = set()  # pairs of a process that has only one thread with calls
    thread_counts = _count_threads(calls)
    for call in calls:
        process = (call.start, call.pid)
        is_idle_sync = call.call in SYNC_CALLS and not trail.is_unsynced(call.path)
        step = trail.add(call)
        pattern = step.sides[1]
        call_counts[pattern] += 1
        behind_previous = behind.get(process)
        behind[process] = None if is_idle_sync else trail.look_behind(call)
        # Unrelated calls make no pair. Each of them gets a gap with one side.
        if step.after is None or not are_related(step.after, call):
            steps[None, pattern].append(step._replace(after=None, sides=(None, pattern)))
            if behind_previous is not None:
                steps[behind_previous.sides].append(behind_previous)
            continue
        # Some systems sync each of their files at the start. Nothing changes between two such syncs.
        if is_idle_sync and behind_previous is None and step.after.path != call.path:
            continue
        steps[step.sides].append(step)
        if thread_counts[process] == 1:
            ordered.add(step.sides)
    for last in filter(None, behind.values()):
        steps[last.sides].append(last)
    # A single thread does nothing by chance, however rare its pair of calls is.
    chance = _find_rare_pairs(steps, call_counts) - ordered
    is_simple = len(steps) <= MAX_SPLIT_GAPS
    return Recording(steps, chance, is_simple, is_regular=is_simple and _count_lasting_threads(calls, beginnings) <= 1)


def _count_threads(calls: Sequence[Call]) -> Counter[tuple[int, int]]:
    """Return how many threads made calls in each process, by (start of the node, pid)."""
    threads = {(call.start, call.pid, call.thread) for call in calls}
    return Counter((start, pid) for start, pid, _ in threads)


def _find_rare_pairs(steps: Mapping[Sides, list[Step]], call_counts: Mapping[CallPattern | None, int]) -> set[Sides]:
    """Return the pairs whose two calls both mostly occur apart from each other."""
    return {sides for sides, own in steps.items() if all(sides) and len(own) < MIN_SHARE * min(call_counts[side] for side in sides)}


def _choose_nths(steps: Sequence[Step]) -> set[int]:
    """Choose which occurrences of a gap within an operation are points: the first ones, and the last of a typical operation."""
    nths = [step.nth for step in steps]
    firsts = {nth for nth in nths if nth <= MAX_NTH}
    lasts = [nth for nth, following in pairwise([*nths, 0]) if following <= nth]
    return firsts | {median_low(lasts)}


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
