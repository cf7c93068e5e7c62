"""Probabilistically bounded staleness (PBS): predicts the probability that a read sees a write that was acknowledged t ms earlier.

A quorum system without R + W > N guarantees nothing, but its reads are mostly fresh. The prediction is credible if it agrees with the
measurement. Its input is the times that the nodes measured ("trips" in their `figures`): how long other replicas, and the node's own, took
to store a write. Each direction is assumed to take half a round trip, also for reads. Real one-way times vary more, so real curves are less
steep.

It is a Monte Carlo simulation. Each trial writes through one node and reads through another or the same one, as a run's clients do. A node
that is itself a replica answers without a message. The write is acknowledged after W replicas have answered. A replica returns it to reads
that arrive later, and the first R responses count. So each trial has a time from which a read sees the write, and P(t) is the fraction of
trials in which that time is at most t.

Source: Bailis, Venkataraman, Franklin, Hellerstein, Stoica: Probabilistically bounded staleness for practical partial quorums, VLDB 2012:
the WARS model (write, acknowledgement, read, response).
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from splitbrain.harness.core.protocols.private_targets import Quorum

TRIALS = 100_000  # the error of a probability is below 0.5 %, with 99 % confidence

Floats = NDArray[np.float64]


class ReplicaTimes(NamedTuple):
    """Measured times in ms to store a write on another replica (a round trip) and on the node's own."""

    peer: Sequence[float]
    own: Sequence[float]


def simulate_visibility_times(times: ReplicaTimes, quorum: Quorum, nodes: int, seed: int, trials: int = TRIALS) -> Floats:
    """Return, sorted, for each trial how many ms after the acknowledgement a read sees the write. 0 or less means immediately."""
    rng = np.random.default_rng(seed)
    n, r, w = quorum
    shape = (trials, n)
    # Each array has a row per trial and a column per replica. Nodes 0 to n-1 are the replicas, so a coordinator with a
    # higher number is none of them.
    is_write_coordinator, is_read_coordinator = (
        rng.integers(nodes, size=(trials, 1)) == np.arange(n) for _ in range(2)
    )  # which replica is the coordinator
    write_round_trip = rng.choice(np.asarray(times.peer), shape)
    local_write = rng.choice(np.asarray(times.own), shape)
    # Times since the write began. A remote replica stores it after half a round trip, and the W-th answer acknowledges it.
    stored_at = np.where(is_write_coordinator, local_write, write_round_trip / 2)
    acknowledged = np.sort(np.where(is_write_coordinator, local_write, write_round_trip), axis=1)[:, w - 1 : w]
    # Times since the read began. Only the R earliest responses count.
    read_arrives = np.where(is_read_coordinator, 0.0, rng.choice(np.asarray(times.peer), shape) / 2)
    response_arrives = read_arrives + np.where(is_read_coordinator, 0.0, rng.choice(np.asarray(times.peer), shape) / 2)
    first_responders = np.argsort(response_arrives, axis=1, kind="stable")[:, :r]
    # A replica returns the write if the read reaches it after the write did. One such replica among the first R is enough.
    visible_after = np.take_along_axis(stored_at - read_arrives - acknowledged, first_responders, axis=1).min(axis=1)
    return np.asarray(np.sort(visible_after), dtype=np.float64)


def predict_freshness(visibility_times: Floats, since_ms: Sequence[float]) -> Floats:
    """Return, for each time after the acknowledgement, the probability that a read sees the write."""
    return np.searchsorted(visibility_times, np.asarray(since_ms, dtype=np.float64), side="right") / len(visibility_times)


class FreshnessBucket(msgspec.Struct):
    """The measured and predicted share of fresh reads among those that began `least_ms` to `below_ms` (None: no limit) after an
    acknowledgement.
    """

    least_ms: float
    below_ms: float | None
    reads: int
    measured: float
    predicted: float


BOUNDS_MS = (0.0, 5.0, 10.0, 20.0, 40.0, 80.0, None)


def compare_with_reads(visibility_times: Floats, reads: Sequence[tuple[float, bool]]) -> list[FreshnessBucket]:
    """Compare prediction and measurement, grouped by the time since the latest acknowledged write. `reads` holds (ms, saw the write)."""
    buckets = []
    for low_ms, high_ms in pairwise(BOUNDS_MS):
        assert low_ms is not None, "only the last bound is open"
        if bucket_reads := [(since, saw) for since, saw in reads if low_ms <= since and (high_ms is None or since < high_ms)]:
            predicted = float(np.mean(predict_freshness(visibility_times, [since for since, _ in bucket_reads])))
            buckets.append(
                FreshnessBucket(low_ms, high_ms, len(bucket_reads), sum(saw for _, saw in bucket_reads) / len(bucket_reads), predicted)
            )
    return buckets
