"""The preflight check of a running PostgreSQL: roles, existing data, and the faults that could destroy it.

A run in a user's project must not lose existing data, and must not begin if the system is already broken. A question that needs a privilege
is left open without it.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.retries import format_retry_hint
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, SPLIT_TROUBLE, Survey
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import REQUEST_ERRORS, display_as_subject, display_name, display_names, serving_nodes
from splitbrain.targets.membership import is_address_of, list_absent_members
from splitbrain.targets.postgres import repmgr
from splitbrain.targets.postgres.connection import PostgresConnection
from splitbrain.targets.postgres.managers import inspect_manager
from splitbrain.targets.postgres.reach import Inspection
from splitbrain.targets.postgres.shared_login import share_logins
from splitbrain.targets.postgres.streaming import MAY_BE_CONNECTING, is_primary_or_streaming
from splitbrain.targets.postgres.tables import MAY_CREATE_SCHEMA, MAY_CREATE_TABLES
from splitbrain.targets.postgres.topology import ask, connect
from splitbrain.targets.preflight_errors import REPLY, AccessError, login_hint, no_answer_hint
from splitbrain.targets.sql.client import SCHEMA_PREFIX
from splitbrain.targets.sql.failover import list_failover_damage
from splitbrain.targets.sql.reach import Reach
from splitbrain.targets.sql.tls import explain_tls_error

QUERY_TIMEOUT_S = 3.0
WRITE_SAMPLE_S = 1.5  # statistics lag by a second
STATE_SQL = f"""select pg_is_in_recovery(), current_setting('server_version'), current_setting('fsync') = 'on',
current_setting('full_page_writes') = 'on', current_setting('synchronous_commit') <> 'off',
({MAY_CREATE_SCHEMA} or {MAY_CREATE_TABLES}) and current_setting('default_transaction_read_only') = 'off'"""
SYSTEM_SQL = "select system_identifier from pg_control_system()"
RECEIVES_SQL = f"""select case when bool_or({MAY_BE_CONNECTING}) then null else count(*) > 0 end
from pg_stat_wal_receiver where pid is not null and status is distinct from 'connecting'"""
RETRY_SQL = "select setting::float / 1000 from pg_settings where name = 'wal_retrieve_retry_interval'"
# Without the role pg_read_all_settings, the data directory has no row.
DATA_FOLDERS_SQL = """select setting || array(select pg_tablespace_location(oid) from pg_tablespace order by oid)
from pg_settings where name = 'data_directory'"""
# Both need the role pg_read_all_stats. A logical subscriber has a database, and a program that only archives the log replays nothing.
SOURCE_SQL = "select sender_host from pg_stat_wal_receiver where sender_host is not null"
STANDBYS_SQL = """select host(r.client_addr) from pg_stat_replication r join pg_stat_activity a using (pid)
where a.datid is null and r.client_addr is not null and r.replay_lsn is not null"""
USER_TABLES_SQL = f"""select count(*), coalesce(sum(greatest(c.reltuples, s.n_live_tup, 0)), 0)::bigint
from pg_class c join pg_namespace n on n.oid = c.relnamespace left join pg_stat_user_tables s on s.relid = c.oid
where c.relkind = 'r' and strpos(c.relname, '{SCHEMA_PREFIX}') <> 1
and n.nspname <> 'information_schema' and strpos(n.nspname, 'pg_') <> 1 and strpos(n.nspname, '{SCHEMA_PREFIX}') <> 1"""
OTHER_CLIENTS_SQL = """select count(*) from pg_stat_activity where datid is not null
and coalesce(backend_type, 'client backend') = 'client backend'
and application_name <> 'splitbrain' and application_name !~ '^(Patroni|pgautofailover|pg_autoctl)'"""
CHANGED_ROWS_SQL = "select coalesce(sum(tup_inserted + tup_updated + tup_deleted), 0)::bigint from pg_stat_database"
DATABASES_SQL = "select datname from pg_database where datallowconn and not datistemplate"
UNLOGGED_TABLE_SQL = "select 1 from pg_class where relkind = 'r' and relpersistence = 'u' limit 1"
OTHER_DATABASES_SQL = (
    "select datname from pg_database where not datistemplate and datname not in ('postgres', current_database()) order by 1"
)


class ServerState(NamedTuple):
    """The state and settings of one server.

    follows      it is in recovery, that is, a standby
    syncs        fsync is on
    whole_pages  full_page_writes is on
    waits        synchronous_commit is not off
    may_write    the user may create the run's schema or tables
    system       the system identifier, which a primary shares with its standbys; None if the user may not read it
    receives     it has a WAL receiver that is connected; None if the user may not see that
    retry_s      a standby's wal_retrieve_retry_interval
    """

    follows: bool
    version: str
    syncs: bool
    whole_pages: bool
    waits: bool
    may_write: bool
    system: int | None
    receives: bool | None
    retry_s: float = 0.0


@share_logins()
async def inspect_postgres(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers. Raise UsageError for a refused login or several systems, and SetupError if a node does not answer."""
    nodes = [*serving_nodes(site), *await find_false_witnesses(site, options)]
    answers = await asyncio.gather(*(_inspect_server(node, site, options) for node in nodes))
    states = {node.name: answer for node, answer in zip(nodes, answers, strict=True)}
    primaries = [node for node in nodes if not states[node.name].follows]
    if is_by_url(options) and len({each.system for each in answers} - {None}) > 1:
        raise UsageError(f"{display_names(nodes)} are not one primary and its replicas", "nothing was touched", "test each on its own")
    if len({states[node.name].system or node.name for node in primaries}) > 1:
        message = f"{display_names(primaries)} are independent primaries"
        raise UsageError(message, "nothing was touched", "select one with --service")
    if primaries and not states[primaries[0].name].may_write:
        hint = "export PGPASSWORD=…; add -o user=NAME -o password=env:PGPASSWORD for a user with that privilege, or -o database=NAME"
        hint = "use a user who is not read-only, and may create tables in one schema" if is_by_url(options) else hint
        raise AccessError(f"this user may not create a schema or tables on {display_names(primaries[:1])}", "nothing was touched", hint)
    reach = Reach()
    if len(nodes) > 1 and any(each.system is None for each in answers):
        reach.hidden.append("this user cannot see whether the servers are one system; that needs EXECUTE on pg_control_system()")
    for node in nodes:
        await _find_reach(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), node in primaries, reach)
    existing_data = await _describe_existing_data(primaries[0], site, options) if primaries else ""
    manager = await inspect_manager(site, options)
    reach.hidden.extend(manager.hidden)
    tests_failover = manager.failover_s is not None
    harmful_manager = manager.name
    if manager.rejoins and not (existing_data and await _has_other_writers(primaries[0], site, options)):
        harmful_manager = ""  # a failover is harmless: nobody loses writes, and the old primary rejoins automatically
    destructive = {}
    if existing_data or (tests_failover and harmful_manager):
        destructive = _find_destructive_faults([states[node.name] for node in primaries], harmful_manager)
    if existing_data and not is_by_url(options) and (loss := await _explain_unlogged_loss(primaries[0], site, options)):
        # A standby has no copy of such a table, so a failover empties it too.
        destructive = dict.fromkeys(FAILOVER_CAUSES if manager.name else [Consequence.ENDS_PROCESS], loss) | destructive
    survey = Survey(
        roles={name: "replica" if each.follows else "primary" for name, each in states.items()},
        versions={name: each.version.split()[0] for name, each in states.items()},
        failover_s=manager.failover_s,
        warnings=manager.warnings,
        holds=existing_data,
        endangered_by=destructive,
        trouble=_find_problem(nodes, states, primaries),
        workload="" if all(states[node.name].waits for node in primaries) and not tests_failover else "set",  # writes may be lost
        faults=DEFAULT_FAULTS,
        fails_over=bool(manager.name),
        schedule="abandoned-primary" if tests_failover else "",
        manager=manager.title,
        coordination=Coordination(manager=manager.title, usual_manager="Patroni"),
        retry_s=max(each.retry_s for each in answers),
    )
    if len(primaries) == 1 and survey.retry_s and any(each.follows and each.receives is False for each in answers):
        survey = survey._replace(is_retrying=True, way_out=format_retry_hint(survey.retry_s, "the error in its log"))
    if not is_by_url(options):
        absent = list_absent_members(manager.members, nodes) or await _find_absent_peers(nodes, primaries, site, options)
        survey = survey._replace(absent_members=absent, data_folders=await _read_data_folders(site, options))
    if options.get("unlogged"):  # a crash empties such tables
        survey = survey._replace(faults=tuple(kind for kind in survey.faults if kind != "kill"))
    return reach.add_to(survey)


async def find_false_witnesses(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the servers that look like repmgr's witness but are copies of the others: former primaries that nothing follows."""
    copies = []
    for node in site.nodes:
        if node.instance is None or node.instance.role != repmgr.WITNESS_ROLE:
            continue
        with contextlib.suppress(*REQUEST_ERRORS):  # a copy would accept the same login
            own = await ask(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), SYSTEM_SQL)
            if own == await ask(Access(serving_nodes(site)[0], site, options, scale_limit(QUERY_TIMEOUT_S)), SYSTEM_SQL):
                copies.append(node)
    return copies


async def _find_absent_peers(nodes: Sequence[Node], primaries: Sequence[Node], site: Site, options: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the connected standbys that are not among the nodes; or, if no node is a primary, the servers that they follow."""
    hosts = []
    for node in nodes:
        with contextlib.suppress(*REQUEST_ERRORS):
            rows = await ask(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), STANDBYS_SQL if primaries else SOURCE_SQL)
            hosts += [host for (host,) in rows]
    if not primaries:
        return tuple(sorted({host for host in hosts if not any(is_address_of(host, node) for node in nodes)}))
    return list_absent_members(hosts, [node for node in nodes if node not in primaries])


async def _read_data_folders(site: Site, options: Mapping[str, Any]) -> dict[str, tuple[str, ...]]:
    """Return node -> its data directory and the tablespaces outside it, for the servers that tell this user."""
    folders = {}
    for node in serving_nodes(site):
        with contextlib.suppress(*REQUEST_ERRORS):
            for (paths,) in await ask(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), DATA_FOLDERS_SQL):
                folders[node.name] = tuple(path for path in paths if path.startswith("/"))
    return folders


async def _find_reach(access: Access, is_primary: bool, reach: Reach) -> None:
    """Add what a run would reach from this server."""
    async with connect(access) as connection:
        inspection = Inspection(connection, reach)
        await inspection.count_connections()
        if not is_primary:
            if not access.options.get("unlogged"):
                await inspection.check_slots(on_standby=True)
            return
        await inspection.follow_writes(bool(access.options.get("unlogged")))
        try:
            for statement in ("begin", "rollback"):
                await connection.ask(statement)
        except (Definite, Indefinite) as error:
            if "pooling" not in str(error):
                raise
            cause = f"{display_name(access.node)} allows no transactions: {str(error).partition(' server closed')[0]}"
            reach.unsafe[cause] = "connect to the server itself, or through a pool in transaction or session mode"


async def _read_state(connection: PostgresConnection, has_peers: bool) -> ServerState:
    state = ServerState._make([*(await connection.ask(STATE_SQL))[0], None, False, 0.0])
    if has_peers:
        state = state._replace(system=await _ask_if_allowed(connection, SYSTEM_SQL))
    if not state.follows:
        return state
    receives = await _ask_if_allowed(connection, RECEIVES_SQL)
    return state._replace(receives=receives, retry_s=await _ask_if_allowed(connection, RETRY_SQL) or 0.0)


async def _ask_if_allowed(connection: PostgresConnection, statement: str) -> Any:
    """Return a query's only value, or None if the server refuses it."""
    try:
        return (await connection.ask(statement))[0][0]
    except Definite as error:
        if str(error).startswith("not sent"):
            raise
        return None


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError if the server refuses this login."""
    await _inspect_server(access.node, access.site, access.options)


async def _inspect_server(node: Node, site: Site, options: Mapping[str, Any]) -> ServerState:
    node_name = display_name(node)
    access = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))
    try:
        async with connect(access) as connection:
            state = await _read_state(connection, has_peers=len(serving_nodes(site)) > 1)
        if state.receives is None:
            with contextlib.suppress(Definite):  # this user may not see the receiver at all
                return state._replace(receives=await is_primary_or_streaming(access))
        return state
    except (Definite, Indefinite, OSError) as error:
        if refusal := explain_tls_error(node_name, error, Access(node, site, options, 0).connection_options):
            raise refusal from error
        text = re.sub(r"^.*(FATAL|failed): ", "", str(error).partition("Multiple connection attempts")[0]).strip()
        service_hint = "; if these are separate systems, select one with --service" if len(serving_nodes(site)) > 1 else ""
        if str(error).startswith("42501"):  # insufficient privilege
            hint = "grant the privilege that the server names, or use another user"
            raise AccessError(f"{node_name} refuses a query of the preflight check: {text}", "nothing was touched", hint) from error
        if any(words in text for words in ("too many c", "connection slots", "no more connections")):
            hint = "wait until the application has closed some, or use a role with a connection limit of its own"
            raise AccessError(f"{node_name} has no free connection: {text}", "nothing was touched", hint) from error
        if any(word in text for word in ("password", "authentication", "role ", "pg_hba.conf")):
            message = (
                f"{node_name} requires a password, and none was found"
                if "no password" in text
                else f"{node_name} rejects the login: {text}"
            )
            hint = login_hint(options, f"export PGPASSWORD=…; add -o user=NAME -o password=env:PGPASSWORD{service_hint}")
            raise AccessError(message, "nothing was touched", hint) from error
        if "database" in text and any(words in text for words in ("does not exist", "no such", "permission denied")):
            hint = "name the database in the URL, after the port" if is_by_url(options) else f"add -o database=NAME{service_hint}"
            raise AccessError(f"{node_name}: {text}", "nothing was touched", hint) from error
        if REPLY.match(str(error)):
            message = f"{node_name} answers the preflight check with an error: {text}"
            raise SetupError(message, "nothing was touched", "resolve that error, which is the server's own") from error
        raise SetupError(f"{node_name} does not answer: {text}", "nothing was touched", no_answer_hint(options, node)) from error


async def _describe_existing_data(node: Node, site: Site, options: Mapping[str, Any]) -> str:
    """Describe the tables that do not belong to a run, with their estimated row count, and the other databases."""
    access = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))
    try:
        tables, rows = (await ask(access, USER_TABLES_SQL))[0]
        others = [name for (name,) in await ask(access, OTHER_DATABASES_SQL)]
    except Definite as error:
        if not str(error).startswith("42501"):
            raise
        return "data that this user may not count"
    if not tables and not others and await _has_tables_in_default_database(access):
        others = ["postgres"]
    parts = [f"{tables} table{'s' * (tables > 1)} with about {rows} rows"] if tables else []
    if others:
        parts.append(f"the database{'s' * (len(others) > 1)} {', '.join(others)}")
    return " and ".join(parts)


async def _has_tables_in_default_database(access: Access) -> bool:
    """Return whether the database `postgres`, which is usually empty, has tables or may have them."""
    if is_by_url(access.options) or ("postgres",) not in map(tuple, await ask(access, DATABASES_SQL)):
        return False
    try:
        return bool((await ask(access._replace(options={**access.options, "database": "postgres"}), USER_TABLES_SQL))[0][0])
    except Definite:
        return True


async def _explain_unlogged_loss(node: Node, site: Site, options: Mapping[str, Any]) -> str:
    """Return which database has unlogged tables or may have them, or "" if none does."""
    try:
        for (database,) in await ask(Access(node, site, options, QUERY_TIMEOUT_S), DATABASES_SQL):
            if await ask(Access(node, site, {**options, "database": database}, QUERY_TIMEOUT_S), UNLOGGED_TABLE_SQL):
                return f"the database {database} has unlogged tables, which a crash or a failover empties"
    except Definite:
        return "a database that this user may not read may have unlogged tables, which a crash or a failover empties"
    return ""


async def _has_other_writers(node: Node, site: Site, options: Mapping[str, Any]) -> bool:
    """Return whether rows are changing in any database, or another client is connected and so might write later."""
    if with_defaults(site, SiteDefaults).is_copy:  # their writes need no protection, so they are not worth the wait
        return False
    access = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))
    before = await ask(access, CHANGED_ROWS_SQL)
    await asyncio.sleep(WRITE_SAMPLE_S)
    return before != await ask(access, CHANGED_ROWS_SQL) or (await ask(access, OTHER_CLIENTS_SQL))[0][0] > 0


def _find_destructive_faults(primaries: Sequence[ServerState], failover_manager: str) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do to existing data."""
    damage = list_failover_damage(failover_manager)
    if not all(each.waits for each in primaries):
        damage[Consequence.ENDS_PROCESS] = "synchronous_commit is off: a killed server loses its most recent transactions"
    if not all(each.syncs and each.whole_pages for each in primaries):
        damage[Consequence.DROPS_UNSYNCED] = "fsync or full_page_writes is off: after a power cut the database may be unusable"
    return damage


def _find_problem(nodes: Sequence[Node], states: Mapping[str, ServerState], primaries: Sequence[Node]) -> str:
    """Return why the system is already broken, or "" if it is healthy."""
    if not primaries:
        return "no node is the primary"
    problems = [f"{display_names(primaries)} {SPLIT_TROUBLE}"] if len(primaries) > 1 else []
    if not_replicating := [node for node in nodes if states[node.name].follows and states[node.name].receives is False]:
        problems.append(f"{display_as_subject(not_replicating)} not replicating from the primary")
    return "; ".join(problems)
