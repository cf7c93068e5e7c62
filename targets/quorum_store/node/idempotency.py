"""Idempotency keys: a retried append does not create a second event.

Without an answer, a client does not know the outcome: giving up may lose the event, and retrying may duplicate it. So each event carries an
id, and every append first searches all earlier events, which never change (events.py). The attempt with the later version thus finds the
earlier one, whichever nodes they went to.

Source: Helland: Idempotence is not a medical condition, ACM Queue 2012.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

from .account import Event


def install(node: Node, settings: dict[str, Any]) -> None:
    """Make `append` return the version of an event that already exists."""
    append_unchecked = node.client_ops["append"]

    async def append(message: Message, deadline: float) -> Message:
        event = message.get("event")
        known = event.get("id") if isinstance(event, dict) else None
        if known is None or not isinstance(message.get("expected"), int):
            return dict(await append_unchecked(message, deadline))
        # An earlier attempt may be among the versions that the client already expects.
        at = await find_version(message, known, message["expected"], deadline)
        if at:
            return {"appended": True, "version": at}
        answer = dict(await append_unchecked(message, deadline))
        # After a conflict, the event that took the version may be an earlier attempt of this very append.
        at = 0 if answer["appended"] else await find_version(message, known, answer["version"], deadline)
        return {"appended": True, "version": at} if at else answer

    async def find_version(message: Message, known: str, upto: int, deadline: float) -> int:
        """Return the version of the event with the id `known` among the account's first `upto` events, or 0 if it is not there."""
        events: list[Event] = await node.events.upto(message["name"], upto, deadline)
        at = next((version for version, event in enumerate(events, 1) if event.get("id") == known), 0)
        if at:
            node.count("appends recognised")
        return at

    node.client_ops["append"] = append
