"""The model of a degraded link: it decides what happens to each frame, given the frame, the time and a random number generator.

The effects (delay, loss, ...) of all faults on one directed link are combined here. The model uses neither a clock nor a socket, so it can
be tested in simulated time. Times are in seconds unless a name says otherwise, and probabilities are between 0 and 1.

The effects and their meaning follow Linux's netem (tc-netem(8)), except that correlation is a two-state Markov chain. That preserves the
mean probability, which netem's correlation does not.
"""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Any, NamedTuple

MAX_QUEUE_S = 1.0  # a rate-limited link queues one second of traffic and drops the rest
MAC_BYTES = 14  # the Ethernet header is never corrupted: a misdirected frame would be a different fault
COUNTERS = ("seen", "lost", "duplicated", "reordered", "corrupted", "delayed", "limited", "overflowed", "held")


class Quality(NamedTuple):
    """How a link is degraded.

    `reorder` is the probability that a frame skips the delay. `correlation` is the probability that a random decision repeats the previous
    one. With `hold`, frames wait until they are released (`held_link.py`), and only then meet the other effects.
    """

    delay_ms: float = 0.0
    jitter_ms: float = 0.0
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    corrupt: float = 0.0
    correlation: float = 0.0
    rate_kbit: float = 0.0  # 0: no limit
    hold: float = 0.0  # 0 or 1


PROBABILITY_FIELDS = ("loss", "duplicate", "reorder", "corrupt")


def parse_quality(fields: dict[str, Any]) -> Quality:
    """Build a Quality from JSON data. Raise ValueError for an invalid number."""
    quality = Quality(**{key: float(value) for key, value in fields.items()})
    if not all(0 <= getattr(quality, name) <= 1 for name in (*PROBABILITY_FIELDS, "correlation")):
        raise ValueError("a probability must be between 0 and 1")
    if min(quality.delay_ms, quality.jitter_ms, quality.rate_kbit) < 0:
        raise ValueError("delay, jitter and rate must not be negative")
    return quality


def combine_qualities(qualities: Iterable[Quality]) -> Quality:
    """Combine several faults on one link: delays add up, probabilities are independent, and the lowest rate applies."""
    all_qualities = list(qualities)
    chances = {}
    for name in PROBABILITY_FIELDS:
        unaffected = 1.0
        for each in all_qualities:
            unaffected *= 1 - getattr(each, name)
        chances[name] = round(1 - unaffected, 12)
    return Quality(
        delay_ms=sum(each.delay_ms for each in all_qualities),
        jitter_ms=sum(each.jitter_ms for each in all_qualities),
        correlation=max((each.correlation for each in all_qualities), default=0.0),
        rate_kbit=min((each.rate_kbit for each in all_qualities if each.rate_kbit), default=0.0),
        hold=max((each.hold for each in all_qualities), default=0.0),
        **chances,
    )


class CorrelatedCoin:
    """A callable that returns True with probability `chance`. With probability `correlation`, it repeats its last result instead."""

    def __init__(self, chance: float, correlation: float, rng: Random) -> None:
        self._chance, self._correlation, self._rng = chance, correlation, rng
        self._last = rng.random() < chance

    def __call__(self) -> bool:
        if self._chance and self._rng.random() >= self._correlation:
            self._last = self._rng.random() < self._chance
        return self._last


class LinkModel:
    """Applies a Quality to the frames of one directed link, and counts what it did."""

    def __init__(self, quality: Quality, rng: Random) -> None:
        self.quality, self._rng = quality, rng
        self._should_drop, self._should_duplicate, self._should_skip_delay, self._should_corrupt = (
            CorrelatedCoin(getattr(quality, name), quality.correlation, rng) for name in PROBABILITY_FIELDS
        )
        self._link_free_at = self._last_delivery = 0.0
        self.counts = dict.fromkeys(COUNTERS, 0)

    def process(self, frame: bytes, now: float, header_size: int = 0) -> list[tuple[float, bytes]]:
        """Return (delivery time, frame) for each copy of this frame to deliver.

        The first `header_size` bytes are the packet socket's header, not part of the frame itself.
        """
        quality, counts = self.quality, self.counts
        counts["seen"] += 1
        if self._should_drop():
            counts["lost"] += 1
            return []
        if self._should_corrupt():
            frame = self._flip_bit(frame, header_size)
            counts["corrupted"] += 1
        due = self._delivery_time(now)
        if quality.rate_kbit:
            transmitted_at = self._transmit(len(frame) - header_size, now)
            if transmitted_at is None:
                counts["overflowed"] += 1
                return []
            # The wait for the link and the transmission come on top of the delay.
            due += transmitted_at - now
        copies = 1 + self._should_duplicate()
        counts["duplicated"] += copies - 1
        return [(due, frame)] * copies

    def _delivery_time(self, now: float) -> float:
        quality = self.quality
        if not quality.delay_ms and not quality.jitter_ms:
            return now
        if self._should_skip_delay():
            self.counts["reordered"] += 1
            return now
        self.counts["delayed"] += 1
        jitter = self._rng.uniform(-1, 1) * quality.jitter_ms if quality.jitter_ms else 0.0
        # Jitter must not reorder frames, because reordering is a separate effect.
        self._last_delivery = max(self._last_delivery, now + max(0.0, quality.delay_ms + jitter) / 1e3)
        return self._last_delivery

    def _transmit(self, size: int, now: float) -> float | None:
        """Return when the frame's last bit leaves the rate-limited link, or None if the queue is full."""
        begin = max(self._link_free_at, now)
        if begin - now > MAX_QUEUE_S:
            return None
        self.counts["limited"] += 1
        self._link_free_at = begin + size * 8 / (self.quality.rate_kbit * 1e3)
        return self._link_free_at

    def _flip_bit(self, frame: bytes, header_size: int) -> bytes:
        position = self._rng.randrange(header_size + MAC_BYTES, len(frame))
        return frame[:position] + bytes((frame[position] ^ 1 << self._rng.randrange(8),)) + frame[position + 1 :]
