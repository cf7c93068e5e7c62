"""Detects a NATS server in a container from its process, with its ports and login.

An image can have any name, but the program's name is fixed. The login comes from the server's flags, else from the container's environment
variables, to which configuration files usually refer.
"""

from __future__ import annotations

import re

from splitbrain.harness.clusters.attached.facts import find_main_config
from splitbrain.harness.core.protocols.containers import Container, Instance, find_option_value
from splitbrain.targets.database import first_env
from splitbrain.targets.nats.topology import PORT

PROGRAM = "nats-server"
MONITOR_PORT = 8222
COMMENT = re.compile(r"(?:^|\s)(?:#|//).*")
SYNC_INTERVAL = re.compile(r"""\bsync(?:_interval)?["'\s:=]+([$\w]+)""", re.IGNORECASE)
USER_VARS = ("NATS_USER", "NATS_USERNAME", "NATS_CLIENT_USER")
PASSWORD_VARS = ("NATS_PASSWORD", "NATS_PASS", "NATS_CLIENT_PASSWORD")
TOKEN_VARS = ("NATS_TOKEN", "NATS_AUTH_TOKEN")


def detect_nats(container: Container) -> Instance | None:
    """Return the NATS server that runs in the container, or None."""
    argv = container.process(PROGRAM)
    if argv is None:
        return None
    words = [*argv, *container.words()]
    default_port = PORT if PORT in container.ports else (*container.ports, PORT)[0]
    port = next((text for text in (find_option_value(words, "-p", "--port", "-port"),) if text.isdigit()), str(default_port))
    routes = re.search(r":(\d+)$", find_option_value(words, "--cluster", "-cluster", "--cluster_listen", "-cluster_listen"))
    options = {
        "user": find_option_value(words, "--user", "-user") or first_env(container.env, USER_VARS),
        "password": find_option_value(words, "--pass", "-pass") or first_env(container.env, PASSWORD_VARS),
        "token": find_option_value(words, "--auth", "-auth") or first_env(container.env, TOKEN_VARS),
    }
    ports = {"client": int(port), **({"routes": int(routes[1])} if routes else {})}
    monitor = find_option_value(words, "-m", "--http_port", "-http_port") or str(MONITOR_PORT)
    if monitor in map(str, container.ports):
        ports["monitor"] = int(monitor)
    return Instance("NATS", ports=ports, options=options, syncs=_read_syncing(container, argv))


def _read_syncing(container: Container, argv: tuple[str, ...]) -> bool | None:
    """Return whether sync_interval is always, or None if a file that was not read or a variable may decide that."""
    _, path = find_main_config([argv])
    if not path:  # there is no flag for it
        return False
    text = next((text for name, text in container.files.items() if name.endswith(path)), None)
    if text is None:
        return None
    text = COMMENT.sub("", text)
    if values := SYNC_INTERVAL.findall(text):
        return None if values[-1].startswith("$") else values[-1].lower() == "always"
    return None if "include" in text.lower() else False
