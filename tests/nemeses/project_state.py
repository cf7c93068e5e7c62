"""Reads the state of containers and their host with only docker, /proc, /sys, ip, tc and nft, to compare it before and after a test.

The harness can only report what it believes it has healed; this check is independent of it.
"""

from __future__ import annotations

import ctypes
import json
import os
import re
import subprocess
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Any

CGROUP_FILES = (
    *("cpu.cfs_quota_us", "cpu.cfs_period_us", "cpu.shares", "cpuset.cpus", "pids.max", "freezer.state"),
    *("memory.limit_in_bytes", "memory.memsw.limit_in_bytes", "memory.soft_limit_in_bytes"),
    *(f"blkio.throttle.{way}_{what}_device" for way in ("read", "write") for what in ("bps", "iops")),
    *("cpu.max", "cpu.weight", "memory.max", "memory.high", "memory.swap.max", "io.max", "cgroup.freeze"),
)
MIN_PROCESS_AGE_S = 3.0  # younger processes, such as health checks, are ignored
IOPRIO_GET = {"x86_64": 252, "aarch64": 31}.get(os.uname().machine, 252)
libc = ctypes.CDLL(None, use_errno=True)


def read_output(*argv: str) -> str:
    """Return a command's stdout and stderr, even if it fails."""
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", timeout=20)
    return done.stdout.strip()


def read_project_state(project: str) -> dict[str, Any]:
    """Return everything about a Compose project and the host that a fault may change and must restore."""
    ids = read_output("docker", "ps", "-aq", "--no-trunc", "--filter", f"label=com.docker.compose.project={project}").split()
    found = json.loads(read_output("docker", "inspect", *ids))
    return {**{each["Name"].strip("/"): read_container(each) for each in found}, "the host": read_host()}


def read_container(about: Mapping[str, Any]) -> dict[str, Any]:
    """Return one container's Docker settings, cgroup limits, processes and network."""
    running, pid = about["State"]["Running"], about["State"]["Pid"]
    networks = about["NetworkSettings"]["Networks"].items()
    shown: dict[str, Any] = {
        "state": about["State"]["Status"],
        "paused": about["State"]["Paused"],
        "id": about["Id"],
        "settings": about["HostConfig"],
        "addresses": {name: [each["IPAddress"], each["GlobalIPv6Address"]] for name, each in networks},
    }
    if not running:
        return shown
    groups, inside = read_cgroups(pid), f"/proc/{pid}/ns/pid"
    return {**shown, "groups": groups, "processes": read_processes(os.readlink(inside), about["Id"]), "network": read_network(pid)}


def read_cgroups(pid: int) -> dict[str, Any]:
    """Return the limits and the child groups of the cgroups that a process is in."""
    mounts = [row.split() for row in Path("/proc/self/mountinfo").read_text().splitlines() if " - cgroup" in row]
    found: dict[str, Any] = {}
    for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        wanted = controllers or "cgroup2"
        for row in mounts:
            kind, options = row[row.index("-") + 1], row[-1].split(",")
            if (wanted == "cgroup2") == (kind == "cgroup2") and (kind == "cgroup2" or set(controllers.split(",")) <= set(options)):
                folder = Path(row[4] + path)
                files = {name: (folder / name).read_text().split() for name in CGROUP_FILES if (folder / name).is_file()}
                below = sorted(each.name for each in folder.iterdir() if each.is_dir()) if folder.is_dir() else []
                found[wanted] = {**files, **({"below": below} if below else {})}
    return found


def read_processes(room: str, ident: str) -> dict[str, Any]:
    """Return the state of each long-lived process in the pid namespace `room`, by command line. `ident` is the container's id."""
    now, found = float(Path("/proc/uptime").read_text().split()[0]), {}
    names: Counter[str] = Counter()
    for pid in sorted(int(name) for name in os.listdir("/proc") if name.isdigit()):
        try:
            if os.readlink(f"/proc/{pid}/ns/pid") != room:
                continue
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            if now - int(fields[19]) / os.sysconf("SC_CLK_TCK") < MIN_PROCESS_AGE_S or fields[0] in "ZX":
                continue
            name = Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace").strip()[:60]
            names[name] += 1
            found[f"{name} ({names[name]})"] = read_process(pid, ident)
        except (FileNotFoundError, ProcessLookupError, PermissionError):
            continue  # it has exited, or is hidden even from root
    return found


def read_process(pid: int, ident: str) -> dict[str, Any]:
    """Return a process's limits, priorities and cgroups, and whether it is stopped or its clock code is patched."""
    threads = [int(name) for name in os.listdir(f"/proc/{pid}/task")]
    priorities = {(os.sched_getscheduler(each), os.getpriority(os.PRIO_PROCESS, each), read_ioprio(each)) for each in threads}
    cgroups = {line.split(":", 2)[2].replace(ident, "ITS OWN") for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines()}
    states = {Path(f"/proc/{pid}/task/{each}/stat").read_text().rpartition(")")[2].split()[0] for each in threads}
    return {
        "limits": [re.sub(r"\s{2,}", "  ", line) for line in Path(f"/proc/{pid}/limits").read_text().splitlines()[1:]],
        "policy, nice, I/O priority": sorted(priorities),
        "stands still": bool(states & {"T", "t"}),
        "groups": sorted(cgroups),
        "clock code": "the kernel's own" if read_vdso(pid) == read_vdso(os.getpid()) else "changed",
    }


def read_ioprio(tid: int) -> int:
    """Return a thread's I/O priority."""
    return int(libc.syscall(IOPRIO_GET, 1, tid))


def read_vdso(pid: int) -> bytes:
    """Return the code with which a process reads the clock: its vDSO, up to the length of the original."""
    rows = Path(f"/proc/{pid}/maps").read_text().splitlines()
    start, end = next((int(word, 16) for word in row.split()[0].split("-")) for row in rows if row.endswith("[vdso]"))
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        code = os.pread(memory.fileno(), end - start, start)
    return code[: measure_vdso_size()]


def measure_vdso_size() -> int:
    """Return the length of the unpatched vDSO, without its trailing zero bytes."""
    rows = Path("/proc/self/maps").read_text().splitlines()
    start, end = next((int(word, 16) for word in row.split()[0].split("-")) for row in rows if row.endswith("[vdso]"))
    return len(ctypes.string_at(start, end - start).rstrip(b"\0"))


def read_network(pid: int) -> dict[str, Any]:
    """Return the addresses, routes, rules, queueing disciplines and nft tables of a process's network namespace."""
    inside = ("nsenter", "-t", str(pid), "-n")
    addresses = re.sub(r"^\d+: |@if\d+|\\ +valid_lft.*", "", read_output(*inside, "ip", "-o", "addr"), flags=re.M).splitlines()
    routing = {
        f"ip {family} {what}": read_output(*inside, "ip", family, what).splitlines()
        for family in ("-4", "-6")
        for what in ("rule", "route")
    }
    queues = re.sub(r"qdisc (\w+) \S+", r"\1", read_output(*inside, "tc", "qdisc", "show")).splitlines()
    tables = read_output(*inside, "nft", "-s", "list", "ruleset")
    tables = re.sub(r"(127\.0\.0\.11:|sport )\d+", r"\1PORT", tables)  # Docker's DNS server gets new ports at each start
    return {
        "addresses": sorted(addresses),
        **routing,
        "queues": sorted(queues),
        "nft": tables.splitlines(),
    }


def read_host() -> dict[str, Any]:
    """Return the host's interfaces, queueing disciplines, filters, rules, nft tables, shared memory and top-level cgroups."""
    links = json.loads(read_output("ip", "-j", "link"))
    veths = [link["ifname"] for link in links if link["ifname"].startswith("veth")]
    queues = [(each["dev"], each["kind"]) for each in json.loads(read_output("tc", "-j", "qdisc", "show"))]
    filters = [read_output("tc", "filter", "show", "dev", name, side) for name in veths for side in ("ingress", "egress")]
    cgroup_roots = [Path(row.split()[4]) for row in Path("/proc/self/mountinfo").read_text().splitlines() if " - cgroup" in row]
    return {
        "interfaces": sorted(link["ifname"] for link in links if link["ifname"] not in veths),
        "veths": len(veths),
        "queues": sorted({("a veth" if name in veths else name, kind) for name, kind in queues}),
        "filters": sorted({each for each in filters if each and "Cannot find" not in each and "Error" not in each}),
        **{f"ip {family} rule": read_output("ip", family, "rule").splitlines() for family in ("-4", "-6")},
        "nft": read_output("nft", "-s", "list", "ruleset").splitlines(),
        "shared memory": sorted(os.listdir("/dev/shm")),
        "groups": sorted({each.name for top in cgroup_roots for each in top.iterdir() if each.is_dir()}),
    }


def list_differences(before: Any, after: Any, where: str = "") -> list[str]:
    """Return a line for each difference between two states, showing both values."""
    if isinstance(before, dict) and isinstance(after, dict):
        keys = dict.fromkeys([*before, *after])
        return [
            line for key in keys for line in list_differences(before.get(key), after.get(key), f"{where} / {key}" if where else str(key))
        ]
    if json.dumps(before, default=str) == json.dumps(after, default=str):
        return []
    if isinstance(before, list) and isinstance(after, list):
        gone, added = ([each for each in one if each not in other] for one, other in ((before, after), (after, before)))
        return [f"{where}: gone {gone}, come {added}" if gone or added else f"{where}: another order"]
    return [f"{where}: {before!r} before, {after!r} after"]
