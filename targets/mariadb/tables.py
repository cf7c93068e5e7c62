"""Creates a run's tables before the load, and drops them afterwards.

An attached server has an owner, so everything that a run creates carries the run's name: as the name of a separate database or, with -o
database, as the prefix of each table. Concurrent creation is made safe by a named lock on one server and by `if not exists`, since the
members of a Galera cluster share no locks.

Filters such as replicate-do-db, binlog-do-db and replicate-rewrite-db treat rows by their table's database, but DDL by the session's
current one. If the two differed, a replica could get rows without their table, and stop. So each statement that creates or drops a table
follows a USE, and names one table and no database.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.database import find_run_ids
from splitbrain.targets.sql.client import SCHEMA_PREFIX, Connection
from splitbrain.targets.sql.statements import TABLE_NAMES, Statements

CHARSET = "character set utf8mb4 collate utf8mb4_bin"
NAME_COLUMN_TYPE = f"varchar(190) {CHARSET} not null"
TABLES = {
    "things": f"name {NAME_COLUMN_TYPE} primary key, value longtext, items longtext",
    "members": f"name {NAME_COLUMN_TYPE}, element varchar(500) {CHARSET} not null, primary key (name, element)",
    "queued": f"id bigint auto_increment primary key, name {NAME_COLUMN_TYPE}, value longtext not null, key (name, id)",
    "locks": f"name {NAME_COLUMN_TYPE} primary key, token bigint not null, held boolean not null",
    "rows0": f"id bigint primary key, name {NAME_COLUMN_TYPE}, key (name)",
    "rows1": f"id bigint primary key, name {NAME_COLUMN_TYPE}, key (name)",
    "ids": "id bigint auto_increment primary key",
}
LIST_TABLES_SQL = "select table_name from information_schema.tables where table_schema = %s"
LOCK_TIMEOUT_S = 10


def locate(run_name: str, database: str) -> tuple[str, str]:
    """Return the database that holds the run's tables, and their prefix. If the option `database` is "", the run has its own."""
    return (database, f"{run_name}_") if database else (run_name, "")


def quote(identifier: str) -> str:
    """Quote an identifier that the user chose, for a statement without parameters."""
    return "`" + identifier.replace("`", "``") + "`"


def define_tables(varied: Statements | None) -> dict[str, str]:
    """Return what follows the name in CREATE TABLE, for each table of a run with this varied SQL."""
    fixed = {table: f"({columns}) engine=InnoDB {CHARSET}" for table, columns in TABLES.items()}
    return fixed if varied is None else fixed | {table.name: varied.define_table(table) for table in varied.tables}


async def find_tables(
    connection: Connection, run_name: str, database: str = "", names: Iterable[str] = (*TABLES, *TABLE_NAMES)
) -> list[str]:
    """Return the qualified names of those of the run's tables that exist."""
    run_database, prefix = locate(run_name, database)
    existing = {table for (table,) in await connection.ask(LIST_TABLES_SQL, run_database)}
    return [f"{quote(run_database)}.{prefix}{table}" for table in names if prefix + table in existing]


def list_schema(run_name: str, database: str, definitions: Mapping[str, str]) -> list[str]:
    """Return the statements that select the run's database and create these tables in it."""
    run_database, prefix = locate(run_name, database)
    own = [] if database else [f"create database if not exists {run_name} {CHARSET}"]
    return [
        *own,
        f"use {quote(run_database)}",
        *(f"create table if not exists {prefix}{name} {text}" for name, text in definitions.items()),
    ]


def list_drops(run_name: str, database: str, tables: Iterable[str]) -> list[str]:
    """Return the statements that drop the run's database, or else these tables of the current one."""
    return [f"drop table if exists {quote(table)}" for table in tables] if database else [f"drop database if exists {run_name}"]


async def create_tables(
    connection: Connection, run_name: str, database: str = "", locks: bool = False, varied: Statements | None = None
) -> None:
    """Create the missing tables. With `locks`, take a named lock (which older Galera versions lack) so that only one client does."""
    if locks and not (await connection.ask("select get_lock(%s, %s)", run_name, LOCK_TIMEOUT_S))[0][0]:
        raise Definite("not sent: another client is still creating the tables")
    for statement in list_schema(run_name, database, define_tables(varied)):
        await connection.ask(statement)
    if locks:  # after an error the caller closes the connection, which releases it
        await connection.ask("select release_lock(%s)", run_name)


async def drop_tables(connection: Connection, run_name: str, database: str = "") -> int:
    """Drop the run's database, or else all tables with the run's prefix, and return how many were not empty."""
    run_database, prefix = locate(run_name, database)
    names = [table for (table,) in await connection.ask(LIST_TABLES_SQL, run_database) if table.startswith(prefix)]
    if not names and (database or (run_name,) not in await connection.ask("show databases")):
        return 0  # even a DROP that finds nothing goes into the binary log
    await connection.ask(f"use {quote(run_database)}")
    non_empty = [table for table in names if await connection.ask(f"select 1 from {quote(table)} limit 1")]
    for statement in list_drops(run_name, database, names):
        await connection.ask(statement)
    return len(non_empty)


async def find_runs(connection: Connection, database: str = "") -> list[str]:
    """Return the ids of the runs that have tables in this database or, if it is "", a database of their own."""
    rows = await connection.ask(LIST_TABLES_SQL, database) if database else await connection.ask("show databases")
    return find_run_ids((name for (name,) in rows), SCHEMA_PREFIX)


async def checksum_tables(connection: Connection, run_name: str, database: str = "") -> list[int]:
    """Return a checksum for each of the run's tables."""
    tables = await find_tables(connection, run_name, database)
    return [row[1] for row in await connection.ask(f"checksum table {', '.join(tables)}")] if tables else []
