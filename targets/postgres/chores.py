"""Has a primary archive one WAL segment. That syncs no later write, and a failure stops none.

https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-ARCHIVING-WAL
"""

from __future__ import annotations

import asyncio
import re

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.chores import Chore
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.records.chores import ChoreOutcome
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.targets.postgres import topology
from splitbrain.targets.postgres.connection import PostgresConnection

ARCHIVE = Chore(
    "archive",
    "archive its WAL",
    "WAL then piles up until the disk is full, and there is no point-in-time recovery",
    # The command's own output has none of the server's levels.
    error_line=re.compile(r"^(?!.*\b(?:LOG|DETAIL|HINT|WARNING|ERROR|FATAL|STATEMENT|CONTEXT): )\S"),
    local_cause=re.compile(
        r"^(?:\S*/)?(?:cp|mv|mkdir|sh): .*(?:cannot|can't) "  # not scp or ssh
        r"(?:stat .*: Permission denied|create .*: (?:Permission denied|No such file or directory|Directory nonexistent))$"
    ),
    action="Create the archive's folder, and make the server's user its owner, in the image or in a service that runs first",
    cost="none",
)
CHORES = (ARCHIVE,)
ARCHIVE_WAIT_S, POLL_S = 3.0, 0.05
MIN_FAILURES = 2  # the archiver tries three times, a second apart
# A server that has nothing to archive with gets a standing risk instead.
IS_ARCHIVING_SQL = """select current_setting('archive_mode') <> 'off' and not pg_is_in_recovery()
and concat(current_setting('archive_command'), current_setting('archive_library', true)) <> ''"""
ARCHIVER_SQL = """select last_archived_wal collate "C" >= %s, failed_count from pg_stat_archiver"""


async def do_chores(access: Access) -> list[ChoreOutcome]:
    """Return whether a primary with an archive gets a segment into it."""
    async with topology.connect(access) as connection:
        if await connection.ask(IS_ARCHIVING_SQL) != [(True,)]:
            return []
        try:
            return [await _archive_segment(connection)]
        except Definite as error:  # such as a missing privilege
            return [ChoreOutcome(ARCHIVE.name, "unknown", f"the server refused to begin a new segment: {error}")]


async def _archive_segment(connection: PostgresConnection) -> ChoreOutcome:
    ((failed_before,),) = await connection.ask("select failed_count from pg_stat_archiver")
    await connection.ask("select pg_create_restore_point('splitbrain')")  # an empty segment is not switched
    ((segment,),) = await connection.ask("select pg_walfile_name(pg_switch_wal())")
    deadline = Deadline(ARCHIVE_WAIT_S)
    while deadline.left():
        ((is_archived, failed),) = await connection.ask(ARCHIVER_SQL, segment)
        if is_archived:
            return ChoreOutcome(ARCHIVE.name, "done")
        if failed - failed_before >= MIN_FAILURES:
            return ChoreOutcome(ARCHIVE.name, "failed")
        await asyncio.sleep(POLL_S)
    return ChoreOutcome(ARCHIVE.name, "unknown", f"a segment was not archived within {ARCHIVE_WAIT_S:g} s")
