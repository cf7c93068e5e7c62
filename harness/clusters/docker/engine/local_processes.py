"""Lists the processes of a container on this machine from its control group, which any user may read.

The Engine's `top` reads the same group, but starts two programs for that, and a run asks hundreds of times.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

PROC, CGROUPS = Path("/proc"), Path("/sys/fs/cgroup")
HIERARCHIES = ("devices", "")  # the one that the runtime uses with cgroup v1, and the only one of v2


def list_local_pids(container_id: str, main_pid: int) -> list[int]:
    """Return the sorted pids, or [] if the Engine must be asked: its pids are not this machine's, or the main process has ended."""
    with contextlib.suppress(OSError):
        if (group := _find_group(container_id, main_pid)) is not None:
            pids = {int(pid) for file in group.rglob("cgroup.procs") for pid in file.read_text().split()}
            return sorted(pids) if main_pid in pids else []
    return []


def _find_group(container_id: str, pid: int) -> Path | None:
    """Return the folder of the group that is named after the container. Its init system may have moved the process to one below."""
    lines = (PROC / str(pid) / "cgroup").read_text().splitlines()
    paths = {hierarchy: path for _, hierarchy, path in (line.split(":", 2) for line in lines)}
    for hierarchy in HIERARCHIES:
        if container_id in paths.get(hierarchy, ""):
            group = CGROUPS / hierarchy / paths[hierarchy].lstrip("/")
            return next(folder for folder in (group, *group.parents) if container_id in folder.name)
    return None
