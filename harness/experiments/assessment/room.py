"""Decides how many rows are played at once, from what the first copy has cost and from what forbids a second."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.settings.registry import list_installed_targets, list_registered
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.machine_load import CpuMeter
from splitbrain.harness.core.util.memory import list_shared_free_memory
from splitbrain.harness.core.util.platforms import is_linux
from splitbrain.harness.experiments.assessment.headroom import MAX_BUSY
from splitbrain.harness.experiments.search.capacity import MEMORY_MARGIN, MIN_RUN_BYTES
from splitbrain.harness.run.preparation.own_clients import has_own_clients
from splitbrain.harness.store.plan import Plan

MAX_COPIES = 4  # with more, most would be started for a single row
MIN_MEASURED_S = 3.0
ONE_AT_A_TIME = "--jobs 1 plays one at a time"


class WorkMeter:
    """Measures the machine's CPU from now on. All of its load is charged to what is measured, so other programs make estimates cautious."""

    def __init__(self) -> None:
        self._meter, self._began = CpuMeter(), time.monotonic()

    def measure(self) -> tuple[float, float]:
        """Return the seconds since the previous call, and the share of the CPU that was busy. That is all of it, if it is unknown."""
        load, since = self._meter.measure(), self._began
        self._began = time.monotonic()
        return self._began - since, 1.0 if load is None else max(load.busy, load.of_quota)


class Baseline(NamedTuple):
    """This process and its machine before the first copy. `free` has the free bytes of the machine, and of each cgroup with a limit."""

    environment: Mapping[str, str]
    free: Sequence[int]
    cpu: WorkMeter


class Room(NamedTuple):
    """How many copies may run at once. `obstacle` says why that is one for good, as a clause.

    `row_busy` is the share of the CPU that a row takes, if that was measured.
    """

    copies: int
    obstacle: str = ""
    row_busy: float = 0.0


def measure_baseline() -> Baseline:
    """Return the present state."""
    return Baseline(dict(os.environ), list_shared_free_memory(), WorkMeter())


class RoomMeter:
    """Measures the machine over all rows that are played alone. A single one may be a wait for a failover, which leaves it nearly idle."""

    def __init__(self, baseline: Baseline) -> None:
        self._baseline, self._meter = baseline, WorkMeter()
        self._elapsed_s = self._busy_s = self._row_busy = 0.0

    def estimate_room(self, located: Plan, jobs: int | None) -> Room:
        """Return the room once a row has ended. `located` is the plan with the present copy, and `jobs` replaces the measurement."""
        if located.copy is None or not clock.is_real():
            return Room(1)
        copies = jobs or self._count_fitting_copies()
        if copies == 1:
            return Room(1)
        return limit_room(copies, located, is_measured=jobs is None)._replace(row_busy=self._row_busy)

    def _count_fitting_copies(self) -> int:
        seconds, busy = self._meter.measure()
        self._elapsed_s += seconds
        self._busy_s += seconds * busy
        if self._elapsed_s < MIN_MEASURED_S:
            return 1
        self._row_busy = self._busy_s / self._elapsed_s
        return count_fitting_copies(self._row_busy, self._baseline.free, list_shared_free_memory())


def count_fitting_copies(busy: float, free_before: Sequence[int], free_now: Sequence[int]) -> int:
    """Return how many copies fit, if one keeps this share of the CPU busy, and has taken the memory that is no longer free."""
    # Rows that fit together only during an outage would overload the CPU at its end. `headroom.py` decides about more than two.
    fitting: float = MAX_COPIES if 2 * busy <= MAX_BUSY else 1
    for before, now in zip(free_before, free_now, strict=False):
        copy_bytes = max(0, before - now) + MIN_RUN_BYTES  # the row's own processes have ended by now
        fitting = min(fitting, 1 + (now - MIN_RUN_BYTES) / (MEMORY_MARGIN * copy_bytes))
    return max(1, int(fitting))


def limit_room(copies: int, located: Plan, is_measured: bool) -> Room:
    """Return the room that the project and the Engine leave for this many copies."""
    from splitbrain.harness.experiments import copy_series  # it loads Docker's SDK

    assert located.copy is not None
    model = json.loads(Path(located.copy.file).read_bytes())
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
    if located.copy.fixed_subnets is not None and (tie := _find_subnet_tie(located, located.copy)):
        return Room(1, f"only one copy at a time can have the project's fixed subnet, and {mask(tie)}")
    return Room(min(copies, most))


def _find_subnet_tie(located: Plan, copy: Copy) -> str:
    from splitbrain.harness.clusters.docker.copies.isolation.subnet_ties import find_subnet_tie

    built_in = set(list_registered("targets")) - {installed.name for installed in list_installed_targets()}
    if located.target and located.target not in built_in:
        return "your target may use its addresses"
    return find_subnet_tie(copy, [located.via, located.target_options, located.workload_options])
