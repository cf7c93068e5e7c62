"""Creates and removes a run's topics and groups. Their names begin with the run's id, and each function is safe to repeat."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from functools import partial
from typing import Any

from kafka.protocol.admin import CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, DescribeQuorumRequest

from splitbrain.harness.core.errors import AccessError, Definite, UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.targets.kafka.admin import list_groups, read_metadata
from splitbrain.targets.kafka.brokers import GROUP_COORDINATOR, Brokers, list_brokers
from splitbrain.targets.kafka.errors import BrokerError, check_code, retry
from splitbrain.targets.kafka.groups import read_committed_offsets
from splitbrain.targets.kafka.partitions import WAIT_SHARE, Partitions
from splitbrain.targets.kafka.transactions import Transactions

FROM_ASSIGNMENT = -1
UNCOMPRESSED = {"compression.type": "producer"}  # the client lacks the codecs with which a broker might compress its records
GROUP_IS_BUSY = ("NON_EMPTY_GROUP", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR")


def list_run_topics(load: PlannedLoad, run_id: str) -> list[str]:
    """Return the topics that a load uses. Raise UsageError if it makes up new ones as it goes."""
    if not load.workload:
        return []
    if load.keys is None:
        hints = {"log": "leave out -w max_writes_per_key", "set": "add -w readers=false"}
        seen = f"Kafka's topics are created before the load, but the workload {load.workload} does not name them in advance"
        raise UsageError(seen, way_out=hints.get(load.workload, "use --workload log"))
    return [f"{run_id}-{key}" for key in load.keys]


async def create_topics(
    access: Access, names: Sequence[str], replicas: int | Mapping[str, Sequence[int]], configs: Mapping[str, str] | None = None
) -> None:
    """Create topics of one partition. `replicas` is their number, or each topic's brokers with the leader first."""
    assert all(name.startswith(f"{access.site.run_id}-") for name in names)
    settings = {**UNCOMPRESSED, **(configs or {})}
    topics = [_describe_topic(name, replicas if isinstance(replicas, int) else replicas[name], settings) for name in names]
    async with _connect_brokers(access) as brokers:
        answer = await _ask_controller(brokers, CreateTopicsRequest(topics=topics))
        for topic in answer.topics:
            check_code(topic.error_code, topic.error_message, allowed=("TOPIC_ALREADY_EXISTS",))


def _describe_topic(name: str, replicas: int | Sequence[int], settings: Mapping[str, str]) -> Any:
    topic = CreateTopicsRequest.CreatableTopic
    configs = [topic.CreatableTopicConfig(name=key, value=value) for key, value in settings.items()]
    if isinstance(replicas, int):
        return topic(name=name, num_partitions=1, replication_factor=replicas, assignments=[], configs=configs)
    assignment = topic.CreatableReplicaAssignment(partition_index=0, broker_ids=list(replicas))
    return topic(name=name, num_partitions=FROM_ASSIGNMENT, replication_factor=FROM_ASSIGNMENT, assignments=[assignment], configs=configs)


async def prepare_clients(access: Access, load: PlannedLoad) -> None:
    """Raise until every broker leads its clients to the topics, and to the coordinators that the load needs.

    Kafka creates its internal topic for groups, or for transactions, on their first use, and keeps it.
    """
    if load.options.get("txn") and access.options["acks"] != "all":
        raise UsageError("Kafka's transactions need acks=all", way_out="leave out -o acks=1 or -w txn=true")
    topics = list_run_topics(load, access.site.run_id)
    for node in list_brokers(access.site):
        async with _connect_brokers(access._replace(node=node)) as brokers:
            partitions = Partitions(brokers)
            for topic in topics:
                await partitions.read_start(topic)
            if load.options.get("subscribe"):
                await _try_group(brokers, topics)
            if load.options.get("txn"):
                await _try_transactions(brokers, partitions)


async def _try_group(brokers: Brokers, topics: Sequence[str]) -> None:
    group = f"{brokers.access.site.run_id}-group"
    try:
        coordinator = await brokers.find_coordinator(GROUP_COORDINATOR, group)
    except BrokerError as error:
        if error.name == "COORDINATOR_NOT_AVAILABLE":
            raise Definite("groups have no coordinator; offsets.topic.replication.factor may exceed the number of brokers") from error
        raise
    await read_committed_offsets(await brokers.connect(coordinator), group, topics)


async def _try_transactions(brokers: Brokers, partitions: Partitions) -> None:
    try:
        await Transactions(brokers, partitions).start_epoch()
    except BrokerError as error:
        if error.name == "INVALID_TRANSACTION_TIMEOUT":
            hint = "set -o transaction_timeout above 0, and within the brokers' transaction.max.timeout.ms"
            raise UsageError("Kafka refuses the timeout of the run's transactions", way_out=hint) from error
        if error.name == "COORDINATOR_NOT_AVAILABLE":
            cause = "transaction.state.log.replication.factor or transaction.state.log.min.isr may be too high"
            raise Definite(f"transactions have no coordinator; {cause}") from error
        raise


async def remove_run_objects(access: Access, prefix: str) -> int:
    """Delete the topics and groups with a run's prefix, and return their number. Transactional ids cannot be deleted, but expire."""
    assert prefix.removesuffix("-"), "an empty prefix would match the owner's topics"
    async with _connect_brokers(access) as brokers:
        metadata = await read_metadata(await brokers.connect_own(), None)
        if not metadata.brokers:  # in ZooKeeper mode, a restarted broker answers before the controller has told it of any topic
            raise Definite("the broker has not joined its cluster")
        topics = [name for name in metadata.topics if name.startswith(prefix)]
        if topics:
            for result in (await _ask_controller(brokers, DeleteTopicsRequest(topic_names=topics))).responses:
                check_code(result.error_code, allowed=("UNKNOWN_TOPIC_OR_PARTITION",))
        removed = len(topics)
        for broker_id in metadata.brokers:
            with contextlib.suppress(Definite):  # out of reach; Kafka itself drops an empty group whose topics are gone
                # A member that could not leave holds its group until its session expires.
                removed += await retry(partial(_remove_groups, brokers, broker_id, prefix), access.timeout_s, only=GROUP_IS_BUSY)
    return removed


async def _remove_groups(brokers: Brokers, broker_id: int, prefix: str) -> int:
    connection = await brokers.connect(broker_id)
    groups = [name for name in await list_groups(connection) if name.startswith(prefix)]
    if groups:
        for result in (await connection.ask(DeleteGroupsRequest(groups_names=groups))).results:
            check_code(result.error_code, allowed=("GROUP_ID_NOT_FOUND",))
    return len(groups)


async def _ask_controller(brokers: Brokers, request: Any) -> Any:
    """Send a request that, in ZooKeeper mode, only the controller takes. With KRaft, every broker forwards it."""
    connection = await brokers.connect_own()
    if not connection.supports(DescribeQuorumRequest):
        controller = (await read_metadata(connection, [])).controller
        if controller < 0:
            raise Definite("the cluster has no controller")
        connection = await brokers.connect(controller)
    request.timeout_ms = int(brokers.access.timeout_s * WAIT_SHARE * 1000)
    return await connection.ask(request)


@contextlib.asynccontextmanager
async def _connect_brokers(access: Access) -> AsyncIterator[Brokers]:
    """Yield connections for a block within the time limit. A missing permission becomes an AccessError, since waiting cannot help."""
    try:
        async with asyncio.timeout(access.timeout_s):
            with contextlib.closing(Brokers(access)) as brokers:
                yield brokers
    except BrokerError as error:
        if not error.name.endswith("AUTHORIZATION_FAILED"):
            raise
        hint = "give a user who may create, use and delete topics: -o user=NAME -o password=env:VARIABLE"
        raise AccessError(f"Kafka's access rules refuse the run: {error.name}", way_out=hint) from error
