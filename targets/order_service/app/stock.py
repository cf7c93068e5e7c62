"""Stock, the naive way: reads which units are left and takes the first.

This is typical code for a single database, and is correct only without concurrent orders. Between the read and the write another instance
reads too, and both sell the same unit. Quorums make that rarer, but not impossible.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.quorum import Failure

from .offer import Offer


def install(node: Node, settings: dict[str, Any]) -> None:
    """Sell units by reading and then writing."""

    async def sell(offer: str, order: str, current: Offer, deadline: float) -> int:
        if not current.free:
            raise Failure(f"{offer} is sold out", definite=True)
        return current.free[0]

    async def accept_terms(offer: str, terms: str, deadline: float) -> str:
        return terms

    node.shared.update(selling=sell, opening=accept_terms)
