"""Round trips: records how long other nodes, and this node's own disk, took to store a write.

`splitbrain pacelc` predicts the staleness of reads from these times (probabilistically bounded staleness), and compares that with what the
clients saw. Only writes are timed, because they wait for all answers; a read stops waiting once R replicas have answered.

Source: Bailis, Venkataraman, Franklin, Hellerstein, Stoica: Probabilistically bounded staleness for practical partial quorums, VLDB 2012,
section 4 (the WARS model).
"""

from __future__ import annotations

import time
from collections import deque
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

MAX_SAMPLES = 4000  # the latest ones, all shown by `status`


def install(node: Node, settings: dict[str, Any]) -> None:
    """Record the times. `status` shows them under "trips" as [seconds ago, "peer" or "own", milliseconds]."""
    samples: deque[tuple[float, str, float]] = deque(maxlen=MAX_SAMPLES)
    own_replica = node.replicas.local

    def answered(message: Message, seconds: float) -> None:
        if message["op"] == "join":
            samples.append((time.monotonic(), "peer", seconds))

    async def timed(message: Message) -> Message:
        begun = time.monotonic()
        answer = await own_replica(message)
        if message["op"] == "join":
            samples.append((time.monotonic(), "own", time.monotonic() - begun))
        return answer

    def report_samples() -> list[list[Any]]:
        now = time.monotonic()
        return [[round(now - when, 3), whose, round(seconds * 1e3, 3)] for when, whose, seconds in samples]

    for peer in node.replicas.peers.values():
        peer.answered.append(answered)
    node.replicas.local = timed
    node.status["trips"] = report_samples
