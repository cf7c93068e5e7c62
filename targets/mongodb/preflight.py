"""The preflight check of a running MongoDB: roles, existing data, and the faults that could destroy it.

A run in a user's system must not lose existing data, and must not begin if the system is already broken. Only commands that change nothing
are used. If the user may not run one of them, the cautious answer is assumed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import display_name, display_names, serving_nodes
from splitbrain.targets.membership import list_absent_members, parse_host
from splitbrain.targets.mongodb import collection, topology
from splitbrain.targets.mongodb.connection import (
    APP_NAME,
    ARBITER,
    AUTHENTICATION_FAILED,
    PORT,
    PRIMARY,
    ROUTER,
    SECONDARY,
    STANDALONE,
    UNAUTHORIZED,
    UNINITIATED,
    Member,
    MongoConnection,
    Refused,
    ask_if_allowed,
)
from splitbrain.targets.mongodb.reach import ServerFacts, add_reach, read_facts
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer, login_hint

QUERY_TIMEOUT_S = 3.0
ROLE_NAMES = {PRIMARY: "primary", SECONDARY: "secondary", ARBITER: "arbiter", STANDALONE: "standalone", UNINITIATED: "not initiated"}
SYSTEM_DATABASES = ("admin", "config", "local")
NEEDED_ACTIONS = {"find", "insert", "update", "createCollection", "dropCollection"}
DEFAULT_ELECTION_TIMEOUT_MS, ELECTION_S = 10_000, 2.0
HANDOVER_S = 30.0  # a majority needs the secondaries, which may go on waiting for the isolated primary until their requests time out
DEFAULT_FOLDER, DEFAULT_CONFIG_FOLDER = "/data/db", "/data/configdb"
OTHER_CLIENTS = {
    "client": {"$exists": True},
    "appName": {"$not": {"$regex": f"^{APP_NAME}"}},
    "clientMetadata.driver.name": {"$not": {"$regex": "^(NetworkInterfaceTL|MongoDB Internal Client)"}},  # the other members
}


class ServerState(NamedTuple):
    """One server: what it reports about itself, its version, whether it is part of a sharded cluster, and what it passes writes on to."""

    member: Member
    version: str = ""
    sharded: bool = False
    facts: ServerFacts | None = None
    data_folder: str = ""


async def inspect_mongodb(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers. Raise UsageError for a refused login or several systems, and SetupError if a node does not answer."""
    nodes, timeout_s = serving_nodes(site), scale_limit(QUERY_TIMEOUT_S)
    check_password(options)
    answers = await asyncio.gather(*(inspect_server(Access(node, site, options, timeout_s)) for node in nodes), return_exceptions=True)
    states = {node: answer for node, answer in zip(nodes, answers, strict=True) if isinstance(answer, ServerState)}
    if sharded := [node for node, state in states.items() if state.sharded]:
        raise _explain_missing_router(sharded[0], options)
    if errors := [answer for answer in answers if isinstance(answer, BaseException)]:
        raise errors[0]
    members = [node for node in nodes if states[node].member.role != UNINITIATED]
    if len({states[node].member.set_name or node.name for node in members}) > 1:
        hint = "give the URL of one" if is_by_url(options) else "select one with --service"
        raise AccessError(f"{display_names(members)} are not members of one replica set", NOTHING_TOUCHED, hint)
    trouble, hint = find_problem(states, is_by_url(options), len(site.nodes))
    survey = Survey(
        roles={node.name: ROLE_NAMES.get(state.member.role, "recovering") for node, state in states.items()},
        without_data=tuple(node.name for node, state in states.items() if ROLE_NAMES.get(state.member.role) == "arbiter"),
        versions={node.name: state.version for node, state in states.items() if state.version},
        trouble=trouble,
        way_out=hint,
    )
    survey = add_members(survey, states, site)
    primary = next((node for node in nodes if states[node].member.role in topology.WRITABLE_ROLES), None)
    if primary is None:
        return survey
    async with topology.connect(Access(primary, site, options, timeout_s)) as connection:
        await check_privileges(connection, display_name(primary))
        survey = await add_data_and_faults(survey, connection, await read_failover_s(connection))
        return await add_reach(survey, connection, {node: state.facts for node, state in states.items() if state.facts}, primary)


def add_members(survey: Survey, states: Mapping[Node, ServerState], site: Site) -> Survey:
    """Return the survey with the servers' data folders, and with the members of their replica sets that are not among the nodes."""
    greetings = [state.facts.hello for state in states.values() if state.facts]
    hosts = [host for hello in greetings for kind in ("hosts", "passives", "arbiters") for host in hello.get(kind, ())]
    nodes = [node for node in site.nodes if node not in topology.list_routers(site)]
    folders = {node.name: (state.data_folder,) for node, state in states.items() if state.data_folder.startswith("/")}
    stored_hosts = tuple(sorted({parse_host(host).partition(".")[0] for host in hosts}))  # the set's configuration is in its data
    return survey._replace(absent_members=list_absent_members(hosts, nodes), data_folders=folders, stored_hosts=stored_hosts)


async def _read_data_folder(connection: MongoConnection, facts: ServerFacts) -> str:
    """Return the server's dbPath; "" for a router, or if this user may not ask."""
    if connection.role == ROUTER:
        return ""
    reply = await ask_if_allowed(connection, {"getCmdLineOpts": 1})
    if "parsed" not in reply:
        return ""
    default = DEFAULT_CONFIG_FOLDER if "configsvr" in facts.hello else DEFAULT_FOLDER
    return str(reply["parsed"].get("storage", {}).get("dbPath", default))


def check_password(options: Mapping[str, Any]) -> None:
    """Raise AccessError if there is a user, but no password."""
    if options["user"] and not options["password"] and options.get("auth_mechanism") != "MONGODB-X509":
        raise AccessError(f"no password was found for the user {options['user']}", NOTHING_TOUCHED, login_hint(options))


def _explain_missing_router(node: Node, options: Mapping[str, Any]) -> AccessError:
    problem = f"{display_name(node)} is part of a sharded cluster"
    if is_by_url(options):
        hint = "test a copy in containers: splitbrain run --compose PROJECT"
        return AccessError(f"{problem}, which cannot be tested by URL", NOTHING_TOUCHED, hint)
    hint = "start its mongos, and select it too if you use --service"
    return AccessError(f"{problem}, but no router (mongos) is among the servers to test", NOTHING_TOUCHED, hint)


async def inspect_server(access: Access, needs_login: bool = True) -> ServerState:
    """Query one server. Raise UsageError for a refused login, and SetupError if it does not answer."""
    try:
        async with topology.connect(access) as connection:
            if connection.role in (ARBITER, UNINITIATED):  # they have no users
                return ServerState(connection.describe())
            facts = await read_facts(connection, display_name(access.node))
            if not needs_login:  # recent versions refuse buildInfo then
                return ServerState(connection.describe(), facts=facts)
            version = topology.format_version(await connection.ask("admin", {"buildInfo": 1}))
            is_sharded = connection.role == ROUTER or "sharding" in facts.status or "configsvr" in facts.hello
            folder = "" if is_by_url(access.options) else await _read_data_folder(connection, facts)
            return ServerState(connection.describe(), version, is_sharded, facts, folder)
    except (Definite, Indefinite, OSError) as error:
        if isinstance(error, Refused) and error.code in (AUTHENTICATION_FAILED, UNAUTHORIZED):
            raise _explain_refused_login(display_name(access.node), access.connection_options) from error
        problem = await diagnose_no_answer(access, access.node.port("client", PORT), error)
        if isinstance(problem, SetupError) and any(word in str(error).lower() for word in ("closed", "reset")):
            problem.way_out += "; MongoDB also closes new connections when it is at its limit (maxIncomingConnections)"
        raise problem from error


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError unless this user may log in and write a collection."""
    node = next(iter(topology.list_routers(access.site)), access.node)  # a shard does not know the users of its cluster
    name = display_name(node)
    try:
        async with topology.connect(access._replace(node=node)) as connection:
            if connection.role in (ARBITER, UNINITIATED):
                raise Definite("it has no users")
            if access.options["user"]:
                await check_privileges(connection, name)
            else:
                await connection.ask("admin", {"listDatabases": 1, "nameOnly": True})
    except Refused as error:
        if error.code not in (AUTHENTICATION_FAILED, UNAUTHORIZED):
            raise
        raise _explain_refused_login(name, access.options) from error


def _explain_refused_login(name: str, options: Mapping[str, Any]) -> UsageError:
    if not options.get("user") and not options.get("auth_mechanism"):
        return AccessError(f"{name} requires a login, and none was found", NOTHING_TOUCHED, login_hint(options))
    source = "?authSource=NAME" if is_by_url(options) else "-o auth_database=NAME"
    hint = f"{login_hint(options)}; for a user of another database than {options['auth_database']}, add {source}"
    return AccessError(f"{name} rejects the login", NOTHING_TOUCHED, hint)


async def check_privileges(connection: MongoConnection, name: str) -> set[str] | None:
    """Return this user's actions on the run's database, or None for all. Raise AccessError unless they suffice for its collection."""
    options = connection.options
    database, run_collection = collection.locate(options, connection.run_id)
    login = (await connection.ask("admin", {"connectionStatus": 1, "showPrivileges": True}))["authInfo"]
    if not login["authenticatedUsers"]:
        try:
            await connection.ask(database, {"count": run_collection})
        except Refused as error:
            raise _explain_refused_login(name, options) from error
        return None
    allowed = {
        action
        for each in login["authenticatedUserPrivileges"]
        if each["resource"].get("anyResource")
        or (each["resource"].get("db") in ("", database) and each["resource"].get("collection") == "")
        for action in each["actions"]
    }
    if not allowed >= NEEDED_ACTIONS and "anyAction" not in allowed:
        place = f"a collection in the database {database}" if options["database"] else "a database"
        choice = "end the URL with /DATABASE" if is_by_url(options) else "add -o database=NAME"
        hint = f"log in as a user with the role readWrite, and {choice} for the database on which it has that role"
        raise AccessError(f"this user may not create, write and drop {place} on {name}", NOTHING_TOUCHED, hint)
    return None if "anyAction" in allowed else allowed


async def read_failover_s(primary: MongoConnection) -> float | None:
    """Return how long the primary's replica set needs to replace it, or None if it has no other member."""
    if primary.describe().size <= 1:
        return None
    settings = (await ask_if_allowed(primary, {"replSetGetConfig": 1})).get("config", {}).get("settings", {})
    return float(settings.get("electionTimeoutMillis", DEFAULT_ELECTION_TIMEOUT_MS)) / 1000 + ELECTION_S


async def add_data_and_faults(survey: Survey, primary: MongoConnection, failover_s: float | None) -> Survey:
    """Return the survey with the existing data, the failover time, and the workload and faults that suit this system."""
    names = [name for name in await collection.list_databases(primary) if not name.startswith(collection.NAME_PREFIX)]
    names = [name for name in names if name not in SYSTEM_DATABASES]
    losing = await _find_destructive_faults(primary, can_fail_over=failover_s is not None) if names else {}
    return survey._replace(
        holds=f"the database{'s' * (len(names) > 1)} {', '.join(names)}" if names else "",
        endangered_by=losing,
        failover_s=failover_s,
        coordination=Coordination(handover_s=HANDOVER_S),
        workload="register" if primary.role == STANDALONE else "list-append",
        faults=DEFAULT_FAULTS,
    )


async def _find_destructive_faults(primary: MongoConnection, can_fail_over: bool) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do to existing data, or to what other clients write meanwhile."""
    damage: dict[str, str] = {}
    concern = (await ask_if_allowed(primary, {"getDefaultRWConcern": 1})).get("defaultWriteConcern", {})
    if concern.get("w") != "majority" and await _has_other_clients(primary):
        reason = "other clients are connected, and the default write concern is not known to be majority: their latest writes may be lost"
        damage = dict.fromkeys(FAILOVER_CAUSES if can_fail_over else [Consequence.ENDS_PROCESS], reason)
    return damage | await find_storage_damage(primary)


async def find_storage_damage(server: MongoConnection) -> dict[str, str]:
    """Return consequence of a fault -> its damage, if the server has no data on disk."""
    if (await ask_if_allowed(server, {"serverStatus": 1})).get("storageEngine", {}).get("persistent", True):
        return {}
    return {Consequence.ENDS_PROCESS: "the storage engine keeps all data in memory only"}


async def _has_other_clients(connection: MongoConnection) -> bool:
    """Return whether an application is connected; True if this user may not find out."""
    scope = {"allUsers": True, "idleConnections": True}
    if connection.role == ROUTER:  # it would list the shards' connections instead of its own
        scope["localOps"] = True
    pipeline = [{"$currentOp": scope}, {"$match": OTHER_CLIENTS}, {"$limit": 1}]
    reply = await ask_if_allowed(connection, {"aggregate": 1, "pipeline": pipeline, "cursor": {}})
    return not reply or bool(reply["cursor"]["firstBatch"])


def find_problem(states: Mapping[Node, ServerState], by_url: bool, node_count: int) -> tuple[str, str]:
    """Return why the system cannot be tested as it is, and a hint; ("", "") if it is healthy."""
    servers = {node: state.member for node, state in states.items()}
    if uninitiated := [node for node, server in servers.items() if server.role == UNINITIATED]:
        return f"{display_name(uninitiated[0])} is not a member of an initiated replica set", "run rs.initiate() or rs.add() in mongosh"
    for node, server in servers.items():
        if reason := topology.explain_not_ready(server):
            return f"{display_name(node)}: {reason}", ""
    first = next(iter(servers.values()))
    if not any(server.role in topology.WRITABLE_ROLES for server in servers.values()):
        hint = "list all members in the URL, separated by commas" if by_url else "select all members with --service"
        return f"the primary, {first.primary}, is not among the servers to test", hint
    if not by_url and first.size > node_count:
        return f"the replica set has {first.size} members, but only {node_count} of them run here", ""
    return "", ""
