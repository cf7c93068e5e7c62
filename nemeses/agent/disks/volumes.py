"""Creates and removes volumes: a separate file system for each node, on a loop device, for power loss and for full or failed disks.

A file system that is shut down, filled or slowed must have no other user, and the node's data must be on it from the start. This needs
mkfs.ext4 and loop devices. The image file is deleted once its device is attached, so it disappears with the device. The journal is
committed as often as by default, so that a power loss drops nothing older than on a user's machine (see also `write_back.py`).
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import shutil
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterable
from typing import Any

from ..boot_links import create_link, remove_links
from ..processes.procfs import all_pids, read_command
from . import loops
from .mounts import mounts_of

FS = "ext4"
OPTIONS = "noinit_itable"
COMMIT_INTERVAL_S = 5.0  # ext4's default
NO_AUTO_FLUSH = "noauto_da_alloc"  # without this option, ext4 writes a file's data before it replaces another by a rename
SIZE = 1 << 30  # the image is sparse, so only written blocks take up space
DATA = "data"  # the node's folder on its volume, beside lost+found
MKFS = ("-q", "-F", "-m", "0", "-b", "4096", "-N", "32768", "-J", "size=16")  # -m 0: no space is reserved for root
# A user's server may preallocate gigabytes, or refuse to start without them. A sparse image reads as zeros, so nothing is initialised.
# RabbitMQ's limit on free space can be a multiple of the memory; in Bitnami's image, it is the memory's size by default.
WHOLE_SIZE = max(32 << 30, os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") * 5 // 2)
WHOLE_MKFS = ("-q", "-F", "-m", "0", "-b", "4096", "-J", "size=64", "-O", "^resize_inode,sparse_super2")
WHOLE_EXTENDED = "lazy_itable_init=1,lazy_journal_init=1,num_backup_sb=0"
MNT_DETACH = 2
UNMOUNT_TIMEOUT_S = 3.0
NEEDS_RECOVERY = 4  # ext4's incompatible feature "needs journal recovery"
PATH = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
_libc = ctypes.CDLL(None, use_errno=True)


def unavailable_reason() -> tuple[str, str]:
    """Return (why volumes cannot be created on this machine, a hint), or ("", "") if they can."""
    if shutil.which("mkfs.ext4", path=PATH) is None:
        return "the program mkfs.ext4 is not installed", "apt-get install e2fsprogs"
    try:
        os.close(os.open(loops.CONTROL, os.O_RDWR | os.O_CLOEXEC))
    except OSError as error:
        return f"loop devices cannot be used: {loops.CONTROL}: {error.strerror}", "run as root on a machine that allows loop devices"
    return "", ""


def create_volumes(plan: dict[str, Any]) -> dict[str, Any]:
    """Create volumes for a run's nodes, as described by `plan` (see `volume_command.py` for its keys).

    Return {"works": True, "devices": {node: path}, "links": {node: path}}, or clean up and return {"works": False, "why", "mend"}. If the
    plan is "whole", those that were created before a failure are kept, and "why" says why the others are missing.
    """
    if plan.get("alone"):
        unmount_copies()
    why, hint = unavailable_reason()
    if why:
        return {"works": False, "why": why, "mend": hint}
    devices: dict[str, str] = {}
    links: dict[str, str] = {}
    open_devices: list[int] = []
    try:
        for node, paths in plan["nodes"].items():
            if plan.get("whole"):
                _format_whole(paths["image"])
            else:
                _format(paths["image"], int(plan.get("size", SIZE)))
            if plan.get(NO_AUTO_FLUSH):  # stored in the superblock, so that it also applies when Docker mounts the volume
                _run_on_image(["tune2fs", "-E", f"mount_opts={NO_AUTO_FLUSH}"], paths["image"])
            try:
                device, loop = loops.attach(paths["image"], bool(plan["autoclear"]))
                open_devices.append(loop)
            finally:
                os.unlink(paths["image"])
            if paths.get("link"):
                links[node] = create_link(plan["run"], os.path.basename(device), device)
            devices[node] = device
            if paths.get("mount"):
                os.makedirs(paths["mount"], exist_ok=True)
                mount(device, paths["mount"])
    except OSError as error:
        if plan.get("whole") and devices:
            return {"works": True, "fs": FS, "devices": devices, "links": links, "why": error.strerror or str(error)}
        remove_volumes(plan["run"])
        return {
            "works": False,
            "why": f"a dedicated file system could not be created: {error}",
            "mend": "run as root; `losetup -a` lists the loop devices in use",
        }
    finally:
        for loop in open_devices:
            os.close(loop)
    return {"works": True, "fs": FS, "devices": devices, "links": links}


def _format(image: str, size: int) -> None:
    os.makedirs(os.path.dirname(image), exist_ok=True)
    with tempfile.TemporaryDirectory() as tree:
        os.chmod(tree, 0o755)
        os.mkdir(os.path.join(tree, DATA))
        os.chmod(os.path.join(tree, DATA), 0o1777)  # the node may run as any user
        with open(image, "wb") as file:
            file.truncate(size)
        _run_on_image(["mkfs.ext4", *MKFS, "-d", tree], image)


def _format_whole(image: str) -> None:
    """Create a file system that looks like a new Docker volume. With lost+found, Docker would not fill it, and initdb would refuse it."""
    with open(image, "wb") as file:
        file.truncate(WHOLE_SIZE)
    volume = os.stat(os.path.dirname(image))  # it belongs to the containers' root, also if the Engine remaps users
    _run_on_image(["mkfs.ext4", *WHOLE_MKFS, "-E", f"{WHOLE_EXTENDED},root_owner={volume.st_uid}:{volume.st_gid}"], image)
    _run_on_image(["debugfs", "-w", "-R", "rmdir lost+found"], image)


def _run_on_image(argv: list[str], image: str) -> None:
    result = subprocess.run([*argv, image], capture_output=True, text=True, env={**os.environ, "PATH": PATH}, stdin=subprocess.DEVNULL)
    if result.returncode:
        os.unlink(image)
        raise OSError(errno.EIO, f"{argv[0]} failed: {result.stderr.strip()[-200:]}")


def has_option(device: str, option: str) -> bool:
    """Return True if the device's file system is mounted with this option. Raise OSError if it is not mounted."""
    with open(f"/proc/fs/{FS}/{os.path.basename(device)}/options") as file:
        return option in file.read().split()


def mount(device: str, mount_point: str) -> None:
    """Mount a volume, which replays its journal. Raise OSError on failure."""
    if _libc.mount(device.encode(), os.fsencode(mount_point), FS.encode(), 0, OPTIONS.encode()) != 0:
        _raise_errno(f"mount {device}")


def unmount(mount_point: str, limit_s: float = UNMOUNT_TIMEOUT_S) -> None:
    """Unmount a volume, waiting up to `limit_s` for its last user. Raise OSError on failure (EBUSY if it is still in use)."""
    deadline = time.monotonic() + limit_s
    while _libc.umount2(os.fsencode(mount_point), 0) != 0:
        if ctypes.get_errno() != errno.EBUSY or time.monotonic() > deadline:
            _raise_errno(f"umount {mount_point}")
        time.sleep(0.002)


def _raise_errno(operation: str) -> None:
    code = ctypes.get_errno()
    raise OSError(code, f"{operation}: {os.strerror(code)}")


def is_in_use(device: str) -> bool:
    """Return True if the device's file system is mounted in any namespace."""
    return os.path.isdir(f"/sys/fs/{FS}/{os.path.basename(device)}")


def describe_user(device: str) -> str:
    """Describe the first process whose mount namespace has the device mounted."""
    for pid in sorted(all_pids()):
        with contextlib.suppress(OSError):
            if any(each.device == _derive_number(device) for each in mounts_of(pid)):
                return f"process {pid} ({' '.join(read_command(pid)).strip()[:80] or 'of the kernel'})"
    return "somebody"


def unmount_copies() -> None:
    """Unmount all runs' volumes in this namespace. Inherited copies of their mounts would keep a failed disk from being remounted."""
    for device in loops.devices_of(""):
        for mount_point in mount_points(device):
            _libc.umount2(os.fsencode(mount_point), MNT_DETACH)


def has_journal_to_replay(device: str) -> bool:
    """Return True if the file system was not unmounted cleanly, so that the next mount will replay its journal."""
    with open(device, "rb") as file:
        file.seek(1024 + 96)  # s_feature_incompat in the superblock
        word = file.read(4)
    if len(word) < 4:
        raise OSError(errno.ENXIO, f"{device} no longer holds a file system")
    (features,) = struct.unpack("<I", word)
    return bool(features & NEEDS_RECOVERY)


def mount_points(device: str) -> list[str]:
    """Return the device's mount points in this namespace, newest first."""
    number = _derive_number(device)
    with open("/proc/self/mountinfo") as file:
        fields = [line.split() for line in file]
    return [each[4].encode().decode("unicode_escape") for each in reversed(fields) if each[2] == number]


def _derive_number(device: str) -> str:
    return f"{loops.LOOP_MAJOR}:{device[len('/dev/loop') :]}"


def remove_volumes(run: str) -> tuple[list[str], list[str]]:
    """Unmount and free a run's volumes, if any. Return descriptions of (what was removed, what could not be)."""
    remove_links(run, "loop*")  # first, since a device that is freed may become another's
    removed, failures = [], []
    for device in list(loops.devices_of(run)):
        try:
            for mount_point in mount_points(device):
                if _libc.umount2(os.fsencode(mount_point), MNT_DETACH) != 0:
                    _raise_errno(f"umount {mount_point}")
            loops.detach(device)
            removed.append(f"the volume on {device}")
        except OSError as error:
            failures.append(f"the volume on {device}: {error}")
    return removed, failures


def flush(paths: Iterable[str]) -> None:
    """Sync the file systems of these folders, as `sync -f` does. Raise OSError on failure."""
    for path in paths:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            if _libc.syncfs(fd) != 0:
                _raise_errno(f"sync of {path}")
        finally:
            os.close(fd)
