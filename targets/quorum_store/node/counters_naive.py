"""The naive counter in a last-write-wins register: read the value, add, and write it back.

It shows the anomaly that counters.py prevents: if two increments read the same value, one is lost, with any quorum.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

from . import kind_lww


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations count {name, amount} and value {name}."""

    async def count(message: Message, deadline: float) -> None:
        current = await value(message, deadline)
        name = message["name"]
        state = kind_lww.write(node.cells.new_tag(node.stamps.next()), current + int(message["amount"]))
        await node.coordinator.store(node.levels.plan(name, message), "lww", name, state, deadline)

    async def value(message: Message, deadline: float) -> Any:
        name = message["name"]
        state = await node.coordinator.fetch(node.levels.plan(name, message), "lww", name, deadline)
        node.stamps.observe(state[0][0])
        return kind_lww.show(state) or 0

    node.client_ops.update(count=count, value=value)
