"""Finds the processes of a container and the network namespace of a pod, from /proc alone.

containerd, CRI-O and cri-dockerd all put the container's id and the pod's UID into the names of their control groups.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
from collections.abc import Sequence

from .procfs import all_pids, read_stat

CLONE_NEWNET = 0x40000000
CONTAINER_ID, POD_UID = re.compile(r"[0-9a-f]{64}"), re.compile(r"[0-9a-f-]{32,36}")
libc = ctypes.CDLL(None, use_errno=True)


def find_processes(markers: Sequence[str]) -> dict[str, list[int]]:
    """Return marker -> the live processes that have it in the name of a control group, oldest first.

    Processes in the node's own network namespace are left out: they are the runtime's monitors, or a pod that must not be touched.
    """
    node_network = os.readlink("/proc/1/ns/net")
    found: dict[str, list[tuple[int, int]]] = {marker: [] for marker in markers}
    for pid in all_pids():
        with contextlib.suppress(OSError):
            with open(f"/proc/{pid}/cgroup") as file:
                groups = file.read()
            matches = [marker for marker in found if marker in groups]
            if not matches or os.readlink(f"/proc/{pid}/ns/net") == node_network:
                continue
            if (stat := read_stat(pid)) and stat.is_alive and not stat.name.startswith(b"runc:["):  # runc is still preparing that process
                for marker in matches:
                    found[marker].append((stat.started, pid))
    return {marker: [pid for _, pid in sorted(processes)] for marker, processes in found.items()}


def list_processes(container: str) -> list[int]:
    """Return a container's live processes. The first is the one that the runtime waits for."""
    return find_processes([container])[container] if CONTAINER_ID.fullmatch(container) else []


def open_network(pod: str, container: str) -> int:
    """Return a descriptor of the network namespace of the pod with this UID, or raise OSError.

    If the container is down, the pod's other processes lead to it, such as the sandbox's.
    """
    pids = list_processes(container)
    if not pids and POD_UID.fullmatch(pod):  # systemd writes the UID with underscores
        pids = [pid for each in find_processes([f"pod{pod}", f"pod{pod.replace('-', '_')}"]).values() for pid in each]
    for pid in pids:
        with contextlib.suppress(OSError):
            return os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    raise ProcessLookupError(3, "the pod has no process on its node; a sandboxed runtime such as gVisor or Kata hides them")


def enter_network(descriptor: int) -> None:
    """Move the calling thread into a network namespace, or raise OSError."""
    if libc.setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), f"setns: {os.strerror(ctypes.get_errno())}")
