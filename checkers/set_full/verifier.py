"""Verifies a witness from the history alone.

This second, simple implementation must agree that the quoted reads show the violation. It shares no code with sweep.py or classify.py, and
checks every operation of the history for the one element.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import Call, History


class _Op(NamedTuple):
    """An operation that did not fail. `ret` is None unless it succeeded, and `value` is the element, or the list that a read returned."""

    f: str
    call: int
    ret: int | None
    value: Any
    process: int | str


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted reads are in the history and show the anomaly. It takes one pass over the history."""
    witness = anomaly.witness
    key = anomaly.key
    ops = [_parse_op(call, key) for call in history.calls() if call.outcome != "fail" and (key is None or _is_same(_get_key(call), key))]
    reads = [op for op in ops if op.f == "read" and op.ret is not None]
    if anomaly.type == "nonlinearizable":
        return _verify_pair(witness, ops, [op for op in reads if op.call in witness["reads"]])
    element = witness["element"]
    changes = [op for op in ops if op.f != "read" and _is_same(op.value, element)]
    adds, removes = [op for op in changes if op.f == "add"], [op for op in changes if op.f == "remove"]
    quoted = [op for op in reads if op.call in witness["reads"]]
    if len(quoted) != len(witness["reads"]):
        return False
    reads_with_element = [op for op in reads if _count(op, element) and any(add.call < _ret(op) for add in adds)]
    if anomaly.type == "phantom-element":
        return bool(quoted) and all(_count(r, element) and not any(a.call < _ret(r) for a in adds) for r in quoted)
    if anomaly.type == "duplicate-element":
        return bool(quoted) and all(_count(r, element) > 1 for r in quoted)
    if anomaly.type == "resurrected":
        return bool(quoted) and all(_count(r, element) > 0 and _was_removed(r, adds, removes) for r in quoted)
    # The other types depend on when the element became known: at its first acknowledged add, or the first read that has it.
    known = min([op.ret for op in adds if op.ret is not None] + [_ret(op) for op in reads_with_element], default=None)
    if known is None or known != witness["known"]:
        return False
    if anomaly.type == "never-read":
        return not removes and not reads_with_element and all(r.call < known for r in reads)
    # Each quoted read must miss the element, begin after it was known, and end before any remove of it began. The element
    # is stale if a read that may be later has it, and lost if none does or the quoted reads are final.
    all_miss = all(not _count(r, element) and known < r.call and not any(remove.call < _ret(r) for remove in removes) for r in quoted)
    later_reads_with_element = [r for r in reads_with_element if _ret(r) > max((quoted_read.call for quoted_read in quoted), default=0)]
    if anomaly.type == "stale-read":
        sessions_confirmed = all(_contradicts(violation, element, ops, removes) for violation in witness.get("own", ()))
        return bool(quoted) and all_miss and bool(later_reads_with_element or witness.get("undecided")) and sessions_confirmed
    return bool(quoted) and all_miss and (bool(witness["final"]) or not later_reads_with_element)


def _contradicts(violation: dict[str, Any], element: Any, ops: list[_Op], removes: list[_Op]) -> bool:
    """Return whether a read misses an element that its own process had added or read before it began.

    `violation` has the keys guarantee, read and before; the last two are the invocations of that read and of the earlier operation.
    """
    read, before = (next(op for op in ops if op.call == violation[name]) for name in ("read", "before"))
    if violation["guarantee"] == "read-your-writes":
        had = before.f == "add" and _is_same(before.value, element)
    else:
        had = before.f == "read" and _count(before, element) > 0
    ordered = before.ret is not None and before.ret < read.call and before.process == read.process and read.ret is not None
    return had and ordered and read.f == "read" and not _count(read, element) and not removes


def _verify_pair(witness: dict[str, Any], ops: list[_Op], quoted: list[_Op]) -> bool:
    """Return whether two reads each have an element that the other misses, or one read has a later element and misses an earlier one."""
    first, second = witness["elements"]
    if any(op.f == "remove" and _is_same(op.value, first) for op in ops):
        return False
    if witness["rule"] == "fork":
        has = [(_count(r, first) > 0, _count(r, second) > 0) for r in quoted]
        return sorted(has) == [(False, True), (True, False)] and not any(op.f == "remove" and _is_same(op.value, second) for op in ops)
    add_calls = [op.call for op in ops if op.f == "add" and _is_same(op.value, second)]
    known_positions = [op.ret for op in ops if op.f == "add" and _is_same(op.value, first) and op.ret is not None]
    known_positions += [_ret(op) for op in ops if op.f == "read" and op.ret is not None and _count(op, first)]
    earlier = bool(add_calls) and any(moment < min(add_calls) for moment in known_positions)
    return len(quoted) == 1 and earlier and _count(quoted[0], second) > 0 and not _count(quoted[0], first)


def _was_removed(read: _Op, adds: list[_Op], removes: list[_Op]) -> bool:
    """Return whether some remove completed before the read began, and began after every add that could affect the read had completed."""
    before = [remove for remove in removes if remove.ret is not None and remove.ret < read.call]
    started = [a for a in adds if a.call < _ret(read)]
    return bool(started) and any(all(a.ret is not None and a.ret < remove.call for a in started) for remove in before)


def _parse_op(call: Call, key: Any) -> _Op:
    ok = call.completion is not None and call.completion.type == "ok"
    value = call.completion.value if call.completion is not None and ok and call.invoke.f == "read" else call.invoke.value
    if key is not None and isinstance(value, dict):
        value = value.get("value")
    elif key is not None and isinstance(call.invoke.value, list):  # with a named key, a result may come without it
        value = value and value[1]
    return _Op(
        call.invoke.f, call.invoke.index, call.completion.index if call.completion is not None and ok else None, value, call.invoke.process
    )


def _get_key(call: Call) -> Any:
    """Return an operation's key, from {"key": k, "value": v} or from Jepsen's [k, v]."""
    value = call.invoke.value
    return value.get("key") if isinstance(value, dict) else value[0] if isinstance(value, list) and value else None


def _ret(op: _Op) -> int:
    assert op.ret is not None
    return op.ret


def _count(read: _Op, element: Any) -> int:
    values = read.value or ()
    return sum(_is_same(value, element) for value in values if value == element) if element in values else 0


def _is_same(a: Any, b: Any) -> bool:
    """Return whether two JSON values are equal in type and value: 1 is neither true nor 1.0."""
    if type(a) is not type(b):
        return False
    if isinstance(a, list):
        return len(a) == len(b) and all(map(_is_same, a, b))
    if isinstance(a, dict):
        return a.keys() == b.keys() and all(_is_same(value, b[key]) for key, value in a.items())
    return bool(a == b)
