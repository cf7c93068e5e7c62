"""Simulates power loss and disk failure by shutting down a node's file system (FS_IOC_SHUTDOWN), which loses all unsynced writes.

Durability is a promise about power loss. Killing processes does not test it, because Linux still writes out their data. Each node needs its
own volume (`volumes.py`), and the name of the device's backing file is checked before each ioctl.

For a power loss, all nodes are frozen, then all disks are shut down, and then the fault backend kills the processes. So no node sees an
error or acknowledges anything after the power loss. A failed disk (EIO) is the same ioctl under running processes.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import struct
import tempfile
import time
from collections.abc import Callable
from typing import Any

from . import loops, volumes
from .files import opened_folder, snapshot_files
from .tails import save_tails
from .unsynced import postponing_close, save_unsynced, write_out_files

SHUTDOWN = 0x8004587D  # FS_IOC_SHUTDOWN
FLUSH_LOG, LOSE_LOG = 1, 2
RELEASE_TIMEOUT_S = 3.0  # shorter than a lease (8 s), after which the watchdog kills a silent agent; the fault backend retries
Finish = Callable[[int], "dict[str, Any]"]  # completes a power loss, given the remounted data folder, and returns evidence


def require_own_device(run: str, place: dict[str, Any], fd: int) -> str:
    """Return the loop device that holds a folder. Raise OSError unless this run created it."""
    device = str(place.get("device") or "")
    device_number = loops.device_of(fd)
    if not device or not loops.belongs_to(run, device) or not loops.belongs_to(run, device_number):
        raise OSError(errno.EPERM, f"its data is on the device {device_number}, which this run did not create, so it is not touched")
    return device


def shut_down(run: str, places: dict[str, dict[str, Any]], journal: str, seen: bool, unsynced: str = "lost") -> dict[str, dict[str, Any]]:
    """Shut down the nodes' disks in quick succession. Return node -> {"in_place", "returned", "at_ns", "before"?, "why"?}.

    `journal` is "lost" to discard the journal or "written" to flush it first. If `seen` is true, "before" is a snapshot of the files, for
    finding out what was lost. If a part of the `unsynced` data is to survive, "saved" is all of it. "at_ns" is the time of the shutdown on
    this machine's monotonic clock. "tails" are those of a plain power loss (`tails.py`).
    """
    results: dict[str, dict[str, Any]] = {}
    open_fds: dict[str, int] = {}
    with contextlib.ExitStack() as stack:
        close = stack.enter_context(postponing_close())
        # Do the slow work first (opening, checking, snapshots), so that the shutdowns below follow each other closely.
        for node, place in places.items():
            try:
                open_fds[node] = stack.enter_context(opened_folder(place))
                device = require_own_device(run, place, open_fds[node])
                results[node] = {"before": snapshot_files(open_fds[node], close)} if seen else {}
                if unsynced == "data":
                    write_out_files(open_fds[node])
                elif unsynced != "lost":
                    results[node]["saved"] = save_unsynced(open_fds[node], close)
                elif seen and journal == "lost":
                    results[node]["tails"] = save_tails(open_fds[node], close)
                results[node][volumes.NO_AUTO_FLUSH] = volumes.has_option(device, volumes.NO_AUTO_FLUSH)
                results[node]["open_files"] = _count_open_files(place["pids"], open_fds[node])
            except OSError as error:
                open_fds.pop(node, None)
                results[node] = {"in_place": False, "why": f"{node}: {error}"}
        # Shut all disks down, and only then verify each.
        flag = struct.pack("I", FLUSH_LOG if journal == "written" else LOSE_LOG)
        for node, fd in open_fds.items():
            try:
                fcntl.ioctl(fd, SHUTDOWN, flag)
                results[node].update(returned=0, at_ns=time.monotonic_ns())
            except OSError as error:
                results[node].update(returned=error.errno, in_place=False, why=f"{node}: the disk was not shut down: {error}")
        for node, fd in open_fds.items():
            if results[node].get("returned") == 0:
                is_down = is_shut_down(fd)
                results[node].update(
                    {"in_place": is_down} if is_down else {"in_place": False, "why": f"{node}: its disk still accepts writes"}
                )
    return results


def is_shut_down(fd: int) -> bool:
    """Return True if writing in the folder fails with EIO or ESHUTDOWN."""
    try:
        os.close(os.open(".", os.O_TMPFILE | os.O_RDWR | os.O_CLOEXEC, 0o600, dir_fd=fd))
    except OSError as error:
        return error.errno in (errno.EIO, errno.ESHUTDOWN)
    return False


def _count_open_files(pids: list[int], fd: int) -> int:
    """Count the files that these processes have open on the disk that holds `fd`."""
    device, count = os.fstat(fd).st_dev, 0
    for pid in pids:
        with contextlib.suppress(OSError):
            for number in os.listdir(f"/proc/{pid}/fd"):
                with contextlib.suppress(OSError):
                    count += os.stat(f"/proc/{pid}/fd/{number}").st_dev == device
    return count


def remount_disk(run: str, node: str, place: dict[str, Any], finish: Finish | None) -> dict[str, Any]:
    """Remount a node's disk, which replays its journal. Return {"replayed", "in_place"} and the result of `finish`, or raise OSError.

    The node's processes must be gone. If the cluster mounts the disk itself when the node starts, it is mounted here only briefly.
    """
    device, disk = str(place["device"]), "" if place.get("mounts") else str(place["disk"])
    if not loops.belongs_to(run, device):
        raise OSError(errno.EPERM, f"{node}: {device} was not created by this run")
    device_fd = os.open(device, os.O_RDONLY | os.O_CLOEXEC)  # an autoclear device would otherwise be freed between the two mounts
    try:
        if disk and os.path.ismount(disk):
            volumes.unmount(disk)
        deadline = time.monotonic() + RELEASE_TIMEOUT_S
        # The old mount must be gone from every namespace. Otherwise Linux would reuse the file system that was shut down.
        while volumes.is_in_use(device):
            if time.monotonic() > deadline:
                raise OSError(errno.EBUSY, f"{node}: {volumes.describe_user(device)} still uses the file system on {device}")
            time.sleep(0.005)
        replayed = volumes.has_journal_to_replay(device)
        start = time.monotonic()
        if disk:
            volumes.mount(device, disk)
            took_ms = (time.monotonic() - start) * 1e3
            evidence = _finish(run, {**place, "root": ""}, finish)
        else:
            took_ms, evidence = _mount_briefly(run, device, "/" if place.get("whole") else volumes.DATA, finish)
    finally:
        os.close(device_fd)
    return {"replayed": replayed, "in_place": True, "mount_ms": round(took_ms, 1), **evidence}


def _finish(run: str, place: dict[str, Any], finish: Finish | None) -> dict[str, Any]:
    if finish is None:
        return {}
    with opened_folder(place) as fd:
        require_own_device(run, place, fd)
        return finish(fd)


def _mount_briefly(run: str, device: str, data: str, finish: Finish | None) -> tuple[float, dict[str, Any]]:
    """Mount a disk briefly, which replays its journal, and return (mount time in ms, the result of `finish`).

    If we may not mount it, the cluster's own mount replays the journal later.
    """
    with tempfile.TemporaryDirectory() as mount_point:
        start = time.monotonic()
        try:
            volumes.mount(device, mount_point)
        except PermissionError:
            return 0.0, {}
        took_ms = (time.monotonic() - start) * 1e3
        try:
            return took_ms, _finish(run, {"root": mount_point, "data": data, "device": device}, finish)
        finally:
            volumes.unmount(mount_point)
