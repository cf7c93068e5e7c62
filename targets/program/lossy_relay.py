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
        self._exchanges_left = 0  # up to the one whose response is dropped
        self._is_awaiting_response = False

    async def __aenter__(self) -> LossyRelay:
        _, self.port = await self.listen(self._accept, host="127.0.0.1", port=0)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def drop_response(self, exchange: int) -> None:
        """Drop the response to a later request: 1 means the next, whether it comes on an open connection or a new one."""
        self._exchanges_left, self._is_awaiting_response = exchange, False

    def note_forwarded(self, link: tuple[str, str], size: int) -> None:
        """Count the exchanges. After the chosen request, refuse new connections, and soon break the others."""
        is_new_request = link == REQUESTS and not self._is_awaiting_response
        self._is_awaiting_response = link == REQUESTS
        if not is_new_request or not self._exchanges_left:
            return
        self._exchanges_left -= 1
        if not self._exchanges_left:
            self.lost = True
            self.block([RESPONSES])
            self.stop_listening()
            asyncio.get_running_loop().call_later(BREAK_DELAY_S, self.drop_connections)

    async def _accept(self, client: Streams) -> None:
        await self.forward(REQUESTS, client, asyncio.open_connection(*self.node))
