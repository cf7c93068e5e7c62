"""Verify an rw-register witness against the history, edge by edge, using only the definitions.

This is a second, simple implementation that shares no search code with the checker: it reads the ops itself and looks everything up
naively. Witnesses of the complete searches (complete.py) are passed to their own verifiers.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.checkers.polygraph.verifier import verify_witness as of_orders
from splitbrain.checkers.transactions.txns import select_mops_op
from splitbrain.checkers.transactions.verifier import classify_cycle, is_same_value, is_simple_cycle
from splitbrain.checkers.weak_isolation.verifier import verify_witness as of_levels
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History


class _Txn(NamedTuple):
    """A transaction as the history has it. `ret` is None if the outcome is unknown, and each micro-op is [f, key, value]."""

    call: int
    ret: int | None
    outcome: str
    process: int | str
    mops: list[Any]

    def writes(self, key: Any) -> list[Any]:
        return [value for f, k, value in self.mops if f == "w" and is_same_value(k, key)]

    def reads(self, key: Any) -> list[Any]:
        """Return the values read from the key. A null in a transaction with unknown outcome is not a result."""
        values = [value for f, k, value in self.mops if f == "r" and is_same_value(k, key)]
        return [value for value in values if self.outcome == "ok" or (self.outcome == "info" and value is not None)]

    def first_access(self, key: Any) -> tuple[str, Any] | None:
        """Return (f, value) of the first micro-op on the key, or None."""
        return next(((f, value) for f, k, value in self.mops if is_same_value(k, key)), None)

    def has_read(self, key: Any, value: Any) -> bool:
        return any(is_same_value(value, other) for other in self.reads(key))

    def wrote_last(self, key: Any, value: Any) -> bool:
        """Return whether the value is this transaction's last write to the key."""
        return bool(self.writes(key)) and is_same_value(self.writes(key)[-1], value)

    def read_first(self, key: Any, value: Any) -> bool:
        return self.first_access(key) is not None and self.first_access(key)[0] == "r" and is_same_value(self.first_access(key)[1], value)  # type: ignore[index]


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops are in the history and demonstrate the anomaly. Each edge takes a pass over the history.

    An edge "by" an assumed source (wfr-keys, sequential-keys, linearizable-keys) is verified under that assumption.
    """
    if "micro_ops" in anomaly.witness:
        return of_levels(history, anomaly)
    if "edges" not in anomaly.witness:
        return of_orders(history, anomaly)
    if any("reader" in part for part in (anomaly.witness, *anomaly.witness["edges"])):  # found by the search for causal orders
        return of_levels(history, anomaly)
    all_txns = list(_read_txns(history))
    txns_by_call = {txn.call: txn for txn in all_txns}
    named = {quoted["name"]: txns_by_call.get(quoted["ops"][0]) for quoted in anomaly.witness["txns"]}
    quoted_txns = {name: txn for name, txn in named.items() if txn is not None}
    if len(quoted_txns) < len(named) or not all(_matches_quote(quoted_txns[quoted["name"]], quoted) for quoted in anomaly.witness["txns"]):
        return False
    if anomaly.type == "cyclic-versions":
        return _verify_cyclic_versions(anomaly.witness["key"], anomaly.witness["claims"], txns_by_call)
    edges = anomaly.witness["edges"]
    if not edges:
        return _verify_phenomenon(anomaly, list(quoted_txns.values()), all_txns)
    if not is_simple_cycle(edges) or not all(_verify_edge(edge, quoted_txns, txns_by_call, all_txns) for edge in edges):
        return False
    kinds = [edge["kind"] for edge in edges]
    if anomaly.type == "fractured-read":
        has_null_read = sorted(kinds) == ["rw", "wr"] and all(edge.get("by") in (None, "initial") for edge in edges)
        return has_null_read or ("demand" in kinds and set(kinds) <= {"wr", "ww", "demand"})
    return "demand" not in kinds and classify_cycle(edges) == anomaly.type


def _matches_quote(txn: _Txn, quoted: dict[str, Any]) -> bool:
    return is_same_value([list(mop) for mop in txn.mops], quoted["value"]) and txn.outcome == quoted["outcome"]


def _read_txns(history: History) -> Iterator[_Txn]:
    for call in history.calls():
        (invoke, done), outcome = call, call.outcome
        op, has_results = select_mops_op(call)
        mops = [list(mop) for mop in op.value]
        for mop in mops:
            if mop[0] == "r" and not has_results:
                mop[2] = None
        yield _Txn(invoke.index, None if done is None or outcome == "info" else done.index, outcome, invoke.process, mops)


def _is_committed(txn: _Txn, all_txns: list[_Txn]) -> bool:
    """Return whether the transaction was acknowledged, or has an unknown outcome and a committed transaction read its value."""
    if txn.outcome != "info":
        return txn.outcome == "ok"
    committed = [other for other in all_txns if other.outcome == "ok"]
    while txn not in committed:
        newly_committed = [
            other
            for other in all_txns
            if other.outcome == "info"
            and other not in committed
            and any(f == "w" and reader.has_read(key, value) for f, key, value in other.mops for reader in committed if reader is not other)
        ]
        if not newly_committed:
            return False
        committed += newly_committed
    return True


def _verify_edge(edge: dict[str, Any], quoted_txns: dict[str, _Txn], txns_by_call: dict[int, _Txn], all_txns: list[_Txn]) -> bool:
    first, second = quoted_txns[edge["from"]], quoted_txns[edge["to"]]
    key, value = edge["key"], edge["value"]
    if not (_is_committed(first, all_txns) and _is_committed(second, all_txns)):
        return False
    if edge["kind"] in ("process", "realtime"):
        return _is_ordered(edge["kind"], first, second)
    if edge["kind"] == "wr":
        return any(is_same_value(value, written) for written in first.writes(key)) and second.has_read(key, value)
    # A reader saw the source, yet read the target's value from a key that the source wrote too (fractured.py).
    if edge["kind"] == "demand":
        reader = quoted_txns[edge["through"]]
        seen_key, seen_value = edge["seen"], edge["shown"]
        saw = any(is_same_value(seen_value, written) for written in first.writes(seen_key)) and reader.has_read(seen_key, seen_value)
        read_other = any(is_same_value(value, written) for written in second.writes(key)) and reader.has_read(key, value)
        return saw and read_other and bool(first.writes(key)) and first is not second and _is_committed(reader, all_txns)
    # For ww and rw, the target wrote the later version, and the order of the two versions must be justified.
    if not second.wrote_last(key, value) or not _verify_claim(
        edge.get("by", ""), key, edge.get("before"), value, edge.get("shown"), txns_by_call, all_txns
    ):
        return False
    if edge["kind"] == "rw":
        return first.has_read(key, edge.get("before"))
    return edge["kind"] == "ww" and edge["by"] not in ("initial", "read-before-write") and first.wrote_last(key, edge.get("before"))


def _is_ordered(kind: str, first: _Txn, second: _Txn) -> bool:
    same_process = first.process == second.process
    return same_process == (kind == "process") and first.outcome == "ok" and first.ret is not None and first.ret < second.call


def _verify_claim(
    source: str, key: Any, before: Any, after: Any, claim_ops: list[int] | None, txns_by_call: dict[int, _Txn], all_txns: list[_Txn]
) -> bool:
    """Return whether the named source (version_order.py) shows that version `before` precedes `after`.

    `claim_ops` are the invocations of the two transactions that are said to show it.
    """
    if source == "initial":
        return before is None and after is not None
    if claim_ops is None or claim_ops[0] not in txns_by_call or claim_ops[1] not in txns_by_call:
        return False
    first, second = txns_by_call[claim_ops[0]], txns_by_call[claim_ops[1]]
    if not (_is_committed(first, all_txns) and _is_committed(second, all_txns)) or is_same_value(before, after):
        return False
    if source in ("read-before-write", "wfr-keys"):
        return first is second and first.read_first(key, before) and first.wrote_last(key, after)
    if source in ("process", "realtime"):
        return _is_ordered(source, first, second) and first.wrote_last(key, before) and second.wrote_last(key, after)
    if source in ("sequential-keys", "linearizable-keys") and first is second:
        return first.read_first(key, before) and first.wrote_last(key, after)
    if source == "sequential-keys" and not _is_ordered("process", first, second):
        return False
    if source == "linearizable-keys" and (first.outcome != "ok" or first.ret is None or first.ret >= second.call):
        return False
    # The last version that the first transaction touched precedes the first version that the second one touched.
    first_ends_with_before = first.wrote_last(key, before) if first.writes(key) else first.read_first(key, before)
    entry = second.first_access(key)
    second_begins_with_after = (
        second.read_first(key, after) if entry is not None and entry[0] == "r" and second.reads(key) else second.wrote_last(key, after)
    )
    return source in ("sequential-keys", "linearizable-keys") and first_ends_with_before and second_begins_with_after


def _verify_cyclic_versions(key: Any, claims: list[dict[str, Any]], txns_by_call: dict[int, _Txn]) -> bool:
    """Return whether each claim holds, and the claims form a cycle or place something before null.

    A claim is a dict with the versions "before" and "after", the source "by", and in "shown" the invocations of two transactions.
    """
    all_txns = list(txns_by_call.values())
    if not all(_verify_claim(c["by"], key, c["before"], c["after"], c["shown"], txns_by_call, all_txns) for c in claims):
        return False
    if len(claims) == 1:
        return claims[0]["after"] is None
    return all(
        is_same_value(claim["after"], next_claim["before"]) for claim, next_claim in zip(claims, [*claims[1:], claims[0]], strict=True)
    )


def _verify_phenomenon(anomaly: Anomaly, quoted_txns: list[_Txn], all_txns: list[_Txn]) -> bool:
    key, value = anomaly.witness["key"], anomaly.witness["value"]
    first, last = quoted_txns[0], quoted_txns[-1]
    if not _is_committed(last, all_txns):
        return False
    read = last.has_read(key, value)
    wrote_value = any(is_same_value(value, written) for written in first.writes(key))
    if anomaly.type == "internal":
        return _contradicts_itself(first, key)
    if anomaly.type == "future-read":
        read_positions = [i for i, (f, k, v) in enumerate(first.mops) if f == "r" and is_same_value(k, key) and is_same_value(v, value)]
        return (
            read
            and bool(read_positions)
            and any(f == "w" and is_same_value(k, key) and is_same_value(v, value) for f, k, v in first.mops[read_positions[0] :])
        )
    if anomaly.type == "garbage-read":
        return read and value is not None and not any(is_same_value(value, written) for txn in all_txns for written in txn.writes(key))
    if anomaly.type == "G1a":
        return read and wrote_value and first.outcome == "fail"
    if anomaly.type == "G1b":
        return read and wrote_value and first is not last and first.outcome != "fail" and not first.wrote_last(key, value)
    if anomaly.type == "dirty-update":
        return read and wrote_value and first.outcome == "fail" and last.read_first(key, value) and bool(last.writes(key))
    assert anomaly.type == "lost-update", anomaly.type
    return len(quoted_txns) > 1 and all(
        _is_committed(t, all_txns) and t.read_first(key, value) and bool(t.writes(key)) for t in quoted_txns
    )


def _contradicts_itself(txn: _Txn, key: Any) -> bool:
    """Return whether some read of the key differs from the transaction's previous micro-op on it."""
    accesses = [(f, v) for f, k, v in txn.mops if is_same_value(k, key) and (f == "w" or v is not None or txn.outcome == "ok")]
    return any(f == "r" and not is_same_value(value, before) for (_, before), (f, value) in pairwise(accesses))
