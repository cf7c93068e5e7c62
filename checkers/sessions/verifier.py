"""Verifies a witness: checks each quoted edge against the operations that it names, and that the edges form a cycle.

This second, simple implementation works from the definitions alone, and shares no code with versions.py or cycles.py.

A quoted edge has the keys rule, older, newer and ops (indices of invocations). A version is {"value": v} or {"revision": n}.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.checkers.linearizable.operations import CAS, READ, WRITE, Operation, freeze, operations_by_key, thaw
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

DEMANDED_RULES = {
    "monotonic-reads": {"reads"},
    "monotonic-writes": {"reads", "session"},
    "read-your-writes": {"own-write"},
    "writes-follow-reads": {"reads", "follows"},
}
CERTAIN_RULES = {"first", "session", "real-time", "revision"}


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted edges hold, are demanded by the guarantee or certain, and form a cycle."""
    witness = anomaly.witness
    process, revision = _read_calls(history)
    keys = operations_by_key(history, witness["keyed"], "nothing", witness["register"])
    ops = {op.index: op for op in keys.get(freeze(anomaly.key), [])}
    cycle = witness["circle"]
    if not cycle or not any(edge["rule"] in DEMANDED_RULES[anomaly.type] for edge in cycle):
        return False
    if any(edge["rule"] not in DEMANDED_RULES[anomaly.type] | CERTAIN_RULES for edge in cycle):
        return False
    if any(freeze(edge_in["newer"]) != freeze(edge_out["older"]) for edge_in, edge_out in zip(cycle, cycle[1:] + cycle[:1], strict=True)):
        return False
    # Each process may have its own order of versions, so a cycle may use the reads of only one, unless all must agree.
    readers = {process.get(edge["ops"][-1]) for edge in cycle if edge["rule"] in ("reads", "own-write")}
    if len(readers) > 1 and not witness["one_order"]:
        return False
    verifier = _EdgeVerifier(ops, process, revision, freeze(witness["initial"]))
    return all(verifier.holds(edge) for edge in cycle)


@cached_parser
def _read_calls(history: History) -> tuple[dict[int, Any], dict[int, int]]:
    """Return two maps from the index of an invocation: to its process, and to the revision in its completion, if any."""
    process, revision = {}, {}
    for invoke, done in history.calls():
        process[invoke.index] = invoke.process
        if done is not None and isinstance(done.ext, dict) and "revision" in done.ext:
            revision[invoke.index] = done.ext["revision"]
    return process, revision


class _EdgeVerifier:
    """Verifies quoted edges against the operations on one key."""

    def __init__(self, ops: Mapping[int, Operation], process: Mapping[int, Any], revision: Mapping[int, int], initial: Any) -> None:
        self.ops, self.process, self.revision, self.initial = ops, process, revision, initial

    def holds(self, edge: Mapping[str, Any]) -> bool:
        """Return whether an edge's operations show that its first version is no newer than its second."""
        if not all(index in self.ops for index in edge["ops"]):
            return False
        first, last = self.ops[edge["ops"][0]], self.ops[edge["ops"][-1]]
        older, newer, rule = edge["older"], edge["newer"], edge["rule"]
        if rule == "first":
            return older == {"value": thaw(self.initial)} and (self._wrote(last, newer) or self._has_revision(last, newer))
        if rule == "revision":
            return bool(older["revision"] < newer["revision"])
        if rule == "follows" and first is last:
            return first.f == CAS and not first.crashed and self._read(first, older) and self._wrote(last, newer)
        # The remaining rules relate two ops, of which the first returned before the second began. Except for real time, one
        # process did both.
        if rule != "real-time" and self.process[first.index] != self.process[last.index]:
            return False
        if first.crashed or first.ret >= last.call:
            return False
        before = self._wrote(first, older) if rule in ("session", "own-write", "real-time") else self._read(first, older)
        after = self._read(last, newer) if rule in ("reads", "own-write") else self._wrote(last, newer)
        return before and after

    def _writers(self, value: Any) -> list[Operation]:
        return [op for op in self.ops.values() if op.f in (WRITE, CAS) and op.written == value]

    def _has_revision(self, op: Operation, version: Mapping[str, Any]) -> bool:
        return "revision" in version and self.revision.get(op.index) == version["revision"]

    def _wrote(self, op: Operation, version: Mapping[str, Any]) -> bool:
        """Return whether the operation certainly took effect and made this version."""
        if op.f not in (WRITE, CAS):
            return False
        if "revision" in version:
            return self._has_revision(op, version)
        value = freeze(version["value"])
        seen = any(other.f in (READ, CAS) and other.a == value and not other.crashed for other in self.ops.values())
        return op.written == value and (not op.crashed or (seen and len(self._writers(value)) == 1))

    def _read(self, op: Operation, version: Mapping[str, Any]) -> bool:
        """Return whether the operation saw this version, which only one write can have made."""
        if op.crashed or op.f not in (READ, CAS):
            return False
        if "revision" in version:
            sources = [other for other in self._writers(op.a) if other is not op]
            by_write = op.f == CAS and len(sources) == 1 and self._has_revision(sources[0], version)
            return by_write or (op.f == READ and self._has_revision(op, version))
        value = freeze(version["value"])
        writers = [other for other in self._writers(value) if other is not op]
        return op.a == value and len(writers) == (0 if value == self.initial else 1)
