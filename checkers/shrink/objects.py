"""Shrinks histories of registers, sets, queues and similar objects.

- Registers: a write or cas can be removed with all operations that read or compared its value. A failed cas needs all writes of its key.
  For strings with appends, a read needs all appends whose text it contains.
- Sets: all operations on one element are one part, and the element is removed from all reads.
- Queues, stacks and priority queues: all operations on one value are one part, and one that found nothing is a part by itself. Operations
  that took an unknown value stay, and so do drains.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from typing import Any

import msgspec

from splitbrain.checkers.linearizable.operations import split_key
from splitbrain.checkers.shrink.parts import Parts, find_dependencies
from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import is_keyed_by_tuples

QUERY_FUNCTIONS = frozenset(
    {"read", "get", "dequeue", "deq", "pop", "poll", "peek", "drain", "pop_front", "pop_back", "peek_front", "peek_back"}
)  # these request a value
LIST_FUNCTIONS = frozenset({"read", "drain", "elements", "dump"})  # these complete with a list of elements
Atom = tuple[Hashable, Hashable]  # (key, value)
UNKNOWN: Atom = ("nobody knows", ())  # stands for the value of an op that may have taken any element
ELEMENT_FUNCTIONS = frozenset(
    {"enqueue", "dequeue", "enq", "deq", "push", "pop", "insert", "poll", "peek", "push_front", "push_back", "pop_front", "pop_back"}
    | {"peek_front", "peek_back", "contains"}
)
READ_ONLY_FUNCTIONS = frozenset(
    {"read", "get", "peek", "contains", "value", "generate", "elements", "dump", "watch", "peek_front", "peek_back"}
)


def has_tuple_keys(history: History) -> bool:
    """Return whether values are Jepsen's [key, value] in both invocations and completions.

    An invocation with [k, nil] that completes with a list of elements is not keyed.
    """
    answers = [call.completion for call in history.calls() if call.invoke.f in QUERY_FUNCTIONS and call.outcome == OK]
    return is_keyed_by_tuples(history.ops, QUERY_FUNCTIONS) and all(
        isinstance(op.value, list) and len(op.value) == 2 for op in answers if op is not None
    )


def split_registers(history: History, fine: bool) -> Parts:
    """Split a history of reads, writes, cas, gets, puts and appends, with or without keys, into one part per operation."""
    calls = list(history.calls())
    tuples = has_tuple_keys(history)
    strings_by_key: dict[Hashable, list[tuple[int, str]]] = {}
    written: list[list[tuple[Hashable, Hashable]]] = []
    for number, call in enumerate(calls):
        key, value = _split(call.invoke, tuples)
        new_value = value[1] if call.invoke.f == "cas" and isinstance(value, list) and len(value) == 2 else value
        is_write = call.invoke.f not in ("read", "get")
        written.append([(key, to_hashable(new_value))] if is_write else [])
        if is_write and isinstance(new_value, str):
            strings_by_key.setdefault(key, []).append((number, new_value))
    # An op needs every write of the value that it observed. The loop below adds the two cases that need more.
    needs = find_dependencies([_list_observed(call, tuples) for call in calls], written)
    for number, call in enumerate(calls):
        if call.invoke.f == "get" and call.completion is not None and call.outcome == OK:
            # A string may have been built by appends, so the get needs every write whose text it contains.
            key, text = _get_answer(call, call.completion, tuples)
            if isinstance(text, str):
                needs[number] = [other for other, fragment in strings_by_key.get(key, ()) if other != number and (fragment in text)]
        if call.invoke.f == "cas" and call.outcome == "fail":
            # A failed cas may have seen any other value, so it needs every write of its key.
            key = _split(call.invoke, tuples)[0]
            needs[number] = [other for other, atoms in enumerate(written) if other != number and any(atom[0] == key for atom in atoms)]
    return Parts(history, [[number] for number in range(len(calls))], needs)


def _list_observed(call: Call, tuples: bool) -> list[tuple[Hashable, Hashable]]:
    if call.invoke.f == "cas":
        key, value = _split(call.invoke, tuples)
        return [(key, to_hashable(value[0]))] if isinstance(value, list) and len(value) == 2 else []
    if call.invoke.f in ("read", "get") and call.outcome == OK and call.completion is not None:
        key, value = _get_answer(call, call.completion, tuples)
        return [(key, to_hashable(value))]
    return []


def _split(op: Op, tuples: bool) -> tuple[Hashable, Any]:
    key, value = split_key(op, op.value, tuples)
    return to_hashable(key), value


def _get_answer(call: Call, done: Op, tuples: bool) -> tuple[Hashable, Any]:
    """Return (key, returned value). The completion may omit the key."""
    if tuples or (isinstance(done.value, dict) and "key" in done.value):
        return _split(done, tuples)
    return _split(call.invoke, tuples)[0], done.value


class _ElementParts(Parts):
    """Parts that each hold all operations on one element of one key. A removed element is also removed from the lists that remain."""

    def __init__(
        self, history: History, members: list[list[int]], needs: dict[int, list[int]], elements: dict[int, Atom], tuples: bool
    ) -> None:
        super().__init__(history, members, needs)
        self.elements, self.tuples = elements, tuples
        self._gone: frozenset[Atom] = frozenset()

    def of(self, kept: Collection[int]) -> History:
        """Return the history of the kept parts, renumbered."""
        kept_parts = set(kept)
        self._gone = frozenset(element for part, element in self.elements.items() if part not in kept_parts)
        return super().of(kept)

    def _rewrite_op(self, number: int, op: Op, kept: Collection[int]) -> Op:
        key, value = _split(op, self.tuples)
        if not isinstance(value, list) or not self._gone or op.f not in LIST_FUNCTIONS:
            return op
        value = [element for element in value if (key, to_hashable(element)) not in self._gone]
        if isinstance(op.value, dict):
            return msgspec.structs.replace(op, value={**op.value, "value": value})
        return msgspec.structs.replace(op, value=[op.value[0], value] if self.tuples else value)


def split_by_element(history: History, fine: bool) -> Parts:
    """Split the history of a set, queue, stack or bag by value. An operation that found nothing, or many elements, is a part by itself."""
    tuples = has_tuple_keys(history)
    parts: dict[Atom, list[int]] = {}
    alone: list[list[int]] = []
    for number, call in enumerate(history.calls()):
        element = _get_element(call, tuples)
        if element is None:
            alone.append([number])
        else:
            parts.setdefault(element, []).append(number)
    # Ops that may have taken any element can explain why one is missing. They form the last part, which all others need.
    unknown_takers = parts.pop(UNKNOWN, [])
    members = [*parts.values(), *alone, *([unknown_takers] if unknown_takers else [])]
    last = len(members) - 1
    needs = {part: [last] for part in range(last)} if unknown_takers else {}
    return _ElementParts(history, members, needs, dict(enumerate(parts)), tuples)


def _get_element(call: Call, tuples: bool) -> Atom | None:
    """Return the (key, value) that a call concerns; None if it found nothing or reads many; UNKNOWN if it took an unknown value."""
    if call.invoke.f == "drain":
        return UNKNOWN
    key, argument = _split(call.invoke, tuples)
    if call.invoke.f not in QUERY_FUNCTIONS or (argument is not None and not isinstance(argument, list)):
        return (key, to_hashable(argument))
    if call.completion is not None and call.outcome == OK:
        returned = _get_answer(call, call.completion, tuples)[1]
        return None if returned is None or isinstance(returned, list) else (key, to_hashable(returned))
    return None if call.invoke.f in ("read", "peek") or call.outcome == "fail" else UNKNOWN
