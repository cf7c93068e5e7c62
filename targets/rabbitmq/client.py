"""The RabbitMQ client: queues with publisher confirms and consumer acknowledgements.

Like an application, a client publishes to the node that it is connected to, and RabbitMQ routes the message to the queue. A message that
was delivered but not acknowledged is requeued when its channel closes.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections import defaultdict
from collections.abc import Awaitable, Mapping
from typing import Any, ClassVar, TypeVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import AckQueue, ErrorTable, Ext, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.rabbitmq.connection import Message, RabbitConnection
from splitbrain.targets.rabbitmq.contents import QueueContents
from splitbrain.targets.rabbitmq.topology import QUEUE_PREFIX, connect, dead_letter_queue_name, list_queue_name, new_connection

T = TypeVar("T")
QUEUE_TYPES: Mapping[str, str] = {"quorum": "quorum", "classic": "classic", "mirrored": "classic", "stream": "stream"}


class QueueRegistry:
    """State that all clients of a run share.

    known            the queues that have been created
    declare_lock     held while a queue is being created
    read_locks       queue -> the lock that a client holds while it reads the whole queue
    requeued_counts  queue -> the number of elements that the last whole read gave back
    home             the direct way to the node on which each queue must be created; None if any will do
    """

    def __init__(self) -> None:
        self.known: dict[str, None] = {}  # in order of first use
        self.declare_lock = asyncio.Lock()
        self.read_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.requeued_counts: dict[str, int] = {}
        self.home: Access | None = None


class Publisher:
    """The base of both clients: a connection to one node, which declares queues and publishes to them."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))

    def __init__(self, access: Access, queues: QueueRegistry | None = None) -> None:
        self.access, self.queues = access, queues or QueueRegistry()
        self._connection: RabbitConnection = new_connection(access)
        self._declared: set[str] = set()  # queues declared on this connection, as applications do after connecting

    async def open(self) -> None:
        """Connect. Raise Definite outside a run (`splitbrain diff`), because queues cannot be read without changing them."""
        if not self.access.site.run_id:
            raise Definite("RabbitMQ's nodes cannot be compared: reading a queue changes it")
        await self._connection.open()

    async def close(self) -> None:
        """Close the connection."""
        await self._connection.close()

    async def _prepare_queue(self, name: str) -> tuple[RabbitConnection, str]:
        """Reconnect and declare the queue if necessary. Return the connection and the queue's full name."""
        if self._connection.broken:
            self._connection, self._declared = new_connection(self.access), set()
            await self._connection.open()
        queue = QUEUE_PREFIX + name
        if queue not in self._declared:
            await self._declare_queue(queue)
        return self._connection, queue

    async def _declare_queue(self, queue: str) -> None:
        """Declare a queue. Its name is put on the run's list first, so that it can be cleaned up however the run ends."""
        connection, kind = self._connection, QUEUE_TYPES[self.access.options["queue"]]
        prefix = f"{self.access.site.run_id}-"
        dead_letters = dead_letter_queue_name(prefix) if self.access.node.instance is not None else ""
        try:
            if queue not in self.queues.known:
                # a queue refuses messages while it is being created
                async with asyncio.timeout(self.access.timeout_s / 2), self.queues.declare_lock:
                    if queue not in self.queues.known:
                        list_queue = list_queue_name(prefix)
                        await connection.declare(list_queue, "quorum", dead_letters)
                        await connection.publish(list_queue, queue.encode())
                        await self._create_queue(queue, kind, dead_letters)
                        self.queues.known[queue] = None
            await connection.declare(queue, kind, dead_letters, is_local=self.queues.home is not None)
        except (Indefinite, TimeoutError) as error:
            raise Definite(f"not sent, the queue does not exist yet: {error}") from error
        self._declared.add(queue)

    async def _create_queue(self, queue: str, kind: str, dead_letters: str) -> None:
        home = self.queues.home
        if home is None:
            await self._connection.declare(queue, kind, dead_letters)
            return
        # With --via, every address of the client's own site leads to the proxy, which would choose any node.
        async with connect(self.access._replace(node=home.node, site=home.site)) as connection:
            await connection.declare(queue, kind, dead_letters, is_local=True)

    async def _publish(self, name: str, value: Any) -> None:
        connection, queue = await self._prepare_queue(name)
        await connection.publish(queue, json.dumps(value).encode())


class RabbitClient(Publisher):
    """The client for queues, with the capabilities Queue, AckQueue and Set."""

    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {AckQueue: {"dequeue": "receive"}}

    def __init__(self, access: Access, queues: QueueRegistry | None = None) -> None:
        super().__init__(access, queues)
        self._contents: QueueContents | None = None  # set while this client is reading a whole queue

    async def close(self) -> None:
        """Close the connection. Unacknowledged messages are redelivered."""
        self._release_contents()
        await super().close()

    async def enqueue(self, name: str, value: Any, ext: Ext = None) -> None:
        """Publish a persistent message, and wait until RabbitMQ confirms it."""
        await self._publish(name, value)

    async def dequeue(self, name: str, ext: Ext = None) -> Any:
        """Take the first message with automatic acknowledgement. Return None if there is none."""
        connection, queue = await self._prepare_queue(name)
        return _decode_message(await connection.get_auto_ack(queue))

    async def receive(self, name: str, ext: Ext = None) -> Any:
        """Return the first message, which must still be acknowledged, or None if there is none."""
        connection, queue = await self._prepare_queue(name)
        message = await connection.get(queue)
        return None if message is None else Result(_decode_message(message), {"delivery": message.tag})

    async def ack(self, name: str, delivery: int, ext: Ext = None) -> None:
        """Acknowledge a delivery on the channel that it came from."""
        await self._connection.ack(delivery)

    async def drain(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all remaining values. If there are too many for one call, the next call continues."""
        contents = await self._read_whole_queue(name)
        values = [json.loads(body) for body in contents.elements()]
        try:
            await contents.acknowledge_all()
        finally:
            self._release_contents()
        self.queues.requeued_counts.pop(contents.queue, None)
        return values

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element to a set, which is a queue that is never consumed."""
        await self.enqueue(name, element)

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return everything that a consumer on this node would receive, and requeue it."""
        contents = await self._read_whole_queue(name)
        values = [json.loads(body) for body in contents.elements()]
        try:
            await contents.requeue()
        finally:
            self._release_contents()
        self.queues.requeued_counts[contents.queue] = len(values)
        return values

    async def _read_whole_queue(self, name: str) -> QueueContents:
        """Receive everything that the queue holds. Raise Definite if that takes longer than one call may."""
        _, queue = await self._prepare_queue(name)
        deadline = time.monotonic() + 0.75 * self.access.timeout_s
        # Begin a whole read, unless the previous call ran out of time and left one to continue.
        if self._contents is None:
            try:
                async with asyncio.timeout(0.5 * self.access.timeout_s):
                    await self.queues.read_locks[queue].acquire()
            except TimeoutError as error:
                raise Definite("not sent: another client is reading the whole queue") from error
            self._contents = QueueContents(self.access, queue)
            await self._release_on_error(self._contents.open(self.queues.requeued_counts.get(queue, 0)))
        contents = self._contents
        if not await self._release_on_error(contents.wait_until_complete(deadline)):
            # Keep the read for the next call only while it makes progress.
            if not contents.has_grown():
                self._release_contents()
            raise Definite(f"received {len(contents.found)} messages, but more remain")
        return contents

    async def _release_on_error(self, awaitable: Awaitable[T]) -> T:
        """Await a step of a whole read. Any error requeues everything and is definite, since nothing has been acknowledged yet."""
        try:
            return await awaitable
        except Indefinite as error:
            self._release_contents()
            raise Definite(str(error)) from error
        except BaseException:
            self._release_contents()
            raise

    def _release_contents(self) -> None:
        """End the whole read, if there is one: requeue what is unacknowledged, and release the queue's read lock."""
        if self._contents is not None:
            self._contents.close()
            self.queues.read_locks[self._contents.queue].release()
        self._contents = None


def _decode_message(message: Message | None) -> Any:
    return None if message is None else json.loads(message.body)
