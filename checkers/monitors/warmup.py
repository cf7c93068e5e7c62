"""Small histories that make numba compile every kernel of the fast path.

`splitbrain prepare --kernels` compiles them in advance, so that the first large check need not wait. To reach every kernel, the histories
have each kind of conflict, peeks, and two keys.
"""

from __future__ import annotations

from splitbrain.checkers.monitors.operations import OPERATION_KINDS
from splitbrain.harness.history.arrays.columns import Columns, read_columns

_LINE = '{"index":%d,"time":0,"process":0,"type":"%s","f":"%s","value":{"key":"%s","value":%s}}\n'
_CONTAINERS = {"queue": ("enqueue", "dequeue"), "stack": ("push", "pop"), "priority-queue": ("insert", "poll")}


def build_columns(*operations: tuple[str, str, str, str]) -> Columns:
    """Return the columns of a sequential history of operations (f, key, invocation's value, completion's value)."""
    lines: list[str] = []
    for f, key, request, response in operations:
        lines.append(_LINE % (len(lines), "invoke", f, key, request))
        lines.append(_LINE % (len(lines), "ok", f, key, response))
    columns = read_columns("".join(lines).encode(), 0)
    assert columns is not None, "the small history must be regular"
    return columns


def compile_all() -> None:
    """Compile the kernels by checking the small histories."""
    from splitbrain.checkers.monitors.fast import prefilter_container, prefilter_set

    for object_, (add, remove) in _CONTAINERS.items():
        wrong = [(add, "a", "1", "1"), (add, "a", "2", "2"), (add, "a", "3", "3"), (remove, "a", "null", "2"), ("peek", "a", "null", "2")]
        empty = [(add, "b", "1", "1"), ("peek", "b", "null", "1"), (remove, "b", "null", "null"), (remove, "b", "null", "1")]
        prefiltered = prefilter_container(build_columns(*wrong, *empty), object_, OPERATION_KINDS[object_], "auto", False)
        assert prefiltered is not None and prefiltered.conflicts == 2, object_
    prefiltered = prefilter_set(
        build_columns(("add", "a", "1", "[1,true]"), ("contains", "a", "1", "false")), OPERATION_KINDS["set-object"], "auto"
    )
    assert prefiltered is not None and prefiltered.conflicts == 1
