"""A crash point, and the faults that a sweep tries at it.

A fault is tried only where it can leave a state that it leaves at no neighbouring point. That depends on the calls on both sides of the
point, and on what is not synced there. Nothing can be torn after an fsync, for example.

    kill            before each call, and right after each one that changes something
    lost            everywhere
    metadata        after a call that lets the program rely on unsynced data, such as a rename
    journal         where other data is unsynced or mapped, and in the middle of a write with O_SYNC or O_DIRECT
    data            after an overwrite that follows an unsynced rename, or another unsynced change of a directory
    eio             at a sync; `dropped` follows if the node goes on
    enospc          at a write
    short, partial  at a write of which a nearly full disk would take only the first bytes

`metadata` and `journal` also reveal the torn and reordered states of their point, which `planning.py` then adds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.protocols.points import SYNC_CALLS, CallPattern
from splitbrain.harness.store.crashes import BLOCK, SECTOR, Aim
from splitbrain.harness.sweeps.crashes.trail import Step

EXPOSING_CALLS = ("rename", "link", "symlink", "unlink", "truncate", "open")  # after them, a program may rely on data that is not synced
PASSIVE_CALLS = (*SYNC_CALLS, "syncfs", "writeback")  # a kill right after them leaves what one before them does
MIN_SHARE = 0.2  # what happens in a smaller share of the occurrences or operations counts as rare


class Planned(NamedTuple):
    """A fault for a point, and the occurrences at which it can do its work."""

    fault: str
    aim: Aim
    midway: bool = False


@dataclass
class Gap:
    """A point and its occurrences.

    after, before  the point comes after the one call and before the other; either may be missing
    is_optional    whether it seems to be an accident of scheduling, or is one of very many
    only           "power" if it differs from a known point only in what is unsynced; "kill" if it only precedes one
    """

    after: CallPattern | None
    before: CallPattern | None
    steps: list[Step] = field(default_factory=list)
    aim: Aim = field(default_factory=Aim)
    is_optional: bool = False
    only: str = ""

    @property
    def _previous_call(self) -> str:
        return self.after.call if self.after else ""

    @property
    def _next_call(self) -> str:
        return self.before.call if self.before else ""

    def list_faults(self, mapped: Collection[str] = ()) -> Iterator[Planned]:
        """Yield the faults that can leave a state here which they leave at no neighbouring point. `mapped`: globs of mapped files."""
        if self._needs_kill():
            yield Planned("kill", self.aim)
        if self.only != "kill":
            yield from self._list_power_cuts(mapped)
        if not self.only:
            yield from self._list_failed_calls()

    def _needs_kill(self) -> bool:
        # A kill loses no unsynced data, so it cannot tell this point from the known one.
        if self.only == "power":
            return False
        # By the next call, more may have been acknowledged.
        if self._next_call:
            return True
        return self._previous_call not in PASSIVE_CALLS

    def _list_power_cuts(self, mapped: Collection[str]) -> Iterator[Planned]:
        yield Planned("lost", self.aim)
        if revealing := self._plan_revealing_cut(mapped):
            yield revealing
        # The overwrite may reach the disk although the change of the directory before it does not.
        if any(step.has_new_names and _follows_overwrite(step) for step in self.steps):
            yield Planned("data", self.aim)
        # A write with O_SYNC or O_DIRECT is on the disk when it returns, so it can be torn only while it runs.
        if any(step.before is not None and step.before.mode for step in self.steps):
            aim = self._aim_at_span(midway=True)
            if aim.span:
                yield Planned("journal", aim, midway=True)

    def _plan_revealing_cut(self, mapped: Collection[str]) -> Planned | None:
        """Return the power cut that reveals which writes are unsynced here, and thereby the further states, if the point needs one."""
        has_unsynced = any(step.unsynced for step in self.steps)
        if has_unsynced and self._previous_call in EXPOSING_CALLS:
            return Planned("metadata", self.aim)
        # Writes through mmap are no calls, so the steps do not show them as unsynced.
        if self._precedes_sync_of_mapping(mapped):
            return Planned("journal", self._aim_at_span(midway=False))
        if not has_unsynced:
            return None
        # The end of a series of writes has all the states of its middle.
        if self._is_within_series_of_writes():
            return None
        if self._previous_call == "write" or self._next_call in SYNC_CALLS:
            return Planned("journal", self._aim_at_span(midway=False))
        return None

    def _precedes_sync_of_mapping(self, mapped: Collection[str]) -> bool:
        if self.before is None:
            return False
        if self.before.call == "msync":
            return True
        return self.before.call in SYNC_CALLS and self.before.path in mapped

    def _is_within_series_of_writes(self) -> bool:
        """Return whether the point lies between two writes to one file, and is not the first such point of its operation."""
        return self._previous_call == "write" and self.after == self.before and (self.aim.nth or 0) > 1

    def _list_failed_calls(self) -> Iterator[Planned]:
        """Yield the errors that the call behind the point can get. Only syncs and writes fail."""
        if self._next_call in SYNC_CALLS:
            yield Planned("eio", self.aim)
        elif self._next_call == "write":
            # A full disk most likely refuses a write that needs a new block.
            growing = replace(self.aim, write="grows")
            yield Planned("enospc", growing if self._count_steps(growing) else self.aim)
            short = replace(self.aim, write="short")
            if self._count_steps(short):
                yield Planned("short", short)
                yield Planned("partial", short)

    def plan_drop(self, mapped: Collection[str]) -> Planned | None:
        """Return the failed sync that drops data, if the sync at this point has any to write."""
        path = self.before.path if self.before is not None else ""
        has_data = path in mapped or any(path in step.unsynced for step in self.steps)
        return Planned("dropped", self._aim_at_span(midway=False)) if has_data else None

    def _count_steps(self, aim: Aim, midway: bool = False) -> int:
        return sum(step.fits(aim, midway) for step in self.steps)

    def _aim_at_span(self, midway: bool) -> Aim:
        """Prefer the occurrences whose write can be torn: those that cross the end of a block, or else of a sector."""
        too_few = 0.0
        # A rare one within a series is not worth the wait.
        if self.after == self.before and self.aim.nth is not None and not midway:
            too_few = MIN_SHARE * len(self.steps)
        for span in (BLOCK, SECTOR):
            aim = replace(self.aim, span=span)
            if self._count_steps(aim, midway) > too_few:
                return aim
        return self.aim

    def list_times(self, planned: Planned) -> list[int]:
        """Return when a fault could have been injected, on the monotonic clock in ns."""
        return [step.time for step in self.steps if step.fits(planned.aim, planned.midway)]


def _follows_overwrite(step: Step) -> bool:
    """Return whether the call before a gap wrote data without needing a new block."""
    return step.after is not None and step.after.size > 0 and not step.after.grows
