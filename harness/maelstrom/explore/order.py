"""Defines an order: the parameters of one simulated execution, which decide how long each message takes and which messages are lost.

An order must be reproducible from its seed, and change little when operations or losses are removed. So each message gets its own random
generator instead of drawing from a shared stream. That generator is seeded by the order's seed and the message's name, a string made of its
sender, receiver and body (`name_message`).
"""

from __future__ import annotations

import zlib
from typing import Any

import msgspec

from splitbrain.harness.core.generators.rng import Dice
from splitbrain.harness.core.message import encode

MS = 1_000_000
LATENCY_MS, GAP_MS = 10.0, 6.0
SLOW_SHARE, SLOW_FACTOR = 0.2, 12.0  # share of messages that are slow, and how much slower they are
PARTITION_SHARE = 0.5  # share of the orders with a partition
# Left out of a message's name, because they change when earlier messages are removed.
_ID_FIELDS = ("msg_id", "in_reply_to")


class PlannedOp(msgspec.Struct):
    """An operation with its start time `at`, in simulated nanoseconds."""

    at: int
    thread: int
    f: str
    value: Any = None
    node: str | None = None
    ext: Any = None


class Order(msgspec.Struct):
    """Everything that determines one execution.

    operations  how many operations to take from the workload, unless `planned` lists them
    loss        probability that a message between nodes is lost; if 0, there is no partition either
    calm        names of messages that are exempt from randomness: they always arrive, with the mean latency
    """

    seed: int
    operations: int = 20
    loss: float = 0.0
    planned: list[PlannedOp] | None = None
    calm: list[str] = []


class DeliveryPolicy:
    """Decides the delay and loss of each message of an order.

    Some orders also have one partition, which separates the nodes in `side` from the others for a random interval.
    """

    def __init__(self, order: Order, nodes: list[str]) -> None:
        self.order, self.calm = order, frozenset(order.calm)
        self.is_reliable = False  # once set, all further messages arrive with the mean latency
        self._occurrences: dict[str, int] = {}
        # The second argument selects an independent stream: 1 for the partition, 2 and up for messages, negative ones for gaps.
        rng = Dice(order.seed, 1)
        duration = order.operations * GAP_MS * MS
        partition_start = rng.random() * duration
        self.partition_span = (
            (int(partition_start), int(partition_start + rng.random() * duration))
            if order.loss and rng.random() < PARTITION_SHARE
            else (0, 0)
        )
        # One side of the partition has between one node and all but one.
        self.side = frozenset(rng.shuffled(nodes)[: 1 + rng.below(max(1, len(nodes) - 1))])

    def name_message(self, src: str, dest: str, body: Any) -> str:
        """Return a stable name for a message being sent: sender, receiver, body and occurrence, as in `n1>n2 {"type":"x"} #2`."""
        if isinstance(body, dict):
            body = {field: value for field, value in body.items() if field not in _ID_FIELDS}
        description = f"{src}>{dest} {encode(body).decode()}"
        self._occurrences[description] = self._occurrences.get(description, 0) + 1
        return f"{description} #{self._occurrences[description]}"

    def decide_delivery(self, name: str, src: str, dest: str, now: int, between_nodes: bool) -> tuple[int, str]:
        """Return the message's arrival time and the reason why it is lost ("" if it arrives)."""
        if name in self.calm or self.is_reliable:
            return now + int(LATENCY_MS * MS), ""
        rng = Dice(self.order.seed, zlib.crc32(name.encode()) + 2)
        # Uniform between 0.1 and 1.9 times the mean latency, and much longer for a slow message.
        latency = LATENCY_MS * MS * (0.1 + 1.8 * rng.random()) * (SLOW_FACTOR if rng.random() < SLOW_SHARE else 1.0)
        arrival = now + int(latency)
        if not between_nodes or not self.order.loss:
            return arrival, ""
        # The partition drops a message that would cross it at its arrival time.
        if self.partition_span[0] <= arrival < self.partition_span[1] and (src in self.side) != (dest in self.side):
            return arrival, "cut"
        return arrival, "bad link" if rng.random() < self.order.loss else ""

    def sample_gap(self, number: int) -> int:
        """Return the time between operation `number` and the next one, in nanoseconds."""
        return int(GAP_MS * MS * 2 * Dice(self.order.seed, -number - 1).random())
