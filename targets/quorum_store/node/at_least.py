"""Reads of a projection at a version: a node answers once its read model has reached the version that the reader knows.

Otherwise a client that reads from a lagging read model right after an append does not see its own event, and may append it again. Answers
contain the version, which the client sends back as "at_least". If the read model does not reach it within the timeout, the request fails,
and the reader may ask another node.

Source: Terry et al.: Session guarantees for weakly consistent replicated data, PDIS 1994; Young: CQRS documents, 2010.
"""

from __future__ import annotations

import asyncio
import time
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.quorum import Failure

from . import account


def install(node: Node, settings: dict[str, Any]) -> None:
    """Make the operation `projection` wait for the version in "at_least"."""
    read_without_waiting = node.client_ops["projection"]

    async def read(message: Message, deadline: float) -> Message:
        wanted = message.get("at_least", 0)
        node.events.checked(account.version_problem(wanted))
        answer = dict(await read_without_waiting(message, deadline))
        while answer["version"] < wanted:
            remaining_s = deadline - time.monotonic()
            if remaining_s <= 0:
                raise Failure(f"the read model is at version {answer['version']}, not yet at {wanted}", definite=True)
            # Sleep until the read model changes for any account, then look again.
            change: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            node.projection.waiting.append(change)
            await asyncio.wait({change}, timeout=remaining_s)
            answer = dict(await read_without_waiting(message, deadline))
        return answer

    node.client_ops["projection"] = read
