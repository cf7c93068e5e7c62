"""What each kind of fault does to a node, in words that fit both `n1 killed` and `when n1 was killed`."""

from __future__ import annotations

from collections.abc import Sequence

MAX_NAMED_NODES = 3
PARTICIPLES = {
    "address_change": "moved to another address",
    "bit_flip": "hit by bit flips",
    "chunks": "hit by file corruption",
    "clients": "cut off from clients",
    "clock": "on a skewed clock",
    "corrupt": "hit by packet corruption",
    "delay": "on slow links",
    "compose_down": "taken down by Compose",
    "delete": "deleted",
    "disk_eio": "on a failing disk",
    "disk_full": "out of disk space",
    "disk_slow": "on a slow disk",
    "dns": "without DNS",
    "duplicate": "hit by duplicate packets",
    "fds": "out of file descriptors",
    "flap": "on flapping links",
    "hold": "on held links",
    "host_restart": "rebooted",
    "io_error": "hit by an I/O error",
    "kill": "killed",
    "log_recycling": "made to recycle its log",
    "loss": "on lossy links",
    "maintenance": "under maintenance",
    "membership": "removed from the cluster",
    "memory": "short of memory",
    "partition": "partitioned",
    "pause": "paused",
    "power": "powered off",
    "process_crash": "crashed",
    "rate": "on throttled links",
    "release": "given held messages",
    "reorder": "hit by packet reordering",
    "reschedule": "moved to another host",
    "reset": "hit by connection resets",
    "restart": "restarted",
    "rolling": "restarted in turn",
    "scheduling": "on random thread priorities",
    "slow_cpu": "short of CPU",
    "stop": "stopped",
    "truncate": "hit by file truncation",
    "update": "updated",
    "upgrade": "moved to another version",
}


def name_nodes(nodes: Sequence[str], node_count: int) -> str:
    """Name some of this many nodes briefly: `n1, n2`, `all nodes`, `n1, n2 and 3 more`."""
    if len(nodes) == node_count > 1:
        return "all nodes"
    if len(nodes) > MAX_NAMED_NODES:
        return f"{', '.join(nodes[:2])} and {len(nodes) - 2} more"
    return ", ".join(nodes)
