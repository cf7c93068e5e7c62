"""Digest reads: one database returns the data and the others only a checksum. If these differ, the read is repeated with a majority.

Reading from one database is cheap, but its data may be incomplete. Checksums from a majority, 40 bytes each, reveal that. Writes must go to
a majority (w=2), so that each write is in at least one database that returned a checksum.

Source: Cassandra's digest requests; DeCandia et al.: Dynamo, SOSP 2007, section 4.7.
"""

from __future__ import annotations

import hashlib
from typing import Any

from splitbrain.targets.quorum_runtime.levels import Plan
from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.quorum import Failure, NoQuorum, majority

from .report import CHECKSUM_FUNCTION


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compare checksums before a read of entries returns."""
    databases = list(node.replicas.peers)
    fetch = node.coordinator.fetch

    async def fetch_with_digests(plan: Plan, kind: str, key: str, deadline: float) -> Any:
        if kind != "gset":
            return await fetch(plan, kind, key, deadline)
        # Ask for the checksums first, so that they are computed while the data is read.
        commands = [["EVAL", f"{CHECKSUM_FUNCTION} return sum(KEYS[1])", 1, f"gset/{key}"]]
        asking = node.replicas.ask(databases, {"op": "commands", "commands": commands}, deadline)
        state = await fetch(plan, kind, key, deadline)
        try:
            answers = await asking.enough(majority(len(databases)))
        except NoQuorum as error:
            raise Failure(f"the answer may be incomplete: {error}", definite=True) from None
        if {answer["replies"][0] for answer in answers.values()} == {digest(state)}:
            return state
        # Some database of the majority holds other entries than those read, so read again and merge a majority's.
        node.count("reads that found databases apart")
        return await fetch(Plan(databases, [], majority(len(databases)), plan.w), kind, key, deadline)

    node.coordinator.fetch = fetch_with_digests  # type: ignore[method-assign]


def digest(state: dict[str, Any]) -> str:
    """Return the checksum that a database computes for these entries."""
    return hashlib.sha1("\n".join(sorted(state)).encode()).hexdigest()
