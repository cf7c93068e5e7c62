"""Reads a Redis or Valkey URL, with redis-py's parameters. As in redis-cli, a missing password comes from REDISCLI_AUTH."""

from __future__ import annotations

import os

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.url_dialects import UNIX
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.targets.database import first_env
from splitbrain.targets.redis.topology import PORT

TLS_FILES = {"ssl_ca_certs": "ca", "ssl_certfile": "cert", "ssl_keyfile": "key"}
DATABASE_SYNONYMS = ("database", "virtual_host")  # in Lettuce and in Celery
UNAPPLIED = ("decode_responses", "protocol", "family", "lib_name", "lib_version")  # they tune a driver
PASSWORD_VARIABLES = ("REDISCLI_AUTH", "VALKEYCLI_AUTH")


def read_redis_url(url: Url, given_password: str) -> list[Server]:
    """Return the URL's servers. Raise UsageError for an unsupported parameter or an invalid database number."""
    tls, is_socket = url.scheme in ("rediss", "valkeys"), url.driver == UNIX
    known = ("db", "username", "password", *((*TLS_FILES, "ssl_cert_reqs", "ssl_check_hostname") if tls else ()))
    parameters, unapplied = url.select_parameters(known, UNAPPLIED, DATABASE_SYNONYMS)
    if is_socket and (url.hosts != [("", 0)] or not url.path):
        raise UsageError("the URL names no socket", way_out="write unix:///PATH/redis.sock?db=0, with three slashes")
    database = next((parameters[name] for name in ("db", *DATABASE_SYNONYMS) if parameters.get(name)), "" if is_socket else url.path) or "0"
    if not (database.isascii() and database.isdigit()):
        raise UsageError("the URL's database is not a number", way_out=f"write {url.scheme}://HOST:PORT/0")
    user, password = url.user, parameters.get("password") or url.password or given_password or first_env(os.environ, PASSWORD_VARIABLES)
    if not password and not url.has_password:  # NAME@HOST has a user for redis-py, but a password for redis-cli
        user, password = "", url.user
    unverified = parameters.get("ssl_cert_reqs", "").lower() in ("none", "cert_none")
    any_name = parameters.get("ssl_check_hostname", "").lower() in ("false", "no", "0")
    options = {
        "user": parameters.get("username") or user,
        "password": password,
        "database": str(int(database)),
        "topology": "replica",
        "tls": tls,
        "verify": "none" if unverified else "ca" if any_name else "full",
        **{option: parameters.get(name, "") for name, option in TLS_FILES.items()},
    }
    return [Server(host or "localhost", port or PORT, options, f"/{url.path}" if is_socket else "", unapplied) for host, port in url.hosts]
