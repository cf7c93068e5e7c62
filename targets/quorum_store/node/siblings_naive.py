"""The operations of siblings.py on last-write-wins registers: there is only one value, and the context is ignored.

It shows the anomaly that siblings.py prevents: if two clients read, merge and write back, one destroys the other's additions.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add siblings {key} -> {"values", "context"} and replace {key, value}."""

    async def siblings(message: Message, deadline: float) -> Any:
        value = await node.client_ops["read"](message, deadline)
        return {"values": [] if value is None else [value], "context": {}}

    async def replace(message: Message, deadline: float) -> None:
        await node.client_ops["write"](message, deadline)

    node.client_ops.update(siblings=siblings, replace=replace)
