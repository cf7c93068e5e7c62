"""The preflight check of a running MariaDB or MySQL: roles, existing data, and the faults that could destroy it.

A run in a user's project must not lose existing data, and must not begin if the system is already broken. Only variables, SHOW statements
and information_schema are read.
"""

from __future__ import annotations

import asyncio
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.retries import format_retry_hint
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError, is_denied
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import display_as_subject, display_name, display_names, serving_nodes
from splitbrain.targets.mariadb import layout
from splitbrain.targets.mariadb.client import configure_session
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.mariadb.detect import BOOTSTRAP_ROLE, OPERATOR_MARKS
from splitbrain.targets.mariadb.filters import Filters, is_logged, list_deprived, read_filters
from splitbrain.targets.mariadb.group import Member, read_member
from splitbrain.targets.mariadb.reach import UNSEEN_FILTERS, Inspection
from splitbrain.targets.mariadb.topology import connect, is_applying, is_running, read_galera_status, read_replica_status
from splitbrain.targets.mariadb.variables import is_on, normalize, read_session_variables, read_variables
from splitbrain.targets.preflight_errors import REPLY, AccessError, login_hint, no_answer_hint
from splitbrain.targets.sql.client import SCHEMA_PREFIX
from splitbrain.targets.sql.failover import list_failover_damage
from splitbrain.targets.sql.reach import Reach
from splitbrain.targets.sql.tls import explain_tls_error

QUERY_TIMEOUT_S, FACTS_TIMEOUT_S = 3.0, 10.0
SYSTEM_DATABASES = ("mysql", "sys", "information_schema", "performance_schema")
STATE_SQL = """select @@version, @@global.read_only, @@global.innodb_flush_log_at_trx_commit, @@global.log_bin, @@global.sync_binlog,
@@global.innodb_doublewrite"""
USER_TABLES_SQL = f"""from information_schema.tables where table_type = 'BASE TABLE'
and table_schema not in {SYSTEM_DATABASES}
and '{SCHEMA_PREFIX}' not in (left(table_schema, {len(SCHEMA_PREFIX)}), left(table_name, {len(SCHEMA_PREFIX)}))"""
FRAGILE_ENGINES_SQL = f"""select distinct engine {USER_TABLES_SQL} and (engine in ('MEMORY', 'MyISAM', 'CSV', 'ARCHIVE')
or engine = 'Aria' and (row_format <> 'Page' or locate('transactional=0', create_options)))"""
PRIVILEGES = ("CREATE", "DROP", "SELECT", "INSERT", "UPDATE", "DELETE")
READ_ONLY_NAMES = ("transaction_read_only", "tx_read_only")
GRANT_PATTERN = re.compile(r"(?:GRANT|REVOKE) (.*?) ON [`\"']?(.*?)[`\"']?\.\* (?:TO|FROM) (\S*)")
SUSPECT_TIMEOUT_PATTERN = re.compile(r"evs\.suspect_timeout = PT([\d.]+)S")


class ServerState(NamedTuple):
    """The state and settings of one server.

    flush               innodb_flush_log_at_trx_commit
    logs                the binary log is on
    syncs_log           the binary log is synced at each commit
    whole_pages         the doublewrite buffer can repair torn pages
    member              its Galera status variables; {} outside Galera
    source              its replica status; {} if it is not a replica, None if the user may not read it
    may_write           the user may create the run's tables
    suspect_s           the seconds after which Galera suspects a silent member
    group               its view of a MySQL replication group, if it is in one
    snapshot_isolation  innodb_snapshot_isolation is on
    lacks               those of PRIVILEGES that the user does not have on the run's tables
    usable              the existing databases in which the user may create tables
    applies             although `source` is None, it is seen to be a replica
    logs_statements     binlog_format is STATEMENT, and the binary log is on
    filters             what it logs and replicates
    """

    version: str
    read_only: bool
    flush: int
    logs: bool
    syncs_log: bool
    whole_pages: bool
    member: Mapping[str, str]
    source: Mapping[str, Any] | None
    may_write: bool
    suspect_s: float
    group: Member | None = None
    snapshot_isolation: bool = False
    usable: tuple[str, ...] = ()
    lacks: tuple[str, ...] = ()
    applies: bool = False
    logs_statements: bool = False
    filters: Filters = MappingProxyType({})

    @property
    def follows(self) -> bool:
        """True for a replica, a secondary, or a member that has lost its group."""
        return bool(self.read_only or (self.group.problem if self.group else self.source or self.applies))

    @property
    def cluster_id(self) -> str:
        """The id that all members of its cluster share; "" if it is in none."""
        return self.group.group if self.group else self.member.get("wsrep_cluster_state_uuid", "")

    @property
    def role(self) -> str:
        """Its role, as `splitbrain look` shows it."""
        if self.member or (self.group and not self.group.single_primary):
            return "member"
        return "primary" if not self.follows else "secondary" if self.group else "replica"


async def inspect_mariadb(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers. Raise UsageError for a refused login or several systems, and SetupError if a node does not answer."""
    nodes = serving_nodes(site)
    server_states = await asyncio.gather(*(_inspect_server(node, site, options) for node in nodes))
    states = {node.name: answer for node, answer in zip(nodes, server_states, strict=True)}
    primaries = [node for node in nodes if not states[node.name].follows]
    # Several writable servers are one system only if they share a cluster id.
    if len({states[node.name].cluster_id or node.name for node in primaries}) > 1:
        message = f"{display_names(primaries)} are independent primaries"
        raise UsageError(message, "nothing was touched", "select one with --service")
    if primaries:
        _check_privileges(primaries[0], states[primaries[0].name], options)
    in_galera, members = any(each.member for each in server_states), [each.group for each in server_states if each.group]
    is_group = in_galera or bool(members)
    existing_data = await _describe_existing_data(primaries[0], site, options) if primaries else ""
    candidate_faults = ("partition", "pause") if is_group else DEFAULT_FAULTS  # a fully stopped group may not come back
    destructive = (
        _find_destructive_faults(
            [states[node.name] for node in primaries], is_group, [node for node in site.nodes if _is_bootstrap_node(node)]
        )
        if existing_data
        else {}
    )
    roles = [node.instance.role for node in nodes if node.instance is not None]
    manager = next((role for role in roles if role in OPERATOR_MARKS.values()), "")
    if existing_data and not is_group and any(states[node.name].logs for node in primaries):
        destructive = list_failover_damage(manager) | destructive
    if existing_data and (loss := await _explain_fragile_tables(primaries[0], site, options)):
        destructive[Consequence.ENDS_PROCESS] = loss
    reach = Reach()
    replica_counts = [
        await _find_reach(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), states[node.name], reach) for node in nodes
    ]
    if None in replica_counts or sum(filter(None, replica_counts)) > sum(bool(each.source) for each in server_states):
        reach.risks.append(UNSEEN_FILTERS)
    expel_s = [member.expel_s for member in members] + [each.suspect_s + 1 for each in server_states if each.member]
    survey = Survey(
        roles={name: each.role for name, each in states.items()},
        versions={name: re.split("[-+]", each.version)[0] for name, each in states.items()},
        failover_s=max(expel_s, default=None),
        holds=existing_data,
        endangered_by=destructive,
        trouble=_find_problem(nodes, states, primaries, in_galera)
        or ("" if is_by_url(options) else _describe_missing_members(states.values(), len(site.nodes))),
        # such a server loses acknowledged writes when it is killed
        workload="set" if any(states[node.name].flush == 0 for node in primaries) else "",
        faults=candidate_faults,
        unsuitable=dict.fromkeys(("kill", "power"), "a group whose members have all stopped may need an operator") if is_group else {},
        way_out="" if primaries or is_group else _explain_followers(nodes, states),
        manager=manager,
        fails_over=is_group or bool(manager),
    )
    survey = _note_retries(survey, server_states)
    survey = _note_deprived_replicas(survey, nodes, states, options.get("database", ""))
    if not is_by_url(options):
        accesses = [Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)) for node in nodes]
        absent = await layout.find_absent_members(accesses, primaries, is_group)
        folders = await layout.read_data_folders(accesses)
        datadirs = {node: {f"{own[0]}/": ""} for node, own in folders.items()}  # logs with different names may share a folder
        survey = survey._replace(absent_members=absent, data_folders=folders, data_paths=datadirs)
    return reach.add_to(survey)


async def _find_reach(access: Access, server: ServerState, reach: Reach) -> int | None:
    """Add what a run would reach from this server. Return how many replicas it passes the run's own database to; None if that is hidden."""
    async with connect(access) as connection:
        inspection = Inspection(connection, display_name(access.node), access.options.get("database", ""), reach)
        await inspection.check_limits()
        if server.follows:
            inspection.check_filters(server.source or {})
        else:
            await inspection.follow_writes()
            if server.source is None and not server.cluster_id:
                await inspection.check_hidden_role()
        return await inspection.count_replicas() if server.logs and not access.options.get("database") else 0


async def read_facts(site: Site, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the facts about the servers that promises depend on. Raise the same errors as `inspect_mariadb`."""
    nodes = serving_nodes(site)
    server_states = await asyncio.gather(*(_inspect_server(node, site, options, FACTS_TIMEOUT_S) for node in nodes))
    for node, each in zip(nodes, server_states, strict=True):
        if not each.follows:
            _check_privileges(node, each, options)
    facts: dict[str, Any] = {"product": "mariadb" if "MariaDB" in server_states[0].version else "mysql", "cluster": "none"}
    if not options["innodb_snapshot_isolation"]:
        facts["innodb_snapshot_isolation"] = "on" if all(each.snapshot_isolation for each in server_states) else "off"
    if options["isolation"] == "read-committed" and any(each.logs_statements for each in server_states if not each.follows):
        hint = "add -o isolation=repeatable-read, or set binlog_format to ROW or MIXED"
        raise UsageError("with binlog_format=STATEMENT, InnoDB refuses every write at READ COMMITTED", "nothing was written", hint)
    if any(each.member for each in server_states):
        facts["cluster"] = "galera"
    elif member := next((each.group for each in server_states if each.group), None):
        facts["cluster"] = "single-primary" if member.single_primary else "multi-primary"
        if not member.can_wait:
            facts["group_replication_consistency"] = "eventual"
    return facts


async def choose_database(site: Site, options: Mapping[str, Any]) -> str:
    """Return the existing database whose writes reach most servers, or "" if those to a run's own database reach as many."""
    nodes = serving_nodes(site)
    server_states = await asyncio.gather(*(_inspect_server(node, site, options, FACTS_TIMEOUT_S) for node in nodes))
    states = {node.name: server for node, server in zip(nodes, server_states, strict=True)}

    def count_gaps(database: str) -> int:
        silent_members = [server for server in server_states if server.member and not is_logged(server.filters, database)]
        return len(_list_deprived(states, database)) + len(silent_members)

    usable = {database for server in server_states if not server.follows for database in server.usable}
    return min(["", *sorted(usable)], key=count_gaps)


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError if the server refuses this login, or if the user cannot create the run's tables there."""
    server = await _inspect_server(access.node, access.site, access.options)
    if not server.follows and not server.read_only:
        _check_privileges(access.node, server, access.options)


def _check_privileges(node: Node, server: ServerState, options: Mapping[str, Any]) -> None:
    """Raise AccessError if the user cannot create the run's tables."""
    database, node_name = options.get("database"), display_name(node)
    if server.may_write and server.lacks:
        message = f"this user lacks {', '.join(server.lacks)} on {node_name}, which a run needs to use and remove its tables"
        raise AccessError(message, "nothing was touched", f"grant {', '.join(PRIVILEGES)} on one database")
    if server.may_write:
        return
    if is_by_url(options) and not server.usable:
        hint = f"use a user who is not read-only: one with {', '.join(PRIVILEGES)} on one database"
    elif server.usable:
        hint = f"add -o {shlex.quote(f'database={server.usable[0]}')}: the run creates its tables there, and drops them at the end"
    else:
        hint = "export MYSQL_PWD=…; add -o user=root -o password=env:MYSQL_PWD, or another user who may create a database"
        hint += "; omit -o database" if database else ""
    message = (
        f"has no database {database!r} in which this user may create tables"
        if database
        else "does not allow this user to create a database"
    )
    raise AccessError(f"{node_name} {message}", "nothing was touched", hint)


async def _inspect_server(node: Node, site: Site, options: Mapping[str, Any], timeout_s: float = QUERY_TIMEOUT_S) -> ServerState:
    node_name = display_name(node)
    access = Access(node, site, options, scale_limit(timeout_s))
    try:
        async with connect(access) as connection:
            await configure_session(connection, access)
            return await _read_state(connection, options.get("database", ""))
    except (Definite, Indefinite, OSError) as error:
        if refusal := explain_tls_error(node_name, error, access.connection_options) or _explain_refusal(node_name, error, options):
            refusal.way_out += "; if these are separate systems, select one with --service" if len(serving_nodes(site)) > 1 else ""
            raise refusal from error
        text = str(error).removeprefix("not sent: ")
        if REPLY.match(str(error)):
            message = f"{node_name} answers the preflight check with an error: {text}"
            raise SetupError(message, "nothing was touched", "resolve that error, which is the server's own") from error
        raise SetupError(f"{node_name} does not answer: {text}", "nothing was touched", no_answer_hint(options, node)) from error


async def _read_state(connection: MariadbConnection, database: str) -> ServerState:
    galera_status, row = await read_galera_status(connection), (await connection.ask(STATE_SQL))[0]
    grants = [text for (text,) in await connection.ask("show grants")]
    names = [name for (name,) in await connection.ask("show databases") if name not in SYSTEM_DATABASES]
    settings = await read_variables(connection, "innodb_snapshot_isolation")
    settings |= await read_session_variables(connection, "innodb_snapshot_isolation", "binlog_format", "partial_revokes", *READ_ONLY_NAMES)
    has_patterns, is_read_only = not is_on(settings.get("partial_revokes")), any(is_on(settings.get(name)) for name in READ_ONLY_NAMES)

    def may(privilege: str, name: str) -> bool:
        return not is_read_only and _has_privilege(grants, name or f"{SCHEMA_PREFIX}x", privilege, has_patterns)

    usable, source = tuple(name for name in names if may("CREATE", name)), await read_replica_status(connection)
    return ServerState(
        version=str(row[0]),
        read_only=is_on(row[1]),
        flush=int(row[2]),
        logs=is_on(row[3]),
        syncs_log=int(row[4]) == 1,
        whole_pages=normalize(row[5]) in ("ON", "DETECT_AND_RECOVER"),  # DETECT_ONLY and FAST do not repair a torn page
        member=galera_status,
        source=source,
        may_write=database in usable if database else may("CREATE", ""),
        suspect_s=await _read_suspect_timeout(connection) if galera_status else 0.0,
        group=await read_member(connection),
        snapshot_isolation=is_on(settings.get("innodb_snapshot_isolation")),
        usable=usable,
        lacks=tuple(each for each in PRIVILEGES if not may(each, database)),
        applies=source is None and await is_applying(connection),
        logs_statements=is_on(row[3]) and settings.get("binlog_format") == "STATEMENT",
        filters=await read_filters(connection),
    )


def _explain_refusal(node_name: str, error: Exception, options: Mapping[str, Any]) -> AccessError | None:
    """Return an error with a hint if the server refused the login or a setting; None for any other error."""
    text = str(error).removeprefix("not sent: ")
    if text.startswith("1130"):  # it is sent before any user or password
        message = f"has no account for connections from this machine: {text[5:]}"
        hint = "create an account for the host '%', and add -o user=NAME -o password=env:MYSQL_PWD"
    elif text.startswith(("1045", "1698")):  # access denied
        message = f"{'rejects the login' if options['password'] else 'requires a password, and none was found'}: {text[5:]}"
        hint = "export MYSQL_PWD=…; add -o user=NAME -o password=env:MYSQL_PWD"
        if options.get("cert"):  # REQUIRE X509, SUBJECT and ISSUER have no error of their own
            message += "; it gives the same error if the account requires a different client certificate"
        elif text.startswith("1045"):
            message += "; it gives the same error if it requires a client certificate or TLS"
            hint += "; for a certificate: -o cert=FILE -o key=FILE, and -o ca=FILE to verify the server; for TLS alone: -o tls=true"
        hint = login_hint(options, hint)
    elif text.startswith(("1820", "1862", "3118", "3955", "4150", "4151")):  # the password has expired, or the account is locked
        message = f"rejects the login: {text[5:]}"
        hint = login_hint(options, "export MYSQL_PWD=…; add -o user=NAME -o password=env:MYSQL_PWD for another account")
    elif text.startswith(("1040", "1203", "1226")):  # a limit of the server or the account
        message, hint = f"has no connection or query left for this user: {text[5:]}", "try again later, or use a user without such a limit"
    elif is_denied(error):
        message, hint = f"refuses a query of the preflight check: {text}", "grant the privilege that the server names, or use another user"
    elif text.startswith("1193"):  # unknown system variable
        message, hint = f"does not support a setting given with -o: {text[5:]}", "omit that option"
        hint += "; to prevent lost updates without it: -o isolation=serializable" if "snapshot_isolation" in text else ""
    else:
        return None
    return AccessError(f"{node_name} {message}", "nothing was touched", hint)


async def _read_suspect_timeout(connection: MariadbConnection) -> float:
    """Return the seconds after which Galera suspects a silent member."""
    match = SUSPECT_TIMEOUT_PATTERN.search(str((await connection.ask("select @@global.wsrep_provider_options"))[0][0]))
    return float(match[1]) if match else 5.0


def _has_privilege(grants: Sequence[str], database: str, privilege: str, has_patterns: bool = True) -> bool:
    """Return whether the lines of SHOW GRANTS give the user this privilege on a database. With partial revokes, names are no patterns."""
    lines = [match for match in map(GRANT_PATTERN.match, grants) if match]
    exact = [line for line in lines if line[2].replace("\\", "") == database]
    given = [line for line in exact if line[0].startswith("GRANT")]
    if any(_allows_create(line.string, database, privilege) for line in given):
        return True
    # A partial revoke takes away a global privilege. Of a grantee's lines for databases only one counts: the one without a pattern.
    is_revoked = any(_allows_create(line.string, database, privilege) for line in exact if line not in given)
    grantees = {line[3] for line in given}
    wider = [line for line in lines if line not in exact and line[0].startswith("GRANT")]
    counting = [line for line in wider if (not is_revoked if line[2] == "*" else has_patterns and line[3] not in grantees)]
    return any(_allows_create(line.string, database, privilege) for line in counting)


def _allows_create(grant: str, database: str = f"{SCHEMA_PREFIX}x", privilege: str = "CREATE") -> bool:
    """Return whether a line of SHOW GRANTS has this privilege on this database (by default a run's) and its tables."""
    match = GRANT_PATTERN.match(grant)
    if match is None or not re.search(rf"ALL PRIVILEGES|\b{privilege}(,|$)", match[1]):
        return False
    # The grant's database is a LIKE pattern: translate it into a regular expression.
    pattern = "".join({"%": ".*", "_": "."}.get(each) or re.escape(each[-1]) for each in re.findall(r"\\*.", match[2]))
    return match[2] == "*" or re.fullmatch(pattern, database) is not None


async def _describe_existing_data(node: Node, site: Site, options: Mapping[str, Any]) -> str:
    """Describe the tables that do not belong to a run, with their estimated row count."""
    async with connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
        tables, rows = (await connection.ask(f"select count(*), coalesce(sum(table_rows), 0) {USER_TABLES_SQL}"))[0]
    return f"{tables} table{'s' * (tables > 1)} with about {rows} rows" if tables else ""


async def _explain_fragile_tables(node: Node, site: Site, options: Mapping[str, Any]) -> str:
    """Return what a kill does to the tables whose engine is not crash-safe, or "" if there are none."""
    async with connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
        engines = sorted(engine for (engine,) in await connection.ask(FRAGILE_ENGINES_SQL))
    if "MEMORY" in engines:
        return "a restart empties its MEMORY tables"
    return f"a kill during a write can corrupt its {' and '.join(engines)} tables, which are not crash-safe" if engines else ""


def _is_bootstrap_node(node: Node) -> bool:
    return node.instance is not None and node.instance.role == BOOTSTRAP_ROLE


def _find_destructive_faults(primaries: Sequence[ServerState], is_group: bool, bootstrap_nodes: Sequence[Node]) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do to existing data."""
    damage: dict[str, str] = {}
    if is_group:
        damage[Consequence.ENDS_PROCESS] = "once all members are down, the cluster must be bootstrapped by hand"
    if any(each.group and not each.group.rejoins for each in primaries):
        damage[Consequence.ISOLATES_NODE] = "an expelled member stays out of the group (group_replication_autorejoin_tries)"
    if bootstrap_nodes:
        damage[Consequence.ENDS_PROCESS] = (
            f"{display_names(bootstrap_nodes)} bootstraps a new cluster at each start, and will not rejoin this one"
        )
    if any(each.flush == 0 for each in primaries):
        damage[Consequence.ENDS_PROCESS] = "innodb_flush_log_at_trx_commit is 0: a killed server loses its last second of commits"
    if any(each.flush != 1 or (each.logs and not each.syncs_log) for each in primaries):
        damage[Consequence.DROPS_UNSYNCED] = (
            "commits are not synced to disk: a power cut loses the most recent ones (innodb_flush_log_at_trx_commit, sync_binlog)"
        )
    if not all(each.whole_pages for each in primaries):
        damage[Consequence.DROPS_UNSYNCED] = "innodb_doublewrite is off: after a power cut the database may be unusable"
    return damage


def _find_problem(nodes: Sequence[Node], states: Mapping[str, ServerState], primaries: Sequence[Node], in_galera: bool) -> str:
    """Return why the system is already broken, or "" if it is healthy."""
    if in_galera:
        unsynced = [node for node in nodes if states[node.name].member.get("wsrep_local_state_comment", "Synced") != "Synced"]
        if unsynced:
            return f"{display_as_subject(unsynced)} not in sync with the cluster"
    if lost_members := [f"{display_name(node)} {group.problem}" for node in nodes if (group := states[node.name].group) and group.problem]:
        return "; ".join(lost_members)
    if not primaries:
        return "no node is the primary"
    if not_replicating := [node for node in nodes if states[node.name].follows and not _is_replicating(states[node.name])]:
        sources = (states[node.name].source or {} for node in not_replicating)
        # The error of the SQL thread is left out, since it quotes a statement with the user's data.
        errors = dict.fromkeys(str(source["Last_IO_Error"]) for source in sources if source.get("Last_IO_Error"))
        return f"{display_as_subject(not_replicating)} not replicating from the primary" + (f": {'; '.join(errors)}" if errors else "")
    return ""


def _note_retries(survey: Survey, servers: Sequence[ServerState]) -> Survey:
    """Add the replicas' retry interval, and whether all that do not replicate are still connecting. A stopped thread does not retry."""
    sources = [server.source for server in servers if server.source]
    retry_s = max((float(source.get("Connect_Retry") or 0) for source in sources), default=0.0)
    failing = [source for source in sources if not is_running(source)]
    has_stopped = any("No" in (source.get("Slave_IO_Running"), source.get("Slave_SQL_Running")) for source in failing)
    if not failing or has_stopped or all(server.follows for server in servers):
        return survey._replace(retry_s=retry_s)
    return survey._replace(retry_s=retry_s, is_retrying=True, way_out=format_retry_hint(retry_s, "the cause of that error"))


def _list_deprived(states: Mapping[str, ServerState], database: str) -> list[str]:
    replicas = {name: server.filters for name, server in states.items() if server.follows}
    return list_deprived([server.filters for server in states.values() if not server.follows], replicas, database)


def _note_deprived_replicas(survey: Survey, nodes: Sequence[Node], states: Mapping[str, ServerState], database: str) -> Survey:
    """Add the replicas that get none of the run's writes, so that no row counts them as tested."""
    deprived = _list_deprived(states, database)
    if not deprived:
        return survey
    names = display_names([node for node in nodes if node.name in deprived])
    warning = f"replication filters keep the run's writes from {names}; to test that replication, name its database: -o database=NAME"
    return survey._replace(replicas=len(nodes) - len(deprived), without_replica=tuple(deprived), warnings=(*survey.warnings, warning))


def _describe_missing_members(states: Iterable[ServerState], local_count: int) -> str:
    """Return a message if the cluster has more members than run here (others run elsewhere, or have just stopped), else ""."""
    size = max((each.group.size if each.group else int(each.member.get("wsrep_cluster_size", 0)) for each in states), default=0)
    return f"the cluster has {size} members, and {local_count} of them run here" if size > local_count else ""


def _is_replicating(server: ServerState) -> bool:
    """Return False only if a replica is known not to be replicating."""
    if server.member or server.group or server.source is None:
        return True
    return is_running(server.source)


def _explain_followers(nodes: Sequence[Node], states: Mapping[str, ServerState]) -> str:
    """Return the hint for servers of which none is a primary."""

    def describe(server: ServerState) -> str:
        if server.source and not is_running(server.source):
            return "a stopped replica (after a promotion, RESET REPLICA ALL ends that)"
        return "a replica" if server.source or server.applies else "read-only"

    return f"test the primary: {', '.join(f'{display_name(node)} is {describe(states[node.name])}' for node in nodes)}"
