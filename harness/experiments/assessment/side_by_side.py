"""Hands the waiting rows to several lanes (`lane.py`) as `admission.py` finds room, and enters what they report.

It leaves some rows waiting, for the command to play alone afterwards: those that load may have disturbed, and those that an error has
broken off. A loss or a crash that such a first try has seen still counts.
"""

from __future__ import annotations

import contextlib
import math
import signal
import time
from collections.abc import Iterator
from functools import partial
from multiprocessing.connection import wait

from msgspec.structs import replace

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import Budget, CheckRequest
from splitbrain.harness.core.events.recovery import Rejoining
from splitbrain.harness.core.util.acknowledgement import acknowledge
from splitbrain.harness.core.util.hangup import note_interruption
from splitbrain.harness.core.util.interrupts import SIGNALS
from splitbrain.harness.experiments.assessment import lane_leftovers
from splitbrain.harness.experiments.assessment.admission import TICK_S, Admission
from splitbrain.harness.experiments.assessment.disturbance import OVERLOADED, explain_disturbance
from splitbrain.harness.experiments.assessment.lane import (
    Begun,
    Brief,
    Lane,
    Leaving,
    Message,
    Played,
    Ready,
    work_on_borrowed_copy,
    work_on_own_copy,
)
from splitbrain.harness.experiments.assessment.lane_state import LaneState
from splitbrain.harness.experiments.assessment.logbook import Logbook
from splitbrain.harness.experiments.assessment.order import choose_row_of_lane, is_sequel, list_heirs, restarts_project
from splitbrain.harness.experiments.assessment.parts import NOT_REACHED
from splitbrain.harness.experiments.assessment.player import Attempt, Unfit
from splitbrain.harness.experiments.assessment.room import Room, WorkMeter
from splitbrain.harness.store.assessment import Part
from splitbrain.harness.store.events import read_events

BROKEN_OFF = "its run was broken off"
GIVEN_UP = Unfit("its copy was given up", is_routine=True)


class SideBySide:
    """One period with as many lanes as there is room for. `unfit` describes the command's own copy, before and afterwards."""

    def __init__(self, brief: Brief, logbook: Logbook, room: Room, unfit: Unfit | None) -> None:
        self._brief, self._logbook, self._copies = brief, logbook, room.copies
        self.unfit = unfit
        self._states: list[LaneState] = []
        self._taken: set[tuple[str, str]] = set()  # the rows that no lane is to get, by service and failure
        self._may_start = True
        self._interruptions = 0
        self._reduced_ns = 0  # the wall clock when an overload last took a copy away
        self._meter, self._measured_at = WorkMeter(), time.monotonic()
        self._admission = Admission(self._states, room.row_busy, brief.stage.start_busy, brief.stage.count_containers())

    def play(self) -> None:
        """Return once all lanes have ended. Raise KeyboardInterrupt then, if there was one."""
        self._brief.stage.prepare_twins()
        with self._count_interruptions():
            try:
                self._start_lane(is_borrowed=True)
                while self._states or self._is_lane_wanted():
                    self._steer()
                    self._listen()
            finally:
                self._end_lanes()
        if self._interruptions:
            raise KeyboardInterrupt

    @contextlib.contextmanager
    def _count_interruptions(self) -> Iterator[None]:
        """An exception could strike in the middle of a message, or between a fork and its record."""

        def count(_number: int, _frame: object) -> None:
            note_interruption()
            acknowledge()
            self._interruptions += 1

        previous = {number: signal.signal(number, count) for number in SIGNALS if signal.getsignal(number) is not signal.SIG_IGN}
        try:
            yield
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)

    def _list_open_rows(self, asking: LaneState | None = None) -> list[Part]:
        """Return the rows that this lane, or else a new one, may get. A sequel is kept for the lane that has begun the row before it."""
        others = [state for state in self._list_staying() if state is not asking]
        rows = [part for part in self._logbook.list_waiting() if (part.service, part.failure) not in self._taken]
        return [row for row in rows if not any(is_sequel(row, state.last_row) for state in others)]

    def _list_staying(self) -> list[LaneState]:
        return [state for state in self._states if not state.is_leaving]

    def _steer(self) -> None:
        """Start another lane if there is room, and give each its next order."""
        if self._interruptions:
            for state in self._states:
                state.lane.interrupt(self._interruptions)
            return
        self._measure_load()
        while self._is_lane_wanted() and self._admission.has_room_for_copy(self._logbook.record.services):
            self._start_lane(is_borrowed=False)
        for state in sorted(self._list_staying(), key=lambda state: state.unfit is None):  # a spoiled copy goes before a row begins
            if state.is_idle:
                self._employ(state)
            elif state.is_starting and not self._list_open_rows():  # its copy would come too late
                state.is_leaving = True
                state.lane.interrupt()
        for state in self._states:
            if state.company_ns is None and self._has_company(state):
                state.company_ns = time.time_ns()

    def _measure_load(self) -> None:
        if time.monotonic() - self._measured_at < TICK_S:
            return
        self._measured_at = time.monotonic()
        self._admission.headroom.add(*self._meter.measure())
        for state in self._states:
            if state.is_failing and state.folder and self._has_restarted(state.folder):
                state.healed_at = time.monotonic()
                state.peak_at = min(state.peak_at, state.healed_at)

    def _has_restarted(self, run: str) -> bool:
        return read_events(self._logbook.folder / run / "events.jsonl").has(Rejoining)

    def _employ(self, state: LaneState) -> None:
        rows = self._list_open_rows(state)
        if state.unfit is not None:
            rows = list_heirs(rows, state.unfit.failed_over)
        is_needed = state.is_borrowed or any(is_sequel(row, state.last_row) for row in rows)
        is_surplus = len(self._list_staying()) > self._copies and not is_needed
        if not rows or is_surplus:
            if self._admission.has_room_for_removal():
                self._note_leaving(state, state.unfit, "")
                state.lane.send(None)
            return
        if self._admission.is_start_in_load() and self._is_lane_wanted():  # a row would keep the next start from having room
            return
        if not (rows := self._admission.list_fitting(rows)):
            return
        may_lack_room = not self._admission.is_measured and (self._is_lane_wanted() or self._admission.is_copy_starting())
        row = choose_row_of_lane(rows, state.last_row, may_lack_room)
        state.row = state.last_row = row
        state.folder, state.company_ns = "", None
        state.began_at, state.healed_at = time.monotonic(), math.inf
        state.peak_at = math.inf if self._admission.is_like_start(row) else time.monotonic()
        self._taken.add((row.service, row.failure))
        self._logbook.begin_row(row)
        state.lane.send(Attempt.begin(row, self._logbook.warned))

    def _has_company(self, state: LaneState) -> bool:
        """Even an idle copy may tip the load. But a row that restarts the project often overloads a small machine by itself."""
        others = [other for other in self._states if other is not state]
        if state.row is not None and restarts_project(state.row):
            return any(not other.is_idle or other.is_broken for other in others)
        return bool(others)

    def _is_lane_wanted(self) -> bool:
        staying = self._list_staying()
        if self._interruptions or not self._may_start:
            return False
        if self._brief.stage.request.plan.set_up and self._admission.is_copy_starting():  # the user's command may not bear a twin
            return False
        without_row = sum(state.row is None for state in staying)
        if without_row and not self._admission.headroom.is_copy_due(len(staying)):
            return False
        return len(staying) < self._copies and len(self._list_open_rows()) > without_row

    def _start_lane(self, is_borrowed: bool) -> None:
        work = partial(work_on_borrowed_copy, self._brief, self.unfit) if is_borrowed else partial(work_on_own_copy, self._brief)
        try:
            lane = Lane(work, [state.lane for state in self._states])
        except OSError as error:
            self._stop_starting(f"no process could be started: {error.strerror}")
            return
        started = lane_leftovers.identify_process(lane.pid)
        self._states.append(LaneState(lane, started, is_borrowed, peak_at=time.monotonic()))

    def _stop_starting(self, why: str) -> None:
        if self._may_start:
            self._logbook.say(f"note: no further copy is started beside the others, because {why}")
        self._may_start = False

    def _listen(self) -> None:
        readable = wait([state.lane.connection for state in self._states], TICK_S)
        for state in [state for state in self._states if state.lane.connection in readable]:
            if (message := state.lane.receive()) is not None:
                self._handle(state, message)
            else:
                self._bury(state)

    def _handle(self, state: LaneState, message: Message) -> None:
        match message:
            case Ready():
                state.is_ready = True
                self._admission.note_ready()
            case Begun(part):
                state.folder = part.folder
                self._logbook.update(part)
            case Played(attempt, unfit):
                state.unfit = unfit
                self._enter(state, attempt)
            case Leaving(unfit, error):
                self._note_leaving(state, unfit, error)

    def _enter(self, state: LaneState, attempt: Attempt) -> None:
        logbook, row = self._logbook, state.row
        assert row is not None
        state.row = None
        why = "" if state.company_ns is None else explain_disturbance(attempt, logbook.folder, logbook.record, state.company_ns)
        if why:
            logbook.set_aside(row, attempt, why)
            if why == OVERLOADED and (state.company_ns or 0) > self._reduced_ns:  # one overload may disturb several rows
                self._copies, self._reduced_ns = max(1, self._copies - 1), time.time_ns()
            return
        logbook.enter(attempt)
        if attempt.part.not_played != NOT_REACHED:
            logbook.conclude_row(attempt.part)

    def _note_leaving(self, state: LaneState, unfit: Unfit | None, error: str) -> None:
        if unfit is not None and not state.is_leaving and self._list_open_rows(state):
            self._logbook.note_fresh_start(unfit)
        state.is_leaving = True
        if error:
            self._stop_starting(error)
        if state.is_borrowed and (unfit is not None or state.unfit is not None or error):
            self.unfit = GIVEN_UP

    def _bury(self, state: LaneState) -> None:
        """Clean up after a lane that has ended."""
        self._states.remove(state)
        state.lane.reap()
        if not state.is_leaving and not self._interruptions:
            self._note_leaving(state, None, "the process of one has died")
        if self._interruptions < 2:  # a second one abandons the clean-up, as everywhere
            unfinished = state.folder if state.row is not None else ""
            lane_leftovers.remove_leftovers(state.lane.pid, state.started, unfinished)
        if state.row is None:
            return
        if state.folder:
            self._logbook.set_aside(state.row, self._salvage(replace(state.row, folder=state.folder)), BROKEN_OFF)
        else:  # its copy was found unfit before the row began
            self._logbook.restore(state.row)
            self._taken.remove((state.row.service, state.row.failure))

    def _salvage(self, part: Part) -> Attempt:
        """Return what the run of a lane that has ended without a word had seen until then."""
        if self._interruptions >= 2:
            return Attempt(part)
        plan = self._brief.stage.request.plan
        results = check_path(self._logbook.folder / part.folder, CheckRequest(budget=Budget(plan.check_timeout, plan.check_memory_mb)))
        return Attempt(part, results=None if results.valid is None else results)

    def _end_lanes(self) -> None:
        """End the lanes that an error of the command has left. A row that one of them has played still counts."""
        for state in self._states:
            state.lane.interrupt()
        for state in self._states:
            while (message := state.lane.receive()) is not None:
                if isinstance(message, Played):
                    with contextlib.suppress(Exception):  # that error may recur
                        self._enter(state, message.attempt)
            state.lane.reap()
            lane_leftovers.remove_leftovers(state.lane.pid, state.started, "")
