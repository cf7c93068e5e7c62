"""Explain violations of the weak levels: name the transactions, give a sentence for each edge, and end with the contradiction.

Each edge names the reads that force it, so witness.py can verify it against the history.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.checkers.models import weakest
from splitbrain.checkers.transactions.quote import anomaly, quoted
from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Mop, Txn, plain, show
from splitbrain.checkers.weak_isolation.causes import path
from splitbrain.checkers.weak_isolation.cycle import Step
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.checkers.weak_isolation.order import FIRST, NO_READ, SESSION, WR, Order, Why
from splitbrain.checkers.weak_isolation.reading import ABORTED, FUTURE, GARBAGE, INITIAL, INTERMEDIATE, Finding
from splitbrain.harness.verdict import Anomaly

START = "the initial state"
QUOTED = 12  # a longer transaction is quoted only in part
LEFT_OUT = Mop("…", None, None)
NAMES = {Level.READ_COMMITTED: "read-committed", Level.READ_ATOMIC: "read-atomic", Level.CAUSAL: "causal"}


def broken_levels(level: Level) -> list[str]:
    """Return the names of this level and all stronger ones, the weakest first."""
    return [name for stronger, name in NAMES.items() if stronger >= level]


def say(mop: Mop) -> str:
    """Format a micro-op."""
    if mop is LEFT_OUT:
        return mop.kind
    if mop.value is UNSEEN:
        return f"r {show(mop.key)} ?"
    return f"{mop.kind} {show(mop.key)} {_value(mop.value)}"


def _value(value: Any) -> str:
    return "null" if value is None else show(value)


def _plain(mop: Mop) -> Any:
    return None if mop.value is None or mop.value is UNSEEN else plain(mop.value)


class _Cast(NamedTuple):
    """Names transactions in order of first mention, and tracks the `keys` and micro-ops (`places`) that the message mentions."""

    order: Order
    names: dict[int, str]
    keys: set[Hashable]
    places: set[tuple[int, int]]

    def name(self, number: int) -> str:
        if number == INITIAL:
            return START
        return self.names.setdefault(number, f"T{len(self.names) + 1}")

    def mop(self, number: int, at: int) -> Mop:
        mop = self.order.reading.txns[number].mops[at]
        self.places.add((number, at))
        self.keys.add(mop.key)
        return mop

    def quote(self, number: int) -> str:
        """Format a transaction. Of a long one, show only the micro-ops that the message mentions."""
        txn = self.order.reading.txns[number]
        if len(txn.mops) > QUOTED:
            mentioned = [
                mop for at, mop in enumerate(txn.mops) if (number, at) in self.places or (mop.kind == WRITE and mop.key in self.keys)
            ]
            txn = txn._replace(mops=(*mentioned, LEFT_OUT))
        return quoted(self.names[number], txn, say)


def tell_cycle(type_: str, level: Level, steps: Sequence[Step], order: Order, by_sessions: bool) -> Anomaly:
    """Return the anomaly for a cycle. For a history of sessions, it also rules out the levels by name."""
    txn_names = _Cast(order, {}, set(), set())
    for source, _, _ in steps:
        txn_names.name(source)
    edges = [_edge(txn_names, level, *step) for step in steps]
    first = txn_names.name(steps[0][0])
    text = "; ".join(edge["why"] for edge in edges)
    return _anomaly(type_, level, f"{text}: so {first} comes before itself, a contradiction.", txn_names, {"edges": edges}, by_sessions)


def _edge(txn_names: _Cast, level: Level, source: int, target: int, why: Why) -> dict[str, Any]:
    one, other = txn_names.name(source), txn_names.name(target)
    edge: dict[str, Any] = {"from": one, "to": other, "kind": why.kind}
    if why.kind == SESSION:
        process = txn_names.order.reading.txns[source].process
        return {**edge, "why": f"process {process} executed {one} before {other}"}
    if why.kind == FIRST:
        reason = "precedes every transaction" if source == INITIAL else "writes the initial values and precedes every transaction"
        return {**edge, "why": f"{one} {reason}, {other} too"}
    mop = txn_names.mop(why.reader, why.at)
    edge |= {"key": plain(mop.key), "value": _plain(mop), "reader": txn_names.name(why.reader), "at": why.at}
    if why.kind == WR:
        return {**edge, "why": f"{other} read {_value(mop.value)} in {show(mop.key)}, which {one} wrote"}
    reader, key = txn_names.name(why.reader), show(mop.key)
    saw = f"read {_value(mop.value)} in {key}, " + ("its initial value" if target == INITIAL else f"which {other} wrote")
    conclusion = f"so {one} is before {other}"
    if why.by != NO_READ:
        by = txn_names.mop(why.reader, why.by)
        when = "then " if level == Level.READ_COMMITTED else "and "
        seen = f"{reader} read {_value(by.value)} in {show(by.key)} from {one}, which also wrote to {key}"
        return {**edge, "by": why.by, "why": f"{seen}, {when}{saw}: {conclusion}"}
    route = _way(txn_names, level, source, why.reader)
    edge["path"] = [txn_names.name(number) for number in route]
    return {**edge, "why": f"{one} wrote to {key} and precedes {reader} ({_told(txn_names, route)}), which {saw}: {conclusion}"}


def _way(txn_names: _Cast, level: Level, source: int, reader: int) -> list[int]:
    direct = level < Level.CAUSAL or txn_names.order.precedes(source, reader)
    return [source, reader] if direct else path(txn_names.order, source, reader)


def _told(txn_names: _Cast, route: Sequence[int]) -> str:
    sentences = []
    for source, target in pairwise(route):
        one, other = txn_names.name(source), txn_names.name(target)
        if source == txn_names.order.first:
            sentences.append(f"{one} writes the initial values before every transaction")
        elif txn_names.order.precedes(source, target):
            sentences.append(f"process {txn_names.order.reading.txns[source].process} executed {one} before {other}")
        else:
            read = next(read for read in txn_names.order.reading.reads[target] if read.writer == source)
            sentences.append(f"{other} read {_value(txn_names.mop(target, read.at).value)} in {show(read.key)} from {one}")
    return ", ".join(sentences)


def tell_finding(finding: Finding, order: Order, by_sessions: bool) -> Anomaly:
    """Return the anomaly for a read that no level explains."""
    txn_names = _Cast(order, {}, set(), set())
    numbers = [finding.reader] if finding.writer in (None, finding.reader) else [finding.writer, finding.reader]
    for number in numbers:
        assert number is not None
        txn_names.name(number)
    mop = txn_names.mop(finding.reader, finding.at)
    reader, key, value = txn_names.name(finding.reader), show(mop.key), _value(mop.value)
    if finding.type == GARBAGE:
        what = f"{reader} read {value} in {key}, though it was never written"
    elif finding.type == ABORTED:
        what = f"T1 failed and so never wrote {value} to {key}, yet {reader} read it"
    elif finding.type == INTERMEDIATE:
        what = f"{reader} read {value} in {key}, after which T1 still wrote {_value(_last(order.reading.txns, finding, mop))} to it"
    elif finding.type == FUTURE:
        what = f"{reader} read {value} in {key} before it wrote it"
    else:
        what = f"{reader} wrote {_value(finding.own)} to {key} and then read {value}, though no other transaction may write in between"
    witness = {"edges": [], "key": plain(mop.key), "value": _plain(mop), "reader": reader, "at": finding.at}
    return _anomaly(finding.type, Level.READ_COMMITTED, f"{what}: a contradiction.", txn_names, witness, by_sessions)


def _last(txns: Sequence[Txn], finding: Finding, mop: Mop) -> Any:
    assert finding.writer is not None
    return [other.value for other in txns[finding.writer].mops if other.kind == WRITE and other.key == mop.key][-1]


def _anomaly(type_: str, level: Level, text: str, txn_names: _Cast, witness: dict[str, Any], by_sessions: bool) -> Anomaly:
    txns = {name: txn_names.order.reading.txns[number] for number, name in txn_names.names.items()}
    quotes = ". ".join(map(txn_names.quote, txn_names.names))
    result = anomaly(type_, f"{quotes}. {text}", txns, _plain, witness, witness.get("key"))
    if by_sessions:
        result.rules_out = [*broken_levels(level), *(model for model in result.rules_out if model not in NAMES.values())]
    return result


def weakest_ruled_out(models: set[str], by_sessions: bool) -> list[str]:
    """Return the weakest of these models. For a history of sessions, causal-cerone is called causal."""
    found = weakest({"causal-cerone" if model == "causal" else model for model in models})
    return ["causal" if model == "causal-cerone" and by_sessions else model for model in found]
