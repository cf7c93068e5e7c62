"""Reads processes from /proc: which belong to a node, whether they are running, and whether a pid still means the same process.

Process groups, names and pids are unreliable, because servers leave their group and pids are reused. So this uses namespaces, ancestry and
start times instead. It needs the /proc of a pid namespace that contains the nodes.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable
from typing import NamedTuple

from .procfs import all_pids, descendants, read_command, read_sockets, read_stat

PF_EXITING = 0x4  # include/linux/sched.h
CGROUP_PREFIX = "splitbrain_"  # prefix of our control groups' names
MOVED = frozenset({CGROUP_PREFIX})  # stands for the groups of a process that one of our limits has moved


class Process(NamedTuple):
    """A process, identified by pid and start time, so that a reused pid is not mistaken for it."""

    pid: int
    started: int

    def is_alive(self) -> bool:
        """Return True if this process exists and is not a zombie."""
        stat = read_stat(self.pid)
        return stat is not None and stat.started == self.started and stat.is_alive

    def is_dying(self) -> bool:
        """Return True if the process has been killed or is exiting, but still exists. Exiting needs a CPU, so it can take a while."""
        stat = read_stat(self.pid)
        if stat is None or not self.is_alive():
            return False
        return bool(stat.flags & PF_EXITING) or _is_pending(self.pid, signal.SIGKILL)


def _is_pending(pid: int, signal_number: int) -> bool:
    try:
        with open(f"/proc/{pid}/status") as file:
            pending = [int(line.split()[1], 16) for line in file if line.startswith(("SigPnd:", "ShdPnd:"))]
    except (FileNotFoundError, ProcessLookupError):
        return False
    # In a mask of pending signals, signal n is bit n - 1.
    return any(mask >> signal_number - 1 & 1 for mask in pending)


def identify_process(pid: int) -> Process | None:
    """Return the live process that currently has this pid, or None."""
    stat = read_stat(pid)
    return None if stat is None or not stat.is_alive else Process(pid, stat.started)


def is_runtime_setup(pid: int) -> bool:
    """Return True if the process is `runc init`, which is about to become a container's command, such as one of `docker exec`."""
    try:
        program, *arguments = read_command(pid)
    except OSError:
        return False
    return "runc" in os.path.basename(program) and arguments == ["init"]


def is_stopped(pid: int) -> bool:
    """Return True if every thread of the process is stopped (by a signal or a tracer) or dead, or the process is gone."""
    return _all_threads_in(pid, "TtZX")


def is_stopped_by_signal(pid: int) -> bool:
    """Like `is_stopped`, but ignore stops by a tracer, which last only a moment (while a clock is patched, for example)."""
    return _all_threads_in(pid, "TZX")


def is_halted(pid: int) -> bool:
    """Like `is_stopped`, but also accept threads that wait in Linux, as for a slow disk, and will stop before they run any more code."""
    states = [state for state in read_thread_states(pid).values() if state not in "ZX"]
    if any(state not in "TtD" for state in states):
        return False
    # The first thread that takes SIGSTOP marks all others to stop too.
    if "D" not in states or "T" in states:
        return True
    return len(states) == 1 and _is_pending(pid, signal.SIGSTOP)


def is_stop_in_effect(pid: int) -> bool:
    """Return True if the process has a stopped thread or a pending SIGSTOP. SIGCONT ends both at once.

    Unlike `is_halted`, this stays true while a thread runs inside a system call, as between two of the writes that an fsync waits for.
    """
    return _is_pending(pid, signal.SIGSTOP) or "T" in read_thread_states(pid).values()


def read_thread_states(pid: int) -> dict[int, str]:
    """Return thread id -> its state letter, or {} if the process is gone."""
    try:
        threads = [int(name) for name in os.listdir(f"/proc/{pid}/task")]
    except (FileNotFoundError, ProcessLookupError):
        return {}
    return {tid: stat.state for tid in threads if (stat := read_stat(pid, tid)) is not None}


def _all_threads_in(pid: int, allowed_states: str) -> bool:
    return all(state in allowed_states for state in read_thread_states(pid).values())


def namespace(pid: int, kind: str) -> str:
    """Return the identity of a process's namespace of this kind ("net", "pid", "mnt"), or "" if it cannot be read."""
    try:
        return os.readlink(f"/proc/{pid}/ns/{kind}")
    except OSError:
        return ""


def netns_of_path(path: str) -> str:
    """Return the identity of the network namespace at this path, or "" if there is none."""
    try:
        return f"net:[{os.stat(path).st_ino}]" if path else ""
    except OSError:
        return ""


def node_processes(seeds: Iterable[int], netns: str) -> list[Process]:
    """Return all live processes of a node, given some of its pids (`seeds`) and its network namespace.

    These are the seeds and the processes that share their network namespace and, if they have their own, their pid namespace. Another
    container that has joined both namespaces is told apart by its control group. A node without its own network namespace (relay mode)
    consists of the seeds and their descendants. The agent and its watchdog are never included.
    """
    seeds = [pid for pid in seeds if read_stat(pid) is not None]
    excluded = {os.getpid(), os.getppid()}
    network = netns_of_path(netns)
    if network and network != namespace(os.getpid(), "net"):
        own_pid_namespace = namespace(os.getpid(), "pid")
        pid_namespaces = {namespace(pid, "pid") for pid in seeds} - {own_pid_namespace, ""}
        pids = {
            pid
            for pid in all_pids()
            if namespace(pid, "net") == network and (not pid_namespaces or namespace(pid, "pid") in pid_namespaces)
        }
        pids = _filter_by_cgroup(pids, seeds)
    else:
        pids = descendants(seeds)
    processes = (identify_process(pid) for pid in sorted((pids | set(seeds)) - excluded))
    return [process for process in processes if process is not None]


def _filter_by_cgroup(pids: set[int], seeds: list[int]) -> set[int]:
    """Return the pids that are in the seeds' control groups or descend from the seeds, or all if a limit has moved the seeds."""
    seed_groups = {_cgroups_of(pid) for pid in seeds}
    if not seed_groups or MOVED in seed_groups:
        return pids
    outsiders = {pid for pid in pids.difference(seeds) if _cgroups_of(pid) not in (MOVED, *seed_groups)}
    return pids - (outsiders - descendants(seeds)) if outsiders else pids


def _cgroups_of(pid: int) -> frozenset[str]:
    """Return a process's control groups, except the v1 groups that our limits use, or MOVED if a limit has moved it in v2."""
    try:
        with open(f"/proc/{pid}/cgroup") as file:
            lines = [line.strip().split(":", 2) for line in file]
    except OSError:
        return frozenset()
    if any(number == "0" and os.path.basename(path).startswith(CGROUP_PREFIX) for number, _, path in lines):
        return MOVED
    return frozenset(path for _, kinds, path in lines if not {"cpu", "memory", "blkio"} & set(kinds.split(",")))


def unread_bytes(pid: int) -> int:
    """Return the unread bytes, plus unaccepted connections, in the sockets of the process's network namespace."""
    return sum(each.unread for each in read_sockets(("tcp", "tcp6", "udp", "udp6"), pid))
