"""Lets PostgreSQL take back a row that no longer passes its own check, such as an expired one under `CHECK (until > now())`.

The server has no setting for that, and a check that is dropped and added again is not the same: it is NOT VALID, and may be worded
differently. So SUSPEND hides the checks in the catalog, and RESUME shows them again. Both must be in one transaction. No other session
then sees the change, and it cannot outlive this process.
"""

from __future__ import annotations

from typing import Any

from splitbrain.harness.apps.recording.state.postgres_catalog import FIRST_USER_OID
from splitbrain.harness.apps.scenarios import queries

# The checks whose result for a row can change. A user's function may have been replaced, or wrongly be declared immutable.
CHANGEABLE = f"""pg_catalog.pg_constraint WHERE contype = 'c' AND oid >= {FIRST_USER_OID}
AND (conbin::text ~ 'SQLVALUEFUNCTION|COERCEVIAIO' OR EXISTS (
  SELECT FROM regexp_matches(conbin::text, 'funcid ([0-9]+)', 'g') called(ids) JOIN pg_catalog.pg_proc p ON p.oid = ids[1]::oid
  WHERE provolatile <> 'i' OR p.oid >= {FIRST_USER_OID}))"""
# The server reads a table's checks only if `relchecks` counts any. Of a domain it reads the type 'c', and no domain has the type 'x'.
SUSPEND = f"""UPDATE pg_catalog.pg_class SET relchecks = 0 WHERE oid IN (SELECT conrelid FROM {CHANGEABLE});
UPDATE pg_catalog.pg_constraint SET contype = 'x' WHERE contypid <> 0 AND oid IN (SELECT oid FROM {CHANGEABLE})"""
RESUME = """UPDATE pg_catalog.pg_constraint SET contype = 'c' WHERE contypid <> 0 AND contype = 'x';
UPDATE pg_catalog.pg_class SET relchecks = checks
FROM (SELECT conrelid, count(*) AS checks FROM pg_catalog.pg_constraint WHERE contype = 'c' GROUP BY 1) counted
WHERE oid = conrelid AND relchecks = 0"""
IS_TABLE = "relkind = 'r' AND relpersistence <> 't'"
TABLE_CHECKS = f"""SELECT conrelid::regclass::text, pg_get_expr(conbin, conrelid) FROM {CHANGEABLE}
AND convalidated AND conrelid IN (SELECT oid FROM pg_class WHERE {IS_TABLE})"""
# A domain may be inside an array, a composite type or another domain.
DOMAIN_TABLES = f"""WITH RECURSIVE types(id) AS (SELECT contypid FROM {CHANGEABLE} AND contypid <> 0
  UNION SELECT coalesce(reltype, objid) FROM types JOIN pg_depend ON (refclassid, refobjid) = ('pg_type'::regclass, id)
    LEFT JOIN pg_class c ON (c.tableoid, c.oid) = (classid, objid))
SELECT oid::regclass::text FROM pg_class WHERE reltype IN (TABLE types) AND {IS_TABLE}"""


def list_failing_tables(connection: Any) -> list[str]:
    """Return the tables with a row that does not pass a check of the table or of a domain now."""
    conditions = connection.execute(TABLE_CHECKS).fetchall()
    for (table,) in connection.execute(DOMAIN_TABLES).fetchall():
        conditions.append((table, f"num_nulls(ROW({table}.*)::text::{table}) = 0"))  # the cast fails
    return sorted({table for table, condition in conditions if _has_failing_row(connection, table, condition)})


def _has_failing_row(connection: Any, table: str, condition: str) -> bool:
    psycopg = queries.import_driver("postgres")
    connection.execute("BEGIN READ ONLY; SET LOCAL search_path TO DEFAULT")  # this runs the user's functions, before any consent
    try:
        return bool(connection.execute(f"SELECT FROM ONLY {table} WHERE NOT ({condition}) LIMIT 1").rowcount)
    except psycopg.OperationalError:
        raise
    except psycopg.DatabaseError:
        return True
    finally:
        connection.rollback()
