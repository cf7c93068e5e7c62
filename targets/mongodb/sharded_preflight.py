"""The preflight check of a sharded MongoDB: its routers, its config servers and each shard's replica set.

The cluster's users are stored on the config servers, so a shard usually refuses their login. Its members still tell their roles to anyone.
What else they know is then reported as hidden.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import display_name, display_names
from splitbrain.targets.mongodb import preflight, reach, sharding, topology
from splitbrain.targets.mongodb.connection import PRIMARY, UNINITIATED, MongoConnection, Refused
from splitbrain.targets.mongodb.preflight import ServerState
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError

SHARDING_HINT = "log in as a user with the role root, or with clusterAdmin and readWriteAnyDatabase"
NO_SHARD_LOGIN = (
    "each member's own copy, oplog, disk and election timeout, because the shards do not know this user; "
    "the default timeout is assumed (-o T=SECONDS sets the failover time)"
)


class _Server(NamedTuple):
    """A mongod, and the access that it accepted: with the cluster's login, or else without any."""

    access: Access
    state: ServerState
    has_login: bool


async def inspect_cluster(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all nodes. Raise UsageError for a refused login or several systems, and SetupError if a node does not answer."""
    preflight.check_password(options)
    accesses = {node: Access(node, site, options, scale_limit(preflight.QUERY_TIMEOUT_S)) for node in site.nodes}
    routers = topology.list_routers(site)
    servers = await asyncio.gather(*(_inspect_member(accesses[node]) for node in site.nodes if node not in routers))
    replica_sets: dict[str, list[_Server]] = {}
    for server in servers:
        replica_sets.setdefault(server.state.member.set_name, []).append(server)
    survey = Survey(roles={server.access.node.name: _name_role(server.state) for server in servers})
    states: dict[Node, ServerState] = {server.access.node: server.state for server in servers}
    survey = preflight.add_members(survey, states, site)
    for members in replica_sets.values():  # first, since a router does not answer without its config servers
        trouble, hint = preflight.find_problem({each.access.node: each.state for each in members}, False, len(members))
        if trouble:
            return survey._replace(trouble=trouble, way_out=hint)
    for node in routers:
        states[node] = await preflight.inspect_server(accesses[node])
    survey = survey._replace(versions={node.name: state.version for node, state in states.items() if state.version})
    async with topology.connect(accesses[routers[0]]) as router:
        shard_sets = await _list_shards(router, display_name(routers[0]))
        if not shard_sets:
            return survey._replace(trouble="the cluster has no shard", way_out="run sh.addShard() in mongosh")
        _check_membership(shard_sets, replica_sets)
        shards = await asyncio.gather(*(_inspect_shard(replica_sets[name]) for name in shard_sets))
        failover_s = max((shard.failover_s for shard in shards if shard.failover_s), default=None)
        survey = await preflight.add_data_and_faults(survey, router, failover_s)
        survey = _merge_reach(survey, [await reach.inspect_router(router, display_name(routers[0])), *shards])
    if failover_s and "partition" in survey.faults:
        survey = survey._replace(schedule="abandoned-primary")
    return survey._replace(workload="set")  # its long-lived keys show an outage of one shard


async def _inspect_member(access: Access) -> _Server:
    try:
        return _Server(access, await preflight.inspect_server(access), has_login=True)
    except AccessError:  # if the login was not the cause, the next attempt fails in the same way
        anonymous = topology.omit_login(access)
        return _Server(anonymous, await preflight.inspect_server(anonymous, needs_login=False), has_login=False)


def _is_config_server(state: ServerState) -> bool:
    return state.facts is not None and "configsvr" in state.facts.hello


def _name_role(state: ServerState) -> str:
    if _is_config_server(state):
        return topology.CONFIG_ROLE
    role = preflight.ROLE_NAMES.get(state.member.role, "recovering")
    return role if state.member.role == UNINITIATED else f"{role} of {state.member.set_name}"


async def _list_shards(router: MongoConnection, name: str) -> list[str]:
    """Return the names of the shards' replica sets. Raise AccessError unless this user may spread a collection over them."""
    allowed = await preflight.check_privileges(router, name)
    needed = {"enableSharding"} if router.options["database"] else {"enableSharding", "dropDatabase"}
    if allowed is not None and not needed <= allowed:
        raise AccessError(f"this user lacks the privilege {min(needed - allowed)} on {name}", NOTHING_TOUCHED, SHARDING_HINT)
    try:
        return list((await sharding.list_replica_sets(router)).values())
    except Refused as error:
        raise AccessError(f"this user may not list the shards on {name}", NOTHING_TOUCHED, SHARDING_HINT) from error


def _check_membership(shard_sets: Sequence[str], replica_sets: Mapping[str, Sequence[_Server]]) -> None:
    """Raise AccessError unless the servers are exactly this cluster's: a run writes to every shard, and may fault every server."""
    for name in shard_sets:
        if name not in replica_sets:
            hint = "select the routers, the config servers and all shards, or omit --service"
            raise AccessError(f"the shard {name} is not among the servers to test", NOTHING_TOUCHED, hint)
    for name, members in replica_sets.items():
        names = display_names(each.access.node for each in members)
        if name not in shard_sets and not _is_config_server(members[0].state):
            hint = "run sh.addShard() in mongosh, or select the cluster's own services with --service"
            raise AccessError(f"no active shard of this cluster runs on {names}", NOTHING_TOUCHED, hint)
        if sum(each.state.member.role == PRIMARY for each in members) > 1:
            raise AccessError(f"{names} have several primaries", NOTHING_TOUCHED, "select one cluster with --service")


async def _inspect_shard(members: Sequence[_Server]) -> Survey:
    """Return a shard's failover time, and what a run's writes reach there."""
    primary = next(each for each in members if each.state.member.role == PRIMARY)
    facts = {each.access.node: each.state.facts for each in members if each.state.facts}
    async with topology.connect(primary.access) as connection:
        survey = Survey(
            failover_s=await preflight.read_failover_s(connection), endangered_by=await preflight.find_storage_damage(connection)
        )
        survey = await reach.add_reach(survey, connection, facts, primary.access.node)
    return survey if primary.has_login else survey._replace(hidden=(NO_SHARD_LOGIN,))


def _merge_reach(survey: Survey, parts: Sequence[Survey]) -> Survey:
    """Return the survey with the findings of the router, which comes first, and of each shard."""
    losing = dict(survey.endangered_by)
    if survey.holds:
        for part in parts:
            losing.update(part.endangered_by)
    obstacle = next((part for part in parts if part.unsafe), Survey())
    return survey._replace(
        endangered_by=losing,
        unsafe=obstacle.unsafe,
        way_out=obstacle.way_out,
        risk=next((part.risk for part in parts if part.risk), ""),
        reaches=tuple(dict.fromkeys(text for part in parts for text in part.reaches)),
        hidden=tuple(dict.fromkeys(text for part in parts for text in part.hidden)),
        warnings=parts[0].warnings,
        free_connections=parts[0].free_connections,
        connections_per_client=reach.DRIVER_CONNECTIONS,
    )
