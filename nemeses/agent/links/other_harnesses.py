"""Coordinates with other harnesses about which links are blocked or degraded.

A probe on a link that someone else has blocked proves nothing. Another harness's forwarder may deliver packets past our block, and two
forwarders on one link would deliver each packet twice. So each agent announces its pairs in the shared record before changing them, and
also announces which of the others' blocks its forwarder honours.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable
from typing import Any

from ..busy import stretch
from ..network.nft import AddressPair
from ..undo.claims import Claims

CUT, DEGRADED, DROPPED = "cut", "worse", "heeded"  # announcement topics in the shared record
DROP_S = 5.0  # an agent that is busy measuring may take this long to notice a block
AGAIN_S = 0.01


class OtherHarnesses:
    """Reads other harnesses' announcements about links, and publishes this run's."""

    def __init__(self, claims: Claims) -> None:
        self._claims = claims
        self._mine: set[AddressPair] = set()

    @property
    def cut(self) -> set[AddressPair]:
        """The pairs that other harnesses currently block."""
        return set(self._by(CUT))

    @property
    def degraded(self) -> set[AddressPair]:
        """The pairs that other harnesses currently degrade."""
        return set(self._by(DEGRADED))

    def _by(self, what: str) -> dict[AddressPair, str]:
        return {(source, destination): run for run, pairs in self._claims.announced(what).items() for source, destination in pairs}

    def who(self, pairs: Iterable[AddressPair], *what: str) -> list[str]:
        """Return the runs that have announced any of these pairs under one of the topics `what`."""
        found = [self._by(each) for each in what]
        return sorted({by[pair] for pair in pairs for by in found if pair in by})

    def announce_cuts(self, pairs: Iterable[AddressPair]) -> None:
        """Announce the full set of pairs that we block. Raise OSError on failure, unless pairs are only being removed."""
        wanted = set(pairs)
        ending, self._mine = wanted <= self._mine, wanted
        with contextlib.suppress(*([OSError] if ending else [])):
            self._claims.announce(CUT, _listed(wanted))

    def announce_degraded(self, pairs: Iterable[AddressPair], alone: Iterable[AddressPair] = ()) -> str:
        """Announce the full set of pairs that we degrade, and return "".

        If other runs degrade one of the pairs in `alone`, announce nothing and return their ids instead.
        """
        wanted = set(alone)

        def taken(others: dict[str, Any]) -> str:
            runs = [run for run, theirs in others.items() if any((source, destination) in wanted for source, destination in theirs)]
            return ", ".join(sorted(runs))

        return self._claims.announce(DEGRADED, _listed(pairs), taken)

    def announce_dropped(self, pairs: Iterable[AddressPair]) -> None:
        """Announce the pairs that we degrade but do not deliver, because other runs block them."""
        self._claims.announce(DROPPED, _listed(pairs))

    def still_delivered(self, pairs: Iterable[AddressPair]) -> dict[AddressPair, str]:
        """Wait until other runs' forwarders honour our block of these pairs. Return pair -> run for those that do not in time."""
        wanted, until = set(pairs), time.monotonic() + stretch(DROP_S)
        while True:
            dropped = self._claims.announced(DROPPED)
            left = {pair: run for pair, run in self._by(DEGRADED).items() if pair in wanted and list(pair) not in dropped.get(run, [])}
            if not left or time.monotonic() > until:
                return left
            time.sleep(AGAIN_S)


def _listed(pairs: Iterable[AddressPair]) -> list[list[str]]:
    return sorted([source, destination] for source, destination in pairs)
