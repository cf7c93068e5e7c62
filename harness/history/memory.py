"""Checks that a history fits into free memory before it is read.

A process that the OOM killer ends prints nothing, so the user would not learn that memory was the cause, or how much is needed. The need is
estimated as a measured multiple of the text's size, depending on how it is read. Free memory is the least that the machine, the process's
cgroups (v1 and v2) and its resource limits allow.
"""

from __future__ import annotations

import re
import resource
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.errors import HistoryError

MB = 1 << 20
OWN = 80 * MB  # the program itself, with numpy and compiled code
# Bytes of memory per byte of text, in addition to the text. "lists" and "transactions" are transactions on lists and on registers.
ARRAYS = {"objects": 1.0, "lists": 1.7, "transactions": 3.5, "sessions": 7.0}
OPS = 10.0  # one Python object per operation, including a checker
SESSIONS = 55.0  # short text, in which each micro-op becomes objects
VIRTUAL, OWN_VIRTUAL = 8.0, 420 * MB  # including reserved but unused memory, which counts against `ulimit`
SMALL, HEAD = 8 * MB, 1 << 16
LOW = 48 * MB  # with less free memory a checker is stopped, before the OOM killer ends other processes
_KINDS = {
    "sessions": re.compile(rb"\s*(?:[-=]+\s+)*[rw][( ]"),
    "lists": re.compile(rb'.*?(?:\["append"|\[:append)', re.S),
    "transactions": re.compile(rb'.*?(?:\["[rw]",|\[:[rw] )', re.S),
    "objects": re.compile(b""),
}
_PROC, _GROUPS = Path("/proc"), Path("/sys/fs/cgroup")


class Free(NamedTuple):
    """The bytes still available under a limit, and a description of it (`bound`). If `virtual`, it counts reserved memory too."""

    size: int
    bound: str
    virtual: bool = False


def free(proc: Path = _PROC, groups: Path = _GROUPS) -> Free:
    """Return the free memory under the tightest of all limits."""
    return min([*_machine(proc), *_control_groups(proc, groups), *_own(proc)], default=Free(1 << 62, "nothing known"))


def low(proc: Path = _PROC, groups: Path = _GROUPS) -> bool:
    """Return whether the machine or a cgroup is so full that the OOM killer may soon act."""
    return any(bound.size < LOW for bound in [*_machine(proc), *_control_groups(proc, groups)])


def _machine(proc: Path) -> Iterator[Free]:
    found = _fields(proc / "meminfo")
    if "MemAvailable" in found:
        yield Free(found["MemAvailable"] << 10, f"this machine has {text(found.get('MemTotal', 0) << 10)}")


def _own(proc: Path) -> Iterator[Free]:
    used = _fields(proc / "self" / "status")
    for limit, field, name in ((resource.RLIMIT_AS, "VmSize", "-v"), (resource.RLIMIT_DATA, "VmData", "-d")):
        soft_limit, _ = resource.getrlimit(limit)
        if soft_limit != resource.RLIM_INFINITY and field in used:
            yield Free(max(0, soft_limit - (used[field] << 10)), f"`ulimit {name}` allows this process {text(soft_limit)}", virtual=True)


def _control_groups(proc: Path, groups: Path) -> Iterator[Free]:
    """Yield the limits of the process's cgroup and its parents. In a container, its path may name groups that are not visible."""
    try:
        lines = (proc / "self" / "cgroup").read_text().splitlines()
    except OSError:
        return
    for line in lines:
        number, controllers, path = line.split(":", 2)
        if number == "0":
            roots, names = [groups, groups / "unified"], ("memory.max", "memory.current", "inactive_file", "active_file")
        elif "memory" in controllers.split(","):
            names = ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file", "total_active_file")
            roots = [groups / "memory"]
        else:
            continue
        for root in roots:
            group = root / path.strip("/")
            for one in (group, *group.parents) if group.is_dir() else (root,):
                if (bound := _of_group(one, *names)) is not None:
                    yield bound
                if one == root:
                    break


def _of_group(group: Path, limit_file: str, usage_file: str, *cached: str) -> Free | None:
    try:
        limit = int((group / limit_file).read_text())
        taken = int((group / usage_file).read_text())
    except (OSError, ValueError):  # missing, or "max"
        return None
    if limit >= 1 << 60:
        return None
    # The page cache counts as used, but can be reclaimed.
    stats = _fields(group / "memory.stat")
    return Free(max(0, limit - taken + sum(stats.get(name, 0) for name in cached)), f"the control group's limit is {text(limit)}")


def _fields(path: Path) -> dict[str, int]:
    """Return the numbers in lines such as `VmData:  123 kB`, by name."""
    try:
        words = (line.replace(":", " ").split() for line in path.read_text().splitlines())
        return {word[0]: int(word[1]) for word in words if len(word) > 1 and word[1].isdecimal()}
    except OSError:
        return {}


def text(size: float) -> str:
    """Format a size as MB or GB."""
    return f"{size / (1 << 30):.1f} GB" if size >= 1 << 30 else f"{max(1, round(size / MB))} MB"


def refuse_objects(path: Path, data: bytes, times: float = OPS) -> None:
    """Raise HistoryError if there is not enough memory for one object per operation. Small files are not checked."""
    if len(data) > SMALL:
        refuse_beyond(path, len(data), times, data[:HEAD], held=1.0)


def refuse_large(path: Path, size: int, head: bytes, copies: int = 1) -> None:
    """Raise HistoryError if there is not enough memory for a text of this size, even as arrays.

    `head` is its beginning. `copies` is the number of copies of the text itself: 0 if it is memory-mapped.
    """
    kind = next(kind for kind, known in _KINDS.items() if known.match(head))
    refuse_beyond(path, size, ARRAYS[kind] + copies, head)


def refuse_beyond(path: Path, size: int, times: float, head: bytes, held: float = 0.0) -> None:
    """Raise HistoryError unless `times` * `size` bytes fit into memory, of which `held` * `size` are already allocated."""
    available = free()
    times, base = (max(times, VIRTUAL), OWN_VIRTUAL) if available.virtual else (times, OWN)
    need = round(size * times) + base
    taken = size * held + (base if held else 0)
    left = available.size + taken
    if need > left:
        raise HistoryError(
            f"{path} has {text(size)} and needs about {text(need)} of memory, but only {text(left)} are free: {available.bound}",
            "it was not read",
            _way_out(path, head, 0.8 * min(size, (left - base) / times)),
        )


def _way_out(path: Path, head: bytes, size: float) -> str:
    """Suggest more memory or, if the history has one op per line, checking only its first `size` bytes."""
    more = "provide that much memory"
    lines = head.count(b"\n")
    if size < MB or not lines or not head.lstrip().startswith((b"{", b"#jepsen")) or path.suffix in (".gz", ".bz2", ".xz", ".zip", ".zst"):
        return more
    first = int(size * lines / (head.rfind(b"\n") + 1))
    return f"{more}, or check only its beginning: head -n {first} {shlex.quote(str(path))} > part{path.suffix}"
