"""Finds the effects of one run's faults on this machine, using Linux's files and tools instead of our agent.

Each trace is a line "<kind>: <details>". The kinds cut, tc and helper always end with the agent. The kinds in NEED_HEAL must be undone by
another process. `full disk` ends when the filler file is closed.
"""

from __future__ import annotations

import contextlib
import os
import resource
import subprocess
from collections.abc import Iterator
from pathlib import Path

from splitbrain.nemeses.agent.clock import clocks

CGROUP_ROOT = "/sys/fs/cgroup"
# Kinds that remain until `splitbrain heal` if the agent and its watchdog are both killed (see docs/concepts/safety.md).
NEED_HEAL = {
    "stopped",
    "clock",
    "cpu",
    "memory",
    "fds",
    "priority",
    "slow disk",
    "dead disk",
}
UNLIMITED = 1 << 60  # bytes; cgroup v1 reports "no limit" as a number near 2^63
MIN_NORMAL_FD_LIMIT = 300  # a lower limit must come from the fault, since no default is below 1024


def read_output(*argv: str) -> str:
    """Return a command's stdout, or "" if the program is not installed."""
    try:
        return subprocess.run(argv, capture_output=True, text=True).stdout
    except OSError:
        return ""


def list_containers(run: str, role: str) -> list[str]:
    """Return the ids of the run's running containers that have this role ("" for any role)."""
    labels = ["--filter", f"label=splitbrain.run={run}", *(["--filter", f"label=splitbrain.role={role}"] if role else [])]
    return read_output("docker", "ps", "-q", "--no-trunc", *labels).split()


def find_node_pids(run: str) -> list[int]:
    """Return the pids of the run's nodes: processes in its containers, or with the local cluster's environment variables."""
    ids = [each for each in list_containers(run, "") if each not in list_containers(run, "helper")]
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            group = (folder / "cgroup").read_text()
            environment = (folder / "environ").read_bytes()
            if any(each in group for each in ids) or (
                f"SPLITBRAIN_RUN={run}".encode() in environment and b"SPLITBRAIN_NODE=" in environment
            ):
                found.append(int(folder.name))
    return found


def find_agent_pids(run: str, harness: int) -> list[int]:
    """Return the pids of the agent, its watchdog and their children, whether below the harness or in the helper container."""
    helpers = list_containers(run, "helper")
    below = set(find_descendants(harness))
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            group, command = (folder / "cgroup").read_text(), (folder / "cmdline").read_bytes()
            is_local = b"nemeses/agent" in command and b"heartbeat.py" not in command  # that process has the agent's command as arguments
            if any(each in group for each in helpers) or (int(folder.name) in below and is_local):
                found.append(int(folder.name))
    return sorted(found)


def read_parent_pid(pid: int) -> int:
    """Return the pid of a process's parent."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def find_descendants(pid: int) -> list[int]:
    """Return the pids of all descendants of a process."""
    children: dict[int, list[int]] = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            children.setdefault(read_parent_pid(int(folder.name)), []).append(int(folder.name))
    found: list[int] = []
    todo = [pid]
    while todo:
        below = children.get(todo.pop(), [])
        found += below
        todo += below
    return found


def find_traces(run: str, more: list[int] | None = None) -> list[str]:
    """Return a trace for each effect of the run that is active. `more` lists further pids whose network namespaces are inspected."""
    found = [f"helper: {each[:12]}" for each in list_containers(run, "helper")]
    pids = find_node_pids(run)
    found += _find_network_traces(run, [os.getpid(), *pids, *(more or [])])
    for pid in pids:
        with contextlib.suppress(OSError, ValueError, StopIteration):
            found += _find_process_traces(pid)
    for group in sorted({group for pid in pids for group in _find_cgroups(pid)}):
        found += _find_cgroup_traces(group)
    return sorted(set(found + _find_disk_traces(pids)))


def extract_kinds(found: list[str]) -> set[str]:
    """Return the kinds of the given traces."""
    return {line.partition(":")[0] for line in found}


def _find_network_traces(run: str, pids: list[int]) -> list[str]:
    namespaces: dict[str, int] = {}
    for pid in pids:
        with contextlib.suppress(OSError):
            namespaces.setdefault(os.readlink(f"/proc/{pid}/ns/net"), pid)
    found = []
    for pid in namespaces.values():
        enter = ("nsenter", f"--net=/proc/{pid}/ns/net")
        table = ""
        for line in read_output(*enter, "nft", "list", "ruleset").splitlines():
            table = line if line.startswith("table ") else table
            if f"splitbrain_{run}" in table and "expires" in line:
                found.append(f"cut: {' '.join(line.split())[:70]}")
        for line in read_output(*enter, "tc", "qdisc").splitlines():
            if any(word in line for word in ("netem", "clsact", "ingress")):
                found.append(f"tc: {line[:70]}")
        found += [f"cut: rule {line[:60]}" for line in read_output(*enter, "ip", "rule").splitlines() if "blackhole" in line]
    return found


def _find_process_traces(pid: int) -> Iterator[str]:
    name = f"{pid} {Path(f'/proc/{pid}/comm').read_text().strip()}"
    if Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T":
        yield f"stopped: {name}"
    with contextlib.suppress(OSError):
        if clocks.is_patched(pid):
            yield f"clock: {name}"
    soft, _ = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    if 0 <= soft < MIN_NORMAL_FD_LIMIT:
        yield f"fds: {name}, {soft}"
    ours = (os.sched_getscheduler(0), os.getpriority(os.PRIO_PROCESS, 0))
    for task in os.listdir(f"/proc/{pid}/task"):
        if (os.sched_getscheduler(int(task)), os.getpriority(os.PRIO_PROCESS, int(task))) != ours:
            yield f"priority: {name}"
            break


def _find_cgroups(pid: int) -> list[str]:
    found = []
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
            _, names, path = line.split(":", 2)
            for name in (names.removeprefix("name="), names.split(",")[0]):
                if path != "/" and os.path.isdir(f"{CGROUP_ROOT}/{name}{path}"):
                    found.append(f"{CGROUP_ROOT}/{name}{path}")
    return found


def _find_cgroup_traces(group: str) -> Iterator[str]:
    def value(file: str) -> str:
        try:
            return Path(group, file).read_text().strip()
        except OSError:
            return ""

    if value("cpu.cfs_quota_us") not in ("", "-1") or value("cpu.max").split()[:1] not in ([], ["max"]):
        yield f"cpu: {group[-60:]}"
    if (value("memory.limit_in_bytes") and int(value("memory.limit_in_bytes")) < UNLIMITED) or value("memory.max") not in ("", "max"):
        yield f"memory: {group[-60:]}"
    throttles = [f"blkio.throttle.{way}_{unit}_device" for way in ("read", "write") for unit in ("bps", "iops")]
    if any(value(file) for file in (*throttles, "io.max")):
        yield f"slow disk: {group[-60:]}"


def _find_disk_traces(pids: list[int]) -> list[str]:
    """Return traces for the nodes' loop devices that are full, or on which creating a file fails."""
    seen: set[str] = set()
    found = []
    for pid in pids:
        with contextlib.suppress(OSError):
            for line in Path(f"/proc/{pid}/mountinfo").read_text().splitlines():
                _, _, device, _, where, *_ = line.split()
                if not device.startswith("7:") or device in seen:
                    continue
                seen.add(device)
                folder = f"/proc/{pid}/root{where}"
                try:
                    if os.statvfs(folder).f_bavail < 16:
                        found.append(f"full disk: {device}")
                    os.close(os.open(f"{folder}/.looked", os.O_CREAT | os.O_WRONLY))
                    os.unlink(f"{folder}/.looked")
                except OSError as error:
                    if error.errno != 28:  # ENOSPC is reported above
                        found.append(f"dead disk: {device}: {error.strerror}")
    return found


def find_leftovers(run: str) -> list[str]:
    """Return what a run may leave until `splitbrain heal`: containers, networks, volumes, nft tables, loop devices and cgroups."""
    label = f"label=splitbrain.run={run}"
    found = [
        f"{kind}: {each}"
        for kind, argv in (("container", ["ps", "-aq"]), ("network", ["network", "ls", "-q"]), ("volume", ["volume", "ls", "-q"]))
        for each in read_output("docker", *argv, "--filter", label).split()
    ]
    found += [f"table: {line}" for line in read_output("nft", "list", "tables").splitlines() if f"splitbrain_{run}" in line]
    found += [f"loop device: {line.strip()[:90]}" for line in read_output("losetup", "-a").splitlines() if run in line]
    found += [f"group: {path}" for path in Path(CGROUP_ROOT).glob(f"*/**/splitbrain_{run}*")]
    return found
