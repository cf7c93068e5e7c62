"""Atomic registers by majorities: linearizable under partitions, pauses, kills and clock skew. Without a majority, requests fail.

Any two majorities share a replica, and a replica answers only from its disk. Operations are linearized in the order of their tags:

- A write asks a majority for their tags, then stores the value at a majority under a greater, unused one. A write that begins after another
  has ended sees that tag or a greater one, and uses a greater one still. Tags are unique (cells.py), so the order is total.
- A read takes the greatest tag of a majority, and answers only when a majority holds it, writing it back if necessary. So every later read
  or write sees that tag or a greater one.

Late requests change nothing, since a replica keeps the greatest tag, and tags do not depend on clocks. A write that finds no majority in
its first phase has stored nothing, so its error is definite; in its second phase it may still take effect.

Sets only grow, and have no tags to order two states: two concurrent reads could each see an element that the other misses. So a read
returns only a state that a majority holds identically. Any two reads then share a replica, which held the smaller answer first. Until the
states are identical the reader writes the union back and asks again; with many adds and slow links this may never succeed, and the read
fails.

Source: Attiya, Bar-Noy & Dolev 1995; for several writers, Lynch & Shvartsman 1997.
"""

from __future__ import annotations

import time
from typing import Any

from splitbrain.targets.quorum_runtime import kind_gset
from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.quorum import Failure, NoQuorum, majority

from . import kind_lww


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add read, write and delete for registers, and add and elements for sets, each by majorities of the key's N replicas."""

    majorities = Majorities(node)

    def replicas_of(key: str, message: Message) -> list[str]:
        if any(name in message for name in ("n", "r", "w", "level")):
            raise Failure("mode abd always uses majorities: a request cannot have n, r, w or level", definite=True)
        return node.levels.plan(key, {}).names

    async def write(message: Message, deadline: float) -> None:
        await put(message, message["value"], False, deadline)

    async def delete(message: Message, deadline: float) -> None:
        await put(message, None, True, deadline)

    async def put(message: Message, value: Any, deleted: bool, deadline: float) -> None:
        key = message["key"]
        replicas = replicas_of(key, message)
        # Phase 1: learn the greatest tag of a majority, which is at least that of every completed write.
        newest_state, _ = await majorities.query(replicas, "lww", key, deadline)
        # Phase 2: store under a greater tag. A state is [tag, value, deleted], and a tag begins with its number.
        tag = node.cells.new_tag(newest_state[0][0] + 1)
        await majorities.store(replicas, 0, "lww", key, kind_lww.write(tag, value, deleted), deadline, len(replicas))

    async def add(message: Message, deadline: float) -> None:
        name = message["name"]
        replicas = replicas_of(name, message)
        await majorities.store(replicas, 0, "gset", name, kind_gset.write(message["element"]), deadline, len(replicas))

    async def read(message: Message, deadline: float) -> Any:
        key = message["key"]
        replicas = replicas_of(key, message)
        state, holders = await majorities.query(replicas, "lww", key, deadline)
        # The state may come from an unfinished write. Unless a majority holds it, a later read could return an older value.
        await majorities.write_back(replicas, holders, "lww", key, state, deadline)
        return kind_lww.show(state)

    async def elements(message: Message, deadline: float) -> Any:
        name = message["name"]
        replicas = replicas_of(name, message)
        state, holders = await majorities.query(replicas, "gset", name, deadline)
        # Unlike for a register, writing back is not enough: a replica merges the union with adds that arrived meanwhile,
        # and then holds a different state. So query again until a majority answers identically.
        while len(holders) < majority(len(replicas)):
            if time.monotonic() > deadline:
                raise Failure("the set kept changing: no majority held the same state", definite=True)
            await majorities.write_back(replicas, holders, "gset", name, state, deadline)
            state, holders = await majorities.query(replicas, "gset", name, deadline)
        return kind_gset.show(state)

    node.client_ops.update(read=read, write=write, delete=delete, add=add, elements=elements)


class Majorities:
    """The two phases of every operation: query a majority, and store at a majority."""

    def __init__(self, node: Node) -> None:
        self.node = node

    async def write_back(self, replicas: list[str], holders: set[str], kind: str, key: str, state: Any, deadline: float) -> None:
        """Send the state that a read has found to the replicas that are not among its `holders`, until a majority holds it."""
        others = [name for name in replicas if name not in holders]
        try:
            await self.store(others, len(holders), kind, key, state, deadline, len(replicas))
        except Failure as failure:
            raise Failure(str(failure), definite=True) from None  # a read has no visible effect

    async def query(self, replicas: list[str], kind: str, key: str, deadline: float) -> tuple[Any, set[str]]:
        """Return the merged state of a majority, and the replicas that hold all of it. A failure is definite."""
        asking = self.node.replicas.ask(replicas, {"op": "get", "kind": kind, "key": key}, deadline)
        try:
            answers = await asking.enough(majority(len(replicas)))
        except NoQuorum as error:
            raise Failure(f"no majority, nothing was stored: {error}", definite=True) from None
        finally:
            asking.stop()
        state = self.node.coordinator.joined(kind, answers)
        return state, {name for name, answer in answers.items() if answer["state"] == state}

    async def store(
        self, replicas: list[str], already_stored: int, kind: str, key: str, state: Any, deadline: float, replica_count: int
    ) -> None:
        """Send the state to `replicas`, and return when a majority of all `replica_count` replicas holds it.

        `already_stored` other replicas hold it already. A failure is indefinite.
        """
        need = majority(replica_count) - already_stored
        if need <= 0:
            return
        try:
            await self.node.replicas.ask(replicas, {"op": "join", "kind": kind, "key": key, "state": state}, deadline).enough(need)
        except NoQuorum as error:
            raise Failure(f"timed out, it may still take effect: {error}, {already_stored} more had it", definite=False) from None
