"""Inspects a running Kafka cluster without changing it: its members, its topics, and what faults would put at risk."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import AccessError, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count, format_name_list
from splitbrain.targets.database import display_name, display_names
from splitbrain.targets.kafka import topology
from splitbrain.targets.kafka.admin import read_broker_configs, read_metadata, read_topic_configs
from splitbrain.targets.kafka.brokers import identify_broker, list_brokers
from splitbrain.targets.kafka.connection import connect
from splitbrain.targets.kafka.detect import BROKER, CONTROLLER, OBSTACLE, SASL_LISTENER, ZOOKEEPER, get_role, get_setting
from splitbrain.targets.kafka.errors import REQUEST_ERRORS, BrokerError
from splitbrain.targets.kafka.fixes import allows_unclean_election
from splitbrain.targets.kafka.listeners import is_listed_user
from splitbrain.targets.kafka.options import CLIENT_PORT
from splitbrain.targets.kafka.properties import Properties, split_list
from splitbrain.targets.kafka.replication import INTERNAL_TOPICS, Broker, choose_replication, count_replicas, list_replication_gaps
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, diagnose_no_answer, login_hint

QUERY_TIMEOUT_S = 5.0
KRAFT_SESSION_MS, ZOOKEEPER_SESSION_MS = 9000, 18000  # Kafka's defaults
ELECTION_S = 2.0  # after a broker's session has expired
LISTENER_HINT = "add a listener on all addresses, with PLAINTEXT, or with SASL_PLAINTEXT and PLAIN or SCRAM: docs/systems/index.md#kafka"


async def inspect_kafka(site: Site, options: Mapping[str, Any], workload_options: Mapping[str, Any]) -> Survey:
    """Return the survey. Raise AccessError if a broker has no usable listener or login."""
    brokers = await inspect_brokers(site, options)
    first, ids = brokers[0], {broker.access.node.name: broker.id for broker in brokers}
    trouble = _find_trouble(brokers)
    try:
        controller = None if trouble else await topology.find_active_controller(first.access, ids)
    except (TimeoutError, BrokerError):
        controller, trouble = None, "no active controller answers"
    topics = count_replicas(first.metadata)
    unsafe, way_out = _find_lasting_change(brokers, workload_options)
    replication = await choose_replication(brokers, options["replicas"])
    replicas = topology.choose_replicas(site, controller, replication.replicas)
    return Survey(
        roles={controller.name: _describe_active(controller)} if controller else {},
        failover_s=_estimate_failover(site, first.configs),
        holds=format_count(len(topics), "topic") if topics else "",
        endangered_by=_assume_unseen_topics(first) | await _find_hazards(brokers, topics),
        trouble=trouble,
        faults=DEFAULT_FAULTS,
        warnings=tuple(list_replication_gaps(brokers, replication)),
        hidden=tuple(_list_open_questions(first.configs, bool(topics))),
        unsafe=unsafe,
        way_out=way_out,
        safe_on_copy=bool(unsafe),
        fails_over=len(replicas) > 1,
        may_be_starting=bool(trouble),
        manager=ZOOKEEPER if _uses_zookeeper(first.configs) else "",
        absent_members=tuple(f"broker {number}" for number in first.metadata.brokers if number not in ids.values()),
        data_folders={node.name: _list_data_folders(node, brokers) for node in site.nodes if get_role(node) != ZOOKEEPER},
        replicas=len(replicas),
        without_replica=tuple(node.name for node in list_brokers(site) if node not in replicas),
        controller=controller.name if controller and controller != replicas[0] else "",
    )


async def inspect_brokers(site: Site, options: Mapping[str, Any]) -> list[Broker]:
    """Query all brokers. Raise UsageError if they are not one cluster."""
    accesses = [Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)) for node in list_brokers(site)]
    for access in accesses:
        _check_listener(access.node, options)
    brokers = await asyncio.gather(*map(_inspect_broker, accesses))
    clusters = {broker.metadata.cluster_id: broker.access.node for broker in brokers}
    if len(clusters) > 1:
        problem = f"{display_names(clusters.values())} belong to different clusters"
        raise UsageError(problem, NOTHING_TOUCHED, "select the containers of one cluster with --service")
    return brokers


def _check_listener(node: Node, options: Mapping[str, Any]) -> None:
    name = display_name(node)
    if obstacle := get_setting(node, OBSTACLE):
        raise AccessError(f"{name} has no listener that Splitbrain can use: {obstacle}", NOTHING_TOUCHED, LISTENER_HINT)
    if (listener := get_setting(node, SASL_LISTENER)) and not options["user"]:
        problem = f"the listener {listener} of {name} needs a login for {options['mechanism']}, and its container shows none"
        raise AccessError(problem, NOTHING_TOUCHED, login_hint(options))


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError unless this user may log in and read the broker's settings."""
    await _inspect_broker(access)


async def _inspect_broker(access: Access) -> Broker:
    try:
        broker_id = await identify_broker(access)
        async with connect(access) as connection:
            return Broker(access, broker_id, await read_metadata(connection, None), await read_broker_configs(connection, broker_id))
    except REQUEST_ERRORS as error:
        if isinstance(error, BrokerError) and error.name.endswith("AUTHORIZATION_FAILED"):
            problem = f"{display_name(access.node)} does not let {access.options['user'] or 'ANONYMOUS'} read its settings"
            raise AccessError(
                problem, NOTHING_TOUCHED, "grant that user DescribeConfigs on the cluster, or add it to super.users"
            ) from error
        raise await diagnose_no_answer(access, access.node.port("client", CLIENT_PORT), error) from error


def _list_open_questions(configs: Properties, has_topics: bool) -> Iterator[str]:
    if has_topics:
        yield "whether your producers use acks=all; if not, a failover can lose their latest records"
        yield "whether a consumer or MirrorMaker subscribes to a pattern that matches the run's topics"
    if _uses_zookeeper(configs):
        yield "whether the brokers have a restart policy; if this run is killed while one is down, that one may need a second start"


def _find_trouble(brokers: Sequence[Broker]) -> str:
    for broker in brokers:
        if absent := [other.access.node for other in brokers if other.id not in broker.metadata.brokers]:
            return f"{display_name(broker.access.node)} does not count {display_names(absent)} among the live brokers"
    return topology.explain_lag(brokers[0].metadata) or ""


def _assume_unseen_topics(broker: Broker) -> dict[str, str]:
    """Return the hazards to topics that access rules may hide. Kafka omits those from its metadata without an error."""
    user = broker.access.options["user"]
    if not broker.configs.get("authorizer.class.name") or is_listed_user(user, get_setting(broker.access.node, "super.users")):
        return {}
    harm = f"{user or 'ANONYMOUS'} is not in super.users, so access rules may hide topics with one replica or unclean elections"
    return dict.fromkeys((Consequence.DROPS_UNSYNCED, *FAILOVER_CAUSES), harm)


async def _find_hazards(brokers: Sequence[Broker], replicas: Mapping[str, int]) -> dict[str, str]:
    """Return consequence -> what it could destroy. A killed broker loses nothing itself, since its records are in the page cache."""
    if not replicas:
        return {}
    hazards: dict[str, str] = {Consequence.DROPS_UNSYNCED: "Kafka acknowledges records before they are on disk"}
    if single := [name for name, count in replicas.items() if count == 1]:
        harm = f"no other broker has the records of {format_name_list(single)}"
        hazards |= dict.fromkeys((Consequence.DROPS_UNSYNCED, Consequence.DAMAGES_FILES, Consequence.REPLACES_NODE), harm)
    replicated = [name for name, count in replicas.items() if count > 1]
    for broker in brokers:  # in ZooKeeper mode, any of them may become the controller, and elect by its own default
        if harm := await _explain_failover_harm(broker.access, replicated):
            hazards |= dict.fromkeys(FAILOVER_CAUSES, harm)
    return hazards


async def _explain_failover_harm(access: Access, topics: Sequence[str]) -> str:
    if not topics:
        return ""
    try:
        async with connect(access) as connection:
            configs = await read_topic_configs(connection, topics)
    except BrokerError as error:
        return f"the topics' settings could not be read ({error.name}), so an unclean election may discard their records"
    unclean = [name for name in topics if allows_unclean_election(access.site, configs[name])]
    return f"an unclean election may discard records of {format_name_list(unclean)}" if unclean else ""


def _find_lasting_change(brokers: Sequence[Broker], workload_options: Mapping[str, Any]) -> tuple[str, str]:
    """Return what a run would leave behind for good, and the hint; or two empty strings."""
    on_copy = "test a copy with --compose FILE"
    if any(broker.configs.get("delete.topic.enable") == "false" for broker in brokers):
        return "delete.topic.enable is false, so the run could not remove its topics", on_copy
    for topic in INTERNAL_TOPICS:
        if workload_options.get(topic.option) and topic.name not in brokers[0].metadata.topics:
            problem = f"this cluster has never had {topic.users}, so the run would make it create {topic.name} for good"
            return problem, f"{on_copy}, or omit -w {topic.option}=true"
    return "", ""


def _describe_active(controller: Node) -> str:
    return "active controller" if get_role(controller) == CONTROLLER else f"{BROKER} and active controller"


def _uses_zookeeper(configs: Properties) -> bool:
    return bool(configs.get("zookeeper.connect")) and not configs.get("process.roles")


def _estimate_failover(site: Site, configs: Properties) -> float:
    if _uses_zookeeper(configs):
        return int(configs.get("zookeeper.session.timeout.ms") or ZOOKEEPER_SESSION_MS) / 1000 + ELECTION_S
    sessions_ms = [int(get_setting(node, "broker.session.timeout.ms") or KRAFT_SESSION_MS) for node in topology.list_voters(site)]
    return max(sessions_ms, default=KRAFT_SESSION_MS) / 1000 + ELECTION_S


def _list_data_folders(node: Node, brokers: Sequence[Broker]) -> tuple[str, ...]:
    from_file = node.instance.settings if node.instance else {}
    configs = next((broker.configs for broker in brokers if broker.access.node == node), from_file)
    folders = split_list(configs.get("log.dirs") or configs.get("log.dir") or "/tmp/kafka-logs")
    folders += split_list(configs.get("metadata.log.dir") or "")
    return tuple(folder.rstrip("/") for folder in folders if folder.startswith("/"))
