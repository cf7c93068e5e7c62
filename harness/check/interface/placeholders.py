"""Replaces with null the placeholder that a file's reads are invoked with: an argument that is the same in all carries no information.

Jepsen's checkers never look at a read's argument, so some suites use 0 or [] there. With independent keys that becomes [k, 0], as in
wildarch/jepsen.rqlite. Such pairs must be cleared before the model is inferred, because only [k, null] shows that values have keys.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from splitbrain.harness.check.interface.signature import NULL, Signature
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key, is_pair, strip_key
from splitbrain.harness.history.values import encode_canonically

READS = frozenset({"read", "get"})
NOTE_PREFIX = "an argument that is always the same was taken as a placeholder"


def clear_keyed_placeholders(history: History) -> None:
    """Turn [k, constant] into [k, null], if all invocations are pairs and every read returns its own k."""
    first = _find_first_read(history)
    if first is None or not is_pair(first.value):
        return
    constant = first.value[1]
    if constant is None or (constant and isinstance(constant, list | dict)):
        return  # a collection may list what to read
    calls = list(history.calls())
    reads = [call.invoke for call in calls if call.invoke.f in READS]
    if not all(is_pair(call.invoke.value) for call in calls) or not _are_constant([read.value[1] for read in reads]):
        return
    answered = [(invoke.value, done.value) for invoke, done in calls if invoke.f in READS and done is not None and done.type == OK]
    if not all(is_pair(result) and result[0] == argument[0] for argument, result in answered):
        return
    if constant and all(result == argument for argument, result in answered):
        return  # Knossos invokes a read with its result, so this may be one register that holds pairs
    _note(history, reads, constant)
    history.replace_ops([msgspec.structs.replace(read, value=[read.value[0], None]) for read in reads])


def clear_placeholders(history: History, signature: Signature) -> bool:
    """Clear the constant arguments of the queries that take none. Return whether there were any."""
    invocations = [op for op in history.ops if op.is_client and op.type == INVOKE]
    queries = [f for f, operation in signature.by_name().items() if operation.argument is NULL and operation.result is not None]
    updates = [strip_key(op.value, tuples=False) for op in invocations if op.f not in queries]
    may_have_keys = bool(signature.keys) and all(isinstance(value, list | dict) for value in updates)
    changed = []
    for f in queries:
        ops = [op for op in invocations if op.f == f]
        arguments = [strip_key(op.value, tuples=False) for op in ops]
        if not _are_constant(arguments) or arguments[0] is None:
            continue
        if may_have_keys and arguments[0] not in ([], {}):
            continue  # it may name the one key that is read
        if f not in READS and arguments[0]:
            continue  # it may be an amount, as in `dequeue 2`
        if any(_is_about(op.value, arguments[0]) for op in history.ops if op.f == f and op.type == OK):
            continue
        _note(history, ops, arguments[0])
        changed += [msgspec.structs.replace(op, value={**op.value, "value": None} if has_named_key(op.value) else None) for op in ops]
    history.replace_ops(changed)
    return bool(changed)


def _is_about(result: Any, argument: Any) -> bool:
    """Return whether a result is [argument, rows], which shows that the argument selected what was read."""
    return is_pair(result) and result[0] == argument and isinstance(result[1], list | dict)


def _find_first_read(history: History) -> Op | None:
    if history.table is not None:
        is_read = history.table.named(*READS)
        return history.ops[int(is_read.argmax())] if is_read.any() else None
    if not isinstance(history.ops, list):
        return None  # the other arrays hold transactions or collections
    return next((op for op in history.ops if op.f in READS and op.is_client), None)


def _are_constant(values: Sequence[Any]) -> bool:
    return len(set(map(encode_canonically, values))) == 1


def _note(history: History, ops: Sequence[Op], constant: Any) -> None:
    shown = encode_canonically(constant).decode()
    history.note_interpretation(f"{NOTE_PREFIX}: {ops[0].f} {shown:.60} ({len(ops)} in all, first #{ops[0].index})")
