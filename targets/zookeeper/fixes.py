"""The ways of reading with which ZooKeeper gives stale reads. No setting of the servers prevents them."""

from __future__ import annotations

from splitbrain.harness.core.fixes import Risk
from splitbrain.harness.core.protocols.target import Access

LOCAL_READS = Risk(
    ("replica-read",),
    "a server answers reads from its own state, which may lag behind, and no server setting changes that",
    "Have clients write before each read that must be current",
    ("reads=quorum",),
    cost="such a read is as slow as a write, and fails without a majority of the servers",
)


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risk in how clients read, if there is one. A sync is not a quorum operation, so it does not remove the risk."""
    return [] if access.options["reads"] == "quorum" else [LOCAL_READS]
