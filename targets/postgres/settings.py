"""Reads where the files of a running PostgreSQL differ from its settings in effect. ALTER SYSTEM itself outlasts a restart."""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.postgres.topology import connect

PENDING_SQL = "select name, setting from pg_settings where pending_restart"
MAY_READ_FILES_SQL = "select has_table_privilege('pg_file_settings', 'select') and has_table_privilege('pg_hba_file_rules', 'select')"
# These views read the files anew. A mistake there does not disturb a running server, but keeps it from starting.
FILE_ERRORS_SQL = """select coalesce(name, 'line ' || sourceline || ' of ' || sourcefile), error from pg_file_settings
where error is not null
union all select 'line ' || line_number || ' of pg_hba.conf', error from pg_hba_file_rules where error is not null"""


async def read_settings(access: Access) -> dict[str, str]:
    """Return the settings that wait for a restart, and the lines of its files that the server could not apply."""
    if access.node.instance is not None and not access.node.instance.serves:
        return {}
    async with connect(access) as connection:
        rows = list(await connection.ask(PENDING_SQL))
        if (await connection.ask(MAY_READ_FILES_SQL))[0][0]:
            rows += await connection.ask(FILE_ERRORS_SQL)
    return {str(name): str(value) for name, value in rows}
