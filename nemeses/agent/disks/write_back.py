"""Writes old data out to the run's disks, as Linux does by default, so that the size of a loss does not depend on the host's settings.

Linux writes a file's dirty pages 30 to 35 s after the first of them was changed, and ext4 commits the file's new size within 5 s more.
A host can postpone the first step without limit (vm.dirty_expire_centisecs, vm.dirty_writeback_centisecs). Those settings apply to the
whole machine, so they are left alone, and a child of the agent does that step. The agent itself must not wait for a slow disk.

A change shows in the file's ctime, also if it is made through mmap. Only files that are due are opened, since a close can make ext4 write
the file (`postponing_close`). Between two scans, nothing is open that could keep a disk from being unmounted.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Iterable

from ..descriptors import wait_readable
from ..processes.procfs import all_pids
from . import loops, volumes
from .files import open_folder, walk
from .mounts import mounts_of
from .several import read_device_number
from .unsynced import write_out_file

EXPIRY_S = 30.0  # Linux's default
SCAN_INTERVAL_S = 2.0
CTIME_RESOLUTION_NS = 20_000_000  # changes within one tick of the kernel's clock can have the same ctime


class WriteBack:
    """The child that writes old data out. It ends when its pipe closes, and so at the latest with the agent."""

    def __init__(self, owner: str, devices: Iterable[str]) -> None:
        disks = [DiskScanner(owner, device) for device in devices]
        read_end, self._pipe = os.pipe()
        if os.fork() == 0:
            try:
                _leave_agent(read_end)
                _scan_until_closed(read_end, disks)
            finally:
                os._exit(0)
        os.close(read_end)
        os.set_blocking(self._pipe, False)

    def note_sync(self, began_ns: int) -> None:
        """Tell the child that all changes before this time of the wall clock are on the disks, so that later ones get their full time."""
        with contextlib.suppress(BlockingIOError):  # the child waits for a slow disk; it only writes some data earlier
            os.write(self._pipe, began_ns.to_bytes(8, "big"))


def _leave_agent(pipe: int) -> None:
    """Close the agent's pipes, which must end when the agent does."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    for fd in set(map(int, os.listdir("/proc/self/fd"))) - {pipe}:
        with contextlib.suppress(OSError):
            os.close(fd)


def _scan_until_closed(pipe: int, disks: list[DiskScanner]) -> None:
    while True:
        if not wait_readable([pipe], SCAN_INTERVAL_S):
            for disk in disks:
                with contextlib.suppress(OSError):  # the disk has failed, or is being unmounted
                    disk.scan()
        elif message := os.read(pipe, 8):
            for disk in disks:
                disk.files = AgingFiles(int.from_bytes(message, "big"), is_synced=True)
        else:
            return


class AgingFiles:
    """Decides when the files of one disk are due. Changes before `start_ns` are due at once, unless the disk `is_synced`."""

    def __init__(self, start_ns: int, is_synced: bool) -> None:
        self._start_ns = start_ns - CTIME_RESOLUTION_NS
        self._is_synced = is_synced
        self._written: dict[int, int] = {}  # inode -> its ctime when it had no dirty page
        self._due_at: dict[int, float] = {}

    def list_due(self, ctimes: dict[int, int], now: float) -> list[int]:
        """Return the inodes to write out, given the ctime of each and the monotonic time."""
        written, due_at = {}, {}
        for inode, ctime in ctimes.items():
            is_old = ctime < self._start_ns
            if self._written.get(inode) == ctime or (is_old and self._is_synced):
                written[inode] = ctime
            elif is_old:
                due_at[inode] = now
            else:
                due_at[inode] = self._due_at.get(inode, now + EXPIRY_S)
        self._written, self._due_at = written, due_at
        self._start_ns = 0  # only the first scan relies on the wall clock, which a fault may set
        return [inode for inode, moment in due_at.items() if moment <= now]

    def note_written(self, inode: int, ctime: int) -> None:
        """Record that the file's changes up to this ctime are on the disk."""
        self._written[inode] = ctime
        del self._due_at[inode]


class DiskScanner:
    """Follows one disk from mount to mount, and writes its due files out."""

    def __init__(self, owner: str, device: str) -> None:
        self._owner, self._device = owner, device
        self._pid = os.getpid()  # the last process in whose namespace the disk was found
        self.files = AgingFiles(time.time_ns(), is_synced=False)

    def scan(self) -> None:
        """Write out the files that are due. A disk that is not mounted has no dirty pages."""
        root = self._open_root()
        if root is None:
            return
        try:
            self._write_due_files(root)
        finally:
            os.close(root)

    def _write_due_files(self, root: int) -> None:
        device = os.fstat(root).st_dev
        paths, ctimes = {}, {}
        for path, status in walk(root):
            if status.st_dev == device:
                paths[status.st_ino] = path
                ctimes[status.st_ino] = status.st_ctime_ns
        due = self.files.list_due(ctimes, time.monotonic())
        if due:
            time.sleep(CTIME_RESOLUTION_NS / 1e9)  # so that a change after the write has another ctime
        for inode in due:
            with contextlib.suppress(OSError):  # it was renamed or removed; the next scan shows which
                write_out_file(root, paths[inode])
                self.files.note_written(inode, ctimes[inode])

    def _open_root(self) -> int | None:
        if not volumes.is_in_use(self._device):
            return None
        for pid in [self._pid, *sorted(all_pids(), reverse=True)]:  # a node's processes are among the newest
            with contextlib.suppress(OSError):
                root = self._open_root_in(pid)
                if root is not None:
                    self._pid = pid
                    return root
        return None

    def _open_root_in(self, pid: int) -> int | None:
        number = read_device_number(self._device)
        for mount in mounts_of(pid):
            if mount.device == number and mount.root == "/":
                root = open_folder({"root": f"/proc/{pid}/root", "data": mount.point})
                if loops.device_of(root) == number and loops.belongs_to(self._owner, number):
                    return root
                os.close(root)
        return None
