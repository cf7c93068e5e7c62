"""Models the links of the message network: latency, loss and partitions.

Randomness derives from the seed, so the n-th message from one node to another gets the same delay and loss in every run with that seed.
Faults change the state of the links.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.generators.rng import Dice

DISTRIBUTIONS = ("constant", "uniform", "exponential")
NOT_LOST, CUT, BAD_LINK = "", "cut", "bad link"
Pair = tuple[str, str]


class LinkQuality(NamedTuple):
    """The behaviour of links without faults: mean latency in ms, its distribution, and the share of messages that are lost."""

    latency_ms: float = 0.0
    distribution: str = "constant"
    loss: float = 0.0
    seed: int = 0


class MessageLinks:
    """The state of all directed links. `cut` holds the blocked ones, and `bad` the parameters of the degraded ones."""

    def __init__(self, quality: LinkQuality) -> None:
        self.quality = quality
        self.cut: frozenset[Pair] = frozenset()
        self.bad: Mapping[Pair, Mapping[str, float]] = {}
        self.dropped: Counter[Pair] = Counter()
        self.worsened: Counter[Pair] = Counter()
        self._sent: Counter[Pair] = Counter()
        self._busy_until: dict[Pair, float] = {}  # when each rate-limited link will have sent its backlog

    def set_cut(self, pairs: Sequence[Pair]) -> None:
        """Replace the set of blocked links."""
        self.cut = frozenset(pairs)

    def sample_delivery(self, pair: Pair, size: int, now: float, counted: bool = True) -> tuple[float, bool]:
        """Return the arrival time of a message sent at `now` (in seconds), and whether it is lost.

        Pass counted=False for a probe, which must not change the random values of later messages.
        """
        self._sent[pair] += counted
        quality, degradation = self.quality, self.bad.get(pair)
        if not quality.latency_ms and not quality.loss and degradation is None:
            return now, False
        # The pair's hash fills the high bits and the message's number the low 32, so each message has its own random stream.
        rng = Dice(quality.seed, hash_pair(pair) + self._sent[pair])
        arrival = now + sample_latency(quality.distribution, quality.latency_ms, rng.random()) / 1e3
        lost = quality.loss > 0 and rng.random() < quality.loss
        if degradation is not None:
            self.worsened[pair] += size if counted else 0
            arrival += max(0.0, degradation.get("delay_ms", 0.0) + (2 * rng.random() - 1) * degradation.get("jitter_ms", 0.0)) / 1e3
            if rate := degradation.get("rate_kbit", 0.0):
                # The message queues behind the link's backlog, and then takes its own transmission time.
                self._busy_until[pair] = max(self._busy_until.get(pair, 0.0), now) + size * 8 / (rate * 1e3)
                arrival += self._busy_until[pair] - now
            lost = lost or rng.random() < degradation.get("loss", 0.0)
        return arrival, lost

    def arrives(self, pair: Pair, counted: bool = True) -> bool:
        """Return False if a message that is due now is dropped by a blocked link."""
        if pair in self.cut:
            self.dropped[pair] += counted
            return False
        return True


def sample_latency(distribution: str, mean: float, uniform: float) -> float:
    """Convert a uniform random number in [0, 1) to a latency with this distribution and mean."""
    if distribution == "uniform":
        return 2 * mean * uniform
    if distribution == "exponential":
        return -mean * math.log(1 - uniform)
    return mean


def hash_pair(pair: Pair) -> int:
    """Return a hash of the pair that is the same in every process."""
    return int.from_bytes("\0".join(pair).encode()[-24:], "big") << 32
