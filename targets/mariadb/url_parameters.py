"""Translates the parameters that MySQL's and MariaDB's drivers have (JDBC, SQLAlchemy, Prisma, Rails, Go) into those of `mysql`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.url_dialects import JDBC, fold_name
from splitbrain.harness.core.settings.urls import Url, read_switch

OWN = ("user", "password", "database", "socket", "ssl-mode", "ssl-ca", "ssl-cert", "ssl-key", "ssl-verify-server-cert")
RENAMED = {
    "username": "user",
    "serverSslCert": "ssl-ca",
    **dict.fromkeys(("unix_socket", "socketPath", "localSocket", "junixsocket.file"), "socket"),
    **dict.fromkeys(("transaction_isolation", "tx_isolation", "isolation_level"), "isolation"),
}
TLS_SWITCHES = (
    *("useSSL", "requireSSL", "verifyServerCertificate", "trustServerCertificate", "disableSslHostnameVerification"),
    *("ssl", "tls", "sslaccept", "ssl_disabled", "ssl_verify_cert", "ssl_verify_identity", "ssl_check_hostname"),
)
FOREIGN = (*RENAMED, *TLS_SWITCHES, "sessionVariables", "readOnly")
# They tune a driver. A run also begins and commits its transactions itself, and finds the primary itself.
UNAPPLIED = (
    *("allowPublicKeyRetrieval", "allowMultiQueries", "multiStatements", "autocommit", "failOverReadOnly", "useAffectedRows"),
    *("tinyInt1isBit", "parseTime", "loc", "interpolateParams", "maxAllowedPacket", "serverVersion", "binary_prefix", "local_infile"),
    *("createDatabaseIfNotExist", "useLocalSessionState", "useLocalTransactionState", "elideSetAutoCommits", "maintainTimeStats"),
    *("nullCatalogMeansCurrent", "useInformationSchema", "permitMysqlScheme", "reaping_frequency", "profileSQL", "connectionAttributes"),
)
MODE_BY_SPELLING = {
    **dict.fromkeys(("disable", "false"), "DISABLED"),
    **dict.fromkeys(("prefer", "preferred"), "PREFERRED"),
    **dict.fromkeys(("require", "trust", "skipverify"), "REQUIRED"),
    "verifyca": "VERIFY_CA",
    **dict.fromkeys(("verifyfull", "verifyidentity", "true"), "VERIFY_IDENTITY"),
}
LEVELS = ("read-uncommitted", "read-committed", "repeatable-read", "serializable")
ISOLATION_VARIABLE = re.compile(r"(?:@@(?:session\.)?)?(?:tx|transaction)_isolation=([^,;]*)", re.IGNORECASE)


def read_parameters(url: Url, default_mode: str = "") -> tuple[dict[str, str], list[str]]:
    """Return the URL's parameters as those in OWN and `isolation`, and the names of those that are not applied.

    `default_mode` is the option files' `ssl-mode`, which a URL that only names a CA does not weaken.
    """
    given, unapplied = url.select_parameters(OWN, UNAPPLIED, FOREIGN)
    given = {RENAMED.get(name, name): value for name, value in given.items()}
    if read_switch(given, "readOnly"):
        raise UsageError("the URL has readOnly=true, but a run writes", way_out="give a URL with which the application writes")
    if variables := given.get("sessionVariables"):
        if (match := ISOLATION_VARIABLE.fullmatch(variables)) is None:
            raise UsageError("of sessionVariables, only the isolation level is supported", way_out="remove the others")
        given["isolation"] = match[1]
    if "isolation" in given:
        given["isolation"] = re.sub(r"[ _+]", "-", given["isolation"].strip("'\"").lower())
        if given["isolation"] not in LEVELS:
            raise UsageError("the URL's isolation level is not a valid choice", way_out=f"use one of {'|'.join(LEVELS)}")
    if "sslaccept" in given and "ssl-cert" in given and "ssl-key" not in given:
        given.setdefault("ssl-ca", given.pop("ssl-cert"))  # in Prisma, that is the server's certificate
    if mode := _find_tls_mode(url, given, default_mode):
        given["ssl-mode"] = MODE_BY_SPELLING.get(fold_name(mode), mode)
    return {name: value for name, value in given.items() if name in (*OWN, "isolation")}, unapplied


def _find_tls_mode(url: Url, given: Mapping[str, str], default_mode: str) -> str:
    """Return the `ssl-mode` that asks for what the driver's own parameters do, or "" if they say nothing."""
    on = {name: read_switch(given, name) for name in (*TLS_SWITCHES, "ssl-verify-server-cert") if name not in ("tls", "sslaccept")}
    if (accept := given.get("sslaccept")) not in (None, "strict", "accept_invalid_certs"):
        raise UsageError("the URL's sslaccept is not a valid choice", way_out="use strict or accept_invalid_certs")
    if mode := given.get("ssl-mode") or given.get("tls"):
        return "VERIFY_IDENTITY" if accept == "strict" and fold_name(mode) not in ("disable", "disabled") else mode
    if on["useSSL"] is False or on["ssl"] is False or on["ssl_disabled"]:
        return "DISABLED"
    if accept == "accept_invalid_certs" or (on["trustServerCertificate"] and on["useSSL"]):
        return "REQUIRED"
    verifies_by_default = on["ssl"] or (on["useSSL"] and url.scheme == "mariadb" and url.driver == JDBC)
    if accept or on["ssl_verify_identity"] or on["ssl_check_hostname"] or on["ssl-verify-server-cert"] or verifies_by_default:
        return "VERIFY_CA" if on["disableSslHostnameVerification"] else "VERIFY_IDENTITY"
    is_unverified = False in (on["verifyServerCertificate"], on["ssl_verify_cert"], on["ssl-verify-server-cert"])
    if on["verifyServerCertificate"] or on["ssl_verify_cert"] or ("ssl-ca" in given and not is_unverified):
        return default_mode if default_mode == "VERIFY_IDENTITY" else "VERIFY_CA"
    return "REQUIRED" if on["requireSSL"] else "PREFERRED" if on["useSSL"] else ""
