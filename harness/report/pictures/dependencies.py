"""Reads the transactions and edges of a witness: which micro-operations each edge connects, and what forces it.

Checkers describe edges with different fields. All have `from`, `to` and `kind`; most have `key`, `value` and `why`.

    list-append     `value` is the element that the target appended (wr: read); `order` is the op whose read shows the order of the list
    rw-register     `before` is the version that the source wrote or read; a `demand` edge is forced by the reads of `through`
    weak isolation  a `forced` edge is forced by the reads of `reader`, at the indices `at` and `by`
    serial          there are no values, because a transaction's last write of a key counts; an rw edge's source `saw` a writer
    log             there are no named transactions: `from` and `to` are positions in the history
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.report.explain import list_anomaly_bars
from splitbrain.harness.report.pictures.op_text import encode, format_key, format_value, is_transaction

Edge = Mapping[str, Any]
READS = ("r", "poll")
KIND_NAMES = {
    "ww": "write-write (ww)",
    "wr": "write-read (wr)",
    "rw": "read-write (rw)",
    "realtime": "real time",
    "process": "process order",
    "session": "process order",
    "first": "initial state",
    "demand": "forced by a reader",
    "forced": "forced by a reader",
}


class Txn(NamedTuple):
    """A transaction. `ops` has the positions of its invocation and completion; it is empty for the initial state."""

    name: str
    ops: Sequence[int] = ()
    outcome: str = OK
    steps: Sequence[Sequence[Any]] = ()


class Dependency(NamedTuple):
    """An edge as it is drawn.

    rows      the indices of the micro-operations at its two ends; None stands for the whole transaction
    label     the key and values that force it, in a few words
    why       the same as a sentence
    evidence  (transaction, index) of other micro-operations that force it
    focus     the list elements that must stay visible
    """

    source: str
    target: str
    kind: str
    rows: tuple[int | None, int | None]
    label: str
    why: str
    assumed: bool = False
    evidence: Sequence[tuple[str, int]] = ()
    focus: Sequence[Any] = ()


def read_transactions(anomaly: Anomaly) -> dict[str, Txn]:
    """Return the transactions that a witness names."""
    return {txn["name"]: Txn(txn["name"], txn["ops"], txn["outcome"], txn["value"]) for txn in anomaly.witness.get("txns") or ()}


def name_log_cycle(anomaly: Anomaly, history: History) -> tuple[dict[str, Txn], list[Edge]]:
    """Return the transactions and edges of a cycle whose witness has only positions. They are named as in its message."""
    names = {edge["from"]: f"T{number}" for number, edge in enumerate(anomaly.witness["edges"], 1)}
    txns = {name: Txn(name, [position]) for position, name in names.items()}
    for invoke, done, _, _ in list_anomaly_bars(anomaly, history):
        if (name := names.get(invoke.index)) is not None:
            value = done.value if done is not None and is_transaction(done.value) else invoke.value
            ops, outcome = ([invoke.index], "info") if done is None else ([invoke.index, done.index], done.type)
            txns[name] = Txn(name, ops, outcome, value if is_transaction(value) else [[invoke.f, value]])
    return txns, [{**edge, "from": names[edge["from"]], "to": names[edge["to"]]} for edge in anomaly.witness["edges"]]


def derive_cycle(anomaly: Anomaly, txns: Mapping[str, Txn]) -> list[Edge]:
    """Return the two edges that a lost update or a fractured read of lists implies, which its witness does not list; else []."""
    witness = anomaly.witness
    name = anomaly.kind if anomaly.type == "nonlinearizable" and "txns" in witness else anomaly.type  # a large multi-register
    if len(txns) < 2 or name not in ("lost-update", "fractured-read") or "key" not in witness:
        return []
    first, second, *_ = txns.values()
    if name == "lost-update":
        edges = [_derive_miss(first, second, witness), _derive_miss(second, first, witness)]
        return edges if all(edges) else []
    if len(witness.get("lists", ())) != 2:
        return []
    key, element = witness["lists"][0]
    missed = witness["element"]
    seen = f"{second.name} read {first.name}'s append of {format_value(element)} to {format_key(key)}"
    unseen = f"{second.name} did not see {first.name}'s append of {format_value(missed)} to {format_key(witness['key'])}"
    return [
        {"from": first.name, "to": second.name, "kind": "wr", "key": key, "value": element, "why": seen},
        {"from": second.name, "to": first.name, "kind": "rw", "key": witness["key"], "value": missed, "why": unseen},
    ]


def _derive_miss(reader: Txn, writer: Txn, witness: Mapping[str, Any]) -> Edge:
    """Return the rw edge between two transactions that both read one version of a key and then changed it, or {} if they did not."""
    key = witness["key"]
    is_list = bool(witness.get("lists"))
    version = witness["lists"][0] if is_list else witness.get("value")
    reads = _find_rows(reader, key, reads=True)
    writes = _find_rows(writer, key, reads=False)
    if not (reads and writes) or encode((_get_value(reader, reads[0]) or []) if is_list else _get_value(reader, reads[0])) != encode(
        version
    ):
        return {}
    value = _get_value(writer, writes[0] if is_list else writes[-1])
    change = f"without {writer.name}'s append of" if is_list else f"which {writer.name} also read and then replaced with"
    why = f"{reader.name} read {format_key(key)} as {format_value(version)}, {change} {format_value(value)}"
    return {"from": reader.name, "to": writer.name, "kind": "rw", "key": key, "value": value, "before": version, "why": why}


def read_dependency(edge: Edge, txns: Mapping[str, Txn], history: History) -> Dependency:
    """Return an edge with its ends and its label."""
    source, target = (txns.get(edge[end]) or Txn(edge[end]) for end in ("from", "to"))
    plain = Dependency(source.name, target.name, edge["kind"], (None, None), "", edge.get("why", ""), bool(edge.get("assumed")))
    if edge["kind"] in ("demand", "forced"):
        found = _read_forced(plain, edge, source, target, txns)
    elif edge["kind"] not in ("ww", "wr", "rw"):
        found = plain._replace(label=_label_order(plain))
    elif any(step[0] in ("send", "poll") for step in source.steps):
        found = _read_log_edge(plain, edge, source, target)
    elif any(step[0] == "append" for step in (*source.steps, *target.steps)):
        found = _read_list_edge(plain, edge, source, target, history)
    else:
        found = _read_register_edge(plain, edge, source, target, txns)
    return found._replace(why=found.why or found.label)


def _label_order(edge: Dependency) -> str:
    if edge.kind == "realtime":
        return f"{edge.source} completed before {edge.target} began"
    if edge.kind in ("process", "session"):
        return f"one process ran {edge.source}, then {edge.target}"
    return "it precedes every transaction" if edge.kind == "first" else ""


def _find_rows(txn: Txn, key: Any, *, reads: bool) -> list[int]:
    """Return the indices of a transaction's reads, or writes, of a key."""
    return [i for i, step in enumerate(txn.steps) if len(step) == 3 and (step[0] in READS) == reads and encode(step[1]) == encode(key)]


def _find_write(txn: Txn, key: Any, value: Any = None) -> int | None:
    """Return the index of the write of this value; without a value, that of the key's last write."""
    rows = [i for i in _find_rows(txn, key, reads=False) if value is None or encode(txn.steps[i][2]) == encode(value)]
    return rows[-1] if rows else None


def _find_read(txn: Txn, key: Any, value: Any) -> int | None:
    return next((i for i in _find_rows(txn, key, reads=True) if encode(txn.steps[i][2]) == encode(value)), None)


def _get_value(txn: Txn, row: int | None) -> Any:
    return None if row is None else txn.steps[row][2]


def _read_register_edge(plain: Dependency, edge: Edge, source: Txn, target: Txn, txns: Mapping[str, Txn]) -> Dependency:
    key = edge["key"]
    if plain.kind == "wr":
        write = _find_write(source, key, edge.get("value"))
        value = edge.get("value", _get_value(source, write))
        label = f"{target.name} read {source.name}'s {format_value(value)}"
        return plain._replace(rows=(write, edge.get("at", _find_read(target, key, value))), label=f"key {format_key(key)}: {label}")
    later = _find_write(target, key, edge.get("value"))
    value = format_value(_get_value(target, later))
    if plain.kind == "ww":
        earlier = _find_write(source, key, edge.get("before"))
        label = f"{target.name}'s {value} came after {format_value(_get_value(source, earlier))}"
    else:
        writer = txns.get(edge.get("saw") or "", Txn(""))
        before = edge.get("before", _get_value(writer, _find_write(writer, key)))
        earlier = _find_read(source, key, before)
        label = f"{source.name} read {format_value(before)}, before {target.name}'s {value}"
        plain = plain._replace(evidence=[(writer.name, row) for row in [_find_write(writer, key)] if row is not None])
    return plain._replace(rows=(earlier, later), label=f"key {format_key(key)}: {label}")


def _read_list_edge(plain: Dependency, edge: Edge, source: Txn, target: Txn, history: History) -> Dependency:
    if plain.kind == "wr":
        return _read_seen_append(plain, edge, source, target)
    if plain.kind == "rw":
        return _read_missed_append(plain, edge, source, target)
    return _read_order_of_appends(plain, edge, source, target, history)


def _read_seen_append(plain: Dependency, edge: Edge, source: Txn, target: Txn) -> Dependency:
    """Locate and label a wr edge: the target read an element that the source appended."""
    key = edge["key"]
    element = edge.get("value")
    text = encode(element)
    reads = [i for i in _find_rows(target, key, reads=True) if text in map(encode, target.steps[i][2] or ())]
    rows = (_find_write(source, key, element), reads[0] if reads else None)
    label = f"key {format_key(key)}: {target.name} read {source.name}'s {format_value(element)}"
    return plain._replace(rows=rows, label=label, focus=[element])


def _find_later_append(edge: Edge, target: Txn) -> tuple[int | None, Any]:
    """Return the row of the target's append in an rw or ww edge, and its element, which the edge may not name."""
    element = edge.get("value")
    row = _find_write(target, edge["key"], element)
    return row, _get_value(target, row) if element is None else element


def _read_missed_append(plain: Dependency, edge: Edge, source: Txn, target: Txn) -> Dependency:
    """Locate and label an rw edge: the source read a list without an element that the target appended."""
    key = edge["key"]
    name = f"key {format_key(key)}"
    text = encode(edge.get("value"))
    later, element = _find_later_append(edge, target)
    reads = {row: source.steps[row][2] or () for row in _find_rows(source, key, reads=True)}
    if lacking := [row for row, elements in reads.items() if text not in map(encode, elements)]:
        # Prefer the reads before the source's own appends, and of those the longest, which comes closest to the missed element.
        own_append = min(_find_rows(source, key, reads=False), default=len(source.steps))
        closest = max(lacking, key=lambda row: (row < own_append, len(reads[row])))
        return plain._replace(rows=(closest, later), label=f"{name}: {source.name} did not see {target.name}'s {format_value(element)}")
    # The read has the element, but ends with a duplicate of an earlier one, and the checker goes by the last element.
    longest = max(reads, key=lambda row: len(reads[row]), default=None)
    label = f"{source.name}'s read ends with an element that precedes {target.name}'s {format_value(element)}"
    return plain._replace(rows=(longest, later), label=f"{name}: {label}", why=f"{label} in {format_key(key)}", focus=[element])


def _read_order_of_appends(plain: Dependency, edge: Edge, source: Txn, target: Txn, history: History) -> Dependency:
    """Locate and label a ww edge: a read shows the target's element behind one of the source's."""
    key = edge["key"]
    text = encode(edge.get("value"))
    later, element = _find_later_append(edge, target)
    # The witness does not name the source's element. It is the last of the source's before the target's, in the read that shows the order.
    order = _get_longest_read(history, edge.get("order"), key)
    texts = list(map(encode, order))
    preceding = set(texts[: texts.index(text)] if text in texts else texts)
    appends = _find_rows(source, key, reads=False)
    earlier = next((i for i in reversed(appends) if encode(source.steps[i][2]) in preceding), appends[-1] if appends else None)
    label = f"key {format_key(key)}: {target.name}'s {format_value(element)} came after {format_value(_get_value(source, earlier))}"
    shown_by = f" (read #{edge['order']} returned {format_value(order, [element])})" if text in texts else ""
    return plain._replace(rows=(earlier, later), label=label, why=plain.why + shown_by)


def _get_longest_read(history: History, position: int | None, key: Any) -> list[Any]:
    """Return the longest list that the op at this position read from a key."""
    op = history.ops[position] if position is not None and 0 <= position < len(history) else None
    if op is None or op.type == INVOKE or not is_transaction(op.value):
        return []
    reader = Txn("", steps=op.value)
    return max((list(op.value[i][2] or ()) for i in _find_rows(reader, key, reads=True)), key=len, default=[])


def _read_forced(plain: Dependency, edge: Edge, source: Txn, target: Txn, txns: Mapping[str, Txn]) -> Dependency:
    """Read an edge that a reader forces: it knew the source, which wrote the key, and still read the target's version."""
    key = edge["key"]
    reader = txns[edge.get("through") or edge["reader"]]
    if plain.kind == "demand":
        reads = [_find_read(reader, edge["seen"], edge["shown"]), _find_read(reader, key, edge["value"])]
    else:
        reads = [edge.get("by"), edge["at"]]
    evidence = [(reader.name, row) for row in reads if row is not None]
    # Add what connects the source to the reader: the write that it saw, or a chain of transactions that read from each other.
    if reads[0] is not None and (seen := _find_write(source, *reader.steps[reads[0]][1:])) is not None:
        evidence.append((source.name, seen))
    for first, second in pairwise(txns.get(name) or Txn(name) for name in edge.get("path", ())):
        evidence += _find_link(first, second)
    return plain._replace(
        rows=(_find_write(source, key), _find_write(target, key, edge["value"])),
        label=f"key {format_key(key)}: {reader.name} follows {source.name}, yet read {format_value(edge['value'])}",
        evidence=evidence,
    )


def _find_link(writer: Txn, reader: Txn) -> list[tuple[str, int]]:
    """Return a write of one transaction and the other's first read of it, or [] if it read none."""
    for row, (f, key, value) in enumerate(reader.steps):
        if f in READS and value is not None and (write := _find_write(writer, key, value)) is not None:
            return [(writer.name, write), (reader.name, row)]
    return []


def _read_log_edge(plain: Dependency, edge: Edge, source: Txn, target: Txn) -> Dependency:
    key = edge["key"]
    value = format_value(edge["value"])
    if plain.kind == "wr":
        rows = (_find_message(source, "send", key, edge["value"]), _find_message(target, "poll", key, edge["value"]))
        label = f"{target.name} polled {source.name}'s {value}"
    else:
        rows = (_find_message(source, "send", key, edge["before"]), _find_message(target, "send", key, edge["value"]))
        label = f"{target.name}'s {value} came after {format_value(edge['before'])}"
    polled = [record for record in _list_records(target.steps[rows[1]], key) if record[1] == edge["value"]] if rows[1] is not None else []
    return plain._replace(rows=rows, label=f"key {format_key(key)}: {label}", focus=polled)


def _find_message(txn: Txn, f: str, key: Any, value: Any) -> int | None:
    """Return the index of the send or poll of a message."""
    steps = enumerate(txn.steps)
    return next((i for i, step in steps if step[0] == f and any(record[1] == value for record in _list_records(step, key))), None)


def _list_records(step: Sequence[Any], key: Any) -> list[list[Any]]:
    """Return the [offset, value] pairs that a send or a poll has for a key. In a log, the keys 1 and "1" are the same."""
    if step[0] == "poll":
        polled = step[1] if len(step) > 1 and isinstance(step[1], dict) else {}
        return [record for name, records in polled.items() if str(name) == str(key) for record in records]
    if str(step[1]) != str(key):
        return []
    return [step[2] if isinstance(step[2], list) and len(step[2]) == 2 else [None, step[2]]]
