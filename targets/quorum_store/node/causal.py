"""Causal delivery: no node shows a write before those that it depends on, and a session sees its own past on every node.

Replicas that receive writes one by one may show an answer before its question: each key is correct, but not their combination. This pattern
prevents that, although a single node answers each request, even in a partition.

Each write carries a vector clock that covers everything its session had read or written; a cell's state is [tag, value, clock]
(kind_causal.py). The invariant is that a node's data has no gaps: with each write, it has all writes that this one depends on. A node sends
a peer everything that the peer lacks as one atomic change (`Cells.join_all`), so afterwards the peer's data has no gaps either.

A new tag exceeds every tag on this node, so a write wins over any write of its key that it knew about. A client sends the clock of
everything it has seen ("after"), and a node that is behind waits until it has caught up.

Source: Lamport: Time, clocks, and the ordering of events, CACM 1978; Lloyd, Freedman, Kaminsky, Andersen: Don't settle for eventual (COPS),
SOSP 2011; Ladin et al.: Lazy replication, TOCS 1992.
"""

from __future__ import annotations

import asyncio
import time
from functools import partial
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import Failure

from .fields import clock_field, text_field
from .kind_siblings import merge_clocks, validate_clock

SEND_TIMEOUT_S = 1.0  # retry a peer that has not answered by then
RETRY_DELAY_S = 0.1
IDLE_S = 60.0


class Progress:
    """This node's progress.

    `seen` is its vector clock, `newest` the greatest number in any tag, and `count` the number of changes so far. `changes` maps each key
    to the number of its latest change, oldest first.
    """

    def __init__(self, node: Node) -> None:
        self.node, self.newest, self.count = node, 0, 0
        self.seen: dict[str, int] = {}
        self.changes: dict[str, int] = {}
        self.waiting: list[asyncio.Future[None]] = []
        node.cells.applied.append(self._applied)

    def _applied(self, kind: str, key: str) -> None:
        if kind != "causal":
            return
        tag, _, clock = self.node.cells.get(kind, key)
        self.seen, self.newest, self.count = merge_clocks(self.seen, clock), max(self.newest, tag[0]), self.count + 1
        # Reinsert the key at the end, so that `changes` stays sorted by change number.
        self.changes.pop(key, None)
        self.changes[key] = self.count
        waiting, self.waiting = self.waiting, []
        for future in waiting:
            if not future.done():
                future.set_result(None)

    def changed_since(self, count: int, known: dict[str, int]) -> dict[str, Any]:
        """Return the cells that changed after change number `count`, except those that the peer's vector clock `known` covers."""
        states = {}
        # Newest first, so the loop can stop at the first change that was already sent.
        for key in reversed(self.changes):
            if self.changes[key] <= count:
                break
            state = self.node.cells.get("causal", key)
            if not covers(known, state[2]):
                states[key] = state
        return states

    async def wait_for_change(self, timeout_s: float) -> None:
        """Return after the next change, or at the timeout."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.waiting.append(future)
        await asyncio.wait({future}, timeout=timeout_s)


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add read {key, after} -> {"value", "clock"} and write {key, value, after} -> {"clock"}. They take no n, r, w or level."""
    progress = Progress(node)
    known: dict[str, dict[str, int]] = {name: {} for name in node.replicas.peers}  # the last reported progress of each other node
    issued = 0  # this node's entry in the vector clock of its latest write

    async def wait_for_session(message: Message, deadline: float) -> dict[str, int]:
        """Wait until this node has everything the session has seen."""
        after = clock_field(message, "after", node)
        if not covers(progress.seen, after):
            node.count("requests that waited for their session")
        while not covers(progress.seen, after):
            if (remaining_s := deadline - time.monotonic()) <= 0:
                raise Failure("this node does not yet have everything that the session has seen", definite=True)
            await progress.wait_for_change(remaining_s)
        return after

    async def read(message: Message, deadline: float) -> Any:
        key = text_field(message, "key", node)
        await wait_for_session(message, deadline)
        _, value, clock = node.cells.get("causal", key)
        return {"value": value, "clock": clock}

    async def write(message: Message, deadline: float) -> Any:
        nonlocal issued
        key, value = text_field(message, "key", node), message["value"]
        after = await wait_for_session(message, deadline)
        # `issued` covers writes that are not on disk yet, and `progress.seen` those from before a restart. There is no
        # await from here to the log's queue, so writes are applied in the order of their numbers.
        issued = max(issued, progress.seen.get(node.name, 0)) + 1
        clock = {**after, node.name: issued}
        tag = node.cells.new_tag(max(node.stamps.next(), progress.newest + 1))
        await node.cells.join("causal", key, [tag, value, clock])
        return {"clock": clock}

    async def changes(message: Message, deadline: float) -> Message:
        """Apply the cells that a peer sent, all at once, and answer with this node's vector clock."""
        validate_clock(message["seen"])
        for key, state in message["states"].items():
            node.cells.check("causal", key, state)
        await node.cells.join_all("causal", message["states"])
        known[message["from"]] = merge_clocks(known[message["from"]], message["seen"])
        return {"seen": progress.seen}

    async def replicate_to(name: str) -> None:
        """Keep one peer up to date."""
        sent_upto = -1  # the last change that the peer has; at -1 the message only asks for the peer's progress
        while True:
            # Note the change number together with the states: changes during the send belong to the next message.
            upto, states = progress.count, {} if sent_upto < 0 else progress.changed_since(sent_upto, known[name])
            if sent_upto < 0 or states:
                message = {"op": "changes", "from": node.name, "seen": progress.seen, "states": states}
                try:
                    answer = await node.replicas.peers[name].ask(message, SEND_TIMEOUT_S)
                    known[name] = merge_clocks(known[name], answer["seen"])
                except (Unreachable, KeyError):  # cut off, or the peer refused and logged the reason
                    await asyncio.sleep(RETRY_DELAY_S)
                    continue
            # After the first message the peer's clock is known, so go through all changes from the beginning.
            sent_upto = 0 if sent_upto < 0 else upto
            if sent_upto == progress.count:
                await progress.wait_for_change(IDLE_S)

    node.client_ops.update(read=read, write=write)
    node.peer_ops["changes"] = changes
    node.background += [partial(replicate_to, name) for name in node.replicas.peers]


def covers(seen: dict[str, int], clock: dict[str, int]) -> bool:
    """Return True if `seen` includes everything that the clock counts."""
    return all(seen.get(node, 0) >= number for node, number in clock.items())
