"""Grow-only sets by quorums (kind_gset.py).

A set needs no order of writes, so nothing is overwritten. A missing element is therefore missing on a replica, which shows the effect of
hints, repairs and quorums.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime import kind_gset
from splitbrain.targets.quorum_runtime.node import Message, Node


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations add {name, element} and elements {name}. Each may carry n, r, w or level."""

    async def add(message: Message, deadline: float) -> None:
        plan = node.levels.plan(message["name"], message)
        await node.coordinator.store(plan, "gset", message["name"], kind_gset.write(message["element"]), deadline)

    async def elements(message: Message, deadline: float) -> list[Any]:
        plan = node.levels.plan(message["name"], message)
        found: list[Any] = kind_gset.show(await node.coordinator.fetch(plan, "gset", message["name"], deadline))
        return found

    node.client_ops.update(add=add, elements=elements)
