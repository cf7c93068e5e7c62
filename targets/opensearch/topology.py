"""Connects to nodes, creates and deletes the run's index, and finds the node with its primary shard.

A run's data is the index `splitbrain-<run>`. It has one shard, so that one node is the primary for all documents. It is hidden and has
no ingest pipeline, so that the owner's wildcards and pipelines do not apply to it.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

from splitbrain.harness.core.errors import Indefinite, SetupError
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import filter_servers, opening
from splitbrain.targets.opensearch.connection import Denied, Rejected, SearchConnection

INDEX_PREFIX = "splitbrain-"
ROLE_TIMEOUT_S = 1.5  # short, because paused nodes do not answer
MAX_REPLICAS, MAX_SET_SIZE = 2, 5_000_000
ISOLATING_SETTINGS = {"hidden": True, "default_pipeline": "_none", "final_pipeline": "_none"}
INDEX_NOT_FOUND = "index_not_found_exception"


def connect(access: Access) -> AbstractAsyncContextManager[SearchConnection]:
    """Return a context manager with an open connection to the node."""
    return opening(SearchConnection(access))


def index_name(run_id: str) -> str:
    """Return the name of a run's index. `run_id` may also be the prefix of its keys."""
    return INDEX_PREFIX + run_id.rstrip("-")


async def read_health(connection: SearchConnection) -> dict[str, Any]:
    """Return the cluster's health as this node sees it, without asking the cluster manager."""
    health: dict[str, Any] = await connection.ask("GET", "/_cluster/health", local="true")
    return health


async def list_copies(connection: SearchConnection, index: str) -> list[dict[str, Any]]:
    """Return the copies of the index's shard as this node sees them, each with `primary`, `state` and the `name` of its node."""
    state = await connection.ask("GET", f"/_cluster/state/routing_table,nodes/{index}", local="true", ignore_unavailable="true")
    copies = state["routing_table"]["indices"].get(index, {}).get("shards", {}).get("0", [])
    return [{**copy, "name": state["nodes"].get(copy["node"], {}).get("name")} for copy in copies]


async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that claim to have the primary shard of the run's index."""

    async def is_primary(access: Access) -> bool:
        async with connect(access) as connection:
            name = (await connection.ask("GET", "/"))["name"]
            return any(copy["primary"] and copy["name"] == name for copy in await list_copies(connection, index_name(site.run_id)))

    return await filter_servers(site, options, ROLE_TIMEOUT_S, is_primary)


async def check_may_delete(connection: SearchConnection) -> None:
    """Raise SetupError if this user could not remove a run's index. The test is to delete one that does not exist."""
    try:
        await delete_index(connection, index_name(f"check-{secrets.token_hex(8)}"))
    except Denied as error:
        hint = f"log in as a user with indices_all on {INDEX_PREFIX}*"
        raise SetupError(f"this user may not delete a run's index: {error}", "nothing was written", hint) from error


async def create_index(connection: SearchConnection, index: str, replicas: int, durability: str) -> None:
    """Create the index. Raise SetupError if the cluster refuses that."""
    settings = {"number_of_shards": 1, "number_of_replicas": replicas, "max_result_window": MAX_SET_SIZE}
    body = {
        "settings": {**settings, **ISOLATING_SETTINGS, "translog.durability": durability},
        "mappings": {"dynamic": False, "properties": {"set": {"type": "keyword"}}},
    }
    try:
        await connection.ask("PUT", f"/{index}", body, wait_for_active_shards="all", timeout="10s")
    except (Denied, Rejected) as error:
        if error.status >= 500 or error.status == 429:
            raise
        if not (isinstance(error, Rejected) and error.kind == "resource_already_exists_exception"):
            hint = "check the user's permissions, the cluster's blocks and its limit of shards"
            raise SetupError(f"the index {index} cannot be created: {error}", "nothing was written", hint) from error
    state = await connection.ask("GET", f"/_cluster/state/metadata/{index}", filter_path="cluster_name,metadata.indices.*.aliases")
    if aliases := state.get("metadata", {}).get("indices", {}).get(index, {}).get("aliases"):  # the preflight check may not see templates
        await delete_index(connection, index)
        message = f"an index template added the run's index to the alias {aliases[0]}, through which searches would find its documents"
        raise SetupError(message, "the empty index was removed", f"keep the template from matching {INDEX_PREFIX}*")
    if not any(copy["primary"] and copy["state"] == "STARTED" for copy in await list_copies(connection, index)):
        raise Indefinite(f"the primary shard of {index} has not started; GET /_cluster/allocation/explain says why")


async def delete_index(connection: SearchConnection, index: str) -> int:
    """Delete the index. Return 1, or 0 if there is none."""
    try:
        await connection.ask("DELETE", f"/{index}")
    except Rejected as error:
        if error.kind != INDEX_NOT_FOUND:
            raise
        return 0
    return 1
