"""Finds out whether the agent may trace the nodes' processes, and explains a refusal by Yama.

Yama (see ptrace(2)) guards both ptrace and /proc/PID/mem. Its setting `ptrace_scope` lets a process without CAP_SYS_PTRACE trace:

    0   every process of the same user
    1   its descendants, and a process that has named it or one of its ancestors with PR_SET_PTRACER; Ubuntu's default
    2   nothing
    3   nothing, even with the capability

The nodes are not the agent's descendants, so a local node's service names the harness. That survives exec, but children do not inherit it.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterable

from .process import PF_EXITING
from .procfs import read_stat
from .trial_child import call_in_child, sleeping_child

PTRACE_SCOPE_PATH = "/proc/sys/kernel/yama/ptrace_scope"
PR_SET_PTRACER = 0x59616D61
CAPABILITY_HINT = "give it CAP_SYS_PTRACE (as root, or Docker's --cap-add SYS_PTRACE)"


def read_ptrace_scope() -> int:
    """Return Yama's setting, or 0 without Yama."""
    try:
        with open(PTRACE_SCOPE_PATH) as file:
            return int(file.read())
    except (OSError, ValueError):
        return 0


def suggest_permission() -> str:
    """Return a hint for a process that may not trace the nodes."""
    scope = read_ptrace_scope()
    if scope == 3:
        return "ptrace is disabled: set kernel.yama.ptrace_scope below 3 in sysctl.d and reboot"
    return f"sudo sysctl kernel.yama.ptrace_scope={scope - 1}, or {CAPABILITY_HINT}" if scope else CAPABILITY_HINT


def explain_sibling_refusal(is_named: bool) -> str:
    """Let one child open the memory of another, as the agent does with a node. Return why that is forbidden, or "".

    `is_named` says whether the nodes name a common ancestor as their tracer.
    """
    parent = ctypes.c_ulong(os.getpid())
    with sleeping_child(lambda: is_named and ctypes.CDLL(None).prctl(PR_SET_PTRACER, parent, 0, 0, 0)) as sibling:
        if not call_in_child(lambda: _is_refused(sibling)):
            return ""
    scope = read_ptrace_scope()
    return f"kernel.yama.ptrace_scope={scope} forbids tracing the nodes" if scope else "the kernel or container forbids tracing the nodes"


def explain_child_refusal(pids: Iterable[int]) -> str:
    """Return the reason and a hint if Yama keeps the agent from one of these processes because it is a service's child, or else ""."""
    if read_ptrace_scope() != 1:
        return ""
    for pid in pids:
        # Once a process has begun to exit, only root may open its files.
        if _is_refused(pid) and (stat := read_stat(pid)) is not None and stat.is_alive and not stat.flags & PF_EXITING:
            return (
                f"with kernel.yama.ptrace_scope=1 only a service's first process can be traced, not its child {pid}; "
                "hint: sudo sysctl kernel.yama.ptrace_scope=0, or use --cluster docker"
            )
    return ""


def _is_refused(pid: int) -> bool:
    try:
        os.close(os.open(f"/proc/{pid}/mem", os.O_RDONLY))
    except OSError as error:
        return isinstance(error, PermissionError)
    return False
