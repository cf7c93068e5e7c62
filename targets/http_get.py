"""Exchanges JSON with a server's HTTP monitoring port, without a login, proxies or redirects."""

from __future__ import annotations

import asyncio
import json
from http import HTTPStatus
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.util.http_request import send_request

TIMEOUT_S = 3.0


async def get_json_object(address: tuple[str, int], path: str) -> dict[str, Any]:
    """Return the JSON object at this path. Raise Definite for any other answer, or none."""
    try:
        found = json.loads(await asyncio.to_thread(_request, address, "GET", path, None, TIMEOUT_S))
    except (OSError, ValueError) as error:
        raise Definite(f"GET {path} failed: {error}") from error
    if not isinstance(found, dict):
        raise Definite(f"GET {path} returned no JSON object")
    return found


async def send_json(address: tuple[str, int], method: str, path: str, body: Any, timeout_s: float = TIMEOUT_S) -> None:
    """Send a request that changes something. Raise Definite unless the server confirms it."""
    try:
        await asyncio.to_thread(_request, address, method, path, json.dumps(body), timeout_s)
    except OSError as error:
        raise Definite(f"{method} {path} failed: {error}") from error


def _request(address: tuple[str, int], method: str, path: str, body: str | None, timeout_s: float) -> bytes:
    answer = send_request(address, path, timeout_s, method=method, body=body)
    if answer.status != HTTPStatus.OK:
        raise Definite(f"{method} {path} returned status {answer.status}")
    return answer.body
