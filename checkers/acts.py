"""`Act`, the view of a client operation that special-purpose checkers use: its invocation and completion in one record.

These checkers all need the same few facts: the request, the response, and the two history positions between which the operation took
effect. A failed operation has no effect and observes nothing. An operation with an unknown outcome may take effect at any later moment, or
never. A history with independent keys has one object per key.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, NamedTuple

from splitbrain.checkers.transactions.txns import NEVER, format_value, to_hashable
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO, OK, Op
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import check_all_have_keys, has_named_key, is_keyed_by_tuples

QUERY_FUNCTIONS = frozenset({"read", "read-init", "generate", "dequeue", "drain", "inc"})  # operations that request a value


class Act(NamedTuple):
    """One client operation, from invocation to completion.

    call, ret     history positions of the invocation and the completion; `ret` is NEVER if the outcome is unknown
    asked         the invocation's value
    given         the completion's value if the operation succeeded, else None
    ext           the completion's `ext` if the operation succeeded
    began, ended  times in nanoseconds
    """

    f: str
    process: int | str
    node: str | None
    outcome: str
    call: int
    ret: int
    asked: Any
    given: Any
    ext: Any
    began: int
    ended: int

    @property
    def ok(self) -> bool:
        """Whether the operation certainly took effect."""
        return self.outcome == OK

    @property
    def ops(self) -> list[int]:
        """Op indices: the invocation, and the completion if there is one."""
        return [self.call] if self.ret == NEVER else [self.call, self.ret]

    @property
    def place(self) -> str:
        """The text " on NODE" for a message, or "" if the node is unknown."""
        return f" on {self.node}" if self.node else ""


@cached_parser
def acts_by_key(history: History) -> dict[Hashable, list[Act]]:
    """Return the operations of each key in order of invocation, in O(n). A history without keys has the single key None.

    Keys come from values of the form {"key": k, "value": v}. Jepsen's independent keys, [k, v], are recognised if every operation that
    requests a value is invoked with [k, null].
    """
    keyed_by_tuples = is_keyed_by_tuples(history.ops, QUERY_FUNCTIONS)
    acts_of_key: dict[Hashable, list[Act]] = {}
    for call in history.calls():
        key, asked = _split_key(call.invoke, keyed_by_tuples)
        given = _split_key(call.completion, keyed_by_tuples)[1] if call.completion is not None and call.outcome == OK else None
        acts_of_key.setdefault(key, []).append(_make_act(call, asked, given))
    if not keyed_by_tuples:
        check_all_have_keys(history, acts_of_key)
    return acts_of_key


@cached_parser
def list_acts(history: History) -> list[Act]:
    """Return all operations in order of invocation, with their values unchanged. For histories of a single object."""
    return [
        _make_act(call, call.invoke.value, call.completion.value if call.completion is not None and call.outcome == OK else None)
        for call in history.calls()
    ]


def _make_act(call: Call, asked: Any, given: Any) -> Act:
    invoke, done = call
    outcome = INFO if done is None else done.type
    is_outcome_known = done is not None and outcome in (OK, FAIL)
    return Act(
        invoke.f, invoke.process, (done.node if done is not None else None) or invoke.node, outcome, invoke.index,
        done.index if is_outcome_known and done is not None else NEVER, asked, given,
        done.ext if done is not None and outcome == OK else None, invoke.time, done.time if done is not None else invoke.time,
    )  # fmt: skip


def _split_key(op: Op, keyed_by_tuples: bool) -> tuple[Hashable, Any]:
    value = op.value
    if has_named_key(value):
        return to_hashable(value["key"]), value.get("value")
    if not keyed_by_tuples or (value is None and op.type == OK):  # a completion may omit the invocation's value
        return None, value
    if not isinstance(value, list) or len(value) != 2:
        raise HistoryError(
            f"op {op.index}: {str(value)[:60]!r} is not [key, value]", way_out="give every operation of a keyed history a key"
        )
    return to_hashable(value[0]), value[1]


def make_unsupported_op_error(act: Act, what: str) -> HistoryError:
    """Return the error to raise for an operation that the checker does not support."""
    op_index = act.ret if act.ok else act.call
    return HistoryError(f"op {op_index}: {what}", way_out="fix or remove that operation, or select another model with --as")


def require_int(act: Act, value: Any) -> int:
    """Return the value if it is an integer; otherwise raise a HistoryError that names the operation."""
    if type(value) is not int:
        raise make_unsupported_op_error(act, f"{act.f} has {str(value)[:60]!r} instead of a whole number")
    return value


def get_acts_of_key(history: History, plain_key: Any) -> list[Act]:
    """Return the operations on an anomaly's key, for verifying a witness."""
    return acts_by_key(history).get(None if plain_key is None else to_hashable(plain_key), [])


def format_key_prefix(key: Hashable) -> str:
    """Return the prefix "KEY: " for a message, or "" if the history has no keys."""
    return "" if key is None else f"{format_value(key)}: "
