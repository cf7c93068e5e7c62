"""Changes as new entries: an order's text is never overwritten. Each version is an entry, and the one with the greatest tag counts.

A write that arrives late, twice, or at only one database then destroys nothing. Each change needs a greater tag than those that its writer
has seen. So the writer reads first, and its timestamps (stamps_*.py) follow either the tags that it read (logical time) or the wall clock.

Source: Helland: Immutability changes everything, CIDR 2015; Fowler: Event sourcing, 2005.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .offer import Offer


class Entries:
    """Keeps versions of texts as entries of the offer."""

    def __init__(self, node: Node) -> None:
        self.node = node

    async def write(self, offer: str, order: str, text: Any, current: Offer, deadline: float) -> None:
        """Add a version of the order's text that follows the one in `current`, the offer as just read."""
        node = self.node
        # `texts[order]` is (tag, text), and a tag begins with its timestamp.
        if order in current.texts:
            node.stamps.observe(current.texts[order][0][0])
        tag = node.cells.new_tag(node.stamps.next())
        await node.shared["shop"].write(offer, [*current.entries(order), ["changed", order, text, tag]], deadline)

    async def texts(self, offer: str, current: Offer, deadline: float) -> dict[str, Any]:
        """Return the current text of each order."""
        return {order: text for order, (_, text) in current.texts.items()}


def install(node: Node, settings: dict[str, Any]) -> None:
    """Change orders by new entries."""
    node.shared["changes"] = Entries(node)
