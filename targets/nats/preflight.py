"""The preflight check of a running NATS: its servers, existing streams, and the faults that could damage them.

A run in a user's project must not damage existing data, and must not begin if the system is already broken. Only INFO messages and
requests that change nothing are used.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import socket
from collections.abc import Collection, Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite, NoStorageError, SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count, format_name_list
from splitbrain.targets.database import display_name, serving_nodes
from splitbrain.targets.http_get import get_json_object
from splitbrain.targets.membership import list_absent_members
from splitbrain.targets.nats import streams
from splitbrain.targets.nats.connection import NatsConnection, Refused
from splitbrain.targets.nats.other_accounts import explain_restart_loss
from splitbrain.targets.nats.reach import add_reach
from splitbrain.targets.nats.topology import PORT, connect, read_server_info
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer, format_logs_command, login_hint
from splitbrain.targets.tls import CERTIFICATE_HINT, diagnose_tls, get_tls_hint, uses_tls

QUERY_TIMEOUT_S = 3.0
MIB = 1 << 20
# A run is refused if less is free than the smaller of the first two, and needs consent below the third.
RESERVE_SHARE, MAX_RESERVE, ASK_BELOW_BYTES = 0.25, 32 * MIB, 256 * MIB
CAS_FIXED_IN = (2, 9, 21)
STREAM_NAME_MISMATCH = 10056  # the error code for a create request whose name differs from its subject's; nothing is created
PAYLOAD_NOT_EMPTY = 10038  # that for a delete request with a payload; nothing is deleted
MIN_CONSUMERS = 32  # a run's readers have a consumer each


async def inspect_nats(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers. Raise UsageError for a refused login, several systems or no JetStream; SetupError if a node does not answer."""
    nodes = serving_nodes(site)
    server_infos = dict(
        zip([node.name for node in nodes], await asyncio.gather(*(_inspect_server(node, site, options) for node in nodes)), strict=True)
    )
    _check_any_jetstream(nodes, server_infos)
    _check_single_cluster(nodes, server_infos)
    follows_project = options["replicas"] == ""
    if not follows_project:  # an existing stream shows that there are enough servers for its replicas
        _check_jetstream(nodes, server_infos, streams.count_replicas(site, options))
    _check_tls(display_name(nodes[0]), server_infos[nodes[0].name], options)
    existing, account = await _inspect_account(nodes[0], site, options)
    replicas = streams.count_replicas(site, streams.fill_in_replicas(options, existing))
    user_streams = [each for each in existing if streams.run_of_stream(each["config"]["name"]) is None]
    if overlapping := [
        each["config"]["name"] for each in user_streams if any(map(streams.overlaps_run_subjects, each["config"].get("subjects") or ()))
    ]:
        message = f"the stream {overlapping[0]} overlaps the subjects that a run needs, so the run cannot create its own streams"
        raise AccessError(
            message, "nothing was touched", "log in to another account of the same servers: -o user=NAME -o password=env:NAME"
        )
    non_empty = [each for each in user_streams if each["state"]["messages"]]
    destructive = _find_destructive_faults(user_streams)
    for node in nodes:
        if server_infos[node.name].get("jetstream") and (loss := await explain_restart_loss(site, node)):
            destructive.setdefault(Consequence.ENDS_PROCESS, loss)
    report = Survey(
        roles={name: "server" if each.get("jetstream") else "server without JetStream" for name, each in server_infos.items()},
        without_data=tuple(name for name, each in server_infos.items() if not each.get("jetstream")),
        versions={name: each["version"] for name, each in server_infos.items()},
        holds=f"{format_count(sum(each['state']['messages'] for each in non_empty), 'message')} in {format_count(len(non_empty), 'stream')}"
        if non_empty
        else "",
        endangered_by=destructive,
        trouble="" if is_by_url(options) else _find_problem(user_streams, {each["server_name"] for each in server_infos.values()}),
        faults=DEFAULT_FAULTS,
    )
    report = report._replace(warnings=list_version_warnings(report.versions.values()))
    if follows_project:
        report = _add_replicas(report, existing, replicas, len(nodes) - len(report.without_data))
    if not is_by_url(options):
        report = await _add_members(report, site, server_infos)
    async with connect(Access(nodes[0], site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
        report = await add_reach(report, connection, user_streams)
    return report if report.unsafe else _add_limits(report, account, replicas)


def _add_replicas(report: Survey, existing: list[dict[str, Any]], replicas: int, servers: int) -> Survey:
    """Return the survey with the replicas that the run takes from the project, and with what its streams then leave untested."""
    configs = streams.list_published_configs(existing)
    warnings = list(report.warnings)
    if configs and (most := configs[-1]["num_replicas"]) > replicas:
        model = configs[0]["name"]
        warnings.append(f"the run's streams imitate {model}, which has the fewest replicas; -o replicas={most} tests streams with {most}")
    if 1 < replicas < servers:
        warnings.append(f"JetStream puts the run's streams on {replicas} of {servers} servers, so a fault on a replica may miss them")
    if in_memory := [config["name"] for config in configs if config["storage"] == "memory"]:
        names = format_name_list(in_memory)
        warnings.append(f"the run's streams are in files, but these are in memory, and lost once all their replicas are down: {names}")
    return report._replace(replicas=replicas, fails_over=replicas > 1, warnings=tuple(warnings))


async def _add_members(report: Survey, site: Site, server_infos: Mapping[str, Mapping[str, Any]]) -> Survey:
    """Return the survey with the absent members and the data folders. Only a monitoring port shows folders, and members that are down."""
    nodes, folders = serving_nodes(site), {}
    names: set[str] = set()
    for node in nodes:
        state = {}
        if port := node.port("monitor", 0):
            with contextlib.suppress(Definite):
                state = await get_json_object(site.endpoint(node, port), "/jsz")
        if (folder := state.get("config", {}).get("store_dir", "")).startswith("/"):
            folders[node.name] = (folder.removesuffix("/jetstream") or folder,)
        names.update(each["name"] for each in state.get("meta_cluster", {}).get("replicas") or ())
    absent = tuple(sorted(names - {each["server_name"] for each in server_infos.values()}))
    # A server lists its IPv6 addresses in addition to the others.
    urls = [url for url in server_infos[nodes[0].name].get("connect_urls", ()) if not url.startswith("[")]
    return report._replace(absent_members=absent or list_absent_members(urls, nodes), data_folders=folders)


def list_version_warnings(versions: Collection[str]) -> tuple[str, ...]:
    """Return a warning if a cluster has a server whose compare-and-set is not atomic, since the anomaly then looks like something else."""
    affected = [version for version in versions if tuple(map(int, re.findall(r"\d+", version)[:3])) < CAS_FIXED_IN]
    if not affected or len(versions) == 1:
        return ()
    return (
        f"NATS {affected[0]} can accept two concurrent compare-and-sets of one revision, and confirmed reads use them, so this can also "
        "show as a stale read. Fixed in 2.9.21: https://github.com/nats-io/nats-server/issues/4320",
    )


def _check_tls(node_name: str, server_info: Mapping[str, Any], options: Mapping[str, Any]) -> None:
    """Raise AccessError if the TLS options do not fit what the server's INFO message requires."""
    if server_info.get("tls_required") and server_info.get("tls_verify") and not options.get("cert"):
        raise AccessError(f"{node_name} requires a client certificate", NOTHING_TOUCHED, CERTIFICATE_HINT)
    if server_info.get("tls_required") and not uses_tls(options):
        raise AccessError(f"{node_name} accepts only TLS connections", NOTHING_TOUCHED, get_tls_hint(options))
    if uses_tls(options) and not server_info.get("tls_required") and not server_info.get("tls_available"):
        raise AccessError(f"{node_name} does not use TLS on this port", NOTHING_TOUCHED, get_tls_hint(options))


def _add_limits(report: Survey, account: Mapping[str, Any], replicas: int) -> Survey:
    """Return the survey with the consequences of the account's limits added. An account has one set, or one per replica count."""
    tiers = account.get("tiers") or {}
    if tiers and f"R{replicas}" not in tiers:
        message = f"the account allows only streams of the tiers {', '.join(sorted(tiers))}, and a run's would be R{replicas}"
        return report._replace(unsafe=message, way_out=f"add -o replicas={min(tiers).removeprefix('R')}")
    tier = tiers.get(f"R{replicas}", account)
    limits, used = tier.get("limits", {}), tier.get("streams", 0)
    hint = "raise the account's limit, or log in to another account: -o user=NAME -o password=env:NAME"
    if 0 < limits.get("max_streams", -1) <= used + 1:
        message = f"the account has {used} of at most {limits['max_streams']} streams (max_streams), so a run's would leave none for others"
        return report._replace(unsafe=message, way_out=hint)
    if 0 < limits.get("max_consumers", -1) < MIN_CONSUMERS:
        message = f"the account allows only {limits['max_consumers']} consumers (max_consumers), so some of a run's reads may fail"
        report = report._replace(warnings=(*report.warnings, message))
    if limits.get("max_bytes_required"):
        return report._replace(unsafe="the account requires max_bytes on every stream, which a run's streams do not set", way_out=hint)
    quota = limits.get("max_storage", -1)
    free = quota - tier.get("storage", 0)
    if quota == 0:
        return report._replace(unsafe="the account may not store streams in files (max_file), as a run does", way_out=hint)
    if quota < 0 or free >= ASK_BELOW_BYTES:
        return report
    message = (
        f"the account has {max(free, 0) / MIB:.1f} of {quota / MIB:.1f} MiB left (max_file): if a run's messages use it up, other "
        "clients' messages are refused until its streams are removed"
    )
    if free < min(RESERVE_SHARE * quota, MAX_RESERVE):
        return report._replace(unsafe=message, way_out=hint)
    return report._replace(risk="; ".join(filter(None, [report.risk, message])))


def _skip_info_line(connection: socket.socket) -> None:
    """Skip the INFO line that a server sends in plain text before the TLS handshake."""
    with connection.makefile("rb", buffering=0) as lines:
        lines.readline()


async def _inspect_server(node: Node, site: Site, options: Mapping[str, Any]) -> dict[str, Any]:
    access, node_name = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), display_name(node)
    try:
        return await read_server_info(access)
    except (OSError, ValueError, Definite) as error:
        diagnosis = await diagnose_no_answer(access._replace(options={}), node.port("client", PORT), error)
        if isinstance(diagnosis, AccessError):
            message = f"{node_name} expects the TLS handshake before its greeting, which this target does not support"
            raise AccessError(message, NOTHING_TOUCHED, "set handshake_first: auto in its tls block, and add -o tls=true") from error
        raise diagnosis from error


def _check_single_cluster(nodes: list[Node], server_infos: Mapping[str, Mapping[str, Any]]) -> None:
    """Raise UsageError if the servers belong to different clusters."""
    names = [display_name(node) for node in nodes]
    if len({each.get("cluster") or each["server_id"] for each in server_infos.values()}) > 1:
        message = f"{', '.join(names)} belong to different clusters, or to none"
        raise UsageError(message, "nothing was touched", "select one with --service")


def _check_any_jetstream(nodes: list[Node], server_infos: Mapping[str, Mapping[str, Any]]) -> None:
    """Raise NoStorageError if no server has JetStream, which is off by default."""
    if not any(each.get("jetstream") for each in server_infos.values()):
        message = f"{', '.join(map(display_name, nodes))} does not have JetStream enabled, so it stores no messages"
        raise NoStorageError(message, NOTHING_TOUCHED, "start it with -js", "it stores no messages, since JetStream is off")


def _check_jetstream(nodes: list[Node], server_infos: Mapping[str, Mapping[str, Any]], replicas: int) -> None:
    """Raise UsageError if too few servers have JetStream for a stream's replicas. The others forward their clients' requests."""
    without_jetstream = [display_name(node) for node in nodes if not server_infos[node.name].get("jetstream")]
    if without_jetstream and len(nodes) - len(without_jetstream) < replicas:
        message = f"{', '.join(without_jetstream)} does not have JetStream enabled, so it stores no messages"
        raise UsageError(message, "nothing was touched", "start it with -js, or select the JetStream servers with --service")


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError unless this user may log in and manage streams."""
    server_info = await _inspect_server(access.node, access.site, access.options)
    if not server_info.get("jetstream"):  # the survey says so, which needs no login
        raise Definite("it has no JetStream")
    _check_tls(display_name(access.node), server_info, access.options)
    await _inspect_account(access.node, access.site, access.options)


async def _inspect_account(node: Node, site: Site, options: Mapping[str, Any]) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """Return all streams, and the account's usage and limits. Raise AccessError if this user may not log in, or manage streams."""
    node_name, port = display_name(node), node.port("client", PORT)
    try:
        async with connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
            await _check_permissions(connection)
            return await streams.list_streams(connection), await connection.api("INFO")
    except (OSError, Definite, Indefinite) as error:
        if "maximum" in str(error).lower() and "connections" in str(error).lower():
            message = f"{node_name} accepts no more connections: {str(error).removeprefix('not sent: ')}"
            raise AccessError(message, NOTHING_TOUCHED, "raise max_connections of the server or the account") from error
        if "stream.delete" in str(error).lower():
            message = f"this user may create streams on {node_name} but not delete them, so a run's would stay"
            raise AccessError(message, NOTHING_TOUCHED, "use a user who may publish to $JS.API.STREAM.DELETE.*") from error
        if not any(word in str(error).lower() for word in ("authorization", "permissions", "not enabled for account")):
            if uses_tls(options) and (tls := await diagnose_tls(node_name, site.endpoint(node, port), options, _skip_info_line)):
                raise AccessError(tls.seen, NOTHING_TOUCHED, tls.way_out) from error
            raise SetupError(
                f"JetStream does not answer at {node_name}: {error}", "nothing was touched", format_logs_command(node)
            ) from error
        has_secret = options["password"] or options["token"]
        message = (
            f"{node_name} rejects the login: {error}"
            if has_secret
            else f"{node_name} requires credentials that may create streams, and none were found: {error}"
        )
        hint = login_hint(options, "export NATS_PASSWORD=…; add -o user=NAME -o password=env:NATS_PASSWORD (a token: -o token=env:NAME)")
        if is_by_url(options) and "permissions" in str(error).lower():
            message, hint = (
                f"this user may not create streams on {node_name}",
                "use a user who may publish to $JS.API.> and the run's subjects",
            )
        raise AccessError(message, "nothing was touched", hint) from error


async def _check_permissions(connection: NatsConnection) -> None:
    """Raise Definite unless this user may create and delete streams. Both requests are invalid on purpose, so they change nothing."""
    for verb, expected in (("CREATE", STREAM_NAME_MISMATCH), ("DELETE", PAYLOAD_NOT_EMPTY)):
        try:
            await connection.api(f"STREAM.{verb}.splitbrain-check", {"name": "another"})
        except Refused as error:
            if error.code not in (expected, streams.STREAM_NOT_FOUND):
                raise


def _find_destructive_faults(user_streams: list[dict[str, Any]]) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do to existing messages."""
    # Even an empty stream in memory is lost, with its configuration and its consumers.
    in_memory = [each["config"]["name"] for each in user_streams if each["config"]["storage"] == "memory"]
    damage: dict[str, str] = {Consequence.ENDS_PROCESS: f"{', '.join(in_memory)} is stored in memory only"} if in_memory else {}
    if any(each["state"]["messages"] for each in user_streams):
        damage[Consequence.DROPS_UNSYNCED] = "servers sync messages to disk every two minutes, unless sync_interval is set"
    return damage


def _find_problem(user_streams: list[dict[str, Any]], running: Collection[str]) -> str:
    """Return why the system is already broken, or "" if it is healthy.

    `running` names the servers that answered. It is needed because a stream's leader takes ten seconds to notice a missing replica.
    """
    for each in user_streams:
        if not (group := each.get("cluster")):  # a single server
            continue
        name, leader = each["config"]["name"], group.get("leader")
        if not leader:
            return f"the stream {name} has no leader"
        members = [{"name": leader}, *(group.get("replicas") or [])]
        if offline := [member["name"] for member in members if member.get("offline") or member["name"] not in running]:
            return f"{', '.join(offline)} of the stream {name} is offline"
    return ""
