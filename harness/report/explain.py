"""Explains an anomaly in full: its message, its operations as a timeline and a list, and the reason for each edge or state.

`check` says what is wrong. Users need these details to verify it or to fix the system. Nothing is decided here.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.util.formatting import escape_line, shorten
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.report.key_names import strip_prefix
from splitbrain.harness.report.statements import format_sql
from splitbrain.harness.report.summary import WIDTH

TIMELINE_COLUMNS = 56  # columns of the picture
DECODE_BATCH = 4096  # operations decoded at a time
MAX_OPERATIONS = 40  # operations that are drawn and listed
MIN_DATE_NS = 10**18  # the year 2001 as a Unix time; no clock that counts from the start of a test gets this far
TIMELINE_HEADING = "Timeline (time runs to the right; … marks an unknown end):"
SESSIONS_HEADING = "By session (ordered within each session; the order between sessions is unknown):"


class Bar(NamedTuple):
    """An operation on the timeline. `begin` and `end` are its events' ranks among all drawn events; `end` is None if it is unknown."""

    invoke: Op
    done: Op | None
    begin: int
    end: int | None


def explain_anomaly(anomaly: Anomaly, history: History, key_prefix: str = "") -> str:
    """Return everything that is known about an anomaly, as text. `key_prefix` is removed from keys."""
    lines = [
        *_format_heading(anomaly),
        *_format_operations(anomaly, history, key_prefix),
        *_format_proof(anomaly),
        *_format_reach(anomaly),
        *_format_circumstances(anomaly),
    ]
    # A quoted log line stays as the node wrote it.
    return "\n".join(escape_line(line if LOGGED_MARKER in line else strip_prefix(line, key_prefix)) for line in lines)


def _format_heading(anomaly: Anomaly) -> list[str]:
    title = anomaly.type
    if anomaly.kind:
        title += f" ({anomaly.kind})"
    if anomaly.key is not None:
        title += f", key {_format_key(anomaly.key)}"
    return [title, "", *textwrap.wrap(escape_line(anomaly.message), WIDTH, initial_indent="  ", subsequent_indent="  ")]


def _format_operations(anomaly: Anomaly, history: History, key_prefix: str) -> list[str]:
    """Return the cited operations as a timeline, and as a list."""
    ops = _load_ops(history, _list_cited_indices(anomaly))
    if not ops:
        return []
    if key_prefix:  # before values are shortened and aligned
        ops = [msgspec.structs.replace(op, value=_strip_keys(op.value, key_prefix)) for op in ops]
    lines = []
    bars = build_bars(ops)
    if len(bars) > 1:  # a single bar shows no order
        heading = SESSIONS_HEADING if history.by_sessions else TIMELINE_HEADING
        lines += ["", f"  {heading}", "", *(f"  {line}" for line in draw_timeline(bars))]
    lines += ["", "  Operations, by index in the history:", "", *(f"  {line}" for line in format_op_list(ops))]
    if len(anomaly.ops) > len(ops):
        lines.append(f"  … and {len(anomaly.ops) - len(ops)} more")
    return lines


def _format_proof(anomaly: Anomaly) -> list[str]:
    """Return why the operations are an anomaly, in each form that its checker has given."""
    lines = []
    if explanation := anomaly.witness.get("story"):
        lines += ["", "  In terms of the model:", ""]
        lines += textwrap.wrap(str(explanation), WIDTH, initial_indent="    ", subsequent_indent="    ")
    lines += _format_edges(anomaly.witness)
    lines += _format_states(anomaly.witness)
    if anomaly.sql is not None:
        lines += ["", *(f"  {line}" for line in format_sql(anomaly.sql))]
    return lines


def _format_reach(anomaly: Anomaly) -> list[str]:
    """Return which models the anomaly rules out, and under which assumptions."""
    lines = []
    if anomaly.rules_out:
        lines += ["", *_wrap_list("  Models ruled out: ", anomaly.rules_out)]
    for assumption in anomaly.rests_on:
        lines += ["", *textwrap.wrap(f"Assumption: {assumption}", WIDTH, initial_indent="  ", subsequent_indent="  ")]
    return lines


def _format_circumstances(anomaly: Anomaly) -> list[str]:
    """Return the faults that were active, and what the nodes logged."""
    lines = []
    if anomaly.faults:
        parts = [down.text() for down in anomaly.all_down] + anomaly.faults
        lines += ["", "  Active faults, most likely cause first:", *(f"    {fault}" for fault in parts)]
    if anomaly.wrote:
        lines += ["", "  Node logs at that time:", *(f"    {line}" for line in format_log_quotes(anomaly))]
    return lines


def _strip_keys(value: Any, prefix: str) -> Any:
    """Return an operation's value with the prefix removed from the keys in it."""
    if isinstance(value, dict):
        return {_strip_keys(key, prefix): _strip_keys(item, prefix) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_strip_keys(item, prefix) for item in value]
    return strip_prefix(value, prefix) if isinstance(value, str) else value


def format_log_quotes(anomaly: Anomaly) -> list[str]:
    """Return the node log lines that the anomaly quotes, in time order."""
    return [f"{line.node} at {line.at_s:.1f} s{LOGGED_MARKER}{line.text}" for line in sorted(anomaly.wrote, key=lambda line: line.at_s)]


def list_anomaly_bars(anomaly: Anomaly, history: History) -> list[Bar]:
    """Return the client operations that an anomaly cites, in invocation order."""
    return build_bars(_load_ops(history, _list_cited_indices(anomaly)))


def _list_cited_indices(anomaly: Anomaly) -> list[int]:
    return list(dict.fromkeys([*anomaly.ops[: 2 * MAX_OPERATIONS], *anomaly.failed]))


def format_bar_label(bar: Bar) -> str:
    """Return a label such as `process 3 on n1  write 7`."""
    return f"{_format_process(bar.invoke)}  {_format_operation(bar)}"


def _load_ops(history: History, indices: Sequence[int]) -> list[Op]:
    """Return the operations at these indices, plus the completions of invocations that are cited without one."""
    quoted = [history.ops[index : index + 1][0] for index in indices if 0 <= index < len(history)]
    seen = {op.index for op in quoted}
    last_invocation: dict[int | str, int] = {}  # process -> its latest cited invocation
    unpaired: set[int] = set()
    for op in sorted(quoted, key=lambda op: op.index):
        if op.type == INVOKE:
            unpaired.add(op.index)
            last_invocation[op.process] = op.index
        elif op.process in last_invocation:
            unpaired.discard(last_invocation[op.process])
    return quoted + [op for op in _find_completions(history, unpaired) if op.index not in seen]


def _find_completions(history: History, unpaired: set[int]) -> list[Op]:
    """Return the completions of these invocations, where they exist. This scans the history once, up to the last of them."""
    pending: dict[int | str, int] = {}
    completions: list[Op] = []
    offset = min(unpaired, default=len(history))
    while unpaired and offset < len(history):
        for op in history.ops[offset : offset + DECODE_BATCH]:  # reads only as much of a large history as needed
            if op.type == INVOKE and op.index in unpaired:
                pending[op.process] = op.index
            elif (invoke_index := pending.pop(op.process, None)) is not None:
                unpaired.discard(invoke_index)
                if op.type != INVOKE:
                    completions.append(op)
        offset += DECODE_BATCH
    return completions


def build_bars(ops: Sequence[Op]) -> list[Bar]:
    """Pair invocations with their completions, and return the bars in invocation order."""
    rank = {index: position for position, index in enumerate(sorted(op.index for op in ops))}
    pending: dict[int | str, Op] = {}
    bars: list[Bar] = []
    for op in sorted(ops, key=lambda op: op.index):
        if op.type == INVOKE:
            pending[op.process] = op
        elif (invoke := pending.pop(op.process, None)) is not None:
            bars.append(Bar(invoke, op, rank[invoke.index], rank[op.index] if op.type in (OK, "fail") else None))
    bars += [Bar(invoke, None, rank[invoke.index], None) for invoke in pending.values()]
    return sorted(bars, key=lambda bar: bar.begin)


def draw_timeline(bars: Sequence[Bar]) -> Iterable[str]:
    """Yield a line for each operation, with its label and its interval relative to the others."""
    last_rank = max([bar.begin for bar in bars] + [bar.end for bar in bars if bar.end is not None])
    step = min(6.0, (TIMELINE_COLUMNS - 4) / max(1, last_rank))
    labels = [format_bar_label(bar) for bar in bars]
    width = min(52, max(map(len, labels)))
    for bar, bar_label in zip(bars, labels, strict=True):
        begin = round(bar.begin * step)
        end = round(bar.end * step) if bar.end is not None else round(last_rank * step) + 2
        line = " " * begin + "├" + "─" * max(0, end - begin - 1) + ("┤" if bar.end is not None else "…")
        yield f"{bar_label[:width]:<{width}}  {line}"


def format_op_list(ops: Iterable[Op]) -> Iterable[str]:
    """Yield a line for each history entry, with its index, time, process and content."""
    ops = sorted(ops, key=lambda op: op.index)
    timed = any(op.time for op in ops)
    format_time = _format_date if all(op.time >= MIN_DATE_NS for op in ops) else _format_seconds
    for op in ops:
        error = f"  error {_format_value(op.error)}" if op.error is not None else ""
        time = f"{format_time(op.time)}  " if timed else ""
        yield f"#{op.index:<8} {time}{_format_process(op):<18} {op.type:<6} {op.f} {_format_value(op.value)}{error}"


def _format_seconds(time_ns: int) -> str:
    return f"{time_ns / 1e9:>10.4f} s"


def _format_date(time_ns: int) -> str:
    date = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=round(time_ns, -3) // 1000)
    return f"{date:%Y-%m-%dT%H:%M:%S.%f}Z"


def _format_process(op: Op) -> str:
    return f"process {op.process}" + (f" on {op.node}" if op.node else "")


def _format_operation(bar: Bar) -> str:
    invocation = bar.invoke
    completion = bar.done
    value = completion.value if completion is not None and completion.value is not None else invocation.value
    outcome = (
        "" if completion is not None and completion.type == OK else " ?" if completion is None or completion.type != "fail" else " failed"
    )
    is_scalar = invocation.value is not None and not isinstance(invocation.value, list | dict)
    argument = f"{_format_value(invocation.value, 16)} → " if is_scalar and _format_value(value) != _format_value(invocation.value) else ""
    return f"{invocation.f} {argument}{_format_value(value, 34)}{outcome}"


def _format_key(key: Any) -> str:
    return key if isinstance(key, str) else _format_value(key, 40)


def _format_value(value: Any, max_chars: int = 90) -> str:
    if isinstance(value, dict) and value.keys() == {"key", "value"}:
        return f"{_format_key(value['key'])}: {_format_value(value['value'], max_chars)}"
    return shorten(msgspec.json.encode(value, enc_hook=str).decode(), max_chars, 12)  # as in the history


def _format_edges(witness: dict[str, Any]) -> list[str]:
    edges = witness.get("edges") or []
    if not edges:
        return []
    lines = ["", "  The cycle, edge by edge:", ""]
    for edge in edges:
        parts = textwrap.wrap(str(edge.get("why", "")), WIDTH - 26) or [""]
        arrow = f"{edge.get('from')} ─{edge.get('kind')}→ {edge.get('to')}"
        lines += [f"    {arrow:<20} {parts[0]}", *(" " * 25 + more for more in parts[1:])]
    first = edges[0].get("from")
    return [*lines, f"    so {first} would have to come before itself."]


def _format_states(witness: dict[str, Any]) -> list[str]:
    """Describe the states that were possible before the witness of a linearizability violation, and why each operation can or cannot come
    next.

    The witness's `starts` lists the states, each with the pending operations that had already `acted`. `stuck` is the operation that could
    not be placed. Each entry of `next` has a candidate (`call`) and the states in which it is `possible` or `impossible`.
    """
    lines: list[str] = []
    if starts := witness.get("starts"):
        lines += ["", f"  Possible states before these operations{', as far as they go' if witness.get('parts') else ''}:"]
        for start in starts[:MAX_OPERATIONS]:
            acted = f", after {_format_indices(start['acted'])} took effect" if start.get("acted") else ""
            lines.append(f"    it {start['state']}{acted}")
    if candidates := witness.get("next"):
        lines += ["", f"  Operations that could take effect next, before #{witness.get('stuck', '?')} returns:"]
        for candidate in candidates[:MAX_OPERATIONS]:
            parts = [f"possible if it {state}" for state in candidate.get("possible", [])[:4]]
            refused = [f"impossible if it {refusal['state']}: {refusal['why']}" for refusal in candidate.get("impossible", [])[:4]]
            text = f"#{candidate['call']}: {'; '.join([*parts, *refused]) or 'impossible in every state'}"
            lines += textwrap.wrap(text, WIDTH, initial_indent="    ", subsequent_indent="      ")
    return lines


def _format_indices(calls: Sequence[int]) -> str:
    return ", ".join(f"#{call}" for call in calls)


def _wrap_list(head: str, names: Sequence[str]) -> list[str]:
    return textwrap.wrap(head + ", ".join(names), WIDTH, subsequent_indent=" " * len(head), break_on_hyphens=False)
