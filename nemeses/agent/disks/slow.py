"""Slows a node's disk by limiting its bytes and operations per second.

Failure detectors do not notice a disk that is slow but not dead. This uses the throttling of the cgroup controller blkio (v1) or io (v2),
in a group that holds only the node (`cgroups.py`), so that other users of the disk are not slowed. With v1, Linux still writes back
unsynced data at full speed.
"""

from __future__ import annotations

import errno
import os
import re
import time
from collections.abc import Iterable
from typing import Any

from ..limits.cgroups import NodeGroups, find_hierarchy, read
from ..limits.group_values import group_key
from ..processes.process import node_processes
from ..processes.trial_child import call_in_child
from ..undo.claims import Claims, ReleaseSummary, summarize_release
from ..undo.ledger import Ledger
from . import loops
from .files import opened_folder

PROBE_S, MAX_PROBE_BYTES = 0.25, 1 << 20
MAX_PROBE_S = 1.0  # the probe queues behind the node's own writes, and the watchdog kills an agent that waits for all of them
SECTOR = 512
BURST = 2  # operations that Linux lets through without delay


def io_groups(ledger: Ledger) -> NodeGroups | None:
    """Return the control groups for throttling disks, or None if this machine has no such controller."""
    for name in ("blkio", "io"):
        hierarchy = find_hierarchy(name)
        if hierarchy is not None and (hierarchy.version == 2 or os.path.exists(f"{hierarchy.mount}/blkio.throttle.write_bps_device")):
            return NodeGroups(ledger, name, hierarchy)
    return None


def throttle_mechanism(groups: NodeGroups | None) -> dict[str, Any]:
    """Return the mechanism that slows disks on this machine, or why there is none."""
    hint = "run as root, on a kernel with CONFIG_BLK_DEV_THROTTLING and its cgroup mounted"
    if groups is None:
        return {"works": False, "why": "no writable blkio or io cgroup controller supports throttling", "mend": hint}
    if why := groups.unavailable_reason():
        return {"works": False, "why": why, "mend": hint}
    return {"name": "blkio.throttle" if groups.hierarchy.version == 1 else "cgroup io.max", "works": True}


def whole_disk(device_number: str) -> str:
    """Return the disk that holds a partition, since only whole disks can be throttled. Raise OSError for overlay, tmpfs and the like."""
    sysfs_path = os.path.realpath(f"/sys/dev/block/{device_number}")
    if not os.path.isdir(sysfs_path):
        raise OSError(errno.ENODEV, f"its data is not on a block device ({device_number}), so it cannot be slowed")
    if os.path.exists(f"{sysfs_path}/partition"):
        sysfs_path = os.path.dirname(sysfs_path)
    with open(f"{sysfs_path}/dev") as file:
        return file.read().strip()


def bytes_transferred(counters: str, device: str) -> int:
    """Return the bytes read and written on a device, parsed from a control group's counters (v1 or v2)."""
    lines = [line for line in counters.splitlines() if line.startswith(f"{device} ")]
    return sum(int(number) for line in lines for number in re.findall(r" (?:Read |Write |[rw]bytes=)(\d+)", line))


class DiskThrottler:
    """One fault's throttle on one node's disk.

    `bytes_per_s` and `per_s` (operations per second) are the limits; 0 means no limit. `sectors` counts the node's I/O under the throttle.
    """

    def __init__(self, groups: NodeGroups, claims: Claims, node: str, place: dict[str, Any], bytes_per_s: int, per_s: int) -> None:
        self._groups, self.node, self._claims = groups, node, claims
        self.place, self.bytes_per_s, self.per_s = place, bytes_per_s, per_s
        self.where = ""  # the claim key: the group and the device
        self._group, self._last_count, self.sectors = "", 0, 0
        with opened_folder(place, "disk" if place.get("disk") else "data") as fd:
            self.device = whole_disk(loops.device_of(fd))

    def enter(self) -> None:
        """Find or create the node's own control group. Raise OSError on failure."""
        processes = node_processes(self.place["pids"], self.place["netns"])
        if not processes:
            raise OSError(errno.ESRCH, "it has no running process: already down")
        group = self._group = self._groups.enter(self.node, processes)
        self.where = f"{group_key(group, self._groups.hierarchy, self._groups.controller)} {self.device}"

    def apply(self, throttlers: Iterable[DiskThrottler]) -> None:
        """Apply the strictest limits among this node's throttles. This is idempotent.

        Raise OSError on failure, or if the node's own limits are already that strict.
        """
        bytes_per_s, per_s = ([getattr(each, name) for each in throttlers] for name in ("bytes_per_s", "per_s"))
        # The request is [bytes read, bytes written, reads, writes] per second, each the smallest nonzero limit.
        limits = [min(filter(None, each), default=0) for each in (bytes_per_s, bytes_per_s, per_s, per_s)]
        claim_result = self._claims.acquire("disk", {self.where: limits}).get(self.where)
        if claim_result is None or claim_result.why:
            raise OSError(claim_result.why if claim_result is not None else "it has just exited")
        if all(0 < original <= limit for original, limit in zip(claim_result.was, limits) if limit):
            raise OSError("its existing I/O limits are already that strict: use a lower limit")

    def reapply(self, place: dict[str, Any], throttlers: Iterable[DiskThrottler]) -> None:
        """Apply the limits again, after the node has restarted or another fault has ended. Raise OSError on failure."""
        self.place = place
        self.enter()
        self.apply(throttlers)

    def undo(self) -> ReleaseSummary:
        """Restore the original limits, unless another harness slows the disk too."""
        summary = summarize_release(self.node, self._claims.release("disk", [self.where]))
        return ReleaseSummary(summary.left + self._groups.leave(self.node), summary.notes)

    def update_sector_count(self) -> None:
        """Add the group's I/O on the device since the last call to `sectors`. Other users of the device are not counted."""
        name = "blkio.throttle.io_service_bytes" if self._groups.hierarchy.version == 1 else "io.stat"
        try:
            count = bytes_transferred(read(f"{self._group}/{name}"), self.device) // SECTOR
        except OSError:  # a container's group is removed when the container exits
            count = 0
        self.sectors += max(0, count - self._last_count)
        self._last_count = count

    def measure(self) -> tuple[float, float]:
        """Time synced writes in the node's group. Return (the seconds taken, up to MAX_PROBE_S, and the least that the throttle allows)."""
        # Choose the number and size of the writes so that they take about PROBE_S under the throttle.
        writes = max(4, int(self.per_s * PROBE_S)) if self.per_s else 1
        size = min(MAX_PROBE_BYTES, max(4096, int(self.bytes_per_s * PROBE_S / writes))) if self.bytes_per_s else 4096
        expected = max(writes * size / self.bytes_per_s if self.bytes_per_s else 0.0, (writes - BURST) / self.per_s if self.per_s else 0.0)
        try:
            took = call_in_child(lambda: self._time_synced_writes(size, writes, max(expected, 2 * PROBE_S)), MAX_PROBE_S)
        except TimeoutError:
            took = MAX_PROBE_S
        except OSError as error:
            raise OSError(errno.EIO, f"a test write in its cgroup failed: {error.strerror or error}") from None
        return float(took), min(expected / 2, MAX_PROBE_S)  # half, as a tolerance

    def _time_synced_writes(self, size: int, writes: int, enough_s: float) -> float:
        self._groups.join(self.node)  # the limit applies to the group, so the writer, a child process, must be a member
        with opened_folder(self.place, "disk" if self.place.get("disk") else "data") as fd:
            probe = os.open(".", os.O_TMPFILE | os.O_RDWR | os.O_CLOEXEC, 0o600, dir_fd=fd)
            start = time.monotonic()
            for _ in range(writes):
                os.write(probe, os.urandom(size))
                os.fsync(probe)
                if time.monotonic() - start > enough_s:
                    break  # the last write of a probe that is killed at MAX_PROBE_S would count as the node's
            return time.monotonic() - start
