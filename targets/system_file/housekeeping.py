"""Runs the steps `setup` and `cleanup`, which belong to no client and go to whichever node takes them."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.system_file.item_removal import ItemRemoval, remove_in_batches
from splitbrain.targets.system_file.items import Items
from splitbrain.targets.system_file.replies import MISSING, OK
from splitbrain.targets.system_file.runner import UnreadableReply
from splitbrain.targets.system_file.steps import ALL, Step


class Housekeeper:
    """Creates and removes a run's data."""

    def __init__(self, items: Items, accesses: Sequence[Access]) -> None:
        self._items, self._runner, self._accesses = items, items.runner, accesses
        self._favourite = accesses[0]  # the node that took the last step

    async def run_step(self, step: Step, key: str = "") -> None:
        """Run a step until one node takes it, or with on = "all" on each. Raise the first node's error otherwise."""
        errors: list[Exception] = []
        for access in sorted(self._accesses, key=lambda each: each is not self._favourite):
            try:
                result = await self._runner.perform(step, access, key=key)
                # A write that timed out may have left nothing to remove, and many systems call that an error.
                if result.outcome != OK and key and await self._is_missing(key, access):
                    continue
                result.require(OK)
                self._runner.save_values(step, result)
            except (Definite, Indefinite) as error:
                if step.saves and isinstance(error, UnreadableReply):  # it has succeeded, so no other node may repeat it
                    raise
                errors.append(error)
                continue
            if step.on != ALL:
                self._favourite = access
                return
        if errors:
            raise errors[0]

    async def clean_up(self) -> int:
        """Run the steps of `cleanup`, first those for single keys. Return how many keys or other things they removed.

        Keys that may still arrive stay in the key log's `awaited`, and the steps that are not for single keys wait for them.
        """
        file, log = self._runner.file, self._runner.key_log
        assert log is not None
        removed = 0
        if file.removes_by_id:
            removed = await self._remove_items()
        else:
            await self._look_for(self._select_awaited())
        awaited = self._select_awaited()
        if awaited - log.awaited:
            for key in (*awaited, self._items.keys.newest or log.last_awaited):
                log.add_awaited(key)
        keys = sorted(log.keys - awaited)
        await remove_in_batches(self._remove_key, keys)
        if file.removes_singly and not file.removes_by_id:
            removed = len(keys)
        others = [] if awaited else [step for step in file.cleanup if not step.is_for_one_key]
        for step in others:
            await self.run_step(step)
        return removed + len(others)

    def _select_awaited(self) -> set[str]:
        """Return the keys that nothing has shown, if they may exist now or later. Otherwise they are simply lost."""
        file, log, keys = self._runner.file, self._runner.key_log, self._items.keys
        assert log is not None
        if self._runner.is_rehearsing:
            return set()
        if file.removes_by_id and not file.reads_by_id and self._items.explain_partial_list():
            return log.keys & (keys.unseen | (keys.stored - keys.removed))
        return keys.unseen & (log.keys if keys.is_late else log.awaited)

    async def _look_for(self, keys: set[str]) -> None:
        """Read these keys, so that those that have arrived count as seen."""

        async def look(key: str) -> None:
            with contextlib.suppress(Definite, Indefinite):  # it stays awaited
                await self._items.is_shown(self._favourite, key)

        await remove_in_batches(look, sorted(keys)[:1] if self._runner.file.reads_whole_list else sorted(keys))

    async def _remove_items(self) -> int:
        """Remove the items by id through the first node that can, or with on = "all" through each."""
        needs_every_node = any(step.on == ALL and "id" in step.uses for step in self._runner.file.cleanup)
        removals = [ItemRemoval(self._items, access) for access in self._accesses]
        for removal in removals:
            try:
                await removal.run()
            except (Definite, Indefinite):
                if needs_every_node or removal is removals[-1]:
                    raise
                continue
            if not needs_every_node:
                break
        return sum(len(removal.removed) for removal in removals)

    async def _remove_key(self, key: str) -> None:
        for step in self._runner.file.cleanup:
            if "key" in step.uses and "id" not in step.uses:
                await self.run_step(step, key)
        assert self._runner.key_log is not None
        self._runner.key_log.discard(key)

    async def _is_missing(self, key: str, access: Access) -> bool:
        file = self._runner.file
        if file.read is None or file.reads_by_id:
            return not await self._items.is_shown(access, key)
        return (await self._runner.perform(file.read, access, key=key)).outcome == MISSING
