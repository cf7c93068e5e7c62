"""Draws a text sequence diagram of the messages around an anomaly, with a column for each node and a line for each message.

The operations show that something is wrong, and the messages show how it happened. The diagram has the requests and replies of the
anomaly's operations, and the messages between nodes about the same keys or values in that time. It is read from messages.jsonl and
history.jsonl in the run folder.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.message import encode, is_client
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.verdict import Anomaly
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.messages import MESSAGES_FILE, JournalEntry

MAX_MESSAGES, COLUMN_WIDTH, MAX_BODY_CHARS, MAX_ANOMALIES_TRIED = 40, 9, 60, 3
MAX_LATENCY_NS = 60 * 10**9
EARLY_NS, LATE_NS = 2_000_000, 5_000_000  # an operation is recorded a little before its request is sent, and after its answer came
HIDDEN_FIELDS = frozenset({"type", "msg_id", "in_reply_to"})
REQUEST_TYPES = {  # operation name -> message types of its requests
    "add": ("broadcast", "add"),
    "poll": ("poll",),
    "assign": ("list_committed_offsets",),
}
_NUMBER = re.compile(r"\d+$")


class Call(NamedTuple):
    """An operation of the anomaly."""

    f: str
    node: str | None
    began: int
    ended: int
    value: Any


def draw_anomaly_messages(folder: Path, anomaly: Anomaly) -> list[str]:
    """Return the lines of the anomaly's diagram, or [] if no recorded message relates to it."""
    path = folder / MESSAGES_FILE
    if not is_regular_file(path) or not anomaly.ops:
        return []
    try:
        calls = _read_calls(folder / "history.jsonl", anomaly.ops)
        network_start_ns = next((event["time"] for event in read_events(folder / "events.jsonl") if event["event"] == "network"), None)
        if not calls or network_start_ns is None:
            return []
        chosen = _select_messages(path, network_start_ns, calls)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, OSError):  # a damaged file
        return []
    return draw_messages(chosen, network_start_ns) if chosen else []


def draw_first_diagram(folder: Path, anomalies: Sequence[Anomaly]) -> list[str]:
    """Return the description and diagram of the first anomaly that has related messages."""
    for anomaly in [anomaly for anomaly in anomalies if anomaly.ops][:MAX_ANOMALIES_TRIED]:
        if lines := draw_anomaly_messages(folder, anomaly):
            return [f"{anomaly.type}: {anomaly.message}", "", *lines]
    return []


def _read_calls(history: Path, indices: Sequence[int]) -> list[Call]:
    """Read only the anomaly's operations from the history."""
    wanted, decode = set(indices), msgspec.json.Decoder(Op).decode
    pending: dict[int | str, Op] = {}
    calls = []
    with history.open("rb") as file:
        file.readline()  # its header
        for index, line in enumerate(file):
            if index > max(wanted):
                break
            if index not in wanted:
                continue
            op = decode(line)
            if op.type == INVOKE:
                pending[op.process] = op
            elif (invocation := pending.pop(op.process, None)) is not None:
                value = invocation.value if op.f in ("add", "write", "cas", "echo") else op.value
                calls.append(Call(op.f, op.node or invocation.node, invocation.time, op.time, value))
    # An operation without a completion is assumed to last 10 s.
    calls += [Call(op.f, op.node, op.time, op.time + 10**10, op.value) for op in pending.values()]
    return sorted(calls, key=lambda call: call.began)


def _compile_value_pattern(values: Iterable[Any]) -> re.Pattern[bytes] | None:
    """Return a regex that finds any of these keys or values in a message body, or None if there are none.

    Nodes see only the number at the end of our keys.
    """
    numbers = ((value, _NUMBER.search(value) if isinstance(value, str) else None) for value in values)
    texts = dict.fromkeys(number[0].encode() if number else encode(value) for value, number in numbers)
    return re.compile(rb"(?<![\w.])(?:%s)(?![\w.])" % b"|".join(map(re.escape, texts))) if texts else None


def _list_keys(call: Call) -> Iterable[Any]:
    """Return the keys that an operation concerns or, for an add, its element."""
    value = call.value
    if isinstance(value, Mapping) and "key" in value:
        return [value["key"]]
    if call.f in ("txn", "send") and isinstance(value, list):
        return [mop[1] for mop in value if len(mop) > 1 and isinstance(mop[1], str)]
    if call.f == "poll" and value and len(value[0]) > 1:
        return list(value[0][1])
    return [value] if call.f == "add" else []


def _select_messages(path: Path, network_start_ns: int, calls: Sequence[Call]) -> list[JournalEntry]:
    """Return the messages to show, ordered by send time."""
    added_elements = [call.value for call in calls if call.f == "add"][:1]
    # Convert the operations' times to the network's clock.
    spans = [(call.began - network_start_ns - EARLY_NS, call.ended - network_start_ns + LATE_NS) for call in calls]
    overall_span = (min(first for first, _ in spans), max(last for _, last in spans))
    call_filters = [(call, span, _compile_value_pattern(_list_keys(call))) for call, span in zip(calls, spans, strict=True)]
    value_pattern = _compile_value_pattern(added_elements or [key for call in calls for key in _list_keys(call)])
    windows = [overall_span] if added_elements else spans  # an added element can be gossiped at any time
    decode = msgspec.json.Decoder(JournalEntry).decode
    peer_messages, client_messages, request_ids = [], [], dict[tuple[str, Any], None]()
    with path.open("rb") as file:
        for line in file:
            try:
                entry = decode(line)
            except (msgspec.MsgspecError, UnicodeDecodeError):
                continue
            if entry.sent > overall_span[1] + MAX_LATENCY_NS:  # the file is ordered by arrival time
                break
            if not overall_span[0] <= entry.sent <= overall_span[1]:
                continue
            body = line.partition(b'"body":')[2]
            # Keep the operations' requests, the replies to those, and messages between nodes that mention the same keys or values.
            if is_client(entry.src):
                if any(_is_request_of(entry, call, span) and (keys is None or keys.search(body)) for call, span, keys in call_filters):
                    client_messages.append(entry)
                    request_ids[entry.src, entry.body.get("msg_id")] = None
            elif is_client(entry.dest):
                if (entry.dest, entry.body.get("in_reply_to")) in request_ids:
                    client_messages.append(entry)
            elif value_pattern is not None and any(first <= entry.sent <= last for first, last in windows) and value_pattern.search(body):
                peer_messages.append(entry)
    # Clients' messages have priority. Messages between nodes fill the remaining lines.
    return sorted([*client_messages, *peer_messages[: max(0, MAX_MESSAGES - len(client_messages))]], key=lambda entry: entry.sent)


def _is_request_of(entry: JournalEntry, call: Call, span: tuple[int, int]) -> bool:
    """Return whether the operation may have sent this request."""
    return entry.dest == call.node and span[0] <= entry.sent <= span[1] and entry.body.get("type") in REQUEST_TYPES.get(call.f, (call.f,))


def draw_messages(entries: Sequence[JournalEntry], network_start_ns: int = 0) -> list[str]:
    """Return a line for each message. The second argument is the run time, in ns, at which the network's clock starts."""
    names = {name: None for entry in entries for name in (entry.src, entry.dest)}
    # Columns: clients first, then nodes n1, n2, ..., then other services.
    order = sorted(names, key=lambda name: (not is_client(name), not re.fullmatch(r"n\d+", name), len(name), name))
    column = {name: COLUMN_WIDTH // 2 + i * COLUMN_WIDTH for i, name in enumerate(order)}
    lines = [f"{'':>10}  " + "".join(name.center(COLUMN_WIDTH) for name in order).rstrip()]
    for entry in entries[:MAX_MESSAGES]:
        lane = [" "] * (COLUMN_WIDTH * len(order))
        for i in column.values():
            lane[i] = "│"
        start, end = column[entry.src], column[entry.dest]
        step = 1 if end > start else -1
        # The arrow of a lost message stops short of its destination.
        stop = end - 3 * step if entry.lost else end
        for i in range(start + step, stop, step):
            lane[i] = "┼" if lane[i] == "│" else "─"
        lane[start] = "├" if step > 0 else "┤"
        if start != end:
            lane[stop - step] = "x" if entry.lost else ">" if step > 0 else "<"
        note = f"LOST: {entry.lost}" if entry.lost else f"{(entry.came - entry.sent) / 1e6:.0f} ms" if entry.came - entry.sent > 5e5 else ""
        lines.append(
            f"{(entry.sent + network_start_ns) / 1e9:>8.3f} s  {''.join(lane)}  {_format_body(entry.body)}{'  ' if note else ''}{note}"
        )
    if len(entries) > MAX_MESSAGES:
        lines.append(f"{'':>10}  and {format_count(len(entries) - MAX_MESSAGES, 'more message')}: {MESSAGES_FILE}")
    return lines


def _format_body(body: Any) -> str:
    """Return a short form of a message body."""
    if not isinstance(body, dict):
        return escape_line(encode(body).decode())[:MAX_BODY_CHARS]
    fields = " ".join(f"{name}={encode(value).decode()}" for name, value in body.items() if name not in HIDDEN_FIELDS)
    text = escape_line(f"{body.get('type', '')} {fields}".strip())
    return text if len(text) <= MAX_BODY_CHARS else text[: MAX_BODY_CHARS - 1] + "…"
