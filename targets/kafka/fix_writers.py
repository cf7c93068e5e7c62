"""Changes Kafka's settings through the variables from which Apache's, Confluent's and Bitnami's images write its properties file."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from splitbrain.harness.core.verdicts.fix_steps import Step
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.services import Service
from splitbrain.harness.run.overrides.writers import FixWriter
from splitbrain.targets.kafka.server_programs import KafkaServer


class Image(NamedTuple):
    """How the variables of an image begin, and the path of its tools, with `{}` for a name such as "configs"."""

    prefix: str
    tool: str


IMAGES = {  # by the file that the image's script writes
    "/opt/kafka/config/server.properties": Image("KAFKA_", "/opt/kafka/bin/kafka-{}.sh"),
    "/etc/kafka/kafka.properties": Image("KAFKA_", "kafka-{}"),
    "/opt/bitnami/kafka/config/server.properties": Image("KAFKA_CFG_", "/opt/bitnami/kafka/bin/kafka-{}.sh"),
}
STORED_SETTING = "min.insync.replicas"  # from Kafka 4.1, a cluster stores the value of its first start
REPLICAS = 3
# Each partition keeps its brokers, and gets the first of the others. Rotating the ids spreads the new replicas. Some images have no awk.
EXTEND_TOPICS = (
    'set -e; set -- {ids}; topics=$({topics} --describe); plan=$(echo "$topics" | while read -r _ topic kind number _ _ _ has _; do '
    '[ "$kind" = Partition: ] || continue; for id; do case ",$has," in *,$id,*|,*,*,*,) ;; *) has=$has,$id;; esac; done; '
    """set -- "$@" $1; shift; printf ',{{"topic":"%s","partition":%s,"replicas":[%s]}}' $topic $number $has; done); """
    """[ -n "$plan" ] || exit 0; printf '{{"version":1,"partitions":[%s]}}' "${{plan#,}}" | """
    "{reassign} --execute --reassignment-json-file /dev/stdin; "
    'while moving=$({reassign} --list) || exit 1; do case $moving in *"No partition reassignments"*) break;; esac; sleep 1; done'
)
PLAINTEXT = "PLAINTEXT"
BASIC_SETTINGS = ("PROCESS_ROLES", "ZOOKEEPER_CONNECT")  # every server has one of them


class KafkaWriter(FixWriter):
    """Writes the fixes of Kafka."""

    program = KafkaServer.name
    changes_all = True  # separate controllers hold the elections, by their own defaults

    def write(self, service: Service, settings: Sequence[str]) -> None:
        _set_variables(service, settings)

    def list_steps_before(self, services: Sequence[Service], settings: Sequence[str]) -> Iterator[Step]:
        return _change_stored_settings(services, settings)


FIX_WRITERS = (KafkaWriter(),)


def _set_variables(service: Service, settings: Sequence[str]) -> None:
    """Add a variable for each setting. Raise Unwritable unless the service is configured by variables already.

    Otherwise the variable might be ignored, and Apache's image would even drop its whole default configuration for it.
    """
    launch = service.launch
    # Bitnami's image also takes the basic settings without CFG.
    uses_variables = any(name.startswith("KAFKA_") and name.endswith(BASIC_SETTINGS) for name in launch.variables)
    if launch.config_path not in IMAGES:
        raise Unwritable(f"{service.name} does not use the properties file of a known image, so its own must be changed")
    if not uses_variables or launch.config_obstacle:
        raise Unwritable(f"{service.name} is not configured by KAFKA_ variables, so its properties file must be changed")
    for setting in settings:
        name, _, value = setting.partition("=")
        service.set_variable(_name_variable(service, name), value)


def _name_variable(service: Service, setting: str) -> str:
    return IMAGES[service.launch.config_path].prefix + setting.upper().replace(".", "_")


def _change_stored_settings(services: Sequence[Service], settings: Sequence[str]) -> Iterator[Step]:
    """Yield the steps that change an existing cluster. Without tools, or if the brokers need a login, the user has to do that."""
    minimum = next((setting for setting in settings if setting.startswith(f"{STORED_SETTING}=")), "")
    if not minimum:
        return
    says = f"Give each partition three replicas with kafka-reassign-partitions.sh, and then set {minimum} with kafka-configs.sh"
    by_hand = Step("confirm", f"{says}. No step can do that here", tuple(dict.fromkeys(service.name for service in services)))
    broker = next((service for service in services if service.launch.has_tools and _find_plaintext_address(service)), None)
    if broker is None:
        yield by_hand
        return
    environment = ("env", "JMX_PORT=", "KAFKA_OPTS=", "KAFKA_JMX_OPTS=")  # a tool would open the ports of the server's monitors

    def name_tool(name: str) -> tuple[str, ...]:
        return IMAGES[broker.launch.config_path].tool.format(name), "--bootstrap-server", _find_plaintext_address(broker)

    ids = _list_broker_ids(services)
    if len(ids) >= REPLICAS:
        topics, reassign = shlex.join(name_tool("topics")), shlex.join(name_tool("reassign-partitions"))
        script = EXTEND_TOPICS.format(ids=" ".join(ids), topics=topics, reassign=reassign)
        says = "Give each existing partition three replicas, and wait until they have its records. The brokers need the space for that"
        yield Step("exec", says, (broker.name,), (*environment, "sh", "-c", script))
    elif any(setting.endswith(f"replication.factor={REPLICAS}") for setting in settings):
        yield by_hand  # the higher minimum could stop the topics that nothing has extended
        return
    arguments = (*environment, *name_tool("configs"), "--entity-type", "brokers", "--entity-default", "--alter", "--add-config", minimum)
    yield Step("exec", f"Set {minimum} in the configuration that the cluster has stored", (broker.name,), arguments)


def _list_broker_ids(services: Sequence[Service]) -> list[str]:
    """Return the ids that the brokers' variables give them."""
    ids = []
    for service in services:
        if _read_setting(service, "process.roles") == "controller":
            continue
        # Bitnami's image also takes the id without CFG.
        candidates = [_read_setting(service, "node.id"), _read_setting(service, "broker.id"), service.resolve_variable("KAFKA_BROKER_ID")]
        ids += [candidate for candidate in candidates if candidate.isascii() and candidate.isdecimal()][:1]
    return list(dict.fromkeys(ids))


def _read_setting(service: Service, setting: str) -> str:
    return "".join(service.resolve_variable(_name_variable(service, setting)).split())


def _find_plaintext_address(service: Service) -> str:
    """Return the address at which the other brokers reach this one, or "" if that needs TLS or a login."""
    read = partial(_read_setting, service)
    listener = read("inter.broker.listener.name") or read("security.inter.broker.protocol") or PLAINTEXT
    protocols = dict(entry.partition(":")[::2] for entry in read("listener.security.protocol.map").split(","))
    if protocols.get(listener, listener) != PLAINTEXT:
        return ""
    addresses = dict(entry.partition("://")[::2] for entry in (read("advertised.listeners") or read("listeners")).split(","))
    address = addresses.get(listener, "")
    return f"localhost{address}" if address.startswith(":") else address
