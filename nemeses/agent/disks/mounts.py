"""Reads a process's mounts, and maps its paths to locations on a device.

Two containers may know one folder under different names: through a link on the host, as a subfolder of another mount, or as a volume that
is a bind mount. Only the device and the path on it reveal what they share. This reads /proc/PID/mountinfo, and uses /proc/PID/root to see
paths as the process does.
"""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from ..processes.process import namespace
from ..processes.procfs import all_pids, list_open_files

MAX_SYMLINKS = 40  # the same limit as Linux


class Mount(NamedTuple):
    """One mount: the folder (or file) `root` of the file system on `device` appears at `point`."""

    device: str
    root: str
    point: str
    read_only: bool
    kind: str  # file system type: ext4, overlay, nfs4, ...


def mounts_of(pid: int | str) -> list[Mount]:
    """Return a process's mounts in order: of two at the same point, the later hides the earlier. Raise OSError if it is gone."""
    mounts = []
    with open(f"/proc/{pid}/mountinfo", errors="surrogateescape") as file:
        for line in file:
            # A line is "ID PARENT DEVICE ROOT POINT OPTIONS ... - TYPE SOURCE OPTIONS" (see proc(5)).
            before, _, after = line.rstrip("\n").partition(" - ")
            fields, (kind, _, options) = before.split(" "), after.split(" ")[:3]
            read_only = "ro" in [*fields[5].split(","), *options.split(",")]
            mounts.append(Mount(fields[2], _unescape(fields[3]), _unescape(fields[4]), read_only, kind))
    return mounts


def _unescape(text: str) -> str:
    """Decode the octal escapes for spaces, tabs, newlines and backslashes."""
    for code in ("040", "011", "012", "134"):
        text = text.replace(f"\\{code}", chr(int(code, 8)))
    return text


def is_under(path: str, folder: str) -> bool:
    """Return True if `path` is `folder` or lies below it."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def mount_at(mounts: Sequence[Mount], path: str) -> Mount:
    """Return the mount that holds a path. The path must contain no symbolic links."""
    # Of the mounts that contain the path, take the deepest; of several at that point, the latest.
    return max(enumerate(mounts), key=lambda each: (is_under(path, each[1].point), len(each[1].point), each[0]))[1]


def device_location(mount: Mount, path: str) -> tuple[str, str]:
    """Return (device, path on the device) for a path on this mount."""
    inside = path[len(mount.point) :].strip("/")
    return mount.device, f"{mount.root.rstrip('/')}/{inside}".rstrip("/") or "/"


def overlaps(location: tuple[str, str], mounts: Iterable[Mount], ignored: Sequence[str] = ()) -> bool:
    """Return True if one of the mounts exposes a folder, a part of it, or a parent of it. Skip the mount points in `ignored`.

    `location` is the folder's (device, path on the device).
    """
    device, path = location
    return any(
        mount.device == device and (is_under(path, mount.root) or is_under(mount.root, path))
        for mount in mounts
        if not any(is_under(mount.point, point) for point in ignored)
    )


def find_outside_user(location: tuple[str, str], ignored: Collection[str], deadline: float) -> str:
    """Return a process that has a file in a folder open, such as "vim (812)", or "" if none is found.

    `location` is the folder's (device, path on the device). Skip the mount namespaces in `ignored`, and give up at `deadline`
    (time.monotonic).
    """
    device, path = location
    own_namespace = namespace(os.getpid(), "mnt")
    paths_by_namespace: dict[str, list[str]] = {}  # namespace -> the folder's paths there
    for pid in all_pids():
        mount_namespace = namespace(pid, "mnt")
        if not mount_namespace or mount_namespace in ignored or pid in (os.getpid(), os.getppid()) or time.monotonic() > deadline:
            continue
        try:
            # Work out the paths under which this namespace sees the folder. An empty result is not final, because it may come
            # from a process with a restricted view.
            if not paths_by_namespace.get(
                mount_namespace
            ):  # a kernel thread, or a process in a chroot, sees none of its namespace's mounts
                mounts = [
                    each
                    for each in mounts_of("self" if mount_namespace == own_namespace else pid)
                    if each.device == device and is_under(path, each.root)
                ]
                paths_by_namespace[mount_namespace] = [
                    f"{each.point.rstrip('/')}/{path[len(each.root) :].strip('/')}".rstrip("/") for each in mounts
                ]
            # Compare the process's open files with those paths.
            for opened in list_open_files(pid) if paths_by_namespace[mount_namespace] else ():
                if any(is_under(opened, each) for each in paths_by_namespace[mount_namespace]):
                    with open(f"/proc/{pid}/comm", errors="replace") as file:
                        return f"{file.read().strip()} ({pid})"
        except OSError:
            continue  # the process has exited
    return ""


def real_path(root: str, path: str) -> tuple[str, list[str]]:
    """Resolve the symbolic links in a path relative to `root` (/proc/PID/root). Return (the existing prefix, the missing components).

    We follow links ourselves, because Linux would resolve an absolute link against the agent's root.
    """
    resolved: list[str] = []
    pending = [part for part in path.split("/") if part not in ("", ".")]
    link_count = 0
    # Invariant: `resolved` exists and contains no links; `pending` is the rest of the path.
    while pending:
        part = pending.pop(0)
        if part == "..":
            del resolved[-1:]
            continue
        full_path = "/".join([root, *resolved, part])
        try:
            mode = os.lstat(full_path).st_mode
        except (FileNotFoundError, NotADirectoryError):
            return "/" + "/".join(resolved), [part, *pending]
        if not stat.S_ISLNK(mode):
            resolved.append(part)
            continue
        link_count += 1
        if link_count > MAX_SYMLINKS:
            return "/" + "/".join(resolved), [part, *pending]
        # Replace the link by the components of its target. An absolute target starts again at `root`.
        target = os.readlink(full_path)
        if target.startswith("/"):
            resolved = []
        pending = [*(each for each in target.split("/") if each not in ("", ".")), *pending]
    return "/" + "/".join(resolved), []
