"""RabbitMQ streams as logs and sets: reading removes nothing, and each node reads from its own replica.

Streams are replicated differently from queues, and confirm a message before it is synced to disk. They are accessed through AMQP, which
needs no plugin, but reveals offsets only to consumers and does not say where a stream ends. So a reader publishes a marker: once that
arrives, it has everything that was confirmed before.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import uuid
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.rabbitmq.client import Publisher, QueueRegistry
from splitbrain.targets.rabbitmq.connection import Message
from splitbrain.targets.rabbitmq.topology import new_connection

MARKER_PREFIX = b"mark "  # no JSON begins like this
ACK_EVERY = 1000  # messages; the server limits how many may be unacknowledged


class StreamConsumer:
    """A consumer of one stream, with its own connection, that starts at `offset`."""

    def __init__(self, access: Access, offset: int = 0) -> None:
        self.connection, self.offset = new_connection(access), offset
        self._inbox: asyncio.Queue[Message] = asyncio.Queue()
        self._stream = ""

    async def start(self, stream: str) -> None:
        """Start consuming the stream, unless already started."""
        if not self._stream:
            await self.connection.open()
            await self.connection.consume(stream, self._inbox.put_nowait, self.offset)
            self._stream = stream

    async def read(self, min_count: float) -> list[list[Any]]:
        """Return [offset, value] for the messages that have arrived.

        Wait until there are `min_count` of them, or until all messages that were confirmed before this call have arrived.
        """
        marker, records = MARKER_PREFIX + uuid.uuid4().hex.encode(), list[list[Any]]()
        if min_count:
            await self.connection.publish(self._stream, marker)
        async with asyncio.timeout(self.connection.timeout_s):
            while len(records) < min_count or not self._inbox.empty():
                message = await self._inbox.get()
                # Our marker has arrived, so there is nothing more to wait for. Markers of other reads are skipped.
                if message.body == marker:
                    min_count = 0
                elif not message.body.startswith(MARKER_PREFIX):
                    records.append([message.offset, json.loads(message.body)])
                if message.tag % ACK_EVERY == 0:
                    await self.connection.ack(message.tag, and_before=True)
        return records

    async def aclose(self) -> None:
        """Close the connection."""
        await self.connection.close()


class StreamClient(Publisher):
    """The client for streams, with the capabilities Log and Set."""

    def __init__(self, access: Access, queues: QueueRegistry | None = None) -> None:
        super().__init__(access, queues)
        self._readers: dict[str, StreamConsumer] = {}

    async def close(self) -> None:
        """Close all connections."""
        await self.assign(())
        await super().close()

    async def send(self, topic: str, value: Any, ext: Ext = None) -> None:
        """Append a message. RabbitMQ does not report its offset."""
        await self._publish(topic, value)

    async def assign(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Read these streams from now on, each from this client's current position."""
        for topic in self._readers.keys() - set(topics):
            await self._readers.pop(topic).aclose()
        self._readers = {topic: self._readers.get(topic) or StreamConsumer(self.access) for topic in topics}

    async def subscribe(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Raise Definite: streams have no consumer groups."""
        raise Definite("RabbitMQ streams do not support consumer groups: omit -w subscribe=true")

    async def seek(self, topic: str, offset: int, ext: Ext = None) -> None:
        """Continue reading a stream at this offset."""
        await self._readers[topic].aclose()
        self._readers[topic] = StreamConsumer(self.access, offset)

    async def poll(self, ext: Ext = None) -> dict[str, list[list[Any]]]:
        """Return the messages since the last poll. The result is empty only if there are no more."""
        if not self._readers:
            raise Definite("not sent: this connection has no topics yet")
        try:
            for topic, reader in self._readers.items():
                await reader.start((await self._prepare_queue(topic))[1])
            # First take what has arrived. If that is nothing, use markers to make sure that there is no more.
            return await self._read(0) or await self._read(1)
        except Definite as error:  # other readers have moved on, so this client must not poll again
            raise Indefinite(str(error)) from error

    async def _read(self, min_count: int) -> dict[str, list[list[Any]]]:
        records = {topic: await reader.read(min_count) for topic, reader in self._readers.items()}
        return {topic: pairs for topic, pairs in records.items() if pairs}

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element to a set, which is a stream of its elements."""
        await self._publish(name, element)

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements in this node's replica."""
        _, stream = await self._prepare_queue(name)
        async with contextlib.aclosing(StreamConsumer(self.access)) as reader:
            await reader.start(stream)
            return [value for _, value in await reader.read(math.inf)]
