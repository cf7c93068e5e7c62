"""Changes in place, the naive way: an order's text is a record, and a new text overwrites it.

This is the usual code for a single database, and is correct only if every write reaches every database in the same order. With three, each
keeps the last write that it received. One that missed a write still has the old text, and no quorum can tell which of two texts is newer.
"""

from __future__ import annotations

import asyncio
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .offer import Offer


class Records:
    """Keeps each order's text as a record."""

    def __init__(self, node: Node) -> None:
        self.node = node

    async def write(self, offer: str, order: str, text: Any, current: Offer, deadline: float) -> None:
        """Overwrite the text."""
        plan = self.node.levels.plan(offer, {})
        await self.node.coordinator.store(plan, "record", f"{offer}/{order}", text, deadline)

    async def texts(self, offer: str, current: Offer, deadline: float) -> dict[str, Any]:
        """Return the text of each order, read from r databases."""
        plan = self.node.shared["shop"].plan(offer)
        reads = (self.node.coordinator.fetch(plan, "record", f"{offer}/{order}", deadline) for order in current.placed)
        return dict(zip(current.placed, await asyncio.gather(*reads)))


def install(node: Node, settings: dict[str, Any]) -> None:
    """Change orders in place."""
    node.shared["changes"] = Records(node)
