"""Receives everything that a queue holds, either to remove it or only to read it.

RabbitMQ cannot show a queue without delivering its messages. So the reader publishes an end marker and consumes until it arrives: queues
are FIFO, so everything that was there before has then been delivered. Only one client of the run does this at a time
(`QueueRegistry.read_locks`), because others would find the queue empty while this one may still requeue everything.
"""

from __future__ import annotations

import asyncio
import secrets
import time

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.rabbitmq.connection import Message
from splitbrain.targets.rabbitmq.topology import new_connection

END_MARKER_PREFIX = b"end of what was there: "
POLL_INTERVAL_S = 0.01
STRAGGLER_WAIT_S = 0.3  # messages that another client has just requeued may still arrive after the marker
REQUEUE_WAIT_S = 0.5  # how long requeued messages may take to reappear in the queue


class QueueContents:
    """A consumer of one whole queue. `found` has the messages received so far, including end markers.

    It has its own connection, because closing that requeues everything.
    """

    def __init__(self, access: Access, queue: str) -> None:
        self.queue, self.found = queue, list[Message]()
        self._connection = new_connection(access)
        self._end_marker = END_MARKER_PREFIX + secrets.token_hex(8).encode()
        self._previous_count = -1  # the number of messages at the last call of `has_grown`
        self._marker_arrived_at = 0.0  # 0: not yet

    async def open(self, requeued_count: int) -> None:
        """Start consuming, after briefly waiting for the `requeued_count` elements that the previous reader gave back."""
        await self._connection.open()
        deadline = time.monotonic() + REQUEUE_WAIT_S
        while await self._connection.count(self.queue) < requeued_count and time.monotonic() < deadline:
            await asyncio.sleep(POLL_INTERVAL_S)
        await self._connection.consume(self.queue, self._on_message)
        await self._connection.publish(self.queue, self._end_marker)

    def _on_message(self, message: Message) -> None:
        self.found.append(message)
        if message.body == self._end_marker:
            self._marker_arrived_at = time.monotonic()

    async def wait_until_complete(self, deadline: float) -> bool:
        """Wait until everything has arrived and return True, or return False at the deadline."""
        while time.monotonic() < deadline:
            if self._connection.broken:
                raise Definite("the connection was closed, so all messages are requeued")
            if self._marker_arrived_at and time.monotonic() > self._marker_arrived_at + STRAGGLER_WAIT_S:
                return True
            await asyncio.sleep(POLL_INTERVAL_S)
        return False

    def has_grown(self) -> bool:
        """Return whether more messages have arrived since the last call. If not, the server may have dropped the consumer."""
        self._previous_count, before = len(self.found), self._previous_count
        return self._previous_count > before

    def elements(self) -> list[bytes]:
        """Return the bodies of the received messages, without end markers."""
        return [message.body for message in self.found if not message.body.startswith(END_MARKER_PREFIX)]

    async def acknowledge_all(self) -> None:
        """Acknowledge everything received. Raise Indefinite if the outcome is unknown."""
        await self._connection.ack(self.found[-1].tag, and_before=True)
        self.close()

    async def requeue(self) -> None:
        """Requeue the elements, and remove the end markers."""
        try:
            for message in self.found:
                if message.body.startswith(END_MARKER_PREFIX):
                    await self._connection.ack(message.tag)
        except Indefinite as error:
            raise Definite(str(error)) from error
        finally:
            self.close()

    def close(self) -> None:
        """Close the connection, which requeues everything that was not acknowledged."""
        self._connection.abort()
