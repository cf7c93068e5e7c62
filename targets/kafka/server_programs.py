"""Where a Kafka server has its configuration, its tools and its data."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Sequence

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.protocols.containers import find_option_value
from splitbrain.harness.core.protocols.server_programs import RunningContainer, ServerProgram

KAFKA_CLASSES = ("kafka.Kafka", "io.confluent.support.metrics.SupportedKafka")
JAAS_OPTION = "-Djava.security.auth.login.config"
BITNAMI_FILE = "/bitnami/kafka/config/server.properties"  # with it, that image ignores its variables


def find_kafka_config(argv: Sequence[str]) -> str:
    """Return the path of a Kafka server's properties file, or "" if this is another program."""
    program = posixpath.basename(argv[0]) if argv else ""
    if program in KAFKA_CLASSES:  # the native image
        return find_option_value(argv, "--config")
    return find_option_value(argv, *KAFKA_CLASSES) if program == "java" else ""


class KafkaServer(ServerProgram):
    """A broker or a controller."""

    name = "kafka"
    data_variable = "KAFKA_(CFG_)?LOG_DIRS"

    def find_config(self, argv: Sequence[str]) -> str | None:
        return find_kafka_config(argv) or None

    def list_config_files(self, argv: Sequence[str]) -> Iterable[str]:
        properties = find_kafka_config(argv)
        return filter(None, (properties, find_option_value(argv, JAAS_OPTION))) if properties else ()

    def complete_launch(self, launch: ServiceLaunch, container: RunningContainer) -> None:
        if launch.program != self.name:
            return
        if launch.config_path.startswith("/opt/kafka/"):  # the native build comes without the tools
            launch.has_tools = container.has_file("/opt/kafka/bin/kafka-configs.sh")
        if container.read_file(BITNAMI_FILE):
            launch.config_obstacle = "is copied from a mounted file"


SERVER_PROGRAMS = (KafkaServer(),)
