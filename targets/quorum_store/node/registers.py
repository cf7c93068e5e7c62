"""Last-write-wins registers by quorums: the pattern of Dynamo and its successors, with its anomalies.

With R + W <= N a read may miss an acknowledged write. Whatever N, R and W are, wall clock timestamps lose a write if an earlier one's clock
was ahead. And a write that reached too few replicas is seen by some reads and not by others.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

from . import kind_lww


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations read {key}, write {key, value} and delete {key}. Each may carry n, r, w or level."""

    async def write(message: Message, deadline: float) -> None:
        await put(message, message["value"], False, deadline)

    async def delete(message: Message, deadline: float) -> None:
        await put(message, None, True, deadline)

    async def put(message: Message, value: Any, deleted: bool, deadline: float) -> None:
        key = message["key"]
        plan = node.levels.plan(key, message)
        state = kind_lww.write(node.cells.new_tag(node.stamps.next()), value, deleted)
        await node.coordinator.store(plan, "lww", key, state, deadline)

    async def read(message: Message, deadline: float) -> Any:
        key = message["key"]
        state = await node.coordinator.fetch(node.levels.plan(key, message), "lww", key, deadline)
        node.stamps.observe(state[0][0])  # the timestamp in the tag: a logical clock orders later writes after this value
        return kind_lww.show(state)

    def observe_stamp(kind: str, key: str) -> None:
        if kind == "lww":
            node.stamps.observe(node.cells.get(kind, key)[0][0])

    node.cells.applied.append(observe_stamp)
    node.client_ops.update(read=read, write=write, delete=delete)
