"""What the command knows about each of its lanes (`lane.py`)."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass

from splitbrain.harness.experiments.assessment.headroom import SHOWN_AFTER_S
from splitbrain.harness.experiments.assessment.lane import Lane
from splitbrain.harness.experiments.assessment.order import restarts_project
from splitbrain.harness.experiments.assessment.player import Unfit
from splitbrain.harness.store.assessment import Part


@dataclass
class LaneState:
    """The state of one lane.

    started      tells its process from a later one with the same id
    row          the one that it plays, as it was before that
    last_row     the same, but it stays when that row has ended
    folder       that of the row's run, once it has one
    company_ns   the wall clock when that row first had company
    began_at     the time.monotonic() at which it got that row
    peak_at      the time.monotonic() at which the peak of its row has begun; infinity while that is yet to come
    healed_at    the time.monotonic() at which a node of its row began to rejoin; infinity until then
    unfit        why its copy suits no further row, or only those that start from a failover
    """

    lane: Lane
    started: str
    is_borrowed: bool
    peak_at: float
    began_at: float = 0.0
    is_ready: bool = False
    is_leaving: bool = False
    healed_at: float = math.inf
    row: Part | None = None
    last_row: Part | None = None
    folder: str = ""
    company_ns: int | None = None
    unfit: Unfit | None = None

    @property
    def is_idle(self) -> bool:
        """Whether it neither plays a row, nor starts or removes its copy."""
        return self.is_ready and self.row is None and not self.is_leaving

    @property
    def is_broken(self) -> bool:
        """Whether a row has left its copy unhealthy. That may take any share of the CPU, even without a load."""
        return self.unfit is not None and not self.unfit.is_routine

    @property
    def is_failing(self) -> bool:
        """Whether it plays a row of which no node has begun to rejoin."""
        return self.row is not None and self.healed_at == math.inf

    @property
    def is_restarting(self) -> bool:
        """Whether its row restarts all containers, and is not yet past that."""
        return self.row is not None and restarts_project(self.row) and time.monotonic() < self.healed_at + SHOWN_AFTER_S

    @property
    def is_starting(self) -> bool:
        """Whether it starts a copy."""
        return not self.is_ready and not self.is_borrowed and not self.is_leaving
