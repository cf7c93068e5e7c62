"""The part that both event logs share: append at an expected version, list the events, and compute the state from them.

A client decides on an append from the state that it read. If another client was faster, it must get a conflict and decide again. events.py
and events_naive.py differ only in how they prevent two events at one version. Version v is stored under the key `account NUL v`, so all
events of an account are on the same nodes.

    append {name, event, expected}  -> {"appended": bool, "version"}: the event's version, or else the account's current one
    state {name}                    -> {"version", "balance"}, including all events acknowledged before the request
    events {name, after}            -> the events after a version
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.quorum import Failure

from . import account
from .account import Event


class EventLog:
    """The event logs of all accounts. Subclasses implement `upto` and `put`."""

    def __init__(self, node: Node) -> None:
        self.node = node
        node.events = self
        node.client_ops.update(append=self.append, state=self.state, events=self.events)

    async def upto(self, name: str, version: int | None, deadline: float) -> list[Event]:
        """Return the first `version` events, or fewer if there are no more. The caller must not change the result.

        With `version=None`, return all events that were acknowledged before this call.
        """
        raise LookupError(name)

    async def put(self, name: str, version: int, event: Event, deadline: float) -> bool:
        """Store the event as this version, whose predecessors all exist.

        Return False if the version has another event; this one is then certainly not stored.
        """
        raise LookupError(name)

    def fold(self, name: str, events: list[Event]) -> int:
        """Return the balance after these events, which are the account's first ones."""
        return account.fold(events)

    def checked(self, problem: str) -> None:
        """Refuse the request, with a line in the log, unless `problem` is empty."""
        if problem:
            self.node.log(f"refused: {problem}")
            raise Failure(problem, definite=True)

    async def append(self, message: Message, deadline: float) -> Message:
        problem = account.event_problem(message.get("event")) or account.version_problem(message.get("expected"))
        self.checked(account.name_problem(message.get("name")) or problem)
        name, event, expected = message["name"], message["event"], message["expected"]
        earlier_events = await self.upto(name, expected, deadline)
        # Version `expected` must exist, so that the log has no gap. `put` then decides between appends that compete for the next.
        if len(earlier_events) == expected and await self.put(name, expected + 1, event, deadline):
            return {"appended": True, "version": expected + 1}
        self.node.count("appends that came too late")
        return {"appended": False, "version": len(await self.upto(name, None, deadline))}

    async def state(self, message: Message, deadline: float) -> Message:
        self.checked(account.name_problem(message.get("name")))
        name = message["name"]
        events = await self.upto(name, None, deadline)
        return {"version": len(events), "balance": self.fold(name, events)}

    async def events(self, message: Message, deadline: float) -> list[Event]:
        after = message.get("after", 0)
        self.checked(account.name_problem(message.get("name")) or account.version_problem(after))
        return (await self.upto(message["name"], None, deadline))[after:]


def event_key(name: str, version: Any = "") -> str:
    """Return the key of an account's event at this version, or without a version, the common prefix of all its events."""
    return f"{name}\0{version}"
