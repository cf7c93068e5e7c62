"""Converts a history to the register operations of each key.

All the register algorithms use the same small `Operation` record, and only this module interprets the format of values. Positions in the
history are taken as real-time order. An operation that never completed, or completed as `info`, never returns: its `ret` is INFINITY.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import check_all_have_keys, is_keyed_by_tuples

INFINITY = 1 << 62
AFTER_WINDOW = INFINITY - 1  # it returned, but after the examined part of the history
READ, WRITE, CAS, APPEND, FAILED_CAS, HELD = "read", "write", "cas", "append", "not", "held"
QUERY_FUNCTIONS = frozenset({"read", "get"})  # operations that request a value
_NAMES = {"read": READ, "write": WRITE, "cas": CAS, "get": READ, "put": WRITE, "append": APPEND}


class Operation(NamedTuple):
    """One operation on one key.

    f          READ, WRITE, CAS or APPEND; FAILED_CAS is a failed cas, which saw any value but `a`; HELD is a read that starts a window
               (window.py) and sets the register to the value that it returned
    a          the value read or written, or the old value of a cas
    b          the new value of a cas
    call, ret  the positions between which it took effect
    crashed    whether its outcome is unknown, so that it may take effect at any time after `call`, or never
    """

    f: str
    a: Any
    b: Any
    call: int
    ret: int
    index: int  # type: ignore[assignment]  # index of the invocation in the history
    done: int  # index of the completion, -1 if there is none
    process: Any  # with its node, if known

    @property
    def crashed(self) -> bool:
        return self.ret >= AFTER_WINDOW

    def text(self) -> str:
        """Return a description such as `process 3 wrote 7 (#12-#15)`."""
        if self.call < 0:
            return f"the register started as {show(self.a)}"
        indices = f"#{self.index}" + (f"-#{self.done}" if self.done >= 0 else "")
        action = {
            READ: f"read {show(self.a)}",
            WRITE: f"wrote {show(self.a)}",
            CAS: f"changed {show(self.a)} to {show(self.b)}",
            APPEND: f"appended {show(self.a)}",
            HELD: f"read {show(self.a)}",
            FAILED_CAS: f"failed to change {show(self.a)}",
        }[self.f]
        outcome = ", still pending then" if self.ret == AFTER_WINDOW else ", outcome unknown" if self.crashed else ""
        return f"process {self.process} {action} ({indices}{outcome})"

    @property
    def written(self) -> Any:
        """The value after a write or cas."""
        return self.b if self.f == CAS else self.a


def show(value: Any) -> str:
    """Format a frozen value for a message. A long one is shortened in the middle."""
    text = "null" if value is None else repr(thaw(value))
    return text if len(text) <= 60 else f"{text[:40]}…{text[-15:]} ({len(text)} characters)"


def freeze(value: Any) -> Any:
    """Return a hashable form of a value that keeps types apart: 1, True and 1.0 are three values."""
    if isinstance(value, list):
        return ("[", *map(freeze, value))
    if isinstance(value, dict):
        return ("{", *sorted((str(key), freeze(item)) for key, item in value.items()))
    return (type(value).__name__, value) if isinstance(value, bool | float) else value


def thaw(value: Any) -> Any:
    """Return the original of a frozen value."""
    if not isinstance(value, tuple):
        return value
    kind, *items = value
    if kind == "[":
        return [thaw(item) for item in items]
    return {key: thaw(item) for key, item in items} if kind == "{" else items[0]


@cached_parser
def operations_by_key(history: History, keyed: str, failed_cas: str, model: str) -> dict[Any, list[Operation]]:
    """Return the operations of each key in order of invocation. A history without keys has the single key None.

    `keyed`, `failed_cas` and `model` are the register checker's options. Reads without a result are dropped. So are failed operations,
    which had no effect, except for a failed cas if `failed_cas` is "observes". Raises HistoryError for an operation whose value does not
    fit its function.
    """
    by_key: dict[Any, list[Operation]] = {}
    tuples = keyed == "tuple" or (keyed == "auto" and is_keyed_by_tuples(history.ops, QUERY_FUNCTIONS))
    for call in history.calls():
        operation = _parse_operation(call, tuples, failed_cas, model)
        if operation is not None:
            by_key.setdefault(operation[0], []).append(operation[1])
    if not tuples:
        check_all_have_keys(history, by_key)
    return by_key


def _parse_operation(call: Call, tuples: bool, failed_cas: str, model: str) -> tuple[Any, Operation] | None:
    op, done = call.invoke, call.completion
    f = _NAMES.get(op.f)
    if f is None or (f == APPEND and model != "kv"):
        raise HistoryError(
            f"op {op.index}: a register has no operation {op.f!r}", way_out="use read, write and cas, or select another model with --as"
        )
    if call.outcome == FAIL:
        if f != CAS or failed_cas != "observes":
            return None
        f = FAILED_CAS
    key, value = split_key(op, op.value, tuples)
    if call.outcome == OK and f == READ and done is not None:
        answered = done.value
        if tuples or (isinstance(answered, dict) and "key" in answered):
            answered_key, value = split_key(done, answered, tuples)
            if freeze(answered_key) != freeze(key):
                raise HistoryError(f"op {done.index}: it reads key {answered_key!r}, but was invoked for {key!r} at op {op.index}")
        else:
            value = answered
    if call.outcome != OK and f == READ:
        return None
    if model == "kv" and f != CAS and f != FAILED_CAS:
        value = "" if value is None else value  # a missing key
        if not isinstance(value, str):
            raise HistoryError(
                f"op {op.index}: {value!r} is not a string", way_out="the kv model takes only strings; use --as register for other values"
            )
    a, b = freeze(value), None
    if f in (CAS, FAILED_CAS):
        if not (isinstance(value, list) and len(value) == 2):
            raise HistoryError(f"op {op.index}: invalid cas value {value!r}", way_out="write the value of a cas as [old, new]")
        a, b = ("" if item is None and model == "kv" else freeze(item) for item in value)
    ret = done.index if done is not None and call.outcome in (OK, FAIL) else INFINITY
    return freeze(key), Operation(f, a, b, op.index, ret, op.index, done.index if done is not None else -1, _describe_process(op))


def split_key(op: Op, value: Any, tuples: bool) -> tuple[Any, Any]:
    """Split an operation's value into (key, rest). The key is None if there is none."""
    if isinstance(value, dict) and "key" in value:
        return value["key"], value.get("value")
    if not tuples:
        return None, value
    if not (isinstance(value, list) and len(value) == 2):
        raise HistoryError(f"op {op.index}: {value!r} is not [key, value]", way_out="write every value of a keyed history as [key, value]")
    return value[0], value[1]


def has_unique_values(operations: Iterable[Operation], initial: Any) -> bool:
    """Return whether there are only reads, writes and cas, and all written values are unique and differ from the initial one."""
    seen = {initial}
    for op in operations:
        if op.f == READ:
            continue
        if op.f not in (WRITE, CAS) or (op.f == CAS and op.a == op.b):
            return False
        if op.written in seen:
            return False
        seen.add(op.written)
    return True


def _describe_process(op: Op) -> Any:
    return op.process if op.node is None else f"{op.process} on {op.node}"
