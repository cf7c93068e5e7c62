"""Detects a NATS server in a container from its process, with its ports and login.

An image can have any name, but the program's name is fixed. The login comes from the server's flags, else from the container's environment
variables, to which configuration files usually refer.
"""

from __future__ import annotations

import re

from splitbrain.harness.systems.facts import Container, Instance, option_of
from splitbrain.targets.database import first_env
from splitbrain.targets.nats.places import PORT

PROGRAM = "nats-server"
USERS = ("NATS_USER", "NATS_USERNAME", "NATS_CLIENT_USER")
PASSWORDS = ("NATS_PASSWORD", "NATS_PASS", "NATS_CLIENT_PASSWORD")
TOKENS = ("NATS_TOKEN", "NATS_AUTH_TOKEN")


def recognise(container: Container) -> Instance | None:
    """Return the NATS server that runs in the container, or None."""
    argv = container.process(PROGRAM)
    if argv is None:
        return None
    words = [*argv, *container.words()]
    default_port = PORT if PORT in container.ports else (*container.ports, PORT)[0]
    port = next((text for text in (option_of(words, "-p", "--port", "-port"),) if text.isdigit()), str(default_port))
    routes = re.search(r":(\d+)$", option_of(words, "--cluster", "-cluster", "--cluster_listen", "-cluster_listen"))
    options = {
        "user": option_of(words, "--user", "-user") or first_env(container.env, USERS),
        "password": option_of(words, "--pass", "-pass") or first_env(container.env, PASSWORDS),
        "token": option_of(words, "--auth", "-auth") or first_env(container.env, TOKENS),
    }
    return Instance("NATS", ports={"client": int(port), **({"routes": int(routes[1])} if routes else {})}, options=options)
