"""Finds out whether a list that lacks some of the run's items can be believed.

The items may be lost. But the server may also cap its list, its pages may shift or skip items, or a queue may be behind. So more items
are written, the *markers*, and the list is read again:

- A capped list cannot grow: it lacks a marker, or drops another item for it.
- Pages that shift show other items each time.
- Pages can skip the same items each time, as a cursor on a time with ties does. Then they also skip some of a burst of markers, or
  each missing item belongs between two pages.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Set

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.deadlines import finish_all
from splitbrain.targets.system_file.listing import Listing, ListReader, explain_incomplete
from splitbrain.targets.system_file.written_keys import WrittenKeys

BURST_PAGES, MAX_BURST, PARALLEL_WRITES = 2, 1000, 8
MAX_RARE_SKIP = 3  # pages that skip more items in a row do so often enough for a burst to show it


class ListProof:
    """Reads the nodes' lists after the load. `write_marker` creates an item, and returns its key."""

    def __init__(self, reader: ListReader, keys: WrittenKeys, write_marker: Callable[[Access], Awaitable[str]]) -> None:
        self._reader, self._keys, self._write_marker = reader, keys, write_marker
        self._markers: set[str] = set()
        self._burst: set[str] = set()
        self._latest: dict[str, Listing] = {}  # by node
        self._proved: dict[str, set[str]] = {}  # node -> the load's keys in its last listing that was complete
        self._lock = asyncio.Lock()  # one node's marker would disturb another's comparison

    async def read(self, access: Access, expected: Set[str], lag_s: float) -> tuple[Listing, str]:
        """Return the node's list, and why it may lack expected items that exist now, or "". Raise Definite or Indefinite."""
        listing = await self._reader.read(access)
        if expected <= listing.by_key.keys():
            return listing, ""
        async with self._lock:
            doubt = self._compare_with_latest(access, listing)
            if doubt:
                self._markers.add(await self._write_marker(access))
                await asyncio.sleep(lag_s)
                listing = await self._reader.read(access)
                doubt = self._compare_with_latest(access, listing)
            is_proved = self._proved.get(access.node.name) == self._select_loaded(listing)
            if doubt or not is_proved or not listing.is_paged:
                return listing, doubt
            if not self._burst:
                await self._write_burst(access, listing)
                listing = await self._reader.read(access)
        return listing, self._explain_skips(listing, expected)

    def get_latest(self, access: Access) -> Listing:
        """Return the node's last listing that lacked something, or an empty one."""
        return self._latest.get(access.node.name, Listing())

    def _select_loaded(self, listing: Listing) -> set[str]:
        return listing.by_key.keys() & self._keys.stored

    def _compare_with_latest(self, access: Access, listing: Listing) -> str:
        """Return "" if the list is complete, or is still filling up. The final wait sees the latter too, and calls nothing lost."""
        node, loaded = access.node.name, self._select_loaded(listing)
        before = self._latest.get(node, listing)
        self._latest[node] = listing
        if loaded == self._proved.get(node):
            return ""
        if loaded > self._select_loaded(before) and before.items < listing.items:
            return ""
        doubt = explain_incomplete(before, listing, self._markers)
        if not doubt:
            self._proved[node] = loaded
        return doubt

    async def _write_burst(self, access: Access, listing: Listing) -> None:
        """Write more markers than fit on a page, at least as close in time as the load's writes."""
        turns = iter(range(min(MAX_BURST, BURST_PAGES * listing.page_size + 1)))
        burst: set[str] = set()

        async def write_some() -> None:
            for _ in turns:
                burst.add(await self._write_marker(access))

        try:
            await finish_all(write_some() for _ in range(PARALLEL_WRITES))
        finally:
            self._markers |= burst
        self._burst = burst

    def _explain_skips(self, listing: Listing, expected: Set[str]) -> str:
        if skipped := self._burst - listing.by_key.keys():
            return f"its pages also lack {len(skipped)} of {len(self._burst)} items that were written without any fault"
        if _has_gaps_only_between_pages(listing, [key for key in self._keys.values if key in expected]):
            return "each of them belongs between two of its pages"
        return ""


def _has_gaps_only_between_pages(listing: Listing, written: list[str]) -> bool:
    """Return whether all missing keys were written between two that are near a page break."""
    runs = [list(keys) for _, keys in itertools.groupby(written, lambda key: key in listing.by_key)]
    gaps = [number for number, run in enumerate(runs) if run[0] not in listing.by_key]
    for number in gaps:
        if number in (0, len(runs) - 1) or len(runs[number]) > MAX_RARE_SKIP:
            return False
        neighbours = {runs[number - 1][-1], runs[number + 1][0]}
        if not neighbours <= listing.near_breaks:
            return False
    return bool(gaps)
