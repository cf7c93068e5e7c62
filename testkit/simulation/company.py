"""Plays an assessment's rows as if each had company, so that a disturbed one is played again. Real lanes cannot share a virtual clock."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from unittest import mock

from splitbrain.harness.experiments.assessment.lane_state import LaneState
from splitbrain.harness.experiments.assessment.player import Attempt, Player
from splitbrain.harness.experiments.assessment.playing import Assessment
from splitbrain.harness.experiments.assessment.room import Room
from splitbrain.harness.experiments.assessment.side_by_side import SideBySide


@contextlib.contextmanager
def keep_company() -> Iterator[None]:
    """Within the block, one lane in this process plays each row once, and reports it as a real lane does."""
    with mock.patch.object(Assessment, "_play_until_room", return_value=Room(2)), mock.patch.object(SideBySide, "play", _play_in_turn):
        yield


def _play_in_turn(period: SideBySide) -> None:
    logbook = period._logbook
    player = Player(*period._brief, logbook.update)
    for row in logbook.list_waiting():
        attempt = Attempt.begin(row, logbook.warned)
        player.play_row(attempt)
        period._enter(LaneState(mock.Mock(), "", is_borrowed=True, peak_at=0.0, row=row, company_ns=1), attempt)
    period.unfit = player.unfit
