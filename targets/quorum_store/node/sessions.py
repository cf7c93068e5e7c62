"""Session guarantees: a client sends the tags that it has seen, and gets no older data, even from another node.

Answers contain the tag of the value read or written. The client keeps these for each key, and sends the greatest relevant one back as
"after". A write then gets a greater tag. If a read finds only older data, other replicas are asked until the deadline, and then it fails.
Each guarantee is a switch that selects the tags to send:

    read-your-writes     with reads, the tags of its own writes
    monotonic-reads      with reads, the tags of its reads
    monotonic-writes     with writes, the tags of its own writes
    writes-follow-reads  with writes, the tags of its reads

Source: Terry, Demers, Petersen, Spreitzer, Theimer, Welch: Session guarantees for weakly consistent replicated data, PDIS 1994.
"""

from __future__ import annotations

import asyncio
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.quorum import Failure, QuorumRequest

from . import kind_lww


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add read and write of registers, with "after" in requests and "tag" in answers."""

    async def read(message: Message, deadline: float) -> Any:
        key, after = message["key"], message.get("after") or kind_lww.EMPTY[0]
        plan = node.levels.plan(key, message)
        state = await node.coordinator.fetch(plan, "lww", key, deadline)
        if state[0] < after:
            # The R replicas that answered are all behind the session's tag (`state[0]` is their greatest), so ask all N.
            node.count("reads that waited for their session")
            asking_all = node.replicas.ask(
                node.levels.plan(key, {"level": "ALL"}).names, {"op": "get", "kind": "lww", "key": key}, deadline
            )
            state = await first_after(asking_all, after)
        node.stamps.observe(state[0][0])
        return {"value": kind_lww.show(state), "tag": state[0]}

    async def first_after(asking: QuorumRequest, after: list[Any]) -> Any:
        """Return the state of the first replica that has reached `after`."""
        waiting = set(asking.tasks.values())
        try:
            while waiting:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    answer = task.result()
                    if answer is not None and answer["state"][0] >= after:
                        return answer["state"]
            raise Failure("no replica that answered is recent enough for this session", definite=True)
        finally:
            asking.stop()

    async def write(message: Message, deadline: float) -> Any:
        key, after = message["key"], message.get("after") or kind_lww.EMPTY[0]
        number = max(node.stamps.next(), after[0] + 1)
        node.stamps.observe(number)
        tag = node.cells.new_tag(number)
        await node.coordinator.store(node.levels.plan(key, message), "lww", key, kind_lww.write(tag, message["value"]), deadline)
        return {"tag": tag}

    node.client_ops.update(read=read, write=write)
