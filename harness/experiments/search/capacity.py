"""Decides from the measured load how many copies a search runs at once.

A real system mostly waits for its own timers, so several copies take about the time of one, until the machine is full. Beyond that, more
gain nothing and distort the outages. The search begins with one run. All CPU time is charged to the runs whose clients are at work, so
other programs make the estimate cautious.

Example: one run keeps the machine 25 % busy, so three fit into TARGET_BUSY. The others start one by one, whenever the CPU is not busy with
the start of another. If the three then need 95 %, the next one that ends is not replaced.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.core.util.machine_load import CpuMeter
from splitbrain.harness.core.util.memory import list_shared_free_memory

TARGET_BUSY = 0.85
SAMPLE_S = 0.9  # a little less than the interval at which a series asks
MIN_SAMPLES, MAX_SAMPLES = 6, 120
START_GAP_SAMPLES = 3  # by then, the load of a start shows
MIN_RUN_BYTES = 256 << 20
MEMORY_MARGIN = 2  # a system grows during its run, and the check comes last


class Sample(NamedTuple):
    """About a second of a search.

    running, loaded  the runs in progress, and those of them whose clients are at work
    busy             the share of the CPU that was used
    free             the free bytes of the machine, and of each cgroup with a limit
    """

    running: int
    loaded: int
    busy: float
    free: Sequence[int]


class Capacity:
    """Follows the load. `fitting` is the number of runs that the machine is believed to hold, which is at most `most`."""

    def __init__(self, most: int, free: Sequence[int]) -> None:
        self.most, self.fitting = most, 1
        self._free_at_first = free
        self._samples: deque[Sample] = deque(maxlen=MAX_SAMPLES)
        self._since_start = 0
        self._meter, self._sampled_at = CpuMeter(), time.monotonic()

    def measure(self, running: int, loaded: int) -> None:
        """Take a sample if one is due."""
        elapsed_s = time.monotonic() - self._sampled_at
        if elapsed_s < SAMPLE_S:
            return
        self._sampled_at += elapsed_s
        if (load := self._meter.measure()) is not None:
            self.add(Sample(running, loaded, max(load.busy, load.of_quota), list_shared_free_memory()))

    def add(self, sample: Sample) -> None:
        """Estimate again, with this sample."""
        self._samples.append(sample)
        self._since_start += 1
        loaded = [each for each in self._samples if each.loaded]
        if len(loaded) < MIN_SAMPLES:
            return
        # The cost of a few runs says little about many.
        step = 2 * max(each.loaded for each in loaded) + 1
        self.fitting = max(1, int(min(self.most, step, _fit_into_cpu(loaded), self._fit_into_memory(loaded))))

    def admit_run(self, running: int) -> bool:
        """Return whether another run may start now. If so, it is taken to have started."""
        if running:
            is_due = running < self.fitting and self._since_start >= START_GAP_SAMPLES
            if not is_due or self._samples[-1].busy > TARGET_BUSY:
                return False
        self._since_start = 0
        return True

    def _fit_into_memory(self, samples: Sequence[Sample]) -> float:
        fitting, latest = math.inf, samples[-1]
        free_by_limit = zip(*(sample.free for sample in samples), strict=False)
        for at_first, free in zip(self._free_at_first, free_by_limit, strict=False):
            run_bytes = max(MIN_RUN_BYTES, *((at_first - size) / sample.running for size, sample in zip(free, samples, strict=True)))
            spare_bytes = free[-1] - MIN_RUN_BYTES
            fitting = min(fitting, latest.loaded + spare_bytes / (MEMORY_MARGIN * run_bytes))
        return fitting


def _fit_into_cpu(samples: Sequence[Sample]) -> float:
    # Starts are bursts, and they wait for each other. With short runs, though, some copy is always starting.
    steady = [sample for sample in samples if sample.loaded == sample.running]
    if len(steady) >= MIN_SAMPLES:
        samples = steady
    cost = sum(sample.busy for sample in samples) / sum(sample.loaded for sample in samples)
    return TARGET_BUSY / cost if cost > 0 else math.inf
