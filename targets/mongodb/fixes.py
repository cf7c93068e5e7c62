"""The write concern with which MongoDB rolls back acknowledged writes.

A run sends its write concern with every write, so the server's default plays no part.
https://mongodb.com/docs/manual/tutorial/mitigate-psa-performance-issues/
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from splitbrain.harness.core.fixes import Risk
from splitbrain.harness.core.protocols.target import Access
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.memory_limit import SMALLER_CACHE_COST, MemoryBudget
from splitbrain.targets.mongodb import topology
from splitbrain.targets.mongodb.reach import ask_if_allowed

PRIMARY_ALONE = Risk(
    ("failover",),
    "the write concern is w: 1, so a failover rolls back writes that only the old primary has",
    'Have clients write with w: "majority"',
    ("w=majority",),
    cost="each write waits for a majority of the members",
)
NO_JOURNAL = Risk(
    ("crash",),  # the journal's buffer is in the server's memory
    "the write concern lacks j: true, so a crash or a power cut loses the writes since the journal's last sync",
    "Have clients write with j: true",
    ("journal=true",),
    cost="each write waits for the disk",
)


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in the run's write concern. By default, a majority implies the journal."""
    risks = await _read_failover_risks(access)
    if str(access.options["w"]) != "majority" and not access.options["journal"]:
        risks.append(NO_JOURNAL)
    return risks


async def _read_failover_risks(access: Access) -> list[Risk]:
    if str(access.options["w"]) != "1":
        return []
    try:
        async with topology.connect(topology.omit_login(access)) as connection:
            handshake = await connection.ask("admin", {"isMaster": 1})
    except REQUEST_ERRORS:  # the write concern is a risk whoever the members are
        return [msgspec.structs.replace(PRIMARY_ALONE, cost=f"{PRIMARY_ALONE.cost}, to which an arbiter does not count")]
    return [fit_to_members(handshake)]


def fit_to_members(handshake: Mapping[str, Any]) -> Risk:
    """Return the risk of w: 1 with advice for this replica set. An arbiter raises the majority, but confirms no write."""
    arbiters = len(handshake.get("arbiters", ()))
    with_data = len(handshake.get("hosts", ())) + len(handshake.get("passives", ()))
    if not arbiters:
        return PRIMARY_ALONE
    majority = (with_data + arbiters) // 2 + 1
    if with_data > majority:
        return msgspec.structs.replace(PRIMARY_ALONE, cost=f"each write waits for {majority} of the {with_data} members with data")
    action = f'Replace {"the" if arbiters == 1 else "each"} arbiter by a member with data, and have clients write with w: "majority"'
    cost = f"{PRIMARY_ALONE.cost}; with an arbiter, none succeeds while one of the {with_data} members with data is down"
    return msgspec.structs.replace(PRIMARY_ALONE, action=action, cost=cost)


async def read_memory_budget(access: Access) -> MemoryBudget | None:
    """Return the size of the server's cache, or None if it does not tell."""
    async with topology.connect(access) as connection:
        status = await ask_if_allowed(connection, {"serverStatus": 1})
    size = status.get("wiredTiger", {}).get("cache", {}).get("maximum bytes configured")
    return MemoryBudget("wiredTigerCacheSizeGB", int(size), SMALLER_CACHE_COST) if size else None
