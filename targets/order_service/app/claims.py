"""Unique claims: a unit belongs to the order whose name a majority of the databases stores for it, and a stored name never changes.

Independent databases cannot agree on who was first. But a majority of write-once keys (SET NX) can name only one order, because any two
majorities share a database. The databases must not lose data (appendfsync always): one that restarts without a claim would accept another.

Concurrent orders may all end up without a majority. Once every database has answered and no order has one, none ever will, so all withdraw
and the next round uses new keys. Until then no order may continue: if a database is down, such a unit waits for it. An order that cannot
find out whether it has the unit is refused, and the unit may stay claimed and unsold. But no unit is ever sold twice.

Source: the write-once registers of Paxos acceptors (Lamport: Paxos made simple, 2001), with one ballot and no leader.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from itertools import count
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.quorum import Failure, NoQuorum, majority

from .offer import Offer


def install(node: Node, settings: dict[str, Any]) -> None:
    """Sell units by claims."""
    databases = list(node.replicas.peers)

    async def sell(offer: str, order: str, found: Offer, deadline: float) -> int:
        """Claim a free unit for this order and return it."""
        for unit in sorted(found.free, key=lambda unit: unit_preference(order, unit)):
            if await claim(f"{offer}/{unit}", order, deadline) == order:
                return unit
        raise Failure(f"{offer} is sold out", definite=True)

    async def claim_terms(offer: str, terms: str, deadline: float) -> str:
        """Return the offer's permanent terms, which are these if it had none. A Failure is indefinite: they may have been stored."""
        try:
            return await claim(f"{offer}/terms", terms, deadline)
        except Failure as failure:
            raise Failure(f"these terms of {offer} may have been stored: {failure}", definite=False) from None

    async def claim(unit: str, order: str, deadline: float) -> str:
        """Claim the unit and return its permanent owner, which is this order if it had none."""
        for claim_round in count():
            place = f"claim/{unit}/{claim_round}"
            commands = [["SET", place, order, "NX"], ["GET", place]]
            asking = node.replicas.ask(databases, {"op": "commands", "commands": commands}, deadline)
            for answers in range(majority(len(databases)), len(databases) + 1):
                try:
                    claimants = [answer["replies"][1] for answer in (await asking.enough(answers)).values()]
                except NoQuorum as error:
                    raise Failure(f"the owner of {unit} is unknown: {error}", definite=True) from None
                first, votes = Counter(claimants).most_common(1)[0]
                if votes >= majority(len(databases)):
                    return str(first)
            node.count("claims withdrawn")
        raise AssertionError("rounds never end")

    node.shared.update(selling=sell, opening=claim_terms)


def unit_preference(order: str, unit: int) -> bytes:
    """Return the sort key of a unit in the sequence that an order tries.

    Concurrent orders mostly try different units. A repeated order, even at two instances at once, finds the unit that it already has before
    any other free one.
    """
    return hashlib.sha1(ascii((order, unit)).encode()).digest()
