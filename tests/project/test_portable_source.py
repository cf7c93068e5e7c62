"""Keeps what only Linux has out of the code that also runs on macOS. test_macos.py runs that code."""

import ast
import re
from collections import Counter
from pathlib import Path

import pytest

from testkit.macos.linux_names import find_linux_names

TOP = Path(__file__).parents[2]
FOLDERS = ("harness", "checkers", "nemeses", "workloads", "targets", "specs")
# Code that runs only on Linux: on nodes, in the agent's container, or after `require_linux`.
LINUX_ONLY = (
    "nemeses/agent/",
    "nemeses/intercept/",
    "targets/quorum_runtime/",
    "harness/clusters/docker/network/forward.py",
    "harness/clusters/kubernetes/faults/node/",
    "harness/clusters/ssh/supervisor.py",
    "harness/clusters/ssh/sweep.py",
    "harness/apps/recording/state/files_agent.py",
    # the local cluster
    "harness/clusters/local/",
    "harness/clusters/relays/callers.py",
    "harness/clusters/local/relay_bypass.py",
    "harness/clusters/local/sandbox.py",
    "harness/clusters/local/service_process.py",
    "harness/maelstrom/",
    # the relay of the `clients` fault
    "harness/clusters/clients/relay.py",
    "harness/clusters/clients/stream.py",
)
ON_NODE, OPTIONAL, GUARDED = "a path or script for a node", "read if it is there", "only reached on Linux"
# Portable modules: what each may name, and why.
ALLOWED = {
    "harness/check/jobs/budget.py": {"/proc": OPTIONAL},
    "harness/clusters/clients/connect_gate.py": {"/proc": GUARDED, "prctl": GUARDED, "syscall": GUARDED},
    "harness/clusters/clients/relay_control.py": {"socket.SOCK_SEQPACKET": GUARDED, "127.x": GUARDED},
    "harness/clusters/clients/sent_data.py": {"socket.AF_NETLINK": GUARDED},
    "harness/clusters/install/commands.py": {"/proc": ON_NODE},
    "harness/clusters/docker/network/arrivals.py": {"/proc": GUARDED},
    "harness/clusters/docker/cluster.py": {"/proc": ON_NODE},
    "harness/clusters/docker/copies/isolation/binds.py": {"/proc": ON_NODE, "/sys": ON_NODE},
    "harness/clusters/docker/copies/disks/disks_folders.py": {"/proc": ON_NODE, "/sys": ON_NODE},
    "harness/clusters/docker/copies/isolation/networks.py": {"/proc": ON_NODE, "127.x": ON_NODE},
    "harness/clusters/docker/engine/engine.py": {"/proc": OPTIONAL},
    "harness/clusters/docker/facts/facts.py": {"/proc": OPTIONAL},
    "harness/core/util/file_probe.py": {"/proc": GUARDED},
    "harness/clusters/docker/network/floating_address.py": {"/proc": GUARDED},
    "harness/clusters/docker/nodes/logs/probe.py": {"/proc": ON_NODE},
    "harness/clusters/docker/engine/helper.py": {"/sys": ON_NODE},
    "harness/clusters/docker/network/inspector.py": {"/proc": ON_NODE},
    "harness/clusters/docker/network/locality.py": {"/proc": GUARDED, "socket.AF_NETLINK": GUARDED, "socket.NETLINK_ROUTE": GUARDED},
    "harness/clusters/docker/engine/rootless.py": {"/proc": ON_NODE},
    "harness/clusters/docker/nodes/sdk_output.py": {"/proc": ON_NODE},
    "harness/clusters/kubernetes/facts.py": {"/proc": ON_NODE},
    "harness/clusters/kubernetes/faults/leftovers.py": {"/proc": ON_NODE},
    "harness/clusters/ssh/inspector.py": {"/proc": ON_NODE},
    "harness/compiled/parallel.py": {"/sys": OPTIONAL},
    "harness/core/util/child_process.py": {"prctl": GUARDED},
    "harness/core/util/deadlines.py": {"/proc": OPTIONAL},
    "harness/core/util/machine_load.py": {"/proc": OPTIONAL, "/sys": OPTIONAL, "os.sched_getaffinity": GUARDED},
    "harness/core/util/memory.py": {"/proc": OPTIONAL, "/sys": OPTIONAL},
    "harness/core/util/procfs.py": {"/proc": OPTIONAL},
    "harness/apps/recording/state/files_helper.py": {"/proc": ON_NODE},
    "harness/apps/recording/state/mysql_limited.py": {"/proc": ON_NODE},
    "harness/run/watchers/clock_offsets.py": {"/proc": OPTIONAL},
    "harness/testing/calls.py": {"prctl": GUARDED},
}
OTHER_NAMES = {"socket.SOCK_SEQPACKET"}  # macOS has the name, but no such Unix sockets
ATTRIBUTES = {"prctl", "setns", "unshare", "syscall", "ru_maxrss"}  # of libc; ru_maxrss has another unit
TEXTS = {
    "/proc": r"(?<![\w/])/proc(/|$)",
    "/sys": r"(?<![\w/])/sys(/|$)",
    "127.x": r"^127\.(?!0\.0\.1\b)[\d{]",
    "libc.so": r"\blibc\.so",
    "xdg-open": r"\bxdg-open\b",
}
GUARD = re.compile(r"(sys\.platform == 'linux'|is_linux\(\)|hasattr\(\w+, '\w+'\))( and .*)?")


def find_linux_uses(source):
    """Return what the source names that only Linux has, except under a condition that tests for it."""
    names = {f"{module}.{name}" for module, each in find_linux_names().items() for name in each} | OTHER_NAMES
    found, pending = set(), [ast.parse(source)]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.If | ast.IfExp) and GUARD.fullmatch(ast.unparse(node.test)):
            pending += node.orelse if isinstance(node, ast.If) else [node.orelse]
            continue
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):  # a docstring
            continue
        if isinstance(node, ast.Attribute):
            found |= {f"{getattr(node.value, 'id', '')}.{node.attr}"} & names | {node.attr} & ATTRIBUTES
        elif isinstance(node, ast.ImportFrom):
            found |= {f"{node.module}.{alias.name}" for alias in node.names} & names
        elif isinstance(node, ast.Constant | ast.JoinedStr):
            text = node.value if isinstance(node, ast.Constant) else ast.unparse(node).lstrip("f'\"")
            found |= {name for name, pattern in TEXTS.items() if isinstance(text, str) and re.search(pattern, text)}
        pending += ast.iter_child_nodes(node)
    return found


@pytest.mark.parametrize(
    ("source", "uses"),
    [
        ("select.epoll(); os.pidfd_open(1)", {"select.epoll", "os.pidfd_open"}),
        ("from os import memfd_create, fork", {"os.memfd_create"}),
        ("open(f'/proc/{pid}/stat'); libc.prctl(1)", {"/proc", "prctl"}),
        ("bind(f'127.{x}.0.1')", {"127.x"}),
        ("bind('127.0.0.2')", {"127.x"}),
        ("'Reads /proc/self.'; bind('127.0.0.1'); select.poll()", set()),
        ("if sys.platform == 'linux':\n os.O_PATH\nelse:\n errno.ENOKEY", {"errno.ENOKEY"}),
        ("os.sched_getaffinity(0) if hasattr(os, 'sched_getaffinity') else 1", set()),
        ("if not is_linux():\n os.O_PATH", {"os.O_PATH"}),
    ],
)
def test_uses_of_linux_are_recognised(source, uses):
    assert find_linux_uses(source) == uses


@pytest.mark.slow
def test_portable_modules_name_nothing_that_only_linux_has():
    paths = [str(path.relative_to(TOP)) for folder in FOLDERS for path in (TOP / folder).rglob("*.py")]
    uses = {path: find_linux_uses((TOP / path).read_text()) for path in paths if not path.startswith(LINUX_ONLY)}
    unexpected = {path: sorted(new) for path, names in uses.items() if (new := names - ALLOWED.get(path, {}).keys())}
    assert not unexpected, "use something portable, or call require_linux and list the module in this file"


def test_no_two_files_differ_only_in_case():
    names = Counter(str(path).lower() for folder in FOLDERS for path in (TOP / folder).rglob("*"))
    assert [name for name, count in names.items() if count > 1] == []
