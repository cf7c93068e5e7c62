"""The queue types with which RabbitMQ loses confirmed messages, or stops with one node. Clients choose the type when they declare a queue.

No override sets `default_queue_type`: existing queues would keep their type, and the server would refuse to declare them again.
https://www.rabbitmq.com/blog/2025/01/17/how-are-the-messages-stored
"""

from __future__ import annotations

import re

import msgspec

from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.rabbitmq.project_queues import has_mirroring

UNSYNCED_SINCE = (3, 13)  # from 4.0 no message is synced, and before that a small one is, by default
DELIVERY_LIMIT_SINCE = (4, 0)  # https://www.rabbitmq.com/docs/quorum-queues#poison-message-handling
USE_QUORUM_QUEUES = "Have clients declare new quorum queues (x-queue-type: quorum), since a queue's type cannot be changed"
QUORUM_COST = "a confirm waits for the disks of a majority, and a queue stops without one"
DELIVERY_LIMIT_COST = "by default, a message is dropped after 20 redeliveries unless the queue has a dead-letter exchange"
MIRRORED_QUEUES = Risk(
    ("partition",),
    "the queues are classic, so even with mirrors one side of a partition confirms messages that the other never gets",
    USE_QUORUM_QUEUES,
    ("queue=quorum",),
    QUORUM_COST,
)
UNSYNCED_QUEUES = Risk(
    ("power-cut",),
    "the queues are classic, which confirm messages that are not synced yet, so a power cut loses the latest",
    USE_QUORUM_QUEUES,
    ("queue=quorum",),
    QUORUM_COST,
)
UNREPLICATED_QUEUES = Risk(
    ("outage",),
    "the queues are classic, so each is on one node, and is down until that node is back",
    USE_QUORUM_QUEUES,
    ("queue=quorum",),
    QUORUM_COST,
)
STREAMS = Risk(
    ("power-cut",),
    "streams confirm a message before it is on disk, so a power cut loses the latest",
    USE_QUORUM_QUEUES,
    ("queue=quorum",),
    QUORUM_COST,
)


def list_risks(kind: str, version: str, node_count: int, is_unmirrored: bool) -> list[Risk]:
    """Return the risks of the run's queues. `kind` is the option `queue`, and `is_unmirrored` that no policy mirrors them."""
    if kind == "quorum":
        return []
    risks = [STREAMS] if kind == "stream" else _list_classic_risks(version, node_count, is_unmirrored)
    cost = _describe_cost(kind, version, node_count)
    return [msgspec.structs.replace(risk, cost=cost) for risk in risks]


def _list_classic_risks(version: str, node_count: int, is_unmirrored: bool) -> list[Risk]:
    risks = [UNSYNCED_QUEUES] if _parse_release(version) >= UNSYNCED_SINCE else []
    if node_count == 1:
        return risks
    may_be_mirrored = has_mirroring(version) and not is_unmirrored
    return [*risks, MIRRORED_QUEUES if may_be_mirrored else UNREPLICATED_QUEUES]


def _describe_cost(kind: str, version: str, node_count: int) -> str:
    """Say what it costs to replace queues of this kind by quorum queues."""
    costs = ["each confirm waits for the disk" if node_count == 1 else QUORUM_COST]
    if node_count == 2:
        costs.append("a majority of two nodes is both, so add a third")
    costs.append("a consumed message cannot be read again" if kind == "stream" else "a quorum queue cannot be exclusive or transient")
    if _parse_release(version) >= DELIVERY_LIMIT_SINCE:
        costs.append(DELIVERY_LIMIT_COST)
    return "; ".join(costs)


def _parse_release(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", version)[:2]))
