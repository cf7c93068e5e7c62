"""Lists the objects of a PostgreSQL database from its catalog, to show whether a load has brought all of them back.

Two dumps cannot show that, since both lack what pg_dump omits: the members of extensions, what is attached to them, and the contents of
the system's schemas. Those *omitted* objects are compared by their whole definition. Any other is compared only by its outline, such as
its columns and privileges, because a server may word an expression differently after a load.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.apps.recording.state.postgres_catalog import FIRST_USER_OID, SUMS
from splitbrain.harness.apps.recording.state.sql_dump import SERVER_VERSION, Inventory


class Entry(NamedTuple):
    """One object.

    extension   the one to which it or its table belongs, or ""
    is_at_risk  it is omitted, and there is a sign that CREATE EXTENSION would not bring it back
    """

    digest: str
    extension: str = ""
    is_at_risk: bool = False


class Source(NamedTuple):
    """How a catalog is read, as SQL about its row o. `parent` is the catalog and the oid of the object with which it is dumped."""

    outline: str = "''"
    definition: str = "''"
    parent: str = "o.tableoid, o.oid"
    condition: str = f"o.oid >= {FIRST_USER_OID}"


def _select_access(owner: str, acl: str, kind: str) -> str:
    """Return SQL for an owner and the privileges. All superusers count as one, since any of them may install an extension."""
    role = "(SELECT CASE WHEN rolsuper THEN 'a superuser' ELSE quote_ident(rolname) END FROM pg_roles WHERE oid = {})"
    grant = f"ROW({role.format('grantee')}, privilege_type, is_grantable)::text"
    grants = f"aclexplode(nullif(coalesce({acl}, acldefault(({kind})::\"char\", {owner})), '{{}}'))"
    return f"{role.format(owner)}, ARRAY(SELECT DISTINCT {grant} FROM {grants} ORDER BY 1)"


def _select_columns(facts: str) -> str:
    return f"""ARRAY(SELECT ROW({facts})::text FROM pg_attribute a LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
      WHERE attrelid = o.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum)"""


IS_USERS = Source().condition
TABLE = "'pg_class'::regclass::oid, "
IS_IMPLIED = "EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (o.tableoid, o.oid, 'i'))"  # its name may change
RELATION_ACCESS = _select_access("relowner", "relacl", "CASE relkind WHEN 'S' THEN 's' ELSE 'r' END")
COLUMN_OUTLINE = f"attname, format_type(atttypid, atttypmod), attnotnull, {_select_access('relowner', 'attacl', repr('c'))}"
COLUMN_DEFINITION = """pg_get_expr(adbin, adrelid), attidentity, attstorage, attstattarget, attoptions, to_jsonb(a) -> 'attcompression',
  (SELECT collname FROM pg_collation WHERE oid = attcollation), col_description(attrelid, attnum)"""
RELATIONS = Source(
    outline=f"relrowsecurity, relforcerowsecurity, {RELATION_ACCESS}, {_select_columns(COLUMN_OUTLINE)}",
    definition=f"""relpersistence, reloptions, relreplident, pg_get_viewdef(o.oid), {_select_columns(COLUMN_DEFINITION)},
      (SELECT spcname FROM pg_tablespace WHERE oid = reltablespace),
      ARRAY(SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = o.oid ORDER BY inhseqno),
      (SELECT to_jsonb(s) - 'seqrelid' FROM pg_sequence s WHERE seqrelid = o.oid)""",
    condition=f"{IS_USERS} AND relkind NOT IN ('i', 'I', 't')",
)
INDEXES = Source(
    definition="pg_get_indexdef(o.oid), (SELECT ROW(indisclustered, indisreplident) FROM pg_index WHERE indexrelid = o.oid)",
    parent=TABLE + "(SELECT indrelid FROM pg_index WHERE indexrelid = o.oid)",
    # An index that is not ready is the remainder of a failed CREATE INDEX CONCURRENTLY, and has no effect.
    condition=f"{IS_USERS} AND o.oid IN (SELECT indexrelid FROM pg_index WHERE indisvalid OR indisready AND indisunique)",
)
CONSTRAINTS = Source(
    outline="contype, condeferrable, condeferred",
    definition="pg_get_constraintdef(o.oid)",
    parent="CASE conrelid WHEN 0 THEN 'pg_type' ELSE 'pg_class' END::regclass::oid, greatest(conrelid, contypid)",
    condition=f"{IS_USERS} AND contype <> 'n' AND conparentid = 0",  # the server chooses the names of the others
)
FUNCTIONS = Source(
    outline=_select_access("proowner", "proacl", "'f'"),
    definition="CASE WHEN prokind <> 'a' THEN pg_get_functiondef(o.oid) END",
    condition=f"{IS_USERS} AND NOT {IS_IMPLIED}",
)
TYPES = Source(
    outline="typtype, typnotnull, ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = o.oid ORDER BY enumsortorder)",
    definition="pg_get_expr(typdefaultbin, 0), " + _select_access("typowner", "typacl", "'T'"),
    condition=f"{IS_USERS} AND NOT {IS_IMPLIED}",
)
POLICIES = Source(
    outline="polcmd, polpermissive, ARRAY(SELECT unnest(polroles)::regrole::text ORDER BY 1)",
    definition="pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid)",
    parent=TABLE + "polrelid",
)
SEARCH_MAPPINGS = "ARRAY(SELECT ROW(maptokentype, mapseqno, mapdict::regdictionary)::text FROM pg_ts_config_map WHERE {} ORDER BY 1)"
COMPARED_BY_NAME = (
    *("pg_am", "pg_amop", "pg_amproc", "pg_collation", "pg_conversion", "pg_default_acl", "pg_opclass", "pg_operator", "pg_opfamily"),
    *("pg_publication", "pg_publication_rel", "pg_transform", "pg_ts_parser", "pg_ts_template"),
)
SOURCES = (
    ("pg_class", RELATIONS),
    ("pg_class", INDEXES),
    ("pg_constraint", CONSTRAINTS),
    ("pg_proc", FUNCTIONS),
    ("pg_type", TYPES),
    ("pg_policy", POLICIES),
    ("pg_trigger", Source("tgenabled", "pg_get_triggerdef(o.oid)", TABLE + "tgrelid", "NOT tgisinternal")),
    ("pg_rewrite", Source("ev_enabled", "pg_get_ruledef(o.oid)", TABLE + "ev_class", f"{IS_USERS} AND rulename <> '_RETURN'")),
    ("pg_statistic_ext", Source(parent=TABLE + "stxrelid")),
    ("pg_namespace", Source(definition=_select_access("nspowner", "nspacl", "'n'"), condition="nspname !~ '^pg_|^public$'")),
    ("pg_cast", Source("castcontext, castfunc::regprocedure")),
    ("pg_event_trigger", Source("evtenabled")),
    ("pg_foreign_data_wrapper", Source(definition="fdwoptions")),
    ("pg_foreign_server", Source(definition="srvoptions")),
    ("pg_user_mapping", Source(definition="umoptions", parent="'pg_foreign_server'::regclass::oid, umserver")),
    ("pg_ts_config", Source(definition=SEARCH_MAPPINGS.format("mapcfg = o.oid"))),
    ("pg_ts_dict", Source(definition="dictinitoption")),
    *((catalog, Source()) for catalog in COMPARED_BY_NAME),
)
# What an extension's scripts create is written by the transaction that installs the extension, or that updates it.
# `m` is the membership of the object or its parent, and `installed` is the dependency of the extension on its schema.
ENTRIES = """SELECT concat('the ', own.type, ' ', own.identity),
  md5(ROW(extname, {outline}, CASE WHEN extname IS NOT NULL OR is_system THEN ROW({definition}, description) END)::text),
  coalesce(extname::text, ''),
  CASE WHEN extname IS NULL THEN is_system
    ELSE CASE parent.id WHEN o.oid THEN m.xmin ELSE o.xmin END::text NOT IN (e.xmin::text, installed.xmin::text) END IS TRUE
FROM {catalog} o CROSS JOIN LATERAL (SELECT {parent}) parent(class, id)
  CROSS JOIN pg_identify_object(o.tableoid, o.oid, 0) own CROSS JOIN pg_identify_object(parent.class, parent.id, 0) home
  CROSS JOIN LATERAL (SELECT home.schema IN ('pg_catalog', 'information_schema')) place(is_system)
  LEFT JOIN pg_description d ON (d.classoid, d.objoid, d.objsubid) = (o.tableoid, o.oid, 0)
  LEFT JOIN pg_depend m ON (m.classid, m.objid, m.deptype) = (parent.class, parent.id, 'e')
  LEFT JOIN pg_extension e ON e.oid = m.refobjid
  LEFT JOIN pg_depend installed ON (installed.classid, installed.objid, installed.refobjid) = (e.tableoid, e.oid, extnamespace)
WHERE {condition} AND coalesce(home.schema, '') !~ '^pg_(temp|toast)' AND extname IS DISTINCT FROM 'plpgsql'"""
BUILT_IN = {  # what people change in the objects of the system
    "the built-in casts": f"ARRAY(SELECT castcontext FROM pg_cast o WHERE NOT {IS_USERS} ORDER BY oid)",
    "the built-in functions": f"ARRAY(SELECT ROW(provolatile, proleakproof, prosecdef) FROM pg_proc o WHERE NOT {IS_USERS} ORDER BY oid)",
    "the built-in text search configurations": SEARCH_MAPPINGS.format(f"mapcfg < {FIRST_USER_OID}"),
    "the privileges in information_schema": f"""ARRAY(SELECT ROW({RELATION_ACCESS}) FROM pg_class o
      WHERE relnamespace = to_regnamespace('information_schema') AND NOT {IS_USERS} ORDER BY relname)""",
}
SUBSCRIBED_TABLES = "SELECT srrelid::regclass::text FROM pg_subscription_rel"
UNDUMPED_ROWS = """SELECT c.oid::regclass::text, extname::text, coalesce(c.oid = ANY (extconfig), false)
FROM pg_class c JOIN pg_depend ON (classid, objid, deptype) = (c.tableoid, c.oid, 'e') JOIN pg_extension e ON e.oid = refobjid
WHERE relkind = 'r' AND extname <> 'timescaledb' ORDER BY 1"""
UNAVAILABLE_VERSIONS = """SELECT format('version %s of the extension %I', extversion, extname) FROM pg_extension
WHERE (extname, extversion) NOT IN (SELECT name, version FROM pg_available_extension_versions)"""


def read_entries(connection: Any, with_rows: bool = False) -> dict[str, Entry]:
    """Return a database's objects, by phrases such as "the index public.a". `with_rows` adds the rows of the extensions' tables."""
    entries = {SERVER_VERSION: Entry(str(connection.info.server_version // 10000))}
    for catalog, source in SOURCES:
        if not connection.execute(f"SELECT FROM {catalog} o WHERE {source.condition} LIMIT 1").rowcount:
            continue  # most have nothing, and ENTRIES is slow to plan
        for phrase, *facts in connection.execute(ENTRIES.format(catalog=catalog, **source._asdict())):
            entries[phrase] = Entry(*facts)
    for phrase, expression in BUILT_IN.items():
        for (digest,) in connection.execute(f"SELECT md5({expression}::text)"):
            entries[phrase] = Entry(digest)
    for (table,) in connection.execute(SUBSCRIBED_TABLES):
        entries[f"the progress of the subscription to {table}"] = Entry("", is_at_risk=True)
    if with_rows:
        for table, extension, _ in connection.execute(UNDUMPED_ROWS).fetchall():
            sums = connection.execute(f"{SUMS} FROM ONLY {table} t").fetchone()
            entries[f"the rows of {table}"] = Entry(" ".join(map(str, sums)), extension)
    return entries


def list_at_risk(connection: Any) -> list[str]:
    """Return what a dump of a database probably lacks. Only a load can tell for certain."""
    phrases = [phrase for (phrase,) in connection.execute(UNAVAILABLE_VERSIONS)]
    at_risk = {}
    for table, extension, has_dumped_rows in connection.execute(UNDUMPED_ROWS).fetchall():
        if not has_dumped_rows:
            at_risk[f"the table {table}"] = extension
    at_risk |= {phrase: entry.extension for phrase, entry in read_entries(connection).items() if entry.is_at_risk}
    return phrases + [f"{phrase} (extension {extension})" if extension else phrase for phrase, extension in at_risk.items()]


def build_inventory(entries: Mapping[str, Entry]) -> Inventory:
    """Return what is stored and compared of each entry."""
    return {phrase: entry.digest for phrase, entry in entries.items()}


def list_destroyed(wanted: Inventory, old: Inventory, loaded: Inventory) -> list[str]:
    """Return the objects that would be further from their `wanted` state if the `loaded` database replaced the `old` one."""
    destroyed = []
    for phrase in wanted | loaded:
        if loaded.get(phrase) == wanted.get(phrase):
            continue
        is_intact_in_old = old.get(phrase) == wanted.get(phrase)
        is_only_in_old = phrase in old and phrase not in loaded
        if is_intact_in_old or is_only_in_old:
            destroyed.append(phrase)
    return destroyed


def list_renamed(wanted: Inventory, old: Mapping[str, Entry], loaded: Inventory) -> list[str]:
    """Return the `wanted` objects that both databases lack, if the `old` one may have them under another name or in another schema."""
    if not any(entry.is_at_risk and phrase not in wanted for phrase, entry in old.items()):
        return []
    return [phrase for phrase in wanted if phrase not in old and phrase not in loaded]


def list_omitted(old: Mapping[str, Entry], loaded: Inventory, unchanged_extensions: set[str]) -> list[str]:
    """Return the omitted objects of the `old` database that the `loaded` one lacks.

    This is for a copy without an inventory. Any of them may be older than the run, unless the run has installed or updated its extension.
    """
    omitted = []
    for phrase, entry in old.items():
        may_be_older = entry.is_at_risk or entry.extension in unchanged_extensions or phrase in BUILT_IN
        if may_be_older and loaded.get(phrase) != entry.digest:
            omitted.append(phrase)
    return omitted
