"""Explain violations of the weak levels: name the transactions, give a sentence for each edge, and end with the contradiction.

Each edge names the reads that force it, so verifier.py can verify it against the history.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.checkers.models import weakest
from splitbrain.checkers.transactions.formatting import build_anomaly, format_txn
from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Mop, Txn, format_value, to_json_value
from splitbrain.checkers.weak_isolation.base_order import FIRST, NO_READ, SESSION, WR, BaseOrder, EdgeReason
from splitbrain.checkers.weak_isolation.causes import find_causal_path
from splitbrain.checkers.weak_isolation.cycle import Step
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.checkers.weak_isolation.reads_from import ABORTED, FUTURE, GARBAGE, INITIAL, INTERMEDIATE, Finding
from splitbrain.harness.core.verdicts.verdict import Anomaly

INITIAL_STATE_NAME = "the initial state"
MAX_QUOTED_MOPS = 12  # a longer transaction is quoted only in part
ELLIPSIS_MOP = Mop("…", None, None)
LEVEL_NAMES = {Level.READ_COMMITTED: "read-committed", Level.READ_ATOMIC: "read-atomic", Level.CAUSAL: "causal"}


def violated_level_names(level: Level) -> list[str]:
    """Return the names of this level and all stronger ones, the weakest first."""
    return [name for stronger, name in LEVEL_NAMES.items() if stronger >= level]


def format_mop(mop: Mop) -> str:
    """Format a micro-op."""
    if mop is ELLIPSIS_MOP:
        return mop.kind
    if mop.value is UNSEEN:
        return f"r {format_value(mop.key)} ?"
    return f"{mop.kind} {format_value(mop.key)} {_format_register(mop.value)}"


def _format_register(value: Any) -> str:
    return "null" if value is None else format_value(value)


def mop_to_json(mop: Mop) -> Any:
    """Return what a micro-op wrote or read, as a witness quotes it."""
    return None if mop.value is None or mop.value is UNSEEN else to_json_value(mop.value)


class _TxnNames(NamedTuple):
    """Names transactions in order of first mention, and tracks the `keys` and micro-ops (`places`) that the message mentions."""

    order: BaseOrder
    names: dict[int, str]
    keys: set[Hashable]
    places: set[tuple[int, int]]

    def name(self, number: int) -> str:
        if number == INITIAL:
            return INITIAL_STATE_NAME
        return self.names.setdefault(number, f"T{len(self.names) + 1}")

    def mop(self, number: int, position: int) -> Mop:
        mop = self.order.reading.txns[number].mops[position]
        self.places.add((number, position))
        self.keys.add(mop.key)
        return mop

    def quote(self, number: int) -> str:
        """Format a transaction. Of a long one, show only the micro-ops that the message mentions."""
        txn = self.order.reading.txns[number]
        if len(txn.mops) > MAX_QUOTED_MOPS:
            mentioned = [
                mop
                for position, mop in enumerate(txn.mops)
                if (number, position) in self.places or (mop.kind == WRITE and mop.key in self.keys)
            ]
            txn = txn._replace(mops=(*mentioned, ELLIPSIS_MOP))
        return format_txn(self.names[number], txn, format_mop)


def explain_cycle(type_: str, level: Level, steps: Sequence[Step], order: BaseOrder, by_sessions: bool) -> Anomaly:
    """Return the anomaly for a cycle. For a history of sessions, it also rules out the levels by name."""
    txn_names = _TxnNames(order, {}, set(), set())
    for source, _, _ in steps:
        txn_names.name(source)
    edges = [_build_witness_edge(txn_names, level, *step) for step in steps]
    first = txn_names.name(steps[0][0])
    text = "; ".join(edge["why"] for edge in edges)
    return _build_level_anomaly(
        type_, level, f"{text}: so {first} comes before itself, a contradiction.", txn_names, {"edges": edges}, by_sessions
    )


def _build_witness_edge(txn_names: _TxnNames, level: Level, source: int, target: int, edge_reason: EdgeReason) -> dict[str, Any]:
    source_name, target_name = txn_names.name(source), txn_names.name(target)
    edge: dict[str, Any] = {"from": source_name, "to": target_name, "kind": edge_reason.kind}
    if edge_reason.kind == SESSION:
        process = txn_names.order.reading.txns[source].process
        return {**edge, "why": f"process {process} executed {source_name} before {target_name}"}
    if edge_reason.kind == FIRST:
        reason = "precedes every transaction" if source == INITIAL else "writes the initial values and precedes every transaction"
        return {**edge, "why": f"{source_name} {reason}, {target_name} too"}
    mop = txn_names.mop(edge_reason.reader, edge_reason.at)
    edge |= {"key": to_json_value(mop.key), "value": mop_to_json(mop), "reader": txn_names.name(edge_reason.reader), "at": edge_reason.at}
    if edge_reason.kind == WR:
        return {**edge, "why": f"{target_name} read {_format_register(mop.value)} in {format_value(mop.key)}, which {source_name} wrote"}
    reader, key = txn_names.name(edge_reason.reader), format_value(mop.key)
    forcing_read_text = f"read {_format_register(mop.value)} in {key}, " + (
        "its initial value" if target == INITIAL else f"which {target_name} wrote"
    )
    conclusion = f"so {source_name} is before {target_name}"
    if edge_reason.by != NO_READ:
        premise_mop = txn_names.mop(edge_reason.reader, edge_reason.by)
        conjunction = "then " if level == Level.READ_COMMITTED else "and "
        premise_text = (
            f"{reader} read {_format_register(premise_mop.value)} in {format_value(premise_mop.key)} from {source_name}, which also "
            f"wrote to {key}"
        )
        return {**edge, "by": edge_reason.by, "why": f"{premise_text}, {conjunction}{forcing_read_text}: {conclusion}"}
    route = _premise_path(txn_names, level, source, edge_reason.reader)
    edge["path"] = [txn_names.name(number) for number in route]
    return {
        **edge,
        "why": f"{source_name} wrote to {key} and precedes {reader} ({_explain_path(txn_names, route)}), which {forcing_read_text}: "
        f"{conclusion}",
    }


def _premise_path(txn_names: _TxnNames, level: Level, source: int, reader: int) -> list[int]:
    """Return the transactions through which `source` reaches the reader, including both."""
    direct = level < Level.CAUSAL or txn_names.order.precedes(source, reader)
    return [source, reader] if direct else find_causal_path(txn_names.order, source, reader)


def _explain_path(txn_names: _TxnNames, route: Sequence[int]) -> str:
    sentences = []
    for source, target in pairwise(route):
        source_name, target_name = txn_names.name(source), txn_names.name(target)
        if source == txn_names.order.first:
            sentences.append(f"{source_name} writes the initial values before every transaction")
        elif txn_names.order.precedes(source, target):
            sentences.append(f"process {txn_names.order.reading.txns[source].process} executed {source_name} before {target_name}")
        else:
            read = next(read for read in txn_names.order.reading.reads[target] if read.writer == source)
            sentences.append(
                f"{target_name} read {_format_register(txn_names.mop(target, read.at).value)} in {format_value(read.key)} from "
                f"{source_name}"
            )
    return ", ".join(sentences)


def explain_finding(finding: Finding, order: BaseOrder, by_sessions: bool) -> Anomaly:
    """Return the anomaly for a read that no level explains."""
    txn_names = _TxnNames(order, {}, set(), set())
    numbers = [finding.reader] if finding.writer in (None, finding.reader) else [finding.writer, finding.reader]
    for number in numbers:
        assert number is not None
        txn_names.name(number)
    mop = txn_names.mop(finding.reader, finding.at)
    reader, key, value = txn_names.name(finding.reader), format_value(mop.key), _format_register(mop.value)
    if finding.type == GARBAGE:
        sentence = f"{reader} read {value} in {key}, though it was never written"
    elif finding.type == ABORTED:
        sentence = f"T1 failed and so never wrote {value} to {key}, yet {reader} read it"
    elif finding.type == INTERMEDIATE:
        sentence = (
            f"{reader} read {value} in {key}, which T1 overwrote with {_format_register(_last_write(order.reading.txns, finding, mop))} "
            "in the same transaction"
        )
    elif finding.type == FUTURE:
        sentence = f"{reader} read {value} in {key} before it wrote it"
    else:
        sentence = (
            f"{reader} wrote {_format_register(finding.own)} to {key} and then read {value}, though no other transaction may "
            "write in between"
        )
    witness = {"edges": [], "key": to_json_value(mop.key), "value": mop_to_json(mop), "reader": reader, "at": finding.at}
    return _build_level_anomaly(finding.type, Level.READ_COMMITTED, f"{sentence}: a contradiction.", txn_names, witness, by_sessions)


def _last_write(txns: Sequence[Txn], finding: Finding, mop: Mop) -> Any:
    assert finding.writer is not None
    return [other.value for other in txns[finding.writer].mops if other.kind == WRITE and other.key == mop.key][-1]


def _build_level_anomaly(type_: str, level: Level, text: str, txn_names: _TxnNames, witness: dict[str, Any], by_sessions: bool) -> Anomaly:
    txns = {name: txn_names.order.reading.txns[number] for number, name in txn_names.names.items()}
    quotes = ". ".join(map(txn_names.quote, txn_names.names))
    result = build_anomaly(type_, f"{quotes}. {text}", txns, mop_to_json, witness, witness.get("key"))
    if by_sessions:
        result.rules_out = [*violated_level_names(level), *(model for model in result.rules_out if model not in LEVEL_NAMES.values())]
    else:
        result.rules_out.append("causal")
    return result


def weakest_ruled_out(models: set[str], by_sessions: bool) -> list[str]:
    """Return the weakest of these models. Causal is stronger than causal-cerone, and stands for it in a history of sessions."""
    weakest_models = weakest({"causal-cerone" if model == "causal" else model for model in models})
    name = "causal" if by_sessions or "causal-cerone" not in models else "causal-cerone"
    return [name if model == "causal-cerone" else model for model in weakest_models]
