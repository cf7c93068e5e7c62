"""An immutable event log for each account: every version is decided once, by consensus, and never changes again.

Two appends at the same version must not both succeed, even in a partition or if nodes are killed. So each version is an instance of
single-decree Paxos (paxos.py), and an append is a compare-and-set from "empty" to the event. A version is proposed only when the previous
one is decided, so a log has no gaps, and it ends at the first version for which consensus returns "empty". A decided event is kept in a
separate cell (kind_event.py) and needs no further consensus.

Source: Young: CQRS documents, 2010 (expected version); Lamport: Paxos made simple, 2001 (one instance per log position).
"""

from __future__ import annotations

import asyncio
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .account import Event
from .event_log import EventLog, event_key
from .paxos import Acceptor, Proposer


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations of event_log.py, and prepare, accept and propose between nodes."""
    acceptor = Acceptor(node)
    proposer = Proposer(node)
    node.peer_ops.update(prepare=acceptor.prepare, accept=acceptor.accept, propose=proposer.propose)
    Events(node, proposer)


class Events(EventLog):
    """The event log by consensus."""

    def __init__(self, node: Node, proposer: Proposer) -> None:
        super().__init__(node)
        self.proposer = proposer
        self.seen: dict[str, list[Event]] = {}  # the first events of each account that this node knows without a gap

    def learned(self, name: str) -> list[Event]:
        """Return the events known on this node, without asking others."""
        events = self.seen.setdefault(name, [])
        while (event := self.node.cells.get("event", event_key(name, len(events) + 1))) is not None:
            events.append(event)
        return events

    async def upto(self, name: str, version: int | None, deadline: float) -> list[Event]:
        events, store_tasks = list(self.learned(name)), []
        # Go beyond the events known here, one version at a time. A version that this node has not learned is read by
        # consensus, and the first empty one is the end of the log.
        while version is None or len(events) < version:
            key = event_key(name, len(events) + 1)
            event = self.node.cells.get("event", key) or await self.proposer.request({"op": "read", "key": key}, deadline)
            if event is None:
                break
            store_tasks.append(self.keep(key, event))
            events.append(event)
        await asyncio.gather(*store_tasks)
        return events[:version]

    async def put(self, name: str, version: int, event: Event, deadline: float) -> bool:
        key = event_key(name, version)
        change = {"op": "cas", "key": key, "old": None, "new": event}
        if await self.proposer.request(change, deadline) is False:
            return False
        await self.keep(key, event)
        return True

    def keep(self, key: str, event: Event) -> asyncio.Task[Any]:
        """Start storing a decided event.

        The task must finish before any answer mentions the event; otherwise, after a crash of all nodes, no read model would ever get it.
        """
        self.node.cells.check("event", key, event)
        return self.node.replicas.start(self.node.cells.join("event", key, event))
