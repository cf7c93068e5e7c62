"""Logs and watched keys on JetStream: clients read messages in stream order.

A message's sequence number serves as its offset and as its revision. A reader may lag behind, so an empty poll is checked against the
stream's leader.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from typing import Any
from urllib.parse import unquote

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.nats.connection import ConnectionClosed
from splitbrain.targets.nats.reader import StreamReader
from splitbrain.targets.nats.run_streams import RunStreams
from splitbrain.targets.nats.streams import to_subject_token

GROUP_POLL_WAIT_S = 0.05


class Logs(RunStreams):
    """A mixin with the capabilities Log and WatchedKeys."""

    def __init__(self, access: Access) -> None:
        super().__init__(access)
        self._positions: dict[str, int] = {}  # topic -> sequence number of the last message polled
        self._readers: dict[str, StreamReader] = {}
        self._group = ""  # the consumer group, if this client has subscribed to one
        self._consumed = 0  # how many messages all polls have consumed

    async def send(self, topic: str, value: Any, ext: Ext = None) -> int:
        """Append a message, and return its sequence number as the offset."""
        return await self.append_message("messages", (to_subject_token(topic),), value)

    async def assign(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Read these topics from now on, each from this client's current position."""
        for topic in self._readers.keys() - set(topics):
            await self._readers.pop(topic).aclose()
        self._positions, self._group = {topic: self._positions.get(topic, 0) for topic in topics}, ""

    async def subscribe(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Join a consumer group for these topics: each message goes to one client of the group."""
        await self.assign(topics)
        self._group = (ext or {})["group"]

    async def seek(self, topic: str, offset: int, ext: Ext = None) -> None:
        """Continue reading a topic at this offset."""
        if topic in self._readers:
            await self._readers.pop(topic).aclose()
        self._positions[topic] = max(0, offset - 1)

    async def poll(self, ext: Ext = None) -> dict[str, list[list[Any]]]:
        """Return the messages since the last poll. If none has arrived, ask the stream's leader whether there are more."""
        consumed_before = self._consumed
        try:
            return await self._poll()
        except (Definite, ConnectionClosed) as error:
            if self._consumed == consumed_before:
                raise
            raise Indefinite(str(error)) from error  # messages were consumed and not returned, so this client must not poll again

    async def _poll(self) -> dict[str, list[list[Any]]]:
        if self._group:
            records = {topic: await self._poll_group(topic) for topic in self._positions}
            return {topic: pairs for topic, pairs in records.items() if pairs}
        # First take what has arrived, without waiting. If that is nothing, wait for each topic's last message on the leader.
        records = {topic: await self._read_topic(topic, 0) for topic in self._positions}
        if not any(records.values()):
            records = {
                topic: await self._read_topic(topic, (await self.read_last_message("messages", to_subject_token(topic)))[1])
                for topic in self._positions
            }
        return {topic: pairs for topic, pairs in records.items() if pairs}

    async def _read_topic(self, topic: str, until: int) -> list[list[Any]]:
        """Return [offset, value] for the messages that have arrived, waiting for all up to sequence number `until`."""
        if topic not in self._readers:
            location = await self.ensure_stream("messages"), self.subject("messages", to_subject_token(topic))
            self._readers[topic] = await StreamReader(self.connection, *location, self._positions[topic] + 1).open()
        reader, records = self._readers[topic], []
        while reader.has_pending or self._positions[topic] < until:
            # Count before reading: if `next` fails, it may already have used up a delivery.
            self._consumed += 1
            message = await reader.next()
            records.append([message.number, message.value])
            self._positions[topic] = message.number
        return records

    async def _poll_group(self, topic: str) -> list[list[Any]]:
        """Take and acknowledge one of the group's messages, if there is one. If the acknowledgement is lost, it is redelivered."""
        message = await self.pull_message(await self.ensure_consumer("messages", topic, self._group), GROUP_POLL_WAIT_S)
        if message is None:
            return []
        await self.connection.ask(message.reply)
        self._consumed += 1
        return [[message.metadata.sequence.stream, json.loads(message.data)]]

    async def put(self, key: str, value: Any, ext: Ext = None) -> Any:
        """Write a watched key. Its revision is the message's sequence number."""
        return Result(None, {"revision": await self.append_message("changes", (to_subject_token(key),), {"value": value})})

    async def delete(self, key: str, ext: Ext = None) -> Any:
        """Delete a watched key by appending a message without a value."""
        return Result(None, {"revision": await self.append_message("changes", (to_subject_token(key),), None)})

    async def watch(self, prefix: str, from_revision: int, ext: Ext = None) -> AsyncIterator[Any]:
        """Yield all changes to keys with this prefix after a revision."""
        changes = StreamReader(self.connection, await self.ensure_stream("changes"), self.subject("changes", "*"), from_revision + 1)
        async with contextlib.aclosing(await changes.open()) as reader:
            while True:
                message = await reader.next()
                key = unquote(message.subject.rpartition(".")[2])
                if key.startswith(prefix):
                    kind, value = ("delete", None) if message.value is None else ("put", message.value["value"])
                    yield {"revision": message.number, "key": key, "kind": kind, "value": value}
