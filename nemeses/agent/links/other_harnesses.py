"""Coordinates with other harnesses about which links are blocked or degraded.

A probe on a link that someone else has blocked proves nothing. A harness may degrade links with a forwarder (`forwarder.py`), a process
that resends the packets itself. Another harness's forwarder may deliver packets past our block, and two forwarders on one link would
deliver each packet twice.

So each agent announces its address pairs in the shared record (`claims.py`) before changing them. It also announces which of the others'
blocks its forwarder honours.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable
from typing import Any

from ..busy import scale_timeout
from ..network.nft import AddressPair
from ..undo.claims import Claims

BLOCKED_TOPIC, DEGRADED_TOPIC, DROPPED_TOPIC = "cut", "worse", "heeded"  # announcement topics in the shared record
DROP_TIMEOUT_S = 5.0  # an agent that is busy measuring may take this long to notice a block
POLL_INTERVAL_S = 0.01


class OtherHarnesses:
    """Reads other harnesses' announcements about links, and publishes this run's."""

    def __init__(self, claims: Claims) -> None:
        self._claims = claims
        self._announced_blocks: set[AddressPair] = set()

    @property
    def blocked(self) -> set[AddressPair]:
        """The pairs that other harnesses currently block."""
        return set(self._runs_by_pair(BLOCKED_TOPIC))

    @property
    def degraded(self) -> set[AddressPair]:
        """The pairs that other harnesses currently degrade."""
        return set(self._runs_by_pair(DEGRADED_TOPIC))

    def _runs_by_pair(self, topic: str) -> dict[AddressPair, str]:
        return {(source, destination): run for run, pairs in self._claims.announced(topic).items() for source, destination in pairs}

    def runs_affecting(self, pairs: Iterable[AddressPair], *topics: str) -> list[str]:
        """Return the runs that have announced any of these pairs under one of the topics."""
        runs_by_topic = [self._runs_by_pair(each) for each in topics]
        return sorted({run_by_pair[pair] for pair in pairs for run_by_pair in runs_by_topic if pair in run_by_pair})

    def announce_blocked(self, pairs: Iterable[AddressPair]) -> None:
        """Announce the full set of pairs that we block. Raise OSError on failure, unless pairs are only being removed."""
        wanted = set(pairs)
        only_removing, self._announced_blocks = wanted <= self._announced_blocks, wanted
        with contextlib.suppress(*([OSError] if only_removing else [])):
            self._claims.announce(BLOCKED_TOPIC, _as_json(wanted))

    def announce_degraded(self, pairs: Iterable[AddressPair], exclusive: Iterable[AddressPair] = ()) -> str:
        """Announce the full set of pairs that we degrade, and return "".

        If other runs degrade one of the pairs in `exclusive`, announce nothing and return their ids instead.
        """
        wanted = set(exclusive)

        def conflicting_runs(others: dict[str, Any]) -> str:
            runs = [run for run, theirs in others.items() if any((source, destination) in wanted for source, destination in theirs)]
            return ", ".join(sorted(runs))

        return self._claims.announce(DEGRADED_TOPIC, _as_json(pairs), conflicting_runs)

    def announce_dropped(self, pairs: Iterable[AddressPair]) -> None:
        """Announce the pairs that we degrade but do not deliver, because other runs block them."""
        self._claims.announce(DROPPED_TOPIC, _as_json(pairs))

    def wait_until_dropped(self, pairs: Iterable[AddressPair]) -> dict[AddressPair, str]:
        """Wait until other runs' forwarders honour our block of these pairs. Return pair -> run for those that do not in time."""
        wanted, deadline = set(pairs), time.monotonic() + scale_timeout(DROP_TIMEOUT_S)
        while True:
            dropped = self._claims.announced(DROPPED_TOPIC)
            pending = {
                pair: run
                for pair, run in self._runs_by_pair(DEGRADED_TOPIC).items()
                if pair in wanted and list(pair) not in dropped.get(run, [])
            }
            if not pending or time.monotonic() > deadline:
                return pending
            time.sleep(POLL_INTERVAL_S)


def _as_json(pairs: Iterable[AddressPair]) -> list[list[str]]:
    return sorted([source, destination] for source, destination in pairs)
