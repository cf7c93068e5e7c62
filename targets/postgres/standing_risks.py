"""The set-ups with which PostgreSQL fails in ways that no run provokes: WAL that is held for ever, and a server as PID 1.

https://www.postgresql.org/docs/current/warm-standby.html#STREAMING-REPLICATION-SLOTS
https://github.com/docker-library/postgres/issues/1349
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from itertools import pairwise

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.shell_words import SHELL_SCRIPT_FLAG, split_calls
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.postgres import topology

ADOPTS_ORPHANS = "adopts_orphans"  # in an instance's settings: "yes", if the server would adopt the programs of its health check
CLIENTS = frozenset({"pg_isready", "psql"})  # both exit with 2 if they get no answer; the server tolerates only 0 and 1
INSTANT_COMMANDS = frozenset({"exit", "true", "false", "echo", "set", "export"})
ORPHANED_CHECK = Risk(
    (),
    "PostgreSQL is PID 1, and its health check is a shell that starts several programs. If a check times out, Docker kills only "
    "the shell; the server then takes the failed orphan for a crashed backend, and ends all sessions",
    "Set init: true for the service",
    cost="the container is recreated once",
)
NO_ARCHIVER = Risk(
    (),
    "archive_mode is on, but no archive_command is set, so the server keeps all WAL until the disk is full",
    "Set archive_command, or turn archive_mode off",
    cost="a change of archive_mode needs a restart",
)
NO_ARCHIVER_SQL = """select current_setting('archive_mode') <> 'off' and current_setting('archive_command') = ''
and coalesce(current_setting('archive_library', true), '') = ''"""
IDLE_SLOTS_SQL = """select slot_name, slot_type from pg_replication_slots
where not active and restart_lsn is not null and not pg_is_in_recovery() order by 1"""
# These exist from PostgreSQL 13 and 18.
SLOT_LIMITS_SQL = "select current_setting('max_slot_wal_keep_size', true), current_setting('idle_replication_slot_timeout', true)"


def read_orphan_setting(container: Container, programs: Sequence[str]) -> dict[str, str]:
    """Return the instance's setting ADOPTS_ORPHANS if PID 1 is one of the server's programs and the health check forks, and else nothing.

    A check of one program is left out. Most are a `pg_isready`, which gives up after 3 s, before Docker's usual timeouts.
    """
    if not container.first_process or posixpath.basename(container.first_process[0]) not in programs:
        return {}
    scripts = [script for flag, script in pairwise(container.health_command) if SHELL_SCRIPT_FLAG.fullmatch(flag)]
    calls = [call for script in scripts for call in split_calls(script, container.env, {}) if call and call[0] not in INSTANT_COMMANDS]
    has_client = any(posixpath.basename(word) in CLIENTS for call in calls for word in call)
    return {ADOPTS_ORPHANS: "yes"} if len(calls) > 1 and has_client else {}


async def read_standing_risks(access: Access) -> list[Risk]:
    """Return the standing risks of a node's container, of its archive and of its slots."""
    instance = access.node.instance
    if instance is None:  # the run has set the server up itself
        return []
    risks = [ORPHANED_CHECK] if ADOPTS_ORPHANS in instance.settings else []
    try:
        return risks + await _read_slot_risks(access, has_manager=bool(instance.role)) + await _read_archive_risks(access)
    except REQUEST_ERRORS:  # a monitor or a witness does not know the run's user
        return risks


async def _read_archive_risks(access: Access) -> list[Risk]:
    async with topology.connect(access) as connection:
        return [NO_ARCHIVER] if await connection.ask(NO_ARCHIVER_SQL) == [(True,)] else []


async def _read_slot_risks(access: Access, has_manager: bool) -> list[Risk]:
    async with topology.connect(access) as connection:
        # A failover manager creates and drops the slots of its standbys.
        slots = [name for name, kind in await connection.ask(IDLE_SLOTS_SQL) if kind == "logical" or not has_manager]
        if not slots:
            return []
        ((size_limit, idle_limit),) = await connection.ask(SLOT_LIMITS_SQL)
    if size_limit not in (None, "-1") or idle_limit not in (None, "0"):
        return []
    where = " in the copy" if with_defaults(access.site, SiteDefaults).is_copy else ""
    says = (
        f"nothing reads the replication slot {', '.join(slots)}{where}, and nothing limits it, so it holds all WAL until the disk is full"
    )
    limit = "set max_slot_wal_keep_size" if size_limit else "watch its lag"
    action = f"Drop a slot that is not needed, with pg_drop_replication_slot; otherwise {limit}"
    return [Risk((), says, action, cost="a consumer that loses its slot must copy the data anew")]
