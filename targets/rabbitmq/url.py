"""Reads an AMQP URL, with the TLS parameters of https://www.rabbitmq.com/docs/uri-query-parameters."""

from __future__ import annotations

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.targets.rabbitmq.topology import PORT

TLS_PORT = 5671
TLS_FILES = {"cacertfile": "ca", "certfile": "cert", "keyfile": "key"}
REPLACED = ("channel_max", "frame_max", "connection_attempts", "locale", "name")  # they tune a driver


def read_amqp_url(url: Url) -> list[Server]:
    """Return the URL's servers. Raise UsageError for an unsupported parameter."""
    tls = url.scheme == "amqps"
    given, unapplied = url.select_parameters((*TLS_FILES, "verify") if tls else (), REPLACED)
    if given.get("verify", "verify_peer") not in ("verify_peer", "verify_none"):
        raise UsageError("the URL's verify is not a valid choice", way_out="use verify_peer or verify_none")
    options = {
        "user": url.user,
        "password": url.password,
        "vhost": url.path or "/",
        "tls": tls,
        "verify": "none" if given.get("verify") == "verify_none" else "full",
        **{option: given.get(name, "") for name, option in TLS_FILES.items()},
    }
    return [Server(host or "localhost", port or (TLS_PORT if tls else PORT), options, "", unapplied) for host, port in url.hosts]
