"""Checks that a history fits into free memory before it is read.

A process that the OOM killer ends prints nothing, so the user would not learn that memory was the cause, or how much is needed. The need is
estimated as a measured multiple of the text's size, depending on how it is read. Free memory is the least that the machine, the process's
cgroups (v1 and v2) and its resource limits allow.
"""

from __future__ import annotations

import os
import re
import resource
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.util.platforms import is_linux

MB = 1 << 20
BASE_MEMORY = 80 * MB  # the program itself, with numpy and compiled code
# Bytes of memory per byte of text, in addition to the text. "lists" and "transactions" are transactions on lists and on registers.
ARRAY_FACTORS = {"objects": 1.0, "lists": 1.7, "transactions": 3.5, "sessions": 7.0}
OBJECT_FACTOR = 10.0  # one Python object per operation, including a checker
SESSION_FACTOR = 55.0  # short text, in which each micro-op becomes objects
VIRTUAL_FACTOR, BASE_VIRTUAL_MEMORY = 8.0, 420 * MB  # including reserved but unused memory, which counts against `ulimit`
MAX_UNCHECKED_BYTES, HEAD_BYTES = 8 * MB, 1 << 16
MIN_FREE_BYTES = 48 * MB  # with less free memory a checker is stopped, before the OOM killer ends other processes
# Recognises the kind of a history (a key of ARRAY_FACTORS) from its beginning. The first match wins.
_KINDS = {
    "sessions": re.compile(rb"\s*(?:[-=]+\s+)*[rw][( ]"),
    "lists": re.compile(rb'.*?(?:\["append"|\[:append)', re.S),
    "transactions": re.compile(rb'.*?(?:\["[rw]",|\[:[rw] )', re.S),
    "objects": re.compile(b""),
}
_PROC, _GROUPS = Path("/proc"), Path("/sys/fs/cgroup")


class TooLargeError(HistoryError):
    """A history does not fit into memory in the form in which it was to be read."""


class FreeMemory(NamedTuple):
    """The bytes still available under a limit, and a description of it (`bound`). If `virtual`, it counts reserved memory too."""

    size: int
    bound: str
    virtual: bool = False


def measure_free_memory(proc: Path = _PROC, groups: Path = _GROUPS) -> FreeMemory:
    """Return the free memory under the tightest of all limits."""
    return min(
        [*_iter_machine_limit(proc), *_iter_cgroup_limits(proc, groups), *_iter_process_limits(proc)],
        default=FreeMemory(1 << 62, "nothing known"),
    )


def is_memory_low(proc: Path = _PROC, groups: Path = _GROUPS) -> bool:
    """Return whether the machine or a cgroup is so full that the OOM killer may soon act."""
    return any(size < MIN_FREE_BYTES for size in list_shared_free_memory(proc, groups))


def list_shared_free_memory(proc: Path = _PROC, groups: Path = _GROUPS) -> list[int]:
    """Return the free bytes under each limit that this process shares with others: the machine's, and its cgroups'."""
    return [bound.size for bound in [*_iter_machine_limit(proc), *_iter_cgroup_limits(proc, groups)]]


def measure_resident_memory(pid: int) -> int:
    """Return a process's resident memory in bytes, without reading /proc, or 0 if it is unknown."""
    import subprocess

    try:
        return int(subprocess.run(["ps", "-o", "rss=", "-p", str(pid)], capture_output=True, check=False).stdout) << 10
    except (OSError, ValueError):
        return 0


def _iter_machine_limit(proc: Path) -> Iterator[FreeMemory]:
    meminfo = _read_fields(proc / "meminfo")
    if "MemAvailable" in meminfo:
        yield FreeMemory(meminfo["MemAvailable"] << 10, f"this machine has {format_bytes(meminfo.get('MemTotal', 0) << 10)}")
    elif not is_linux():  # macOS compresses and swaps what other programs hold
        total = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        yield FreeMemory(total, f"this machine has {format_bytes(total)}")


def _iter_process_limits(proc: Path) -> Iterator[FreeMemory]:
    used = _read_fields(proc / "self" / "status")
    for limit, field, name in ((resource.RLIMIT_AS, "VmSize", "-v"), (resource.RLIMIT_DATA, "VmData", "-d")):
        soft_limit, _ = resource.getrlimit(limit)
        if soft_limit != resource.RLIM_INFINITY and field in used:
            yield FreeMemory(
                max(0, soft_limit - (used[field] << 10)), f"`ulimit {name}` allows this process {format_bytes(soft_limit)}", virtual=True
            )


def _iter_cgroup_limits(proc: Path, groups: Path) -> Iterator[FreeMemory]:
    """Yield the limits of the process's cgroup and its parents. In a container, its path may name groups that are not visible."""
    try:
        lines = (proc / "self" / "cgroup").read_text().splitlines()
    except OSError:
        return
    for line in lines:
        number, controllers, path = line.split(":", 2)
        # Hierarchy 0 is cgroup v2. In v1, the memory controller has a hierarchy of its own.
        if number == "0":
            roots, file_and_field_names = [groups, groups / "unified"], ("memory.max", "memory.current", "inactive_file", "active_file")
        elif "memory" in controllers.split(","):
            file_and_field_names = ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file", "total_active_file")
            roots = [groups / "memory"]
        else:
            continue
        for root in roots:
            group = root / path.strip("/")
            for cgroup in (group, *group.parents) if group.is_dir() else (root,):
                if (bound := _read_cgroup_limit(cgroup, *file_and_field_names)) is not None:
                    yield bound
                if cgroup == root:
                    break


def _read_cgroup_limit(group: Path, limit_file: str, usage_file: str, *page_cache_fields: str) -> FreeMemory | None:
    try:
        limit = int((group / limit_file).read_text())
        used = int((group / usage_file).read_text())
    except (OSError, ValueError):  # missing, or "max"
        return None
    if limit >= 1 << 60:
        return None
    # The page cache counts as used, but can be reclaimed.
    stats = _read_fields(group / "memory.stat")
    return FreeMemory(
        max(0, limit - used + sum(stats.get(name, 0) for name in page_cache_fields)), f"the cgroup limit is {format_bytes(limit)}"
    )


def _read_fields(path: Path) -> dict[str, int]:
    """Return the numbers in lines such as `VmData:  123 kB`, by name."""
    try:
        words = (line.replace(":", " ").split() for line in path.read_text().splitlines())
        return {word[0]: int(word[1]) for word in words if len(word) > 1 and word[1].isdecimal()}
    except OSError:
        return {}


def format_bytes(size: float) -> str:
    """Format a size as MB or GB."""
    return f"{size / (1 << 30):.1f} GB" if size >= 1 << 30 else f"{max(1, round(size / MB))} MB"


def check_fits_as_objects(path: Path, data: bytes, factor: float = OBJECT_FACTOR) -> None:
    """Raise HistoryError if there is not enough memory for one object per operation. Small files are not checked."""
    if len(data) > MAX_UNCHECKED_BYTES:
        check_fits(path, len(data), factor, data[:HEAD_BYTES], held=1.0)


def check_fits_as_arrays(path: Path, size: int, head: bytes, copies: int = 1) -> None:
    """Raise HistoryError if there is not enough memory for a text of this size, even as arrays.

    `head` is its beginning. `copies` is the number of copies of the text itself: 0 if it is memory-mapped.
    """
    kind = next(kind for kind, pattern in _KINDS.items() if pattern.match(head))
    check_fits(path, size, ARRAY_FACTORS[kind] + copies, head)


def check_fits(path: Path, size: int, factor: float, head: bytes, held: float = 0.0) -> None:
    """Raise HistoryError unless `factor` * `size` bytes fit into memory, of which `held` * `size` are already allocated."""
    available = measure_free_memory()
    factor, base = (max(factor, VIRTUAL_FACTOR), BASE_VIRTUAL_MEMORY) if available.virtual else (factor, BASE_MEMORY)
    need = round(size * factor) + base
    # What is already allocated is part of the need but no longer free, so add it back.
    already_allocated = size * held + (base if held else 0)
    usable = available.size + already_allocated
    if need > usable:
        raise TooLargeError(
            f"{path} has {format_bytes(size)} and needs about {format_bytes(need)} of memory, but only {format_bytes(usable)} are free: "
            f"{available.bound}",
            "it was not read",
            _format_hint(path, head, 0.8 * min(size, (usable - base) / factor)),
        )


def _format_hint(path: Path, head: bytes, size: float) -> str:
    """Suggest more memory or, if the history has one op per line, checking only its first `size` bytes."""
    general_hint = "provide that much memory"
    lines = head.count(b"\n")
    if size < MB or not lines or not head.lstrip().startswith((b"{", b"#jepsen")) or path.suffix in (".gz", ".bz2", ".xz", ".zip", ".zst"):
        return general_hint
    line_count = int(size * lines / (head.rfind(b"\n") + 1))
    return f"{general_hint}, or check only its beginning: head -n {line_count} {shlex.quote(str(path))} > part{path.suffix}"
