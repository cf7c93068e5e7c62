"""Removes the leftovers of local runs for `splitbrain heal`, and checks this machine for `splitbrain doctor`.

Environment variables of each node process name its run and its owner (by pid and start time). Only nodes in relay mode can outlive the
harness. A sandbox ends with everything in it, but that includes the agent and its watchdog, so it may leave empty control groups.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
from collections.abc import Iterator, Sequence

from splitbrain.harness.clusters.relays.callers import NODE_ENV_VAR, RUN_ENV_VAR
from splitbrain.harness.core.errors import format_error
from splitbrain.harness.core.protocols.cluster import Diagnosis, Say
from splitbrain.harness.core.util.procfs import all_pids, read_command, read_environment, read_stat

OWNER_ENV_VAR = "SPLITBRAIN_OWNER"
AGENT_PATHS = ("nemeses/agent", "splitbrain/agent")  # in an agent's command line: when run locally, and in a helper container
USER_NAMESPACE_SETTINGS = (  # (sysctl, the value that forbids them, one that allows them)
    ("kernel.apparmor_restrict_unprivileged_userns", 1, 0),  # Ubuntu since 23.10
    ("kernel.unprivileged_userns_clone", 0, 1),  # Debian before 11, and hardened kernels
    ("user.max_user_namespaces", 0, 15000),
)


def process_identity(pid: int) -> str:
    """Return "pid:start time", which identifies a process, or "" if it does not exist."""
    try:
        return f"{pid}:{stat.started}" if (stat := read_stat(pid)) else ""
    except OSError:
        return ""


def list_live_runs() -> list[str]:
    """Describe the runs in progress whose node processes `kill_leftovers` can see."""
    return sorted({f"run {environ[RUN_ENV_VAR]}" for _, environ in _node_processes() if _has_live_owner(environ)})


def _has_live_owner(environ: dict[str, str]) -> bool:
    owner = environ.get(OWNER_ENV_VAR, "")
    return bool(owner) and process_identity(int(owner.partition(":")[0])) == owner


def kill_leftovers(everyone: bool, say: Say, only: str = "") -> tuple[int, int]:
    """Kill the node processes whose owner is dead, or with `everyone` all of them, and remove empty control groups.

    Return the counts (removed, failed). `only` restricts this to one run id.
    """
    killed = failed = 0
    for pid, environ in _node_processes():
        if (_has_live_owner(environ) and not everyone) or (only and environ[RUN_ENV_VAR] != only):
            continue
        who = f"{environ.get(NODE_ENV_VAR)} of run {environ[RUN_ENV_VAR]}"
        try:
            os.kill(pid, signal.SIGKILL)
            killed += 1
            say(f"killed {who} (process {pid})")
        except ProcessLookupError:
            continue
        except PermissionError:
            failed += 1
            say(format_error(f"{who} (process {pid}) belongs to another user.\nhint: sudo splitbrain heal"))
    removed, failed_cgroups = remove_empty_cgroups(everyone, say, only)
    return killed + removed, failed + failed_cgroups


def remove_empty_cgroups(everyone: bool, say: Say, only: str = "") -> tuple[int, int]:
    """Remove agents' empty control groups, unless their agent may still be alive. Return the counts (removed, failed)."""
    removed = failed = 0
    agents = [] if everyone else list(_agents())
    for folder in _agent_cgroups():
        if only and not os.path.basename(folder).startswith(f"splitbrain_{only}_"):
            continue
        try:
            with open(f"{folder}/cgroup.procs") as file:
                if file.read().strip() or any(_may_have_created(folder, *agent) for agent in agents):
                    continue
            os.rmdir(folder)
            removed += 1
            say(f"removed the empty control group {folder}")
        except FileNotFoundError:
            continue
        except OSError as error:
            failed += 1
            say(format_error(f"the control group {folder} could not be removed: {error.strerror}.\nhint: sudo splitbrain heal"))
    return removed, failed


def _agent_cgroups() -> list[str]:
    """Return the folders of control groups that are named as agents name them: splitbrain_<run>_<node>."""
    with open("/proc/self/mountinfo") as file:
        mounts = [row.split(" - ")[0].split()[4] for row in file if " - cgroup" in row]
    return [
        folder for mount in mounts for folder, _, _ in os.walk(mount, topdown=False) if os.path.basename(folder).startswith("splitbrain_")
    ]


def _may_have_created(folder: str, agent_started_at: float, run: str) -> bool:
    """Return True if the agent is older than the group, and belongs to the group's run or to an unknown one."""
    return (
        os.path.basename(folder).startswith(f"splitbrain_{run}_" if run else "splitbrain_")
        and agent_started_at <= os.stat(folder).st_mtime + 1
    )


def _agents() -> Iterator[tuple[float, str]]:
    """Yield (start time in seconds since 1970, run id or "") for each fault agent on this machine."""
    with open("/proc/stat") as file:
        booted = next(float(line.split()[1]) for line in file if line.startswith("btime"))
    for pid in all_pids():
        with contextlib.suppress(OSError):
            words = read_command(pid)
            if not any(agent in word for agent in AGENT_PATHS for word in words):
                continue
            ticks = int(process_identity(pid).partition(":")[2] or 0)
            # An agent's command line names its run as `of RUN`.
            run = words[words.index("of") + 1] if "of" in words[:-1] else ""
            yield booted + ticks / os.sysconf("SC_CLK_TCK"), run


def _node_processes() -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the node processes in our pid namespace. Pids from a sandbox or container would mean other processes here."""
    own_namespace = os.readlink("/proc/self/ns/pid")
    for pid in all_pids():
        with contextlib.suppress(OSError):
            if pid != os.getpid() and os.readlink(f"/proc/{pid}/ns/pid") == own_namespace:
                environ = read_environment(pid)
                if RUN_ENV_VAR in environ and NODE_ENV_VAR in environ:
                    yield pid, environ


def _suggest_namespace_fix() -> str:
    """Return a hint that names the settings which forbid user namespaces on this machine."""
    changes = []
    for name, forbidding, allowing in USER_NAMESPACE_SETTINGS:
        with contextlib.suppress(OSError), open(f"/proc/sys/{name.replace('.', '/')}") as file:
            if int(file.read()) == forbidding:
                changes.append(f"{name}={allowing}")
    if changes and os.geteuid():
        return f"allow user namespaces (sudo sysctl {' '.join(changes)}), or run as root"
    return "run as root; in a container, run without its seccomp and AppArmor profiles"


def diagnose(why_forbidden: str) -> Sequence[Diagnosis]:
    """Return the lines for `splitbrain doctor`. On Linux the cluster always works in one of its modes."""
    return [
        Diagnosis("local nodes", True, "Linux"),
        Diagnosis(
            "network namespaces",
            not why_forbidden,
            f"no: {why_forbidden}; nodes run on loopback behind relays, and partitions block only TCP" if why_forbidden else "one per node",
            _suggest_namespace_fix() if why_forbidden else "",
        ),
        Diagnosis(
            "nft",
            shutil.which("nft", path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin") is not None,
            "partitions on the bridge, with packet counters"
            if shutil.which("nft", path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin")
            else "absent",
            "apt-get install nftables; without it, partitions use policy routing rules",
        ),
    ]
