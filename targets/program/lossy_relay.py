"""A loopback relay to one node that can drop responses: a request still reaches the node, and then the connection breaks.

It exposes clients that treat a lost connection as a definite failure. Only one address is relayed, so clients that learn other addresses
from the node bypass it.
"""

from __future__ import annotations

import asyncio

from splitbrain.harness.clusters.relays.fault_relay import FaultRelay, Streams

BREAK_DELAY_S = 0.2  # between forwarding a request and breaking the connection, so that all its parts arrive
REQUESTS, RESPONSES = ("client", "node"), ("node", "client")


class LossyRelay(FaultRelay):
    """A relay that listens on `port` inside `async with`. `lost` is True once it has forwarded a request and dropped the response."""

    def __init__(self, host: str, port: int) -> None:
        super().__init__()
        self.node, self.port, self.lost = (host, port), 0, False

    async def __aenter__(self) -> LossyRelay:
        _, self.port = await self.listen(self._accept, host="127.0.0.1", port=0)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def start_dropping(self) -> None:
        """Drop all responses from now on, and refuse new connections."""
        self.block([RESPONSES])
        self.stop_listening()

    def note_forwarded(self, link: tuple[str, str], size: int) -> None:
        """Break the connections soon after the first request whose response is dropped."""
        if self.blocked and link == REQUESTS:
            self.lost = True
            asyncio.get_running_loop().call_later(BREAK_DELAY_S, self.drop_connections)

    async def _accept(self, client: Streams) -> None:
        await self.forward(REQUESTS, client, asyncio.open_connection(*self.node))
