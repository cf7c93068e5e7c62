"""The part that both compactions share: it checks the offers that were written to, and removes the entries that the caller chooses.

Each change of an order's text is a version: an entry ["changed", order, text, tag] of the offer (offer.py). Readers use only the version
with the greatest tag. compaction.py and compaction_hasty.py differ only in when older versions may be removed.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .report import fetch_checksums

ROUND_TIMEOUT_S = 2.0
State = dict[str, list[Any]]  # a database's copy of an offer: JSON of an entry -> the entry


def union_of(states: list[State]) -> State:
    """Return the union of these copies."""
    return {entry_json: entry for state in states for entry_json, entry in state.items()}


def superseded(states: list[State]) -> set[str]:
    """Return the JSON of each version, in any of these copies, that is older than a version of the same order that all copies have."""
    # For each order, find the greatest tag among the versions that every copy has.
    newest: dict[str, list[Any]] = {}
    for entry_json in set.intersection(*(set(state) for state in states)):
        if states[0][entry_json][0] == "changed":
            _, order, _, tag = states[0][entry_json]
            newest[order] = tag if order not in newest else max(newest[order], tag)
    # Any version below that tag is obsolete, whichever copy has it.
    changes = [(entry_json, entry) for entry_json, entry in union_of(states).items() if entry[0] == "changed"]
    return {entry_json for entry_json, (_, order, _, tag) in changes if order in newest and tag < newest[order]}


def compact_periodically(node: Node, interval_s: float, select_obsolete: Callable[[list[State]], set[str]]) -> None:
    """Periodically compact the offers for which this instance sent entries.

    `select_obsolete` gets the offer's copies from the databases that answered, and returns the entries to remove.
    """
    touched: set[str] = set()
    databases = list(node.replicas.peers)

    def on_stored(message: dict[str, Any], _took_s: float) -> None:
        """Mark an offer whenever a database stores entries of it, since a hint or repair may bring old versions back."""
        if message["op"] == "join" and message["kind"] == "gset":
            touched.add(message["key"])

    async def compact(offer: str) -> None:
        touched.discard(offer)  # before checking it, so that concurrent writes lead to another check
        deadline = time.monotonic() + ROUND_TIMEOUT_S
        answers = await node.replicas.ask(databases, {"op": "get", "kind": "gset", "key": offer}, deadline).all()
        copies = [answer["state"] for answer in answers.values()]
        # Check the offer again in the next round, until all databases answer and none has an old version.
        if superseded([union_of(copies)]) or len(copies) < len(databases):
            touched.add(offer)  # the removal may not arrive, the new version is not everywhere yet, or a database is down
        if obsolete := select_obsolete(copies):
            await node.replicas.ask(databases, {"op": "commands", "commands": [["SREM", f"gset/{offer}", *obsolete]]}, deadline).all()
            node.count("entries compacted", len(obsolete))

    async def mark_all() -> None:
        """Mark all offers at the start, since the instance that sent an offer's last entries may have been killed."""
        while not (checksums := await fetch_checksums(node)):
            pass  # no database answered within REPORT_TIMEOUT_S
        touched.update(offer for by_offer in checksums.values() for offer in by_offer)

    async def run_forever() -> None:
        node.replicas.start(mark_all())
        while True:
            await asyncio.sleep(interval_s)
            for offer in list(touched):
                await compact(offer)

    for database in node.replicas.peers.values():
        database.answered.append(on_stored)
    node.background.append(run_forever)
