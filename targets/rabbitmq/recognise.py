"""Detects RabbitMQ in a container from its process, with its ports and login.

Every Erlang program runs as `beam.smp`, including RabbitMQ's command-line tools, but only a node starts with `-s rabbit boot`. User,
password and virtual host come from the environment variables that the common images use.
"""

from __future__ import annotations

from splitbrain.harness.systems.facts import Container, Instance
from splitbrain.targets.database import first_env
from splitbrain.targets.rabbitmq.places import MANAGEMENT, PORT

PROGRAM, BOOTS = "beam.smp", ("-s", "rabbit", "boot")
TLS_PORT = 5671
PORTS = ("RABBITMQ_NODE_PORT", "RABBITMQ_NODE_PORT_NUMBER")
USERS = ("RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME")
PASSWORDS = ("RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD")
VHOSTS = ("RABBITMQ_DEFAULT_VHOST", "RABBITMQ_VHOST")


def recognise(container: Container) -> Instance | None:
    """Return the RabbitMQ node that runs in the container, or None."""
    if not any(_boots(argv) for argv in container.processes):
        return None
    configured_port = first_env(container.env, PORTS)
    port = int(configured_port) if configured_port.isdigit() else PORT
    tls_only = port not in container.ports and TLS_PORT in container.ports
    ports = {"client": TLS_PORT if tls_only else port, **({"management": MANAGEMENT} if MANAGEMENT in container.ports else {})}
    options = {
        "user": first_env(container.env, USERS),
        "password": first_env(container.env, PASSWORDS),
        "vhost": first_env(container.env, VHOSTS),
    }
    return Instance("RabbitMQ", ports=ports, options={**options, **({"tls": True} if tls_only else {})})


def _boots(argv: tuple[str, ...]) -> bool:
    return bool(argv) and argv[0].rpartition("/")[2] == PROGRAM and any(argv[at : at + 3] == BOOTS for at in range(len(argv)))
