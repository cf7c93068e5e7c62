"""Finds what else a run's tables and connections would reach in MariaDB or MySQL.

tables.py makes replication filters treat a table's DDL and its rows alike. What remains is a filter such as `%.t%`, which passes tables of
any database but not CREATE DATABASE; a replica that is taken for a primary; and the limits of an account that the application shares.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.mariadb.filters import RUN_DATABASE, matches
from splitbrain.targets.mariadb.tables import TABLES
from splitbrain.targets.mariadb.topology import ER_PARSE_ERROR
from splitbrain.targets.mariadb.variables import is_on, read_session_variables, read_status
from splitbrain.targets.sql.isolation.adapter import TABLE
from splitbrain.targets.sql.reach import Reach
from splitbrain.targets.sql.statements import TABLE_NAMES

OWN_SESSIONS_SQL = "select count(*) from information_schema.processlist where user = substring_index(user(), '@', 1)"
HOURLY_LIMIT = re.compile(r"\b(MAX_(?:QUERIES|UPDATES|CONNECTIONS)_PER_HOUR) ([1-9]\d*)")
AMPLE_PER_HOUR = {"MAX_CONNECTIONS_PER_HOUR": 10_000, "MAX_UPDATES_PER_HOUR": 1_000_000, "MAX_QUERIES_PER_HOUR": 1_000_000}
REPLICA_COMMANDS = ("com_change_master", "com_change_replication_source", "com_start_slave", "com_slave_start", "com_replica_start")
FILTER = re.compile(r"Replicate_(Do|Ignore|Wild|Rewrite)_(DB|Table|Do_Table|Ignore_Table)")
DATABASE_HINT = "name an existing database for the run's tables, in the URL or with -o database=NAME"
UNSEEN_FILTERS = (
    "a replica whose filters could not be read may be connected, and replicate-wild-do-table (such as %.t%) would stop it at the run's "
    "own database (-o database=NAME avoids that)"
)


class Inspection:
    """Asks the server with this name, and adds the findings to `reach`. `database` is "" if the run creates its own."""

    def __init__(self, connection: MariadbConnection, name: str, database: str, reach: Reach) -> None:
        self._connection, self._name, self._database, self._reach = connection, name, database, reach

    async def check_limits(self) -> None:
        """Note how many more connections the server and the account allow, and the account's hourly limits."""
        # In a session, max_user_connections is the account's own limit if it has one.
        limits = await read_session_variables(self._connection, "max_connections", "max_user_connections")
        connected = (await read_status(self._connection, "threads_connected")).get("threads_connected")
        if connected and "max_connections" in limits:
            self._reach.free_connections.append(int(limits["max_connections"]) - int(connected) + 1)
        if (own_limit := int(limits.get("max_user_connections") or 0)) > 0:
            self._reach.free_connections.append(own_limit - (await self._connection.ask(OWN_SESSIONS_SQL))[0][0] + 1)
        try:
            account = await self._connection.ask("show create user current_user()")
        except (Definite, Indefinite):  # older versions have the limits in the grants
            account = await self._connection.ask("show grants")
        for name, limit in HOURLY_LIMIT.findall(" ".join(str(row[0]) for row in account)):
            if int(limit) < AMPLE_PER_HOUR[name]:
                cause = f"this user has {name} {limit}: a run could use that up, lock the application out, and be unable to drop its tables"
                self._reach.unsafe[cause] = "use a user without hourly limits"
            else:
                self._reach.reaches.append(f"the run counts towards this user's {name} of {limit}")

    def check_filters(self, source: Mapping[str, Any]) -> None:
        """Note the filters in a replica's status. Its own replicas, or those of another source, may get less than they show."""
        if filters := [f"{name}={value}" for name, value in source.items() if value and FILTER.fullmatch(name)]:
            self._reach.warnings.append(f"{self._name} filters what it replicates ({'; '.join(filters)}), and may not get the run's tables")

        def passes(table: str) -> bool:
            return matches(source, "Replicate_Wild_Do_Table", f"{RUN_DATABASE}.{table}")

        if not self._database and not passes("") and any(map(passes, (*TABLES, *TABLE_NAMES, TABLE))):
            cause = f"replicate-wild-do-table on {self._name} would pass the run's tables but not its database, which stops that replica"
            self._reach.unsafe[cause] = DATABASE_HINT

    async def count_replicas(self) -> int | None:
        """Return how many replicas are connected to the server; None if this user may not see that."""
        if self._connection.is_mariadb:
            return int((await read_status(self._connection, "slaves_connected")).get("slaves_connected", 0))
        for statement in ("show replicas", "show slave hosts"):  # the first is new in 8.0.22
            try:
                return len(await self._connection.ask(statement))
            except Definite as error:
                if not str(error).startswith(ER_PARSE_ERROR):
                    break
        return None

    async def follow_writes(self) -> None:
        """Note where the run's writes go from this primary."""
        settings = await read_session_variables(self._connection, "log_bin", "binlog_format", "wsrep_on", "wsrep_osu_method")
        if is_on(settings.get("log_bin")):
            self._reach.reaches.append(
                f"the binary log ({settings.get('binlog_format')}) keeps the run's DDL and writes until it expires; replicas and "
                "change-data-capture readers receive them, unless they filter them out"
            )
            if not self._database:
                question = "whether a replica that was not named takes tables from any database (%.t%), and would stop without the run's"
                self._reach.hidden.append(f"{question}; to be safe, {DATABASE_HINT}")
        if not is_on(settings.get("wsrep_on")):
            return
        self._reach.reaches.append("Galera applies the run's writes on every member, and holds up all commits during each CREATE and DROP")
        if settings.get("wsrep_osu_method") == "RSU":
            cause = "with wsrep_OSU_method=RSU the run's tables would exist on one member only, and their rows would make the others fail"
            self._reach.unsafe[cause] = "set wsrep_OSU_method back to TOI first"

    async def check_hidden_role(self) -> None:
        """Look for signs that the server is a replica, for a user who may not read its replica status.

        A write to a replica leaves transactions that its source lacks, which break a later failover. A stopped replica and a promoted one
        both have another server's transactions, but a primary in use also has its own.
        """
        privilege = "REPLICA MONITOR" if self._connection.is_mariadb else "REPLICATION CLIENT"
        self._reach.hidden.append(f"this user cannot see for certain whether {self._name} is a replica; that needs {privilege}")
        settings = await read_session_variables(self._connection, "log_bin", "server_id", "server_uuid", "gtid_mode")
        if self._connection.is_mariadb:  # it records what it applies even if its replication does not use GTIDs
            gtids = await read_session_variables(self._connection, "gtid_slave_pos", "gtid_binlog_state")
            has_foreign, is_recorded = bool(gtids.get("gtid_slave_pos")), True
            has_own = f"-{settings.get('server_id')}-" in gtids.get("gtid_binlog_state", "")
        else:
            origins = set(re.findall(r"[0-9a-f-]{36}", (await self._connection.ask("select @@global.gtid_executed"))[0][0]))
            has_foreign, has_own = bool(origins - {settings.get("server_uuid")}), settings.get("server_uuid") in origins
            is_recorded = settings.get("gtid_mode") == "ON"
        commands = await read_status(self._connection, *REPLICA_COMMANDS)
        if has_foreign and not has_own and is_on(settings.get("log_bin")):
            cause = f"{self._name} seems to be a replica, since all its transactions come from another server"
            self._reach.unsafe[cause] = f"use the primary; if this is the primary, grant this user {privilege}, which shows that"
        elif has_foreign or set(commands.values()) - {"0"} or (not is_recorded and int(settings.get("server_id") or 0) > 1):
            self._reach.risks.append(
                f"{self._name} is or was set up for replication, and if it is a replica, the run leaves transactions that its source lacks"
            )
