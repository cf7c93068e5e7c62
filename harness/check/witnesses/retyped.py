"""Finds values that were never written, but are written ones in another type: "7" for 7, 7.0 for 7, [7] for 7.

A client that forgets to decode a response returns such values, and every checker would then blame the system. So the history is checked
again with the written values in their place (verify.py). The checker's signature says where the stored values are.
"""

from __future__ import annotations

import binascii
from collections.abc import Hashable, Iterable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.check.interface.signature import Convert, Signature
from splitbrain.harness.core.op import FAIL, INVOKE, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key, has_tuple_results, is_keyed_by_tuples, is_keyed_txn, is_pair

SAMPLE_LINES = 100  # together with the ops that anomalies quote, these show whether values have several types
TYPE_NAMES = {str: "a string", int: "an integer", float: "a float", bool: "a boolean", list: "a list", dict: "a map"}
NULL_TEXTS = frozenset({"None", "null", "nil"})


class Retyped(NamedTuple):
    """The history with the written values in place of those of another type, and a sentence about the first of them."""

    history: History
    description: str


def restore_types(checker: object, signature: Signature, history: History, anomalies: Sequence[Anomaly]) -> Retyped | None:
    """Return the history with the types of the written values, or None if no result has one in another type."""
    keyed, initial = getattr(checker, "keyed", "auto"), getattr(checker, "starts", None)
    if initial is None and not isinstance(history.ops, list) and history.table is None and history.txns is None:
        return None  # the readers of sessions and of text files give all values one type
    quoted = sorted({index for anomaly in anomalies for index in anomaly.ops if SAMPLE_LINES <= index < len(history)})
    sample = [op for op in (*history.ops[:SAMPLE_LINES], *(history.ops[index] for index in quoted)) if op.is_client]
    if not _is_suspicious(_StoredValues(signature, sample, keyed), sample, initial):
        return None
    values, written = _StoredValues(signature, history.ops, keyed), [initial]
    for invoke, done in history.calls():
        if done is None or done.type != FAIL:
            values.convert(invoke, written.append, observed=False)
    originals = _Originals(written)
    ops, first_index = [], -1
    for op in history.ops:
        ops.append(msgspec.structs.replace(op, value=values.convert(op, originals.restore, observed=True)) if op.is_client else op)
        first_index = op.index if first_index < 0 and originals.replaced else first_index
    if not originals.replaced:
        return None
    returned, original = originals.replaced[0]
    more = f", and likewise for {len(originals.replaced) - 1:,} more" if len(originals.replaced) > 1 else ""
    description = f"the client returned {_describe(returned)} in op {first_index} where {_describe(original)} was written{more}"
    return Retyped(History(ops, history.header), description)


def _is_suspicious(values: _StoredValues, sample: Sequence[Op], initial: Any) -> bool:
    """Return whether these ops returned a type that none of them wrote, or a value of theirs in another type."""
    written, returned = [initial], list[Any]()
    for op in sample:
        if isinstance(op.value, list) and len(op.value) > SAMPLE_LINES:  # a read of a set may have a million elements
            one_of_each_type = dict(zip(map(type, op.value), op.value, strict=True)).values()
            op = msgspec.structs.replace(op, value=[*op.value[:SAMPLE_LINES], *one_of_each_type])
        values.convert(op, written.append if op.type == INVOKE else returned.append, observed=op.type != INVOKE)
    written_types, returned_types = _collect_types(written), _collect_types(returned)
    if len(written_types | returned_types) < 2:
        return False
    originals = _Originals(written)
    for value in returned:
        originals.restore(value)
    return bool(originals.replaced or returned_types - written_types)


def _collect_types(values: Iterable[Any]) -> set[Any]:
    """Return the types of the values and of their parts, without that of null."""
    parts = list(values)
    for value in parts:  # which grows meanwhile
        parts += value if isinstance(value, list) else value.values() if isinstance(value, dict) else ()
    return set(map(type, parts)) - {type(None)}


class _Originals:
    """The written values. `replaced` has (what was returned, what was written) for each value that `restore` changed."""

    def __init__(self, written: Sequence[Any]) -> None:
        self.known = set(map(_identify, written))
        self.by_text = {_to_text(value): value for value in written if value is not None}
        self.replaced: list[tuple[Any, Any]] = []

    def restore(self, value: Any) -> Any:
        """Return the written value that this one stands for, or else this one."""
        if value is None or _identify(value) in self.known:
            return value
        if isinstance(value, str) and value in NULL_TEXTS:
            return None
        original = next((self.by_text[text] for text in _list_spellings(value) if text in self.by_text), None)
        if original is None or (type(original) is type(value) and _to_text(original) != _to_text(value)):
            return value
        self.replaced.append((value, original))
        return original


class _StoredValues:
    """Finds the stored values in the ops of a history that fits its signature."""

    def __init__(self, signature: Signature, ops: Sequence[Op], keyed: str) -> None:
        self.signature, self.operations = signature, signature.by_name()
        queries = signature.list_queries()
        detect = {"tuples": is_keyed_by_tuples, "results": has_tuple_results}.get(signature.keys)
        first = next((op.value for op in ops if op.is_client), None)
        self.tuples = keyed == "tuple" or (detect is not None and (is_keyed_txn(first) or detect(ops, queries)))
        self.pending: dict[Any, str] = {}  # process -> f, which a completion may lack

    def convert(self, op: Op, function: Convert, *, observed: bool) -> Any:
        """Return the op's value, with the function applied to the stored values that it observed, or else to those that it writes."""
        if op.type == INVOKE:
            self.pending[op.process] = op.f
        operation = self.operations.get(op.f or self.pending.get(op.process, ""), self.signature.others)
        if operation is None:
            return op.value
        shape = operation.result if op.type != INVOKE else operation.compares if observed else operation.argument
        if shape is None:
            return op.value
        if self.signature.keys and has_named_key(op.value):
            return {"key": op.value["key"], "value": shape.convert(op.value.get("value"), function)}
        if self.tuples and is_pair(op.value):
            return [op.value[0], shape.convert(op.value[1], function)]
        return shape.convert(op.value, function)


def _identify(value: Any) -> Hashable:
    """Return a form that is equal only for values of the same type."""
    return value if type(value) in (int, str) else msgspec.json.encode(value, enc_hook=str, order="deterministic")


def _to_text(value: Any) -> str:
    """Return a text that is the same for a value in all types: "1" for 1, 1.0, true and "1"."""
    return str(_convert_leaves(value))  # only once, since each further `str` of a list would double the backslashes


def _convert_leaves(value: Any) -> Any:
    if isinstance(value, dict):
        return [(str(name), _convert_leaves(value[name])) for name in sorted(value, key=str)]
    if isinstance(value, list):
        return list(map(_convert_leaves, value))
    is_whole = isinstance(value, bool) or (isinstance(value, float) and value.is_integer())
    return str(int(value) if is_whole else value)


def _list_spellings(value: Any) -> list[str]:
    """Return the texts of the values that this one may stand for."""
    spellings = [_to_text(value)]
    if isinstance(value, list) and len(value) == 1:  # a row with one column
        spellings += _list_spellings(value[0])
    elif isinstance(value, bool):
        spellings.append(str(value).lower())
    elif isinstance(value, str) and value.startswith("b'") and value.endswith("'") and "'" not in value[2:-1]:  # str() of bytes
        spellings += _list_spellings(value[2:-1])
    elif isinstance(value, str):
        with suppress(msgspec.DecodeError, RecursionError):  # JSON that was not decoded
            spellings.append(_to_text(msgspec.json.decode(value.lower() if value in ("True", "False") else value)))
        with suppress(ValueError):  # bytes, which a history holds in base 64
            spellings.append(binascii.a2b_base64(value, strict_mode=True).decode())
    return spellings


def _describe(value: Any) -> str:
    return f"{msgspec.json.encode(value, enc_hook=str).decode()[:60]} ({TYPE_NAMES.get(type(value), type(value).__name__)})"
