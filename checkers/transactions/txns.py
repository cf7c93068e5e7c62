"""Parse the transactions of a history into micro-ops on lists or registers.

Keys and values are compared by type and value: in Python 1 == True == 1.0, but here they are three different elements. A list read as
`null` is the same as `[]`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Iterable
from enum import Enum
from typing import Any, Final, NamedTuple

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO, OK, Op
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.values import JsonValue as JsonValue
from splitbrain.harness.history.values import to_hashable as to_hashable
from splitbrain.harness.history.values import to_json_value as to_json_value

NEVER = 1 << 62  # the completion position of an op that has no known end
APPEND, READ, WRITE = "append", "r", "w"
_LOOKS_LIKE_NON_STRING = re.compile(r"-?\d[\d.eE+-]*|null|true|false|[\[{].*|\s*", re.S)


class Unseen(Enum):
    """The type of UNSEEN."""

    UNSEEN = "?"


UNSEEN: Final = Unseen.UNSEEN  # in place of a register's value: the result of the read is unknown
MopParser = Callable[[int, list[Any], str], Iterable["Mop"]]


class Mop(NamedTuple):
    """A micro-op: one read, write or append within a transaction.

    For lists, `value` is the appended element, the elements read, or None for a read with unknown result. For registers it is the value
    written or read (None is null), or UNSEEN for a read with unknown result.
    """

    kind: str
    key: Hashable
    value: Any


class Txn(NamedTuple):
    """A transaction, numbered in order of invocation.

    `call` and `ret` are the positions of its invocation and completion in the history; `ret` is NEVER if the outcome is unknown. `done` is
    the position of the completion op, even an `info` one, or None if there is none.
    """

    number: int
    process: int
    call: int
    ret: int
    done: int | None
    outcome: str
    mops: tuple[Mop, ...]

    @property
    def ops(self) -> list[int]:
        """The op indices of the invocation and, if there is one, the completion."""
        return [self.call] if self.done is None else [self.call, self.done]


def format_value(value: Hashable) -> str:
    """Format a key or element. A string that could be mistaken for another type of value is quoted."""
    if isinstance(value, str) and _LOOKS_LIKE_NON_STRING.fullmatch(value):
        return f'"{value}"'
    return value.json if isinstance(value, JsonValue) else str(value)


def read_list_txns(history: History) -> list[Txn]:
    """Return the clients' list transactions in order of invocation. Raise HistoryError for an op that is not one."""
    return [_parse_txn(number, call, _parse_list_mops) for number, call in enumerate(history.calls())]


def read_register_txns(history: History) -> list[Txn]:
    """Return the clients' register transactions in order of invocation. Raise HistoryError for an op that is not one."""
    return [_parse_txn(number, call, _parse_register_mops) for number, call in enumerate(history.calls())]


def select_mops_op(call: Call) -> tuple[Op, bool]:
    """Return the op that lists a transaction's micro-ops, and whether that op also has the results of its reads.

    If the outcome is unknown, some clients report only how far they got. The remaining micro-ops may have happened too, so the invocation
    is used. Other clients choose their micro-ops as they run, so their completion is used even for a failure.
    """
    completion = call.completion
    if completion is None or (call.outcome == INFO and not isinstance(completion.value, list)):
        return call.invoke, False
    if call.outcome == FAIL:
        return completion if not call.invoke.value and isinstance(completion.value, list) else call.invoke, False
    if call.outcome == INFO and find_missing_write(call.invoke.value, completion.value) is not None:
        return call.invoke, False
    return completion, True


def find_missing_write(invoked_mops: Any, completed_mops: list[Any]) -> list[Any] | None:
    """Return a write of the invocation that is missing from the completion, or None."""
    for i, mop in enumerate(invoked_mops if isinstance(invoked_mops, list) else ()):
        if type(mop) is not list or len(mop) != 3 or mop[0] == READ or mop[2] is None:  # null: the value is known only afterwards
            continue
        # Look at the same position first, which avoids a scan in the usual case.
        if (i >= len(completed_mops) or completed_mops[i] != mop) and mop not in completed_mops:
            return mop
    return None


def find_unanswered_mop(invoked_mops: Any, completed_mops: list[Any]) -> list[Any] | None:
    """Return a micro-op of the invocation that its ok completion contradicts or lacks, or None. Reads at the end may be left out."""
    for i, mop in enumerate(invoked_mops if isinstance(invoked_mops, list) else ()):
        if type(mop) is not list or len(mop) != 3:
            return [mop] if type(mop) is not list else mop
        # Look at the same position first, which avoids a scan in the usual case.
        is_answered = _answers(completed_mops[i], mop) if i < len(completed_mops) else mop[2] is None
        if not is_answered and not any(_answers(answer, mop) for answer in completed_mops):
            return mop
    return None


def _answers(answer: Any, mop: list[Any]) -> bool:
    """Return whether a completion's micro-op is the invoked one, perhaps with a value that was not known before."""
    if type(answer) is not list or len(answer) != 3 or answer[0] != mop[0] or answer[1] != mop[1]:
        return False
    if mop[0] == READ and type(mop[2]) is type(answer[2]) is list:  # the reader of large files compares no more than this
        return len(mop[2]) in (0, len(answer[2]))
    return mop[2] is None or (answer[2] == mop[2] and type(answer[2]) is type(mop[2])) or (mop[0] == READ and mop[2] in ([], answer[2]))


def _parse_txn(number: int, call: Call, parse_mops: MopParser) -> Txn:
    outcome, completion = call.outcome, call.completion
    op, has_results = select_mops_op(call)
    if not isinstance(op.value, list):
        raise HistoryError(
            f"op {op.index}: a transaction's value must be a list of micro-ops, not {str(op.value)[:60]!r}",
            way_out='write each micro-op as [f, key, value], where f is "r", "append" or "w"',
        )
    mops = tuple(parse_mops(op.index, op.value, outcome if has_results else FAIL))  # reads of an invocation have no results
    if outcome == OK and (missing := find_unanswered_mop(call.invoke.value, op.value)) is not None:
        raise HistoryError(
            f"op {op.index}: it acknowledges a transaction without {str(missing)[:60]}, which op {call.invoke.index} asked for",
            way_out="a completion must list all micro-ops of its invocation",
        )
    assert isinstance(call.invoke.process, int)
    ret = completion.index if completion is not None and outcome != INFO else NEVER
    return Txn(number, call.invoke.process, call.invoke.index, ret, None if completion is None else completion.index, outcome, mops)


def _parse_list_mops(op_index: int, raw_mops: list[Any], outcome: str) -> Iterable[Mop]:
    """Parse list micro-ops. A read of null is the empty list if the transaction is ok, and has an unknown result otherwise."""
    for mop in raw_mops:
        if not isinstance(mop, list | tuple) or len(mop) != 3 or mop[0] not in (APPEND, READ):
            raise HistoryError(
                f"op {op_index}: {str(mop)[:60]!r} is not a micro-op of a list",
                way_out='use ["append", key, element] or ["r", key, [elements]]; for registers, use --as rw-register',
            )
        kind, key, argument = mop
        if kind == APPEND:
            yield Mop(kind, to_hashable(key), to_hashable(argument))
        elif argument is None or outcome == FAIL:
            yield Mop(kind, to_hashable(key), () if outcome == OK else None)
        elif isinstance(argument, list):
            yield Mop(kind, to_hashable(key), tuple(map(to_hashable, argument)))
        else:
            raise HistoryError(
                f"op {op_index}: a read of {str(key)[:30]!r} returned {str(argument)[:60]!r}, not a list",
                way_out="a list-append read must return the elements in order, or null",
            )


def _parse_register_mops(op_index: int, raw_mops: list[Any], outcome: str) -> Iterable[Mop]:
    """Parse register micro-ops. A read is UNSEEN if its transaction failed, or if the outcome is unknown and it reports null."""
    for mop in raw_mops:
        if not isinstance(mop, list | tuple) or len(mop) != 3 or mop[0] not in (WRITE, READ):
            raise HistoryError(
                f"op {op_index}: {str(mop)[:60]!r} is not a micro-op of a register",
                way_out='use ["w", key, value] or ["r", key, value]; for lists, use --as list-append',
            )
        kind, key, argument = mop
        if kind == READ and (outcome == FAIL or (outcome == INFO and argument is None)):
            yield Mop(kind, to_hashable(key), UNSEEN)
        else:
            yield Mop(kind, to_hashable(key), None if argument is None else to_hashable(argument))
