"""Measures how busy this machine's processors are, within the limits of this process: its CPU affinity, and its cgroups' quotas."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

PROC, GROUPS = Path("/proc"), Path("/sys/fs/cgroup")


class CpuLoad(NamedTuple):
    """The load between two readings.

    busy      the share of the cores' time that was not idle
    of_quota  the share of the tightest quota that was used; 0 without one
    runnable  the threads per core that wanted to run at the second reading
    """

    busy: float
    of_quota: float
    runnable: float


class _Reading(NamedTuple):
    at_s: float
    total_ticks: int
    idle_ticks: int
    runnable: float
    quota_s: dict[Path, float]  # cgroup -> its CPU seconds so far, divided by the cores that it may use


class CpuMeter:
    """Reads Linux's counters."""

    def __init__(self, proc: Path = PROC, groups: Path = GROUPS) -> None:
        self._proc, self._groups = proc, groups
        self._last = self._read()

    def measure(self) -> CpuLoad | None:
        """Return the load since the previous call, or None if this machine does not tell."""
        before, now = self._last, self._read()
        self._last = now
        if before is None or now is None or now.total_ticks <= before.total_ticks:
            return None
        idle = (now.idle_ticks - before.idle_ticks) / (now.total_ticks - before.total_ticks)
        quota_s = max((used_s - before.quota_s.get(group, used_s) for group, used_s in now.quota_s.items()), default=0.0)
        return CpuLoad(1 - idle, quota_s / (now.at_s - before.at_s), now.runnable)

    def _read(self) -> _Reading | None:
        if not hasattr(os, "sched_getaffinity"):
            return None
        try:
            rows = {name: values for name, *values in map(str.split, (self._proc / "stat").read_text().splitlines())}
            cores = [name for name in rows if name.removeprefix("cpu").isdigit()]
            usable = {f"cpu{number}" for number in os.sched_getaffinity(0)}.intersection(cores) or cores  # LXCFS renumbers them
            # user, nice, system, idle, iowait, irq, softirq, steal. The guests' time, which follows, is a part of the first two.
            ticks = [list(map(int, rows[name][:8])) for name in usable]
            runnable = (int(rows["procs_running"][0]) - 1) / max(1, len(cores))  # without this thread
            idle_ticks = sum(core[3] + core[4] for core in ticks)
        except (OSError, ValueError, LookupError):
            return None
        return _Reading(time.monotonic(), sum(map(sum, ticks)), idle_ticks, runnable, dict(self._read_quotas()))

    def _read_quotas(self) -> Iterator[tuple[Path, float]]:
        for group in self._list_groups(""):  # cgroup v2
            with contextlib.suppress(OSError, ValueError, KeyError):  # missing, or "max"
                quota, period = map(int, (self._groups / group / "cpu.max").read_text().split())
                counters = dict(map(str.split, (self._groups / group / "cpu.stat").read_text().splitlines()))
                yield group, int(counters["usage_usec"]) / 1e6 * period / quota
        for group in self._list_groups("cpu"):
            with contextlib.suppress(OSError, ValueError):
                quota = int((self._groups / "cpu" / group / "cpu.cfs_quota_us").read_text())
                if quota > 0:
                    period = int((self._groups / "cpu" / group / "cpu.cfs_period_us").read_text())
                    yield group, int((self._groups / "cpuacct" / group / "cpuacct.usage").read_text()) / 1e9 * period / quota

    def _list_groups(self, controller: str) -> list[Path]:
        """Return this process's cgroup and its parents. In a container, only the last one may be visible."""
        with contextlib.suppress(OSError):
            for line in (self._proc / "self" / "cgroup").read_text().splitlines():
                _, controllers, path = line.split(":", 2)
                if controller in controllers.split(","):
                    group = Path(path.strip("/"))
                    return [group, *group.parents]
        return []
