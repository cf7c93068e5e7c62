"""Converts a history to the adds, removes and peeks on each object, as intervals of positions.

Queues, stacks, priority queues and sets differ here only in the names of their operations, and only this module interprets the format of
values. Positions are taken as real-time order. An operation that never completed, or completed as `info`, never returns (INFINITY).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.linearizable.operations import INFINITY, freeze, show, split_key
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import check_all_have_keys, is_keyed_by_tuples

if TYPE_CHECKING:
    from splitbrain.checkers.objects.operations import Operation

ADD, REMOVE, PEEK, EMPTY, CRASHED_REMOVE = "add", "remove", "peek", "empty", "missing"
CONTAINS, ABSENT = "contains", "absent"
# object -> name of an operation -> its kind
OPERATION_KINDS: dict[str, dict[str, str]] = {
    "queue": {"enqueue": ADD, "enq": ADD, "offer": ADD, "dequeue": REMOVE, "deq": REMOVE, "poll": REMOVE, "peek": PEEK},
    "stack": {"push": ADD, "pop": REMOVE, "peek": PEEK},
    "priority-queue": {
        "insert": ADD,
        "add": ADD,
        "enqueue": ADD,
        "enq": ADD,
        "poll": REMOVE,
        "dequeue": REMOVE,
        "deq": REMOVE,
        "peek": PEEK,
    },
    "set-object": {"add": ADD, "insert": ADD, "remove": REMOVE, "contains": CONTAINS},
}
OBJECT_NOUNS = {"queue": "queue", "stack": "stack", "priority-queue": "priority queue", "set-object": "set"}


class Act(NamedTuple):
    """One operation on a container or a set.

    kind    ADD, REMOVE or PEEK of `value`; EMPTY for a remove or peek that found nothing; CRASHED_REMOVE for a crashed remove, which may
            have removed any value; for a set also CONTAINS
    call    the position of the invocation; `ret` is that of the completion, or INFINITY if the outcome is unknown
    f       the operation's name in the history
    result  for a set, the answer: True if the element was added, removed or present, False if it was not, None if unknown
    index   the index of the invocation
    done    the index of the completion, or -1
    """

    kind: str
    value: Any
    call: int
    ret: int
    f: str
    index: int  # type: ignore[assignment]
    done: int
    process: Any
    result: bool | None = None

    @property
    def crashed(self) -> bool:
        return self.ret == INFINITY

    def to_search_operation(self, names: Mapping[str, str]) -> Operation:
        """Convert it for the complete search. `names` maps aliases of `f` to the names that the search uses."""
        from splitbrain.checkers.objects.operations import UNKNOWN, Operation

        argument = self.value if self.kind == ADD else None
        result = UNKNOWN if self.crashed else None if self.kind == EMPTY else self.value
        return Operation(names.get(self.f, self.f), argument, result, self.call, self.ret, self.index, self.done, self.process)

    def text(self) -> str:
        """Return a description such as `process 3: dequeue 7 (#12-#15)`."""
        indices = f"#{self.index}" + (f"-#{self.done}" if self.done >= 0 else "")
        action = f"{self.f} {show(self.value)}"
        if self.kind == EMPTY:
            action = f"{self.f}, which found nothing"
        elif self.kind == CRASHED_REMOVE:
            action = self.f
        elif self.result is not None:
            action += f", answered {'true' if self.result else 'false'}"
        outcome = ", outcome unknown" if self.crashed else ""
        return f"process {self.process}: {action} ({indices}{outcome})"


@cached_parser
def acts_by_key(history: History, object_: str, keyed: str) -> dict[Any, list[Act]]:
    """Return the operations of each key in order of invocation. A history without keys has the single key None.

    Failed operations, which had no effect and observed nothing, are dropped, and so are reads without a result.
    Raises HistoryError for an operation whose name or value does not fit the object.
    """
    names = OPERATION_KINDS[object_]
    queries = {name for name, kind in names.items() if kind in (REMOVE, PEEK)}
    tuples = keyed == "tuple" or (keyed == "auto" and object_ != "set-object" and is_keyed_by_tuples(history.ops, queries))
    keys: dict[Any, list[Act]] = {}
    for call in history.calls():
        kind = names.get(call.invoke.f)
        if kind is None:
            known = ", ".join(names)
            raise HistoryError(
                f"op {call.invoke.index}: a {OBJECT_NOUNS[object_]} has no operation {call.invoke.f!r}",
                way_out=f"available operations: {known}",
            )
        key, act = (_parse_set_op if object_ == "set-object" else _parse_container_op)(call, kind, tuples)
        key_acts = keys.setdefault(freeze(key), [])
        if act is not None:
            key_acts.append(act)
    if not tuples:
        check_all_have_keys(history, keys)
    return keys


def _get_answer(call: Call, key: Any, tuples: bool) -> Any:
    """Return the completion's value without its key."""
    done = call.completion
    assert done is not None
    if not (tuples or (isinstance(done.value, dict) and "key" in done.value)):
        return done.value
    answered_key, value = split_key(done, done.value, tuples)
    if freeze(answered_key) != freeze(key):
        raise HistoryError(f"op {done.index}: it completes for key {answered_key!r}, but was invoked for {key!r} at op {call.invoke.index}")
    return value


def _parse_container_op(call: Call, kind: str, tuples: bool) -> tuple[Any, Act | None]:
    """Return (key, operation or None) for a call on a queue, stack or priority queue."""
    op, done, outcome = call.invoke, call.completion, call.outcome
    key, value = split_key(op, op.value, tuples)
    if outcome == FAIL or (outcome != OK and kind == PEEK):
        return key, None
    ret = done.index if outcome == OK and done is not None else INFINITY
    if kind == ADD:
        if value is None:
            raise HistoryError(f"op {op.index}: {op.f} of null", way_out="use another value: null means that the object is empty")
    elif outcome == OK:
        value = _get_answer(call, key, tuples)
        if value is None:
            kind = EMPTY
    else:
        kind, value = CRASHED_REMOVE, None
    return key, Act(kind, freeze(value), op.index, ret, op.f, op.index, done.index if done is not None else -1, _describe_process(call))


def _parse_set_op(call: Call, kind: str, tuples: bool) -> tuple[Any, Act | None]:
    """Return (key, operation or None) for a call on a set.

    The element is in the invocation. The answer is true, false, [element, answer], or absent.
    """
    op, done, outcome = call.invoke, call.completion, call.outcome
    key, value = split_key(op, op.value, tuples)
    if outcome == FAIL or (outcome != OK and kind == CONTAINS):
        return key, None
    result = None
    ret = INFINITY
    if outcome == OK and done is not None:
        ret = done.index
        answer = _get_answer(call, key, tuples)
        if answer is not None and freeze(answer) != freeze(value):
            if isinstance(answer, list) and len(answer) == 2 and freeze(answer[0]) == freeze(value):
                answer = answer[1]
            if not isinstance(answer, bool):
                raise HistoryError(
                    f"op {done.index}: {op.f} of {value!r} answers {answer!r}",
                    way_out="the answer must be true or false, or [element, true]",
                )
            result = answer
        elif kind == CONTAINS:
            way_out = (
                "the answer of contains must be true or false"
                if answer is None
                else "if elements are true or false, answer [element, true]"
            )
            raise HistoryError(f"op {done.index}: contains of {value!r} answers {answer!r}", way_out=way_out)
    return key, Act(
        kind, freeze(value), op.index, ret, op.f, op.index, done.index if done is not None else -1, _describe_process(call), result
    )


def _describe_process(call: Call) -> Any:
    op = call.invoke
    return op.process if op.node is None else f"{op.process} on {op.node}"
