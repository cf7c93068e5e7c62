"""Changes and restores the resource limits of other processes with prlimit.

This limits the descriptors or address space of a running process without changing its image, its control group or how it is started. It
needs CAP_SYS_RESOURCE or the same user id as the process. Where we are root without that capability (in most containers), a child of ours
switches to that user first. Only soft limits are changed, so that restoring them needs no more privileges than lowering them.
"""

from __future__ import annotations

import os
import resource
from typing import Any

from ..processes.process import identify_process
from ..processes.trial_child import call_in_child, sleeping_child
from ..processes.values import ProcessValue, process_from_key
from ..undo.kinds import register_kind

MECHANISM_NAME = "prlimit"
RESOURCES = {"fds": resource.RLIMIT_NOFILE, "address-space": resource.RLIMIT_AS}


class SoftLimit(ProcessValue):
    """One soft limit of a process, as a claimable value."""

    def __init__(self, name: str) -> None:
        self.name = name

    def read(self, key: str) -> Any:
        """Return the current soft limit."""
        return read_rlimit(process_from_key(key).pid, self.name)[0]

    def write(self, key: str, value: Any) -> None:
        """Set the soft limit."""
        set_soft_limit(process_from_key(key).pid, self.name, value)

    def combine(self, original: Any, requests: list[Any]) -> Any:
        """Return the lowest of the original and the requested limits; -1 means no limit."""
        return min(limit for limit in (original, *requests) if limit != resource.RLIM_INFINITY)


for each in RESOURCES:
    register_kind(SoftLimit(each))


def set_soft_limit(pid: int, name: str, soft: int) -> None:
    """Set a soft limit, as the process's own user if necessary. It is capped at the hard limit, which the process may have lowered."""
    hard = read_rlimit(pid, name)[1]
    if hard != resource.RLIM_INFINITY:
        soft = hard if soft == resource.RLIM_INFINITY else min(soft, hard)
    try:
        _set(pid, name, soft, hard)
        return
    except PermissionError:
        pass
    # Retry in a child that has taken on the process's user and group. The agent must not give up its own.
    status = os.stat(f"/proc/{pid}")

    def set_as_owner() -> None:
        os.setresgid(status.st_gid, status.st_gid, status.st_gid)
        os.setresuid(status.st_uid, status.st_uid, status.st_uid)
        _set(pid, name, soft, hard)

    try:
        call_in_child(set_as_owner)
    except OSError:
        if identify_process(pid) is None:
            raise ProcessLookupError(3, f"process {pid} has exited") from None  # there is nothing left to limit or to restore
        raise PermissionError(1, f"no permission to change the limits of process {pid} (user {status.st_uid})") from None


def _set(pid: int, name: str, soft: int, hard: int) -> None:
    try:
        resource.prlimit(pid, RESOURCES[name], (soft, hard))
    except ValueError as error:  # Python reports EINVAL as ValueError
        raise OSError(f"the limit of {soft} is refused for process {pid}: {error}") from None


PROC_LABELS = {"fds": "Max open files", "address-space": "Max address space"}


def read_rlimit(pid: int, name: str) -> tuple[int, int]:
    """Return a process's (soft, hard) limit, read from /proc."""
    with open(f"/proc/{pid}/limits") as file:
        line = next((line for line in file if line.startswith(PROC_LABELS[name])), "")
    if not line:  # /proc shows no limits for an exiting process
        raise ProcessLookupError(3, f"process {pid} has exited")
    soft, hard = (resource.RLIM_INFINITY if word == "unlimited" else int(word) for word in line[len(PROC_LABELS[name]) :].split()[:2])
    return soft, hard


def mechanism() -> dict[str, Any]:
    """Check that prlimit works by lowering, reading and restoring a limit of a child process. Return the result."""
    try:
        with sleeping_child() as pid:
            before = read_rlimit(pid, "fds")
            set_soft_limit(pid, "fds", 3)
            read_back = read_rlimit(pid, "fds")[0]
            set_soft_limit(pid, "fds", before[0])
            if read_back != 3 or read_rlimit(pid, "fds") != before:
                return {"name": MECHANISM_NAME, "works": False, "why": f"a limit of 3 descriptors reads back as {read_back}", "mend": ""}
    except OSError as error:
        return {"name": MECHANISM_NAME, "works": False, "why": f"limits of a process cannot be changed: {error}", "mend": "run it as root"}
    return {"name": MECHANISM_NAME, "works": True}
