"""Draws a text sequence diagram of the messages around an anomaly, with a column for each node and a line for each message.

The operations show that something is wrong, and the messages show how it happened. The diagram has the requests and replies of the
anomaly's operations, and the messages between nodes about the same keys or values in that time. It is read from messages.jsonl and
history.jsonl in the run folder.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.events.messages import NetworkOpened
from splitbrain.harness.core.message import encode, is_client
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.messages import MESSAGES_FILE, JournalEntry

MAX_MESSAGES = 40
COLUMN_WIDTH = 9
MAX_BODY_CHARS = 60
MAX_ANOMALIES_TRIED = 3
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


class Window(NamedTuple):
    """A period on the network's clock, in ns."""

    first: int
    last: int

    def includes(self, entry: JournalEntry) -> bool:
        """Return whether a message was sent in this period."""
        return self.first <= entry.sent <= self.last


class RequestFilter(NamedTuple):
    """Recognizes the requests of an operation. `keys` finds its keys in a message's body, if it has any."""

    call: Call
    window: Window
    keys: re.Pattern[bytes] | None

    def matches(self, entry: JournalEntry, body: bytes) -> bool:
        """Return whether the operation may have sent this request."""
        if entry.dest != self.call.node or not self.window.includes(entry):
            return False
        if entry.body.get("type") not in REQUEST_TYPES.get(self.call.f, (self.call.f,)):
            return False
        return self.keys is None or bool(self.keys.search(body))


class PeerFilter(NamedTuple):
    """Recognizes the messages between nodes that mention the operations' keys or values."""

    windows: list[Window]
    values: re.Pattern[bytes] | None

    def matches(self, entry: JournalEntry, body: bytes) -> bool:
        """Return whether this message may concern the operations."""
        if self.values is None:
            return False
        return any(window.includes(entry) for window in self.windows) and bool(self.values.search(body))


def draw_anomaly_messages(folder: Path, anomaly: Anomaly) -> list[str]:
    """Return the lines of the anomaly's diagram, or [] if no recorded message relates to it."""
    path = folder / MESSAGES_FILE
    if not is_regular_file(path) or not anomaly.ops:
        return []
    try:
        calls = _read_calls(folder / "history.jsonl", anomaly.ops)
        network = read_events(folder / "events.jsonl").first(NetworkOpened)
        if not calls or network is None:
            return []
        chosen = _select_messages(path, network.time, calls)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, OSError):  # a damaged file
        return []
    return draw_messages(chosen, network.time) if chosen else []


def draw_first_diagram(folder: Path, anomalies: Sequence[Anomaly]) -> list[str]:
    """Return the description and diagram of the first anomaly that has related messages."""
    for anomaly in [anomaly for anomaly in anomalies if anomaly.ops][:MAX_ANOMALIES_TRIED]:
        if lines := draw_anomaly_messages(folder, anomaly):
            return [f"{anomaly.type}: {anomaly.message}", "", *lines]
    return []


def _read_calls(history: Path, indices: Sequence[int]) -> list[Call]:
    """Read only the anomaly's operations from the history."""
    wanted = set(indices)
    decode = msgspec.json.Decoder(Op).decode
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
    """Return the operations' requests, the replies to those, and related messages between nodes, ordered by send time."""
    requests = [_make_request_filter(call, network_start_ns) for call in calls]
    overall = Window(min(request.window.first for request in requests), max(request.window.last for request in requests))
    peers = _make_peer_filter(requests, overall)
    client_messages = []
    peer_messages = []
    request_ids: set[tuple[str, Any]] = set()  # (client, msg_id)
    for entry, body in _read_journal(path, overall):
        if is_client(entry.src):
            if any(request.matches(entry, body) for request in requests):
                client_messages.append(entry)
                request_ids.add((entry.src, entry.body.get("msg_id")))
        elif is_client(entry.dest):
            if (entry.dest, entry.body.get("in_reply_to")) in request_ids:
                client_messages.append(entry)
        elif peers.matches(entry, body):
            peer_messages.append(entry)
    # Clients' messages have priority. Messages between nodes fill the remaining lines.
    room = max(0, MAX_MESSAGES - len(client_messages))
    return sorted([*client_messages, *peer_messages[:room]], key=lambda entry: entry.sent)


def _make_request_filter(call: Call, network_start_ns: int) -> RequestFilter:
    window = Window(call.began - network_start_ns - EARLY_NS, call.ended - network_start_ns + LATE_NS)
    return RequestFilter(call, window, _compile_value_pattern(_list_keys(call)))


def _make_peer_filter(requests: Sequence[RequestFilter], overall: Window) -> PeerFilter:
    # An added element can be gossiped at any time.
    if added := [request.call.value for request in requests if request.call.f == "add"]:
        return PeerFilter([overall], _compile_value_pattern(added[:1]))
    keys = [key for request in requests for key in _list_keys(request.call)]
    return PeerFilter([request.window for request in requests], _compile_value_pattern(keys))


def _read_journal(path: Path, window: Window) -> Iterator[tuple[JournalEntry, bytes]]:
    """Yield each message that was sent in a period, with the JSON text of its body. Damaged lines are skipped."""
    decode = msgspec.json.Decoder(JournalEntry).decode
    with path.open("rb") as file:
        for line in file:
            try:
                entry = decode(line)
            except (msgspec.MsgspecError, UnicodeDecodeError):
                continue
            if entry.sent > window.last + MAX_LATENCY_NS:  # the file is ordered by arrival time
                return
            if window.includes(entry):
                yield entry, line.partition(b'"body":')[2]


def draw_messages(entries: Sequence[JournalEntry], network_start_ns: int = 0) -> list[str]:
    """Return a line for each message. The second argument is the run time, in ns, at which the network's clock starts."""
    names = {name: None for entry in entries for name in (entry.src, entry.dest)}
    # Columns: clients first, then nodes n1, n2, ..., then other services.
    order = sorted(names, key=lambda name: (not is_client(name), not re.fullmatch(r"n\d+", name), len(name), name))
    column = {name: COLUMN_WIDTH // 2 + i * COLUMN_WIDTH for i, name in enumerate(order)}
    lines = [f"{'':>10}  " + "".join(name.center(COLUMN_WIDTH) for name in order).rstrip()]
    for entry in entries[:MAX_MESSAGES]:
        arrow = draw_arrow(entry.src, entry.dest, column, bool(entry.lost))
        line = f"{(entry.sent + network_start_ns) / 1e9:>8.3f} s  {arrow}  {_format_body(entry.body)}"
        if note := _describe_delivery(entry):
            line += f"  {note}"
        lines.append(line)
    if len(entries) > MAX_MESSAGES:
        lines.append(f"{'':>10}  and {format_count(len(entries) - MAX_MESSAGES, 'more message')}: {MESSAGES_FILE}")
    return lines


def draw_lifelines(column: Mapping[str, int]) -> str:
    """Draw a line without a message. `column` has the position of each lifeline."""
    return "".join("│" if i in column.values() else " " for i in range(COLUMN_WIDTH * len(column)))


def draw_arrow(source: str, destination: str, column: Mapping[str, int], is_lost: bool = False) -> str:
    """Draw a message across the lifelines."""
    lane = list(draw_lifelines(column))
    start, end = column[source], column[destination]
    step = 1 if end > start else -1
    stop = end
    tip = ">" if step > 0 else "<"
    # The arrow of a lost message stops short of its destination.
    if is_lost:
        stop -= 3 * step
        tip = "x"
    for i in range(start + step, stop, step):
        lane[i] = "┼" if lane[i] == "│" else "─"
    lane[start] = "├" if step > 0 else "┤"
    if start != end:
        lane[stop - step] = tip
    return "".join(lane)


def _describe_delivery(entry: JournalEntry) -> str:
    """Return why a message was lost, or its latency unless that rounds to 0 ms."""
    if entry.lost:
        return f"LOST: {entry.lost}"
    latency_ns = entry.came - entry.sent
    return f"{latency_ns / 1e6:.0f} ms" if latency_ns > 5e5 else ""


def _format_body(body: Any) -> str:
    """Return a short form of a message body."""
    if not isinstance(body, dict):
        return escape_line(encode(body).decode())[:MAX_BODY_CHARS]
    fields = " ".join(f"{name}={encode(value).decode()}" for name, value in body.items() if name not in HIDDEN_FIELDS)
    text = escape_line(f"{body.get('type', '')} {fields}".strip())
    return text if len(text) <= MAX_BODY_CHARS else text[: MAX_BODY_CHARS - 1] + "…"
