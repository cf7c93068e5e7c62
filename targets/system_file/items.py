"""Writes and finds the items of an application, whose server assigns their ids or lists them.

An item is the run's only if it contains one of the run's keys. Its id does not prove that: after a failover that lost the item, the
server may give the same id to another.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.op import MISSING_ID
from splitbrain.harness.core.protocols.target import Access
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.system_file.listing import Item, Listing, ListReader, explain_incomplete
from splitbrain.targets.system_file.replies import MISSING, OK, ItemId, to_id, to_number
from splitbrain.targets.system_file.runner import Runner, StepResult
from splitbrain.targets.system_file.written_keys import WrittenKeys

FINAL_LISTING_LIMIT_S = 120.0
LISTING_ATTEMPTS, LISTING_PAUSE_S = 3, 0.5
TRUSTED_SESSION_S = 2.0  # a session that is older may have ended, which some servers answer with "not found"
PAGING_HINT = "let `list` reach every item, with {page}, {offset} or `next`"


@dataclass
class FinalListing:
    """A node's list after the load, from which its final reads are answered.

    doubt     why a key that it lacks may still exist; "" if none can
    asked     the keys that were read from it
    unlisted  the keys that it lacks, but `read` has found
    """

    listing: Listing
    doubt: str
    asked: set[str] = field(default_factory=set)
    unlisted: set[str] = field(default_factory=set)


class Items:
    """The items of one run. In a plain key-value store, each key is its own item."""

    def __init__(self, runner: Runner) -> None:
        self.runner, self._file = runner, runner.file
        self.keys = WrittenKeys()
        self.list_reader = ListReader(runner, self._file.listing, self.keys) if self._file.listing else None
        self._final: dict[str, FinalListing] = {}  # by node
        self._is_load_over = False
        self._found_by_filter: dict[str, bool] = {}  # a key that a final `read` found -> whether a list with {key} did too, on any node
        self._refreshes: dict[str, asyncio.Task[None]] = {}
        self._proof_lock = asyncio.Lock()  # one node's added item would disturb another's comparison
        self._added_numbers = itertools.count(1)

    async def write(self, access: Access, key: str, value: int) -> StepResult:
        """Send `write` once, and remember the id. Raise Definite or Indefinite unless it succeeds."""
        if self._file.has_items:
            self.keys.add(key, value)
        result = await self.runner.perform(self._file.write, access, key=key, value=value)
        result.require(OK)
        if "id" in self._file.write.finds:
            try:
                self.keys.ids[key] = result.extract(self._file.write, "id", to_id)
            except Indefinite as error:
                error.ext = {MISSING_ID: result.reply.describe()}
                raise
            if self.runner.key_log is not None:
                self.runner.key_log.add_id(key, self.keys.ids[key])
        self.keys.stored.add(key)
        return result

    async def find(self, access: Access, key: str) -> list[int | None]:
        """Return the value of each copy of a key. Raise Indefinite if it is not found, but may exist."""
        final = await self._get_final_listing(access, key)
        if self._file.read is None or (self._file.reads_by_id and key not in self.keys.ids):
            return [item.value for item in await self._find_by_list(access, key, final)]
        found = await self.read(access, key, self.keys.ids.get(key))
        listed = await self._list_copies(access, key, final)
        if found is None and self._file.reads_by_id:  # a copy under another id has kept the write
            return [item.value for item in listed if item.id is not None and str(item.id) != str(self.keys.ids[key])]
        if found is None:
            return []
        if final is not None and not listed:
            final.unlisted.add(key)
        if self._is_load_over and self.list_reader is not None and self.list_reader.is_filtered:
            self._found_by_filter[key] = bool(listed) or self._found_by_filter.get(key, False)
        return [item.value for item in listed] if len(listed) > 1 else [found.value]

    async def read(self, access: Access, key: str, item_id: ItemId | None) -> Item | None:
        """Return the key's item by the step `read`, or None if it is missing or the id is another item's."""
        step = self._file.read
        assert step is not None
        result = await self.runner.perform(step, access, key=key, id=item_id)
        if result.outcome == MISSING and step.needs_login and key in self.keys.stored:
            self.runner.sessions.discard(access, time.monotonic() - TRUSTED_SESSION_S)
            result = await self.runner.perform(step, access, key=key, id=item_id)
        result.require(OK, MISSING)
        if result.outcome == MISSING:
            return None
        if "key" in step.finds and self.keys.find(result.extract(step, "key")) != key:
            return None
        value = result.extract(step, "value", to_number) if "value" in step.finds else self.keys.values.get(key)
        return Item(item_id, key, value)

    async def is_shown(self, access: Access, key: str) -> bool:
        """Return whether the node shows the key now. Unlike `find`, this does not prove that it is missing."""
        if self._file.read is not None and (key in self.keys.ids or not self._file.reads_by_id):
            return await self.read(access, key, self.keys.ids.get(key)) is not None
        return self.list_reader is not None and key in (await self.list_reader.read(access, key)).by_key

    async def prepare_final_reads(self, accesses: Sequence[Access]) -> None:
        """Log in anew, and read each node's list. That may take longer than any single operation is allowed to."""
        self._is_load_over = True
        for access in accesses:
            self.runner.sessions.discard(access, time.monotonic())
        if self.list_reader is not None and not self.list_reader.is_filtered:
            await asyncio.gather(*map(self._take_final_listing, accesses))

    def explain_partial_list(self) -> str:
        """Return why no node's list has shown all of the run's items to the final reads, or "" if one has."""
        if missed := [key for key, is_found in self._found_by_filter.items() if not is_found]:
            return f"`list` lacks {format_count(len(missed), 'item')} that `read` finds; check that the server filters it by {{key}}"
        problem = ""
        for final in self._final.values():
            if final.doubt:
                problem = final.doubt
            elif final.unlisted:
                problem = f"`list` lacks {format_count(len(final.unlisted), 'item')} that `read` finds; {PAGING_HINT}"
            else:
                return ""
        return problem

    async def _list_copies(self, access: Access, key: str, final: FinalListing | None) -> list[Item]:
        """Return the key's listed items, unless that would take a pass over the whole list."""
        if self.list_reader is not None and self.list_reader.is_filtered:
            return (await self.list_reader.read(access, key)).by_key.get(key, [])
        return final.listing.by_key.get(key, []) if final else []

    async def _find_by_list(self, access: Access, key: str, final: FinalListing | None) -> list[Item]:
        if self.list_reader is None:  # the write got no id, so it was not acknowledged, and need not exist
            return []
        listing = final.listing if final else await self.list_reader.read(access, key)
        if copies := listing.by_key.get(key):
            self.keys.stored.add(key)
            return copies
        if key not in self.keys.stored:
            return []
        if final is not None and final.doubt:
            raise Indefinite(final.doubt)
        if final is not None and self._file.read is None:  # the listing was proved complete
            return []
        if self.list_reader.is_filtered and not listing.items:
            return []
        raise Indefinite("a list without the key, which may be incomplete")

    async def _get_final_listing(self, access: Access, key: str) -> FinalListing | None:
        """Return the node's final listing, or None during the load. A key is read again to wait for a replica, so that takes a new one."""
        node = access.node.name
        if node not in self._final:
            return None
        if key in self._final[node].asked and (self._file.read is None or key not in self.keys.ids):
            if node not in self._refreshes or self._refreshes[node].done():
                self._refreshes[node] = asyncio.create_task(self._take_final_listing(access))
            await asyncio.shield(self._refreshes[node])
        self._final[node].asked.add(key)
        return self._final[node]

    async def stop_listing(self) -> None:
        """End the listings that outlast their reads, so that none adds an item after the clean-up."""
        for task in self._refreshes.values():
            task.cancel()
        await asyncio.gather(*self._refreshes.values(), return_exceptions=True)

    async def _take_final_listing(self, access: Access) -> None:
        limit_s = scale_limit(FINAL_LISTING_LIMIT_S)
        final = FinalListing(Listing(), f"`list` did not end within {limit_s:g} s; ask for larger pages, or only for items with {{prefix}}")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                for attempt in range(LISTING_ATTEMPTS):
                    try:
                        await self._fill_final_listing(final, access, attempt * LISTING_PAUSE_S)
                    except (Definite, Indefinite) as error:
                        final.doubt = f"`list` could not be checked at the end: {error}"
                    if not final.doubt:
                        break
                    await asyncio.sleep(LISTING_PAUSE_S)
        if earlier := self._final.get(access.node.name):
            final.unlisted = earlier.unlisted
        self._final[access.node.name] = final

    async def _fill_final_listing(self, final: FinalListing, access: Access, lag_s: float) -> None:
        """Read the list. If it lacks a stored key, and there is no `read` to ask, find out whether it is complete."""
        assert self.list_reader is not None
        final.listing = await self.list_reader.read(access)
        if self._file.read is not None or self.keys.stored <= final.listing.by_key.keys():
            final.doubt = ""
            return
        async with self._proof_lock:
            before = await self.list_reader.read(access)
            added_key = f"{self.runner.run_id}-last{next(self._added_numbers)}"
            await self.write(access, added_key, 1)
            self.keys.stored.discard(added_key)  # it is no part of the history
            await asyncio.sleep(lag_s)
            final.listing = await self.list_reader.read(access)
        reason = explain_incomplete(before, final.listing, added_key)
        final.doubt = reason and f"`list` lacks acknowledged items, but {reason}; {PAGING_HINT}, or add `read`"
