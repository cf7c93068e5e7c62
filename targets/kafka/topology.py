"""Finds the leaders and the active controller of a Kafka cluster, and decides where a run's topics go."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import ask_roles
from splitbrain.targets.kafka.admin import Metadata, read_metadata, read_quorum
from splitbrain.targets.kafka.brokers import identify_broker, list_brokers
from splitbrain.targets.kafka.connection import connect
from splitbrain.targets.kafka.detect import COMBINED, CONTROLLER, ZOOKEEPER, get_role
from splitbrain.targets.kafka.errors import BrokerError
from splitbrain.targets.kafka.options import USUAL_REPLICAS

MIN_TOLERANT_QUORUM = 3  # fewer controllers cannot lose one
ROLE_TIMEOUT_S = 0.7


def list_voters(site: Site) -> list[Node]:
    """Return the KRaft controllers, with or without a broker."""
    return [node for node in site.nodes if get_role(node) in (CONTROLLER, COMBINED)]


def choose_replicas(site: Site, controller: Node | None, count: int) -> list[Node]:
    """Return the brokers that get a run's topics, with the one that should lead first.

    That is the active controller if possible, so that a fault on the leader needs both elections. But if the controllers cannot lose a
    member, such a fault would never test a failover.
    """
    candidates = list_brokers(site)[: max(count, USUAL_REPLICAS)]
    replicas = sorted(candidates, key=lambda node: node != controller)[:count]
    voters = list_voters(site)
    if 0 < len(voters) < MIN_TOLERANT_QUORUM:
        return sorted(replicas, key=lambda node: node in voters)
    return replicas


async def find_active_controller(access: Access, broker_ids: Mapping[str, int]) -> Node | None:
    """Ask a broker for the active controller. Return None if this user may not ask, or if it is not among the nodes."""
    try:
        async with connect(access) as connection:
            quorum = await read_quorum(connection)
            # With KRaft, the metadata names a random broker.
            active = quorum.leader if quorum else (await read_metadata(connection, [])).controller
    except BrokerError as error:
        if error.name != "CLUSTER_AUTHORIZATION_FAILED":
            raise
        return None
    for node in access.site.nodes:
        if broker_ids.get(node.name) == active or (node.instance and node.instance.member_id == str(active)):
            return node
    return None


async def fetch_metadata(access: Access, topics: Sequence[str] | None) -> Metadata:
    """Return what one broker knows of these topics, or of all."""
    async with connect(access) as connection:
        return await read_metadata(connection, topics)


async def find_leaders(site: Site, options: Mapping[str, Any], topic: str) -> list[str]:
    """Return the brokers that claim to lead a topic of one partition. An isolated leader does so until it is reconnected."""

    async def claims_to_lead(access: Access) -> bool:
        own_id, metadata = await identify_broker(access), await fetch_metadata(access, [topic])
        return any(partition.leader == own_id for partition in metadata.topics[topic].partitions)

    claims = await ask_roles(list_brokers(site), site, options, ROLE_TIMEOUT_S, claims_to_lead)
    return [node for node, is_leader in claims.items() if is_leader]


def explain_lag(metadata: Metadata, broker_id: int | None = None) -> str | None:
    """Return which partition has no leader, or lacks this broker (by default any) among its in-sync replicas; else None."""
    for name, topic in metadata.topics.items():
        if not topic.partitions:
            return f"the topic {name} is not available ({topic.error})"
        for partition in topic.partitions:
            if partition.leader < 0:
                return f"the partition {name}-{partition.number} has no leader"
            for replica in partition.replicas:
                if replica not in partition.in_sync and broker_id in (None, replica):
                    return f"broker {replica} is not in sync for the partition {name}-{partition.number}"
    return None


async def check_controller(access: Access) -> str | None:
    """Return None if a KRaft controller or a ZooKeeper server is up. It may need another login, so the brokers show whether it works."""
    for port in access.node.own_ports({}):
        async with asyncio.timeout(access.timeout_s):
            reader, writer = await asyncio.open_connection(*access.endpoint(port))
            with contextlib.closing(writer):
                if get_role(access.node) == ZOOKEEPER:
                    writer.write(b"srvr")
                    if b"not currently serving" in await reader.readline():
                        return "this ZooKeeper server is not part of a quorum"
    return None
