"""order_service's clients: one for the application, which the `orders` workload uses, and one that reads a database's own data.

Load goes to the application; the databases are read only to compare them. The application speaks quorum_store's protocol, one JSON object
per line, and marks each failure as definite or not.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.order_service.app.database import Command, RedisError, encode_command, read_reply
from splitbrain.targets.quorum_store.client import PORT, QuorumClient


class OrderClient(QuorumClient):
    """A client of one instance of the application."""

    read = write = cas = add = remove = elements = None  # type: ignore[assignment]

    async def offer(self, offer: str, units: int, closes: float, ext: Ext = None) -> None:
        """Open an offer with this number of units. `closes` is in seconds since 1970."""
        await self._call({"op": "offer", "offer": offer, "units": units, "closes": float(closes)})

    async def order(self, offer: str, order: str, ext: Ext = None) -> int:
        """Order a unit and return its number."""
        return int(await self._call({"op": "order", "offer": offer, "order": order}))

    async def change(self, offer: str, order: str, text: Any, ext: Ext = None) -> None:
        """Give an order a new text."""
        await self._call({"op": "change", "offer": offer, "order": order, "text": text})

    async def orders(self, offers: Sequence[str], ext: Ext = None) -> Mapping[str, Any]:
        """Return offer -> order -> {"unit", "text"}."""
        found: Mapping[str, Any] = await self._call({"op": "orders", "offers": list(offers)})
        return found

    async def dump(self, prefix: str = "", ext: Ext = None) -> Mapping[str, Any]:
        """Return nothing: an instance has no data of its own."""
        return {}

    async def report(self) -> Mapping[str, Any]:
        """Return the report of the offers that differ between databases."""
        found: Mapping[str, Any] = await self._call({"op": "report"})
        return found


class DatabaseClient:
    """A client of one Redis server."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))

    def __init__(self, access: Access) -> None:
        self.access = access
        self.writer: asyncio.StreamWriter | None = None

    async def open(self) -> None:
        """Connect, within the op's timeout."""
        connecting = asyncio.open_connection(*self.access.endpoint(PORT), limit=1 << 26)
        self.reader, self.writer = await asyncio.wait_for(connecting, self.access.timeout_s)

    async def close(self) -> None:
        """Close the connection at once."""
        if self.writer is not None:
            self.writer.transport.abort()

    async def dump(self, prefix: str = "", ext: Ext = None) -> Mapping[str, Any]:
        """Return offer -> its sorted entries in this database."""
        (redis_keys,) = await self.ask(["KEYS", "gset/*"])
        chosen = sorted(redis_key for redis_key in redis_keys if redis_key.startswith(f"gset/{prefix}"))
        sets = await self.ask(*(["SMEMBERS", redis_key] for redis_key in chosen))
        return {
            redis_key.partition("/")[2]: [json.loads(text) for text in sorted(texts)] for redis_key, texts in zip(chosen, sets, strict=True)
        }

    async def ask(self, *commands: Command) -> list[Any]:
        """Send the commands and return their replies. Raise RedisError if one of them is an error."""
        assert self.writer is not None, "open() comes first"
        self.writer.write(b"".join(map(encode_command, commands)))
        replies = [await asyncio.wait_for(read_reply(self.reader), self.access.timeout_s) for _ in commands]
        if errors := [reply for reply in replies if isinstance(reply, RedisError)]:
            raise errors[0]
        return replies
