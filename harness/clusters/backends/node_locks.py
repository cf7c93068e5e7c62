"""Makes the steps of concurrent faults on one node take turns.

A step looks a node's processes up, acts on them and verifies the result. If another fault killed or started the node in between, a kill
would miss the new processes, or a service would start on a disk that is being remounted.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable


class NodeLocks:
    """A lock for each node. They are granted in the order of the requests, and are not reentrant."""

    def __init__(self) -> None:
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    @contextlib.asynccontextmanager
    async def hold(self, nodes: Iterable[str]) -> AsyncIterator[None]:
        """Hold the locks of these nodes during the block."""
        async with contextlib.AsyncExitStack() as held:
            for node in sorted(set(nodes)):  # one order for everybody, so that there is no deadlock
                await held.enter_async_context(self._locks[node])
            yield

    async def wait_for_all(self) -> None:
        """Wait until every step that has asked for a lock so far has finished."""
        async with self.hold(self._locks):
            pass
