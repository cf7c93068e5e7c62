"""The preflight check of a running Redis: roles, failover time, existing data, and the faults that could damage it.

A run in a user's project must not damage existing data, and must not begin if the system is already broken. The inspection sends only
commands that read (INFO, CONFIG GET, ACL DRYRUN, ...). Only a run calls `check_permissions`, which queues writes and discards them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import REQUEST_ERRORS, display_name, display_names, opening, serving_nodes
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer, login_hint
from splitbrain.targets.redis import members
from splitbrain.targets.redis.cache_settings import describe_cache_settings
from splitbrain.targets.redis.connection import RedisConnection
from splitbrain.targets.redis.data_paths import read_data_paths
from splitbrain.targets.redis.memory import EVICT_HINT, Memory, assess_memory
from splitbrain.targets.redis.reach import add_reach, read_facts
from splitbrain.targets.redis.sentinels import ELECTION_S, describe_coordination
from splitbrain.targets.redis.slots import read_slots
from splitbrain.targets.redis.topology import (
    KEY_PREFIX,
    PORT,
    ask,
    check_cluster_options,
    connect,
    format_version,
    parse_info,
    read_info,
    read_monitored_primary,
    sentinel_nodes,
)

QUERY_TIMEOUT_S, WRITE_SAMPLE_S = 3.0, 1.0
DEFAULT_NODE_TIMEOUT_MS = 15_000  # Redis's default for cluster-node-timeout
LOGIN_HINT = "export REDIS_PASSWORD=…; add -o user=NAME -o password=env:REDIS_PASSWORD"
LOGIN_REFUSALS = ("Authentication", "NOAUTH", "WRONGPASS")
UNTRIED = "whether user {} may write and remove the keys; that needs ACL DRYRUN, but a run checks it before its first write"
PERMISSION_HINT = f"{LOGIN_HINT} for a user with that permission"
OUTSIDE_SENTINELS = "its Sentinels are not among the containers to test, so the default faults test no failover, but may cause one"
InfoByNode = Mapping[str, dict[str, str]]


async def inspect_redis(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers and Sentinels. Raise UsageError for a refused login or several systems; SetupError if a node does not answer."""
    nodes = serving_nodes(site)
    infos = dict(
        zip([node.name for node in nodes], await asyncio.gather(*(_inspect_server(node, site, options) for node in nodes)), strict=True)
    )
    if is_by_url(options):
        _check_url_servers(nodes, infos)
    primaries = [node for node in nodes if infos[node.name]["role"] == "master"]
    if any(each.get("cluster_enabled") == "1" for each in infos.values()):
        return await _add_limits(await _inspect_cluster(site, options, infos, primaries), site, infos, options)
    if len(primaries) > 1:
        names = display_names(primaries)
        hint = "select one with --service; if they are one system, wait until its failover has finished"
        raise UsageError(f"{names} are independent primaries", "nothing was touched", hint)
    sentinel_views = {node.name: await read_monitored_primary(site, options, node) for node in sentinel_nodes(site, options)}
    down_ms = max((int(each["down-after-milliseconds"]) for each in sentinel_views.values() if each), default=0)
    key_count = sum(_count_keys(infos[node.name]) for node in primaries)
    access = Access(nodes[0], site, options, scale_limit(QUERY_TIMEOUT_S))
    has_sentinels = bool(sentinel_views) or await members.is_monitored(access, infos[nodes[0].name])
    candidates = nodes if has_sentinels else primaries  # a replica that restarted empty may be promoted
    may_lose_writes = has_sentinels and await _has_other_writers(primaries, site, options, infos)
    destructive = _find_destructive_faults(infos, candidates, may_lose_writes) if key_count else {}
    if key_count:
        destructive = await _find_temporary_persistence(candidates, site, options, infos) | destructive
    survey = _build_survey(infos, key_count, destructive, down_ms, _find_problem(site, infos, primaries, sentinel_views))
    survey = survey._replace(manager="Sentinel" if has_sentinels else "", coordination=describe_coordination(site, options))
    if not is_by_url(options):
        monitored_name = next((each["name"] for each in sentinel_views.values() if each), "")
        absent = await members.find_absent_servers(site, options, infos, monitored_name)
        if has_sentinels:
            absent += await members.find_absent_sentinels(access)
        warnings = (OUTSIDE_SENTINELS,) if has_sentinels and not sentinel_views else ()
        survey = survey._replace(absent_members=absent, warnings=warnings)
    return await _add_limits(survey, site, infos, options)


def _check_url_servers(nodes: list[Node], infos: InfoByNode) -> None:
    """Raise UsageError unless the servers of the URLs are one primary and its replicas."""
    for node in nodes:
        if "role" not in infos[node.name]:
            raise UsageError(f"{display_name(node)} is a Sentinel", NOTHING_TOUCHED, "give the URLs of the primary and its replicas")
        if infos[node.name].get("cluster_enabled") == "1":
            message = f"{display_name(node)} is in a Redis Cluster, which cannot be tested by URL"
            raise UsageError(message, NOTHING_TOUCHED, "test a copy in containers: splitbrain run --compose PROJECT")
    if len({each.get("master_replid") for each in infos.values() if each.get("master_link_status", "up") == "up"}) > 1:
        raise UsageError(f"{display_names(nodes)} are not one primary and its replicas", NOTHING_TOUCHED, "test each on its own")


def _build_survey(infos: InfoByNode, key_count: int, destructive: Mapping[str, str], down_ms: int, trouble: str) -> Survey:
    """Assemble the survey. `down_ms` is how long a primary may be silent before a replica is promoted; 0 means never."""
    may_kill = Consequence.ENDS_PROCESS not in destructive
    may_lose_writes = down_ms or (may_kill and any(each.get("aof_enabled") != "1" for each in infos.values()))
    return Survey(
        roles={name: {"master": "primary", "slave": "replica"}.get(each["role"], each["role"]) for name, each in infos.items()},
        versions={name: format_version(each) for name, each in infos.items()},
        failover_s=down_ms / 1000 + ELECTION_S if down_ms else None,
        holds=f"{key_count} key{'s' * (key_count > 1)}" if key_count else "",
        endangered_by=destructive,
        trouble=trouble,
        workload="set" if may_lose_writes else "register",  # a set shows every lost write, but is read only at the end
        schedule="abandoned-primary" if down_ms else "",
        faults=DEFAULT_FAULTS,
        fails_over=bool(down_ms),
    )


async def _inspect_cluster(site: Site, options: Mapping[str, Any], infos: InfoByNode, primaries: list[Node]) -> Survey:
    """Inspect a Redis Cluster, which has several primaries and promotes replicas without Sentinels."""
    check_cluster_options(options)
    access = Access(serving_nodes(site)[0], site, options, scale_limit(QUERY_TIMEOUT_S))
    state = parse_info(await ask(access, "CLUSTER", "INFO"))
    if int(state["cluster_known_nodes"]) < len(infos) or any(each.get("cluster_enabled") != "1" for each in infos.values()):
        node_name = display_name(access.node)
        message = f"{node_name} knows {state['cluster_known_nodes']} nodes of its Redis Cluster, but {len(infos)} servers were found"
        raise UsageError(message, "nothing was touched", "select one with --service")
    trouble = _find_problem(site, infos, primaries, {})
    try:
        await read_slots(access)
    except Definite as error:
        trouble = trouble or str(error).removeprefix("not sent: ")
    key_count = sum(_count_keys(infos[node.name]) for node in primaries)
    servers = [node for node in site.nodes if node.name in infos]  # any replica may be promoted
    destructive = _find_destructive_faults(infos, servers, await _has_other_writers(primaries, site, options, infos)) if key_count else {}
    if key_count:
        destructive = await _find_temporary_persistence(servers, site, options, infos) | destructive
    try:
        down_ms = int((await ask(access, "CONFIG", "GET", "cluster-node-timeout"))[1])
    except Definite:  # this user may not run CONFIG
        down_ms = DEFAULT_NODE_TIMEOUT_MS
    survey = _build_survey(infos, key_count, destructive, down_ms, trouble)
    return survey._replace(absent_members=await members.find_absent_cluster_nodes(site, options))


async def _add_limits(report: Survey, site: Site, infos: InfoByNode, options: Mapping[str, Any]) -> Survey:
    """Return the survey with the consequences of the memory limits added, with the data folders, and with what a run's keys reach."""
    accesses = [Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)) for node in serving_nodes(site)]
    servers = await asyncio.gather(*(read_facts(access, infos[access.node.name]) for access in accesses))
    limited = [each for each in servers if each.info["role"] == "master" or (each.config or {}).get("replica-ignore-maxmemory") == "no"]
    unsafe, warnings = assess_memory({each.name: Memory.from_info(each.info) for each in limited}, bool(options.get("evict")))
    denials = await asyncio.gather(*map(_find_denial, accesses))
    hidden = (UNTRIED.format(options.get("user") or "default"),) if None in denials else ()
    report = report._replace(unsafe=unsafe, warnings=(*report.warnings, *warnings), way_out=EVICT_HINT if unsafe else "", hidden=hidden)
    if denial := next(filter(None, denials), ""):
        report = report._replace(unsafe=denial, way_out=PERMISSION_HINT)
    report = report._replace(connections_per_client=1 if options["reads"] == "primary" else 2)
    folders = {access.node.name: (server.config or {}).get("dir") for access, server in zip(accesses, servers, strict=True)}
    report = report._replace(data_folders={node: (folder,) for node, folder in folders.items() if folder})
    if not is_by_url(options):
        by_node = {access.node.name: server for access, server in zip(accesses, servers, strict=True)}
        report = report._replace(data_paths=await read_data_paths(site, options, by_node))
    report = report._replace(cache=describe_cache_settings(servers))
    return add_reach(report, servers, str(options.get("database") or 0))


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError if the server, or the Sentinel, refuses this login."""
    if port != "sentinel":
        await _inspect_server(access.node, access.site, access.options)
        return
    try:
        await ask(access, "SENTINEL", "MASTERS", sentinel=True)
    except Definite as error:
        if not any(word in str(error) for word in (*LOGIN_REFUSALS, "NoPermission")):
            raise
        hint = "export SENTINEL_PASSWORD=…; add -o sentinel_user=NAME -o sentinel_password=env:SENTINEL_PASSWORD"
        raise AccessError(f"the Sentinel in {display_name(access.node)} rejects the login", NOTHING_TOUCHED, hint) from error


async def _inspect_server(node: Node, site: Site, options: Mapping[str, Any]) -> dict[str, str]:
    access, node_name = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), display_name(node)
    try:
        return parse_info(await ask(access, "INFO"))
    except (Definite, Indefinite, OSError) as error:
        text = str(error)
        if "protected mode" in text:
            message = f"{node_name} is in protected mode: without a password it serves only clients in its own container"
            raise AccessError(message, NOTHING_TOUCHED, "start it with --requirepass PASSWORD, or with --protected-mode no") from error
        if any(word in text for word in LOGIN_REFUSALS):
            whose = f" of user {options['user']}" if options.get("user") else ""
            message = (
                f"{node_name} rejects the password{whose}"
                if options["password"]
                else f"{node_name} requires a password, and none was found"
            )
            service_hint = "; if these are separate systems, select one with --service" if len(serving_nodes(site)) > 1 else ""
            hint = login_hint(options, f"{LOGIN_HINT} (without ACL users: -o user=default){service_hint}")
            raise AccessError(message, NOTHING_TOUCHED, hint) from error
        if "DB index" in text:
            raise AccessError(f"{node_name} has no database {options['database']}", NOTHING_TOUCHED, "end the URL with /0") from error
        if "NoPermission" in text:
            user = options.get("user") or "default"
            message = f"user {user} may not run INFO on {node_name}; a run requires INFO and ROLE"
            raise _permission_error(message, f"ACL SETUSER {user} +info +role") from error
        if "max number of clients" in text:
            hint = "raise its maxclients, or close other connections"
            raise AccessError(f"{node_name} has no free connection (maxclients)", NOTHING_TOUCHED, hint) from error
        if text.startswith("BUSY "):
            raise UsageError(f"{node_name} is busy with a script", NOTHING_TOUCHED, "try again when that has ended") from error
        if "Timeout" not in text and await _answers_get(access):
            message = f"{node_name} answers, but refuses INFO, which a run needs to see roles and memory limits: {text}"
            hint = "if it is a proxy such as twemproxy, test a server behind it; if INFO was renamed, test a copy that has it"
            raise AccessError(message, NOTHING_TOUCHED, hint) from error
        raise await diagnose_no_answer(access, node.port("client", PORT), error) from error


async def _answers_get(access: Access) -> bool:
    """Return whether the server or proxy answers a plain read, with a value or an error. Proxies support only database 0."""
    address, options = access.endpoint(access.node.port("client", PORT)), {**access.connection_options, "database": 0}
    try:
        async with opening(RedisConnection(address, options, access.timeout_s)) as connection:
            with contextlib.suppress(Definite):
                await connection.ask("GET", f"{KEY_PREFIX}check")
    except REQUEST_ERRORS:
        return False
    return True


def _permission_error(message: str, grant: str = "") -> AccessError:
    """Return the error for a missing permission. `grant` is the command that would give it to this user."""
    otherwise = f", or grant it in redis-cli: {grant}" if grant else ""
    return AccessError(message, NOTHING_TOUCHED, PERMISSION_HINT + otherwise)


def _list_needed_commands(key: str) -> tuple[tuple[Any, ...], ...]:
    """Return the commands without which no run can write and clean up."""
    return ("MULTI",), ("SET", key, 1), ("GET", key), ("UNLINK", key), ("SCAN", 0), ("ROLE",)


def _describe_refusal(node: Node, command: str, reason: object) -> str:
    problem = "accepts no writes" if command == "SET" else f"refuses {command}, which a run needs"
    return f"{display_name(node)} {problem}: {reason}"


async def _find_denial(access: Access) -> str | None:
    """Return which needed command the user's ACL denies, or ""; None if the server does not tell. ACL DRYRUN executes nothing."""
    user = access.connection_options.get("user") or "default"
    try:
        async with connect(access) as connection:
            for command in _list_needed_commands(f"{KEY_PREFIX}{access.site.run_id}-check"):
                if (reply := await connection.ask("ACL", "DRYRUN", user, *command)) != "OK":
                    return _describe_refusal(access.node, command[0], reply)
    except REQUEST_ERRORS:  # it is an administrator's command, and new in Redis 7
        return None
    return ""


async def check_permissions(site: Site, options: Mapping[str, Any]) -> list[str]:
    """Raise UsageError unless this user can write and clean up on every server, as each may become the primary. Return warnings."""
    warnings = []
    for node in serving_nodes(site):
        try:
            if denied := await _check_write_permission(node, site, options):
                warnings.append(f"this user may not run {', '.join(denied)}, which some workloads need")
        except REQUEST_ERRORS as error:
            problem = f"the permissions on {display_name(node)} could not be checked: {error}"
            if is_by_url(options):
                raise SetupError(problem, NOTHING_TOUCHED, "try again; a proxy in between must support MULTI") from error
            warnings.append(problem)  # a container that is still starting is waited for afterwards
    return list(dict.fromkeys(warnings))


async def _check_write_permission(node: Node, site: Site, options: Mapping[str, Any]) -> list[str]:
    """Raise UsageError unless this user can write and clean up. Return the other commands of the client that it is denied.

    Nothing is executed: Redis checks each command when it is queued in a transaction, and the transaction is discarded.
    """
    key, denied = f"{KEY_PREFIX}{site.run_id}-check", []
    optional = (("SADD", key, 1), ("SMEMBERS", key), ("RPUSH", key, 1), ("LRANGE", key, 0, 0), ("INCR", key), ("EVAL", "", 1, key))
    async with connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
        for command in (*_list_needed_commands(key), *optional, ("DISCARD",)):
            try:
                await connection.ask(*command)
            except Definite as error:
                is_denied = "NoPermission" in str(error) or "unknown command" in str(error)
                if command in optional:
                    denied += [str(command[0])] * is_denied
                    continue
                message = _describe_refusal(node, command[0], error)
                if is_denied or command[0] == "MULTI":  # without MULTI, the next commands would be executed
                    raise _permission_error(message) from error
                if is_by_url(options) and not str(error).startswith("ReadOnlyError"):  # containers are tested as they are
                    hint = "raise its maxmemory" if "OutOfMemory" in str(error) else "repair it first"
                    raise UsageError(message, NOTHING_TOUCHED, hint) from error
    return denied


async def _has_other_writers(primaries: list[Node], site: Site, options: Mapping[str, Any], before: InfoByNode) -> bool:
    """Return whether other clients are changing the data. That takes a second to see, and on a copy their writes need no protection."""
    if with_defaults(site, SiteDefaults).is_copy or not any(_count_keys(before[node.name]) for node in primaries):
        return False
    await asyncio.sleep(WRITE_SAMPLE_S)
    now = {node.name: await _inspect_server(node, site, options) for node in primaries}
    return any(_get_change_counter(now[name]) != _get_change_counter(before[name]) for name in now)


async def _find_temporary_persistence(nodes: list[Node], site: Site, options: Mapping[str, Any], infos: InfoByNode) -> dict[str, str]:
    """Return the harm of a restart if CONFIG SET may have switched on a server's append-only file. The restart could ignore that file.

    CONFIG REWRITE does not rule this out: a start command may write the configuration anew, or override it with a flag.
    """
    for node in nodes:
        info = infos[node.name]
        is_rewriting = "1" in (info.get("aof_rewrite_in_progress"), info.get("aof_rewrite_scheduled"))
        if not is_rewriting and info.get("aof_last_rewrite_time_sec", "-1") == "-1":  # switching it on begins with a rewrite
            continue
        calls = await read_info(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), "commandstats")
        is_counted = "aof_rewrites" in info and "cmdstat_config|resetstat" not in calls  # subcommands are counted from Redis 7 on
        if "cmdstat_config|set" in calls or not is_counted:
            reason = f"CONFIG SET may have switched on the append-only file of {display_name(node)}, so it may restart without that file"
            return {Consequence.ENDS_PROCESS: reason}
    return {}


def _find_destructive_faults(infos: InfoByNode, primaries: list[Node], writing: bool) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do to existing data.

    `writing` means that other clients are writing, and that a fault can cause a failover.
    """
    damage: dict[str, str] = {}
    if any(infos[node.name].get("aof_enabled") != "1" for node in primaries):
        reason = "there is no append-only file: a restarted server recovers only its last snapshot, if any"
        damage[Consequence.ENDS_PROCESS] = reason
    if writing:
        reason = "other clients are writing there: a failover loses writes that were not replicated"
        damage |= dict.fromkeys(FAILOVER_CAUSES, reason)
    return damage


def _find_problem(site: Site, infos: InfoByNode, primaries: list[Node], sentinel_views: Mapping[str, dict[str, str] | None]) -> str:
    """Return why the system is already broken, or "" if it is healthy."""
    node_names = {node.name: display_name(node) for node in site.nodes}
    if not primaries:
        name, info = next(iter(infos.items()))
        return f"no node is the primary: {node_names[name]} is a replica of {info.get('master_host')}:{info.get('master_port')}"
    if disconnected := [node_names[name] for name, each in infos.items() if each["role"] == "slave" and each["master_link_status"] != "up"]:
        return f"{', '.join(disconnected)} {'has' if len(disconnected) == 1 else 'have'} no link to the primary"
    if silent := [node_names[name] for name, each in sentinel_views.items() if each is None]:
        return (
            f"{', '.join(silent)} did not report the monitored primary (to authenticate: -o sentinel_user=NAME -o "
            "sentinel_password=env:NAME)"
        )
    if down := [node_names[name] for name, each in sentinel_views.items() if each and "down" in each["flags"]]:
        return f"{', '.join(down)} {'considers' if len(down) == 1 else 'consider'} the primary down"
    return ""


def _count_keys(info: Mapping[str, str]) -> int:
    return sum(int(text.partition("keys=")[2].partition(",")[0]) for name, text in info.items() if name[:2] == "db" and "keys=" in text)


def _get_change_counter(info: Mapping[str, str]) -> str:
    return info.get("rdb_changes_since_last_save", "")
