"""A node's data: cells, each with a kind and a key, whose states only grow by merging (joining).

A cell is one replicated value. Its kind (register, set, counter, ...) is a module kind_*.py that says how two of its states are merged.

A replica makes no decisions. It merges the states that it receives, and answers only with what is on disk. Each kind's join is commutative,
associative and idempotent (Shapiro et al. 2011), so messages may be lost, repeated, late or out of order, and every repair (hints, read
repair, full repair) just sends a state.

Writes are ordered by tags, which are never reused. A tag is [number, node, epoch, serial], and tags are compared as lists. `number` is a
timestamp or a version that the caller chooses. `epoch` counts the node's starts and is on disk before the node serves; `serial` counts the
tags within an epoch. So two writes that one node coordinates at once, or before and after a crash, never share a tag, even if their numbers
are equal.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, Protocol

from .disk import Disk
from .durable import Log


class Kind(Protocol):
    """A kind of cell, implemented as a module. States are JSON and are never changed in place.

    A module that sets INTERNAL = True holds cells for this node's own patterns, which clients and peers do not see.
    """

    EMPTY: Any

    def join(self, one: Any, other: Any) -> Any:
        """Return the smallest state that includes both; `one` itself if `other` adds nothing."""
        ...

    def show(self, state: Any) -> Any:
        """Return the value that a reader sees."""
        ...


class Cells:
    """All cells of one node, stored in its log."""

    def __init__(self, node: str, disk: Disk, kinds: dict[str, Kind], fsync: str = "always") -> None:
        self.node, self.kinds = node, kinds
        self.states: dict[str, dict[str, Any]] = {kind: {} for kind in kinds}
        self.epoch = self.serial = 0
        self.applied: list[Callable[[str, str], None]] = []  # called with (kind, key) after each change
        self.log = Log(disk, self.apply, fsync)

    def recover(self) -> str:
        """Replay the log and begin a new epoch. Return a summary for the node's output."""
        entry_count, torn_bytes = self.log.recover()
        self.log.append_now(["epoch", self.epoch + 1])
        truncated = f", truncated an incomplete tail of {torn_bytes} bytes" if torn_bytes else ""
        return f"{entry_count} entries recovered{truncated}, epoch {self.epoch}"

    def new_tag(self, number: int) -> list[Any]:
        """Return a new unique tag that begins with `number`."""
        self.serial += 1
        return [number, self.node, self.epoch, self.serial]

    def get(self, kind: str, key: str) -> Any:
        """Return a cell's state, or the kind's EMPTY if nothing was ever joined to it."""
        return self.states[kind].get(key, self.kinds[kind].EMPTY)

    def check(self, kind: str, key: str, state: Any) -> None:
        """Raise if another node sent an invalid key or state of this kind.

        Once logged, such a state would break every reader, and the next start.
        """
        module = self.kinds[kind]
        # For a valid state, a join with EMPTY and a join with itself both give the state back. Trying them also makes most
        # malformed states raise here.
        if (
            getattr(module, "INTERNAL", False)
            or not isinstance(key, str)
            or not _has_shape(module.EMPTY, state)
            or module.join(module.EMPTY, state) != module.join(state, state)
        ):
            raise TypeError(f"not a valid state of kind {kind}")
        module.show(state)  # raises for an invalid content

    async def join(self, kind: str, key: str, state: Any) -> Any:
        """Durably merge a state into a cell, and return the cell's new state."""
        current = self.get(kind, key)
        # A state that adds nothing is on disk already. Otherwise the log syncs it and then calls `apply`, which changes the cell.
        if self.kinds[kind].join(current, state) != current:
            await self.log.append([kind, key, state])
        return self.get(kind, key)

    async def join_all(self, kind: str, states: dict[str, Any]) -> None:
        """Merge several cells atomically: neither a reader nor a crash finds some of them without the others."""
        changed = {key: state for key, state in states.items() if self.kinds[kind].join(self.get(kind, key), state) != self.get(kind, key)}
        if changed:
            await self.log.append(*([kind, key, state] for key, state in changed.items()))

    async def drop(self, kind: str, key: str, state: Any) -> bool:
        """Delete a cell if it still has this state, or else return False. For tombstones this is safe only after a grace period."""
        if self.get(kind, key) != state:
            return False
        await self.log.append(["drop", kind, key, state])
        return True

    def keys(self, kind: str, prefix: str = "") -> list[str]:
        """Return the keys of this kind that start with the prefix."""
        return [key for key in self.states[kind] if key.startswith(prefix)]

    def dump(self, prefix: str) -> dict[str, Any]:
        """Return key -> value, as readers would see it, for everything under a prefix."""
        return {
            key: self.kinds[kind].show(state)
            for kind, states in self.states.items()
            for key, state in states.items()
            if key.startswith(prefix) and not getattr(self.kinds[kind], "INTERNAL", False)
        }

    def apply(self, entry: list[Any]) -> None:
        """Apply an entry of the log to the states in memory.

        An entry is ["epoch", number], [kind, key, state] for a join, or ["drop", kind, key, state].
        """
        if entry[0] == "epoch":
            self.epoch = entry[1]
            return
        kind, key, state = entry[-3:]
        if kind not in self.states:  # written with other settings: kept on disk, not served
            return
        if entry[0] != "drop":
            self.states[kind][key] = self.kinds[kind].join(self.get(kind, key), state)
        elif self.get(kind, key) == state:  # a join that was logged before the drop may have changed the cell, which then stays
            self.states[kind].pop(key, None)
        for callback in self.applied:
            callback(kind, key)


def same_json(one: Any, other: Any) -> bool:
    """Return True if two values are the same JSON. Python's == would treat 1, 1.0 and True as equal."""
    return json.dumps(one, sort_keys=True) == json.dumps(other, sort_keys=True)


def _has_shape(empty: Any, state: Any) -> bool:
    """Return True if a state has the shape of the kind's EMPTY. Lists are compared entry by entry, and None matches anything."""
    if isinstance(empty, list):
        return isinstance(state, list) and len(state) == len(empty) and all(map(_has_shape, empty, state))
    return empty is None or type(state) is type(empty)
