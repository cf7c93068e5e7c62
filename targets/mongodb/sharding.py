"""Spreads a run's collection over all shards of a cluster, and finds out which nodes and keys belong to each shard.

The shard key is the hash of `_id`. MongoDB gives such a collection empty chunks on every shard when it is created, so nothing is migrated,
and neither the balancer nor any other collection is touched. All commands go through a router.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.shards import Shard
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mongodb import collection, topology
from splitbrain.targets.mongodb.connection import MongoConnection

KEY_TRIES_PER_SHARD = 40  # the chance that all tries miss a shard is below e^-40


async def list_replica_sets(router: MongoConnection) -> dict[str, str]:
    """Return shard -> the name of its replica set. A shard that is being removed takes no new data, and is left out."""
    shards = (await router.ask("admin", {"listShards": 1}))["shards"]
    return {shard["_id"]: shard["host"].partition("/")[0] for shard in shards if not shard.get("draining")}


async def spread_collection(router_access: Access) -> list[Shard]:
    """Create the run's collection on all shards, and return those. It is safe to repeat this."""
    async with topology.connect(router_access) as router:
        database, name = collection.locate(router.options, router.run_id)
        if not router.options["database"]:  # needed before version 6.0; an owner's database is never changed
            await router.ask("admin", {"enableSharding": database})
        await router.ask("admin", {"shardCollection": f"{database}.{name}", "key": {"_id": "hashed"}})
        replica_sets = await list_replica_sets(router)
        keys = await _choose_keys(router, replica_sets)
    nodes = router_access.site.nodes
    members = await asyncio.gather(*(topology.describe_server(router_access._replace(node=node)) for node in nodes))
    shards = []
    for shard, set_name in replica_sets.items():
        names = tuple(node.name for node, member in zip(nodes, members, strict=True) if member.set_name == set_name)
        shards.append(Shard(names, keys[shard]))
    return shards


async def _choose_keys(router: MongoConnection, shards: Collection[str]) -> dict[str, str]:
    """Return shard -> a key that the router sends there. Raise UsageError if a shard gets none."""
    database, name = collection.locate(router.options, router.run_id)
    keys: dict[str, str] = {}
    for number in range(KEY_TRIES_PER_SHARD * len(shards)):
        key = f"{router.run_id}-set{number}"
        reply = await router.ask(database, {"explain": {"find": name, "filter": {"_id": key}}, "verbosity": "queryPlanner"})
        keys.setdefault(reply["queryPlanner"]["winningPlan"]["shards"][0]["shardName"], key)
        if all(shard in keys for shard in shards):
            return keys
    unused = ", ".join(shard for shard in shards if shard not in keys)
    raise UsageError(f"MongoDB placed none of the run's data on the shard {unused}", "nothing was tested", "see sh.status() in mongosh")
