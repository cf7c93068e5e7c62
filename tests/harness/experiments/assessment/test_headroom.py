"""What fits beside the load that the machine has now."""

import pytest

from splitbrain.harness.experiments.assessment import room
from splitbrain.harness.experiments.assessment.headroom import Headroom


def make_headroom(loads, start_busy=0.5):
    headroom = Headroom(row_busy=0.25, start_busy=start_busy)
    for busy in loads:
        headroom.add(1.0, busy)
    return headroom


@pytest.mark.parametrize(("loads", "rows"), [([], 5), ([0.3, 0.3], 3), ([1.0] * 20 + [0.1, 0.1], 4), ([0.0] * 20 + [0.8, 0.8], 0)])
def test_only_the_recent_load_limits_the_rows(loads, rows):
    headroom = make_headroom(loads)
    assert headroom.allows(0, rows) and not headroom.allows(0, rows + 1)


@pytest.mark.parametrize(("start_busy", "starts"), [(0.1, 2), (0.5, 1), (0.7, 0)])
def test_a_start_needs_its_own_share_and_at_least_that_of_a_row(start_busy, starts):
    headroom = make_headroom([0.3, 0.3], start_busy)
    assert headroom.allows(starts, 0) and not headroom.allows(starts + 1, 0)


def test_without_a_measured_row_everything_fits():
    headroom = Headroom(row_busy=0.0, start_busy=1.0)
    headroom.add(1.0, 1.0)
    assert headroom.allows(4, 4)


def test_one_copy_more_is_kept_ready_than_can_be_busy():
    assert [make_headroom([]).is_copy_due(copies) for copies in (3, 4)] == [True, False]


def test_rows_that_wait_out_an_outage_keep_some_room():
    headroom = make_headroom([0.1, 0.1])
    assert headroom.allows(1, 0, playing=4) and not headroom.allows(1, 0, playing=5)


def test_rows_in_their_outage_keep_the_room_that_its_end_needs():
    headroom = make_headroom([0.1, 0.1])
    assert headroom.allows(0, 1, playing=4, failing=4) and not headroom.allows(0, 1, playing=5, failing=5)
    assert headroom.allows(0, 1, playing=5, failing=3)


def test_rows_that_are_ending_keep_their_whole_share():
    headroom = make_headroom([0.1, 0.1])
    assert headroom.allows(0, 1, playing=3, ending=3) and not headroom.allows(0, 1, playing=4, ending=4)
    assert headroom.allows(0, 1, playing=4, ending=2)


def test_a_start_keeps_its_room_through_a_quiet_moment():
    headroom = make_headroom([0.1, 0.1])
    assert headroom.allows(0, 2, starting=1) and not headroom.allows(0, 3, starting=1)


def test_one_quiet_row_among_busy_ones_gives_no_room(monkeypatch):
    monkeypatch.setattr(room, "list_shared_free_memory", list)
    rows = iter([(20.0, 0.65), (20.0, 0.65), (40.0, 0.4), (200.0, 0.2)])
    monkeypatch.setattr(room.WorkMeter, "measure", lambda _: next(rows))
    meter = room.RoomMeter(room.measure_baseline())
    assert [meter._count_fitting_copies() for _ in range(4)] == [1, 1, 1, room.MAX_COPIES]
