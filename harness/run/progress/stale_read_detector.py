"""A cheap online check for the first certainly stale read of a register or a grow-only set.

It tells someone who watches a run that an anomaly was found, before the verdict. It assumes that each value is written once, as our
workloads do. It detects no other anomalies, and finding nothing means nothing.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.history.keys import has_named_key

UNSUPPORTED_OPS = frozenset({"cas", "remove", "txn"})  # operations after which a key is not watched any more
MAX_KEYS, MAX_VALUES = 2000, 2000  # limits on watched keys and on values per key, since a run may last for hours


class _KeyState:
    """The acknowledged writes or adds of one key."""

    __slots__ = ("added", "done", "given_up", "newest")

    def __init__(self) -> None:
        self.done: dict[Hashable, int] = {}  # value -> index at which its write was acknowledged
        self.newest = -1  # index of the latest invocation among acknowledged writes
        self.added = 0  # how many adds were acknowledged
        self.given_up = False  # the key had an unsupported operation


class StaleReadDetector:
    """Watches all client operations in order. `first` describes the first stale read, or is ""."""

    def __init__(self) -> None:
        self.first = ""
        self.key_prefix = ""  # the run's prefix, which is left out of the description
        self._open: dict[int | str, tuple[int, int]] = {}  # process -> (invocation index, the key's `added` or `newest` at that time)
        self._keys: dict[Hashable, _KeyState] = {}  # least recently used first

    def observe(self, op: Op) -> None:
        """Process one recorded operation. Do nothing once a stale read was found."""
        if self.first:
            return
        key, value = (op.value["key"], op.value.get("value")) if has_named_key(op.value) else (None, op.value)
        if not isinstance(key, Hashable):
            return
        state = self._get_key_state(key)
        if op.f in UNSUPPORTED_OPS:
            state.given_up = True
        if state.given_up:
            return
        if op.type == INVOKE:
            # Remember what a read that begins now must reflect: for a set, the number of acknowledged adds; for a register,
            # the newest acknowledged write.
            read_floor = state.added or state.newest
            self._open[op.process] = (op.index, read_floor if op.f == "read" else 0)
        elif (pending := self._open.pop(op.process, None)) is not None and op.type == OK:
            self._on_ok(op, key, value, state, *pending)

    def _get_key_state(self, key: Hashable) -> _KeyState:
        """Return the key's state, creating it if necessary, and mark the key as most recently used."""
        state = self._keys[key] = self._keys.pop(key) if key in self._keys else _KeyState()
        if len(self._keys) > MAX_KEYS:
            _forget_half(self._keys)
        return state

    def _on_ok(self, op: Op, key: Hashable, value: Any, state: _KeyState, invoke_index: int, read_floor: int) -> None:
        key_suffix = f" of {str(key).removeprefix(self.key_prefix)}" if key is not None else ""
        if op.f == "add":
            state.added += 1
        elif op.f == "write" and isinstance(value, Hashable):
            state.done[value] = op.index
            state.newest = max(state.newest, invoke_index)
            if len(state.done) > MAX_VALUES:
                _forget_half(state.done)
        elif op.f == "read" and isinstance(value, list) and state.added:
            if len(value) < read_floor:
                missed = format_count(read_floor - len(value), "acknowledged element")
                self.first = f"{op.time / 1e9:.1f} s: a read{key_suffix} missed at least {missed}"
        elif op.f == "read" and isinstance(value, Hashable) and state.done:
            # The read is stale if its value's write was acknowledged before a later write was invoked, and that one was
            # acknowledged before the read began. None is the initial value; an unknown value gets the benefit of the doubt.
            acknowledged_index = state.done.get(value, -1 if value is None else op.index)
            if acknowledged_index < read_floor:
                self.first = f"{op.time / 1e9:.1f} s: a read{key_suffix} returned {value!r}, which had been overwritten"


def _forget_half(entries: dict[Hashable, Any]) -> None:
    """Remove the older half of the entries in one go, because removing only the oldest would take as long."""
    for key in list(entries)[: len(entries) // 2]:
        del entries[key]
