"""The preflight check of a running ZooKeeper: roles, failover time, existing data, and the faults that could damage it.

A run in a user's project must not damage existing data, and must not begin if the system is already broken. The four-letter commands `srvr`
and `conf` are used where they are enabled. Otherwise the client protocol reveals everything except the leader, the version and limits.

Quotas need no check: they apply to subtrees other than the root, and a run's is new.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite, SplitbrainError, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.database import display_as_subject, display_name, display_names, serving_nodes
from splitbrain.targets.local_connections import count_local_connections
from splitbrain.targets.membership import list_absent_members
from splitbrain.targets.preflight_errors import AccessError, diagnose_no_answer
from splitbrain.targets.zookeeper.connection import Refused, ZookeeperConnection
from splitbrain.targets.zookeeper.topology import (
    CONFIG_ZNODE,
    LEADER_MODES,
    PORT,
    ZNODE_PREFIX,
    ServerStatus,
    compute_failover_s,
    connect,
    list_children,
    read_status,
    run_root,
    send_four_letter_command,
    walk_tree,
)

QUERY_TIMEOUT_S = 3.0
MAX_ZNODES_INSPECTED = 2000
MAX_ZXID_GAP = 10_000  # the most transactions that other clients are assumed to make during the check
IMPOSSIBLE_VERSION = 2**31 - 1  # a version that a new znode does not have
ROLES = {"leader": "primary", "standalone": "primary", "follower": "replica"}
LOGIN_ERRORS = ("NoAuthError", "AuthFailedError", "SessionClosedRequireSaslError")
LOGIN_HINT = "export ZOOKEEPER_PASSWORD=…; add -o user=NAME -o password=env:ZOOKEEPER_PASSWORD for a user with that permission"
UNKNOWN_ROLE = "server of unknown role, because the srvr command is disabled"
WATCHES_UNKNOWN = "watches are not inspected: one on the children of / fires twice, and a recursive one on / for each of a run's writes"
LIMIT_UNKNOWN = "the limit on connections per address (maxClientCnxns, 60 by default) is unknown without conf in 4lw.commands.whitelist"


async def inspect_zookeeper(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers. Raise UsageError for several ensembles or a user who may not write; SetupError if a server does not answer."""
    nodes = serving_nodes(site)
    statuses = dict(zip(nodes, await asyncio.gather(*(_inspect_server(node, site, options) for node in nodes)), strict=True))
    roles = {node.name: ROLES.get(each.mode, each.mode) or UNKNOWN_ROLE for node, each in statuses.items()}
    versions = {node.name: each.version for node, each in statuses.items()}
    if without_quorum := [node for node, each in statuses.items() if not each.serves]:
        return Survey(
            roles=roles, versions=versions, trouble=f"{display_as_subject(without_quorum)} not serving requests: there is no quorum"
        )
    if not await _is_one_ensemble(statuses, site, options):
        raise UsageError(f"{display_names(nodes)} do not belong to the same ensemble", "nothing was touched", "select one with --service")
    async with _open_session(nodes[0], site, options) as connection:
        await _check_write_permission(connection, nodes[0])
        servers, stats = await _list_servers(connection), await _read_user_znodes(connection)
    voter_count = sum(":observer" not in server for server in servers)
    # A server often lists itself as 0.0.0.0.
    addresses = [display_name(nodes[0]) if server.startswith("0.0.0.0:") else server.rpartition(":")[0] for server in servers]
    znode_count, running_voters = len(stats), sum(each.mode != "observer" for each in statuses.values())
    destructive = _find_destructive_faults(list(stats.values()), bool(options["fsync"])) if stats else {}
    accesses = [Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)) for node in nodes]
    settings = await asyncio.gather(*map(_read_settings, accesses))
    return Survey(
        roles=roles,
        versions=versions,
        failover_s=_get_failover_s(settings[0], options) if len(nodes) > 1 else None,
        holds=f"{'more than ' * (znode_count > MAX_ZNODES_INSPECTED)}{format_count(min(znode_count, MAX_ZNODES_INSPECTED), 'znode')}"
        if znode_count
        else "",
        endangered_by=destructive,
        trouble=f"its configuration lists {voter_count} servers, but {running_voters} of them run here"
        if voter_count > running_voters
        else "",
        faults=DEFAULT_FAULTS,
        hidden=(WATCHES_UNKNOWN,) if all("maxClientCnxns" in each for each in settings) else (WATCHES_UNKNOWN, LIMIT_UNKNOWN),
        free_connections=_count_free_connections(accesses, settings),
        absent_members=list_absent_members(addresses, nodes),
        data_folders={node.name: folders for node, each in zip(nodes, settings, strict=True) if (folders := _list_data_folders(each))},
    )


async def _inspect_server(node: Node, site: Site, options: Mapping[str, Any]) -> ServerStatus:
    try:
        return await read_status(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)))
    except OSError as error:
        raise await _diagnose_silence(node, site, options, error) from error


async def _diagnose_silence(node: Node, site: Site, options: Mapping[str, Any], error: Exception) -> SplitbrainError:
    """Return the error for a server that does not answer. One at its limit closes new connections without a word."""
    access, port = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), node.port("client", PORT)
    diagnosis = await diagnose_no_answer(access, port, error)
    if not isinstance(diagnosis, AccessError) and (count := count_local_connections(*access.endpoint(port))):
        diagnosis.way_out = f"this machine has {format_count(count, 'connection')} to it: check maxClientCnxns; {diagnosis.way_out}"
    return diagnosis


@contextlib.asynccontextmanager
async def _open_session(node: Node, site: Site, options: Mapping[str, Any]) -> AsyncIterator[ZookeeperConnection]:
    """Yield an open session. Raise AccessError if the login is refused, and SetupError if the server does not answer."""
    try:
        async with connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
            yield connection
    except (Definite, Indefinite, OSError) as error:
        if any(kind in str(error) for kind in LOGIN_ERRORS):
            raise AccessError(f"{display_name(node)} rejects the login: {error}", "nothing was touched", LOGIN_HINT) from error
        raise await _diagnose_silence(node, site, options, error) from error


async def _is_one_ensemble(statuses: Mapping[Node, ServerStatus], site: Site, options: Mapping[str, Any]) -> bool:
    """Return whether the servers form one ensemble, which has one leader.

    If `srvr` is disabled, zxids decide. Opening a session is a transaction, so within one ensemble a session on each server in turn, and
    then on the first again, sees increasing zxids that are close together.
    """
    if all(each.mode for each in statuses.values()):
        return sum(each.mode in LEADER_MODES for each in statuses.values()) <= 1
    zxids: list[int] = []
    for node in [*statuses, next(iter(statuses))]:
        async with _open_session(node, site, options) as connection:
            await connection.ask("sync", "/")
            await connection.ask("exists", "/")
            zxids.append(connection.last_zxid)
    return len(statuses) == 1 or (zxids == sorted(set(zxids)) and zxids[-1] - zxids[0] < MAX_ZXID_GAP)


async def _check_write_permission(connection: ZookeeperConnection, node: Node) -> None:
    """Raise AccessError unless this user may create and delete znodes. Each multi's second request fails, so nothing is created."""
    path = run_root("check")
    for verb, request in (("create", "check"), ("delete", "delete")):
        try:
            await connection.multi([("create", path), (request, path, IMPOSSIBLE_VERSION)])
        except Refused as error:
            if error.kind == "NoAuthError":
                message = f"this user may not {verb} a znode under / on {display_name(node)}"
                raise AccessError(message, "nothing was touched", LOGIN_HINT) from error
            if error.kind != "BadVersionError":
                raise


async def _list_servers(connection: ZookeeperConnection) -> list[str]:
    """Return the servers in the ensemble's configuration, each as HOST:PORT:PORT:ROLE; [] if it is not shown."""
    try:
        data, _ = await connection.ask("get", CONFIG_ZNODE)
    except Refused:  # before 3.5
        return []
    lines = (data or b"").decode(errors="replace").splitlines()
    return [line.partition("=")[2].partition(";")[0] for line in lines if line.startswith("server.")]


def _list_data_folders(settings: Mapping[str, str]) -> tuple[str, ...]:
    """Return the folders of the snapshots and the log. `conf` shows each with the subfolder for its format."""
    paths = [settings.get(name, "").removesuffix("/version-2") for name in ("dataDir", "dataLogDir")]
    return tuple(dict.fromkeys(path for path in paths if path.startswith("/")))


async def _read_user_znodes(connection: ZookeeperConnection) -> dict[str, Any]:
    """Return path -> stat, or None if it may not be read, for the first znodes that belong neither to ZooKeeper nor to a run."""
    tops = [f"/{child}" for child in await list_children(connection, "/") if child != "zookeeper" and not child.startswith(ZNODE_PREFIX)]
    stats: dict[str, Any] = {}
    for top in tops:
        if len(stats) <= MAX_ZNODES_INSPECTED:
            stats |= await walk_tree(connection, top, MAX_ZNODES_INSPECTED)
    return stats


def _find_destructive_faults(stats: Sequence[Any], syncs: bool) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do to the existing znodes, whose stats are given."""
    finding = ""
    if ephemeral_count := sum(bool(stat and stat.ephemeralOwner) for stat in stats):
        finding = f"it has {format_count(ephemeral_count, 'ephemeral znode')}"
    elif None in stats:
        finding = "znodes that this user may not read may be ephemeral"
    elif len(stats) > MAX_ZNODES_INSPECTED:
        finding = f"znodes beyond the first {MAX_ZNODES_INSPECTED} may be ephemeral"
    damage: dict[str, str] = dict.fromkeys(FAILOVER_CAUSES, f"{finding}, and such a fault may expire the owning session") if finding else {}
    if not syncs:
        damage[Consequence.DROPS_UNSYNCED] = "forceSync is off: a power cut loses the most recent writes"
    return damage


async def _read_settings(access: Access) -> dict[str, str]:
    """Return the server's answer to `conf`; {} if that command is disabled."""
    return dict(line.split("=", 1) for line in (await send_four_letter_command(access, "conf")).splitlines() if "=" in line)


def _count_free_connections(accesses: Sequence[Access], settings: Sequence[Mapping[str, str]]) -> int | None:
    """Return how many more connections the fullest server accepts from this machine, or None if none has a known limit."""
    free = [
        max(0, limit - count_local_connections(*access.endpoint(access.node.port("client", PORT))))
        for access, each in zip(accesses, settings, strict=True)
        if (limit := int(each.get("maxClientCnxns", 0))) > 0
    ]
    return min(free, default=None)


def _get_failover_s(settings: Mapping[str, str], options: Mapping[str, Any]) -> float | None:
    """Return the failover time from the server's settings, else from its container's variables; None if neither has it."""
    if {"tickTime", "syncLimit"} <= settings.keys():
        return compute_failover_s(int(settings["tickTime"]), int(settings["syncLimit"]))
    return float(options["T"]) if options.get("T") else None
