"""The settings with which OpenSearch loses documents or gives stale reads.

A run creates its index with an explicit durability, which overrides the cluster's templates. So both are choices of the client.
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk

ASYNC_TRANSLOG = Risk(
    ("crash",),
    "index.translog.durability is async, so a crash loses the documents since the last sync",
    "Set it to request",
    ("durability=request",),
    cost="each request waits for the disks of the primary shard and its replicas",
)
REFRESHED_READS = Risk(
    ("stale-read",),
    "clients read the last refresh, as a search does, which lacks the latest writes",
    "Have clients read by an update where a read must be current",
    ("reads=confirmed",),
    cost="such a read is as slow as a write, and works only by id, not for searches",
)


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in the run's index, and in how clients read."""
    risks = []
    if access.options["durability"] == "async":
        risks.append(ASYNC_TRANSLOG)
    if access.options["reads"] == "refreshed":
        risks.append(REFRESHED_READS)
    return risks
