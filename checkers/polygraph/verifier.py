"""Verify a witness of the serial checker against the history, using only the definitions.

This second, simple implementation confirms that each edge of each cycle holds under the stated choices, and that no combination of choices
avoids all cycles. It uses no other code of the package: it reads the ops itself and looks up possible writers naively.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import Any, NamedTuple

import msgspec

from splitbrain.checkers.transactions.txns import select_mops_op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

UNSEEN = object()


class _Txn(NamedTuple):
    """A transaction as the history has it. Keys and values are strings from `_typed_json`.

    quote       its micro-ops as a witness quotes them
    reads       key -> its first read of a key that it had not written
    writes      key -> its last write
    everything  all micro-ops as (f, key, value); the value is UNSEEN for a read without a result
    sound       whether its reads agree with its own earlier micro-ops
    """

    call: int
    ret: int | None
    outcome: str
    process: int | str
    quote: list[Any]
    reads: dict[str, Any]
    writes: dict[str, Any]
    everything: list[tuple[str, str, Any]]
    sound: bool


def _typed_json(value: Any) -> str:
    """Return a string that identifies a value by its type and JSON text."""
    return f"{type(value).__name__} {msgspec.json.encode(value, enc_hook=str, order='deterministic').decode()}"


NULL = _typed_json(None)


def _read_txns(history: History) -> Iterable[_Txn]:
    for call in history.calls():
        (invoke, done), outcome = call, call.outcome
        op, has_results = select_mops_op(call)
        quote, mops = [], []
        for kind, key, value in op.value:
            unseen = kind == "r" and (not has_results or (outcome == "info" and value is None))
            quote.append([kind, key, None if unseen else value])
            mops.append((kind, _typed_json(key), UNSEEN if unseen else _typed_json(value)))
        reads: dict[str, Any] = {}
        writes: dict[str, Any] = {}
        sound = True
        for kind, key, value in mops:
            if kind == "w":
                writes[key] = value
            elif value is not UNSEEN and key not in writes and key not in reads:
                reads[key] = value
            elif value is not UNSEEN and value != (writes[key] if key in writes else reads[key]):
                sound = False
        ret = None if done is None or outcome == "info" else done.index
        yield _Txn(invoke.index, ret, outcome, invoke.process, quote, reads, writes, mops, sound)


class _HistoryIndex:
    """The transactions of a history by invocation index, with those that may have committed (`possible`) or did (`certain`)."""

    def __init__(self, history: History) -> None:
        self.history = history
        self.txns = {txn.call: txn for txn in _read_txns(history)}
        self.wrote: dict[tuple[str, Any], list[int]] = {}
        for txn in self.txns.values():
            for item in txn.writes.items():
                self.wrote.setdefault(item, []).append(txn.call)
        self.possible = {t.call for t in self.txns.values() if t.outcome == "ok" or (t.outcome == "info" and t.sound)}
        infos = [t for t in self.txns.values() if t.outcome == "info"]
        # A transaction with unknown outcome cannot have committed if one of its reads has no possible writer. Removing it
        # may affect others.
        while impossible := {t.call for t in infos if t.call in self.possible and not all(self.sources(t, key) for key in t.reads)}:
            self.possible -= impossible
        # The only possible writer of a committed transaction's read has committed too.
        self.certain = {t.call for t in self.txns.values() if t.outcome == "ok"}
        newly_certain = self.certain
        while newly_certain:
            sources_per_read = [self.sources(self.txns[call], key) for call in newly_certain for key in self.txns[call].reads]
            newly_certain = {writers[0] for writers in sources_per_read if len(writers) == 1 and writers[0] is not None} - self.certain
            self.certain = self.certain | newly_certain

    def sources(self, reader: _Txn, key: str) -> list[int | None]:
        """Return the possible writers of the value that the reader read from the key. None stands for the initial null."""
        value = reader.reads[key]
        writers: list[int | None] = [None] if value == NULL else []
        return writers + [call for call in self.wrote.get((key, value), ()) if call in self.possible and call != reader.call]

    def certain_writer(self, reader: _Txn, key: str) -> tuple[bool, int | None]:
        """Return whether the writer that the reader saw in the key is certain, and that writer."""
        if reader.call not in self.certain or key not in reader.reads:
            return False, None
        sources = self.sources(reader, key)
        return len(sources) == 1, sources[0]

    def chain_predecessors(self, writer: int, key: str) -> list[int | None]:
        """Return the writer and the writers that certainly led to it, newest first. Each read the next; None is the initial null."""
        writers: list[int | None] = [writer]
        while True:
            last = writers[-1]
            is_certain, source = (False, None) if last is None else self.certain_writer(self.txns[last], key)
            if not is_certain or source in writers:
                return writers
            writers.append(source)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops are in the history and demonstrate the anomaly. The cost is O(history + witness)."""
    index = _HistoryIndex(history)
    named = {quoted["name"]: index.txns.get(quoted["ops"][0]) for quoted in anomaly.witness["txns"]}
    quoted_txns = {name: txn for name, txn in named.items() if txn is not None}
    quotes = [quoted["value"] for quoted in anomaly.witness["txns"]]
    if len(quoted_txns) < len(named) or [_typed_json(txn.quote) for txn in quoted_txns.values()] != [
        _typed_json(quote) for quote in quotes
    ]:
        return False
    if "cycles" not in anomaly.witness:
        return _verify_finding(index, anomaly, list(quoted_txns.values()))
    choices = [_parse_choice(choice, quoted_txns) for choice in anomaly.witness["choices"]]
    for cycle in anomaly.witness["cycles"]:
        edges = cycle["edges"]
        assumptions = [(*choices[number], holds) for number, holds in cycle["when"]]
        joined = all(edge["to"] == after["from"] for edge, after in zip(edges, [*edges[1:], edges[0]], strict=True))
        visited = [edge["from"] for edge in edges]
        if not joined or len(set(visited)) < len(visited) or not all(_verify_edge(index, edge, quoted_txns, assumptions) for edge in edges):
            return False
    cycle_types = {_classify_cycle(cycle["edges"]) for cycle in anomaly.witness["cycles"]}
    return _covers_all_choices(index, anomaly.witness, choices, quoted_txns) and _matches_type(anomaly.type, cycle_types)


def _parse_choice(choice: dict[str, Any], quoted_txns: Mapping[str, _Txn]) -> tuple[Any, ...]:
    """Return a choice as a tuple, with transactions given by their invocation index.

    The forms are ("order", key, first writer, second writer), ("saw", key, reader, writer or None) and ("committed", "", transaction,
    None). An "assumption" is such a tuple followed by whether the choice is true.
    """
    if choice["kind"] == "order":
        return ("order", _typed_json(choice["key"]), quoted_txns[choice["first"]].call, quoted_txns[choice["second"]].call)
    if choice["kind"] == "saw":
        return (
            "saw",
            _typed_json(choice["key"]),
            quoted_txns[choice["reader"]].call,
            quoted_txns[choice["writer"]].call if choice["writer"] else None,
        )
    return ("committed", "", quoted_txns[choice["txn"]].call, None)


def _verify_edge(index: _HistoryIndex, edge: dict[str, Any], quoted_txns: Mapping[str, _Txn], assumptions: list[tuple[Any, ...]]) -> bool:
    first, second, key = quoted_txns[edge["from"]], quoted_txns[edge["to"]], _typed_json(edge["key"])
    if first is second or not {first.call, second.call} <= index.possible:
        return False
    if edge["kind"] == "first":
        return bool(index.history.header.get("first_txn")) and first.call == min(index.txns)
    if edge["kind"] in ("process", "realtime"):
        same_process = edge["kind"] == "process" and first.process == second.process
        timed = edge["kind"] == "realtime" and not index.history.by_sessions
        return first.outcome == "ok" and first.ret is not None and first.ret < second.call and (same_process or timed)
    if edge["kind"] == "wr":
        return _did_read_from(index, second, key, first.call, assumptions)
    if key not in second.writes:
        return False
    if edge["kind"] == "ww":
        return key in first.writes and _is_ordered(index, key, first.call, second.call, assumptions)
    source = quoted_txns[edge["saw"]].call if edge["saw"] else None
    return _did_read_from(index, first, key, source, assumptions) and (
        source is None or _is_ordered(index, key, source, second.call, assumptions)
    )


def _did_read_from(index: _HistoryIndex, reader: _Txn, key: str, writer: int | None, assumptions: list[tuple[Any, ...]]) -> bool:
    """Return whether the reader saw the writer's version, either certainly or by an assumed choice."""
    return index.certain_writer(reader, key) == (True, writer) or ("saw", key, reader.call, writer, True) in assumptions


def _is_ordered(index: _HistoryIndex, key: str, first: int, second: int, assumptions: list[tuple[Any, ...]]) -> bool:
    """Return whether `first`'s version precedes `second`'s, either certainly or by an assumed choice."""
    first_chain, second_chain = index.chain_predecessors(first, key), index.chain_predecessors(second, key)
    if first in second_chain[1:]:
        return True
    if first_chain[-1] is None and second_chain[-1] is not None:
        return True  # first's chain begins at the initial null, so it precedes all others
    # Otherwise an assumed order must apply. A chain is identified by its oldest member, the last in the list.
    for kind, choice_key, a, b, holds in assumptions:
        if kind == "order" and choice_key == key:
            begin, end = (a, b) if holds else (b, a)
            if (
                index.chain_predecessors(begin, key)[-1] == first_chain[-1]
                and index.chain_predecessors(end, key)[-1] == second_chain[-1]
                and first_chain[-1] != second_chain[-1]
            ):
                return True
    return False


def _covers_all_choices(
    index: _HistoryIndex, witness: dict[str, Any], choices: list[tuple[Any, ...]], quoted_txns: Mapping[str, _Txn]
) -> bool:
    """Return whether no combination of choices avoids all cycles, given that every read saw one of its possible writers."""
    # To avoid a cycle, at least one of its conditions must be false. A literal is (choice, value).
    clauses = [frozenset(((choices[number], not holds) for number, holds in cycle["when"])) for cycle in witness["cycles"]]
    for read in witness["reads"]:
        reader, key = quoted_txns[read["reader"]], _typed_json(read["key"])
        sources = index.sources(reader, key)
        # A committed reader saw one of its possible writers, and a writer that was seen has committed.
        not_committed = [] if reader.call in index.certain else [(("committed", "", reader.call, None), False)]
        clauses.append(frozenset([*((("saw", key, reader.call, source), True) for source in sources), *not_committed]))
        for source in sources:
            if source is not None and source not in index.certain:
                clauses.append(frozenset([(("saw", key, reader.call, source), False), (("committed", "", source, None), True)]))
    return not _is_satisfiable(clauses)


def _is_satisfiable(clauses: list[frozenset[tuple[Any, bool]]]) -> bool:
    """Return whether the clauses can be satisfied, by backtracking over the literals of the shortest clause."""
    if not clauses:
        return True
    shortest = min(clauses, key=len)
    for atom, value in sorted(shortest, key=str):
        if _is_satisfiable([clause - {(atom, not value)} for clause in clauses if (atom, value) not in clause]):
            return True
        # That literal cannot be true, so continue with it false.
        clauses = [clause - {(atom, value)} for clause in clauses if (atom, not value) not in clause]
    return False


def _classify_cycle(edges: list[dict[str, Any]]) -> tuple[str, str]:
    kinds = [edge["kind"] for edge in edges]
    rw = kinds.count("rw")
    adjacent = any(a == b == "rw" for a, b in pairwise([*kinds, kinds[0]]))
    without_rw = "G1c" if "wr" in kinds or "first" in kinds else "G0"
    base = without_rw if rw == 0 else "G-single-item" if rw == 1 else "G2-item" if adjacent else "G-nonadjacent-item"
    return base, "-realtime" if "realtime" in kinds else "-process" if "process" in kinds else ""


def _matches_type(type_: str, cycle_types: set[tuple[str, str]]) -> bool:
    """Return whether the anomaly's type is the right name for cycles of these (base type, suffix) pairs."""
    suffix = max((suffix for _, suffix in cycle_types), key=["", "-process", "-realtime"].index)
    bases = {base for base, _ in cycle_types}
    if not bases - {"G0", "G1c"} and type_ == "not-snapshot-isolated" + suffix:
        return True  # a weaker claim than the cycles' own name
    common = bases.pop() if len(bases) == 1 else "nonserializable" if "G2-item" in bases else "not-snapshot-isolated"
    return type_ == common + suffix


def _verify_finding(index: _HistoryIndex, anomaly: Anomaly, quoted_txns: list[_Txn]) -> bool:
    """Verify an anomaly without a cycle."""
    key, value = _typed_json(anomaly.witness["key"]), _typed_json(anomaly.witness["value"])
    first, reader = quoted_txns[0], quoted_txns[-1]
    if anomaly.type == "lost-update":
        certain_writers = {index.certain_writer(txn, key) for txn in quoted_txns}
        return (
            len(quoted_txns) > 1
            and all(key in txn.writes for txn in quoted_txns)
            and len(certain_writers) == 1
            and certain_writers.pop()[0]
        )
    if not _must_have_committed(index, reader):
        return False
    if anomaly.type == "internal" or (anomaly.type == "future-read" and not reader.sound):
        return _contradicts_itself(reader, key, value, later=anomaly.type == "future-read")
    if reader.reads.get(key) != value or index.sources(reader, key):
        return False
    others = [txn for txn in index.txns.values() if txn is not reader and ("w", key, value) in txn.everything]
    if anomaly.type in ("garbage-read", "future-read"):
        return not others and (("w", key, value) in reader.everything) == (anomaly.type == "future-read")
    if anomaly.type == "G1a":
        return first.outcome == "fail" and first in others and all(txn.outcome == "fail" for txn in others)
    return anomaly.type == "G1b" and first.outcome != "fail" and first in others and first.writes[key] != value


def _must_have_committed(index: _HistoryIndex, txn: _Txn) -> bool:
    """Return whether the transaction is ok, or has an unknown outcome and one that must have committed read its write."""
    certain, changed = {t.call for t in index.txns.values() if t.outcome == "ok"}, True
    while changed:
        changed = False
        for call in sorted(certain):
            reader = index.txns[call]
            for key, value in reader.reads.items():
                writers = [w for w in index.wrote.get((key, value), ()) if w != call and index.txns[w].outcome != "fail"]
                if value != NULL and len(writers) == 1 and writers[0] not in certain:
                    certain.add(writers[0])
                    changed = True
                if writers and txn.call in writers and not index.sources(reader, key):
                    return True  # one of the read's candidate writers, none of which can have committed
    return txn.call in certain


def _contradicts_itself(txn: _Txn, key: str, value: Any, *, later: bool) -> bool:
    """Return whether the transaction read this value against its own micro-ops and, with `later`, wrote it afterwards."""
    last_value: dict[str, Any] = {}
    for position, (kind, k, v) in enumerate(txn.everything):
        if kind == "w":
            last_value[k] = v
        elif v is not UNSEEN and last_value.setdefault(k, v) != v and (k, v) == (key, value):
            return not later or ("w", key, value) in txn.everything[position:]
    return False
