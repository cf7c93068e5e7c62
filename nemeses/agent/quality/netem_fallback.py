"""Degrades links with Linux's netem, and moves all of them to the userspace mechanism if netem refuses a configuration.

What netem accepts depends on the Linux version. Each address pair has its own queue, and many versions refuse a queue that duplicates
packets beside any other queue on the same port. The fault must not fail because of that.

A low rate also goes to the userspace mechanism. Its queue must hold one second, but netem counts packets instead of bytes: at 24 kbit/s a
second is two full frames, or 45 acknowledgements. So any limit would either queue for far too long, or drop on a link that is not full.
So does a hold, which netem does not have.

Both mechanisms take the whole set of degraded links at once, and leave nothing behind when the set is empty. The fallback keeps all links
until none is degraded; after that, netem is tried first again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

from ..network.nft import AddressPair
from .netem import Netem
from .userspace import DegradedLink, UserspaceShaper

Counts = dict[AddressPair, dict[str, int]]
MIN_NETEM_RATE_KBIT = 20_000  # from here on the queue has room for bursts of small packets, and the forwarder may not keep up


class NetemWithFallback:
    """A mechanism that prefers netem and falls back to userspace forwarding."""

    by_port = True

    def __init__(self, netem: Netem, fallback: UserspaceShaper | None, no_fallback_reason: str) -> None:
        self._netem, self._fallback, self._no_fallback_reason = netem, fallback, no_fallback_reason
        self._active: Netem | UserspaceShaper = netem
        self._earlier_counts: Counts = {}  # netem's packet counts from before the fallback took over

    @property
    def mechanism(self) -> str:
        """The name of the mechanism in use."""
        return self._active.mechanism

    @property
    def queues_at_port(self) -> bool:
        """Whether the frames wait in queues of the receiver's port, and not in the forwarder."""
        return self._active is self._netem

    @property
    def holds_addresses(self) -> bool:
        """Whether the originals of an address pair are also dropped on a port that we do not know yet."""
        return self._fallback is not None and self._active is self._fallback and self._fallback.holds_addresses

    def set_degraded(self, degraded: dict[AddressPair, DegradedLink]) -> None:
        """Replace the set of degraded pairs. Raise OSError on failure, after which no link is degraded until the next call."""
        if self._active is self._netem:
            try:
                self._refuse_unfit(degraded)
                self._netem.set_degraded(degraded)
            except OSError as error:
                counted = self._netem.counts()
                self._switch_to_fallback(degraded, str(error))
                self._earlier_counts = counted
        else:
            self._active.set_degraded(degraded)
            if not degraded:
                self._active = self._netem
        self._earlier_counts = {pair: counts for pair, counts in self._earlier_counts.items() if pair in degraded}

    def _refuse_unfit(self, degraded: dict[AddressPair, DegradedLink]) -> None:
        if any(link.quality.hold for link in degraded.values()):
            raise OSError("netem cannot hold packets")
        if self._fallback is not None and any(0 < link.quality.rate_kbit < MIN_NETEM_RATE_KBIT for link in degraded.values()):
            raise OSError("netem cannot size its queue for so low a rate")

    def _switch_to_fallback(self, degraded: dict[AddressPair, DegradedLink], netem_error: str) -> None:
        self._netem.set_degraded({})
        if self._fallback is None:
            raise OSError(
                f"the kernel's netem rejects this combination of link faults ({netem_error}), and there is no fallback: "
                f"{self._no_fallback_reason}"
            )
        try:
            self._fallback.set_degraded(degraded)
        except OSError as error:
            with contextlib.suppress(OSError):
                self._fallback.set_degraded({})
            raise OSError(f"{netem_error}; {error}") from None
        self._active = self._fallback

    def set_blocked(self, pairs: Iterable[AddressPair]) -> None:
        """Tell the fallback which pairs are blocked, so that it does not deliver their packets."""
        if self._fallback is not None:
            self._fallback.set_blocked(pairs)

    def counts(self) -> Counts:
        """Return the packet counters of each pair, summed over both mechanisms."""
        counts_by_pair = self._active.counts()
        for pair, before in self._earlier_counts.items():
            totals = counts_by_pair.setdefault(pair, {})
            totals.update({name: number + totals.get(name, 0) for name, number in before.items()})
        return counts_by_pair

    def tick(self) -> None:
        """Renew leases. Raise OSError if the mechanism has stopped working."""
        self._active.tick()
