"""Reads a NATS URL. What it omits comes from the variables that the `nats` command reads."""

from __future__ import annotations

import os

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.targets.nats.topology import PORT

VARIABLES = {
    "user": "NATS_USER",
    "password": "NATS_PASSWORD",
    "token": "NATS_TOKEN",
    "ca": "NATS_CA",
    "cert": "NATS_CERT",
    "key": "NATS_KEY",
}


def read_nats_url(url: Url) -> list[Server]:
    """Return the URL's servers. Raise UsageError if it has a path or parameters."""
    url.check_parameters()
    if url.path:
        raise UsageError(f"{url.scheme}:// URLs have no path", way_out="remove the part after the port; separate several URLs by spaces")
    found = {option: os.environ.get(variable, "") for option, variable in VARIABLES.items()}
    if url.has_password:
        found |= {"user": url.user, "password": url.password or found["password"], "token": ""}
    elif url.user:
        found |= {"user": "", "password": "", "token": url.user}
    options = {**found, "tls": url.scheme == "tls", "verify": "full", "replicas": 0}  # 0: as many as there are servers
    return [Server(host or "localhost", port or PORT, options) for host, port in url.hosts]
