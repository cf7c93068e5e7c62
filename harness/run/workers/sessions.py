"""Ends a client's session when the client gets to another server, so that it continues as a new process.

Checkers take the operations of one process for one session, and many systems keep the order of a session only on one connection.
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.workload import Workload

BUILTIN_WORKLOAD_PREFIX = "splitbrain.workloads."
HOPPING_OPTIONS = ("hop", "parts")


def has_roaming_processes(workload: Workload) -> bool:
    """Return whether the workload's processes go on across nodes and connections. A user's own workload names nodes on purpose."""
    if not type(workload).__module__.startswith(BUILTIN_WORKLOAD_PREFIX):
        return True
    return workload.keeps_processes or any(workload.context.options.get(name) for name in HOPPING_OPTIONS)


class Session:
    """Where the current process of one client thread sends its operations."""

    def __init__(self, workload: Workload) -> None:
        self._roams = has_roaming_processes(workload)
        self._node: str | None = None  # None before the first operation
        self._may_have_moved = False

    def note_lost_server(self) -> None:
        """Note that a connection has ended, and that the next one may lead to another server, although its node is the same."""
        self._may_have_moved = True

    def ends_before(self, named_node: str | None, own_node: str) -> bool:
        """Return whether the session ends before an operation that names this node, if any. The next session then begins with it."""
        node = own_node if self._roams or named_node is None else named_node
        has_moved = self._node is not None and (node != self._node or (self._may_have_moved and not self._roams))
        self._node, self._may_have_moved = node, False
        return has_moved
