"""Reads Patroni's settings: how long it takes to promote a standby, and whether the old primary can rejoin afterwards.

Patroni keeps its settings in its own coordination service, but every member serves them at GET /config without a login:
https://patroni.readthedocs.io/en/latest/rest_api.html
"""

from __future__ import annotations

import asyncio
import http.client
import json
from typing import Any

from splitbrain.harness.core.protocols.target import Node, Site
from splitbrain.harness.core.util.deadlines import scale_limit

QUERY_TIMEOUT_S = 3.0
DEFAULT_TTL_S = 30.0
PROMOTION_S = 3.0  # after the leader's key has expired


async def read_failover_s(node: Node, site: Site) -> float:
    """Return the failover time: how long a partitioned primary keeps the leader key, plus the promotion of a standby."""
    settings = await asyncio.to_thread(_get_json, site.endpoint(node, node.port("patroni", 0)), "/config")
    return float(settings.get("ttl") or DEFAULT_TTL_S) + PROMOTION_S


async def can_rejoin(node: Node, site: Site) -> bool:
    """Return whether an old primary whose timeline has diverged rejoins automatically. Otherwise it must be rebuilt by hand."""
    settings = await asyncio.to_thread(_get_json, site.endpoint(node, node.port("patroni", 0)), "/config")
    postgres_settings = settings.get("postgresql") or {}
    return bool(postgres_settings.get("use_pg_rewind") or postgres_settings.get("remove_data_directory_on_diverged_timelines"))


def _get_json(address: tuple[str, int], path: str) -> dict[str, Any]:
    """Return the JSON object at this path, or {} if the request fails."""
    connection = http.client.HTTPConnection(*address, timeout=scale_limit(QUERY_TIMEOUT_S))
    try:
        connection.request("GET", path)
        found = json.loads(connection.getresponse().read())
    except (OSError, http.client.HTTPException, ValueError):
        return {}
    finally:
        connection.close()
    return found if isinstance(found, dict) else {}
