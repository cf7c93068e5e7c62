"""When a copy is started or removed beside the rows that are playing. Lanes, time and load are imitated."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from splitbrain.harness.experiments.assessment import admission, lane_state, side_by_side
from splitbrain.harness.experiments.assessment.lane import Leaving, Ready
from splitbrain.harness.experiments.assessment.player import Unfit
from splitbrain.harness.experiments.assessment.room import Room
from splitbrain.harness.store.assessment import AssessedService, Part

LATER_ROWS = ["primary-stop", "primary-freeze", "clock-step"]


class Machine:
    """One lane plays the row `first`, and there is memory for three copies."""

    def __init__(self, monkeypatch, first, no_takeover="", start_busy=0.3, containers=1):
        self.now, self.busy, self.has_healed, self.lanes = 0.0, 0.05, False, []
        monkeypatch.setattr(admission, "count_cores", lambda: 2)
        for module in (admission, lane_state, side_by_side):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.now, time_ns=lambda: 0))
        monkeypatch.setattr(side_by_side, "WorkMeter", lambda: SimpleNamespace(measure=lambda: (side_by_side.TICK_S, self.busy)))
        monkeypatch.setattr(side_by_side, "Lane", self._start_lane)
        monkeypatch.setattr(side_by_side.lane_leftovers, "identify_process", str)
        brief, logbook = Mock(), Mock(warned=[])
        brief.stage.start_busy, brief.stage.request.plan.set_up = start_busy, ""
        brief.stage.count_containers.return_value = containers
        logbook.record.services = [AssessedService("db", "", 3, no_takeover=no_takeover)]
        logbook.list_waiting.return_value = [Part("db", first, "")]
        self.period = side_by_side.SideBySide(brief, logbook, Room(3, row_busy=0.25), None)
        self.period._has_restarted = lambda _: self.has_healed
        self.period._start_lane(is_borrowed=True)
        self.finish_start()
        self.wait(5)
        self.period._states[0].folder = "run"
        logbook.list_waiting.return_value = [Part("db", failure, "") for failure in LATER_ROWS]

    def _start_lane(self, *_):
        self.lanes.append(Mock())
        return self.lanes[-1]

    def finish_start(self):
        self.period._handle(self.period._states[-1], Ready())

    def wait(self, seconds):
        for _ in range(round(seconds / side_by_side.TICK_S)):
            self.now += side_by_side.TICK_S
            self.period._steer()

    def count_begun_rows(self):
        return sum(lane.send.call_count for lane in self.lanes)


@pytest.mark.parametrize("failure", ["primary-kill", "restart-while-away"])
def test_no_copy_starts_until_a_failover_has_ended(monkeypatch, failure):
    machine = Machine(monkeypatch, failure)
    machine.wait(60)
    assert len(machine.lanes) == 1
    machine.has_healed = True
    machine.wait(1)
    assert len(machine.lanes) > 1


@pytest.mark.parametrize(("failure", "no_takeover"), [("replica-restart", ""), ("primary-kill", "it has only one node")])
def test_a_failure_without_a_failover_keeps_no_copy_from_starting(monkeypatch, failure, no_takeover):
    machine = Machine(monkeypatch, failure, no_takeover)
    machine.wait(1)
    assert len(machine.lanes) > 1


def test_beside_a_row_that_only_waits_two_copies_start_in_turn_and_then_play_together(monkeypatch):
    machine = Machine(monkeypatch, "primary-kill", start_busy=0.8)
    machine.has_healed = True
    machine.wait(15)
    for lanes in (2, 3):
        assert (len(machine.lanes), machine.count_begun_rows()) == (lanes, 1)
        machine.busy = 0.85
        machine.wait(10)
        machine.finish_start()
        machine.busy = 0.05
        machine.wait(3)
    machine.wait(3)
    assert machine.count_begun_rows() == 3


@pytest.mark.parametrize(("failure", "busy", "must_wait"), [("reboot", 0.9, True), ("reboot", 0.05, False), ("disk-full", 0.9, False)])
def test_a_spoiled_copy_is_not_removed_during_a_restart_that_fills_the_machine(monkeypatch, failure, busy, must_wait):
    machine = Machine(monkeypatch, failure)
    machine.period._start_lane(is_borrowed=False)
    machine.finish_start()
    machine.period._states[1].unfit, machine.period._may_start, machine.busy = Unfit("it is broken"), False, busy
    machine.period._admission.headroom.add(10.0, busy)
    machine.wait(10)
    assert machine.lanes[1].send.called is not must_wait
    machine.has_healed = True
    machine.wait(4)
    machine.lanes[1].send.assert_called_once_with(None)


def test_a_spoiled_copy_is_removed_before_a_restart_begins_on_another(monkeypatch):
    machine = Machine(monkeypatch, "clock-step", start_busy=0.8, containers=2)
    period = machine.period
    period._start_lane(is_borrowed=False)
    machine.finish_start()
    period._may_start = False
    period._states[0].row, period._states[1].unfit = None, Unfit("it is broken")
    period._logbook.list_waiting.return_value = [Part("db", "reboot", "")]
    machine.wait(5)
    assert period._states[0].row is None
    machine.lanes[1].send.assert_called_once_with(None)


@pytest.mark.parametrize(("unfit", "has_company"), [(None, False), (Unfit("changed", is_routine=True), False), (Unfit("broken"), True)])
def test_an_idle_copy_can_disturb_a_restart_only_if_it_is_broken(monkeypatch, unfit, has_company):
    machine = Machine(monkeypatch, "reboot")
    machine.period._start_lane(is_borrowed=False)
    machine.finish_start()
    restarting, idle = machine.period._states
    idle.unfit = unfit
    assert machine.period._has_company(restarting) is has_company


def test_the_command_learns_that_its_copy_is_spoiled_if_that_lane_is_interrupted_before_its_dismissal(monkeypatch):
    period = Machine(monkeypatch, "reboot").period
    (borrowed,) = period._states
    borrowed.row, borrowed.unfit = None, Unfit("it is broken")
    period._handle(borrowed, Leaving())
    assert period.unfit is not None
