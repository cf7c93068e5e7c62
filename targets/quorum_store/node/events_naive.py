"""The naive event log over last-write-wins cells: check whether the version is free, then write.

It shows the anomaly that events.py prevents: two clients both find the version free, and the second event replaces the first, which was
already acknowledged.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.quorum import Failure, NoQuorum

from . import kind_lww
from .account import Event
from .event_log import EventLog, event_key


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operations of event_log.py."""
    NaiveEvents(node)


class NaiveEvents(EventLog):
    """The event log by quorums."""

    async def upto(self, name: str, version: int | None, deadline: float) -> list[Event]:
        node, plan = self.node, self.node.levels.plan(name, {})
        asking = node.replicas.ask(plan.names, {"op": "scan", "kind": "lww", "prefix": event_key(name)}, deadline)
        try:
            answers = await asking.enough(plan.r)
        except NoQuorum as error:
            raise Failure(f"timed out: {error}", definite=True) from None
        finally:
            asking.stop()
        cells: dict[str, Any] = {}
        for answer in answers.values():
            for key, state in answer["states"].items():
                cells[key] = kind_lww.join(cells.get(key, kind_lww.EMPTY), state)
        events: list[Event] = []
        while (state := cells.get(event_key(name, len(events) + 1))) is not None:
            events.append(state[1])
        return events  # all of them, so that a client that expects fewer sees the conflict

    async def put(self, name: str, version: int, event: Event, deadline: float) -> bool:
        node = self.node
        state = kind_lww.write(node.cells.new_tag(node.stamps.next()), event)
        await node.coordinator.store(node.levels.plan(name, {}), "lww", event_key(name, version), state, deadline)
        return True
