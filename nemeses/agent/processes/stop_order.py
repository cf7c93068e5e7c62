"""The order in which processes are stopped and continued, so that no parent finds its child stopped.

A parent that waits with WUNTRACED (see wait(2)) is told when its child stops. A shell then returns from `fg` and ends its script, and `su`
stops itself. But Linux reports a stop only while it lasts. So the invariant is: a process is stopped only while its parent is.

A process stops only when it next gets a CPU, so a child is signalled once its parent is seen to be stopped. SIGCONT takes effect before
kill(2) returns, so it is enough to send it to children first. For example, bash is stopped, then its server; the server is
continued, then bash.
"""

from __future__ import annotations

from collections.abc import Iterable

from .process import Process, is_halted
from .procfs import read_stat


def list_ancestors(pid: int) -> list[int]:
    """Return the pids of the visible ancestors of a process, its parent first."""
    ancestors: list[int] = []
    try:
        while (stat := read_stat(pid)) is not None and stat.parent and stat.parent not in ancestors:
            pid = stat.parent
            ancestors.append(pid)
    except PermissionError:
        pass  # /proc may hide other users' processes
    return ancestors


def sort_parents_first(processes: Iterable[Process]) -> list[Process]:
    """Return the processes with each after its ancestors. Pids do not give that order, because they wrap around."""
    return sorted(processes, key=lambda process: len(list_ancestors(process.pid)))


def sort_children_first(processes: Iterable[Process]) -> list[Process]:
    """Return the processes with each before its ancestors."""
    return sort_parents_first(processes)[::-1]


def select_stoppable(processes: Iterable[Process]) -> list[Process]:
    """Return the processes that may be stopped now: those whose parent is stopped, or is not among them."""
    parents = {process: stat.parent for process in processes if (stat := read_stat(process.pid)) is not None}
    parents_among_them = {process.pid for process in parents}.intersection(parents.values())
    running = {pid for pid in parents_among_them if not is_halted(pid)}
    return [process for process, parent in parents.items() if parent not in running]
