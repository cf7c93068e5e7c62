"""Reads what SET GLOBAL can have changed in a running MariaDB or MySQL.

MariaDB records which values it has set. MySQL's record also counts SET SESSION, so all its variables are read.
"""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.mariadb.fixes import read_persisted
from splitbrain.targets.mariadb.topology import connect
from splitbrain.targets.mariadb.variables import read_variables

SET_IN_MARIADB_SQL = "select variable_name, global_value from information_schema.system_variables where global_value_origin = 'SQL'"
# Positions in the data, and what a server takes from its host's name.
NO_SETTINGS = re.compile(
    r"gtid_(slave_pos|binlog_state|executed|purged|owned)|server_uuid|hostname|report_host|pid_file|log_error|(general|slow_query)_log_file"
    r"|relay_log|(relay_log|log_bin)_(basename|index)|group_replication_local_address"
)
ROLE_VARIABLES = ("read_only", "super_read_only")


async def read_settings(access: Access) -> dict[str, str | None]:
    """Return the variables that a restart may change. Those that SET PERSIST has stored are None."""
    async with connect(access) as connection:
        ((version,),) = await connection.ask("select @@version")
        variables = await (_read_mariadb(connection) if "mariadb" in version.lower() else _read_mysql(connection))
    return {name: value for name, value in variables.items() if not NO_SETTINGS.fullmatch(name)}


async def _read_mariadb(connection: MariadbConnection) -> dict[str, str | None]:
    return {name.lower(): str(value) for name, value in await connection.ask(SET_IN_MARIADB_SQL)}


async def _read_mysql(connection: MariadbConnection) -> dict[str, str | None]:
    variables: dict[str, str | None] = dict(await read_variables(connection, "%"))
    if variables.get("group_replication_group_name"):  # each election changes them
        variables |= dict.fromkeys(ROLE_VARIABLES)
    return variables | dict.fromkeys(await read_persisted(connection))
