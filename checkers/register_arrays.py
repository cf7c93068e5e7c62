"""The reads and writes of a history of registers as arrays, taken from its table if it has one and else from its ops."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Any, NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import Ints, Mask
from splitbrain.checkers.conventions import apply_nil_option
from splitbrain.checkers.linearizable.operations import APPEND, CAS, INFINITY, READ, Operation, operations_by_key
from splitbrain.harness.history.arrays.shapes import KEYED, KEYED_PAIR
from splitbrain.harness.history.history import History


class RegisterArrays(NamedTuple):
    """Parallel arrays with one entry for each successful read, and each write or cas that did not fail, in order of invocation.

    call, ret        the positions of the invocation and the completion; `ret` is INFINITY if the outcome is unknown
    key              the number of the key; keys are numbered in order of their first entry
    version          a number for the pair of the key and the value that was read or written
    is_initial       whether that value is the initial one
    is_simple        whether there is no cas and no append, which these arrays describe only in part
    get_key          returns the frozen key with a number
    list_operations  returns the operations that are invoked at some positions, which must ascend
    """

    call: Ints
    ret: Ints
    is_read: Mask
    key: Ints
    version: Ints
    is_initial: Mask
    is_simple: bool
    get_key: Callable[[int], Hashable]
    list_operations: Callable[[Sequence[int]], list[Operation]]

    def get_operation(self, position: int) -> Operation:
        """Return the operation that is invoked at a position."""
        return self.list_operations([position])[0]


def read_register_arrays(history: History, keyed: str, model: str, initial: Hashable, nil: str = "value") -> RegisterArrays:
    """Return the arrays. The arguments are the register checker's options. Raises HistoryError as `operations_by_key` does."""
    arrays = None if history.table is None or model == "kv" else _read_table(history, model, initial, nil)
    return arrays or _convert_operations(operations_by_key(apply_nil_option(history, nil), keyed, "nothing", model), initial)


def _convert_operations(by_key: dict[Any, list[Operation]], initial: Hashable) -> RegisterArrays:
    rows = sorted((op.call, number, op) for number, ops in enumerate(by_key.values()) for op in ops if op.f != APPEND)
    by_call = {call: op for call, _, op in rows}
    versions: dict[tuple[int, Hashable], int] = {}
    return RegisterArrays(
        np.array([call for call, _, _ in rows], np.int64),
        np.array([op.ret for _, _, op in rows], np.int64),
        np.array([op.f == READ for _, _, op in rows], np.bool_),
        np.array([key for _, key, _ in rows], np.int64),
        np.array([versions.setdefault((key, op.written), len(versions)) for _, key, op in rows], np.int64),
        np.array([op.written == initial for _, _, op in rows], np.bool_),
        not any(op.f in (CAS, APPEND) for ops in by_key.values() for op in ops),
        list(by_key).__getitem__,
        lambda positions: [by_call[position] for position in positions],
    )


def _read_table(history: History, model: str, initial: Hashable, nil: str) -> RegisterArrays | None:
    from splitbrain.checkers.keyed_arrays import number_pairs, read_keyed_acts
    from splitbrain.harness.history.arrays.codes import NULL, number_codes

    keyed = read_keyed_acts(history, ("read", "write", "cas"), {KEYED, KEYED_PAIR})
    if keyed is None or isinstance(initial, tuple):
        return None
    acts, table = keyed.acts, keyed.acts.table
    if ((table.shape == KEYED_PAIR) != table.named("cas")).any():
        return None
    is_read, is_cas = acts.named("read"), acts.named("cas")
    is_unrecorded = is_read & (keyed.given == NULL) & (nil == "unknown")
    kept = np.flatnonzero((acts.ok & ~is_unrecorded) | (acts.crashed & ~is_read))
    call, is_read, is_cas = acts.call[kept], is_read[kept], is_cas[kept]
    ret = np.where(acts.ok, acts.done, INFINITY)[kept]
    del keyed, kept
    key, codes = number_codes(table.key[call])
    value = table.value[np.where(is_read, ret, call)]
    value[is_cas] = table.second[call[is_cas]]

    def list_operations(positions: Sequence[int]) -> list[Operation]:
        by_key = operations_by_key(History(table.excerpt(positions)), "auto", "nothing", model)
        return sorted((op for ops in by_key.values() for op in ops), key=lambda op: op.call)

    return RegisterArrays(
        call,
        ret,
        is_read,
        key,
        number_pairs(key, value),
        value == table.strings.encode(initial),
        not is_cas.any(),
        lambda number: table.strings.decode(codes[number]),
        list_operations,
    )
