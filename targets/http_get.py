"""Reads one JSON object from a server's HTTP monitoring port, without a login, proxies or redirects."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.util.deadlines import scale_limit

TIMEOUT_S = 3.0


async def get_json_object(address: tuple[str, int], path: str) -> dict[str, Any]:
    """Return the JSON object at this path. Raise Definite for any other answer, or none."""
    try:
        found = await asyncio.to_thread(_get_json, address, path)
    except (OSError, http.client.HTTPException, ValueError) as error:
        raise Definite(f"GET {path} failed: {error}") from error
    if not isinstance(found, dict):
        raise Definite(f"GET {path} returned no JSON object")
    return found


def _get_json(address: tuple[str, int], path: str) -> Any:
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=scale_limit(TIMEOUT_S))) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        if response.status != http.client.OK:
            raise Definite(f"GET {path} returned status {response.status}")
        return json.loads(response.read())
