"""Observed-remove sets, in which an add wins over a remove that has not seen it.

With a timestamp per element (removable_sets.py), clocks decide between an add and a remove, and one is ignored if the other's clock was
ahead. Here each element is a cell with siblings: an add is a version, and a remove deletes exactly the versions that it has seen. It sees
every acknowledged add only if R + W > N. There are no tombstones; all that remains of an element is a number for each node.

Source: Shapiro et al. 2011, 3.3.5 (OR-Set); Bieniusa et al.: An optimized conflict-free replicated set, 2012.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

from . import kind_siblings
from .fields import text_field
from .removable_sets import element_key
from .siblings import Versions


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations add {name, element}, remove {name, element} and elements {name}. Each may carry n, r, w or level."""
    versions = Versions(node)

    async def add(message: Message, deadline: float) -> None:
        name, element = text_field(message, "name", node), message["element"]
        plan, key = node.levels.plan(name, message), element_key(name, element)
        # The new version replaces all earlier adds of the element that this node knows. They mean the same, so siblings do
        # not pile up.
        context = node.cells.get("siblings", key)["seen"]
        await node.coordinator.store(plan, "siblings", key, await versions.write(key, element, context), deadline)

    async def remove(message: Message, deadline: float) -> None:
        name = text_field(message, "name", node)
        plan, key = node.levels.plan(name, message), element_key(name, message["element"])
        seen = (await node.coordinator.fetch(plan, "siblings", key, deadline))["seen"]
        await node.coordinator.store(plan, "siblings", key, kind_siblings.erase(seen), deadline)

    async def elements(message: Message, deadline: float) -> list[Any]:
        name = text_field(message, "name", node)
        cells = await node.coordinator.fetch_all(node.levels.plan(name, message), "siblings", element_key(name), deadline)
        return [kind_siblings.show(state)[0] for state in cells.values() if state["versions"]]

    node.client_ops.update(add=add, remove=remove, elements=elements)
