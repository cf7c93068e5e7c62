"""Snapshots: the balance at some version is saved, and the next fold starts there.

The cost of computing a state otherwise grows with its history. Events never change (events.py), so a snapshot affects only the speed of an
answer.

Source: Young: CQRS documents, 2010 (rolling snapshots).
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from . import account
from .account import Event


def install(node: Node, settings: dict[str, Any]) -> None:
    """Take a snapshot of an account after every `settings["every"]` events."""
    every = int(settings["every"])

    def fold(name: str, events: list[Event]) -> int:
        version, balance = node.cells.get("snapshot", name)
        if version > len(events):  # a state older than the snapshot is requested
            version, balance = 0, account.EMPTY
        state = account.fold(events[version:], balance)
        if len(events) - version >= every:
            node.count("snapshots")
            node.replicas.start(node.cells.join("snapshot", name, [len(events), state]))
        return state

    node.events.fold = fold
