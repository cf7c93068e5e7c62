"""The settings with which PostgreSQL and its failover managers lose commits.

https://www.postgresql.org/docs/current/wal-async-commit.html
https://patroni.readthedocs.io/en/latest/replication_modes.html
https://github.com/hapostgres/pg_auto_failover/blob/main/docs/failover-state-machine.rst
https://github.com/cloudnative-pg/cloudnative-pg/blob/main/docs/src/failover.md
"""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Change, Risk
from splitbrain.targets.database import require_primaries, serving_nodes
from splitbrain.targets.http_get import get_json_object
from splitbrain.targets.memory_limit import SMALLER_CACHE_COST, MemoryBudget
from splitbrain.targets.postgres import topology
from splitbrain.targets.postgres.standby_names import Receivers, format_names, read_receivers
from splitbrain.targets.sql.replication_advice import PROMOTE_MOST_ADVANCED, describe_waiting_cost

PATRONI_ENABLED = ("true", "on", "yes", "1", "quorum")  # how its configuration may spell a mode that is on
COMMIT_COST = "each commit waits for the disk, and for a synchronous replica if one is configured; it then hangs while none is connected"
NO_FSYNC = Risk(
    ("power-cut",),
    "fsync is off, so a power cut loses commits that are not yet on disk",
    "Set fsync = on, and then run initdb --sync-only on the data directory, to sync what was written before",
    ("fsync=true",),
    "each commit waits for the disk",
    Change("postgres", ("fsync=on",), "What was written without fsync is safe only after sync, or initdb --sync-only on its directory"),
)
NO_FULL_PAGES = Risk(
    ("torn-page",),
    "full_page_writes is off, so a power cut can leave half-written pages, which recovery cannot repair and may not notice",
    "Set full_page_writes = on, unless the file system never tears a page, as ZFS does not",
    cost="more WAL after each checkpoint",
    change=Change("postgres", ("full_page_writes=on",)),
)
SETTINGS_SQL = "select current_setting('fsync'), current_setting('synchronous_commit'), current_setting('full_page_writes')"
SYNCHRONOUS_COMMIT = Change("postgres", ("synchronous_commit=on",))
SET_IN_CATALOG = Change(obstacle="ALTER ROLE or ALTER DATABASE has set it, which overrides the server's configuration")
STANDBY_NAMES = Change(obstacle="as a flag, it can make the image's first start wait forever for a standby")
RISKS_BY_COMMIT_MODE = {
    "off": Risk(
        ("crash", "failover"),
        "synchronous_commit is off, so a commit is acknowledged before it is on disk or on a replica",
        "Set synchronous_commit = on",
        ("commit=on",),
        COMMIT_COST,
        SYNCHRONOUS_COMMIT,
    ),
    "local": Risk(
        ("failover",),
        "synchronous_commit is local, so a commit waits for no replica",
        "Set synchronous_commit = on",
        ("commit=on",),
        COMMIT_COST,
        SYNCHRONOUS_COMMIT,
    ),
}
NO_SYNCHRONOUS_STANDBY = "synchronous_standby_names is empty, so a replica that is promoted may be behind"
IN_RUNNING_PATRONI = "with patronictl edit-config"
# That command stores a setting with the data, and a copy starts without any.
IN_COPIED_PATRONI = f"under bootstrap.dcs in Patroni's configuration, and in an existing cluster also {IN_RUNNING_PATRONI}"
IN_SET_UP = "Do so in the project's start-up or with --set-up too, since a copy starts without the running cluster's settings"
BOOTSTRAP_CAUTION = f"Patroni reads bootstrap.dcs only when it creates a cluster: change an existing one {IN_RUNNING_PATRONI}"
STORED_BY_MANAGER = Change(obstacle="the failover manager keeps this setting with its data")
# These managers write synchronous_standby_names themselves, so the change must be made through them.
ACTIONS_BY_MANAGER = {
    "patroni": f"Set synchronous_mode: true {IN_RUNNING_PATRONI}",
    "pg_autoctl": (
        "Repair the standbys if pg_autoctl show state says wait_primary, and run pg_autoctl set node replication-quorum true where that is "
        "false. To keep commits synchronous, run pg_autoctl set formation number-sync-standbys 1"
    ),
    "stolon-keeper": "Set synchronousReplication to true with stolonctl update --patch",
    "CloudNativePG": "In spec.postgresql.synchronous, set method: any, number: 1 and, from version 1.28, failoverQuorum: true",
}
PATRONI_COST = "each commit waits for one replica, and only that replica can take over; if it crashes, commits hang for up to ttl seconds"
PATRONI_ASYNCHRONOUS = Risk(
    ("failover",),
    "synchronous_mode is off, so Patroni may promote a replica that is behind",
    ACTIONS_BY_MANAGER["patroni"],
    cost=PATRONI_COST,
    change=Change("patroni", ("bootstrap.dcs.synchronous_mode=true",), BOOTSTRAP_CAUTION),
)
PATRONI_NOT_STRICT = Risk(
    ("lone-primary",),
    "synchronous_mode_strict is off, so Patroni lets the primary commit alone while it has no replica",
    f"Set synchronous_mode_strict: true {IN_RUNNING_PATRONI}",
    cost="commits hang while no replica is available",
    change=Change("patroni", ("bootstrap.dcs.synchronous_mode_strict=true",), BOOTSTRAP_CAUTION),
)
MIXED_COMMITS = Risk(
    ("crash", "failover"),
    "some sessions set synchronous_commit = off, so their commits are acknowledged before they are on disk or on a replica",
    "Leave it on in every session",
    ("commit=on",),
    COMMIT_COST,
)
STANDBY_READS = Risk(
    ("replica-read",),
    "clients read from standbys, which lag behind",
    "Read from the primary",
    ("reads=primary",),
    cost="the primary serves all reads, and they stop during a failover",
)


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risks in the settings that a session of the run's user gets on this node, and in those of its failover manager."""
    ((fsync, commit_mode, full_pages),) = await topology.ask(access, SETTINGS_SQL)
    risks = []
    if _count_standbys(access):
        risks += await _read_replication_risks(access)
    if commit_mode in RISKS_BY_COMMIT_MODE:
        risks.append(await _read_commit_risk(access, commit_mode))
    if fsync == "off":
        risks.append(NO_FSYNC)
    if full_pages == "off":
        risks.append(NO_FULL_PAGES)
    if _get_manager(access) == "patroni":
        risks = list(map(_fit_to_patroni, risks))
    if with_defaults(access.site, SiteDefaults).is_copy:
        return list(map(fit_to_copy, risks))
    return risks


def fit_to_copy(risk: Risk) -> Risk:
    """Return the risk with an action that the next copy will have too."""
    if risk.change == STORED_BY_MANAGER:
        return msgspec.structs.replace(risk, action=f"{risk.action}. {IN_SET_UP}")
    return msgspec.structs.replace(risk, action=risk.action.replace(IN_RUNNING_PATRONI, IN_COPIED_PATRONI))


def _fit_to_patroni(risk: Risk) -> Risk:
    """Move a server's setting into Patroni's local parameters, which override those that the cluster has stored."""
    if risk.change is None or risk.change.program != "postgres":
        return risk
    settings = tuple(f"postgresql.parameters.{setting}" for setting in risk.change.settings)
    return msgspec.structs.replace(risk, change=Change("patroni", settings, risk.change.caution))


async def _read_commit_risk(access: Access, mode: str) -> Risk:
    ((source,),) = await topology.ask(access, "select source from pg_settings where name = 'synchronous_commit'")
    if source in ("global", "database", "user", "database user"):
        return msgspec.structs.replace(RISKS_BY_COMMIT_MODE[mode], change=SET_IN_CATALOG)
    return RISKS_BY_COMMIT_MODE[mode]


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in the options of the run's sessions."""
    risks = []
    if access.options["commit"] == "mixed":
        risks.append(MIXED_COMMITS)
    if access.options["reads"] == "any":
        risks.append(STANDBY_READS)
    return risks


async def _read_replication_risks(access: Access) -> list[Risk]:
    manager = _get_manager(access)
    if manager == "patroni" and (risks := await _read_patroni_risks(access)) is not None:
        return risks
    if manager not in ACTIONS_BY_MANAGER:
        return list_naming_risks(await _read_standby_setting(access), await read_receivers(access))
    # A manager sets the names when it promotes a node, so only the primary's value shows its policy.
    primaries = await require_primaries(topology.find_primaries(access.site, access.options))
    if await _read_standby_setting(access._replace(node=primaries[0])):
        return []
    return [build_manager_risk(manager, _count_standbys(access))]


def list_naming_risks(setting: str, receivers: Receivers) -> list[Risk]:
    """Return the risk in a value of synchronous_standby_names that no manager maintains, if there is one."""
    if not setting:
        says = NO_SYNCHRONOUS_STANDBY
    elif receivers.lets_others_confirm(setting):
        says = (
            f"synchronous_standby_names is '{setting}', so a receiver that is none of the tested standbys can confirm a commit "
            f"(connected: {format_names(receivers.connected)})"
        )
    else:
        return []
    if receivers.are_distinguishable:
        action = f"Set synchronous_standby_names = 'ANY 1 ({format_names(receivers.standbys)})' on the primary"
    else:
        action = "Give each standby its own application_name, and list those on the primary as synchronous_standby_names = 'ANY 1 (...)'"
    action += ", and on each standby name the other servers likewise"
    if len(receivers.standbys) > 1:
        action += f". {PROMOTE_MOST_ADVANCED}"
    return [Risk(("failover",), says, action, ("replication=synchronous",), describe_waiting_cost(len(receivers.standbys)), STANDBY_NAMES)]


def build_manager_risk(manager: str, standbys: int) -> Risk:
    """Return the risk of asynchronous replication under a failover manager."""
    action, cost = ACTIONS_BY_MANAGER[manager], describe_waiting_cost(standbys)
    if manager == "patroni":  # unless it is strict, it lets a primary without replicas go on
        cost = PATRONI_COST
    elif manager == "pg_autoctl" and standbys == 1:  # the monitor refuses a number that leaves no standby to spare
        action += ", after adding a second standby"
        cost = f"a third server; {describe_waiting_cost(2)}"
    elif manager == "stolon-keeper" and standbys > 1:  # maxSynchronousStandbys is 1 by default
        cost += "; only the one that stolon has made synchronous can take over"
    elif manager == "CloudNativePG":
        cost += "; there is no failover unless a replica is known to have every commit"
    change = PATRONI_ASYNCHRONOUS.change if manager == "patroni" else STORED_BY_MANAGER
    return Risk(("failover",), NO_SYNCHRONOUS_STANDBY, action, cost=cost, change=change)


async def _read_patroni_risks(access: Access) -> list[Risk] | None:
    """Return the risks in Patroni's dynamic configuration, or None if its REST API does not show that."""
    try:
        config = await get_json_object(access.endpoint(access.node.port("patroni", 0)), "/config")
    except Definite:
        return None
    if str(config.get("synchronous_mode")).lower() not in PATRONI_ENABLED:
        return [PATRONI_ASYNCHRONOUS]
    if str(config.get("synchronous_mode_strict")).lower() not in PATRONI_ENABLED:
        return [msgspec.structs.replace(PATRONI_NOT_STRICT, cost=describe_waiting_cost(_count_standbys(access)))]
    return []


async def _read_standby_setting(access: Access) -> str:
    ((names,),) = await topology.ask(access, "show synchronous_standby_names")
    return str(names)


def _get_manager(access: Access) -> str:
    return access.node.instance.role if access.node.instance is not None else ""


def _count_standbys(access: Access) -> int:
    return len(serving_nodes(access.site)) - 1


async def read_memory_budget(access: Access) -> MemoryBudget:
    """Return the size of the server's cache."""
    ((size,),) = await topology.ask(access, "select pg_size_bytes(current_setting('shared_buffers'))")
    return MemoryBudget("shared_buffers", int(size), SMALLER_CACHE_COST)
