"""Assumptions about a register's initial value and about reads of null, and hints for when an anomaly may be due to a wrong assumption.

Histories follow different conventions without saying so. A register starts as null or as 0. A read of null either found null or did not
record its result. Knossos assumes the latter, so it accepts every such read (knossos.model: "We don't know what the read was").

The hints come from the operations that an anomaly quotes: a value that was read before any write of it began is either the real initial
value or an error.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.harness.check.interface.protocol import Otherwise
from splitbrain.harness.check.safeguards.assumptions import format_option
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.arrays.codes import number_codes
from splitbrain.harness.history.arrays.columns import NULL, TYPES
from splitbrain.harness.history.arrays.session_columns import SessionColumns, get_session_columns
from splitbrain.harness.history.arrays.shapes import NAMED, TUPLES, UNKEYED
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key, is_pair
from splitbrain.harness.history.values import encode_canonically, to_json_value

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.table import Table
    from splitbrain.harness.history.arrays.txn_columns import TxnColumns

BLOCK_OPS = 4096  # ops processed at a time
READS = frozenset({"read", "get"})
ONE_READ_TYPES = frozenset({"G1a", "G1b", "dirty-update", "garbage-read"})  # each is about one value that a transaction read
_NIL_UNKNOWN_HINT = Otherwise(
    {"nil": "unknown"}, "assumes that a null read really returned null; if its result was not recorded: -o nil=unknown"
)


_KEYED_HINT = Otherwise({"keyed": "tuple"}, "assumes a single register; if every value is [key, value]: -o keyed=tuple")


def suggest_register_assumptions(
    history: History, verdict: Verdict, initial: Any, nil: str = "value", what: str = "a register"
) -> Iterator[Otherwise]:
    """Yield other assumptions that might explain the anomalies: another initial value, unrecorded reads, or keyed values."""
    candidate_counts = Counter(
        value
        for _, value in _find_initial_candidates(history, verdict.anomalies, initial, nil if what == "a register" else "value")
        if value != _to_json(initial)
    )
    for text, _ in candidate_counts.most_common(1):
        value = msgspec.json.decode(text)
        hint = f"assumes that {what} starts as {_to_json(initial)}; if it starts as {text}: {format_option('initial', value)}"
        yield Otherwise({"initial": value}, hint, bears_on=_select_by_read(history, verdict, text))
    if nil == "value" and any(_reads_null(history, anomaly) for anomaly in verdict.anomalies):
        yield _NIL_UNKNOWN_HINT._replace(bears_on=_select_by_read(history, verdict, "null"))
    if what == "a register" and any(anomaly.key is None and _has_pairs(history, anomaly) for anomaly in verdict.anomalies):
        yield _KEYED_HINT


def _get_quoted_ops(history: History, anomaly: Anomaly) -> list[Op]:
    return [history.ops[index : index + 1][0] for index in anomaly.ops if 0 <= index < len(history)]


def suggest_initial_values(history: History, verdict: Verdict, initial: Any) -> Iterator[Otherwise]:
    """Yield other initial values that might explain the anomalies of an object with several registers."""
    if pairs := _find_initial_candidates(history, verdict.anomalies):
        start = {**(initial or {}), **{str(msgspec.json.decode(key)): msgspec.json.decode(value) for key, value in pairs}}
        hint = f"assumes that every register starts as null; if they start as {_to_json(start)}: {format_option('initial', start)}"
        bears_on = [anomaly for anomaly in verdict.anomalies if not _list_quoted_reads(history, anomaly).isdisjoint(pairs)]
        yield Otherwise({"initial": start}, hint, bears_on=bears_on)


def _list_quoted_reads(history: History, anomaly: Anomaly) -> set[tuple[str, str]]:
    """Return the (key, value) pairs, as JSON, that the anomaly's ops have read."""
    mops = (mop for op in _get_quoted_ops(history, anomaly) if op.type == OK for mop in _iter_micro_ops(op, anomaly.key))
    return {(key, value) for f, key, value in mops if f == "r"}


def _find_initial_candidates(
    history: History, anomalies: Sequence[Anomaly], initial: Any = None, nil: str = "value"
) -> list[tuple[str, str]]:
    """Return the (key, value) pairs, as JSON, that a quoted read saw before any write of that value began.

    A quoted read is one that an anomaly lists among its ops. The pairs are the candidates for the real initial value. An earlier read that
    saw the assumed initial value, before any write of its key began, confirms the assumption instead. Return no pairs if such reads
    outnumber them. The history is scanned only up to the last quoted read.
    """
    if history.txns is not None and (initial is None or type(initial) is int) and (history.txns.length < 0).all():  # no read of a list
        return _find_candidates_in_txn_columns(history.txns, anomalies, initial)
    first_reads: dict[tuple[str, str], int] = {}  # (key, value) -> index of the first quoted completion that read it
    for anomaly in anomalies:
        for op in _get_quoted_ops(history, anomaly):
            for f, key, value in _iter_micro_ops(op, anomaly.key) if op.type == OK else ():
                if f == "r":
                    first_reads[key, value] = min(op.index, first_reads.get((key, value), op.index))
    block_start, last = 0, max(first_reads.values(), default=-1)
    keyed = any(anomaly.key is not None for anomaly in anomalies)
    if history.table is not None and (found := _find_candidates_in_table(history.table, first_reads, keyed, initial, nil)) is not None:
        return found
    written_keys, confirming_reads = set[str](), 0
    initial_json = None if nil == "unknown" and initial is None else _to_json(initial)
    if history.by_sessions:
        for pair, op in _find_writes(history, first_reads.copy(), keyed):
            if pair in first_reads and (op.index < first_reads[pair] or op.process != history.ops[first_reads[pair]].process):
                del first_reads[pair]  # another session's write may have come first, wherever it is in the file
        if first_reads and (sessions := get_session_columns(history)) is not None:
            return list(first_reads) if initial_json is None or _count_initial_reads(sessions, initial, last) <= len(first_reads) else []
    # Drop each candidate whose value a write had begun to write before it was read, and count the reads that confirm the
    # assumed initial value. The ops are decoded in blocks, so that the scan can stop once no candidate is left.
    while block_start <= last and first_reads:
        for op in history.ops[block_start : min(block_start + BLOCK_OPS, last)]:
            if op.is_client and op.type in (INVOKE, OK):
                for f, key, value in _iter_micro_ops(op, _key_of(op.value, keyed)):
                    if f == "w" and op.type == INVOKE:
                        written_keys.add(key)
                        if first_reads.get((key, value), -1) > op.index:
                            del first_reads[key, value]
                    elif f == "r" and op.type == OK:
                        confirming_reads += value == initial_json and key not in written_keys
        block_start += BLOCK_OPS
    return list(first_reads) if confirming_reads <= len(first_reads) else []


def _find_writes(history: History, pairs: Collection[tuple[str, str]], keyed: bool) -> Iterator[tuple[tuple[str, str], Op]]:
    """Yield ((key, value), invocation) for each invocation that writes one of these pairs."""
    sessions = get_session_columns(history)
    for op in history.ops if sessions is None else sessions.find_writers([tuple(map(msgspec.json.decode, pair)) for pair in pairs]):
        if op.is_client and op.type == INVOKE:
            yield from (
                ((key, value), op) for f, key, value in _iter_micro_ops(op, _key_of(op.value, keyed)) if f == "w" and (key, value) in pairs
            )


def _count_initial_reads(sessions: SessionColumns, initial: Any, last: int) -> int:
    """Count the reads before index `last` that saw the assumed initial value of a key before any write of that key began."""
    import numpy as np

    # In session columns, transaction t has the op indices 2t and 2t + 1.
    size = sessions.size[: last // 2]
    # Flatten the transactions: for each micro-op, `owner` is its transaction and `place` its row in the columns.
    mop_txn = np.repeat(np.arange(len(size)), size)
    mop_row = np.repeat(sessions.start[: len(size)] - (np.cumsum(size) - size), size) + np.arange(len(mop_txn))
    write, key, has_initial = sessions.write[mop_row], sessions.key[mop_row], sessions.match_value(initial)[mop_row]
    reads = np.flatnonzero(has_initial & ~write & sessions.ok[mop_txn])
    # The writes are reversed because, in the dict below, the last entry for a key wins.
    writes = np.flatnonzero(write & np.isin(key, key[reads]))[::-1]
    first_write = dict(zip(key[writes].tolist(), mop_txn[writes].tolist(), strict=True))  # the first writer of each key
    return sum(txn < first_write.get(read, last) for read, txn in zip(key[reads].tolist(), mop_txn[reads].tolist(), strict=True))


def _find_candidates_in_table(
    table: Table, first_reads: Mapping[tuple[str, str], int], keyed: bool, initial: Any, nil: str
) -> list[tuple[str, str]] | None:
    """Do what `_find_initial_candidates` does, for a table. Return None unless all ops are reads, writes and cas.

    `first_reads` maps each (key, value) to the position of the first quoted completion that read it.
    """
    import numpy as np

    from splitbrain.harness.history.arrays.tokens import view_as_registers

    table = view_as_registers(table, "auto")
    form = NAMED if table.shapes <= set(NAMED) else TUPLES if keyed else UNKEYED
    lines = slice(0, max(first_reads.values(), default=0))
    kind, is_read, is_cas = table.kind[lines], table.named(*READS)[lines], table.named("cas")[lines]
    writes = (kind == TYPES.index(INVOKE)) & ~is_read & (table.process[lines] >= 0)
    reads = (kind == TYPES.index(OK)) & (is_read | is_cas)
    has_other_shape = table.shape[lines] != np.where(is_cas, form[2], form[0])
    if not set(table.fs) <= {*READS, "write", "put", "cas"} or ((writes | reads) & has_other_shape).any():
        return None

    def match(code: int, *, written: bool) -> Any:
        """Return the mask of the lines that write or read this value. Without keys, a cas has its old value in the column of keys."""
        in_cas = (table.value if written else table.key) if form == UNKEYED else (table.second if written else table.value)
        return (writes if written else reads) & np.where(is_cas, in_cas[lines] == code, table.value[lines] == code)

    key = np.full(len(kind), NULL) if form == UNKEYED else table.key[lines]
    candidates = []
    for pair, position in first_reads.items():
        key_code, value_code = (table.encode(msgspec.json.decode(text)) for text in pair)
        if not (match(value_code, written=True) & (key == key_code))[:position].any():
            candidates.append(pair)
    if not candidates or (nil == "unknown" and initial is None):
        return candidates
    # Count the reads that saw the assumed initial value before the first write of their key began.
    saw_initial, write_positions = np.flatnonzero(match(table.encode(initial), written=False)), np.flatnonzero(writes)[::-1]
    numbers, keys = number_codes(np.concatenate((key[saw_initial], key[write_positions])))
    first_write = np.full(len(keys), len(kind))
    first_write[numbers[len(saw_initial) :]] = write_positions  # reversed, since the last assignment to an entry wins
    return candidates if (saw_initial < first_write[numbers[: len(saw_initial)]]).sum() <= len(candidates) else []


def _find_candidates_in_txn_columns(columns: TxnColumns, anomalies: Sequence[Anomaly], initial: int | None) -> list[tuple[str, str]]:
    """Do what `_find_initial_candidates` does, for the columns of a large history of register transactions."""
    import numpy as np

    quoted = np.array(list(dict.fromkeys(index for anomaly in anomalies for index in anomaly.ops)), np.int64)
    # Find the successful transactions whose completions are quoted.
    by_done = np.argsort(columns.done)
    txns = by_done[np.searchsorted(columns.done, quoted, sorter=by_done).clip(max=len(by_done) - 1)]
    txns = txns[(columns.done[txns] == quoted) & (columns.outcome[txns] == TYPES.index(OK))]
    # Flatten the transactions: for each micro-op, `owner` is its transaction and `place` its row. f == 0 is a read.
    mop_txn = np.repeat(np.arange(len(columns.call)), columns.size)
    mop_row = np.repeat(columns.first - (np.cumsum(columns.size) - columns.size), columns.size) + np.arange(len(mop_txn))
    f, key, value = columns.f[mop_row], columns.key[mop_row], columns.value[mop_row]
    writes, reads = np.flatnonzero(f), np.flatnonzero((f == 0) & (columns.outcome[mop_txn] == TYPES.index(OK)))
    first_write = np.full(len(columns.key_texts[0]), len(columns.kind), np.int64)
    first_write[key[writes[::-1]]] = columns.call[mop_txn[writes[::-1]]]  # the first write of each key
    first_reads: dict[tuple[int, int], int] = {}
    for txn in txns.tolist():
        for m in range(int(columns.first[txn]), int(columns.first[txn] + columns.size[txn])):
            if columns.f[m] == 0:
                pair = int(columns.key[m]), int(columns.value[m])
                first_reads[pair] = min(int(columns.done[txn]), first_reads.get(pair, len(columns.kind)))
    # Drop each candidate whose value a write had begun to write before it was read.
    last = max(first_reads.values(), default=-1)
    candidate_key_writes = writes[np.isin(key[writes], [key_code for key_code, _ in first_reads])]
    for write_mop in candidate_key_writes.tolist():
        if first_reads.get((int(key[write_mop]), int(value[write_mop])), -1) > columns.call[mop_txn[write_mop]]:
            del first_reads[int(key[write_mop]), int(value[write_mop])]
    # Count the earlier reads that saw the assumed initial value before the first write of their key began.
    initial_read_ends = columns.done[mop_txn[reads[value[reads] == (NULL if initial is None else initial)]]]
    initial_read_keys = key[reads[value[reads] == (NULL if initial is None else initial)]]
    confirming_reads = int(((initial_read_ends < first_write[initial_read_keys]) & (initial_read_ends < last)).sum())
    pairs = [
        (to_json_value(columns.key_name(key_code)), to_json_value(columns.element(value_code))) for key_code, value_code in first_reads
    ]
    candidates = [(_to_json(key_name), _to_json(element)) for key_name, element in pairs]
    return candidates if confirming_reads <= len(candidates) else []


def _key_of(value: Any, keyed: bool) -> Any:
    """Return the key in an operation's value, or None. A pair counts as [key, value] only if `keyed`."""
    if has_named_key(value):
        return value["key"]
    return value[0] if keyed and is_pair(value) else None


def _iter_micro_ops(op: Op, key: Any) -> Iterator[tuple[str, str, str]]:
    """Yield ("r" or "w", key as JSON, value as JSON) for a register operation, or for each micro-op of a transaction."""
    if (
        isinstance(op.value, list)
        and op.value
        and all(isinstance(mop, list) and len(mop) == 3 and mop[0] in ("r", "w") for mop in op.value)
    ):
        yield from ((f, _to_json(mop_key), _to_json(value)) for f, mop_key, value in op.value)
        return
    value = _strip_key(op.value, key)
    if op.f == "cas" and is_pair(value):
        yield "r", _to_json(key), _to_json(value[0])
        yield "w", _to_json(key), _to_json(value[1])
    elif op.f in READS or op.f in ("write", "put"):
        yield "r" if op.f in READS else "w", _to_json(key), _to_json(value)


def _to_json(value: Any) -> str:
    return encode_canonically(value).decode()


def _strip_key(value: Any, key: Any) -> Any:
    """Return an operation's value without its key."""
    if has_named_key(value):
        return value.get("value")
    return value[1] if key is not None and is_pair(value) and value[0] == key else value


def _reads_null(history: History, anomaly: Anomaly) -> bool:
    return any(op.type == OK and op.f in READS and _strip_key(op.value, anomaly.key) is None for op in _get_quoted_ops(history, anomaly))


def _select_by_read(history: History, verdict: Verdict, text: str) -> list[Anomaly]:
    return [anomaly for anomaly in verdict.anomalies if _rests_on_read(history, text, anomaly)]


def _rests_on_read(history: History, text: str, anomaly: Anomaly) -> bool:
    """Return whether a quoted op read the value with this JSON text from a key that the anomaly is about."""
    if anomaly.type in ONE_READ_TYPES and "value" in anomaly.witness:
        return _to_json(anomaly.witness["value"]) == text
    keys = [anomaly.key, *(edge.get(name) for edge in anomaly.witness.get("edges", ()) for name in ("key", "seen"))]
    key_texts = {_to_json(key) for key in keys if key is not None}
    read_from = {key for key, value in _list_quoted_reads(history, anomaly) if value == text}
    return bool(read_from & key_texts if key_texts else read_from)


def _has_pairs(history: History, anomaly: Anomaly) -> bool:
    return all(is_pair(op.value) for op in _get_quoted_ops(history, anomaly) if op.f != "txn")


def fail_nil_reads(ops: Sequence[Op]) -> list[Op]:
    """Return the operations with every read of null marked as failed, because its result is unknown."""
    read_requests: dict[Any, Any] = {}
    rewritten = []
    for op in ops:
        if op.is_client and op.f in READS:
            if op.type == INVOKE:
                read_requests[op.process] = op.value
            elif op.type == OK and _is_nil_read(op.value, read_requests.get(op.process)):
                op = msgspec.structs.replace(op, type=FAIL)
        rewritten.append(op)
    return rewritten


@cached_parser
def apply_nil_option(history: History, nil: str) -> History:
    """Return the history as interpreted under the option `nil`."""
    return history if nil == "value" else History(fail_nil_reads(history.ops), history.header)


def _is_nil_read(response: Any, request: Any) -> bool:
    """Return whether a read returned null. With Jepsen's tuples that is [key, null] or, with versions, [key, [null, null]]."""
    value = response.get("value") if has_named_key(response) else response
    return value is None or (is_pair(value) and value[1] in (None, [None, None]) and value == request)
