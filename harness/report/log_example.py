"""Formats the sends and polls in a verdict's example. Of a poll, it shows the anomaly's topic, around the records in question."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.values import format_value


def format_log_operation(done: Op, anomaly: Anomaly, cited: Sequence[Op]) -> str:
    """Format a completion, as in `send 7 to log0: acknowledged at offset 9`. Return "" unless it has only successful sends and polls."""
    steps = _list_steps(done)
    if not steps or anomaly.key is None:
        return ""
    topic, values = str(anomaly.key), anomaly.witness.get("values") or []
    sends = [step for op in cited for step in _list_steps(op) if _is_send(step)]
    offsets = [offset for _, key, (offset, value) in sends if str(key) == topic and value in values and offset is not None]
    parts = []
    for step in steps:
        if _is_send(step):
            _, key, (offset, value) = step
            parts.append(f"send {format_value(value)} to {format_value(key)}: acknowledged{_format_offset(offset)}")
        else:
            parts.append(f"poll of {format_value(topic)}: returned {_format_records(step[1].get(topic, []), values, offsets)}")
    return "; ".join(parts)


def _list_steps(op: Op) -> list[Any]:
    if op.type != OK or not isinstance(op.value, list):
        return []
    return op.value if all(_is_send(step) or _is_poll(step) for step in op.value) else []


def _is_send(step: Any) -> bool:
    match step:
        case ["send", _, record]:
            return _is_record(record)
    return False


def _is_poll(step: Any) -> bool:
    match step:
        case ["poll", dict(topics)]:
            return all(isinstance(records, list) and all(map(_is_record, records)) for records in topics.values())
    return False


def _is_record(record: Any) -> bool:
    return isinstance(record, list) and len(record) == 2 and isinstance(record[0], int | None)


def _format_records(records: Sequence[Any], values: Sequence[Any], offsets: Sequence[int]) -> str:
    """List the first and the last record, those with these values, and the two between which each of these offsets belongs."""
    shown = {0, len(records) - 1}
    shown.update(place for place, (_, value) in enumerate(records) if value in values)
    for wanted in offsets:
        earlier = sum(offset is not None and offset < wanted for offset, _ in records)
        shown.update((earlier - 1, earlier))
    parts = []
    for place, (offset, value) in enumerate(records):
        if place in shown:
            parts.append(format_value(value) + _format_offset(offset))
        elif place - 1 in shown:
            parts.append("…")
    return ", ".join(parts) or "nothing"


def _format_offset(offset: int | None) -> str:
    return "" if offset is None else f" at offset {offset}"
