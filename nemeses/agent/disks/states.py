"""Enumerates the states in which a power loss can leave unsynced writes, so that finding a common mistake needs no luck.

The unsynced data consists of units that survive whole or not at all (`unsynced.py`). Each unit belongs to the last write that touched it.
Units of no known write, as through mmap, form one write for each stretch of neighbours. A state has a name that means the same at the next
occurrence of its crash point, although offsets and sizes differ. In it, -1 is the last write, and 0 the first; m-1 and m0 are unknown ones.

    only:W          nothing but this write survives
    without:W       all other writes survive
    without-file:F  the writes to all other files survive; files are numbered by their first write
    before:W        the earlier writes survive
    start:W         the earlier writes survive, and of this one the first unit
    most:W          the same, with all its units but the last
    end:W, ends:W   the same, with all its units but the first, or but one in the middle
    alone:W         the first unit of this write, and nothing else; an undo log that was not synced cannot repair it
    cut:W           the first unit of this write, and all other writes

For example, a record of two blocks and then a header of one sector, in another file, give `only:-1` (the header without the record),
`without:-1`, `start:-2` and `cut:-2`. All other names would repeat one of these, or keep all or nothing.

These are the states with which ALICE tests atomicity and ordering: Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

FIRST_WRITES, LAST_WRITES = 2, 6  # the states of the writes between these are optional
MAX_WRITES = 32  # at each end; those between have no states of their own
MAX_DISTANCE = 2048  # between the units of a write through mmap, since a sector that it leaves as it was is no unit


class Unit(NamedTuple):
    """Unsynced bytes that survive together."""

    path: str
    offset: int
    data: bytes


class Write(NamedTuple):
    """The units of a write, in order of offset. `number` is its place among the known writes, or -1."""

    number: int
    units: list[Unit]


class State(NamedTuple):
    """What survives: the writes at the places in `whole`, and the units in `part`."""

    whole: frozenset[int]
    part: tuple[Unit, ...] = ()
    is_optional: bool = False

    def list_units(self, writes: Sequence[Write]) -> set[Unit]:
        """Return all units that survive."""
        return {*self.part, *(unit for place in self.whole for unit in writes[place].units)}


def split_into_writes(units: Mapping[str, list[Unit]], known: Sequence[Sequence[Any]]) -> list[Write]:
    """Group each file's units by write. `known` has (path, offset, size), oldest first. The unknown writes come last."""
    owners = {path: [-1] * len(own) for path, own in units.items()}
    starts = {path: [unit.offset for unit in own] for path, own in units.items()}
    ends = {path: [unit.offset + len(unit.data) for unit in own] for path, own in units.items()}
    for number, (path, offset, size) in enumerate(known):
        if path in units and size > 0:
            for at in range(bisect_right(ends[path], offset), bisect_left(starts[path], offset + size)):
                owners[path][at] = number
    by_number: dict[int, list[Unit]] = {}
    stretches: list[list[Unit]] = []
    for path, own in units.items():
        end = -MAX_DISTANCE
        for unit, number in zip(own, owners[path]):
            if number >= 0:
                by_number.setdefault(number, []).append(unit)
                continue
            stretches += [[]] if unit.offset - end >= MAX_DISTANCE else []
            stretches[-1].append(unit)
            end = unit.offset + len(unit.data)
    return [*(Write(*each) for each in sorted(by_number.items())), *(Write(-1, each) for each in stretches)]


def list_states(writes: Sequence[Write], durable_sizes: Mapping[str, int], focus: str = "") -> dict[str, State]:
    """Return the states that differ from each other, and from keeping all or nothing.

    Beside known writes, those of unknown ones are optional unless they are in the file `focus`. Most are to memory that is only shared.
    """
    seen: set[tuple[frozenset[int], tuple[Unit, ...]]] = {(frozenset(), ()), (frozenset(range(len(writes))), ())}
    states = {}
    for name, state in sorted(_enumerate(writes, durable_sizes, focus), key=lambda each: each[1].is_optional):
        if state[:2] not in seen:
            seen.add(state[:2])
            states[name] = state
    return states


def find_state(name: str, writes: Sequence[Write], durable_sizes: Mapping[str, int]) -> State | None:
    """Return the state with this name, even if it repeats another one; or None if these writes have no such state."""
    return dict(_enumerate(writes, durable_sizes, "")).get(name)


def _enumerate(writes: Sequence[Write], durable_sizes: Mapping[str, int], focus: str) -> Iterator[tuple[str, State]]:
    count, every = len(writes), frozenset(range(len(writes)))
    unknown = sum(write.number < 0 for write in writes)
    for place in sorted(every, reverse=True):
        if MAX_WRITES <= place < count - MAX_WRITES:
            continue
        (number, units), earlier = writes[place], frozenset(range(place))
        own, total, letter = (place, count - unknown, "") if number >= 0 else (place - count + unknown, unknown, "m")
        is_optional = FIRST_WRITES <= own < total - LAST_WRITES or (number < 0 and unknown < count and units[0].path != focus)
        name = f"{letter}{own if own < min(FIRST_WRITES, total - LAST_WRITES) else own - total}"
        # An earlier write was the last one at an earlier point, where it gets all its states. Any unknown write may be the last.
        is_last = own == total - 1 or number < 0
        yield f"only:{name}", State(frozenset([place]), (), is_optional or not is_last)
        yield f"without:{name}", State(every - {place}, (), is_optional)
        yield f"before:{name}", State(earlier, (), True)
        if len(units) > 1:
            yield f"start:{name}", State(earlier, (units[0],), is_optional)
            yield f"most:{name}", State(earlier, tuple(units[:-1]), is_optional or not is_last)
            yield f"end:{name}", State(earlier, tuple(units[1:]), is_optional or not is_last)
            yield f"alone:{name}", State(frozenset(), (units[0],), is_optional or not is_last)
            yield f"cut:{name}", State(every - {place}, (units[0],), is_optional)
        if len(units) > 2:  # in an append this is a gap like that of `end`, which ext4 leaves only with data=writeback
            middle = len(units) // 2
            is_rare = is_optional or not is_last or units[middle].offset >= durable_sizes[units[middle].path]
            yield f"ends:{name}", State(earlier, (*units[:middle], *units[middle + 1 :]), is_rare)
    for number, path in enumerate(list(dict.fromkeys(write.units[0].path for write in writes))[:MAX_WRITES]):
        others = frozenset(place for place in every if writes[place].units[0].path != path)
        yield f"without-file:{number}", State(others, (), number >= FIRST_WRITES + LAST_WRITES)
