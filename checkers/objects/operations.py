"""Converts a history to the operations on each key: intervals of positions, with arguments and results.

Every model uses the same records, and only this module decides which value is the argument and which the result. Positions are taken as
real-time order. An operation that never completed, or completed as `info`, never returns (INFINITY).
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import AFTER_WINDOW, INFINITY, freeze, show, split_key
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import check_all_have_keys, is_keyed_by_tuples, is_keyed_txn


class Unknown:
    """The result of an op whose answer, or whose outcome, is unknown."""

    def __repr__(self) -> str:
        return "UNKNOWN"


UNKNOWN = Unknown()


class Operation(NamedTuple):
    """One operation on one object. Argument and result are frozen (`freeze`); the result is UNKNOWN unless the op completed ok.

    It took effect between the positions `call` and `ret`. `failed` marks a failure that counts as an observation, such as a refused cas.
    `ext` has the extra data of the completion, or else of the invocation.
    """

    f: str
    argument: Any
    result: Any
    call: int
    ret: int
    index: int  # type: ignore[assignment]  # index of the invocation in the history
    done: int  # index of the completion, -1 if there is none
    process: Any
    failed: bool = False
    ext: Any = None
    node: str | None = None

    @property
    def crashed(self) -> bool:
        """Whether it may not have taken effect within the part of the history that is checked."""
        return self.ret >= AFTER_WINDOW

    def text(self) -> str:
        """Return a description such as `process 3: enqueue 7 (#12-#15)` or `process 4: dequeue -> null (#13-#16)`."""
        indices = f"#{self.index}" + (f"-#{self.done}" if self.done >= 0 else "")
        if self.ret == AFTER_WINDOW:
            indices += ", still pending then"
        elif self.crashed:
            indices += ", outcome unknown"
        argument = "" if self.argument is None else f" {show(self.argument)}"
        answer = "" if self.result is UNKNOWN or self.result == self.argument is not None else f" -> {show(self.result)}"
        on = "" if self.node is None else f" on {self.node}"
        return f"process {self.process}{on}: {self.f}{argument}{' refused' if self.failed else answer} ({indices})"


class Vocabulary(NamedTuple):
    """The operation names of a model. `model` is its name, and the other fields are the attributes of `Model` with the same names."""

    model: str
    names: Mapping[str, str]
    fs: Set[str]
    asks: Set[str]
    refusals: Set[str]


@cached_parser
def operations_by_key(
    history: History, vocabulary: Vocabulary, keyed: str = "auto", failed_cas: str = "nothing"
) -> dict[Any, list[Operation]]:
    """Return the operations of each key in order of invocation. A history without keys has the single key None.

    Failed operations had no effect and are dropped, unless their function is in `refusals` and `failed_cas` is "observes".
    Raises HistoryError for an operation that the model does not know, or that completes with another key.
    """
    queries = vocabulary.asks | {other for other, name in vocabulary.names.items() if name in vocabulary.asks}
    tuples = keyed == "tuple" or (keyed == "auto" and is_keyed_by_tuples(history.ops, queries))
    tuples = tuples or (vocabulary.model == "multi-register" and is_keyed_txn(next((op.value for op in history.ops if op.is_client), None)))
    refusals = vocabulary.refusals if failed_cas == "observes" else frozenset()
    by_key: dict[Any, list[Operation]] = {}
    for call in history.calls():
        parsed = _parse_operation(call, vocabulary, tuples, refusals)
        if parsed is not None:
            by_key.setdefault(parsed[0], []).append(parsed[1])
    if not tuples:
        check_all_have_keys(history, by_key)
    return by_key


def _parse_operation(call: Call, vocabulary: Vocabulary, tuples: bool, refusals: Set[str]) -> tuple[Any, Operation] | None:
    op, done = call.invoke, call.completion
    f = vocabulary.names.get(op.f, op.f)
    if vocabulary.fs and f not in vocabulary.fs:
        known = ", ".join(sorted({*vocabulary.fs, *vocabulary.names}))
        raise HistoryError(
            f"op {op.index}: a {vocabulary.model} has no operation {op.f!r}",
            way_out=f"available operations: {known}; or select another model with --as",
        )
    failed = call.outcome == FAIL
    if failed and f not in refusals:
        return None
    key, argument = split_key(op, op.value, tuples)
    result: Any = UNKNOWN
    if call.outcome == OK and done is not None:
        result = freeze(done.value)
        has_named_keys = all(isinstance(value, dict) and "key" in value for value in (op.value, done.value))
        if has_named_keys or (tuples and done.value is not None):
            answered_key, answered = split_key(done, done.value, tuples)
            if freeze(answered_key) != freeze(key):
                raise HistoryError(f"op {done.index}: it completes for key {answered_key!r}, but was invoked for {key!r} at op {op.index}")
            result = freeze(answered)
    ret = done.index if done is not None and call.outcome in (OK, FAIL) else INFINITY
    ext = freeze(done.ext if done is not None and done.ext is not None else op.ext)
    done_index = done.index if done is not None else -1
    return freeze(key), Operation(f, freeze(argument), result, op.index, ret, op.index, done_index, op.process, failed, ext, op.node)
