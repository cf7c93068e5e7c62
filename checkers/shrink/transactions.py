"""Shrinks histories of transactions on registers and lists.

- Registers: a transaction, or one of its micro-ops, can be removed with all operations that read its writes. In an order that explained the
  whole history, any later read of the key reads a later write or was removed too.
- Lists: an append can be removed if its element is removed from all lists that were read. An order that explained the whole history still
  explains the rest.

The parts are first whole transactions and then, with `fine`, single micro-ops.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable
from typing import Any

import msgspec

from splitbrain.checkers.shrink.parts import Parts, find_dependencies
from splitbrain.checkers.transactions.txns import APPEND, READ, select_mops_op, to_hashable
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import Call, History

Atom = tuple[Hashable, Hashable]  # (key, value)


def split_register_txns(history: History, fine: bool) -> Parts:
    """Split a history of ["w", k, v] and ["r", k, v] into parts."""
    calls = list(history.calls())
    places = _locate_micro_ops(calls, fine)
    written = [[_atom(mop) for mop in _mops(calls, place) if mop[0] != READ] for place in places]
    observed = [[_atom(mop) for mop in _mops(calls, place) if mop[0] == READ and mop[2] is not None] for place in places]
    return _MicroOpParts(history, places, find_dependencies(observed, written), frozenset())


def split_whole_txns(history: History, fine: bool) -> Parts:
    """Split a history of register transactions into whole transactions only, for checkers that need each read of several keys intact."""
    return split_register_txns(history, False)


def split_list_txns(history: History, fine: bool) -> Parts:
    """Split a history of ["append", k, e] and ["r", k, [e, ...]] into parts."""
    calls = list(history.calls())
    places = _locate_micro_ops(calls, fine)
    return _MicroOpParts(history, places, {}, frozenset(_atom(mop) for place in places for mop in _mops(calls, place) if mop[0] == APPEND))


def _locate_micro_ops(calls: list[Call], fine: bool) -> list[list[tuple[int, int]]]:
    """Return the micro-ops of each part, as (number of the call, position in it)."""
    places = []
    for number, call in enumerate(calls):
        call_places = [(number, position) for position in range(len(_get_micro_ops(call)))]
        # Micro-ops can be dropped singly only if each position means the same micro-op in the invocation and the completion.
        same_length = (
            call.completion is None or not isinstance(call.completion.value, list) or len(call.completion.value) == len(call_places)
        )
        places += [[place] for place in call_places] if fine and same_length else [call_places]
    return [place for place in places if place]


def _get_micro_ops(call: Call) -> list[Any]:
    """Return a call's micro-ops, from its completion if that has them."""
    value = select_mops_op(call)[0].value
    return value if isinstance(value, list) and all(isinstance(mop, list) and len(mop) == 3 for mop in value) else []


def _mops(calls: list[Call], place: Iterable[tuple[int, int]]) -> list[Any]:
    return [_get_micro_ops(calls[number])[position] for number, position in place]


def _atom(mop: Any) -> Atom:
    return to_hashable(mop[1]), to_hashable(mop[2])


class _MicroOpParts(Parts):
    """Parts made of micro-ops.

    places    part -> its micro-ops, each as (number of the call, position in it)
    elements  for lists, all appended (key, element) pairs; an element is removed from all reads when its append is dropped
    """

    def __init__(
        self, history: History, places: list[list[tuple[int, int]]], needs: dict[int, list[int]], elements: frozenset[Atom]
    ) -> None:
        super().__init__(history, [sorted({number for number, _ in place}) for place in places], needs)
        self.places, self.elements = places, elements
        self._kept: Collection[int] = ()
        self._kept_positions: dict[int, set[int]] = {}
        self._gone: frozenset[Atom] = frozenset()

    def of(self, kept: Collection[int]) -> History:
        """Return the history of the kept parts, renumbered."""
        self._kept_positions = {}
        for part in kept:
            for number, position in self.places[part]:
                self._kept_positions.setdefault(number, set()).add(position)
        appended = {_atom(mop) for part in kept for mop in _mops(self.calls, self.places[part]) if mop[0] == APPEND}
        self._gone = self.elements - appended
        return super().of(kept)

    def _rewrite_op(self, number: int, op: Op, kept: Collection[int]) -> Op:
        if not isinstance(op.value, list):
            return op
        kept_positions = self._kept_positions[number]
        return msgspec.structs.replace(op, value=[self._mop(mop) for position, mop in enumerate(op.value) if position in kept_positions])

    def _mop(self, mop: Any) -> Any:
        """Return the micro-op, without the dropped elements if it is a read of a list."""
        if not self._gone or mop[0] != READ or not isinstance(mop[2], list):
            return mop
        key = to_hashable(mop[1])
        return [mop[0], mop[1], [element for element in mop[2] if (key, to_hashable(element)) not in self._gone]]
