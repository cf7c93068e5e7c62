"""Finds the failed operation that wrote the value of an anomaly.

Checkers drop failed operations, so such a value looks as if nobody had written it. Usually the client recorded `fail` for an outcome that
it could not know, such as a timeout, and only the failed operation reveals that. This understands the usual shapes of values: plain, keyed,
compare-and-set and micro-operations. It changes no verdict and no witness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from splitbrain.harness.check.interface.conform import REFUSAL
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.columns import TYPES, LazyOps
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key, is_pair

WRITES = frozenset({"write", "put", "add", "append", "enqueue", "push", "insert", "send", "broadcast", "w"})
UNWRITTEN_TYPES = frozenset({"unwritten-value", "future-read", "fresh", "garbage-read", "phantom-element", "G1a", "dirty-update"})
UNWRITTEN_MESSAGE = re.compile(r"never written|certainly failed")
MAY_HAVE_HAPPENED = re.compile(r"time.?out|timed.?out|deadline|reset|broken pipe|closed|\beof\b|unknown|indeterminate|indefinite", re.I)
NEVER_SENT = re.compile(r"connect(?!ion)|refused|not sent|^Definite", re.I)
WORDS = re.compile(r"(?<![#\w.-])-?\w+(?:[.-]\w+)*")
LINES_BEFORE, LINES_AFTER = 50_000, 5_000  # searched around the first unwritten value, so that a large history stays fast
LINES_BEFORE_OTHERS = 2_000  # searched before any other anomaly
Written = tuple[str, str]  # key and value as JSON


def annotate_failed_writes(history: History, anomalies: Sequence[Anomaly]) -> None:
    """Set `failed` on anomalies whose value only a failed operation wrote, and name that operation in their message."""
    unwritten = [
        candidate
        for candidate in anomalies
        if candidate.ops and ({candidate.type, candidate.kind} & UNWRITTEN_TYPES or UNWRITTEN_MESSAGE.search(candidate.message))
    ]
    if unwritten:
        _annotate_sole_writers(history, unwritten)
    for anomaly in anomalies:
        if anomaly.ops and not anomaly.failed and (anomaly.type == "nonlinearizable" or anomaly.kind == "too-high"):
            _annotate_possible_writer(history, anomaly)


def _annotate_possible_writer(history: History, anomaly: Anomaly) -> None:
    """For a value with several writers, or a sum: name a failed write that would explain it and may have taken effect."""
    last, is_sum = max(anomaly.ops), anomaly.kind == "too-high"
    read_pairs = {pair for index in anomaly.ops for pair in _iter_read(history.ops[index : index + 1][0])}
    message_words, keys = set(WORDS.findall(anomaly.message)), {key for key, _ in read_pairs}
    pending: dict[int | str, Op] = {}
    # Pair invocations with completions in the ops before the anomaly. For a sum, any earlier add may be the cause.
    for op in history.ops[max(0 if is_sum else min(anomaly.ops), last - LINES_BEFORE_OTHERS) : last]:
        if op.type == INVOKE:
            pending[op.process] = op
        elif (invoke := pending.pop(op.process, None)) is not None and op.type == FAIL and _may_have_taken_effect(op):
            for key, value in _iter_written(invoke):
                same_key = key in keys and (key or anomaly.key is None)
                # A sum does not show single values, so its key must do. Otherwise the value must have been read, and be quoted
                # in the anomaly's message.
                if same_key if is_sum else (key, value) in read_pairs and message_words.issuperset(WORDS.findall(value)):
                    anomaly.message = f"{anomaly.message.rstrip('.')}. {_describe(invoke, op, value)}"
                    return


def _may_have_taken_effect(failed: Op) -> bool:
    error = str(failed.error)
    return bool(MAY_HAVE_HAPPENED.search(error)) and not NEVER_SENT.search(error)


def _annotate_sole_writers(history: History, unwritten: Sequence[Anomaly]) -> None:
    """For each anomaly about a value that nobody wrote, name the failed operation that was its only possible writer."""
    first_position = min(max(candidate.ops) for candidate in unwritten)
    window = slice(max(0, first_position - LINES_BEFORE), first_position + LINES_AFTER)
    if not _may_have_failed_writer(history, window, unwritten):
        return
    failed_writers, first_other_write = _index_writes(history.ops[window])
    for anomaly in unwritten:
        last, message_words = max(anomaly.ops), set(WORDS.findall(anomaly.message))
        for index in anomaly.ops:
            for key, value in _iter_read(history.ops[index : index + 1][0]):
                # A read may return many values. Consider only one that the anomaly's message quotes.
                if anomaly.failed or (key, value) not in failed_writers or not message_words.issuperset(WORDS.findall(value)):
                    continue
                invoke, completion = failed_writers[key, value]
                # Blame the failed write only if it began before the anomaly showed, and no other write of the value did.
                # Positions say nothing about time in a history that is ordered only by session.
                begun_in_time = history.by_sessions or invoke.index < last
                if begun_in_time and first_other_write.get((key, value), last) >= last:
                    anomaly.failed = [invoke.index, completion.index]
                    anomaly.message = f"{anomaly.message.rstrip('.')}. {_describe(invoke, completion, value)}"


def _may_have_failed_writer(history: History, window: slice, unwritten: Sequence[Anomaly]) -> bool:
    """Return False if no failed op in the window wrote a value that these anomalies read.

    This is a cheap test for histories in arrays: it decodes only the failed ops.
    """
    ops = history.ops
    if not isinstance(ops, LazyOps) or ops.all is not None:
        return True
    failures = ops.columns.ops(window.start + (ops.columns.kind[window] == TYPES.index(FAIL)).nonzero()[0])
    if any(op.value in (None, []) and op.f in {*WRITES, "cas", "txn"} for op in failures):  # only the invocation has its value
        return True
    written = {pair for op in failures for pair in _iter_written(op)}
    return bool(written) and any(not written.isdisjoint(_iter_read(ops[index])) for anomaly in unwritten for index in anomaly.ops)


def _index_writes(ops: Sequence[Op]) -> tuple[dict[Written, tuple[Op, Op]], dict[Written, int]]:
    """Return the first failed writer of each value, and the position of its first writer that did not fail."""
    pending: dict[int | str, Op] = {}
    failed_writers: dict[Written, tuple[Op, Op]] = {}
    other_invocations: list[Op] = []
    for op in ops:
        if op.type == INVOKE:
            pending[op.process] = op
        elif (invoke := pending.pop(op.process, None)) is None or not op.is_client:
            continue
        elif op.type == FAIL:
            for written in _iter_written(invoke):
                failed_writers.setdefault(written, (invoke, op))
        else:
            other_invocations.append(invoke)
    first_invoked: dict[Written, int] = {}
    for invoke in [*other_invocations, *pending.values()] if failed_writers else ():
        for written in _iter_written(invoke):
            first_invoked[written] = min(invoke.index, first_invoked.get(written, invoke.index))
    return failed_writers, first_invoked


def _describe(invoke: Op, completion: Op, value: str) -> str:
    error = (
        "" if completion.error is None else (completion.error if isinstance(completion.error, str) else _to_json(completion.error))[:100]
    )
    subject = f"The {invoke.f} that wrote" if invoke.f not in WRITES else f"The {invoke.f} of"
    sentence = f"{subject} {value[:60]} by process {invoke.process} (#{invoke.index}-#{completion.index})"
    if completion.error == REFUSAL:
        return f"{sentence} was {REFUSAL}, which counts as a fail."
    sentence += " is recorded as fail"
    if not _may_have_taken_effect(completion):
        return sentence + (f", with error {error}." if error else ".")
    return f"{sentence}, with error {error}. If it may have taken effect, the client must record it as info."


def _iter_written(op: Op) -> Iterator[Written]:
    if _is_txn(op.value):
        yield from ((_to_json(key), _to_json(value)) for f, key, value in op.value if f in WRITES)
        return
    for key, value in _list_interpretations(op.value):
        if op.f in WRITES:
            yield key, _to_json(value)
        elif op.f == "cas" and is_pair(value):
            yield key, _to_json(value[1])


def _iter_read(op: Op) -> Iterator[Written]:
    """Yield the (key, value) pairs that a completion observed, including the elements of lists."""
    if op.type != OK or op.f in WRITES:
        return
    results = (
        [(_to_json(key), value) for f, key, value in op.value if f not in WRITES] if _is_txn(op.value) else _list_interpretations(op.value)
    )
    for key, value in results:
        if op.f == "cas" and is_pair(value):
            yield key, _to_json(value[0])
        elif value is not None:
            yield from ((key, _to_json(item)) for item in [value, *(value if isinstance(value, list) else ())])


def _list_interpretations(value: Any) -> list[tuple[str, Any]]:
    """Return (key, value) for each way to interpret an op's value: a pair may be a value, or a key with its value."""
    if has_named_key(value):
        return [(_to_json(value["key"]), value.get("value"))]
    return [("", value), *([(_to_json(value[0]), value[1])] if is_pair(value) else [])]


def _is_txn(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and all(isinstance(m, list) and len(m) == 3 and isinstance(m[0], str) for m in value)


def _to_json(value: Any) -> str:
    return msgspec.json.encode(value, enc_hook=str).decode()
