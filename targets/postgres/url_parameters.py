"""Translates the parameters that PostgreSQL's other drivers have (JDBC, Prisma, asyncpg, node-postgres, pgx) into those of libpq."""

from __future__ import annotations

import re

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.url_dialects import JDBC
from splitbrain.harness.core.settings.urls import Url, read_switch

TLS_PARAMETERS = ("ssl", "sslfactory", "sslaccept")
SCHEMA_PARAMETERS = ("schema", "currentSchema", "search_path", "schema_search_path")
# Settings of the server, which some drivers pass on at login.
SESSION_SETTINGS = (
    *("default_transaction_isolation", "synchronous_commit"),
    *("statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"),
)
RENAMED = {"username": "user", "database": "dbname", "isolation_level": "default_transaction_isolation"}
PARAMETERS = (*TLS_PARAMETERS, *SCHEMA_PARAMETERS, *SESSION_SETTINGS, *RENAMED, "readOnly", "pgbouncer")
UNVERIFIED_FACTORY, SYSTEM_FACTORY, USUAL_FACTORY = "NonValidatingFactory", "DefaultJavaSSLFactory", "LibPQFactory"


def translate(url: Url, given: dict[str, str]) -> list[str]:
    """Replace the PARAMETERS in `given` by libpq's. Return the names of those that are not applied."""
    for name in RENAMED.keys() & given.keys():
        given[RENAMED[name]] = given.pop(name)
    if read_switch(given, "readOnly"):
        raise UsageError("the URL has readOnly=true, but a run writes", way_out="give a URL with which the application writes")
    is_pooled = read_switch(given, "pgbouncer")
    _translate_tls(url, given)
    unapplied = [name for name in ("pgbouncer",) if name in given]
    settings = {name: given[name] for name in SESSION_SETTINGS if name in given}
    if level := settings.get("default_transaction_isolation"):
        settings["default_transaction_isolation"] = re.sub(r"[-_+]", " ", level.strip("'")).lower()
    for name in (name for name in SCHEMA_PARAMETERS if name in given):
        if is_pooled or given[name] == "public":  # poolers refuse a search path, and a run qualifies the names of its tables anyway
            unapplied.append(name)
        else:
            settings["search_path"] = '"' + given[name].replace('"', '""') + '"' if name == "schema" else given[name]
    options = given.get("options", "").replace("+", " ") if url.driver else given.get("options", "")  # libpq alone keeps a plus
    words = [f"-c {name}=" + re.sub(r"([\s\\])", r"\\\1", value) for name, value in settings.items()]
    if options or words:
        given["options"] = " ".join(filter(None, [options, *words]))
    for name in PARAMETERS:
        given.pop(name, None)
    return unapplied


def _translate_tls(url: Url, given: dict[str, str]) -> None:
    """Set `sslmode` and `sslrootcert` so that they ask for what the driver's own parameters do."""
    if given.keys() & {"sslaccept", "schema", "pgbouncer"} and "sslcert" in given and "sslkey" not in given:
        given.setdefault("sslrootcert", given.pop("sslcert"))  # in Prisma, that is the server's certificate
    if (ssl := given.get("ssl")) is not None and "sslmode" not in given:
        if re.fullmatch(r"disable|allow|prefer|require|verify-ca|verify-full|no-verify", ssl):
            given["sslmode"] = ssl
        elif read_switch(given, "ssl"):
            given["sslmode"] = "verify-full" if url.driver == JDBC else "require"
        elif url.driver != JDBC:  # which then prefers TLS, as libpq does
            given["sslmode"] = "disable"
    if given.get("sslmode") == "no-verify":
        given["sslmode"] = "require"
    factory, accept = given.get("sslfactory", USUAL_FACTORY).removeprefix("org.postgresql.ssl."), given.get("sslaccept", "")
    if factory not in (UNVERIFIED_FACTORY, SYSTEM_FACTORY, USUAL_FACTORY):
        raise UsageError(
            "the URL's sslfactory is Java code, which a run cannot use", way_out="use sslmode, sslrootcert, sslcert and sslkey"
        )
    if accept not in ("", "strict", "accept_invalid_certs"):
        raise UsageError("the URL's sslaccept is not a valid choice", way_out="use strict or accept_invalid_certs")
    if given.get("sslmode") == "disable":
        return
    if factory == UNVERIFIED_FACTORY and given.get("sslmode", "").startswith("verify"):
        given["sslmode"] = "require"
    elif accept == "strict" or (factory == SYSTEM_FACTORY and given.get("sslmode", "prefer") not in ("allow", "prefer")):
        given.setdefault("sslrootcert", "system")
        given["sslmode"] = "verify-ca" if given.get("sslmode") == "verify-ca" and given["sslrootcert"] != "system" else "verify-full"
