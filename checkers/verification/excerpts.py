"""Build an *excerpt*, a small history made of some calls of a large one, without decoding the other calls.

A call is an invocation with its completion. A history that was read as arrays has no Python objects, and creating them all takes ten times
as long as checking it. In the large history, an op's index must equal its position. Ops keep their indices in an excerpt, so witnesses can
refer to them unchanged.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property, reduce
from operator import or_
from typing import Any

from splitbrain.harness.core.op import INFO, INVOKE, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import NULL
from splitbrain.harness.history.arrays.columns import TYPES
from splitbrain.harness.history.arrays.session_columns import get_session_columns
from splitbrain.harness.history.arrays.shapes import KEYED, KEYED_OTHER, KEYED_PAIR
from splitbrain.harness.history.history import History

MAX_WHOLE_KEY_LINES, MAX_KEYS_LINES = 500, 100_000
SEARCH_WINDOW = 64  # how many ops are searched first for the other half of a call


def is_decoded(history: History) -> bool:
    """Return whether all ops of the history already exist as Python objects."""
    return history.is_decoded


class Excerpts:
    """Builds excerpts of one history."""

    def __init__(self, history: History) -> None:
        self.history = history
        self._calls: dict[int, list[Op]] = {}

    def of_calls(self, positions: Iterable[int]) -> History:
        """Return a history of the complete calls that have an op at one of these positions."""
        ops = {op.index: op for position in positions for op in self.call(position)}
        return History([ops[index] for index in sorted(ops)], self.history.header)

    def call(self, position: int) -> list[Op]:
        """Return the invocation and, if there is one, the completion of the call that has an op at this position."""
        if position not in self._calls:
            op = self.history.ops[position]
            other = self._find_other(op) if op.is_client else None
            call_ops = [op] if other is None else sorted((op, self.history.ops[other]), key=lambda call_op: call_op.index)
            self._calls.update((call_op.index, call_ops) for call_op in call_ops)
        return self._calls[position]

    def of_keys(self, anomaly: Anomaly) -> History | None:
        """Return all calls on the keys of the quoted ops; None unless the table's values all have a key, and those calls are few."""
        table = self.history.table
        if table is None or self.history.is_decoded or not table.shapes <= {KEYED, KEYED_PAIR, KEYED_OTHER} or not anomaly.ops:
            return None
        positions = reduce(or_, (table.key == key for key in set(table.key[anomaly.ops].tolist()))).nonzero()[0]
        return History(table.excerpt(positions), self.history.header) if len(positions) <= MAX_KEYS_LINES else None

    def of_values(self, anomaly: Anomaly) -> History:
        """Return the excerpt for a witness about one object, in a history that was read as columns.

        It contains the quoted calls, all calls on their key with one of their values, and the earlier calls with unknown outcome and no
        value, since those may have removed any value.
        """
        import numpy as np

        columns, partner = self.history.columns, self._partner
        assert columns is not None
        quoted = columns.rows(anomaly.ops)
        on_key = columns.key == columns.key[quoted[0]]
        chosen = [quoted]
        for value in set(columns.value[quoted[~columns.null[quoted]]].tolist()):
            rows = np.flatnonzero(columns.value == value)
            chosen.append(rows[on_key[rows] & ~columns.null[rows]])
        unknown = self._unknown
        chosen.append(unknown[on_key[unknown] & (unknown < quoted.max())])
        rows = np.concatenate(chosen)
        # Add the other half of each call. A pending invocation has a negative partner, which is filtered out below.
        rows = np.concatenate((rows, partner[rows]))
        return History(columns.ops(np.array(sorted(set(rows[rows >= 0].tolist())), np.int64)), self.history.header)

    def of_register(self, anomaly: Anomaly, *, is_whole: bool = False) -> History:
        """Return the excerpt for a witness about a register, in a history with a table: all calls on its key.

        Unless it `is_whole`, that of a conflict of zones on a long key has only the calls with a quoted value, since values are unique.
        """
        from splitbrain.harness.history.arrays.shapes import UNKEYED
        from splitbrain.harness.history.arrays.tokens import detect_form, view_as_registers

        assert self.history.table is not None
        table = view_as_registers(self.history.table, keyed := anomaly.witness.get("keyed", "auto"))
        is_keyed = detect_form(table, keyed) != UNKEYED
        chosen = (table.process >= 0) & (table.key == table.key[anomaly.ops[0]] if is_keyed else True)
        if not is_whole and anomaly.witness.get("rule", "search") != "search" and chosen.sum() > MAX_WHOLE_KEY_LINES:
            positions = chosen.nonzero()[0]
            quoted = {table.encode(op[field]) for op in anomaly.witness["operations"] for field in "ab"}
            # Without keys, a cas has its old value in the column of keys. Other ops have 0 as their second value, which only adds some.
            columns = (table.value[positions], (table.second if is_keyed else table.key)[positions])
            chosen[positions] = reduce(or_, (column == code for column in columns for code in quoted), False)
            chosen &= (table.value != NULL) | ~table.named("read", "get")  # every read is invoked with null
            chosen[anomaly.ops] = True
        return History(table.excerpt(chosen.nonzero()[0]), self.history.header)

    @cached_property
    def _partner(self) -> Any:
        assert self.history.columns is not None
        return self.history.columns.pair()

    @cached_property
    def _unknown(self) -> Any:
        """The rows of crashed or pending invocations that have no value. Reads are left out, since they change nothing."""
        import numpy as np

        columns = self.history.columns
        assert columns is not None
        rows = np.concatenate((self._partner[columns.kind == TYPES.index(INFO)], np.flatnonzero(self._partner < 0)))
        is_mutating = np.array([f != "read" for f in columns.fs])
        return rows[columns.null[rows] & is_mutating[columns.f[rows]]]

    def _find_other(self, op: Op) -> int | None:
        """Return the position of the other half of a call: the process's next op for an invocation, else its previous op."""
        history, step = self.history, 1 if op.type == INVOKE else -1
        if get_session_columns(history) is not None:
            return op.index + step
        arrays = history.txns or history.table
        if arrays is None:
            ops, end = history.ops, len(history) if step > 0 else -1
            return next((position for position in range(op.index + step, end, step) if ops[position].process == op.process), None)
        others = arrays.process[op.index + 1 :] if step > 0 else arrays.process[: op.index][::-1]
        # The other half is usually close, so try short windows before comparing the whole array.
        for window in (others[:SEARCH_WINDOW], others[: SEARCH_WINDOW**2], others):
            if len(matches := (window == op.process).nonzero()[0]):
                # `others` starts one step away from the op.
                return op.index + step * (int(matches[0]) + 1)
        return None
