"""Full repair: compares the databases' checksums in the background, and sends each database its missing entries.

Hints expire or are lost with their node, and reads repair only what they read; this finds every difference, whatever its cause. Entries are
immutable, so the union of all copies is complete, and adding an entry twice does no harm.

Source: DeCandia et al.: Dynamo, SOSP 2007, section 4.7. There the replicas compare themselves; here the databases are independent.
"""

from __future__ import annotations

import asyncio
import random
import time
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .report import differing_offers, fetch_checksums

REPAIR_TIMEOUT_S = 2.0


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compare the databases about every `settings["interval"]` seconds."""

    async def repair(offer: str, databases: list[str]) -> None:
        """Give each of these databases all entries that the others have for an offer."""
        deadline = time.monotonic() + REPAIR_TIMEOUT_S
        answers = await node.replicas.ask(databases, {"op": "get", "kind": "gset", "key": offer}, deadline).all()
        union = node.coordinator.joined("gset", answers)
        for name, answer in answers.items():
            lacking = {text: entry for text, entry in union.items() if text not in answer["state"]}
            if lacking:
                await node.replicas.ask([name], {"op": "join", "kind": "gset", "key": offer, "state": lacking}, deadline).all()
                node.count("entries repaired", len(lacking))

    async def run_forever() -> None:
        while True:
            await asyncio.sleep(float(settings["interval"]) * random.uniform(0.7, 1.3))  # so that instances do not all start at once
            checksums = await fetch_checksums(node)
            for offer in differing_offers(checksums):
                await repair(offer, list(checksums))  # without unreachable ones: each offer would wait for them
            node.count("full repairs")

    node.background.append(run_forever)
