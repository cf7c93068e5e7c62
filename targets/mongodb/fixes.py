"""The write concern with which MongoDB loses acknowledged writes, and the priorities that prevent a failover.

A run sends its write concern with every write. On a Compose project, that is the servers' default unless the user gives another.
https://mongodb.com/docs/manual/tutorial/mitigate-psa-performance-issues/
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Change, Risk
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.memory_limit import SMALLER_CACHE_COST, MemoryBudget
from splitbrain.targets.mongodb import concerns, topology
from splitbrain.targets.mongodb.connection import STANDALONE, ask_if_allowed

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
UNELECTABLE_SECONDARIES = Risk(
    ("outage",),
    "every secondary has priority 0, so none can be elected, and writes stop until the primary is back",
    "Give at least one secondary a vote and a priority above 0 with rs.reconfig(), and keep at least three voting members",
    cost="rs.reconfig() can cause an election; that member must be fit to be the primary, and clients must connect to the replica set",
    change=Change(obstacle="the replica set's configuration is stored with its data"),
)
STANDALONE_NO_JOURNAL = msgspec.structs.replace(
    NO_JOURNAL, action="Have clients write with w: 1, j: true (w=1&journal=true in their URL)", options=("w=1", "journal=true")
)
MAJORITY_SKIPS_JOURNAL_SINCE = (8, 0)  # see bench/new/mongodb-majority


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risk that only one member can be the primary. The handshake lists those with priority 0 as passives."""
    try:
        async with topology.connect(topology.omit_login(access)) as connection:
            handshake = await connection.ask("admin", {"isMaster": 1})
    except REQUEST_ERRORS:  # the other members give the same answer
        return []
    return [UNELECTABLE_SECONDARIES] if len(handshake.get("hosts", ())) == 1 and handshake.get("passives") else []


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in the run's write concern."""
    w, has_journal = str(access.options["w"]), access.options["journal"]
    try:
        async with topology.connect(topology.omit_login(access)) as connection:
            if connection.role == STANDALONE:
                return list_standalone_risks(w, has_journal, await connection.ask("admin", {"buildInfo": 1}))
            handshake = await connection.ask("admin", {"isMaster": 1})
            rollback = fit_to_members(handshake)
    except REQUEST_ERRORS:  # the write concern is a risk whoever the members are
        handshake = {}
        rollback = msgspec.structs.replace(PRIMARY_ALONE, cost=f"{PRIMARY_ALONE.cost}, to which an arbiter does not count")
    risks = [rollback] if w == "1" else []
    if w.isdigit() and 1 < int(w) < concerns.count_majority(handshake):
        says = f"the write concern is w: {w}, which is no majority, so a failover can roll back acknowledged writes"
        risks.append(msgspec.structs.replace(rollback, says=says))
    if w != "majority" and not has_journal:  # by default, a majority implies the journal
        risks.append(NO_JOURNAL)
    return risks


def list_standalone_risks(w: str, has_journal: bool, build_info: Mapping[str, Any]) -> list[Risk]:
    """Return the risks of a write concern on a server without a replica set."""
    if topology.is_ferretdb(build_info):  # the database behind it decides what is durable
        return []
    version = build_info["version"]
    skips_journal = tuple(build_info["versionArray"][:2]) >= MAJORITY_SKIPS_JOURNAL_SINCE
    defect = f'a standalone MongoDB {version} acknowledges w: "majority" before the journal is synced, contrary to its manual'
    if w == "majority":
        says = f"{defect} and even with j: true, so a crash or a power cut can lose the last writes"
        return [msgspec.structs.replace(STANDALONE_NO_JOURNAL, says=says)] if skips_journal else []
    if has_journal:
        return []
    if skips_journal:
        return [msgspec.structs.replace(STANDALONE_NO_JOURNAL, says=f"{NO_JOURNAL.says}; a majority does not help, because {defect}")]
    return [STANDALONE_NO_JOURNAL]


def fit_to_members(handshake: Mapping[str, Any]) -> Risk:
    """Return the risk of w: 1 with advice for this replica set. An arbiter raises the majority, but confirms no write."""
    arbiters = len(handshake.get("arbiters", ()))
    with_data = len(handshake.get("hosts", ())) + len(handshake.get("passives", ()))
    if not arbiters:
        return PRIMARY_ALONE
    majority = concerns.count_majority(handshake)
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
