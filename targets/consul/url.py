"""Reads `consul://:TOKEN@HOST:PORT/FOLDER`, and takes the token and TLS settings from the variables of Consul's command line."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.targets.consul.connection import PORT

TLS_PORT = 8501
FILE_VARS = {"ca": "CONSUL_CACERT", "cert": "CONSUL_CLIENT_CERT", "key": "CONSUL_CLIENT_KEY"}
TRUE, FALSE = ("1", "t", "true"), ("0", "f", "false")


def read_consul_url(url: Url) -> list[Server]:
    """Return the agents that the URL names. Raise UsageError for a part that is not supported."""
    url.check_parameters("tls", "token")
    if url.user:
        raise UsageError("Consul has tokens, not users", way_out="write consul://:TOKEN@HOST:PORT, or set CONSUL_HTTP_TOKEN")
    tls = url.parameters.get("tls", os.environ.get("CONSUL_HTTP_SSL") or "false").lower()
    if tls not in (*TRUE, *FALSE):
        raise UsageError("the parameter tls, or else CONSUL_HTTP_SSL, is neither true nor false", way_out="write ?tls=true or ?tls=false")
    folder = url.path.strip("/")
    options: dict[str, Any] = {"token": url.password or url.parameters.get("token") or _find_token(), "folder": folder and f"{folder}/"}
    options["database"] = folder  # tells `heal` which runs wrote here
    if tls in TRUE:
        verify = "none" if os.environ.get("CONSUL_HTTP_SSL_VERIFY", "").lower() in FALSE else "full"
        options |= {"tls": True, "verify": verify, **{name: os.environ.get(variable, "") for name, variable in FILE_VARS.items()}}
        options["tls_name"] = os.environ.get("CONSUL_TLS_SERVER_NAME", "")
    return [Server(host or "localhost", port or (TLS_PORT if tls in TRUE else PORT), options) for host, port in url.hosts]


def _find_token() -> str:
    if not (path := os.environ.get("CONSUL_HTTP_TOKEN_FILE")):
        return os.environ.get("CONSUL_HTTP_TOKEN", "")
    try:
        return Path(path).read_text(errors="replace").strip()
    except OSError as error:
        raise UsageError(f"CONSUL_HTTP_TOKEN_FILE: {path} cannot be read: {error.strerror}", way_out="correct or unset it") from error
