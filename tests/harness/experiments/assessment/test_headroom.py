"""What fits beside the load that the machine has now."""

import pytest

from splitbrain.harness.experiments.assessment.headroom import Headroom


def make_headroom(loads, start_work_s=4.0):
    headroom = Headroom(row_busy=0.25, start_work_s=start_work_s)
    for busy in loads:
        headroom.add(1.0, busy)
    return headroom


@pytest.mark.parametrize(("loads", "rows"), [([], 3), ([0.3, 0.3], 2), ([1.0] * 20 + [0.1, 0.1], 3), ([0.0] * 20 + [0.8, 0.8], 0)])
def test_only_the_recent_load_limits_the_rows(loads, rows):
    headroom = make_headroom(loads)
    assert headroom.allows(0, rows) and not headroom.allows(0, rows + 1)


@pytest.mark.parametrize(("start_work_s", "fits"), [(1.0, True), (4.0, True), (6.0, False)])
def test_a_start_needs_room_for_all_its_work(start_work_s, fits):
    assert make_headroom([0.3, 0.3], start_work_s).allows(1, 0) == fits


def test_a_first_start_with_a_build_does_not_count_against_later_ones():
    headroom = make_headroom([0.3, 0.3], start_work_s=60.0)
    headroom.note_start(2.0)
    headroom.note_start(30.0)
    assert headroom.allows(1, 0)


def test_without_a_measured_row_everything_fits():
    headroom = Headroom(row_busy=0.0, start_work_s=60.0)
    headroom.add(1.0, 1.0)
    assert headroom.allows(4, 4)


def test_one_copy_more_is_kept_ready_than_can_be_busy():
    assert [make_headroom([]).is_copy_due(copies) for copies in (3, 4)] == [True, False]
