"""Reads from PostgreSQL's catalog how rows are written back, and what stands in the way of that."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from splitbrain.harness.apps.recording.state.sql_server import Refusal
from splitbrain.harness.apps.scenarios.stores.postgres_database import IMAGE

FIRST_USER_OID = 16384
SUMS = f"SELECT count(*), coalesce(sum(('x' || left(md5({IMAGE}), 15))::bit(60)::int8), 0)"
USER_SCHEMA = "nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema' AND nspname NOT LIKE '\\_timescaledb\\_%'"
# A key's operator is that of its index, since the search path has only pg_catalog. Only these triggers and rules fire on a replica.
TABLES = f"""SELECT c.oid, c.oid::regclass::text,
  ARRAY(SELECT quote_ident(attname) || ' ' || format_type(atttypid, atttypmod) FROM pg_attribute
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
  ARRAY(SELECT quote_ident(attname) FROM pg_attribute a
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND {{is_stored}} ORDER BY attnum),
  ARRAY(SELECT format('t.%1$I OPERATOR(%2$s.%3$s) (s.r).%1$I', attname, oprnamespace::regnamespace, oprname)
    FROM pg_index, unnest(indkey::int2[], indclass::oid[]) k(number, class), pg_attribute, pg_opclass o, pg_amop, pg_operator p
    WHERE indrelid = c.oid AND indisprimary AND (attrelid, attnum) = (c.oid, number) AND o.oid = class AND p.oid = amopopr
      AND (amopfamily, amoplefttype, amoprighttype, amopstrategy, amopmethod) = (opcfamily, opcintype, opcintype, 3, 403)),
  ARRAY(SELECT ARRAY['TRIGGER ' || quote_ident(tgname), tgenabled::text] FROM pg_trigger WHERE tgrelid = c.oid AND tgenabled IN ('A', 'R')
    UNION ALL SELECT ARRAY['RULE ' || quote_ident(rulename), ev_enabled::text] FROM pg_rewrite
    WHERE ev_class = c.oid AND ev_enabled IN ('A', 'R'))
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND {USER_SCHEMA}"""
SEQUENCES = f"""SELECT seqrelid::regclass::text, seqincrement, seqcache
FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE {USER_SCHEMA}"""
OBJECTS = f"""WITH spaces AS (SELECT oid FROM pg_namespace WHERE {USER_SCHEMA}),
relations AS (SELECT oid, oid::regclass::text AS name, relkind, relfilenode FROM pg_class WHERE relnamespace IN (TABLE spaces))
SELECT 'the index ' || name, concat(indisunique, indkey) FROM relations JOIN pg_index ON indexrelid = oid
UNION ALL SELECT CASE relkind WHEN 'S' THEN 'the sequence ' WHEN 'v' THEN 'the view ' ELSE 'the table ' END || name, ''
  FROM relations WHERE relkind IN ('S', 'v', 'p', 'f')
UNION ALL SELECT 'the materialized view ' || name, relfilenode::text FROM relations WHERE relkind = 'm'
UNION ALL SELECT format('the constraint %I of %s', conname, name), concat(contype, conkey, confupdtype, confdeltype)
  FROM relations r JOIN pg_constraint ON conrelid = r.oid
UNION ALL SELECT format('the trigger %I of %s', tgname, name), concat(tgenabled, tgtype)
  FROM relations r JOIN pg_trigger ON tgrelid = r.oid WHERE NOT tgisinternal
UNION ALL SELECT 'the function ' || oid::regprocedure, md5(prosrc) FROM pg_proc WHERE pronamespace IN (TABLE spaces)
UNION ALL SELECT 'the type ' || enumtypid::regtype, string_agg(enumlabel, ',' ORDER BY enumsortorder) FROM pg_enum GROUP BY enumtypid
UNION ALL SELECT 'the large object ' || oid, '' FROM pg_largeobject_metadata"""
# Since PostgreSQL 18, NOT NULL can be NOT VALID too, and a NOT ENFORCED check accepts any row.
UNCHECKED = """SELECT conrelid::regclass::text, quote_ident(conname), coalesce(pg_get_expr(conbin, conrelid),
  (SELECT format('num_nulls(%I) = 0', attname) FROM pg_attribute WHERE (attrelid, attnum) = (conrelid, conkey[1])))
FROM pg_constraint c WHERE contype IN ('c', 'n') AND NOT convalidated AND conrelid <> 0
  AND to_jsonb(c) ->> 'conenforced' IS DISTINCT FROM 'false'"""
WITHOUT_IDENTITY = """SELECT oid::regclass::text, CASE relreplident WHEN 'd' THEN 'DEFAULT' ELSE 'NOTHING' END FROM pg_class
WHERE oid = ANY (%s::text[]::regclass[]) AND EXISTS (SELECT FROM pg_publication WHERE pubdelete)
  AND relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL"""
HYPERTABLE = Refusal("has the TimescaleDB hypertable {}, which cannot be restored row by row", "test it with a scenario file instead")
OBSTACLES = {  # a query for a name -> the problem and the hint
    "SELECT extname FROM pg_extension WHERE extname IN ('citus', 'pglogical', 'bdr')": Refusal(
        "uses the extension {}, whose tables cannot be restored row by row", "test it with a scenario file instead"
    ),
    "SELECT extname FROM pg_extension WHERE extname = 'age'": Refusal(
        "uses the extension {}, whose graphs would not work after a restore", "test it with a scenario file instead"
    ),
    "SELECT current_database() FROM pg_largeobject_metadata": Refusal(
        "has large objects in the database {}, which cannot be restored", "test with a database that has none"
    ),
    "SELECT oid::regclass FROM pg_class WHERE relkind = 'r' AND relam NOT IN (0, 2)": Refusal(
        "does not store the table {} as a heap, so it cannot be restored", "test with a database in which it is an ordinary table"
    ),
    "SELECT evtname FROM pg_event_trigger WHERE evtenabled IN ('A', 'R')": Refusal(
        "has the event trigger {}, which a restore could fire", "switch it to the usual mode with ALTER EVENT TRIGGER ... ENABLE"
    ),
    "SELECT contypid::regtype FROM pg_constraint WHERE contypid <> 0 AND NOT convalidated": Refusal(
        "has a NOT VALID constraint on the domain {}, so its rows may not fit back in", "use ALTER DOMAIN ... VALIDATE CONSTRAINT"
    ),
}
CLIENTS = """SELECT host(client_addr), usename::text, backend_type = 'walsender' FROM pg_stat_activity
WHERE client_addr IS NOT NULL AND application_name <> 'splitbrain'"""


class Layout(NamedTuple):
    """How a table is written, all as SQL.

    columns   those that are not generated
    matches   conditions that the key of the row t equals that of s.r
    switches  (a trigger or rule that fires on a replica, "A" if it always fires or else "R")
    """

    name: str
    definition: list[str]
    columns: list[str]
    matches: list[str]
    switches: list[list[str]]


class Contents(NamedTuple):
    """A database's tables by oid, its sequences with their increment and cache size, its other objects, and any hypertable."""

    layouts: dict[int, Layout]
    sequences: dict[str, tuple[int, int]]
    objects: dict[str, str]
    hypertable: str


def read_contents(connection: Any) -> Contents:
    """Return what a database holds. This locks none of its tables."""
    query = TABLES.replace("{is_stored}", "attgenerated = ''" if connection.info.server_version >= 120000 else "true")
    layouts = {oid: Layout(*rest) for oid, *rest in connection.execute(query)}
    sequences = {name: (increment, cache) for name, increment, cache in connection.execute(SEQUENCES)}
    return Contents(layouts, sequences, dict(connection.execute(OBJECTS).fetchall()), _find_hypertable(connection))


def list_data_paths(connection: Any) -> list[str]:
    """Return the folders that hold the server's data."""
    query = "SELECT current_setting('data_directory') UNION SELECT pg_tablespace_location(oid) FROM pg_tablespace"
    return [path for (path,) in connection.execute(query) if path]


def list_undeletable(connection: Any, tables: list[str]) -> dict[str, str]:
    """Return table -> its replica identity, for those of the tables in which a publication may forbid DELETE."""
    return dict(connection.execute(WITHOUT_IDENTITY, [tables]).fetchall())


def _find_hypertable(connection: Any) -> str:
    """Return a hypertable, or "". The image of TimescaleDB installs its extension in every database, also where it is not used."""
    if not connection.execute("SELECT to_regclass('_timescaledb_catalog.hypertable')").fetchone()[0]:
        return ""
    return str(connection.execute("SELECT min(table_name::text) FROM _timescaledb_catalog.hypertable").fetchone()[0] or "")


def find_obstacle(connection: Any) -> Refusal | None:
    """Return what keeps the rows of a database from being written back."""
    if hypertable := _find_hypertable(connection):
        return HYPERTABLE._replace(problem=HYPERTABLE.problem.format(hypertable))
    for query, refusal in OBSTACLES.items():
        for (name,) in connection.execute(f"SELECT name::text FROM ({query} LIMIT 1) found(name)"):
            return refusal._replace(problem=refusal.problem.format(name))
    for table, constraint, condition in connection.execute(UNCHECKED).fetchall():
        if connection.execute(f"SELECT FROM ONLY {table} WHERE NOT ({condition}) LIMIT 1").rowcount:
            problem = f"has rows in {table} that break its NOT VALID constraint {constraint}, so they could not be put back"
            return Refusal(problem, "correct those rows, or drop the constraint")
    return None


def find_outsider(connection: Any, is_inside: Callable[[str], bool]) -> Refusal | None:
    """Return a client, replica, subscriber or publisher that is not known to be part of the project."""
    for address, user, is_replica in connection.execute(CLIENTS).fetchall():
        if not is_inside(address):
            kind = "a replica or subscriber" if is_replica else "a client"
            return Refusal(f"has {kind} outside the project ({user} at {address})", "disconnect it, since a restore would reach its data")
    for (name,) in connection.execute("SELECT slot_name::text FROM pg_replication_slots WHERE NOT active LIMIT 1"):
        problem = f"has the replication slot {name}, whose reader is not connected and may be outside the project"
        return Refusal(problem, f"start its reader in the project, or run SELECT pg_drop_replication_slot('{name}')")
    for (name,) in connection.execute("SELECT quote_ident(subname) FROM pg_subscription WHERE subenabled LIMIT 1"):
        return Refusal(f"receives rows from another server through the subscription {name}", f"run ALTER SUBSCRIPTION {name} DISABLE")
    return None
