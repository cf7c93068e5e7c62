"""Decides how many rows are played at once, from what the first copy has cost and from what forbids a second."""

from __future__ import annotations

import json
import os
import time
from collections import deque
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.decisions.overload import WINDOW_S
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.machine_load import CpuMeter
from splitbrain.harness.core.util.memory import list_shared_free_memory
from splitbrain.harness.core.util.platforms import is_linux
from splitbrain.harness.experiments.search.capacity import MEMORY_MARGIN, MIN_RUN_BYTES, TARGET_BUSY
from splitbrain.harness.run.preparation.own_clients import has_own_clients
from splitbrain.harness.store.plan import Plan

MAX_COPIES = 4  # they start one after the other, so a further one would come too late
MIN_MEASURED_S = 3.0
RECENT_S = 10.0
START_CORES = 2  # which the start of a copy is assumed to keep busy, until one has been measured
START_WINDOW_S = 2 * WINDOW_S  # a small project's start is over before it could add up to an overload with another
ONE_AT_A_TIME = "--jobs 1 plays one at a time"


class Baseline(NamedTuple):
    """This process and its machine before the first copy. `free` has the free bytes of the machine, and of each cgroup with a limit."""

    environment: Mapping[str, str]
    free: Sequence[int]


class Room(NamedTuple):
    """How many copies may run at once. `obstacle` says why that is one for good, as a clause.

    With `has_spare`, nothing but the CPU's load speaks against one more. `row_busy` is the share of the CPU that a row takes, if measured.
    """

    copies: int
    obstacle: str = ""
    has_spare: bool = False
    row_busy: float = 0.0


def measure_baseline() -> Baseline:
    """Return the present state."""
    return Baseline(dict(os.environ), list_shared_free_memory())


class RoomMeter:
    """Measures the machine during one row. All of its load is charged to that row, so other programs make the estimate cautious."""

    def __init__(self, baseline: Baseline) -> None:
        self._baseline, self._meter, self._began = baseline, CpuMeter(), time.monotonic()
        self._row_busy = 0.0

    def estimate_room(self, located: Plan, jobs: int | None) -> Room:
        """Return the room once the row has ended. `located` is the plan with the present copy, and `jobs` replaces the measurement."""
        if located.copy is None or not clock.is_real():
            return Room(1)
        copies = jobs or self._count_fitting_copies()
        if copies == 1:
            return Room(1)
        room = limit_room(copies, located, is_measured=jobs is None)._replace(row_busy=self._row_busy)
        if jobs is not None or count_fitting_copies(0.0, self._baseline.free, list_shared_free_memory()) <= copies:
            return room
        return room._replace(has_spare=limit_room(copies + 1, located, is_measured=True).copies > copies)

    def _count_fitting_copies(self) -> int:
        load = self._meter.measure()
        if load is None or time.monotonic() - self._began < MIN_MEASURED_S:
            return 1
        self._row_busy = max(load.busy, load.of_quota)
        return count_fitting_copies(self._row_busy, self._baseline.free, list_shared_free_memory())


class _Sample(NamedTuple):
    seconds: float
    busy: float
    copies: int


class SharedLoad:
    """The CPU's load while rows run side by side. They mostly wait, so they often need less than the first row, which is short."""

    def __init__(self) -> None:
        self._recent: deque[_Sample] = deque()
        self._elapsed_s = self._busy_s = self._copy_s = 0.0

    def add(self, seconds: float, busy: float, copies: int) -> None:
        """Note that this many copies, running or starting, have kept this share of the CPU busy."""
        self._elapsed_s += seconds
        self._busy_s += seconds * busy
        self._copy_s += seconds * copies
        self._recent.append(_Sample(seconds, busy, copies))
        while sum(sample.seconds for sample in self._recent) - self._recent[0].seconds >= RECENT_S:
            self._recent.popleft()

    def fits(self, copies: int) -> bool:
        """Return whether this many fit, by the load so far and by the recent one. The latter alone may be that of a wait for a failover."""
        recent_copy_s = sum(sample.seconds * sample.copies for sample in self._recent)
        if self._elapsed_s < RECENT_S or not recent_copy_s:
            return False
        busy_per_copy = max(self._busy_s / self._copy_s, self._sum_recent_busy_s() / recent_copy_s)
        return copies * busy_per_copy <= TARGET_BUSY

    def has_headroom(self, row_busy: float) -> bool:
        """Return whether the latest load leaves room for a further row, which takes this share of the CPU."""
        return _measure_mean([(sample.seconds, sample.busy) for sample in reversed(self._recent)], WINDOW_S) + row_busy <= TARGET_BUSY

    def is_crowded(self) -> bool:
        """Return whether the recent load has been too high."""
        return self._sum_recent_busy_s() > TARGET_BUSY * sum(sample.seconds for sample in self._recent)

    def _sum_recent_busy_s(self) -> float:
        return sum(sample.seconds * sample.busy for sample in self._recent)


class StartLoad:
    """Tells what fits beside the start of a project's containers. That is the heaviest load, and a row that it disturbs is played twice.

    Such a *start* is that of a copy, or a row that restarts all of one. Here, `rows` are only the other rows.
    """

    def __init__(self, row_busy: float) -> None:
        self._row_busy = row_busy
        self._start_busy = min(1.0, START_CORES / (os.cpu_count() or 1))
        self._samples: list[tuple[float, float]] = []  # the seconds and the load of each
        self._is_alone = True

    def allows(self, starts: int, rows: int) -> bool:
        """Return whether these may run at once. How many rows may do so without a start is for `Room` to say."""
        if not starts or starts + rows == 1 or not self._row_busy:
            return True
        return starts * max(self._start_busy, self._row_busy) + rows * self._row_busy <= TARGET_BUSY

    def add(self, seconds: float, busy: float, is_alone: bool = True) -> None:
        """Note the load while a copy starts, and whether no row is played meanwhile."""
        self._is_alone &= is_alone
        self._samples.append((seconds, busy))

    def end_start(self) -> None:
        """If this start was alone throughout, expect the load of its busiest period from now on."""
        if self._samples and self._is_alone:
            self._start_busy = max(_measure_mean(self._samples[first:], START_WINDOW_S) for first in range(len(self._samples)))
        self._samples, self._is_alone = [], True


def _measure_mean(samples: Sequence[tuple[float, float]], window_s: float) -> float:
    """Return the mean of the first seconds. The machine counts as idle after the last sample."""
    total, left_s = 0.0, window_s
    for seconds, share in samples:
        total += min(seconds, left_s) * share
        left_s = max(0.0, left_s - seconds)
    return total / window_s


def count_fitting_copies(busy: float, free_before: Sequence[int], free_now: Sequence[int]) -> int:
    """Return how many copies fit, if one keeps this share of the CPU busy, and has taken the memory that is no longer free."""
    fitting = min(MAX_COPIES, TARGET_BUSY / busy) if busy > 0 else MAX_COPIES
    for before, now in zip(free_before, free_now, strict=False):
        copy_bytes = max(0, before - now) + MIN_RUN_BYTES  # the row's own processes have ended by now
        fitting = min(fitting, 1 + (now - MIN_RUN_BYTES) / (MEMORY_MARGIN * copy_bytes))
    return max(1, int(fitting))


def limit_room(copies: int, located: Plan, is_measured: bool) -> Room:
    """Return the room that the project and the Engine leave for this many copies."""
    from splitbrain.harness.clusters.docker.copies.isolation.networks import has_fixed_subnet  # these load Docker's SDK
    from splitbrain.harness.experiments import copy_series

    assert located.copy is not None
    model = json.loads(Path(located.copy.file).read_bytes())
    if has_fixed_subnet(model):
        return Room(1, copy_series.FIXED_SUBNET)
    if located.keep:
        return Room(1, "--keep keeps one copy")
    if not is_linux():  # `run/supervise.py` says why a fork is unsafe elsewhere
        return Room(1, "several need Linux")
    if located.target and has_own_clients(located.target):
        return Room(1, "your client can be confined to only one copy at a time")
    if is_measured and not copy_series.is_engine_measurable():
        return Room(1, f"{copy_series.UNMEASURED_ENGINE}; --jobs changes that")
    most = copy_series.MAX_NETWORKS // max(1, len(model.get("networks", ())))
    if most < 2:
        return Room(1, "Docker has too few subnets for the networks of two copies")
    return Room(min(copies, most))
