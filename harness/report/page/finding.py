"""Prepares an anomaly for report.html: its text, its position on the time axis, and a drawing of its operations or its cycle.

The text comes from `explain.py` and a cycle's edges from `cycle_picture.py`. Coordinates are SVG pixels.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.check.intervals import FaultInterval, fault_intervals, format_fault_phrase
from splitbrain.harness.core.verdict import Anomaly, Wrote
from splitbrain.harness.history.history import History
from splitbrain.harness.report.cycle_picture import DEFAULT_COLOUR, EDGE_COLOURS, Drawing, build_cycle_graph, list_drawings
from splitbrain.harness.report.explain import Bar, explain_anomaly, format_bar_label, list_anomaly_bars
from splitbrain.harness.report.meanings import describe_anomaly
from splitbrain.harness.store.results import Results

MAX_FINDINGS = 24  # findings on a page
WIDTH, ROW_HEIGHT = 900, 26
MAX_FAULTS = 4  # only the likeliest causes are shown
MAX_STATES = 3  # states listed for each candidate operation
MAX_LABEL_CHARS = 70  # characters beside a bar


class Finding(NamedTuple):
    """An anomaly as the template shows it.

    `begin` and `end` are seconds of the run, or None without timestamps. `means` is the plain-language description, `told` the full
    explanation, and `wrote` the quoted log lines. `bars` and `cycles` are the shapes to draw.
    """

    title: str
    means: str
    message: str
    begin: float | None
    end: float | None
    told: str
    bars: list[dict[str, Any]]
    cycles: list[dict[str, Any]]
    wrote: list[Wrote]  # by time
    faults: list[str]
    first: bool = False  # whether it is the first of its kind


def build_findings(history: History, results: Results) -> list[Finding]:
    """Return up to MAX_FINDINGS anomalies: the first of each kind, then the others."""
    faults = {fault.text(): fault for fault in fault_intervals(history)}
    kinds = [(anomaly.type, anomaly.kind) for anomaly in results.anomalies]
    # False sorts first, so the first anomaly of each kind moves to the front.
    ranked = sorted(range(len(kinds)), key=lambda i: kinds.index(kinds[i]) != i)
    chosen = [results.anomalies[i] for i in ranked[:MAX_FINDINGS]]
    return [
        _build_finding(anomaly, history, faults, results.meanings)._replace(first=i < len(set(kinds))) for i, anomaly in enumerate(chosen)
    ]


def _build_finding(anomaly: Anomaly, history: History, faults: Mapping[str, FaultInterval], user_meanings: Mapping[str, str]) -> Finding:
    times = [history.ops[index].time / 1e9 for index in anomaly.ops]
    name = anomaly.kind if anomaly.type == "nonlinearizable" and anomaly.kind else anomaly.type
    key = f", key {anomaly.key}" if anomaly.key is not None else ""
    timed = bool(times) and max(times) > 0
    bars = list_anomaly_bars(anomaly, history)
    active_faults = [faults[text] for text in anomaly.faults[:MAX_FAULTS] if text in faults]
    return Finding(
        f"{name}{key}",
        describe_anomaly(anomaly, user_meanings),
        anomaly.message,
        min(times) if timed else None,
        max(times) if timed else None,
        explain_anomaly(anomaly, history),
        list(_lay_out_bars([*map(_build_op_row, bars), *map(_build_fault_row, active_faults)], _describe_candidates(anomaly)))
        if len(bars) > 1
        else [],
        [_lay_out_cycle(anomaly, drawing) for drawing in list_drawings(anomaly)],
        sorted(anomaly.wrote, key=lambda line: line.at_s),
        [*(down.text() for down in anomaly.all_down), *map(format_fault_phrase, active_faults)],
    )


class TimelineRow(NamedTuple):
    """An operation or fault on the timeline, with the history indices at which it began and ended."""

    first: int
    last: int | None
    outcome: str
    label: str


def _build_op_row(bar: Bar) -> TimelineRow:
    last = bar.done.index if bar.done is not None and bar.end is not None else None
    return TimelineRow(bar.invoke.index, last, bar.done.type if bar.done is not None else "info", format_bar_label(bar))


def _build_fault_row(fault: FaultInterval) -> TimelineRow:
    return TimelineRow(fault.first, fault.last, "fault", format_fault_phrase(fault))


def _describe_candidates(anomaly: Anomaly) -> dict[int, str]:
    """Describe, by invocation index, why each candidate operation cannot come next, or in which states it could."""
    descriptions = {}
    for candidate in anomaly.witness.get("next") or ():
        refused = [f"it {refusal['state']}: {refusal['why']}" for refusal in candidate.get("impossible", [])[:MAX_STATES]]
        possible_states = [f"it {state}" for state in candidate.get("possible", [])[:MAX_STATES]]
        descriptions[candidate["call"]] = (
            f"could come next where {' or '.join(possible_states)}"
            if possible_states
            else f"cannot come next: {'; '.join(refused)}"
            if refused
            else ""
        )
    return descriptions


def _lay_out_bars(rows: Sequence[TimelineRow], notes_by_invocation: Mapping[int, str]) -> Iterable[dict[str, Any]]:
    """Yield the shapes of the timeline in order of their start. The axis shows only order, not duration."""
    position = {index: i for i, index in enumerate(sorted({index for row in rows for index in row[:2] if index is not None}))}
    step = (WIDTH - 40) / len(position)
    for i, row in enumerate(sorted(rows)):
        begin, end = position[row.first], position[row.last] if row.last is not None else len(position)
        yield {
            "x": round(10 + begin * step),
            "y": i * ROW_HEIGHT,
            "width": max(6, round((end - begin) * step)),
            "open": row.last is None,
            "outcome": row.outcome,
            "label": row.label if len(row.label) <= MAX_LABEL_CHARS else f"{row.label[:MAX_LABEL_CHARS]}…",
            "why": notes_by_invocation.get(row.first, ""),
            "ops": f"#{row.first}" + (f" to #{row.last}" if row.last is not None else ", its end is unknown"),
        }


def _lay_out_cycle(anomaly: Anomaly, drawing: Drawing) -> dict[str, Any]:
    """Lay out the transactions on a circle, with an arrow for each edge."""
    graph = build_cycle_graph(anomaly, drawing)
    names = list(dict.fromkeys(edge["from"] for edge in drawing.edges))
    names += [name for name in graph.nodes if name not in names]
    radius = 90 + 22 * max(0, len(names) - 4)
    size = 2 * radius + 120
    height = 120 if len(names) == 2 else size
    position = {}
    for i, name in enumerate(names):
        angle = 2 * math.pi * i / len(names) - (math.pi if len(names) == 2 else math.pi / 2)  # two stand side by side
        position[name] = (size / 2 + radius * math.cos(angle), height / 2 + radius * math.sin(angle))
    edges = []
    for edge in drawing.edges:
        (ax, ay), (bx, by) = position[edge["from"]], position[edge["to"]]
        length = math.hypot(bx - ax, by - ay) or 1.0
        # The arrow is a quadratic curve. (ux, uy) is its direction, and (mx, my) its control point, beside the midpoint.
        # Its ends are pulled in, so that they stay outside the nodes.
        ux, uy = (bx - ax) / length, (by - ay) / length
        bend = 18  # to the left, so that edges back and forth do not cover each other
        mx, my = (ax + bx) / 2 - uy * bend, (ay + by) / 2 + ux * bend
        start, end = (ax + ux * 24, ay + uy * 24), (bx - ux * 28, by - uy * 28)
        edges.append(
            {
                "path": f"M{start[0]:.0f} {start[1]:.0f} Q{mx:.0f} {my:.0f} {end[0]:.0f} {end[1]:.0f}",
                "x": round(mx - uy * 12),
                "y": round(my + ux * 12),
                "kind": edge["kind"],
                "colour": EDGE_COLOURS.get(edge["kind"], DEFAULT_COLOUR),
                "why": f"{edge['from']} before {edge['to']} ({edge['kind']}): {edge.get('why', '')}",
            }
        )
    nodes = [
        {"name": name, "x": round(x), "y": round(y), "about": _describe_transaction(graph.nodes[name])} for name, (x, y) in position.items()
    ]
    return {"title": drawing.title, "size": round(size), "height": round(height), "nodes": nodes, "edges": edges}


def _describe_transaction(node: dict[str, Any]) -> str:
    mops = "; ".join(" ".join(map(str, mop)) for mop in node.get("value") or ())
    return f"process {node.get('process')}: {mops}"[:400]
