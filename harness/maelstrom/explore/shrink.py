"""Shrinks an order to the fewest operations and irregular messages that still show its anomaly.

An order with eighty messages shows that something is wrong; one with eight shows why.

Invariant: `best` is always an execution that really showed the anomaly, so shrinking can stop at any time. Removals tend to succeed because
each message keeps its delay when others disappear (`order.py`). If a nondeterministic program does not repeat the anomaly, the order is
kept as it was found.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeVar

import msgspec

from splitbrain.harness.core.util.minimize import minimize
from splitbrain.harness.maelstrom.explore.order import Order
from splitbrain.harness.maelstrom.explore.search import OrderOutcome, OrderPlayer

T = TypeVar("T")
REPRODUCTION_TRIES = 3


class ShrunkOrder(NamedTuple):
    """The smallest order found and the number of orders tried. `again` is False if the anomaly could not be reproduced at all.

    `is_finished` is False if the time was up first.
    """

    outcome: OrderOutcome
    tries: int
    again: bool = True
    is_finished: bool = True


class _OrderShrinker:
    """The state of shrinking: the smallest outcome so far (`best`), the anomaly's `type`, and the number of orders tried."""

    def __init__(self, player: OrderPlayer, first: OrderOutcome, patience_s: float) -> None:
        assert first.found is not None
        self.player, self.best, self.type, self.tries = player, first, first.found.type, 0
        self.deadline = time.monotonic() + patience_s

    def reproduces(self, order: Order) -> bool:
        """Play the order and return whether it shows the same type of anomaly. If so, it becomes the best so far."""
        if time.monotonic() > self.deadline:
            return False
        self.tries += 1
        outcome = self.player.play(order)
        if outcome.found is None or outcome.found.type != self.type:
            return False
        self.best = outcome
        return True

    def minimize(self, parts: Sequence[T], order_of: Callable[[list[T]], Order]) -> list[T]:
        """Remove `parts` while the anomaly remains. Return the remaining parts.

        `order_of` builds the order that has only the given parts.
        """

        def fails(positions: list[int]) -> bool:
            return self.reproduces(order_of([parts[i] for i in positions]))

        return [parts[i] for i in minimize(range(len(parts)), fails, lambda: time.monotonic() < self.deadline)]


def shrink_order(player: OrderPlayer, first: OrderOutcome, patience_s: float) -> ShrunkOrder:
    """Shrink an order within `patience_s` seconds: first remove operations, then remove the random delays and losses of messages."""
    shrinker = _OrderShrinker(player, first, patience_s)
    # Fix the operations as a list, so that removing one does not make the workload generate different ones.
    order = msgspec.structs.replace(first.order, planned=first.played.planned)
    if not any(shrinker.reproduces(order) for _ in range(REPRODUCTION_TRIES)):
        return ShrunkOrder(first, shrinker.tries, again=False)
    planned = shrinker.minimize(order.planned or [], lambda subset: msgspec.structs.replace(order, planned=subset))
    order = msgspec.structs.replace(order, planned=planned)
    # Messages cannot be removed, since nodes send them. Instead they are made `calm`: delivered with the mean latency.
    irregular = [name for name in dict.fromkeys(shrinker.best.played.names) if name]
    shrinker.minimize(irregular, lambda subset: msgspec.structs.replace(order, calm=[name for name in irregular if name not in subset]))
    return ShrunkOrder(shrinker.best, shrinker.tries, is_finished=time.monotonic() < shrinker.deadline)
