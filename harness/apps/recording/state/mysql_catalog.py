"""Reads from MySQL or MariaDB how its tables are defined, and what stands in the way of a restore."""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from typing import Any

from splitbrain.harness.apps.recording.state import mysql_limited
from splitbrain.harness.apps.recording.state.mysql_statements import Layout
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.recording.state.sql_server import Counters, Refusal, Schema
from splitbrain.harness.apps.recording.state.timeline import TableId
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.ledger import Name
from splitbrain.harness.apps.scenarios.stores.mysql import COPIED_ENGINES
from splitbrain.harness.apps.scenarios.stores.mysql_activity import SYSTEM_DATABASES, Stamp, fetch_if_allowed
from splitbrain.harness.apps.scenarios.stores.mysql_table import Column, choose_hash, fetch, quote

ENGINES = ("InnoDB", *COPIED_ENGINES)
COLUMNS = f"""SELECT table_schema, table_name, column_name, data_type, is_nullable = 'YES', IFNULL(generation_expression, '') <> '',
column_type, character_set_name, collation_name FROM information_schema.columns
WHERE table_schema NOT IN {SYSTEM_DATABASES} ORDER BY ordinal_position"""
INDEXES = f"""SELECT table_schema, table_name, index_name, column_name, non_unique FROM information_schema.statistics
WHERE table_schema NOT IN {SYSTEM_DATABASES} ORDER BY seq_in_index"""
OBJECTS = (  # kind, then the columns for the database, the name and what may change, and the view of information_schema
    ("trigger", "trigger_schema", "trigger_name", "action_statement", "triggers"),
    ("view", "table_schema", "table_name", "view_definition", "views"),
    ("routine", "routine_schema", "routine_name", "routine_definition", "routines"),
    ("event", "event_schema", "event_name", "event_definition", "events"),
    ("foreign key", "constraint_schema", "constraint_name", "CONCAT(update_rule, delete_rule)", "referential_constraints"),
)
COUNTERS = f"""SELECT table_schema, table_name, auto_increment FROM information_schema.tables
WHERE table_schema NOT IN {SYSTEM_DATABASES} AND (auto_increment IS NOT NULL OR table_type = 'SEQUENCE')"""
UNUSUAL = f"""SELECT table_schema, table_name,
IF(table_type = 'BASE TABLE', CONCAT('the engine ', IFNULL(engine, '?')), 'system versioning')
FROM information_schema.tables WHERE table_schema NOT IN {SYSTEM_DATABASES}
AND (table_type = 'SYSTEM VERSIONED' OR table_type = 'BASE TABLE' AND IFNULL(engine, '') NOT IN {ENGINES}) LIMIT 1"""
CLIENTS = "SELECT id, user, host, command FROM information_schema.processlist WHERE command <> 'Killed' AND user <> 'unauthenticated user'"
PEERS = "SHOW GLOBAL VARIABLES WHERE variable_name IN ('wsrep_on', 'group_replication_group_name')"


def read_schema(connection: Any, stamps: dict[Name, Stamp]) -> tuple[Schema, dict[Name, Layout]]:
    """Return what the server holds, and how each of the tables in `stamps` is written."""
    hashed = choose_hash(connection)
    engines = {name: stamp.engine for name, stamp in stamps.items() if stamp.engine in ENGINES}
    layouts = {name: Layout(".".join(map(quote, name)), [], [], [], engine, hashed) for name, engine in engines.items()}
    tables = _read_columns(connection, layouts)
    # The rows of a table with another engine are not copied, so only its existence is compared.
    objects = {(database, f"the table {table}"): "" for database, table in stamps.keys() - layouts.keys()}
    objects |= _read_indexes(connection, layouts)
    objects |= _read_objects(connection, hashed)
    rows = fetch(connection, f"SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN {SYSTEM_DATABASES}")
    return Schema(frozenset(name for (name,) in rows), tables, objects), layouts


def _read_columns(connection: Any, layouts: dict[Name, Layout]) -> dict[Name, TableId]:
    """Add the columns that can be written to each layout. Return each table's id, which has the definitions of all its columns."""
    definitions: dict[Name, list[str]] = {}
    for database, table, column, kind, is_nullable, is_generated, full_type, charset, collation in fetch(connection, COLUMNS):
        if layout := layouts.get((database, table)):
            definitions.setdefault((database, table), []).append(f"{column} {full_type} {charset} {is_generated}")
            if not is_generated:
                layout.columns.append(Column(column, kind, bool(is_nullable)))
                layout.charsets.append((charset, collation) if charset else None)
    return {name: TableId(*name, ", ".join(columns)) for name, columns in definitions.items()}


def _read_indexes(connection: Any, layouts: dict[Name, Layout]) -> dict[Name, str]:
    """Add the primary key to each layout, which must have its columns. Return the definition of each index."""
    indexes: dict[Name, str] = {}
    for database, table, index, column, is_plain in fetch(connection, INDEXES):
        name = database, f"the index {index} of {table}"
        indexes[name] = f"{indexes.get(name, is_plain)} {column}"
        if index == "PRIMARY" and (layout := layouts.get((database, table))):
            layout.key.extend(place for place, each in enumerate(layout.columns) if each.name == column)
    return indexes


def _read_objects(connection: Any, hashed: str) -> dict[Name, str]:
    """Return a digest of the definition of each object other than tables and indexes. `hashed` is the SQL of the hash."""
    objects: dict[Name, str] = {}
    for kind, database, name_column, text, view in OBJECTS:
        digest = text if kind == "foreign key" else f"IFNULL({hashed.format(text)}, '')"
        query = f"SELECT {database}, {name_column}, {digest} FROM information_schema.{view} WHERE {database} NOT IN {SYSTEM_DATABASES}"
        objects |= {(row[0], f"the {kind} {row[1]}"): row[2] for row in fetch(connection, query)}
    return objects


def read_counters(connection: Any) -> Counters:
    """Return each table's next AUTO_INCREMENT, and the first value that each sequence has not cached."""
    counters = {}
    for database, table, value in fetch(connection, COUNTERS):
        query = f"SELECT next_not_cached_value FROM {quote(database)}.{quote(table)}"
        counters[database, table] = fetch(connection, query)[0][0] if value is None else value, False
    return counters


def list_data_paths(connection: Any) -> list[str]:
    """Return the folders that hold the server's data."""
    return [path for path in fetch(connection, "SELECT @@datadir, @@innodb_data_home_dir")[0] if path]


def find_obstacle(connection: Any, site: Site) -> Refusal | None:
    """Return a missing privilege, or a table that cannot be restored."""
    if refusal := mysql_limited.find_obstacle(connection, site):
        return refusal
    for database, table, feature in fetch(connection, UNUSUAL):
        return Refusal(f"has the table {database}.{table} with {feature}, which cannot be restored", "test with plain InnoDB tables")
    return None


def find_outsider(connection: Any, site: Site, own_threads: Collection[int]) -> Refusal | None:
    """Return a client, replica or source that is not known to be part of the project."""
    for thread, user, host, command in fetch(connection, CLIENTS):
        if thread not in own_threads and not site.is_inside(address := _remove_port(host or "")):
            kind = "a replica or subscriber" if command.startswith("Binlog Dump") else "a client"
            return Refusal(f"has {kind} outside the project ({user} at {address})", "disconnect it, since a restore would reach its data")
    if "PROCESS" in mysql_limited.list_missing_privileges(connection) and (refusal := mysql_limited.find_hidden_outsider(connection, site)):
        return refusal
    if _has_source(connection):
        return Refusal("is set up to receive rows from another server", "run STOP REPLICA and RESET REPLICA ALL")
    peers = []
    if (settings := dict(map(tuple, fetch(connection, PEERS)))).get("wsrep_on") == "ON":
        peers = fetch(connection, "SHOW GLOBAL STATUS LIKE 'wsrep_incoming_addresses'")[0][1].split(",")
    elif settings.get("group_replication_group_name"):
        peers = [host for (host,) in fetch(connection, "SELECT member_host FROM performance_schema.replication_group_members")]
    for peer in peers:
        if not site.is_inside(_remove_port(peer)):
            return Refusal(f"is in a cluster with {peer or 'a server'}, which may be outside the project", "test with a single server")
    return None


def _has_source(connection: Any) -> bool:
    """Return whether the server replicates from another. A login without privileges learns that only from MariaDB, while it runs."""
    for statement in ("SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS"):
        with contextlib.suppress(queries.import_driver("mariadb").ProgrammingError):  # each version knows some of them
            if fetch_if_allowed(connection, statement):
                return True
            break
    return any(int(count) for _, count in fetch(connection, "SHOW GLOBAL STATUS LIKE 'Slaves_running'"))


def _remove_port(host: str) -> str:
    return (host.rpartition(":")[0] or host).strip("[]")
