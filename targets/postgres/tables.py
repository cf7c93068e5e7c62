"""Creates a run's tables before the load, and drops them afterwards.

An attached database has an owner, so everything that a run creates carries the run's name: as the name of a separate schema or, if the user
may not create one, as the prefix of each table in the current schema. Creation takes an advisory lock, since two clients that create the
same schema at once would conflict.
"""

from __future__ import annotations

from splitbrain.targets.sql.client import Connection

ADVISORY_LOCK_ID = 0x5B11
TABLE_NAMES = ("things", "members", "queued", "locks", "rows0", "rows1")
CREATE_TABLES_SQL = """
create table {0}things (name text primary key, value text, items text);
create table {0}members (name text, element text, primary key (name, element));
create table {0}queued (id bigserial primary key, name text not null, value text not null);
create table {0}locks (name text primary key, token bigint not null, held boolean not null);
create table {0}rows0 (id bigint primary key, name text not null);
create table {0}rows1 (id bigint primary key, name text not null);
create index on {0}rows0 (name);
create index on {0}rows1 (name);
create sequence {0}ids;
"""
MAY_CREATE_SCHEMA = "has_database_privilege(current_database(), 'CREATE')"
MAY_CREATE_TABLES = "coalesce(has_schema_privilege(current_schema(), 'CREATE'), false)"
RELATION_EXISTS_SQL = "select to_regclass(%s) is not null"


async def select_schema(connection: Connection, run_name: str) -> str:
    """Set the search path to the run's schema, if the user may create one. Return the prefix of the run's tables ("" if so)."""
    if await connection.ask(f"select set_config('search_path', %s, false) where {MAY_CREATE_SCHEMA}", run_name):
        return ""
    return f"{run_name}_"


async def create_tables(connection: Connection, run_name: str, prefix: str = "") -> None:
    """Create the tables unless they exist, and also their schema if they have no prefix."""
    qualifier = prefix or f"{run_name}."
    if (await connection.ask(RELATION_EXISTS_SQL, f"{qualifier}ids"))[0][0]:
        return
    # Check again under the lock: another client may have created them meanwhile. The sequence `ids` stands for all of
    # them.
    await connection.ask("select pg_advisory_lock(%s)", ADVISORY_LOCK_ID)
    try:
        if not (await connection.ask(RELATION_EXISTS_SQL, f"{qualifier}ids"))[0][0]:
            await connection.ask(
                ("" if prefix else f"create schema {run_name};") + CREATE_TABLES_SQL.format(qualifier)
            )  # one message is one transaction
    finally:
        await connection.ask("select pg_advisory_unlock(%s)", ADVISORY_LOCK_ID)


async def drop_tables(connection: Connection, run_name: str) -> int:
    """Drop the run's tables, and return how many were not empty."""
    non_empty = 0
    # Try both layouts: a schema of the run's own, and prefixed tables.
    for qualifier in (f"{run_name}.", f"{run_name}_"):
        if (await connection.ask(RELATION_EXISTS_SQL, f"{qualifier}ids"))[0][0]:
            non_empty += len([table for table in TABLE_NAMES if await connection.ask(f"select 1 from {qualifier}{table} limit 1")])
            drop_prefixed_sql = f"drop table {', '.join(qualifier + table for table in TABLE_NAMES)}; drop sequence {qualifier}ids"
            await connection.ask(f"drop schema {run_name} cascade" if qualifier.endswith(".") else drop_prefixed_sql)
    return non_empty
