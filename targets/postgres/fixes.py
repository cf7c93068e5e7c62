"""The settings with which PostgreSQL and its failover managers lose commits.

https://www.postgresql.org/docs/current/wal-async-commit.html
https://patroni.readthedocs.io/en/latest/replication_modes.html
"""

from __future__ import annotations

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.fixes import Risk
from splitbrain.harness.core.protocols.target import Access
from splitbrain.targets.database import require_primaries, serving_nodes
from splitbrain.targets.http_get import get_json_object
from splitbrain.targets.postgres import topology

PATRONI_ENABLED = ("true", "on", "yes", "1", "quorum")  # how its configuration may spell a mode that is on
NO_FSYNC = Risk(("power-cut",), "fsync is off, so a power cut loses commits that are not yet on disk", "Set fsync = on", ("fsync=true",))
RISKS_BY_COMMIT_MODE = {
    "off": Risk(
        ("crash", "failover"),
        "synchronous_commit is off, so a commit is acknowledged before it is on disk or on a replica",
        "Set synchronous_commit = on",
        ("commit=on",),
    ),
    "local": Risk(
        ("failover",), "synchronous_commit is local, so a commit waits for no replica", "Set synchronous_commit = on", ("commit=on",)
    ),
}
NO_SYNCHRONOUS_STANDBY = "synchronous_standby_names is empty, so a replica that is promoted may be behind"
ASYNCHRONOUS_REPLICATION = Risk(
    ("failover",),
    NO_SYNCHRONOUS_STANDBY,
    "Set synchronous_standby_names = '*' on every server; commits then wait for a replica",
    ("replication=synchronous",),
)
# These managers write synchronous_standby_names themselves, so the change must be made through them.
ACTIONS_BY_MANAGER = {
    "patroni": "Set synchronous_mode: true with patronictl edit-config",
    "pg_autoctl": "Run pg_autoctl set node replication-quorum true on every node",
    "stolon-keeper": "Turn on synchronous replication in stolon's cluster specification",
    "CloudNativePG": "Turn on synchronous replication in the Cluster resource",
}
PATRONI_ASYNCHRONOUS = Risk(
    ("failover",), "synchronous_mode is off, so Patroni may promote a replica that is behind", ACTIONS_BY_MANAGER["patroni"]
)
PATRONI_NOT_STRICT = Risk(
    ("lone-primary",),
    "synchronous_mode_strict is off, so Patroni lets the primary commit alone while it has no replica",
    "Set synchronous_mode_strict: true with patronictl edit-config",
)
MIXED_COMMITS = Risk(
    ("crash", "failover"),
    "some sessions set synchronous_commit = off, so their commits are acknowledged before they are on disk or on a replica",
    "Leave it on in every session",
    ("commit=on",),
)
STANDBY_READS = Risk(("replica-read",), "clients read from standbys, which lag behind", "Read from the primary", ("reads=primary",))


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risks in the settings that a session of the run's user gets on this node, and in those of its failover manager."""
    ((fsync, commit_mode),) = await topology.ask(access, "select current_setting('fsync'), current_setting('synchronous_commit')")
    risks = []
    if len(serving_nodes(access.site)) > 1:
        risks += await _read_replication_risks(access)
    if commit_mode in RISKS_BY_COMMIT_MODE:
        risks.append(RISKS_BY_COMMIT_MODE[commit_mode])
    if fsync == "off":
        risks.append(NO_FSYNC)
    return risks


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in the options of the run's sessions."""
    risks = []
    if access.options["commit"] == "mixed":
        risks.append(MIXED_COMMITS)
    if access.options["reads"] == "any":
        risks.append(STANDBY_READS)
    return risks


async def _read_replication_risks(access: Access) -> list[Risk]:
    manager = access.node.instance.role if access.node.instance is not None else ""
    if manager == "patroni" and (risks := await _read_patroni_risks(access)) is not None:
        return risks
    if manager not in ACTIONS_BY_MANAGER:
        return [] if await _names_synchronous_standbys(access) else [ASYNCHRONOUS_REPLICATION]
    # A manager sets the names when it promotes a node, so only the primary's value shows its policy.
    primaries = await require_primaries(topology.find_primaries(access.site, access.options))
    if await _names_synchronous_standbys(access._replace(node=primaries[0])):
        return []
    return [Risk(("failover",), NO_SYNCHRONOUS_STANDBY, ACTIONS_BY_MANAGER[manager])]


async def _read_patroni_risks(access: Access) -> list[Risk] | None:
    """Return the risks in Patroni's dynamic configuration, or None if its REST API does not show that."""
    try:
        config = await get_json_object(access.endpoint(access.node.port("patroni", 0)), "/config")
    except Definite:
        return None
    if str(config.get("synchronous_mode")).lower() not in PATRONI_ENABLED:
        return [PATRONI_ASYNCHRONOUS]
    if str(config.get("synchronous_mode_strict")).lower() not in PATRONI_ENABLED:
        return [PATRONI_NOT_STRICT]
    return []


async def _names_synchronous_standbys(access: Access) -> bool:
    ((names,),) = await topology.ask(access, "show synchronous_standby_names")
    return bool(names)
