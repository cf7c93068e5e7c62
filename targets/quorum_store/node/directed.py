"""A directed node: commands control its messages, background work and clock, so that a test can produce one exact order of events.

An anomaly that needs five messages in one order may not appear in a day of random faults. A model checker finds that order, and real nodes
replay it message by message (`step_runner.py`). Every message between nodes passes through `replicas.reach` or `replicas.once`. This
pattern is installed last, so it intercepts the messages of all others. Client requests are numbered from 1, and the messages that they
cause carry their number.

The commands are client operations:

    hold {ops, away}                     hold messages of these ops from now on, and drop those to nodes in `away`; release the rest
    deliver {requests, kind, to, value}  release the held messages of these requests and wait for each; return their number
    round {what, reach}                  run one round of background work with only these nodes; return its counters, {} if it is off
    advance {seconds}                    move the node's clock forward
    settle {}                            wait until the node is idle; return the number of requests, and the unanswered ones
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node, Operation
from splitbrain.targets.quorum_runtime.peer import Unreachable

IDLE_ITERATIONS = 50  # event loop iterations: from a peer's answer to the client's, a request takes about ten
cause: ContextVar[int] = ContextVar("cause", default=0)  # number of the client request being served; 0: none


class HeldMessage:
    """A held message.

    `request` is the number of the client request that caused it, or 0. The future `go` becomes True to deliver the message, or False to
    drop it. `ended` completes when the send has returned or was given up.
    """

    def __init__(self, to: str, message: Message) -> None:
        self.to, self.message, self.request = to, message, cause.get()
        loop = asyncio.get_running_loop()
        self.go: asyncio.Future[bool] = loop.create_future()
        self.ended: asyncio.Future[None] = loop.create_future()


class Interceptor:
    """Intercepts a node's messages to others and to its own replica.

    Only messages caused by client requests are held, not pings or background work.
    """

    def __init__(self) -> None:
        self.held: list[HeldMessage] = []
        self.ops: set[str] = set()  # messages with these ops are held
        self.away: set[str] = set()  # messages to these nodes are dropped
        self.in_flight = 0  # messages that were released and await their answer

    def wrap(self, send: Callable[[str, Message, float], Awaitable[Any]], on_drop: Callable[[str], Any]) -> Callable[..., Awaitable[Any]]:
        """Wrap `send` so that messages can be held. For a dropped message, `on_drop(to)` returns or raises what `send` would for a lost
        one.
        """

        async def intercepted_send(to: str, message: Message, limit: float) -> Any:
            held_message = HeldMessage(to, message)
            self.held.append(held_message)
            self.apply_rules()
            try:
                if not await held_message.go:
                    return on_drop(to)
                self.in_flight += 1
                try:
                    return await send(to, message, limit)
                finally:
                    self.in_flight -= 1
            finally:
                if held_message in self.held:  # the caller no longer waits for the answer
                    self.held.remove(held_message)
                held_message.ended.set_result(None)

        return intercepted_send

    def apply_rules(self) -> None:
        """Drop the messages to nodes that are away, and release those that no rule holds."""
        for held_message in list(self.held):
            if held_message.to in self.away or not held_message.request or held_message.message["op"] not in self.ops:
                self.release(held_message, held_message.to not in self.away)

    def release(self, held_message: HeldMessage, arrives: bool) -> None:
        """Deliver a held message, or drop it."""
        self.held.remove(held_message)
        if not held_message.go.done():
            held_message.go.set_result(arrives)


class Director:
    """The commands, and the client requests they refer to."""

    def __init__(self, node: Node) -> None:
        self.node, self.interceptor = node, Interceptor()
        self.request_count = 0
        self.unanswered: set[int] = set()

    def numbered(self, operation: Operation) -> Operation:
        """Wrap a client operation so that its requests are counted."""

        async def operate(message: Message, deadline: float) -> Any:
            if cause.get():  # an operation that another one calls
                return await operation(message, deadline)
            self.request_count += 1
            number = self.request_count
            self.unanswered.add(number)
            cause.set(number)
            try:
                return await operation(message, deadline)
            finally:
                self.unanswered.discard(number)

        return operate

    async def hold(self, message: Message, deadline: float) -> None:
        """Set which messages are held and which nodes are away."""
        self.interceptor.ops, self.interceptor.away = set(message["ops"]), set(message["away"])
        self.interceptor.apply_rules()

    async def deliver(self, message: Message, deadline: float) -> int:
        """Deliver held messages, one after the other."""
        matching = [held_message for held_message in self.interceptor.held if self._matches(held_message, message)]
        for held_message in matching:
            self.interceptor.release(held_message, arrives=True)
            await held_message.ended
        return len(matching)

    def _matches(self, held_message: HeldMessage, command: Message) -> bool:
        """Return True if a `deliver` command selects this message. "to" and "value" are optional; "kind" is the message's op."""
        if held_message.request not in command["requests"] or (held_message.to, held_message.message["op"]) != (
            command.get("to", held_message.to),
            command["kind"],
        ):
            return False
        if "value" not in command:
            return True
        payload = held_message.message
        return "state" in payload and self.node.cells.kinds[payload["kind"]].show(payload["state"]) == command["value"]

    async def round(self, message: Message, deadline: float) -> dict[str, int]:
        """Run one round of background work, as if all nodes except those in `reach` were away."""
        if message["what"] not in self.node.rounds:
            return {}
        before, away = Counter(self.node.counts), self.interceptor.away
        self.interceptor.away = away | (set(self.node.replicas.peers) - set(message["reach"]))
        try:
            await self.node.rounds[message["what"]][1]()
        finally:
            self.interceptor.away = away
        return dict(self.node.counts - before)

    async def advance(self, message: Message, deadline: float) -> None:
        """Move the wall clock forward, and the clock used for ages; deadlines stay."""
        self.node.ahead_s += message["seconds"]

    async def settle(self, message: Message, deadline: float) -> dict[str, Any]:
        """Return when no message or disk write is pending and all resulting callbacks have run."""
        idle_iterations = 0
        while idle_iterations < IDLE_ITERATIONS:
            await asyncio.sleep(0)
            # Count consecutive idle iterations of the event loop; any activity starts the count again.
            idle_iterations = 0 if self.interceptor.in_flight or self.node.cells.log.busy else idle_iterations + 1
        return {"came": self.request_count, "unanswered": sorted(self.unanswered)}


def install(node: Node, settings: dict[str, Any]) -> None:
    """Let commands control the node."""
    director = Director(node)
    node.timed = False
    wall = node.wall
    node.wall = lambda: wall() + node.ahead_s
    node.replicas.reach = director.interceptor.wrap(node.replicas.reach, lambda to: None)
    node.replicas.once = director.interceptor.wrap(node.replicas.once, _unreachable)
    node.client_ops = {op: director.numbered(operation) for op, operation in node.client_ops.items()}
    for command in (director.hold, director.deliver, director.round, director.advance, director.settle):
        node.client_ops[command.__name__] = command


def _unreachable(to: str) -> None:
    raise Unreachable(f"{to} is away", sent=False)
