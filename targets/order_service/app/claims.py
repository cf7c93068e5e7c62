"""Unique claims: a unit of an offer (offer.py) belongs to the order whose name a majority of the databases stores for it.

To claim a unit, an order writes its name to a write-once key (SET NX) in every database. Independent databases cannot agree on who was
first. But only one name can be in a majority of them, because any two majorities share a database. The databases must not lose data
(appendfsync always): one that restarts without a claim would accept another.

Concurrent orders may split the databases so that none has a majority. Once every database has answered with such a split, it can never
change, so all orders move on to the next round, which uses new keys. Until then no order may move on: if a database is down, such a unit
waits for it. An order that cannot find out whether it has the unit is refused, and the unit may stay claimed and unsold. But no unit is
ever sold twice.

An offer's terms (its number of units and closing time, as JSON) are claimed in the same way.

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

    async def sell(offer: str, order: str, current: Offer, deadline: float) -> int:
        """Claim a free unit for this order and return it."""
        for unit in sorted(current.free, key=lambda unit: unit_preference(order, unit)):
            if await claim(f"{offer}/{unit}", order, deadline) == order:
                return unit
        raise Failure(f"{offer} is sold out", definite=True)

    async def claim_terms(offer: str, terms: str, deadline: float) -> str:
        """Propose these terms for the offer, and return the terms that won.

        A Failure is indefinite, because the proposed terms may have been stored.
        """
        try:
            return await claim(f"{offer}/terms", terms, deadline)
        except Failure as failure:
            raise Failure(f"these terms of {offer} may have been stored: {failure}", definite=False) from None

    async def claim(unit: str, order: str, deadline: float) -> str:
        """Claim the unit and return its permanent owner, which is this order if it had none."""
        # Every claimant begins at round 0 and passes only rounds that nobody can win, so all stop at the same round.
        for claim_round in count():
            place = f"claim/{unit}/{claim_round}"
            commands = [["SET", place, order, "NX"], ["GET", place]]
            asking = node.replicas.ask(databases, {"op": "commands", "commands": commands}, deadline)
            # Wait for a majority of answers, and then for one more at a time, until one name has a majority.
            for answer_count in range(majority(len(databases)), len(databases) + 1):
                try:
                    claimants = [answer["replies"][1] for answer in (await asking.enough(answer_count)).values()]
                except NoQuorum as error:
                    raise Failure(f"the owner of {unit} is unknown: {error}", definite=True) from None
                front_runner, votes = Counter(claimants).most_common(1)[0]
                if votes >= majority(len(databases)):
                    return str(front_runner)
            # All databases have answered and no name has a majority. The keys never change, so this round has no winner.
            node.count("claims withdrawn")
        raise AssertionError("rounds never end")

    node.shared.update(selling=sell, opening=claim_terms)


def unit_preference(order: str, unit: int) -> bytes:
    """Return the sort key of a unit in the sequence that an order tries.

    Concurrent orders mostly try different units. A repeated order, even at two instances at once, finds the unit that it already has before
    any other free one.
    """
    return hashlib.sha1(ascii((order, unit)).encode()).digest()
