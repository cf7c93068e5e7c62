"""The operations on a set: what may have been added and removed when, and what each read returned.

The rules need only a few history positions per element, and collecting those once keeps them short. A failed operation certainly had no
effect. One with an unknown outcome may take effect at any later moment.

An element is any JSON value. Integers and strings are represented by themselves, and all others by their JSON text as bytes, so that 1,
true and 1.0 differ.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import check_all_have_keys, has_named_key, has_tuple_results, is_pair

INFINITY = float("inf")
PLAIN_TYPES = frozenset({int, str})


class Change(NamedTuple):
    """An add or a remove that may have happened; `ret` is infinite if its outcome is unknown."""

    call: int
    ret: float
    process: int | str | None = None


class Read(NamedTuple):
    """A read that succeeded."""

    call: int
    ret: int
    node: str | None
    elements: Sequence[Any]
    process: int | str | None = None

    @property
    def place(self) -> str:
        """The text " on NODE" for a message, or "" if the node is unknown."""
        return f" on {self.node}" if self.node else ""


class SetOperations:
    """The operations on one set.

    adds, removes  element -> its adds or removes that did not fail, in order of invocation
    failed         element -> the invocation of a failed add of it
    reads          the successful reads, in order of completion
    outcomes       outcome -> the number of adds
    prefiltered    the number of further elements, which are certainly fine and were left out of `adds` and `reads` (prefilter.py)
    last_left_out  the position at which the last of those was acknowledged, if there is one
    """

    def __init__(self) -> None:
        self.adds: dict[Hashable, list[Change]] = {}
        self.removes: dict[Hashable, list[Change]] = {}
        self.failed: dict[Hashable, int] = {}
        self.reads: list[Read] = []
        self.outcomes = {"ok": 0, "fail": 0, "info": 0}
        self.prefiltered = 0
        self.last_left_out: list[int] = []

    def iter_change_ends(self) -> Iterator[int]:
        """Yield the last known position of each add and remove."""
        for changes in (*self.adds.values(), *self.removes.values()):
            yield from (int(change.ret) if change.ret < INFINITY else change.call for change in changes)
        yield from self.last_left_out


def sets_by_key(history: History) -> dict[Any, SetOperations]:
    """Return the sets of a history by key. A history without keys has one set, with the key None.

    Raises HistoryError for an operation that a set does not have, or a read that did not return a collection.
    """
    sets: dict[Any, SetOperations] = defaultdict(SetOperations)
    tuples = has_tuple_results(history.ops, {"read"})
    for call in history.calls():
        invoke, done = call
        value = invoke.value
        key, value = (None, value) if type(value) in PLAIN_TYPES else _split_key(value, tuples)
        if invoke.f in ("add", "remove"):
            _record_change(sets[key], call, value if type(value) in PLAIN_TYPES else encode_element(value))
        elif invoke.f == "read":
            set_ops = sets[key]
            if done is not None and done.type == OK:
                set_ops.reads.append(Read(invoke.index, done.index, done.node or invoke.node, _parse_read(call, tuples), invoke.process))
        elif call.outcome != FAIL:
            problem = f"op {invoke.index} is {invoke.f!r}, whose effect on a set is not known"
            raise HistoryError(problem, way_out="use the set operations add, remove and read")
    if not tuples:
        check_all_have_keys(history, sets)
    for set_ops in sets.values():
        set_ops.reads.sort(key=lambda read: read.ret)
    return sets


def _record_change(set_ops: SetOperations, call: Call, element: Hashable) -> None:
    invoke, done = call
    outcome, is_add = "info" if done is None else done.type, invoke.f == "add"
    if is_add:
        set_ops.outcomes[outcome] += 1
    if outcome == FAIL:
        if is_add:
            set_ops.failed.setdefault(element, invoke.index)
        return
    table = set_ops.adds if is_add else set_ops.removes
    change = Change(invoke.index, done.index if done is not None and outcome == OK else INFINITY, invoke.process)
    if element in table:
        table[element].append(change)
    else:
        table[element] = [change]


def _split_key(value: Any, tuples: bool) -> tuple[Any, Any]:
    if has_named_key(value):
        return encode_element(value["key"]), value.get("value")
    return (encode_element(value[0]), value[1]) if tuples and is_pair(value) else (None, value)


def _parse_read(call: Call, tuples: bool) -> Sequence[Any]:
    assert call.completion is not None
    _, value = _split_key(call.completion.value, tuples)
    if value is None:
        return ()
    if not isinstance(value, list | tuple):
        problem = f"op {call.completion.index}: a read of a set returned {show(encode_element(value))[:60]}"
        raise HistoryError(problem, way_out="a read must return the list of all elements")
    return encode_elements(value)


def encode_elements(values: Sequence[Any]) -> Sequence[Any]:
    """Return the hashable form of each value."""
    return values if set(map(type, values)) <= PLAIN_TYPES else [encode_element(value) for value in values]


def encode_element(value: Any) -> Hashable:
    """Return the hashable form of a value."""
    return value if type(value) is int or type(value) is str else msgspec.json.encode(value, order="deterministic")


def decode_element(element: Hashable) -> Any:
    """Return the JSON value of an element in its hashable form."""
    return json.loads(element) if isinstance(element, bytes) else element


def show(element: Hashable) -> str:
    """Format an element for a message."""
    return element.decode() if isinstance(element, bytes) else json.dumps(element, ensure_ascii=False)


def find_last_reads(reads: Collection[Read]) -> list[Read]:
    """Return for each node the read that began last. A history without nodes has one such read."""
    latest: dict[str | None, Read] = {}
    for read in sorted(reads, key=lambda read: read.call):
        latest[read.node] = read
    return list(latest.values())
