"""Parse the ops of a log history into sent values, polled values and consumer assignments.

`send`, `poll` and `txn` have lists of micro-ops:

    ["send", k, v]  completes as ["send", k, [offset, v]]
    ["poll"]        completes as ["poll", {k: [[offset, v], ...]}]

`assign` and `subscribe` have lists of keys. The keys of JSON objects are strings, so 1 and "1" are the same key. A completion's ext may
have {"rebalanced": [keys]} for keys that were reassigned during the op, and for an assign {"seek_to_beginning": true}.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Any, NamedTuple

from splitbrain.checkers.transactions.txns import NEVER, to_hashable
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO, OK
from splitbrain.harness.history.history import Call, History

DATA_OPS = frozenset({"send", "poll", "txn"})
ASSIGNMENT_OPS = frozenset({"assign", "subscribe"})
OTHER_OPS = frozenset({"crash", "debug-partitions", "debug-topic-partitions"})
FORMAT_HINT = 'micro-ops are ["send", key, value] and ["poll"]; see docs/guides/check-a-history.md'


class Sent(NamedTuple):
    """A value sent to a key, with its offset if the completion has one."""

    key: Hashable
    value: Hashable
    offset: int | None


class Polled(NamedTuple):
    """A value polled from a key, with its offset if the poll has one."""

    key: Hashable
    value: Hashable
    offset: int | None


class LogOp(NamedTuple):
    """One operation on the log.

    call, done    the positions of its invocation and completion; done is None if it is pending
    ret           the same as done if its outcome is known, else NEVER
    asks          whether it has poll micro-ops
    blind         whether the result of one of its polls is unknown
    keys          the keys of an assign or subscribe
    rebalanced    the keys that were reassigned during the op
    seeks         whether it is an assign that starts from the beginning
    began, ended  times in ns
    """

    number: int
    f: str
    process: int
    call: int
    ret: int
    done: int | None
    outcome: str
    sends: list[Sent]
    polls: list[Polled]
    asks: bool
    blind: bool
    keys: list[Hashable]
    rebalanced: frozenset[Hashable]
    seeks: bool
    began: int
    ended: int

    @property
    def ok(self) -> bool:
        """Whether it certainly happened."""
        return self.outcome == OK

    @property
    def ops(self) -> list[int]:
        """The op indices of the invocation and, if there is one, the completion."""
        return [self.call] if self.done is None else [self.call, self.done]


def canonical_key(key: Any) -> Hashable:
    """Return the canonical form of a key, in which an integer becomes a string as in a JSON object."""
    return str(key) if type(key) is int else to_hashable(key)


@cached_parser
def read_log_ops(history: History) -> list[LogOp]:
    """Return the ops in order of invocation. Raise HistoryError for an invalid op."""
    return [_parse_op(number, call) for number, call in enumerate(history.calls())]


def _parse_op(number: int, call: Call) -> LogOp:
    invoke, done = call
    outcome = call.outcome
    if invoke.f not in DATA_OPS | ASSIGNMENT_OPS | OTHER_OPS:
        supported = ", ".join(sorted(DATA_OPS | ASSIGNMENT_OPS))
        raise HistoryError(f"op {invoke.index}: {invoke.f!r} is not a log operation ({supported})", way_out=FORMAT_HINT)
    sends: list[Sent] = []
    polls: list[Polled] = []
    blind = False
    keys: list[Hashable] = []
    if invoke.f in DATA_OPS:
        sends, polls, blind = _parse_sends_and_polls(call)
    elif invoke.f in ASSIGNMENT_OPS:
        if not isinstance(invoke.value, list):
            raise HistoryError(f"op {invoke.index}: {invoke.f} of {str(invoke.value)[:60]!r}, not a list of keys", way_out=FORMAT_HINT)
        keys = [canonical_key(key) for key in invoke.value]
    ext = _ext(invoke.ext) | _ext(done.ext if done is not None else None)
    assert isinstance(invoke.process, int)
    return LogOp(
        number,
        invoke.f,
        invoke.process,
        invoke.index,
        done.index if done is not None and outcome != INFO else NEVER,
        None if done is None else done.index,
        outcome,
        sends,
        polls,
        invoke.f in DATA_OPS and any(mop[0] == "poll" for mop in invoke.value),
        blind,
        keys,
        frozenset(map(canonical_key, _rebalanced(ext))),
        bool(ext.get("seek_to_beginning") or ext.get("seek-to-beginning?") or ext.get("seek-to-beginning")),
        invoke.time,
        done.time if done is not None else invoke.time,
    )


def _ext(ext: Any) -> dict[str, Any]:
    return ext if isinstance(ext, dict) else {}


def _rebalanced(ext: dict[str, Any]) -> Iterable[Any]:
    yield from ext.get("rebalanced") or ()
    for entry in ext.get("rebalance-log") or ():
        yield from entry.get("keys") or ()


def _parse_sends_and_polls(call: Call) -> tuple[list[Sent], list[Polled], bool]:
    """Return the values that a call sent, those that it polled, and whether the result of one of its polls is unknown."""
    invoke, done = call
    requested = _validate_mops(invoke.index, invoke.value)
    returned = _validate_mops(done.index, done.value) if done is not None and isinstance(done.value, list) else requested
    if len(returned) != len(requested):
        raise HistoryError(f"op {invoke.index}: it requested {len(requested)} micro-ops but completed {len(returned)}", way_out=FORMAT_HINT)
    index = done.index if done is not None else invoke.index
    sends: list[Sent] = []
    polls: list[Polled] = []
    blind = False
    for mop, result in zip(requested, returned, strict=True):
        if result[0] != mop[0] or (mop[0] == "send" and canonical_key(result[1]) != canonical_key(mop[1])):
            raise HistoryError(f"op {index}: it requested {str(mop)[:40]!r} but completed {str(result)[:40]!r}", way_out=FORMAT_HINT)
        if mop[0] == "send":
            sends.append(_parse_send(index, mop, result))
        elif len(result) > 1 and result[1] is not None:
            polls += _parse_poll(index, result[1])
        else:
            blind = True
    return sends, polls, blind


def _validate_mops(index: int, value: Any) -> list[list[Any]]:
    if not isinstance(value, list):
        raise HistoryError(f"op {index}: its value is {str(value)[:60]!r}, not a list of micro-ops", way_out=FORMAT_HINT)
    for mop in value:
        well_formed = isinstance(mop, list) and ((len(mop) == 3 and mop[0] == "send") or (len(mop) in (1, 2) and mop[0] == "poll"))
        if not well_formed:
            raise HistoryError(f"op {index}: {str(mop)[:60]!r} is not a log micro-op", way_out=FORMAT_HINT)
    return value


def _parse_send(index: int, mop: list[Any], result: list[Any]) -> Sent:
    value, completed = to_hashable(mop[2]), result[2]
    if isinstance(completed, list) and len(completed) == 2 and to_hashable(completed[1]) == value:
        return Sent(canonical_key(mop[1]), value, _validate_offset(index, completed[0]))
    if to_hashable(completed) != value:
        raise HistoryError(f"op {index}: it sent {str(mop[2])[:40]!r} but completed {str(completed)[:40]!r}", way_out=FORMAT_HINT)
    return Sent(canonical_key(mop[1]), value, None)


def _parse_poll(index: int, returned: Any) -> Iterable[Polled]:
    if not isinstance(returned, dict):
        raise HistoryError(
            f"op {index}: a poll returned {str(returned)[:60]!r}, not a map from key to [offset, value] pairs", way_out=FORMAT_HINT
        )
    for key, pairs in returned.items():
        for pair in pairs if isinstance(pairs, list) else () if pairs is None else [pairs]:
            if not isinstance(pair, list) or len(pair) != 2:
                raise HistoryError(f"op {index}: a poll returned {str(pair)[:60]!r} for {key}, not [offset, value]", way_out=FORMAT_HINT)
            yield Polled(canonical_key(key), to_hashable(pair[1]), _validate_offset(index, pair[0]))


def _validate_offset(index: int, offset: Any) -> int | None:
    if offset is not None and type(offset) is not int:
        raise HistoryError(f"op {index}: the offset {str(offset)[:40]!r} is not a whole number", way_out=FORMAT_HINT)
    return offset


def is_failed(op: LogOp) -> bool:
    """Return whether the op certainly had no effect."""
    return op.outcome == FAIL
