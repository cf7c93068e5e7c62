"""Which rows may begin beside what the lanes are doing."""

import math
import time

import pytest

from splitbrain.harness.experiments.assessment.admission import Admission
from splitbrain.harness.experiments.assessment.lane_state import LaneState
from splitbrain.harness.store.assessment import Part

MORE_THAN_CORES = 10_000


def make_starting_lane():
    return LaneState(None, "", is_borrowed=False, peak_at=time.monotonic())


def make_playing_lane():
    return LaneState(None, "", is_borrowed=False, peak_at=-math.inf, began_at=-math.inf, is_ready=True, row=Part("db", "clock-step", ""))


def list_fitting(lane, failures, containers=MORE_THAN_CORES):
    """Beside that lane, the CPU has room for a row, but not for a start."""
    admission = Admission([lane], row_busy=0.1, start_busy=0.85, containers=containers)
    admission.headroom.add(2.0, 0.3)
    return [row.failure for row in admission.list_fitting([Part("db", failure, "") for failure in failures])]


def test_a_row_that_restarts_several_services_needs_the_room_of_a_start():
    assert list_fitting(make_playing_lane(), ["restart-while-away", "primary-stop", "reboot"]) == ["primary-stop"]


def test_a_restart_that_leaves_cores_free_is_an_ordinary_row():
    assert list_fitting(make_playing_lane(), ["reboot"], containers=0) == ["reboot"]


@pytest.mark.parametrize(("make_lane", "fitting"), [(make_playing_lane, ["clock-step"]), (make_starting_lane, [])])
def test_a_new_address_waits_while_the_power_cut_has_no_room(make_lane, fitting):
    assert list_fitting(make_lane(), ["new-address", "clock-step", "power-cut"]) == fitting
