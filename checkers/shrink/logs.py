"""Shrinks histories of Kafka-type logs: a value is removed together with its send, and from every poll that returned it.

Positions in a log are ranks among the offsets that hold a value, so a removed value leaves no gap. A poll that becomes empty observed
nothing. Operations that move a consumer (assign, subscribe, crash) stay.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from typing import Any

import msgspec

from splitbrain.checkers.log.ops import canonical_key
from splitbrain.checkers.shrink.parts import Parts
from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History

Value = tuple[Hashable, Hashable]


def split_log(history: History, fine: bool) -> Parts:
    """Split a log's history into one part per key and value. The operations without any value are one part that stays."""
    parts: dict[Value, set[int]] = {}
    others: list[int] = []
    for number, call in enumerate(history.calls()):
        values = {value for op in call if op is not None for value in _list_values(op.value)}
        for value in values:
            parts.setdefault(value, set()).add(number)
        if not values:
            others.append(number)
    return _LogParts(history, [*(sorted(numbers) for numbers in parts.values()), others], list(parts))


def _list_values(value: Any) -> list[Value]:
    """Return (key, value) for all sends and for everything that polls returned."""
    values: list[Value] = []
    for mop in value if isinstance(value, list) else []:
        if isinstance(mop, list) and len(mop) == 3 and mop[0] == "send":
            values.append((canonical_key(mop[1]), to_hashable(_get_sent_value(mop[2]))))
        elif isinstance(mop, list) and len(mop) == 2 and mop[0] == "poll" and isinstance(mop[1], dict):
            values += [
                (canonical_key(key), to_hashable(pair[1])) for key, pairs in mop[1].items() for pair in pairs or () if len(pair) == 2
            ]
    return values


def _get_sent_value(value: Any) -> Any:
    """Return the value that was sent, from an invocation or from a completion with its offset."""
    return value[1] if isinstance(value, list) and len(value) == 2 else value


class _LogParts(Parts):
    """Parts of a log's history. Part i holds the calls that sent or polled `values[i]`; the last part holds the calls without a value."""

    def __init__(self, history: History, members: list[list[int]], values: list[Value]) -> None:
        # Every value's part needs the last part, which therefore stays as long as any value does.
        super().__init__(history, members, {part: [len(values)] for part in range(len(values))})
        self.values = values

    def _rewrite_op(self, number: int, op: Op, kept: Collection[int]) -> Op:
        kept_values = {self.values[part] for part in kept if part < len(self.values)}
        if not isinstance(op.value, list):
            return op
        return msgspec.structs.replace(
            op, value=[stripped for mop in op.value if (stripped := _strip_values(mop, kept_values)) is not None]
        )


def _strip_values(mop: Any, kept_values: set[Value]) -> Any:
    """Return the micro-op without the removed values; None for a removed send."""
    if not isinstance(mop, list) or not mop:
        return mop
    if mop[0] == "send" and len(mop) == 3:
        return mop if (canonical_key(mop[1]), to_hashable(_get_sent_value(mop[2]))) in kept_values else None
    if mop[0] == "poll" and len(mop) == 2 and isinstance(mop[1], dict):
        kept_pairs = {
            key: [pair for pair in pairs or () if (canonical_key(key), to_hashable(pair[1])) in kept_values]
            for key, pairs in mop[1].items()
        }
        return [mop[0], {key: pairs for key, pairs in kept_pairs.items() if pairs}]
    return mop
