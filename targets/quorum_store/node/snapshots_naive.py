"""The naive snapshot: folds the balance, and only then asks the log for the account's version.

It shows the anomaly that snapshots.py prevents. An event appended between the two steps is covered by the version but missing from the
balance. Later folds start after it, so no later balance includes it.
"""

from __future__ import annotations

import contextlib
import time
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.quorum import Failure

from . import account
from .account import Event


def install(node: Node, settings: dict[str, Any]) -> None:
    """Take snapshots as often as snapshots.py does, but unsafely."""
    every = int(settings["every"])

    async def keep(name: str, balance: int) -> None:
        with contextlib.suppress(Failure):  # then a later fold stores one
            events = await node.events.upto(name, None, time.monotonic() + float(node.config["timeout"]))
            await node.cells.join("snapshot", name, [len(events), balance])

    def fold(name: str, events: list[Event]) -> int:
        version, balance = node.cells.get("snapshot", name)
        if version > len(events):
            version, balance = 0, account.EMPTY
        state = account.fold(events[version:], balance)
        if len(events) - version >= every:
            node.count("snapshots")
            node.replicas.start(keep(name, state))
        return state

    node.events.fold = fold
