"""The preflight check of a running OpenSearch: its nodes, existing indexes, and the faults that could damage them.

A run in a user's system must not damage existing data, and must not begin if the system is already broken. No request changes anything.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite, SetupError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.database import display_name, display_names, serving_nodes
from splitbrain.targets.opensearch import limits, topology
from splitbrain.targets.opensearch.connection import PORT, Denied, Rejected, SearchConnection
from splitbrain.targets.opensearch.index_settings import NOT_USER_INDEXES, choose_settings
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer, login_hint, no_answer_hint

QUERY_TIMEOUT_S = 5.0
CHECK_SETTINGS = "cluster.fault_detection.follower_check"
SECONDS_PER_UNIT = {"ms": 0.001, "s": 1, "m": 60}
PERMISSIONS_HINT = "log in as a user with cluster_monitor, with indices_monitor on all indexes, and with indices_all on splitbrain-*"


async def inspect_opensearch(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all nodes. Raise UsageError for a refused login or several clusters, and SetupError if a node does not answer."""
    nodes, timeout_s = serving_nodes(site), scale_limit(QUERY_TIMEOUT_S)
    greetings = await asyncio.gather(*(_read_greeting(Access(node, site, options, timeout_s)) for node in nodes))
    if len({each["cluster_uuid"] for each in greetings} - {"_na_"}) > 1:
        hint = "give the URL of one" if is_by_url(options) else "select one with --service"
        raise AccessError(f"{display_names(nodes)} belong to different clusters", NOTHING_TOUCHED, hint)
    versions = {node.name: each["version"]["number"] for node, each in zip(nodes, greetings, strict=True)}
    try:
        async with topology.connect(Access(nodes[0], site, options, timeout_s)) as connection:
            state = await connection.ask("GET", "/_cluster/state/cluster_manager_node,nodes", local="true")
            manager = state["nodes"].get(state.get("cluster_manager_node"), {}).get("name")
            if manager is None:
                return Survey(versions=versions, trouble=f"{display_name(nodes[0])} knows of no cluster manager")
            roles = {
                node.name: "cluster manager" if each["name"] == manager else "node" for node, each in zip(nodes, greetings, strict=True)
            }
            survey = Survey(roles, versions)
            if not is_by_url(options):
                node_of = {each["name"]: node.name for node, each in zip(nodes, greetings, strict=True)}
                absent = tuple(sorted(each["name"] for each in state["nodes"].values() if each["name"] not in node_of))
                survey = await _add_data_folders(survey._replace(absent_members=absent), connection, node_of)
            return await _add_data_and_faults(survey, connection, 0 if is_by_url(options) else len(nodes))
    except Denied as error:
        raise AccessError(
            f"this user lacks a permission on {display_name(nodes[0])}: {error}", NOTHING_TOUCHED, PERMISSIONS_HINT
        ) from error


async def _add_data_folders(survey: Survey, connection: SearchConnection, node_of: Mapping[str, str]) -> Survey:
    """Return the survey with each node's `path.data` and its own folder in that, if this user may ask. `node_of` is by members' names."""
    try:
        members = (await connection.ask("GET", "/_nodes/stats/fs")).get("nodes", {})
    except (Definite, Indefinite):
        return survey
    paths = {
        node_of[member["name"]]: [disk["path"] for disk in disks]
        for member in members.values()
        if member.get("name") in node_of and (disks := member.get("fs", {}).get("data"))
    }
    return survey._replace(
        data_folders={node: tuple(re.sub(r"/nodes/\d+$", "", path) for path in own) for node, own in paths.items()},
        data_paths={node: {f"{path}/": "" for path in own} for node, own in paths.items()},
    )


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError if the server refuses this login."""
    await _read_greeting(access)


async def _read_greeting(access: Access) -> dict[str, Any]:
    """Return the node's answer to `GET /`: its name, cluster and version."""
    name, options = display_name(access.node), access.connection_options
    try:
        async with topology.connect(access) as connection:
            greeting = await connection.ask("GET", "/")
    except Denied as error:
        if error.status != 401:
            raise AccessError(f"this user lacks a permission on {name}: {error}", NOTHING_TOUCHED, PERMISSIONS_HINT) from error
        message = f"{name} rejects the login" if options["user"] else f"{name} requires a login, and none was found"
        raise AccessError(message, NOTHING_TOUCHED, login_hint(options)) from error
    except Rejected as error:
        raise SetupError(f"{name} answers with an error: {error}", NOTHING_TOUCHED, no_answer_hint(options, access.node)) from error
    except (Definite, Indefinite, OSError) as error:
        raise await diagnose_no_answer(access, access.node.port("client", PORT), error) from error
    if not isinstance(greeting, dict) or not {"name", "cluster_uuid", "version"} <= greeting.keys():
        raise AccessError(f"{name} answers, but is not an OpenSearch node", NOTHING_TOUCHED, "check the host and the port")
    return greeting


async def _add_data_and_faults(survey: Survey, connection: SearchConnection, expected_nodes: int) -> Survey:
    """Return the survey with the existing data, the cluster's problem if it has one, the failover time and the safe faults."""
    health = await topology.read_health(connection)
    if health["number_of_nodes"] < expected_nodes:
        return survey._replace(trouble=f"only {health['number_of_nodes']} of {expected_nodes} nodes have joined the cluster")
    if health["status"] == "red":
        return survey._replace(trouble="its status is red: a primary shard is not assigned")
    indexes = await list_indexes(connection, "*")
    names = sorted(name for name in indexes if not name.startswith(NOT_USER_INDEXES))
    unsynced = [name for name in names if indexes[name].get("index.translog.durability", "").lower() == "async"]
    losing: dict[str, str] = {Consequence.ENDS_PROCESS: f"the index {unsynced[0]} has translog.durability async"} if unsynced else {}
    settings = await _read_settings(connection)
    survey = survey._replace(
        holds=format_count(len(names), "index", "indexes") if names else "",
        endangered_by=losing,
        failover_s=_compute_failover_s(settings) if health["number_of_nodes"] > 1 else None,
        faults=DEFAULT_FAULTS,
    )
    if health["number_of_data_nodes"] > 1 and not (await choose_settings(connection)).replicas:
        survey = survey._replace(replicas=1, fails_over=False)
    survey = await limits.add_templates(survey, connection, topology.index_name(connection.access.site.run_id or "0a1b2c"))
    return survey if survey.unsafe else await limits.add_capacity(survey, connection, health, settings)


async def list_indexes(connection: SearchConnection, pattern: str, states: str = "open") -> dict[str, Mapping[str, str]]:
    """Return name -> settings for the indexes that match the pattern. Only the durability and the uuid, which all have, are asked for."""
    found = await connection.ask(
        "GET", f"/{pattern}/_settings/index.uuid,index.translog.durability", flat_settings="true", expand_wildcards=states
    )
    return {name: each["settings"] for name, each in found.items()}


async def list_durabilities(connection: SearchConnection) -> set[str]:
    """Return the values of translog.durability that the owner's indexes have, as far as this user may see them."""
    with contextlib.suppress(Denied):
        owned = [settings for name, settings in (await list_indexes(connection, "*")).items() if not name.startswith(NOT_USER_INDEXES)]
        return {settings.get("index.translog.durability", "request").lower() for settings in owned}
    return set()


async def _read_settings(connection: SearchConnection) -> dict[str, Any]:
    """Return the cluster's settings in effect, or {} if this user may not read them."""
    with contextlib.suppress(Denied, Rejected):
        layers = await connection.ask("GET", "/_cluster/settings", include_defaults="true", flat_settings="true")
        return {**layers.get("defaults", {}), **layers["persistent"], **layers["transient"]}
    return {}


def _compute_failover_s(settings: Mapping[str, Any]) -> float | None:
    """Return how long the cluster manager needs to remove a silent node, or None if the settings do not say."""
    with contextlib.suppress(KeyError, ValueError):
        if timeout := re.fullmatch(r"(\d+)(ms|s|m)", settings[f"{CHECK_SETTINGS}.timeout"]):
            return int(settings[f"{CHECK_SETTINGS}.retry_count"]) * (int(timeout[1]) * SECONDS_PER_UNIT[timeout[2]] + 1) + 1
    return None
