"""The naive compare-and-set over last-write-wins registers: read, compare, write.

It shows the anomaly that paxos.py prevents. Nothing stops another change between the comparison and the write, so two clients that read the
same old value both succeed.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.cells import same_json
from splitbrain.targets.quorum_runtime.node import Message, Node


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operation cas {key, old, new} -> bool."""

    async def cas(message: Message, deadline: float) -> bool:
        value = await node.client_ops["read"](message, deadline)
        if not same_json(value, message["old"]):
            return False
        await node.client_ops["write"]({**message, "value": message["new"]}, deadline)
        return True

    node.client_ops["cas"] = cas
