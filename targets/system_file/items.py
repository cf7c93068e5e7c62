"""Writes and finds the items of an application, whose server assigns their ids or lists them.

An item is the run's only if it contains one of the run's keys. Its id does not prove that: after a failover that lost the item, the
server may give the same id to another.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import Sequence, Set
from dataclasses import dataclass, field

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.op import MISSING_ID
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.system_file.key_log import KeyLog
from splitbrain.targets.system_file.list_proof import ListProof
from splitbrain.targets.system_file.listing import Item, Listing, ListReader
from splitbrain.targets.system_file.replies import MISSING, OK, ItemId, to_id, to_number
from splitbrain.targets.system_file.runner import Runner, StepResult
from splitbrain.targets.system_file.written_keys import WrittenKeys

FINAL_LISTING_LIMIT_S = 120.0
LISTING_ATTEMPTS, LISTING_PAUSE_S = 3, 0.5
RELISTING_PAUSE_S = 2.0
TRUSTED_SESSION_S = 2.0  # a session that is older may have ended, which some servers answer with "not found"
ACCEPTED_STATUS = 202  # the server will do the work later
PAGING_HINT = "let `list` reach every item, with {page}, {offset} or `next`"


@dataclass
class FinalListing:
    """A node's list after the load, from which its final reads are answered.

    doubt     why a key that it lacks may still exist; "" if none can
    asked     the keys that were read from it
    is_flawed the list was seen to leave out items that exist
    """

    listing: Listing
    doubt: str
    asked: set[str] = field(default_factory=set)
    is_flawed: bool = False


class Items:
    """The items of one run. In a plain key-value store, each key is its own item."""

    def __init__(self, runner: Runner) -> None:
        self.runner, self._file = runner, runner.file
        self.keys = WrittenKeys()
        self.list_reader = ListReader(runner, self._file.listing, self.keys) if self._file.listing else None
        self._final: dict[str, FinalListing] = {}  # by node
        self._is_load_over = False
        self._found_by_filter: dict[str, bool] = {}  # a key that a final `read` found -> whether a list with {key} did too, on any node
        self._refreshes: dict[str, asyncio.Task[FinalListing]] = {}
        self._found_by_read: set[str] = set()  # by its latest final read
        self._missed_by_read: set[str] = set()
        self._proof = ListProof(self.list_reader, self.keys, self._write_marker) if self.list_reader else None
        self.trial_numbers = itertools.count()  # for the keys of the rehearsal, which is repeated if it runs out of time
        self._added_numbers = itertools.count(1)

    def adopt_log(self, log: KeyLog) -> None:
        """Take over the keys that another process has written."""
        for key in log.keys:
            self.keys.add(key, None)
        self.keys.ids |= log.ids
        self.keys.unseen |= log.awaited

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
        self.keys.note_acknowledged(key)
        if (result.reply.unit, result.reply.code) == ("status", ACCEPTED_STATUS):
            self.keys.is_late = True
            if self.runner.key_log is not None:
                self.runner.key_log.add_awaited(key)
        return result

    async def _write_marker(self, access: Access) -> str:
        key = f"{self.runner.run_id}-last{next(self._added_numbers)}"
        await self.write(access, key, 1)
        self.keys.stored.discard(key)  # it is no part of the history
        return key

    async def find(self, access: Access, key: str) -> list[int | None]:
        """Return the value of each copy of a key. Raise Indefinite if it is not found, but may exist."""
        final = await self._get_final_listing(access, key)
        if self._file.read is None or (self._file.reads_by_id and key not in self.keys.ids):
            return [item.value for item in await self._find_by_list(access, key, final)]
        found = await self.read(access, key, self.keys.ids.get(key))
        has_arrived = found is not None and key in self._missed_by_read
        if has_arrived and final is not None and key not in final.listing.by_key:  # it may have come more than once
            final = await self._refresh_listing(access)
        listed = await self._list_copies(access, key, final)
        if self._is_load_over:
            self._note_final_read(key, is_found=found is not None)
        if found is None and self._file.reads_by_id:  # a copy under another id has kept the write
            return [item.value for item in listed if item.id is not None and str(item.id) != str(self.keys.ids[key])]
        if found is None:
            return []
        if self._is_load_over and self.list_reader is not None and self.list_reader.is_filtered:
            self._found_by_filter[key] = bool(listed) or self._found_by_filter.get(key, False)
        return [item.value for item in listed] if len(listed) > 1 else [found.value]

    def _note_final_read(self, key: str, is_found: bool) -> None:
        if is_found:
            self._found_by_read.add(key)
            self._missed_by_read.discard(key)
        else:
            self._missed_by_read.add(key)
            self._found_by_read.discard(key)
            self._found_by_filter.pop(key, None)

    async def read(self, access: Access, key: str, item_id: ItemId | None) -> Item | None:
        """Return the key's item by the step `read`, or None if it is missing or the id is another item's."""
        item = await self._request_item(access, key, item_id)
        self.keys.note_read(access.node.name, key, is_shown=item is not None)
        return item

    async def _request_item(self, access: Access, key: str, item_id: ItemId | None) -> Item | None:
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
        if not self._is_load_over and not self._file.has_items:  # a store's replicas lag under load, which is no sign of a queue
            self.keys.forget_lateness()
        self._is_load_over = True
        for access in accesses:
            self.runner.sessions.discard(access, time.monotonic())
        if self.list_reader is not None and not self.list_reader.is_filtered:
            await asyncio.gather(*map(self._refresh_listing, accesses))

    async def find_unlisted(self, accesses: Sequence[Access], limit_s: float) -> list[str]:
        """Return the acknowledged keys that the final reads found, but that a list without a known flaw still lacks after `limit_s`."""
        deadline = Deadline(limit_s, fixed=True)
        unlisted = self._found_by_read & self.keys.stored
        while True:
            unlisted = {key for access in accesses for key in await self._select_unlisted(access, unlisted)}
            if not unlisted or not deadline.left():
                return sorted(unlisted)
            await asyncio.sleep(min(deadline.left(), RELISTING_PAUSE_S))  # the list may come from an index that lags

    async def _select_unlisted(self, access: Access, keys: set[str]) -> set[str]:
        if self.list_reader is None:
            return set()
        if self.list_reader.is_filtered:
            return {key for key in keys if not self._found_by_filter.get(key, True) and await self._is_filtered_out(access, key)}
        earlier = self._final.get(access.node.name)
        if earlier is None or keys <= earlier.listing.by_key.keys():
            return set()
        final = await self._take_final_listing(access, keys)
        if final.is_flawed:
            return set()
        if final.doubt:  # the list, or the write that proves it, has failed; what it showed before still stands
            self._final[access.node.name] = final = earlier
        return set() if final.doubt else keys - final.listing.by_key.keys()

    async def _is_filtered_out(self, access: Access, key: str) -> bool:
        """Return whether the list for this key lacks it, although the server does filter it."""
        assert self.list_reader is not None
        try:
            listing = await self.list_reader.read(access, key)
        except (Definite, Indefinite):
            return True  # as it did for the final read
        self._found_by_filter[key] = key in listing.by_key
        return key not in listing.by_key and all(key in item.key for item in listing.items)  # a search for k1 also finds k17

    def explain_partial_list(self) -> str:
        """Return why no node's list has shown all of the run's items to the final reads, or "" if one has."""
        if missed := [key for key, is_found in self._found_by_filter.items() if not is_found]:
            return f"`list` lacks {format_count(len(missed), 'item')} that `read` finds; check that the server filters it by {{key}}"
        problem = ""
        for final in self._final.values():
            unlisted = self._found_by_read - final.listing.by_key.keys()
            if final.doubt:
                problem = final.doubt
            elif unlisted:
                problem = f"`list` lacks {format_count(len(unlisted), 'item')} that `read` finds"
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
        if final is not None and self._file.read is None:  # the listing was proved complete, or is still filling up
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
            await self._refresh_listing(access)
        self._final[node].asked.add(key)
        return self._final[node]

    async def _refresh_listing(self, access: Access) -> FinalListing:
        """Take a new listing, which concurrent reads share. If there is a `read`, that decides, and the list needs no proof yet."""
        node = access.node.name
        if node not in self._refreshes or self._refreshes[node].done():
            expected = self.keys.stored if self._file.read is None else set()
            self._refreshes[node] = asyncio.create_task(self._take_final_listing(access, expected))
        return await asyncio.shield(self._refreshes[node])

    async def stop_listing(self) -> None:
        """End the listings that outlast their reads, so that none adds an item after the clean-up."""
        for task in self._refreshes.values():
            task.cancel()
        await asyncio.gather(*self._refreshes.values(), return_exceptions=True)

    async def _take_final_listing(self, access: Access, expected: Set[str]) -> FinalListing:
        limit_s = scale_limit(FINAL_LISTING_LIMIT_S)
        final = FinalListing(Listing(), f"`list` did not end within {limit_s:g} s; ask for larger pages, or only for items with {{prefix}}")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                for attempt in range(LISTING_ATTEMPTS):
                    try:
                        await self._fill_final_listing(final, access, expected, attempt * LISTING_PAUSE_S)
                    except (Definite, Indefinite) as error:
                        final.doubt = f"`list` could not be checked at the end: {error}"
                    if not final.doubt:
                        break
                    await asyncio.sleep(LISTING_PAUSE_S)
        self._final[access.node.name] = final
        return final

    async def _fill_final_listing(self, final: FinalListing, access: Access, expected: Set[str], lag_s: float) -> None:
        assert self._proof is not None
        try:
            final.listing, flaw = await self._proof.read(access, expected, lag_s)
        except (Definite, Indefinite):
            final.listing = self._proof.get_latest(access)  # if only a marker has failed, it still shows what is there
            raise
        final.is_flawed = bool(flaw)
        hint = PAGING_HINT if self._file.read else f"{PAGING_HINT}, or add `read`"
        final.doubt = flaw and f"`list` lacks acknowledged items, but {flaw}; {hint}"
