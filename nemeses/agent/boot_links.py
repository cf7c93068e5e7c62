"""Gives devices names that belong to one run, and that a reboot erases.

Docker's containers and volumes outlive a reboot, but loop devices and firewall rules do not. The Engine looks up a device's path at each
start of a container. So one that is given such a name cannot start afterwards, and cannot mount a loop device that has become another's.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from .disks.loops import PREFIX
from .disks.mounts import mount_at, mounts_of
from .processes.process import namespace
from .processes.procfs import read_stat

# A rootless Engine has a /run of its own, which ends with its firewall. Where /run is on a disk, /dev is still in memory.
RUN_FOLDER, DEVICE_FOLDER = "/run", "/dev"


def create_link(run: str, name: str, device: str) -> str:
    """Create a link to a device on the Engine's host, and return its path there. Raise OSError on failure."""
    root, folder = _locate_folder()
    path = f"{folder}/{PREFIX}{run}-{name}"
    os.symlink(device, root + path)
    return path


def remove_links(run: str, pattern: str) -> None:
    """Remove the run's links whose names match. One that stays does no harm once the run's containers and volumes are gone."""
    with contextlib.suppress(OSError):
        for path in Path("".join(_locate_folder())).glob(f"{PREFIX}{run}-{pattern}"):
            if path.is_symlink():
                path.unlink()


def _locate_folder() -> tuple[str, str]:
    """Return the way to the host's root, and the folder below it. A bind mount would not do: Docker Desktop may take it from elsewhere."""
    runtime = _find_runtime()
    is_in_memory = mount_at(mounts_of(runtime), RUN_FOLDER).kind == "tmpfs"
    return f"/proc/{runtime}/root", RUN_FOLDER if is_in_memory else DEVICE_FOLDER


def _find_runtime() -> int:
    """Return the nearest ancestor outside this container, which sees the files as the Engine does. Without one, return this process."""
    own = pid = os.getpid()
    while (stat := read_stat(pid)) is not None and (pid := stat.parent):
        if namespace(pid, "mnt") != namespace(own, "mnt"):
            return pid
    return own
