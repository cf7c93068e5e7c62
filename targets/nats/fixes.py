"""The settings with which NATS JetStream loses messages, gives stale reads, or refuses messages while one server is down."""

from __future__ import annotations

import re

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Change, Risk
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.http_get import get_json_object
from splitbrain.targets.nats import start, streams, topology

SYNC_INTERVAL_SINCE = (2, 10)
# Until the development of 2.15, compaction ignored `always` (nats-server commit 1f459ae1d). A stream's persist_mode overrides it too.
SYNC_ALWAYS = "Use the latest release, set sync_interval: always in the jetstream block, and give no stream persist_mode: async"
SYNC_COST = "each message of every file stream waits for the disk; by the NATS manual, throughput falls to a few hundred messages a second"
MORE_REPLICAS = "create their streams and buckets with num_replicas: 3, and update the existing ones to that"
REPLICAS_COST = "each message is stored three times, and waits for a second server"
PERIODIC_SYNC = Risk(
    ("power-cut",),
    "sync_interval is not always, so a power cut loses the messages since the last sync",
    SYNC_ALWAYS,
    ("sync=always",),
    SYNC_COST,
    Change("nats", ("sync_interval=always",)),
)
DIRECT_GETS = Risk(
    ("stale-read",),  # any replica may answer, whichever server the client is connected to
    "clients read by direct gets, which a follower that lags behind may answer",
    "Have clients confirm each read by a conditional write",
    ("reads=confirmed",),
    cost="each read is as slow as a write, and fails without a majority of the stream's replicas",
)


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risk in when this server syncs its streams, if there is one."""
    server_info = await topology.read_server_info(access)
    if not server_info.get("jetstream"):  # it has no streams
        return []
    version = server_info["version"]
    if tuple(map(int, re.findall(r"\d+", version)[:2])) < SYNC_INTERVAL_SINCE:
        says = f"NATS {version} cannot sync each message, so a power cut loses those since the last sync"
        newest = list(start.RECIPES)[-1]
        change = Change(obstacle=f"NATS {version} lacks this setting, so its image must be upgraded first")
        return [Risk(("power-cut",), says, SYNC_ALWAYS, (f"version={newest}", "sync=always"), SYNC_COST, change)]
    return [] if await _syncs_always(access) else [PERIODIC_SYNC]


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in how clients read, and in how they create streams."""
    risks = [DIRECT_GETS] if access.options["reads"] == "any" else []
    replicas, servers = streams.count_replicas(access.site, access.options), len(serving_nodes(access.site))
    if servers > 1 and replicas < streams.TOLERANT_REPLICAS:
        risks.append(_describe_few_replicas(replicas, servers))
    return risks


def _describe_few_replicas(replicas: int, servers: int) -> Risk:
    if replicas == 1:
        says = "streams have one replica, so each is down whenever its server is"
    else:
        says = "streams have two replicas, so each is down whenever either of its servers is"
    if servers < streams.TOLERANT_REPLICAS:
        return Risk(("outage",), says, f"Have clients {MORE_REPLICAS}, after you have added a third server", cost=REPLICAS_COST)
    return Risk(("outage",), says, f"Have clients {MORE_REPLICAS}", (f"replicas={streams.TOLERANT_REPLICAS}",), REPLICAS_COST)


async def _syncs_always(access: Access) -> bool:
    if access.node.instance is None:  # the run has written this server's configuration
        return bool(access.options["sync"] == "always")
    port = access.node.port("monitor", 0)
    if not port and access.node.instance.syncs is not None:
        return access.node.instance.syncs
    if not port:
        raise Definite("sync_interval shows only on the monitoring port, which nats-server -m 8222 opens")
    state = await get_json_object(access.endpoint(port), "/jsz")
    return bool(state["config"].get("sync_always"))
