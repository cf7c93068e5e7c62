"""Admission control for rows side by side: decides whether a row, the start of a copy or its removal may begin now.

It counts what the lanes are doing, and asks `headroom.py` whether the CPU can bear one more.
"""

from __future__ import annotations

import math
import time
from collections.abc import Sequence

from splitbrain.harness.compiled.parallel import count_cores, read_cpu_quota
from splitbrain.harness.experiments.assessment.headroom import ATTACH_S, ENDING_S, RECENT_S, SHOWN_AFTER_S, Headroom
from splitbrain.harness.experiments.assessment.lane_state import LaneState
from splitbrain.harness.experiments.assessment.order import causes_failover, is_sequel, restarts_services
from splitbrain.harness.store.assessment import AssessedService, Part

TICK_S = 0.5  # between two readings of the load; the kernel counts too coarsely for less


class Admission:
    """`states` are the lanes, which their owner keeps up to date. That owner also adds the readings of the load to `headroom`.

    `row_busy` and `start_busy` are as for `Headroom`, and `containers` is the number that one copy has.
    """

    def __init__(self, states: Sequence[LaneState], row_busy: float, start_busy: float, containers: int) -> None:
        self._states = states
        self.headroom, self.is_measured = Headroom(row_busy, start_busy), bool(row_busy)
        self._cores = min(count_cores(), read_cpu_quota())
        # Restarting or removing a copy takes a core for each container. That loads the machine like a start only if it takes them all.
        self._is_large = containers >= self._cores
        self._ready_at = -math.inf  # the time.monotonic() at which the last start ended

    def note_ready(self) -> None:
        """Note that the start of a copy has just ended."""
        self._ready_at = time.monotonic()

    def is_copy_starting(self) -> bool:
        """Return whether any lane is starting its copy."""
        return any(state.is_starting for state in self._states)

    def is_start_in_load(self) -> bool:
        """Return whether a copy is starting, or has started so recently that the measured load says nothing about room for the next."""
        is_recent = self.is_measured and self._is_playing() and time.monotonic() - self._ready_at < RECENT_S + TICK_S
        return is_recent or self.is_copy_starting()

    def is_like_start(self, row: Part) -> bool:
        """Return whether a row loads the machine as the start of a copy does."""
        return self._is_large and restarts_services(row)

    def has_room_for_copy(self, services: Sequence[AssessedService]) -> bool:
        """Return whether another copy may start. While no row can be disturbed, there may be one start more than there are cores."""
        failing = [state.row for state in self._states if state.row is not None and state.is_failing]
        if any(causes_failover(row, services) for row in failing):
            return False
        if self._is_playing():
            return self._has_room_for(is_start=True)
        return sum(state.is_starting for state in self._states) <= self._cores

    def has_room_for_removal(self) -> bool:
        """Alone, a removal is too short to be an overload. It can make one of the restart of a project, or of another removal."""
        has_burst = any(state.is_restarting or state.is_leaving for state in self._states)
        return not (has_burst and self._is_playing()) or self._has_room_for(is_start=self._is_large)

    def list_fitting(self, rows: Sequence[Part]) -> list[Part]:
        """Return those that have room now. A sequel does not overtake the row before it."""
        unfitting = [row for row in rows if not self._has_room_for(self.is_like_start(row))]
        sequels = [row for row in rows if any(is_sequel(row, other) for other in unfitting)]
        if sequels and not self._is_playing():  # the pair may take longest, and would find no room again until the end
            return []
        return [row for row in rows if row not in unfitting and row not in sequels]

    def _is_playing(self) -> bool:
        return any(state.row is not None for state in self._states)

    def _has_room_for(self, is_start: bool) -> bool:
        """Return whether a further start, or else a further row, fits beside what is going on."""
        starting = sum(state.is_starting or (state.is_leaving and self._is_large) for state in self._states)
        playing = [state for state in self._states if state.row is not None]
        if not playing and not starting:
            return True
        now = time.monotonic()
        attaching = sum(now - state.began_at < ATTACH_S for state in playing)
        if self.is_measured and attaching >= max(1, self._cores // 2):
            return False
        seen = [state for state in playing if now - state.peak_at >= SHOWN_AFTER_S]
        unseen = [state.row for state in playing if state.row is not None and state not in seen]
        are_starts = [is_start, *map(self.is_like_start, unseen)]
        failing = sum(state.is_failing for state in seen)
        ending = sum(0 <= now - state.healed_at < ENDING_S for state in seen)
        return self.headroom.allows(are_starts.count(True), are_starts.count(False), len(seen), starting, failing, ending)
