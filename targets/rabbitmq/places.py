"""Connects to nodes, and names and deletes a run's queues.

Only the management plugin can list queues, and it may be missing. So a run keeps the list of its queues in a queue of its own.
"""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager

from splitbrain.harness.target import Access
from splitbrain.targets.database import opening
from splitbrain.targets.rabbitmq.wire import Wire

PORT, MANAGEMENT = 5672, 15672
OURS = "splitbrain."  # of every queue that a run creates
JOINED = f"{OURS}joined"  # n1 declares this exchange, so a node that has it has joined n1's cluster


def names_of(prefix: str) -> str:
    """Return the name of the queue that lists a run's other queues. `prefix` is the run's prefix."""
    return f"{OURS}{prefix}.names"


def wire_to(access: Access) -> Wire:
    """Return an unopened connection to the node."""
    return Wire(access.endpoint(access.node.port("client", PORT)), access.options, access.timeout_s)


def wire(access: Access) -> AbstractAsyncContextManager[Wire]:
    """Return a context manager with an open connection to the node."""
    return opening(wire_to(access))


async def remove(connection: Wire, prefix: str) -> int:
    """Delete the queues on the run's list, and then the list. Return how many were listed."""
    list_queue, found = names_of(prefix), set()
    if not await connection.exists(list_queue):
        return 0
    while (message := await connection.get(list_queue)) is not None:
        found.add(message.body.decode())
    for queue in sorted(found):
        await connection.delete(queue)
    await connection.delete(list_queue)
    return len(found)
