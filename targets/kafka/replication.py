"""Decides how many replicas a run's topics get, and says where the project's own topics are less safe than those."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.formatting import format_count, format_name_list
from splitbrain.targets.kafka.admin import Metadata, read_own_topic_configs, read_topic_configs
from splitbrain.targets.kafka.connection import connect
from splitbrain.targets.kafka.detect import CONTROLLER, DEFAULT_FACTOR, UNCLEAN_ELECTION, get_role, get_setting
from splitbrain.targets.kafka.errors import BrokerError
from splitbrain.targets.kafka.options import USUAL_REPLICAS
from splitbrain.targets.kafka.properties import Properties

RUN_TOPIC = re.compile(r"[0-9a-f]{6}-(log\d+|set|probe)")
MIN_IN_SYNC, FLUSH = "min.insync.replicas", "flush.messages"


class InternalTopic(NamedTuple):
    """A topic that Kafka creates for its first `users`, with as many replicas as `setting` says. `option` is that of the workload."""

    name: str
    setting: str
    users: str
    option: str


GROUP_OFFSETS = InternalTopic("__consumer_offsets", "offsets.topic.replication.factor", "consumer groups", "subscribe")
TRANSACTION_STATE = InternalTopic("__transaction_state", "transaction.state.log.replication.factor", "transactions", "txn")
INTERNAL_TOPICS = (GROUP_OFFSETS, TRANSACTION_STATE)


class Broker(NamedTuple):
    """What one broker reports."""

    access: Access
    id: int
    metadata: Metadata
    configs: Properties


class Replication(NamedTuple):
    """How a run's topics are replicated.

    replicas  how many each has
    model     the existing topic that they imitate; "" if they follow the brokers' default, or an option
    configs   the settings for durability that this topic does not take from the brokers
    """

    replicas: int
    model: str = ""
    configs: Properties = MappingProxyType({})


async def choose_replication(brokers: Sequence[Broker], wanted: int | str) -> Replication:
    """Return the replication that the option `replicas` asks for. With "", that of the weakest topic, or else the lowest default."""
    if wanted:
        return Replication(min(int(wanted), len(brokers)))
    counts = _count_application_replicas(brokers[0].metadata)
    if not counts:
        return Replication(min(get_lowest_factor(brokers, DEFAULT_FACTOR), len(brokers)))
    fewest = min(counts.values())
    candidates = [name for name, count in counts.items() if count == fewest]
    try:
        async with connect(brokers[0].access) as connection:
            configs = await read_topic_configs(connection, candidates)
            model = min(candidates, key=lambda name: _rate_safety(fewest, configs[name]))
            own = await read_own_topic_configs(connection, model)
    except BrokerError:  # access rules may hide the settings, and a topic may just have been deleted
        model, own = candidates[0], {}
    durability = {name: own[name] for name in (MIN_IN_SYNC, UNCLEAN_ELECTION, FLUSH) if name in own}
    return Replication(min(fewest, len(brokers)), model, durability)


def _rate_safety(count: int, configs: Properties) -> tuple[bool, int, bool, bool]:
    """Return a key by which the weakest of the topics with this many replicas comes first."""
    min_in_sync = get_min_in_sync(configs)
    outlasts_broker = min_in_sync < count
    return outlasts_broker, min_in_sync, configs.get(UNCLEAN_ELECTION) != "true", configs.get(FLUSH) == "1"


def get_min_in_sync(topic_configs: Properties) -> int:
    """Return how many replicas must be in sync for a send with acks=all."""
    return int(topic_configs.get(MIN_IN_SYNC, 1))


def get_lowest_factor(brokers: Sequence[Broker], setting: str) -> int:
    """Return the fewest replicas that new topics get by this setting. Any broker may be the one that creates them, or a controller."""
    of_controllers = _list_controller_defaults(brokers) if setting == DEFAULT_FACTOR else []
    return min([*_list_broker_factors(brokers, setting), *of_controllers])


def _list_broker_factors(brokers: Sequence[Broker], setting: str) -> list[int]:
    return [int(broker.configs.get(setting, USUAL_REPLICAS)) for broker in brokers]


def _list_controller_defaults(brokers: Sequence[Broker]) -> list[int]:
    """Return the default factor of each dedicated controller. It applies to a topic that a client creates without naming one.

    https://github.com/apache/kafka/pull/21550
    """
    values = [get_setting(node, DEFAULT_FACTOR) for node in brokers[0].access.site.nodes if get_role(node) == CONTROLLER]
    return [int(value) if value.isdecimal() else 1 for value in values]


def _compare_defaults(brokers: Sequence[Broker]) -> Iterator[str]:
    of_brokers = min(_list_broker_factors(brokers, DEFAULT_FACTOR))
    of_controllers = min(_list_controller_defaults(brokers), default=of_brokers)
    if of_brokers != of_controllers:
        yield (
            f"{DEFAULT_FACTOR} is {of_brokers} on the brokers, but {of_controllers} on the controllers, whose value applies "
            "to the topics that an admin client or Kafka Streams creates without a factor"
        )


def count_replicas(metadata: Metadata) -> dict[str, int]:
    """Return each topic that is no run's -> the fewest replicas of one of its partitions."""
    topics = {name: topic for name, topic in sorted(metadata.topics.items()) if not RUN_TOPIC.fullmatch(name)}
    return {name: min((len(partition.replicas) for partition in topic.partitions), default=0) for name, topic in topics.items()}


def _count_application_replicas(metadata: Metadata) -> dict[str, int]:
    """Return the same without Kafka's internal topics, and without those that are just being created."""
    internal = {topic.name for topic in INTERNAL_TOPICS}
    counts = count_replicas(metadata)
    return {name: count for name, count in counts.items() if count and name not in internal and not metadata.topics[name].is_internal}


def list_replication_gaps(brokers: Sequence[Broker], replication: Replication) -> Iterator[str]:
    """Yield a sentence for each kind of topic that has one replica, or is replicated otherwise than a run's topics."""
    metadata = brokers[0].metadata
    if len(brokers) == 1 and len(metadata.brokers) <= 1:
        yield "there is one broker, so every topic has one replica, and replication is not tested"
        return
    if (default := get_lowest_factor(brokers, DEFAULT_FACTOR)) < replication.replicas:
        replicas = format_count(default, "replica")
        yield f"new topics get {replicas} by default ({DEFAULT_FACTOR}), but the run's topics have {replication.replicas}"
    yield from _compare_defaults(brokers)
    yield from _compare_topics(_count_application_replicas(metadata), replication)
    counts = count_replicas(metadata)
    for topic in INTERNAL_TOPICS:
        if counts.get(topic.name) == 1:
            yield f"{topic.name} has one replica, so {topic.users} can stop when one broker fails"
        elif topic.name not in counts and get_lowest_factor(brokers, topic.setting) == 1:
            yield f"{topic.name} gets one replica ({topic.setting}), so {topic.users} can stop when one broker fails"
    if len(brokers) > max(replication.replicas, USUAL_REPLICAS):
        yield f"the run's topics are on {replication.replicas} of {len(brokers)} brokers"


def _compare_topics(counts: Mapping[str, int], replication: Replication) -> Iterator[str]:
    if single := [name for name, count in counts.items() if count == 1]:
        yield f"topics with one replica are down whenever their broker is, and are lost with its disk: {format_name_list(single)}"
    if weaker := [name for name, count in counts.items() if 1 < count < replication.replicas]:
        yield f"these topics have fewer replicas than the run's, so they may stop when those do not: {format_name_list(weaker)}"
    if not replication.model:
        return
    most = max(counts.values())
    if most > replication.replicas:
        yield f"the run's topics imitate {replication.model}, which has the fewest replicas; -o replicas={most} tests topics with {most}"
    if replication.configs:
        settings = ", ".join(f"{name}={value}" for name, value in replication.configs.items())
        yield f"the run's topics have {settings}, as {replication.model} has; a broker's setting does not override that"
