"""The setting with which ZooKeeper loses writes, and the ways of reading with which it gives stale reads."""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk

LOCAL_READS = Risk(
    ("replica-read",),
    "a server answers reads from its own state, which may lag behind, and no server setting changes that",
    "Have clients write before each read that must be current",
    ("reads=quorum",),
    cost="such a read is as slow as a write, and fails without a majority of the servers",
)
NO_FORCE_SYNC = Risk(
    ("power-cut",),
    "forceSync is no, so a power cut loses the writes that are not yet on disk",
    "Remove -Dzookeeper.forceSync=no",
    ("fsync=true",),
    "each write waits for the disks of a majority",
)


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risk in this server's syncing, if there is one. For an attached server, the option follows its command line."""
    return [] if access.options["fsync"] else [NO_FORCE_SYNC]


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risk in how clients read, if there is one. A sync is not a quorum operation, so it does not remove the risk."""
    return [] if access.options["reads"] == "quorum" else [LOCAL_READS]
