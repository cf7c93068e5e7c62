"""Projections: each node keeps the balances of all accounts in a read model that follows the log, and answers reads from it.

Local reads are fast and work on both sides of a partition, but a read model lags behind its log. Each node polls the others for the events
that they have learned since its last position; known events never change (events.py). An event whose predecessors are missing waits for
them.

Source: Young: CQRS documents, 2010 (read models); Vogels: Eventually consistent, CACM 2009.
"""

from __future__ import annotations

import asyncio
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.peer import Unreachable

from . import account
from .event_log import event_key

FOLLOW_EVERY_S = 0.1
MAX_EVENTS_PER_ANSWER = 500  # events per answer
POLL_TIMEOUT_S = 0.5


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add projection {name} -> {"version", "balance"}, as far as this node knows, and `learned` between nodes."""
    node.projection = Projection(node)
    node.client_ops["projection"] = node.projection.read
    node.peer_ops["learned"] = node.projection.learned
    node.cells.applied.append(node.projection.applied)
    node.background.append(node.projection.follow)


class Projection:
    """The balances that this node knows. `waiting`: callers to notify of the next change (at_least.py)."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.balances: dict[str, tuple[int, int]] = {}  # account -> (version, balance)
        self.order: list[str] = []  # keys of events in the order in which they were learned since the start
        self.waiting: list[asyncio.Future[None]] = []

    async def read(self, message: Message, deadline: float) -> Message:
        name = message.get("name")
        self.node.events.checked(account.name_problem(name))
        version, balance = self.balances.get(str(name), (0, account.EMPTY))
        return {"version": version, "balance": balance}

    def applied(self, kind: str, key: str) -> None:
        """Fold a new event, and those that were waiting for it."""
        if kind != "event":
            return
        self.order.append(key)
        name = key.split("\0")[0]
        version, balance = self.balances.get(name, (0, account.EMPTY))
        while (event := self.node.cells.get("event", event_key(name, version + 1))) is not None:
            version, balance = version + 1, account.fold([event], balance)
        self.balances[name] = (version, balance)
        waiting, self.waiting = self.waiting, []
        for future in waiting:
            if not future.done():
                future.set_result(None)

    async def learned(self, message: Message, deadline: float) -> Message:
        """Answer a peer's poll with the next events that this node has learned, and the position after them.

        A position is {"epoch", "after"}: an index into `order`, valid only in that epoch. After a restart the answer begins at 0 again.
        """
        after = message["after"] if message["epoch"] == self.node.cells.epoch else 0
        keys = self.order[after : after + MAX_EVENTS_PER_ANSWER]
        return {
            "epoch": self.node.cells.epoch,
            "after": after + len(keys),
            "events": {key: self.node.cells.get("event", key) for key in keys},
        }

    async def follow(self) -> None:
        """Fetch newly learned events from the other nodes."""
        await asyncio.gather(*(self.follow_one(name) for name in self.node.replicas.peers))

    async def follow_one(self, name: str) -> None:
        """Poll one peer forever, and store the events that it has learned."""
        position = {"epoch": 0, "after": 0}
        while True:
            try:
                answer = await self.node.replicas.once(name, {"op": "learned", **position}, POLL_TIMEOUT_S)
            except Unreachable:
                answer = {}
            if answer.get("events"):
                await asyncio.gather(*(self.node.cells.join("event", key, event) for key, event in answer["events"].items()))
                position = {"epoch": answer["epoch"], "after": answer["after"]}
            else:
                await asyncio.sleep(FOLLOW_EVERY_S)
