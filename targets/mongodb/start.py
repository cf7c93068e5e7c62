"""Starts mongod on a node, and joins the nodes into a replica set."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.util.install import install_hint
from splitbrain.targets.mongodb.connection import PORT, UNINITIATED, load_library
from splitbrain.targets.mongodb.topology import connect

VERSIONS = ("7.0.34", "8.3.7")
SET_NAME = "splitbrain"
ELECTION_TIMEOUT_MS = 3000  # MongoDB's default of 10 s would make every run with a failover three times as long
SET_SETTINGS = {"electionTimeoutMillis": ELECTION_TIMEOUT_MS, "heartbeatIntervalMillis": 500, "catchUpTimeoutMillis": 2000}


def parse_release(version: str) -> tuple[int, int]:
    """Return the first two numbers of a version. Raise UsageError if it is none."""
    match = re.fullmatch(r"(\d+)\.(\d+)(\.\d+)?", version)
    if match is None:
        raise UsageError(f"{version!r} is not a version of MongoDB", way_out=f"write it as in -o version={VERSIONS[0]}")
    return int(match[1]), int(match[2])


def _check_driver(version: str) -> None:
    """Raise UsageError if the installed PyMongo would refuse to talk to this version."""
    oldest = load_library().common.MIN_SUPPORTED_SERVER_VERSION
    if parse_release(version) < parse_release(oldest):
        hint = f"choose a later version, or for MongoDB 4.0 and 4.2: {install_hint('pymongo==4.13.*')}"
        raise UsageError(f"the installed PyMongo needs MongoDB {oldest} or later, not {version}", way_out=hint)


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the server's command. Raise UsageError for several standalone servers, or a version that the client cannot use."""
    _check_driver(options["version"])
    if options["topology"] == "standalone" and len(site.nodes) > 1:
        raise UsageError("standalone MongoDB servers do not replicate", way_out="add --nodes 1, or omit -o topology=standalone")
    argv = [site.program("mongod"), "--dbpath", site.data(node), "--bind_ip", site.listen(node), "--port", str(PORT), "--nounixsocket"]
    argv += ["--quiet", "--wiredTigerCacheSizeGB", "0.25", "--setParameter", "diagnosticDataCollectionEnabled=false"]
    if options["frequent_snapshots"]:
        argv += ["--syncdelay", "5"]  # the time between checkpoints; it does not affect the journal
    if options["topology"] == "replica-set":
        argv += ["--replSet", SET_NAME, "--oplogSize", "256"]
        # Since 5.0, a member that is asked to stop keeps running for 15 s by default. Earlier ones reject the parameter.
        if parse_release(options["version"]) >= (5, 0):
            argv += ["--setParameter", "shutdownTimeoutMillisForSignaledShutdown=1000"]
    return Service(argv)


async def initiate_replica_set(access: Access) -> None:
    """Make a replica set of all nodes through this one, unless it is a member already or standalone."""
    members = [{"_id": node.index, "host": f"{access.site.address(node)}:{PORT}"} for node in access.site.nodes]
    async with connect(access) as connection:
        if connection.role == UNINITIATED:
            await connection.ask("admin", {"replSetInitiate": {"_id": SET_NAME, "members": members, "settings": SET_SETTINGS}})
