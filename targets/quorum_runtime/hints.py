"""Hinted handoff: another node keeps the writes that a replica missed, and delivers them when it is back.

Without hints, a replica that was unreachable stays behind until someone reads the key; with them it catches up within seconds. A hint
counts only once it is on disk (kind_hint.py). It is deleted after delivery; a crash before that causes a second delivery, which is harmless
because states are merged. Hints expire after `ttl` seconds, so a node that never returns does not fill up disks, and one that was down for
longer needs a full repair.

With `sloppy`, another node stands in for a replica that does not answer, and its answer counts towards W. Writes then continue while the
replicas are isolated, but reads can miss them until the handoff, even with R + W > N.

Source: DeCandia et al.: Dynamo, SOSP 2007, section 4.6.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from typing import Any

from .levels import Plan
from .node import Message, Node
from .peer import Unreachable
from .quorum import QuorumRequest

STAND_IN_AFTER_S = 0.25  # after this time another node stands in for a silent replica
HANDOFF_INTERVAL_S = 0.25
HANDOFF_TIMEOUT_S = 1.0
FIELDS = ("to", "kind", "key", "state")  # of a hint, in the order of its JSON text


def install(node: Node, settings: dict[str, Any]) -> None:
    """Keep and deliver hints. The settings are {"ttl": seconds, "sloppy": bool}."""
    hints: dict[str, dict[str, Any]] = {}  # JSON of the FIELDS -> the hint, with "since": when it was stored
    ttl = float(settings["ttl"])

    async def hint_missing_replicas(asking: QuorumRequest, plan: Plan, kind: str, key: str, state: Any) -> None:
        """After a write, store a hint for each replica for which neither it nor a stand-in answered."""
        answers = await asking.all()
        for name in plan.names:
            if name != node.name and not any(responder == name or responder.endswith(f" for {name}") for responder in answers):
                await store_hint({"to": name, "kind": kind, "key": key, "state": state})

    def stand_in(asking: QuorumRequest, plan: Plan, kind: str, key: str, state: Any, deadline: float) -> None:
        """Add to a write one task per replica, which turns to a stand-in if that replica is silent."""
        others = iter(plan.rest)  # in ring order; all tasks share this iterator, so no node counts twice towards W
        for name in plan.names:
            hint = {"op": "hint", "to": name, "kind": kind, "key": key, "state": state}
            asking.tasks[f"stand-in for {name}"] = node.replicas.start(write_to_stand_in(asking.tasks[name], others, hint, deadline))

    async def write_to_stand_in(replica_task: asyncio.Task[Any], others: Iterator[str], hint: Message, deadline: float) -> Any:
        """Wait briefly for the replica; if it is silent, send the hint to the next stand-in and return its answer, or else None."""
        await asyncio.wait({replica_task}, timeout=min(STAND_IN_AFTER_S, max(0.0, deadline - time.monotonic())))
        answered = replica_task.done() and replica_task.result() is not None
        other = None if answered else next(others, None)
        if other is None:
            return None
        pending = node.replicas.ask([other], hint, deadline)
        return (await pending.all()).get(other)

    async def store_hint(hint: Message) -> None:
        text = json.dumps([hint[name] for name in FIELDS])
        if text not in hints:
            node.count("hints kept")
            since = time.time() + node.ahead_s
            await node.cells.join("hint", text, {"since": since})
            hints[text] = {**hint, "since": since}  # not earlier: delivery drops the cell, which must exist by then

    async def receive_hint(message: Message, deadline: float) -> None:
        node.cells.check(message["kind"], message["key"], message["state"])
        if message["to"] not in node.replicas.peers:
            raise LookupError("a hint must be for another node")
        await store_hint({name: message[name] for name in FIELDS})

    async def load_hints() -> None:
        for text, cell_state in node.cells.states["hint"].items():
            hints[text] = {**dict(zip(FIELDS, json.loads(text))), **cell_state}

    async def deliver_all() -> None:
        for name in {hint["to"] for hint in hints.values()}:
            await deliver_to(name)

    async def deliver_to(name: str) -> None:
        """Send a replica its hints, and delete those that it confirmed or that have expired."""
        for text, hint in [(text, hint) for text, hint in hints.items() if hint["to"] == name]:
            if time.time() + node.ahead_s - hint["since"] > ttl:
                node.count("hints expired")
            else:
                message = {"op": "join", "kind": hint["kind"], "key": hint["key"], "state": hint["state"]}
                try:
                    answer = await node.replicas.once(name, message, HANDOFF_TIMEOUT_S)
                except Unreachable:
                    return  # still unreachable: the other hints would also time out
                if "error" in answer:
                    continue  # the replica does not have it yet
                node.count("hints handed over")
            await node.cells.drop("hint", text, node.cells.get("hint", text))
            del hints[text]

    node.coordinator.after_writing.append(hint_missing_replicas)
    if settings["sloppy"]:
        node.coordinator.while_writing.append(stand_in)
    node.peer_ops["hint"] = receive_hint
    node.background.append(load_hints)
    node.rounds["hints"] = (lambda: HANDOFF_INTERVAL_S, deliver_all)
    node.status["hints"] = lambda: len(hints)
