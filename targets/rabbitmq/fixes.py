"""The queue types with which RabbitMQ loses confirmed messages. Clients choose the type when they declare a queue."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.fixes import Risk
from splitbrain.harness.core.protocols.target import Access
from splitbrain.targets.database import serving_nodes

USE_QUORUM_QUEUES = "Migrate to new quorum queues (x-queue-type: quorum), since a queue's type cannot be changed"
CLASSIC_QUEUES = Risk(
    ("partition",),
    "the queues are classic, so even with mirrors one side of a partition confirms messages that the other never gets",
    USE_QUORUM_QUEUES,
    ("queue=quorum",),
    "a confirm waits for the disks of a majority, and a queue stops without one",
)
STREAMS = Risk(
    ("power-cut",),
    "streams confirm a message before it is on disk, so a power cut loses the latest",
    USE_QUORUM_QUEUES,
    ("queue=quorum",),
    "a confirm waits for the disks of a majority, and a consumed message cannot be read again",
)
RISKS_BY_QUEUE_TYPE = {"classic": CLASSIC_QUEUES, "mirrored": CLASSIC_QUEUES, "stream": STREAMS}


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risk in the type of the run's queues, if there is one."""
    risk = RISKS_BY_QUEUE_TYPE.get(access.options["queue"])
    if risk is None:
        return []
    if len(serving_nodes(access.site)) == 2:
        risk = msgspec.structs.replace(risk, cost=f"{risk.cost}; a majority of two nodes is both, so add a third")
    return [risk]
