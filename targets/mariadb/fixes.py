"""The settings with which MariaDB and MySQL lose commits, and with which Galera gives stale reads.

https://mariadb.com/kb/en/group-commit-for-the-binary-log
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

import msgspec

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Change, Mechanism, Risk
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.mariadb import topology
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.mariadb.variables import is_on, normalize, read_session_variables, read_variables
from splitbrain.targets.memory_limit import SMALLER_CACHE_COST, MemoryBudget
from splitbrain.targets.sql.client import Connection
from splitbrain.targets.sql.replication_advice import PROMOTE_MOST_ADVANCED, describe_waiting_cost

FLUSH = "innodb_flush_log_at_trx_commit"
FLUSH_METHOD, DOUBLEWRITE = "innodb_flush_method", "innodb_doublewrite"
UNSYNCED_METHODS = ("nosync", "littlesync")  # meant for benchmarks
UNREPAIRING_MODES = ("OFF", "DETECT_ONLY", "FAST")  # of the doublewrite buffer
PERSISTED_SQL = "select variable_name from performance_schema.persisted_variables"
LOSSES_BY_FLUSH_MODE: Mapping[str, tuple[Mechanism, str]] = {"0": ("crash", "a crash"), "2": ("power-cut", "a power cut")}
READS_WAIT = 1  # the bit of wsrep_sync_wait for SELECT and BEGIN
LONGEST_TIMEOUT_MS = 2**32 - 1  # semi-synchronous replication cannot be told to wait forever
SAFE_TIMEOUT_MS = 3_600_000  # no fault of a run lasts this long
MYSQL_RENAMED_PLUGINS = (8, 0, 26)  # from master and slave to source and replica
SEMI_SYNC = Change(obstacle="as a flag, it can make the image's first start wait forever for a replica")


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risks in when this server syncs its logs, and in how its primary replicates."""
    async with topology.connect(access) as connection:
        settings = await read_session_variables(connection, FLUSH, FLUSH_METHOD, DOUBLEWRITE, "log_bin", "sync_binlog", "wsrep_on")
        persisted = await read_persisted(connection)
        is_cluster_member = is_on(settings.get("wsrep_on")) or await read_member(connection) is not None
    risks = [_fit_to_persisted(risk, persisted) for risk in (*list_sync_risks(settings), *_list_page_risks(settings))]
    replicas = len(serving_nodes(access.site)) - 1
    if is_cluster_member or not replicas:
        return risks
    # Semi-synchronous replication is switched on when a server is promoted, so only the primary's settings show the policy.
    primaries = await topology.find_primaries(access.site, access.options)
    if len(primaries) != 1:
        return risks
    async with topology.connect(access._replace(node=primaries[0])) as connection:
        settings = await read_variables(connection, "rpl_semi_sync_%") | await read_variables(connection, "version")
    return risks + list_replication_risks(settings, replicas)


def list_sync_risks(settings: Mapping[str, str]) -> list[Risk]:
    """Return the risk in a server's syncing, if there is one. Recovery rolls back a commit that the binary log lacks."""
    mode, sync_binlog = settings.get(FLUSH, ""), settings.get("sync_binlog", "1")
    has_unsynced_binlog = is_on(settings.get("log_bin")) and sync_binlog != "1"
    if mode in LOSSES_BY_FLUSH_MODE:
        mechanism, event = LOSSES_BY_FLUSH_MODE[mode]
        says = f"{FLUSH} is {mode}, so {event} loses about the last second of commits"
        action = f"Set {FLUSH} = 1, and set sync_binlog = 1" if has_unsynced_binlog else f"Set {FLUSH} = 1"
        change = Change("mysql", (f"{FLUSH}=1", "sync_binlog=1") if has_unsynced_binlog else (f"{FLUSH}=1",))
        return [Risk((mechanism,), says, action, ("flush=1",), "each commit waits for the disk", change)]
    if mode == "1" and has_unsynced_binlog:  # MariaDB's mode 3 does not rely on the binary log
        says = f"sync_binlog is {sync_binlog}, so a power cut loses commits whose binary log is not yet on disk"
        change = Change("mysql", ("sync_binlog=1",))
        return [Risk(("power-cut",), says, "Set sync_binlog = 1", cost="each commit waits for the disk a second time", change=change)]
    return []


def _list_page_risks(settings: Mapping[str, str]) -> list[Risk]:
    """Return the risks in how InnoDB writes its data files."""
    risks = []
    if (method := settings.get(FLUSH_METHOD, "")) in UNSYNCED_METHODS:
        says = f"{FLUSH_METHOD} is {method}, so a power cut loses what InnoDB has not synced"
        change = Change("mysql", (f"{FLUSH_METHOD}=fsync",))
        risks.append(Risk(("power-cut",), says, f"Set {FLUSH_METHOD} = fsync", cost="writes wait for the disk", change=change))
    if (mode := normalize(settings.get(DOUBLEWRITE, "ON"))) in UNREPAIRING_MODES:
        says = f"{DOUBLEWRITE} is {mode}, so a power cut can leave half-written pages, which recovery cannot repair"
        action = f"Set {DOUBLEWRITE} = ON, unless the file system never tears a page, as ZFS does not"
        change = Change("mysql", (f"{DOUBLEWRITE}=ON",))
        risks.append(Risk(("torn-page",), says, action, cost="each page is written twice", change=change))
    return risks


async def read_persisted(connection: Connection) -> set[str]:
    """Return the variables that SET PERSIST has stored with the data. Only MySQL from 8.0 has any."""
    try:
        return {name.lower() for (name,) in await connection.ask(PERSISTED_SQL)}
    except Definite:  # there is no such table, or this user may not read it
        return set()


def _fit_to_persisted(risk: Risk, persisted: Collection[str]) -> Risk:
    """Keep a setting out of the override if a stored value would take precedence over its flag."""
    names = [setting.partition("=")[0] for setting in risk.change.settings] if risk.change else []
    stored = [name for name in names if name in persisted]
    if not stored:
        return risk
    obstacle = f"SET PERSIST has stored {' and '.join(stored)}, which overrides any flag; change it with SET PERSIST"
    return msgspec.structs.replace(risk, change=Change(obstacle=obstacle))


def list_replication_risks(settings: Mapping[str, str], replicas: int) -> list[Risk]:
    """Return the risk in a primary's replication, if there is one, given its version and its rpl_semi_sync settings."""
    source, replica = _choose_role_words(settings)
    prefix = f"rpl_semi_sync_{source}"
    waiting = f"{prefix}_timeout = {LONGEST_TIMEOUT_MS}"
    waits_alone = is_on(settings.get(f"{prefix}_wait_no_{replica}", "ON"))
    if not waits_alone:
        waiting += f" and {prefix}_wait_no_{replica} = ON"
    cost = describe_waiting_cost(replicas)
    if not is_on(settings.get(f"{prefix}_enabled")):
        action = (
            f"Set rpl_semi_sync_{replica}_enabled = ON on each replica, and restart its replication. On whichever server is the primary, "
            f"set {prefix}_enabled = ON, {prefix}_wait_point = AFTER_SYNC and {waiting}"
        )
        if f"{prefix}_enabled" not in settings:
            action = f"Install the plug-ins semisync_{source} and semisync_{replica}. {action}"
        if replicas > 1:
            action += f". {PROMOTE_MOST_ADVANCED}"
        says = "replication is asynchronous, so a replica that is promoted may be behind"
        return [Risk(("failover",), says, action, cost=cost, change=SEMI_SYNC)]
    timeout_ms = int(settings[f"{prefix}_timeout"])
    if waits_alone and timeout_ms >= SAFE_TIMEOUT_MS:
        return []
    setting = f"{prefix}_timeout is {timeout_ms} ms" if waits_alone else f"{prefix}_wait_no_{replica} is off"
    says = f"{setting}, so a primary without replicas goes on to commit alone"
    return [Risk(("lone-primary",), says, f"Set {waiting}", cost=cost, change=SEMI_SYNC)]


def _choose_role_words(settings: Mapping[str, str]) -> tuple[str, str]:
    """Return the words for primary and replica in the names of this server's settings. MariaDB always has those settings."""
    version = tuple(map(int, re.findall(r"\d+", settings["version"])[:3]))
    if "rpl_semi_sync_master_enabled" in settings or version < MYSQL_RENAMED_PLUGINS:
        return "master", "slave"
    return "source", "replica"


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risk in the sessions' wsrep_sync_wait. Unless the user has set that option, it holds an attached server's own value."""
    mask = access.options["wsrep_sync_wait"]
    if mask is None or mask & READS_WAIT:
        return []
    if not is_on(await _read_variable(access, "wsrep_on")):
        return []
    says = f"wsrep_sync_wait is {mask}, so a member answers reads before it has caught up"
    cost = "each statement waits until its member has caught up"
    return [Risk(("stale-read",), says, "Set it to 15, in the sessions or on every server", ("wsrep_sync_wait=15",), cost)]


async def _read_variable(access: Access, name: str) -> str:
    async with topology.connect(access) as connection:
        return (await read_session_variables(connection, name)).get(name, "")


async def read_memory_budget(access: Access) -> MemoryBudget | None:
    """Return the size of the server's cache, or None if it does not tell."""
    size = await _read_variable(access, "innodb_buffer_pool_size")
    return MemoryBudget("innodb_buffer_pool_size", int(size), SMALLER_CACHE_COST) if size else None
