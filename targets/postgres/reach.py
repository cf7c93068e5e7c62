"""Finds what else a run's tables and connections would reach in PostgreSQL. Only catalogs that every user may read by default are used.

The main danger is logical replication. It carries rows but not DDL, so a subscriber that gets a row of a table that it lacks stops there
for good, even after the table is dropped. Unlogged tables write no WAL, and so reach no subscriber and no slot.

Source: the manual's chapters Logical Replication (Restrictions), Logical Decoding, and Event Triggers.
"""

from __future__ import annotations

import re

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.postgres.connection import PostgresConnection
from splitbrain.targets.postgres.tables import UNPUBLISHED_HINT, choose_prefix
from splitbrain.targets.sql.client import SCHEMA_PREFIX
from splitbrain.targets.sql.objects import Rows
from splitbrain.targets.sql.reach import Reach

INSUFFICIENT_PRIVILEGE, UNDEFINED_TABLE = "42501", "42P01"  # the second: this version is older than the feature
IN_THIS_DATABASE = "(select oid from pg_database where datname = current_database())"
SCHEMA_PUBLICATIONS_SQL = """select pubname from pg_publication p join pg_publication_namespace s on s.pnpubid = p.oid
where s.pnnspid = to_regnamespace(coalesce(nullif(%s, ''), quote_ident(current_schema()))) order by 1"""
SLOTS_SQL = """select slot_name, plugin, active, database = current_database(), (to_jsonb(s) ->> 'safe_wal_size')::bigint / 1000000
from pg_replication_slots s order by 1"""
AMPLE_WAL_MB = 100  # several times what a run of a minute writes
SELECTIVE_PLUGINS = ("pgoutput", "pglogical_output", "pglogical", "spock_output")  # they send only the tables that were added to a set
TRIGGERS_SQL = """select evtname, prosrc, lanname in ('sql', 'plpgsql'),
exists (select from pg_depend where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e')
from pg_event_trigger e join pg_proc p on p.oid = e.evtfoid join pg_language l on l.oid = p.prolang
where evtenabled in ('O', 'A') and evtevent in ('ddl_command_start', 'ddl_command_end', 'sql_drop')
and (evttags is null or array_to_string(evttags, ',') ~ '(CREATE|DROP) (SCHEMA|TABLE|INDEX|SEQUENCE)(,|$)') order by 1"""
ADDS_TO_SET = re.compile(r"(replication_set|repset)_add_", re.IGNORECASE)  # pglogical and Spock
COMMENT_OR_STRING = re.compile(r"--[^\n]*|/\*.*?\*/|'[^']*'", re.DOTALL)
# A statement that writes, or a call of anything but a catalog function or one of the usual words before a parenthesis.
MAY_WRITE = re.compile(
    r"\b(insert|update|delete|merge|copy|execute|perform|call|alter|create|drop|grant|revoke|truncate)\b"
    r'|\b(?!(?:pg_\w+|in|if|and|or|not|any|exists|format|now|coalesce|current_\w+)\s*\()\w+"?\s*\(',
    re.IGNORECASE,
)
# sync_state is hidden from ordinary users, but a standby can only be synchronous if the setting has its name.
STANDBYS_SQL = """select wanted <> '' and current_setting('synchronous_commit') not in ('off', 'local'),
exists (select from pg_stat_replication where strpos(wanted, '*') > 0 or strpos(lower(wanted), lower(application_name)) > 0),
array(select distinct application_name from pg_stat_replication order by 1) from current_setting('synchronous_standby_names') wanted"""
GRANTEES_SQL = """select distinct case grantee when 0 then 'PUBLIC' else grantee::regrole::text end
from pg_default_acl, aclexplode(defaclacl) where defaclobjtype = 'r' and pg_get_userbyid(defaclrole) = current_user
and grantee <> defaclrole
and defaclnamespace in (0, to_regnamespace(coalesce(nullif(%s, ''), quote_ident(current_schema())))) order by 1"""
# Without privileges, other users' sessions have no backend_type. The slots that are reserved for administrators are never counted as free.
FREE_CONNECTIONS_SQL = """with others as (select * from pg_stat_activity where pid <> pg_backend_pid() and datid is not null
and usesysid is not null and coalesce(backend_type, 'client backend') = 'client backend')
select least(current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
- coalesce(current_setting('reserved_connections', true)::int, 0) - (select count(*) from others),
case when rolconnlimit >= 0 and not rolsuper then rolconnlimit - (select count(*) from others where usesysid = r.oid) end,
case when datconnlimit >= 0 then datconnlimit - (select count(*) from others where datid = d.oid) end), pg_backend_pid()
from pg_roles r, pg_database d where rolname = session_user and datname = current_database()"""


class Inspection:
    """Asks one server, and adds the findings to `reach`."""

    def __init__(self, connection: PostgresConnection, reach: Reach) -> None:
        self._connection, self._reach = connection, reach

    async def count_connections(self) -> None:
        """Note how many more connections the limits of the server, the database and the role allow."""
        for free, pid in await self._ask("how many connections are free", FREE_CONNECTIONS_SQL):
            self._reach.free_connections.append(free)
            if pid != self._connection.announced_pid:
                self._reach.hidden.append("a pooler is in between: only its administrator can see its own limits on connections")

    async def follow_writes(self, unlogged: bool) -> None:
        """Note what the run's tables reach from this primary."""
        prefix = await choose_prefix(self._connection, SCHEMA_PREFIX)
        schema = prefix.rpartition(".")[0]  # "" for the current one
        if not unlogged:
            await self._check_publications(schema)
            await self.check_slots()
        await self._check_standbys()
        await self._check_triggers()
        if grantees := await self._list("who gets privileges on new tables", GRANTEES_SQL, schema):
            self._reach.reaches.append(f"default privileges open the run's tables to {grantees}")
        query = f"select subname from pg_subscription where subdbid = {IN_THIS_DATABASE} order by 1"
        if names := await self._list("whether this database is a subscriber", query):
            self._reach.warnings.append(f"this database is a logical replica ({names}): the run tests neither its publisher nor that link")
        if await self._list("which extensions there are", "select extname from pg_extension where extname = 'citus'"):
            self._reach.reaches.append("Citus may copy the run's schema and tables to its workers, until they are dropped")
            self._reach.warnings.append("the run's tables are not sharded, so transactions across Citus's workers are not tested")

    async def _check_publications(self, schema: str) -> None:
        question = "whether a publication would include the run's tables"
        everywhere = await self._list(question, "select pubname from pg_publication where puballtables order by 1", is_risk=True)
        in_schema = await self._list(question, SCHEMA_PUBLICATIONS_SQL, schema, is_risk=True)
        for names, scope in ((everywhere, "FOR ALL TABLES"), (in_schema, "FOR TABLES IN SCHEMA")):
            if names:
                cause = f"the publication {names} ({scope}) would include the run's tables, and stop every subscriber, which lacks them"
                self._reach.unsafe[cause] = UNPUBLISHED_HINT
                self._reach.protective.add(cause)

    async def check_slots(self, on_standby: bool = False) -> None:
        """Note what the server's slots do with the run's WAL. A standby can decode it too, but its idle slots are often only copies."""
        for name, plugin, is_active, is_here, spare_mb in await self._ask("which replication slots there are", SLOTS_SQL, is_risk=True):
            if is_here and plugin not in SELECTIVE_PLUGINS:
                self._reach.risks.append(
                    f"the slot {name} ({plugin}) passes the run's rows to its consumer, unless that filters tables "
                    "(-o unlogged=true keeps them from it)"
                )
            elif is_active or on_standby:
                continue
            elif spare_mb is not None and spare_mb < AMPLE_WAL_MB:
                self._reach.risks.append(f"the inactive slot {name} is lost after {spare_mb} MB more of WAL (max_slot_wal_keep_size)")
            else:
                self._reach.reaches.append(f"the slot {name} is inactive, so the server keeps the run's WAL until it is read or dropped")

    async def _check_standbys(self) -> None:
        for is_synchronous, has_candidate, names in await self._ask("which standbys there are", STANDBYS_SQL):
            if names:
                waiting = "; commits wait for the synchronous ones" if is_synchronous else ""
                self._reach.reaches.append(f"the run's WAL is sent to standbys or decoded for subscribers ({', '.join(names)}){waiting}")
            if is_synchronous and not has_candidate:
                cause = (
                    "no standby is connected that synchronous_standby_names lists, so the run's commits would hang, and hold their locks"
                )
                self._reach.unsafe[cause] = "start a synchronous standby first"
                self._reach.may_be_starting = True

    async def _check_triggers(self) -> None:
        for name, source, is_sql, in_extension in await self._ask("which event triggers there are", TRIGGERS_SQL, is_risk=True):
            if ADDS_TO_SET.search(source) and "splitbrain" not in source:
                cause = f"the event trigger {name} adds new tables to a replication set, which would stop subscribers that lack them"
                self._reach.unsafe[cause] = "let it skip schemas and tables whose names begin with splitbrain_, or use another database"
                self._reach.protective.add(cause)
            elif MAY_WRITE.search(COMMENT_OR_STRING.sub("", source)) if is_sql else not in_extension:
                self._reach.risks.append(f"the event trigger {name} fires on the run's DDL, and what it writes is not removed")
            else:
                self._reach.reaches.append(f"the event trigger {name} fires on the run's DDL")

    async def _list(self, question: str, statement: str, *values: str, is_risk: bool = False) -> str:
        return ", ".join(name for (name,) in await self._ask(question, statement, *values, is_risk=is_risk))

    async def _ask(self, question: str, statement: str, *values: str, is_risk: bool = False) -> Rows:
        """Return a query's rows. If the server refuses it, note that the question is open, and with `is_risk` that this needs consent."""
        try:
            return await self._connection.ask(statement, *values)
        except Definite as error:
            if not str(error).startswith(UNDEFINED_TABLE):
                grant = "; that needs SELECT on it" if str(error).startswith(INSUFFICIENT_PRIVILEGE) else ""
                self._reach.hidden.append(f"this user cannot see {question} ({error}{grant})")
                self._reach.risks += [f"it is unknown {question}"] if is_risk else []
            return []
