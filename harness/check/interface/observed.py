"""Decides whether a history observed anything: a successful operation that is not a read, or a read that found something.

If no write succeeded and every read was empty, no checker could find an error, so a valid verdict would be meaningless. Any operation that
is not a known read counts as a change, so that users' models are accepted.
"""

from __future__ import annotations

from collections.abc import Set
from functools import cache
from typing import Any

from splitbrain.harness.check.interface.protocol import known_models
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.harness.history.arrays.session_columns import get_session_columns
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key, is_pair

READS = frozenset({"read", "r", "get"})  # other names of reads: Model.reads
FIRST_BATCH_OPS = 1024  # usually enough; later batches double in size


def has_observations(history: History, start: Any = None, *, telling: Set[str] = frozenset(), refusals: bool = False) -> bool:
    """Return whether any successful client op changed or found something.

    start     an object's initial value, which does not count as found
    telling   if not empty, an op with one of these names must also have succeeded, or a cas have failed
    refusals  a failed cas counts as an observation
    """
    has_required_op = not telling
    sessions = get_session_columns(history)
    # Fast path for transactions in arrays: some committed transaction begins with a write.
    if has_required_op and sessions is not None and sessions.write[sessions.start[sessions.ok & (sessions.size > 0)]].any():
        return True
    observed = False
    offset, batch_size = 0, FIRST_BATCH_OPS
    while offset < len(history):
        ops = [op for op in history.ops[offset : offset + batch_size] if op.is_client]
        has_failed_cas = any(op.type == FAIL and op.f == "cas" for op in ops)
        if refusals and has_failed_cas:
            return True
        has_required_op = has_required_op or has_failed_cas or any(op.type == OK and op.f in telling for op in ops)
        observed = observed or any(op.type == OK and _is_observation(op, start) for op in ops)
        if has_required_op and observed:
            return True
        offset, batch_size = offset + batch_size, 2 * batch_size
    return False


@cache
def _get_read_names() -> frozenset[str]:
    return READS.union(*(model.reads for model in known_models().values()))


def _is_observation(op: Op, initial_value: Any) -> bool:
    value = op.value.get("value") if has_named_key(op.value) else op.value
    # A transaction observes something if one of its micro-operations does.
    if isinstance(value, list) and value and all(isinstance(mop, list) and mop and isinstance(mop[0], str) for mop in value):
        return any(mop[0] not in _get_read_names() or (len(mop) > 1 and _has_data(mop[-1], initial_value)) for mop in value)
    if op.f == "txn":
        return _has_data(value, initial_value)
    if op.f not in _get_read_names():
        return True
    return _has_data(value, initial_value) and not (is_pair(value) and value[1] is None)  # [key, null]: Jepsen's independent keys


def _has_data(value: Any, initial_value: Any) -> bool:
    """Return whether a read's result is neither empty nor the initial value."""
    if isinstance(value, dict):
        return any(_has_data(item, initial_value) for item in value.values())
    return value not in (None, False, "", []) and not (type(value) is type(initial_value) and value == initial_value)
