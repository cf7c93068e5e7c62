"""Connects to nodes, and names and deletes a run's queues.

Only the management plugin can list queues, and it may be missing. So a run keeps the list of its queues in a queue of its own.

On an attached system a policy may drop a run's messages, and send them to the owner's dead-letter exchange. So the run's queues name their
own dead-letter queue, which takes precedence. It begins with one marker: anything else there at the end shows that a policy dropped some.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import AbstractAsyncContextManager

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.database import opening
from splitbrain.targets.rabbitmq.connection import RabbitConnection

PORT, MANAGEMENT_PORT = 5672, 15672
QUEUE_PREFIX = "splitbrain."  # of every queue that a run creates
JOINED_EXCHANGE = f"{QUEUE_PREFIX}joined"  # n1 declares this exchange, so a node that has it has joined n1's cluster
DEAD_LETTER_MARKER = b"nothing was dropped"


def list_queue_name(prefix: str) -> str:
    """Return the name of the queue that lists a run's other queues. `prefix` is the run's prefix."""
    return f"{QUEUE_PREFIX}{prefix}.names"


def dead_letter_queue_name(prefix: str) -> str:
    """Return the name of the queue that gets the messages that a run's other queues drop."""
    return f"{QUEUE_PREFIX}{prefix}.dropped"


def new_connection(access: Access) -> RabbitConnection:
    """Return an unopened connection to the node."""
    return RabbitConnection(access.endpoint(access.node.port("client", PORT)), access.connection_options, access.timeout_s)


def connect(access: Access) -> AbstractAsyncContextManager[RabbitConnection]:
    """Return a context manager with an open connection to the node."""
    return opening(new_connection(access))


async def create_dead_letter_queue(connection: RabbitConnection, prefix: str, kind: str) -> None:
    """Create the run's dead-letter queue with its marker. Raise SetupError if an alarm blocks that first message."""
    queue = dead_letter_queue_name(prefix)
    await connection.delete(queue)  # an earlier attempt may have left a marker
    await connection.declare(queue, kind, f"{queue}.nowhere")
    publishing = asyncio.ensure_future(connection.publish(queue, DEAD_LETTER_MARKER))
    try:
        while not (await asyncio.wait({publishing}, timeout=0.1))[0]:
            if await connection.is_blocked():
                raise SetupError("it has a memory or disk alarm, which blocks all publishers", way_out="see rabbitmq-diagnostics alarms")
        await publishing
    finally:
        publishing.cancel()


async def has_dropped_messages(connection: RabbitConnection, prefix: str) -> bool:
    """Return whether the dead-letter queue has more than its marker, or has lost that, as it does once a TTL has passed."""
    queue = dead_letter_queue_name(prefix)
    if not await connection.exists(queue) or await connection.count(queue) > 1:
        return True
    message = await connection.get(queue)
    return message is None or message.body != DEAD_LETTER_MARKER


async def delete_run_queues(connection: RabbitConnection, prefix: str, known: Iterable[str] = ()) -> int:
    """Delete the run's dead-letter queue, the queues on its list, and then the list. Return how many were listed.

    `known` names queues that this process has created, since a policy may have dropped them from the list.
    """
    list_queue, queues = list_queue_name(prefix), {queue for queue in known if queue.startswith(QUEUE_PREFIX + prefix)}
    for queue in sorted(queues):
        await connection.delete(queue)
    await connection.delete(dead_letter_queue_name(prefix))
    if not await connection.exists(list_queue):
        return 0
    while (message := await connection.get(list_queue)) is not None:
        if (queue := message.body.decode()) not in queues:
            await connection.delete(queue)
            queues.add(queue)
    await connection.delete(list_queue)
    return len(queues)
