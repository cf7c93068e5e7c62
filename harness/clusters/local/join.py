"""Enters the network namespace of a local run in progress, so that `splitbrain diff` can reach its nodes from outside.

The nodes' processes are found by their environment variables. Their parent is the run, whose namespace reaches all nodes. The user
namespace, if there is one, must belong to the calling user. In relay mode there is nothing to enter.
"""

from __future__ import annotations

import contextlib
import os

from splitbrain.harness.clusters.local.sandbox import CLONE_NEWNET, CLONE_NEWUSER, call_libc
from splitbrain.harness.clusters.relays.callers import NODE_ENV_VAR, RUN_ENV_VAR
from splitbrain.harness.core.util.platforms import require_linux
from splitbrain.harness.core.util.procfs import all_pids, read_environment, read_stat


def join_run_network(run_id: str) -> str:
    """Enter a run's network. Return "" on success, or else the reason. Call this before starting any thread or event loop."""
    require_linux("reaching the nodes of the local cluster", "run this where the run is, or start one with --cluster docker --keep")
    run_pid = _find_run_process(run_id)
    if not run_pid:
        return "none of its nodes is running: nodes of the local cluster exit with their run"
    try:
        # The user namespace comes first, because it grants the privilege to enter the network namespace.
        for kind, flag in (("user", CLONE_NEWUSER), ("net", CLONE_NEWNET)):
            if os.readlink(f"/proc/{run_pid}/ns/{kind}") != os.readlink(f"/proc/self/ns/{kind}"):
                with open(f"/proc/{run_pid}/ns/{kind}") as file:
                    call_libc("setns", file.fileno(), flag)
    except OSError as error:
        return f"its nodes' network namespace cannot be entered: {error.strerror}"
    return ""


def _find_run_process(run_id: str) -> int:
    """Return the pid of the process that started the run's nodes, or 0 if there is none."""
    for pid in all_pids():
        with contextlib.suppress(OSError):
            environ = read_environment(pid)
            stat = read_stat(pid) if environ.get(RUN_ENV_VAR) == run_id and NODE_ENV_VAR in environ else None
            if stat is not None and read_environment(stat.parent).get(RUN_ENV_VAR) != run_id:  # otherwise it is a child of a node's service
                return stat.parent
    return 0
