"""A loopback relay to one node that can drop responses: a request still reaches the node, and then the connection breaks.

It exposes clients that treat a lost connection as a definite failure. Only one address is relayed, so clients that learn other addresses
from the node bypass it.
"""

from __future__ import annotations

import asyncio
import contextlib

BREAK_DELAY_S = 0.2  # between forwarding a request and breaking the connection, so that all its parts arrive


class LossyRelay:
    """A relay that listens on `port` inside `async with`. `lost` is True once it has forwarded a request and dropped the response."""

    def __init__(self, host: str, port: int) -> None:
        self.node, self.port = (host, port), 0
        self.lost, self._dropping = False, False
        self._tasks: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> LossyRelay:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def start_dropping(self) -> None:
        """Drop all responses from now on, and refuse new connections."""
        self._dropping = True
        self._server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            from_node, to_node = await asyncio.open_connection(*self.node)
            directions = [
                asyncio.ensure_future(self._forward_requests(reader, to_node)),
                asyncio.ensure_future(self._forward_responses(from_node, writer)),
            ]
            self._tasks.update(directions)
            await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
            for each in (writer, to_node):
                each.transport.abort()

    async def _forward_requests(self, reader: asyncio.StreamReader, to_node: asyncio.StreamWriter) -> None:
        while data := await reader.read(1 << 16):
            to_node.write(data)
            if self._dropping:
                self.lost = True
                await to_node.drain()
                await asyncio.sleep(BREAK_DELAY_S)
                return

    async def _forward_responses(self, from_node: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await from_node.read(1 << 16):
            if not self._dropping:
                writer.write(data)
