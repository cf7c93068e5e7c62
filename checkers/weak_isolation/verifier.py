"""Verify a weak-isolation witness against the history, edge by edge, using only the axioms.

This second, simple implementation uses no other code of the package, and reads the ops itself.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import msgspec

from splitbrain.checkers.transactions.txns import select_mops_op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

_START = "the initial state"
_LEVEL_BY_TYPE = {"G1c": 0, "non-monotonic-read": 1, "fractured-read": 2, "causality-violation": 3}


class _Txn(NamedTuple):
    number: int
    process: int | str
    outcome: str
    mops: list[Any]


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops are in the history and demonstrate the anomaly. Each edge takes a pass over the history."""
    if "micro_ops" in anomaly.witness:
        from splitbrain.checkers.weak_isolation.micro_ops import verify_micro_ops

        return verify_micro_ops(history, anomaly)
    txns = _read_txns(history)
    named = {quoted["name"]: txns.get(quoted["ops"][0]) for quoted in anomaly.witness["txns"]}
    quoted_txns = {name: txn for name, txn in named.items() if txn is not None}
    if len(quoted_txns) < len(named) or any(
        not _matches_quote(quoted_txns[quoted["name"]], quoted["value"]) for quoted in anomaly.witness["txns"]
    ):
        return False
    edges = anomaly.witness["edges"]
    if not edges:
        return _verify_phenomenon(anomaly, quoted_txns, list(txns.values()))
    base, needs_session = anomaly.type.removesuffix("-process"), anomaly.type.endswith("-process")
    verifier = _EdgeVerifier(list(txns.values()), quoted_txns, _LEVEL_BY_TYPE[base], bool(history.header.get("first_txn")))
    joined = all(edge["to"] == after["from"] for edge, after in pairwise([*edges, edges[0]]))
    visited = [edge["from"] for edge in edges]
    return joined and len(set(visited)) == len(visited) and all(map(verifier.verify_edge, edges)) and verifier.used_session == needs_session


def _read_txns(history: History) -> dict[int, _Txn]:
    txns_by_call = {}
    for number, call in enumerate(history.calls()):
        op, has_results = select_mops_op(call)
        mops = [[f, k, None if f == "r" and not has_results else v] for f, k, v in op.value]
        txns_by_call[call.invoke.index] = _Txn(number, call.invoke.process, call.outcome, mops)
    return txns_by_call


def _is_same(a: Any, b: Any) -> bool:
    return bool(msgspec.json.encode(a) == msgspec.json.encode(b) and type(a) is type(b))


def _matches_quote(txn: _Txn, mops: Sequence[Any]) -> bool:
    return len(txn.mops) == len(mops) and all(all(map(_is_same, one, other)) for one, other in zip(txn.mops, mops, strict=True))


def _writes(txn: _Txn, key: Any) -> list[Any]:
    return [mop[2] for mop in txn.mops if mop[0] == "w" and _is_same(mop[1], key)]


def _is_external_read(txn: _Txn, position: int) -> bool:
    return (
        txn.outcome == "ok" and txn.mops[position][0] == "r" and not _writes(txn._replace(mops=txn.mops[:position]), txn.mops[position][1])
    )


class _EdgeVerifier:
    """Verifies the edges of a cycle for one level.

    quoted_txns   the witness's transactions by name
    level         1 read committed, 2 read atomic, 3 causal; 0 allows no edge that an axiom forces
    first         whether the history's first transaction precedes all others
    used_session  afterwards: whether an edge or premise needed session order
    """

    def __init__(self, txns: list[_Txn], quoted_txns: dict[str, _Txn], level: int, first: bool) -> None:
        self.txns, self.quoted_txns, self.level, self.first = txns, quoted_txns, level, first
        self.used_session = False

    def verify_edge(self, edge: dict[str, Any]) -> bool:
        """Verify one edge, a dict with "from", "to" and "kind".

        Edges of kind "wr" and "forced" also name a read, by "reader", "at" (its position), "key" and "value". A forced edge gives its
        premise either as "by", the position of another read, or as "path", the names of the transactions that lead to the reader.
        """
        if edge["kind"] in ("session", "first"):
            return self.verify_step(edge["from"], edge["to"], reads=False)
        reader = self.quoted_txns.get(edge.get("reader", ""))
        if reader is None:
            return False
        key, value = edge["key"], edge["value"]
        if not self.matches_read(reader, edge["at"], key, value):
            return False
        if edge["kind"] == "wr":
            return reader is self.quoted_txns[edge["to"]] and self.read_from(reader, edge["at"], edge["from"])
        # A forced edge: its source wrote the key, the reader saw its target's version, and the premise holds.
        source_txn = self.quoted_txns.get(edge["from"])
        if source_txn is None or source_txn is reader or not self.is_committed(source_txn) or not _writes(source_txn, key):
            return False
        return (
            edge["from"] != edge["to"] and self.read_from(reader, edge["at"], edge["to"]) and self.verify_premise(edge, source_txn, reader)
        )

    def verify_premise(self, edge: dict[str, Any], source_txn: _Txn, reader: _Txn) -> bool:
        """Verify that the level's premise (graph.py) holds between the edge's source and the reader."""
        if "by" in edge:
            early_enough = self.level == 2 or (self.level == 1 and edge["by"] < edge["at"])
            return early_enough and _is_external_read(reader, edge["by"]) and self.read_from(reader, edge["by"], edge["from"])
        route = edge["path"]
        if self.quoted_txns[route[0]] is not source_txn or self.quoted_txns[route[-1]] is not reader or len(route) < 2:
            return False
        if self.level == 2:
            return len(route) == 2 and self.verify_step(*route, reads=False)
        return self.level == 3 and all(self.verify_step(*pair, reads=True) for pair in pairwise(route))

    def verify_step(self, source: str, target: str, *, reads: bool) -> bool:
        """Verify one step of session order, from the first transaction or, with `reads`, of reads-from."""
        if target == _START or not self.is_committed(self.quoted_txns[target]):
            return False
        if source == _START:
            return True
        source_txn, target_txn = self.quoted_txns[source], self.quoted_txns[target]
        if self.first and source_txn.number == 0 and source_txn is not target_txn and source_txn.outcome == "ok":
            return True
        if reads and any(
            _is_external_read(target_txn, position) and self.read_from(target_txn, position, source)
            for position in range(len(target_txn.mops))
        ):
            return True
        self.used_session = True
        return source_txn.process == target_txn.process and source_txn.number < target_txn.number and source_txn.outcome == "ok"

    def matches_read(self, reader: _Txn, position: int, key: Any, value: Any) -> bool:
        return _is_external_read(reader, position) and _is_same(reader.mops[position][1], key) and _is_same(reader.mops[position][2], value)

    def read_from(self, reader: _Txn, position: int, writer: str) -> bool:
        """Return whether `writer` is the read's only possible writer."""
        possible = self.possible_writers(reader, position)
        return len(possible) == 1 and possible[0] is self.quoted_txns.get(writer)

    def possible_writers(self, reader: _Txn, position: int) -> list[_Txn | None]:
        _, key, value = reader.mops[position]
        possible: list[_Txn | None] = [None] if value is None else []
        for txn in self.txns:
            if txn is not reader and txn.outcome != "fail" and (written := _writes(txn, key)) and _is_same(written[-1], value):
                possible.append(txn)
        return possible

    def is_committed(self, txn: _Txn) -> bool:
        if txn.outcome != "info":
            return txn.outcome == "ok"
        return any(
            self.possible_writers(reader, position) == [txn]
            for reader in self.txns
            for position in range(len(reader.mops))
            if _is_external_read(reader, position) and _writes(txn, reader.mops[position][1])
        )


def _verify_phenomenon(anomaly: Anomaly, quoted_txns: dict[str, _Txn], txns: list[_Txn]) -> bool:
    """Verify that the quoted read is unexplained in the way that the anomaly's type says."""
    reader, position = quoted_txns[anomaly.witness["reader"]], anomaly.witness["at"]
    f, key, value = reader.mops[position]
    if f != "r" or reader.outcome != "ok" or not _is_same(key, anomaly.witness["key"]) or not _is_same(value, anomaly.witness["value"]):
        return False
    if anomaly.type == "internal":
        own_writes = _writes(reader._replace(mops=reader.mops[:position]), key)
        return bool(own_writes) and not _is_same(own_writes[-1], value)
    if not _is_external_read(reader, position) or _EdgeVerifier(txns, quoted_txns, 0, False).possible_writers(reader, position):
        return False
    writers = [txn for txn in txns if any(_is_same(value, written) for written in _writes(txn, key))]
    others = [txn for txn in writers if txn is not reader]
    if reader in writers:
        return anomaly.type == "future-read"
    if any(txn.outcome != "fail" for txn in others):
        return anomaly.type == "G1b" and quoted_txns["T1"] in others and quoted_txns["T1"].outcome != "fail"
    return anomaly.type == ("G1a" if others else "garbage-read") and (not others or quoted_txns["T1"] in others)
