"""Independent keys: histories of many objects, in which each op's value contains its object's key.

Model inference and all checkers use these functions, so that they agree on the objects. A key is written as {"key": k, "value": v}, which
is unambiguous (an invocation may omit the value), or as Jepsen's tuple [k, v]. Tuples look like any other list, so they count as keys only
if all reads are invoked with [k, null].
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Set
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import History


def is_keyed_by_tuples(ops: Iterable[Op], read_fs: Set[str]) -> bool:
    """Return whether values are Jepsen's [key, value] tuples: all ops whose f is in `read_fs` are invoked with [key, nil].

    If there are no such ops, `cas` decides: in [k, [old, new]], k is a key if all written values are pairs too.
    """
    has_read = has_cas = False
    all_pairs = True
    for op in ops:
        if not op.is_client or op.type != INVOKE:
            continue
        if op.f in read_fs:
            if not (is_pair(op.value) and op.value[1] is None):
                return False
            has_read = True
        elif not has_read and all_pairs:
            has_cas = has_cas or op.f == "cas"
            all_pairs = is_pair(op.value) and (op.f != "cas" or (isinstance(op.value[0], str | int) and is_pair(op.value[1])))
    return has_read or (has_cas and all_pairs)


def has_tuple_results(ops: Iterable[Op], read_fs: Set[str]) -> bool:
    """Return whether values are tuples, for objects whose reads return lists: each result must also be a pair.

    Some histories invoke reads with [0 nil] and get plain elements back.
    """
    ops = [op for op in ops if op.is_client and op.f in read_fs]
    return is_keyed_by_tuples(ops, read_fs) and all(is_pair(op.value) for op in ops if op.type == OK)


def is_pair(value: Any) -> bool:
    """Return whether the value is a list of two elements."""
    return isinstance(value, list) and len(value) == 2


def is_keyed_txn(value: Any) -> bool:
    """Return whether the value is a transaction on the registers of one independent key: [k, [["r", register, value], ...]]."""
    if not is_pair(value) or isinstance(value[0], list) or not isinstance(value[1], list) or not value[1]:
        return False
    return all(isinstance(mop, list) and len(mop) == 3 and mop[0] in ("r", "w", "read", "write") for mop in value[1])


class KeyedTxn(NamedTuple):
    """A transaction within one independent key."""

    key: Any
    mops: list[Any]


def split_keyed_txn(value: Any) -> KeyedTxn | None:
    """Take apart [k, micro-ops] or {"key": k, "value": micro-ops}. Return None for any other value."""
    if has_named_key(value):
        value = [value["key"], value.get("value")]
    if not is_pair(value) or not isinstance(value[1], list):
        return None
    # A plain transaction of two micro-ops is a pair too, but its second item begins with a name.
    return KeyedTxn(*value) if all(isinstance(mop, list) and len(mop) == 3 for mop in value[1]) else None


def has_named_key(value: Any) -> bool:
    """Return whether the value is {"key": k, "value": v}, or {"key": k} alone."""
    return type(value) is dict and "key" in value and value.keys() <= {"key", "value"}


def split_named_key(value: Any) -> tuple[Any, Any]:
    """Return a value's named key and the value under it, or None and the whole value."""
    return (value["key"], value.get("value")) if has_named_key(value) else (None, value)


def strip_key(value: Any, tuples: bool) -> Any:
    """Return an op's value without its key."""
    if has_named_key(value):
        return value.get("value")
    return value[1] if tuples and is_pair(value) else value


def check_all_have_keys(history: History, keys: Collection[Any]) -> None:
    """Raise HistoryError if only some ops have a key, since the others would be checked as a separate object.

    `keys` holds all keys, with None for ops that have none.
    """
    if None not in keys or len(keys) < 2:
        return
    invocations = [call.invoke for call in history.calls()]
    keyless = [op for op in invocations if not (isinstance(op.value, dict) and "key" in op.value)]
    if keyless and len(keyless) < len(invocations):
        op = keyless[0]
        message = f"op {op.index}: {op.f} of {str(op.value)[:60]} has no key, but others do"
        raise HistoryError(message, way_out='give every operation of a keyed history a key: {"key": k, "value": v}')
