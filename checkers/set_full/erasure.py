"""Erases a set's lost elements from a history, so that a second check shows what an accepted loss does not explain."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterator
from typing import Any

from msgspec.structs import replace

from splitbrain.checkers.set_full.operations import INFINITY, Read, SetOperations, decode_element
from splitbrain.harness.core.op import INFO, Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key


def find_gone_elements(
    history: History, set_ops: SetOperations, final: Collection[Read], may_vanish: Callable[[Op], bool]
) -> set[Hashable]:
    """Return the elements that were added before the final reads and never removed, and that none of these reads has."""
    reads_begin = min(read.call for read in final)
    gone = set()
    for element in set(set_ops.adds).difference(set_ops.removes, *(read.elements for read in final)):
        add = min(set_ops.adds[element], key=lambda add: add.ret)
        if add.ret < reads_begin or (add.ret == INFINITY and may_vanish(history.ops[add.call])):
            gone.add(element)
    return gone


def erase_elements(history: History, key: Hashable, set_ops: SetOperations, gone: set[Hashable]) -> Iterator[Op]:
    """Yield the changed ops: the adds of these elements have an unknown outcome, and no read has them."""
    for element in gone:
        yield from (replace(history.ops[int(add.ret)], type=INFO) for add in set_ops.adds[element] if add.ret < INFINITY)
    for read in set_ops.reads:
        if gone.isdisjoint(read.elements):
            continue
        times = Counter(read.elements)  # an element that was doubled before it was lost is still doubled
        kept = [decode_element(element) for element in read.elements if element not in gone or times[element] > 1]
        completion = history.ops[read.ret]
        yield replace(completion, value=_replace_result(completion.value, key, kept))


def _replace_result(value: Any, key: Hashable, elements: list[Any]) -> Any:
    if has_named_key(value):
        return {**value, "value": elements}
    return elements if key is None else [value[0], elements]
