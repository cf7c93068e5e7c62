"""Reads a MongoDB connection string (mongodb.com/docs/manual/reference/connection-string/).

Each host is a node. Drivers find the other members by themselves, but a run connects only to the hosts that the user has listed.
"""

from __future__ import annotations

from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.targets.mongodb.connection import PORT

MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-1", "MONGODB-X509", "PLAIN")
UNVERIFIED = ("tlsInsecure", "tlsAllowInvalidCertificates")
PARAMETERS = (
    *("authSource", "authMechanism", "w", "journal", "readConcernLevel", "readPreference"),
    *("tls", "ssl", "tlsCAFile", "tlsCertificateKeyFile", "tlsAllowInvalidHostnames", *UNVERIFIED),
)
# They tune a driver, and a run always connects directly.
OVERRIDDEN = ("replicaSet", "directConnection", "uuidRepresentation", "localThresholdMS", "serverMonitoringMode", "waitQueueMultiple")
CHOICES = {
    "authMechanism": MECHANISMS,
    "w": ("majority", "1"),
    "readConcernLevel": ("linearizable", "majority", "local"),
    "readPreference": ("primary", "primaryPreferred", "secondary", "secondaryPreferred", "nearest"),
    **dict.fromkeys(("journal", "tls", "ssl", "tlsAllowInvalidHostnames", *UNVERIFIED), ("true", "false")),
}


def read_servers(url: Url) -> list[Server]:
    """Return a server for each host of the URL. Raise UsageError for a parameter that is not supported."""
    if url.scheme == "mongodb+srv":
        hint = f"list the members that `dig SRV _mongodb._tcp.{url.hosts[0][0]}` prints: mongodb://USER@A,B,C/DB?tls=true&authSource=admin"
        raise UsageError("mongodb+srv:// URLs are not supported", way_out=hint)
    given, unapplied = url.select_parameters(PARAMETERS, OVERRIDDEN)
    for name, choices in CHOICES.items():
        if given.get(name, choices[0]) not in choices:
            raise UsageError(f"the URL's {name}={given[name]!r} is not supported", way_out=f"use one of {'|'.join(choices)}")
    reads_secondaries = not given.get("readPreference", "primary").startswith("primary")
    options: dict[str, Any] = {
        "user": url.user,
        "password": url.password,
        "database": "" if url.path == "admin" else url.path,
        "auth_database": given.get("authSource") or ("$external" if given.get("authMechanism") == "PLAIN" else url.path),
        "auth_mechanism": given.get("authMechanism"),
        "w": given.get("w"),
        "journal": given.get("journal") == "true",
        "read_concern": given.get("readConcernLevel") or ("local" if reads_secondaries else ""),
        "reads": "any" if reads_secondaries else "",
    }
    switch = given.get("tls", given.get("ssl"))
    if switch == "true" or (switch is None and any(name.startswith("tls") for name in given)):
        unverified = any(given.get(name) == "true" for name in UNVERIFIED)
        verify = "none" if unverified else "ca" if given.get("tlsAllowInvalidHostnames") == "true" else "full"
        options |= {"tls": True, "verify": verify, "ca": given.get("tlsCAFile"), "cert": given.get("tlsCertificateKeyFile")}
    options = {name: value for name, value in options.items() if value}
    return [
        Server("localhost", PORT, options, host, unapplied) if "/" in host else Server(host, port or PORT, options, "", unapplied)
        for host, port in url.hosts
    ]
