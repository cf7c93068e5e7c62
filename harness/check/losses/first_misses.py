"""Finds the first wrong observation of a missing write. A witness may also cite later reads, which must not extend its window."""

from __future__ import annotations

from functools import cached_property
from typing import Any

from splitbrain.harness.check.final_reads.final_state import ON_SOME_NODES
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key


class FirstMisses:
    """Looks up the reads of one history. `is_strict` says that a stale read is a wrong observation."""

    def __init__(self, history: History, is_strict: bool) -> None:
        self._history, self._is_strict = history, is_strict

    def find(self, anomaly: Anomaly) -> Op | None:
        """Return the completion of the read that first missed an anomaly's only write, or None if it is of another kind."""
        if anomaly.kind != ON_SOME_NODES and "stale-read" not in (anomaly.type, anomaly.kind):
            return None
        ops = [self._history.ops[index] for index in sorted(anomaly.ops)]
        writes = [op for op in ops if op.type != INVOKE and op.f != "read"]
        if len(writes) != 1 or writes[0].f not in ("add", "write"):
            return None
        misses = [op for op in ops if (op.type, op.f) == (OK, "read") and not _shows(op, writes[0])]
        if not misses:
            return None
        return self._trace_back(misses[-1], writes[0]) if anomaly.kind == ON_SOME_NODES and self._is_strict else misses[-1]

    def _trace_back(self, miss: Op, write: Op) -> Op:
        """Return the read since which the node of a miss has lacked the write."""
        for sent, read in reversed(self._reads.get(_name_replica(miss), [])):
            if sent < write.index or _shows(read, write):
                break
            miss = read
        return miss

    @cached_property
    def _reads(self) -> dict[tuple[str | None, str], list[tuple[int, Op]]]:
        reads: dict[tuple[str | None, str], list[tuple[int, Op]]] = {}
        for call, done in self._history.calls():
            if done is not None and (done.type, done.f) == (OK, "read"):
                reads.setdefault(_name_replica(done), []).append((call.index, done))
        return reads


def _name_replica(read: Op) -> tuple[str | None, str]:
    return read.node, repr(read.value["key"]) if has_named_key(read.value) else ""


def _get_value(op: Op) -> Any:
    return op.value.get("value") if has_named_key(op.value) else op.value


def _shows(read: Op, write: Op) -> bool:
    found, written = _get_value(read), _get_value(write)
    return written in found if write.f == "add" and isinstance(found, list) else bool(found == written)
