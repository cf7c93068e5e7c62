"""Changes Kafka's settings through the variables from which Apache's, Confluent's and Bitnami's images write its properties file."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.run.overrides.services import Service, Unwritable

PREFIXES = {  # the file that an image's script writes -> how its variables begin
    "/opt/kafka/config/server.properties": "KAFKA_",
    "/etc/kafka/kafka.properties": "KAFKA_",
    "/opt/bitnami/kafka/config/server.properties": "KAFKA_CFG_",
}
BASIC_SETTINGS = ("PROCESS_ROLES", "ZOOKEEPER_CONNECT")  # every server has one of them


def set_in_kafka(service: Service, settings: Sequence[str]) -> None:
    """Add a variable for each setting. Raise Unwritable unless the service is configured by variables already.

    Otherwise the variable might be ignored, and Apache's image would even drop its whole default configuration for it.
    """
    launch = service.launch
    prefix = PREFIXES.get(launch.config_path)
    # Bitnami's image also takes the basic settings without CFG.
    uses_variables = any(name.startswith("KAFKA_") and name.endswith(BASIC_SETTINGS) for name in launch.variables)
    if prefix is None or not uses_variables or launch.config_obstacle:
        raise Unwritable(f"{service.name} is not configured by KAFKA_ variables, so its properties file must be changed")
    for setting in settings:
        name, _, value = setting.partition("=")
        service.set_variable(prefix + name.upper().replace(".", "_"), value)
