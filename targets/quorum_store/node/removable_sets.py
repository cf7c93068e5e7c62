"""Sets whose elements can be removed: each element is a last-write-wins cell that says whether it is present.

A removal is stored as a tombstone, which must be kept as long as a replica that missed it may return; otherwise the element comes back
(tombstones.py). The elements of a set are stored on the same nodes (`partition_key`), so one request to R replicas returns the whole set.

Source: DeCandia et al.: Dynamo, SOSP 2007, 4.4 (a shopping cart's deleted items resurface); Cassandra's tombstones.
"""

from __future__ import annotations

import json
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

from . import kind_lww


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations add {name, element}, remove {name, element} and elements {name}. Each may carry n, r, w or level."""

    async def put(message: Message, deadline: float, deleted: bool) -> None:
        name, element = message["name"], message["element"]
        state = kind_lww.write(node.cells.new_tag(node.stamps.next()), None if deleted else element, deleted)
        await node.coordinator.store(node.levels.plan(name, message), "lww", element_key(name, element), state, deadline)

    async def add(message: Message, deadline: float) -> None:
        await put(message, deadline, deleted=False)

    async def remove(message: Message, deadline: float) -> None:
        await put(message, deadline, deleted=True)

    async def elements(message: Message, deadline: float) -> list[Any]:
        plan = node.levels.plan(message["name"], message)
        cells = await node.coordinator.fetch_all(plan, "lww", element_key(message["name"]), deadline)
        for tag, _, _ in cells.values():
            node.stamps.observe(tag[0])  # a remove based on this read must get a greater stamp
        return [state[1] for state in cells.values() if not state[2]]  # a state is [tag, element, deleted]

    node.client_ops.update(add=add, remove=remove, elements=elements)


def element_key(name: str, *element: Any) -> str:
    """Return the key of an element's cell, or without an element, the common prefix of the set's cells."""
    return "\0".join([name, *map(json.dumps, element)]) if element else f"{name}\0"
