"""Detects a Kafka broker, a KRaft controller, or the ZooKeeper of either, in a container."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import asdict

from msgspec.structs import replace

from splitbrain.harness.core.protocols.containers import Container, Instance, OfferedLogin, find_option_value
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.kafka.listeners import SASL, list_controller_listeners, list_logins, rank_client_listeners
from splitbrain.targets.kafka.properties import Properties, get_file, read_properties, split_list
from splitbrain.targets.kafka.server_programs import JAAS_OPTION, find_kafka_config
from splitbrain.targets.logins import offer_logins
from splitbrain.targets.zookeeper.detect import detect_zookeeper

BROKER, CONTROLLER, COMBINED, ZOOKEEPER = "broker", "controller", "broker and controller", "ZooKeeper"
UNCLEAN_ELECTION, DEFAULT_FACTOR = "unclean.leader.election.enable", "default.replication.factor"
# A controller answers no client, and a broker does not tell its super users, so these are taken from the file.
KEPT_SETTINGS = (UNCLEAN_ELECTION, DEFAULT_FACTOR, "broker.session.timeout.ms", "log.dir", "log.dirs", "metadata.log.dir", "super.users")
OBSTACLE, SASL_LISTENER = "obstacle", "sasl-listener"  # further keys of `Instance.settings`
START_SCRIPTS = frozenset({"/etc/kafka/docker/run", "/opt/bitnami/scripts/kafka/run.sh"})
CONFLUENT_SCRIPT = "/etc/confluent/docker/run"  # all of Confluent's images have it
SERVER_JAR = re.compile(r"/kafka_2\.\d+-(\d+\.\d+\.\d+)")
NO_ZOOKEEPER = "it could not reach ZooKeeper in time"
EARLY_EXITS = {
    "Error while creating ephemeral at /brokers/ids/": "its previous session in ZooKeeper had not expired",
    "Timed out waiting for connection while in state: CONNECTING": NO_ZOOKEEPER,
    "Timed out waiting for connection to Zookeeper server": NO_ZOOKEEPER,  # Confluent's check before the start
    "Shutting down because we were unable to register with the controller quorum": "it could not reach the controllers in time",
}


def detect_kafka(container: Container) -> Instance | None:
    """Return the part of a Kafka cluster that runs in the container, or is about to; else None."""
    argv = next(filter(find_kafka_config, container.processes), ())
    if not argv and not _runs_start_script(container):
        return _detect_zookeeper(container)
    properties = read_properties(container, argv)
    roles = split_list(properties.get("process.roles", ""))
    version = SERVER_JAR.search(" ".join(argv))
    member_id = properties.get("node.id") or properties.get("broker.id", "")
    server = Instance(
        "Kafka",
        version=version[1] if version else "",
        member_id=member_id if member_id.isdigit() else "",  # with -1, ZooKeeper assigns one
        early_exits=EARLY_EXITS,
        settings={name: properties[name] for name in KEPT_SETTINGS if name in properties},
    )
    if roles == [CONTROLLER]:
        listeners = list_controller_listeners(properties)
        ports = {CONTROLLER: listeners[0].port} if listeners else {}
        return replace(server, role=CONTROLLER, serves=False, ports=ports)
    broker = replace(server, role=COMBINED if CONTROLLER in roles else BROKER, helpers=() if roles else ("zookeeper",))
    return _add_listener(broker, properties, container, argv)


def get_setting(node: Node, name: str) -> str:
    """Return a setting that was read in the node's container, or ""."""
    return node.instance.settings.get(name, "") if node.instance else ""


def get_role(node: Node) -> str:
    """Return BROKER, CONTROLLER, COMBINED or ZOOKEEPER."""
    return (node.instance.role if node.instance else "") or BROKER


def _runs_start_script(container: Container) -> bool:
    words = {word for argv in container.processes for word in argv}
    if CONFLUENT_SCRIPT in words:
        return container.env.get("COMPONENT") == "kafka"
    return not START_SCRIPTS.isdisjoint(words)


def _detect_zookeeper(container: Container) -> Instance | None:
    server = detect_zookeeper(container)
    if server is None:
        return None
    return Instance(server.system, ZOOKEEPER, serves=False, ports=server.ports, is_shared=True)


def _add_listener(broker: Instance, properties: Properties, container: Container, argv: Sequence[str]) -> Instance:
    """Return the broker with the port and login of its best listener, or with the reason why none can be used."""
    jaas_file = get_file(container, find_option_value(argv, JAAS_OPTION))
    choices = rank_client_listeners(properties, jaas_file, container.env)
    if not choices:  # its script has yet to fill in the ports
        return broker
    listener, _ = choices[0]
    settings = dict(broker.settings)
    options: dict[str, str] = {}
    logins: list[OfferedLogin] = []
    if listener.explain_obstacle():
        settings[OBSTACLE] = ", and ".join(each.explain_obstacle() for each, _ in choices)
    elif listener.protocol == SASL:
        settings[SASL_LISTENER] = listener.name
        options = {"mechanism": listener.usable_mechanisms[0]}
        logins = [OfferedLogin(asdict(login)) for login in list_logins(listener, properties, jaas_file, container.env)]
    if not argv:  # files that are still unread may have another listener, or the login
        settings = dict(broker.settings)
    return offer_logins(replace(broker, ports={"client": listener.port}, options=options, settings=settings), logins)
