"""Partitions with Maelstrom's timing: the network is partitioned and healed in turn, each for `--nemesis-interval` on average.

Splitbrain's own partitions are scaled to a system's failover time. Maelstrom nodes declare none, and are meant to survive partitions of up
to twice the interval. As in Jepsen's partition package, lengths and pauses are uniform in [0, 2 * interval], and the shapes are those
below.

Two things are not left to chance, so that a short test is not a weak one: the first partition lasts at least the interval (if the time
limit allows), and it splits the cluster in two, which affects every topology.
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any

MIN_PARTITION_S = 1.0  # heartbeats of idle nodes are up to a second apart: a shorter partition may drop nothing
MAX_WARM_UP_SHARE = 0.2  # of the time limit: the time before the first partition, in which nodes can elect a leader


def sample_partitions(seed: int, interval_s: float, limit_s: float, node_count: int) -> list[dict[str, Any]]:
    """Return schedule lines {"fault", "shape", "at", "for"} in order of time. The same arguments give the same lines."""
    rng = Random(f"{seed} partition")
    splits = (
        ["one", "majority", "minority-third"] if node_count > 3 else ["one"]
    )  # with three nodes the others are the same, or block nothing
    shapes = [*splits, "majorities-ring"] if node_count > 2 else splits
    lengths = _sample_lengths(rng, interval_s)
    start_s = rng.uniform(0.5, 1.0) * min(interval_s / 2, MAX_WARM_UP_SHARE * limit_s)
    lines: list[dict[str, Any]] = []
    while not lines or start_s + MIN_PARTITION_S <= limit_s:
        # Lengthen a very short partition, and end the last one at the time limit.
        length = min(max(next(lengths), min(MIN_PARTITION_S, interval_s)), limit_s - start_s)
        lines.append(
            {"fault": "partition", "shape": rng.choice(shapes if lines else splits), "at": round(start_s, 3), "for": round(length, 3)}
        )
        start_s += length + rng.uniform(0, 2 * interval_s)
    return lines


def _sample_lengths(rng: Random, mean_s: float) -> Iterator[float]:
    """Yield lengths that are uniform in [0, 2 * mean], in pairs: a long one, then one equally far below the mean."""
    while True:
        above = rng.uniform(0, mean_s)
        yield mean_s + above
        yield mean_s - above
