"""Runs a `cleanup` by id. It removes an id only after the node has shown that the item under it has one of the run's keys."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.steps.templates import HttpTemplate
from splitbrain.targets.system_file.items import Items
from splitbrain.targets.system_file.replies import OK, ItemId
from splitbrain.targets.system_file.runner import UndeclaredReply, UnreadableReply
from splitbrain.targets.system_file.steps import Step

T = TypeVar("T")
PARALLEL_REMOVALS = 8
ITEM_STATUSES = (200, 403, 404, 409, 410)  # an unexpected answer with one of these says nothing about the next item


class ForeignItem(Definite):
    """The path of `cleanup` leads to something that the run did not write."""


async def remove_in_batches(remove: Callable[[T], Awaitable[None]], things: Sequence[T]) -> None:
    """Remove a few things at a time. Raise the first error once its batch has ended."""
    for start in range(0, len(things), PARALLEL_REMOVALS):
        for error in await asyncio.gather(*map(remove, things[start : start + PARALLEL_REMOVALS]), return_exceptions=True):
            if error is not None:
                raise error


class ItemRemoval:
    """One attempt to remove the run's items through one node. `removed` has the key of each item that it has removed."""

    def __init__(self, items: Items, access: Access) -> None:
        self._items, self._runner, self._access = items, items.runner, access
        self._tried: set[tuple[str, str]] = set()
        self._item_errors: list[Indefinite] = []
        self.removed: list[str] = []

    async def run(self) -> None:
        """Raise Definite or Indefinite if a request fails."""
        log, reader = self._runner.key_log, self._items.list_reader
        assert log is not None
        if self._runner.file.reads_by_id:
            await remove_in_batches(self._remove, [(key, log.ids[key]) for key in sorted(log.keys) if key in log.ids])
        # Only the list has the ids of second copies, and of writes whose answer was lost.
        if reader is not None:
            await remove_in_batches(self._remove_listed, sorted(log.keys) if reader.is_filtered else [""])
        if self._item_errors:
            raise self._item_errors[0]

    async def _remove_listed(self, key: str) -> None:
        """Remove the listed items until no new ones appear: a capped list shows more after each round."""
        assert self._items.list_reader is not None
        while True:
            listing = await self._items.list_reader.read(self._access, key)
            own = {(item.key, item.id) for item in listing.items if item.key and item.id is not None}
            untried = [(own_key, item_id) for own_key, item_id in own if (own_key, str(item_id)) not in self._tried]
            if not untried:
                return
            await remove_in_batches(self._remove, untried)

    async def _remove(self, item: tuple[str, ItemId]) -> None:
        key, item_id = item
        if (key, str(item_id)) in self._tried:
            return
        self._tried.add((key, str(item_id)))
        try:
            await self._remove_if_own(key, item_id)
        except (UndeclaredReply, UnreadableReply) as error:
            if error.reply.code not in ITEM_STATUSES:
                raise
            self._item_errors.append(error)

    async def _remove_if_own(self, key: str, item_id: ItemId) -> None:
        if self._runner.file.reads_by_id and await self._items.read(self._access, key, item_id) is None:
            return
        steps = [step for step in self._runner.file.cleanup if "id" in step.uses]
        # Earlier steps may remove things that belong to the item, and do not have its key.
        if self._runner.is_rehearsing and await self._shows_foreign_item(steps[-1], key, item_id):
            raise ForeignItem(f"`cleanup` would remove other data: with the id {item_id}, its path shows an item without {key}")
        for step in steps:
            (await self._runner.perform(step, self._access, key=key, id=item_id)).require(OK)
        self._items.keys.removed.add(key)
        self.removed.append(key)

    async def _shows_foreign_item(self, step: Step, key: str, item_id: ItemId) -> bool:
        """Return whether a GET of the path that the step deletes shows an object with this id, and with none of the run's keys."""
        action = step.action
        if not isinstance(action, HttpTemplate) or action.method != "DELETE":
            return False
        if "{op.id}" not in action.path.partition("?")[0]:
            return False
        preview = step._replace(action=action._replace(method="GET", body=""))
        try:
            reply = (await self._runner.perform(preview, self._access, key=key, id=item_id)).reply
        except Indefinite:  # the application need not have such a route
            return False
        if reply.code != 200 or not isinstance(reply.document, dict):
            return False
        has_id = re.search(rf"\b{re.escape(str(item_id))}\b", reply.output) is not None
        return has_id and not self._items.keys.find(reply.output)
