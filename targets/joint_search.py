"""Lets the checks of many nodes share one search for the primary, so that a round of checks costs O(nodes) requests.

Each search asks every node. It begins only after all its callers have arrived, so none gets an answer that is older than its question.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping
from typing import Any, TypeVar

from splitbrain.harness.core.protocols.site import Site

T = TypeVar("T")
GATHERING_S = 0.02  # how long a search waits for further callers

_gathering: dict[Hashable, asyncio.Future[Any]] = {}


async def search_jointly(search: Callable[..., Awaitable[T]], site: Site, options: Mapping[str, Any], *arguments: Hashable) -> T:
    """Return `search(site, options, *arguments)`, from one call for all who ask with the same options at about the same time.

    It is not for the load's clients: a fault may give each of them its own view of the nodes.
    """
    key = (asyncio.get_running_loop(), search, id(options), arguments)

    async def gather_and_search() -> T:
        try:
            await asyncio.sleep(GATHERING_S)
        finally:
            del _gathering[key]
        return await search(site, options, *arguments)

    if key not in _gathering:
        _gathering[key] = asyncio.ensure_future(gather_and_search())
    result: T = await asyncio.shield(_gathering[key])  # one caller's timeout must not end it for the others
    return result
