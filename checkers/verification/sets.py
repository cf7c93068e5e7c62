"""Excerpts of a set history: a witness's reads, all adds and removes of its elements, and the set's last reads.

The reads of a set may total hundreds of millions of elements, of which a witness names one or two. The rules for one element do not depend
on other elements, so reads can be reduced to the elements that the witnesses name.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from functools import cached_property
from itertools import islice
from typing import Any

import msgspec

from splitbrain.checkers.set_full.operations import encode_element
from splitbrain.checkers.verification.excerpts import Excerpts, is_decoded
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import MAX_INTEGER
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import strip_key


class SetExcerpts:
    """Builds the excerpts for the witnesses of one verdict."""

    def __init__(self, excerpts: Excerpts, anomalies: Sequence[Anomaly]) -> None:
        self.excerpts, self.history, self.anomalies = excerpts, excerpts.history, anomalies
        self.keyed = any(anomaly.key is not None for anomaly in anomalies)
        self._reduced: dict[int, Op] = {}

    def of_elements(self, anomaly: Anomaly, reads: int) -> History:
        """Return the excerpt for one witness, including the set's last `reads` reads."""
        changes = [position for element in _elements(anomaly) for position in self._changes.get(encode_element(element), ())]
        last_reads = (op.index for op in self._reads_backwards() if not self.keyed or _key(op.value) == anomaly.key)
        ops = self.excerpts.of_calls([*anomaly.ops, *changes, *islice(last_reads, reads)]).ops
        return History([self._reduce(op) for op in ops], self.history.header)

    @cached_property
    def _wanted(self) -> set[Hashable]:
        return {encode_element(element) for anomaly in self.anomalies for element in _elements(anomaly)}

    @cached_property
    def _changes(self) -> dict[Hashable, list[int]]:
        """Element -> the positions of the invocations that add or remove it, in any set."""
        wanted, lines = self._wanted, self.history.table
        are_integers = all(type(element) is int and abs(element) <= MAX_INTEGER for element in wanted)
        if lines is not None and not is_decoded(self.history) and are_integers and not self.keyed:
            return {element: ((lines.value == element) & (lines.kind == 0)).nonzero()[0].tolist() for element in wanted}
        positions: dict[Hashable, list[int]] = {}
        for op in self.history.ops:
            if op.type == INVOKE and op.f != "read":
                value = op.value
                element = value if type(value) is int else encode_element(strip_key(value, True) if self.keyed else value)
                if element in wanted and op.is_client:
                    positions.setdefault(element, []).append(op.index)
        return positions

    def _reads_backwards(self) -> Iterator[Op]:
        history = self.history
        if is_decoded(history) or history.table is None:
            return (op for op in reversed(history.ops) if op.f == "read" and op.type == OK and op.is_client)
        return (self.excerpts.call(int(position))[-1] for position in self._read_positions[::-1])

    @cached_property
    def _read_positions(self) -> Any:
        return (self.history.outline.of_clients(OK) & self.history.outline.named("read")).nonzero()[0]

    def _reduce(self, op: Op) -> Op:
        """Return a read with only the wanted elements, if the set has no keys and holds integers or strings; else the op itself."""
        if (
            self.keyed
            or op.f != "read"
            or not isinstance(op.value, list)
            or any(isinstance(wanted_element, bytes) for wanted_element in self._wanted)
        ):
            return op
        if op.index not in self._reduced:
            try:
                self._reduced[op.index] = msgspec.structs.replace(op, value=list(filter(self._wanted.__contains__, op.value)))
            except TypeError:  # the read also contains lists or maps
                self._reduced[op.index] = op
        return self._reduced[op.index]


def keep_last_reads(history: History, keyed: bool) -> History:
    """Return the history as the mode `set` sees it: for each set and node, only the successful read that began last is kept."""
    last = {}
    for invoke, done in history.calls():
        if invoke.f == "read" and done is not None and done.type == OK:
            last[encode_element(_key(invoke.value)) if keyed else None, done.node or invoke.node] = (invoke.index, done.index)
    kept_indices = {index for call in last.values() for index in call}
    return History([op for op in history.ops if op.f != "read" or op.index in kept_indices], history.header)


def _elements(anomaly: Anomaly) -> list[Any]:
    return anomaly.witness["elements"] if "elements" in anomaly.witness else [anomaly.witness["element"]]


def _key(value: Any) -> Any:
    return value.get("key") if isinstance(value, dict) else value[0] if isinstance(value, list) and value else None
