"""Reads what a server knows about its cluster. Nothing here changes anything, and advertised addresses are dropped."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from kafka.protocol.admin import DescribeConfigsRequest, DescribeQuorumRequest, ListGroupsRequest
from kafka.protocol.metadata import MetadataRequest

from splitbrain.targets.kafka.connection import Connection
from splitbrain.targets.kafka.errors import check_code, name_error

TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4
SET_FOR_TOPIC = 1  # the source of a setting
NO_LEADER = -1


class Partition(NamedTuple):
    """A partition, with the ids of its brokers. `epoch` grows with each change of the leader."""

    number: int
    leader: int
    epoch: int
    replicas: tuple[int, ...]
    in_sync: tuple[int, ...]


class Topic(NamedTuple):
    """A topic's partitions in order, or the name of an error."""

    error: str
    is_internal: bool
    partitions: tuple[Partition, ...]


class Metadata(NamedTuple):
    """One broker's view. `brokers` are the live ones. With KRaft, `controller` is a random broker, which forwards requests."""

    cluster_id: str
    controller: int
    brokers: tuple[int, ...]
    topics: Mapping[str, Topic]


class Quorum(NamedTuple):
    """The KRaft controllers, by id."""

    leader: int
    epoch: int
    voters: tuple[int, ...]


async def read_metadata(connection: Connection, topics: Iterable[str] | None) -> Metadata:
    """Describe the cluster and these topics, or all with None. A topic that does not exist is not created."""
    wanted = None if topics is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
    answer = await connection.ask(MetadataRequest(topics=wanted, allow_auto_topic_creation=False))
    brokers = tuple(sorted(broker.node_id for broker in answer.brokers))
    return Metadata(answer.cluster_id or "", answer.controller_id, brokers, {topic.name: _parse_topic(topic) for topic in answer.topics})


def _parse_topic(topic: Any) -> Topic:
    partitions = [
        Partition(part.partition_index, part.leader_id, part.leader_epoch, tuple(part.replica_nodes), tuple(part.isr_nodes))
        for part in topic.partitions
    ]
    return Topic(name_error(topic.error_code), bool(topic.is_internal), tuple(sorted(partitions)))


async def read_topic_configs(connection: Connection, names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return the effective settings of each topic. Defaults are those of the broker that is asked."""
    return await _read_configs(connection, TOPIC_RESOURCE, names)


async def read_own_topic_configs(connection: Connection, name: str) -> dict[str, str]:
    """Return the settings that a topic does not take from the brokers."""
    return (await _read_configs(connection, TOPIC_RESOURCE, [name], SET_FOR_TOPIC))[name]


async def read_broker_configs(connection: Connection, broker_id: int) -> dict[str, str]:
    """Return a broker's settings, without the secret and the unset ones. Any other broker answers INVALID_REQUEST."""
    return (await _read_configs(connection, BROKER_RESOURCE, [str(broker_id)]))[str(broker_id)]


async def _read_configs(connection: Connection, kind: int, names: Iterable[str], source: int | None = None) -> dict[str, dict[str, str]]:
    resource = DescribeConfigsRequest.DescribeConfigsResource
    resources = [resource(resource_type=kind, resource_name=name, configuration_keys=None) for name in names]
    configs = {}
    for result in (await connection.ask(DescribeConfigsRequest(resources=resources))).results:
        check_code(result.error_code, result.error_message)
        selected = [config for config in result.configs if source is None or config.config_source == source]
        configs[result.resource_name] = {config.name: config.value for config in selected if config.value is not None}
    return configs


async def read_quorum(connection: Connection) -> Quorum | None:
    """Describe the controllers, or return None in ZooKeeper mode. A controller that does not lead answers NOT_LEADER_OR_FOLLOWER."""
    if not connection.supports(DescribeQuorumRequest):
        return None
    topic = DescribeQuorumRequest.TopicData
    log = topic(topic_name="__cluster_metadata", partitions=[topic.PartitionData(partition_index=0)])
    answer = await connection.ask(DescribeQuorumRequest(topics=[log]))
    check_code(answer.error_code)
    state = answer.topics[0].partitions[0]
    check_code(state.error_code)
    return Quorum(state.leader_id, state.leader_epoch, tuple(sorted(voter.replica_id for voter in state.current_voters)))


async def list_groups(connection: Connection) -> list[str]:
    """Return the consumer groups that this broker coordinates."""
    answer = await connection.ask(ListGroupsRequest())
    check_code(answer.error_code)
    return [group.group_id for group in answer.groups]
