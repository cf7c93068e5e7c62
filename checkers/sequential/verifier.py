"""Verifies a witness by brute force on the quoted operations alone.

This second, simple implementation must agree that the quoted operations are in the history, that no order or view explains them, and that
no omitted operation could. It shares nothing with the checker but the parsing in operations.py.

A legal order stays legal without reads and failed cas. It also stays legal without writes and cas whose value no quoted operation observes,
provided that no failed cas on their key is quoted, and that the key has no appends or is not observed at all. A cas may be quoted as a
write of its new value, which is a weaker condition.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, READ, WRITE, Operation, freeze, operations_by_key
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import TooManyOrders
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

MAX_STATES = 500_000  # pairs of (remaining ops, values of the keys) that may be visited


class _Quoted(NamedTuple):
    op: Operation
    key: Any
    process: Any


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted operations are in the history, have no order, and no omitted operation matters.

    Raises TooManyOrders if there are too many orders to try.
    """
    witness = anomaly.witness
    keys = operations_by_key(history, witness["keyed"], witness["failed_cas"], witness["register"])
    quoted_keys = {freeze(quote["key"]) for quote in witness["operations"]}  # ops on other keys cannot matter
    process = _index_processes(history)
    recorded = {op.index: _Quoted(op, key, process[op.index]) for key in quoted_keys for op in keys.get(key, ())}
    quoted = [_match_quote(recorded, quote) for quote in witness["operations"]]
    ops = [entry for entry in quoted if entry is not None]
    if not ops or len(ops) < len(quoted) or len({entry.op.index for entry in ops}) < len(ops) or not _are_omissions_safe(recorded, ops):
        return False
    initial, model = freeze(witness["initial"]), anomaly.kind
    if model == "sequential":
        return not _has_legal_order(ops, _program_order(ops), initial, set(range(len(ops))))
    if model == "convergent":
        return not _has_convergent_order(ops, initial)
    return any(not _has_view(ops, viewer, model == "causal", initial) for viewer in dict.fromkeys(entry.process for entry in ops))


@cached_parser
def _index_processes(history: History) -> dict[int, Any]:
    return {op.index: op.process for op in history.ops}


def _match_quote(recorded: Mapping[int, _Quoted], quote: Mapping[str, Any]) -> _Quoted | None:
    """Return the operation as quoted, or None if the history has neither it nor a stronger form of it.

    `recorded` maps indices to operations. `quote` has the keys index, process, key, f, a and b.
    """
    entry = recorded.get(quote["index"])
    if entry is None or entry.process != quote["process"] or freeze(quote["key"]) != entry.key:
        return None
    same = (quote["f"], freeze(quote["a"]), freeze(quote["b"])) == (entry.op.f, entry.op.a, entry.op.b)
    as_write = quote["f"] == WRITE and entry.op.f == CAS and freeze(quote["a"]) == entry.op.b
    if not (same or as_write):
        return None
    return entry._replace(op=entry.op._replace(f=quote["f"], a=freeze(quote["a"]), b=freeze(quote["b"])))


def _are_omissions_safe(recorded: Mapping[int, _Quoted], quoted: Sequence[_Quoted]) -> bool:
    quoted_indices = {entry.op.index for entry in quoted}
    needed = {(entry.key, entry.op.a) for entry in quoted if entry.op.f in (READ, CAS)}
    observed_keys = {entry.key for entry in quoted if entry.op.f in (READ, CAS, FAILED_CAS)}
    failed_cas_keys = {entry.key for entry in quoted if entry.op.f == FAILED_CAS}
    appended_keys = {entry.key for entry in recorded.values() if entry.op.f == APPEND}
    for index, entry in recorded.items():
        if index in quoted_indices or entry.op.f in (READ, FAILED_CAS):
            continue
        if (
            entry.key in failed_cas_keys
            or (entry.key in appended_keys and entry.key in observed_keys)
            or (entry.key, entry.op.written) in needed
        ):
            return False
    return True


def _program_order(ops: Sequence[_Quoted]) -> set[tuple[int, int]]:
    return {
        (i, j) for i, a in enumerate(ops) for j, b in enumerate(ops) if a.process == b.process and not a.op.crashed and a.op.ret < b.op.call
    }


def _has_legal_order(ops: Sequence[_Quoted], order: set[tuple[int, int]], initial: Any, answering: set[int]) -> bool:
    """Return whether some total order extends `order` and explains the results of the ops in `answering`. Crashed ops may be left out."""
    dead_ends: set[tuple[frozenset[int], tuple[tuple[str, Any], ...]]] = set()

    def can_complete(remaining: frozenset[int], values: dict[Any, Any]) -> bool:
        if all(ops[i].op.crashed for i in remaining):
            return True
        state = (remaining, tuple((repr(key), values[key]) for key in sorted(values, key=repr)))
        if state in dead_ends:
            return False
        for i in remaining:
            if any((j, i) in order for j in remaining):
                continue
            legal, after = _step(values.get(ops[i].key, initial), ops[i].op, i in answering)
            if legal and can_complete(remaining - {i}, {**values, ops[i].key: after}):
                return True
        dead_ends.add(state)
        if len(dead_ends) > MAX_STATES:
            raise TooManyOrders(f"{len(ops)} operations have too many orders to try them all")
        return False

    return can_complete(frozenset(range(len(ops))), {})


def _step(state: Any, op: Operation, check_result: bool) -> tuple[bool, Any]:
    if op.f == READ:
        return not check_result or state == op.a, state
    if op.f == WRITE:
        return True, op.a
    if op.f == CAS:
        return not check_result or state == op.a, op.b
    if op.f == FAILED_CAS:
        return not check_result or state != op.a, state
    return True, state + op.a


def _compute_causality(ops: Sequence[_Quoted], order: set[tuple[int, int]]) -> set[tuple[int, int]] | None:
    """Return the transitive closure of program order and reads-from, or None if a read has several possible writers."""
    closure = set(order)
    for i, entry in enumerate(ops):
        if entry.op.f == READ or (entry.op.f == CAS and not entry.op.crashed):
            writers = [
                j
                for j, other in enumerate(ops)
                if j != i and other.key == entry.key and other.op.f in (WRITE, CAS) and other.op.written == entry.op.a
            ]
            if len(writers) > 1:
                return None
            closure |= {(j, i) for j in writers}
    # Add the pairs that follow by transitivity until there are none.
    while more := {(i, k) for i, j in closure for j2, k in closure if j == j2} - closure:
        closure |= more
    return closure


def _has_view(ops: Sequence[_Quoted], viewer: Any, causal: bool, initial: Any) -> bool:
    """Return whether a process has a legal order of all writes and its own reads. If causality is ambiguous, assume that it has."""
    order = _program_order(ops)
    happens_before = _compute_causality(ops, order) if causal else order
    if happens_before is None or any((i, i) in happens_before for i in range(len(ops))):
        return happens_before is None
    # A view has all writes and the viewer's own ops. Only the viewer's results must be explained.
    visible = [i for i, entry in enumerate(ops) if entry.op.f in (WRITE, CAS) or entry.process == viewer]
    answering = {n for n, i in enumerate(visible) if ops[i].process == viewer and not ops[i].op.crashed}
    seen = {(ops[i].key, ops[i].op.a) for i in range(len(ops)) if ops[i].op.f in (READ, CAS)}
    # A return position of -1 makes an op count as completed, so that the order must include it.
    view_ops = []
    for i in visible:  # a crashed write whose value was seen did take effect
        op = ops[i].op
        view_ops.append(ops[i]._replace(op=op._replace(ret=-1)) if op.crashed and (ops[i].key, op.written) in seen else ops[i])
    return _has_legal_order(
        view_ops, {(visible.index(i), visible.index(j)) for i, j in happens_before if i in visible and j in visible}, initial, answering
    )


def _has_convergent_order(ops: Sequence[_Quoted], initial: Any) -> bool:
    """Return whether some order of the writes gives each read the last of those that causally precede it."""
    happens_before = _compute_causality(ops, _program_order(ops))
    if happens_before is None:
        return True
    if any((i, i) in happens_before for i in range(len(ops))):
        return False
    reads = [i for i, entry in enumerate(ops) if entry.op.f == READ or (entry.op.f == CAS and not entry.op.crashed)]

    def explains(placed: list[int]) -> bool:
        for read in reads:
            before = [i for i in placed if (i, read) in happens_before and ops[i].key == ops[read].key]
            if (ops[before[-1]].op.written if before else initial) != ops[read].op.a:
                return False
        return True

    def place(remaining: list[int], placed: list[int]) -> bool:
        if not remaining:
            return explains(placed)
        return any(
            place([j for j in remaining if j != i], [*placed, i]) for i in remaining if not any((j, i) in happens_before for j in remaining)
        )

    return place([i for i, entry in enumerate(ops) if entry.op.f in (WRITE, CAS)], [])
