"""Registers with compare-and-set, by single-decree Paxos on each key, where a change is a function of the previous value.

Quorums alone cannot do a compare-and-set: two clients that read the same old value both write. Here a ballot builds on a value for which a
majority has promised to accept no older ballot, so one of two changes sees the other. Acceptors answer from disk (kind_paxos.py), and
ballots are never reused.

    prepare  a majority promises to accept no smaller ballot, and returns its last accepted values; the greatest ballot's is current
    accept   a majority accepts the changed value, unless it has promised a greater ballot meanwhile; the value is then decided

A read, and a cas that finds another value, go through both phases as a change without effect, so their answers are linearizable too. Until
the first accept is sent, a failure is definite. After that another ballot may still complete the change, so one whose accept did not reach
a majority has an unknown outcome and is never retried: it might be applied twice. To avoid competing ballots, requests for a key go to its
first reachable replica, which handles them one at a time.

Source: Lamport: Paxos made simple, 2001; Rystsov: CASPaxos: replicated state machines without logs, 2018.
"""

from __future__ import annotations

import asyncio
import random
import time
from typing import Any
from weakref import WeakValueDictionary

from splitbrain.targets.quorum_runtime.cells import same_json
from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import Failure, NoQuorum, majority

from .kind_paxos import ZERO

AVOID_S = 0.5  # skip an unreachable node for this time
BACK_OFF_S = 0.02


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add read {key}, write {key, value} and cas {key, old, new} -> bool, and prepare, accept and propose between nodes."""
    acceptor, proposer = Acceptor(node), Proposer(node)
    node.client_ops.update(read=proposer.request, write=proposer.request, cas=proposer.request)
    node.peer_ops.update(prepare=acceptor.prepare, accept=acceptor.accept, propose=proposer.propose)


class Locks:
    """A lock for each key in use; unused ones are removed."""

    def __init__(self) -> None:
        self.held: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def __getitem__(self, key: str) -> asyncio.Lock:
        return self.held.setdefault(key, asyncio.Lock())


class Acceptor:
    """The Paxos acceptor. It answers from this node's disk, one request per key at a time."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.locks = Locks()

    async def prepare(self, message: Message, deadline: float) -> Message:
        """Promise to accept no ballot below this one, and answer with the last accepted ballot and value.

        A refusal has only "promised", with a greater ballot than the request's.
        """
        key, ballot = message["key"], message["ballot"]
        self.node.cells.check("paxos", key, [ballot, ZERO, None])
        async with self.locks[key]:
            promised, accepted, value = self.node.cells.get("paxos", key)
            if ballot < promised:  # a repeated request has the same ballot, and gets the same answer
                return {"promised": promised}
            # The promise is on disk before it is given. Joining ZERO leaves the accepted ballot and value as they are.
            await self.node.cells.join("paxos", key, [ballot, ZERO, None])
            return {"promised": ballot, "accepted": accepted, "value": value}

    async def accept(self, message: Message, deadline: float) -> Message:
        """Accept the value unless a greater ballot was promised. The answer's "promised" is the request's ballot only on success."""
        key, ballot = message["key"], message["ballot"]
        self.node.cells.check("paxos", key, [ballot, ballot, message["value"]])
        async with self.locks[key]:
            promised = self.node.cells.get("paxos", key)[0]
            if ballot < promised:
                return {"promised": promised}
            await self.node.cells.join("paxos", key, [ballot, ballot, message["value"]])
            return {"promised": ballot}


class Proposer:
    """The Paxos proposer. It makes one change per key at a time."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.locks = Locks()

    async def request(self, message: Message, deadline: float) -> Any:
        """Forward the change to the first reachable replica, or make it on this node."""
        key = message["key"]
        for name in self.node.levels.plan(key, {}).names:
            if name == self.node.name:
                break
            peer = self.node.replicas.peers[name]
            if time.monotonic() - peer.failed < AVOID_S:
                continue
            change: Message = {field: message[field] for field in ("key", "value", "old", "new") if field in message}
            try:
                answer = await self.node.replicas.once(
                    name, {"op": "propose", "change": message["op"], **change}, max(0.0, deadline - time.monotonic())
                )
            except Unreachable as error:
                # Only a request that certainly never left may go to the next replica; otherwise it could be applied twice.
                if not error.sent:
                    continue
                peer.failed = time.monotonic()  # it may be paused: later requests should not wait for it, too
                raise Failure(f"timed out, it may still take effect: {error}", definite=message["op"] == "read") from None
            if "error" in answer:
                raise Failure(str(answer["error"]), bool(answer["definite"]))
            return answer["value"]
        return await self.change_here({**message, "change": message["op"]}, deadline)

    async def propose(self, message: Message, deadline: float) -> Message:
        """Make a change that another node has forwarded."""
        return {"value": await self.change_here(message, time.monotonic() + float(self.node.config["timeout"]))}

    async def change_here(self, message: Message, deadline: float) -> Any:
        """Run both phases on this node, and return the answer for the client.

        `message` has "key", "change" ("read", "write" or "cas"), and "value" for a write or "old" and "new" for a cas.
        """
        key = message["key"]
        async with self.locks[key]:
            # Start above the ballot that this node's own acceptor has promised; a smaller one would be refused.
            ballot_number = self.node.cells.get("paxos", key)[0][0]
            while True:
                ballot = self.node.cells.new_tag(ballot_number + 1)
                greatest_promise, value = await self.run_prepare(key, ballot, deadline)
                # An acceptor has promised a greater ballot. Retry above it, after a random pause so that two proposers do not
                # keep outbidding each other.
                if greatest_promise > ballot:  # nothing was sent that could still take effect
                    ballot_number = greatest_promise[0]
                    await asyncio.sleep(random.uniform(0, BACK_OFF_S))
                    continue
                # A majority has promised. Even an unchanged value goes through accept: only a minority may have accepted it so
                # far, and a later ballot could then miss what this request has reported.
                new_value, answer = _apply_change(message, value)
                try:
                    await self.run_accept(key, ballot, new_value, deadline)
                except Failure:
                    if message["change"] != "read" and answer is not False:  # another ballot may still complete the change
                        raise
                    # A read or a failed cas proposed no new value, so it is safe to retry, and its failure is definite.
                    if time.monotonic() >= deadline:
                        raise Failure("no majority agreed in time, nothing was changed", definite=True) from None
                    continue
                return answer

    async def run_prepare(self, key: str, ballot: list[Any], deadline: float) -> tuple[list[Any], Any]:
        """Run the prepare phase, and return the greatest promise and the current value. A failure here is definite."""
        names = self.node.levels.plan(key, {}).names
        asking = self.node.replicas.ask(names, {"op": "prepare", "key": key, "ballot": ballot}, deadline)
        try:
            answers = await asking.enough(majority(len(names)))
        except NoQuorum as error:
            raise Failure(f"no majority, nothing was changed: {error}", definite=True) from None
        finally:
            asking.stop()
        # A decided value was accepted by a majority, which overlaps this one. So the value of the greatest accepted ballot
        # includes every decided change. The caller uses it only if no acceptor refused.
        newest = max(answers.values(), key=lambda answer: list(answer.get("accepted", ZERO)))
        return max(list(answer["promised"]) for answer in answers.values()), newest.get("value")

    async def run_accept(self, key: str, ballot: list[Any], value: Any, deadline: float) -> None:
        """Run the accept phase. Raise an indefinite Failure if a greater ballot interferes or it times out."""
        names = self.node.levels.plan(key, {}).names
        asking = self.node.replicas.ask(names, {"op": "accept", "key": key, "ballot": ballot, "value": value}, deadline)
        need = majority(len(names))
        # A refusal is an answer too, so wait for one more answer at a time until a majority has accepted or all have answered.
        for answer_count in range(need, len(names) + 1):
            try:
                answers = await asking.enough(answer_count)
            except NoQuorum as error:
                raise Failure(f"timed out, it may still take effect: {error}", definite=False) from None
            if sum(list(answer["promised"]) == ballot for answer in answers.values()) >= need:
                return
        raise Failure("interrupted by another ballot, it may still take effect", definite=False)


def _apply_change(message: Message, value: Any) -> tuple[Any, Any]:
    """Apply a change to `value`, and return (the new value, the answer for the client)."""
    if message["change"] == "write":
        return message["value"], None
    if message["change"] == "read":
        return value, value
    return (message["new"], True) if same_json(value, message["old"]) else (value, False)
