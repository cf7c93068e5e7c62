"""Draws lost writes on a time axis: the faults, who was primary, when the writes were acknowledged, and when they vanished.

Each row is a sentence with a track beside it. Tracks are measured in percent, so the picture fits any width without scrolling. A history
without times has the ops' numbers as its axis.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element

from splitbrain.harness.check.final_reads.final_state import ON_SOME_NODES
from splitbrain.harness.check.timeline.intervals import format_fault_phrase
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Loss
from splitbrain.harness.report.chart import choose_ticks
from splitbrain.harness.report.explain import list_anomaly_bars
from splitbrain.harness.report.pictures.op_text import format_operation, list_focus
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.pictures.svg import add, start_figure

LOST_WRITE = "lost-write"
WRITES = ("add", "enqueue", "send", "write")
PLAIN_CAPTION = "Time runs from left to right: each mark shows when the operation, the fault or the primary in its row was active."
MAX_LOSSES = 2
MAX_FAULT_ROWS = 5
MAX_SHRINKS = 2
MAX_EXAMPLE_OPS = 4
MAX_TICKS = 7
CAPTION = (
    "Time runs from left to right: blue shows when the lost writes were acknowledged, and red when they vanished or were found missing."
)


class Row(NamedTuple):
    """A sentence, and the intervals on the axis that it is about."""

    text: str
    css: str
    intervals: Sequence[tuple[float, float]]


class Section(NamedTuple):
    """Rows under a title."""

    title: str
    rows: list[Row]


def list_losses(scene: Scene) -> list[Loss]:
    """Return the groups of writes that no node has at the end, the largest first."""
    return sorted((loss for at_end in scene.results.at_end for loss in at_end.lost), key=lambda loss: -loss.count)


def draw_losses(anomaly: Anomaly | None, scene: Scene) -> Element | None:
    """Draw the largest losses, and the operations of one lost write if it is given. Return None if there is nothing to draw."""
    # A write that some nodes still have is no part of the losses.
    losses = [] if anomaly is not None and anomaly.kind == ON_SOME_NODES else list_losses(scene)
    sections = [Section(_title_loss(loss, len(losses)), list(_describe_loss(loss, scene))) for loss in losses[:MAX_LOSSES]]
    if anomaly is not None and (example := _describe_example(anomaly, scene)):
        sections.append(Section("One lost write" if losses else "Operations of this finding", example))
    # Separate sessions have no common time.
    if not sections or scene.history.by_sessions:
        return None
    first, *others = sections
    axis = _choose_axis(sections, scene)
    context = [Section("Faults", _describe_faults(axis, scene)), Section("Primary", _describe_primaries(axis, scene))]
    figure = start_figure("sb-losses", _choose_caption(anomaly, losses, first))
    _draw_chart(figure, [first, *context, *others], axis, scene)
    if rest := losses[MAX_LOSSES:]:
        add(figure, "p", "sb-note", f"Not shown: {sum(loss.count for loss in rest):,} more that vanished at other moments.")
    return figure


def _choose_axis(sections: Sequence[Section], scene: Scene) -> tuple[float, float]:
    """Return the ends of an axis that shows all rows, with more margin before them, where the cause is."""
    times = [time for section in sections for row in section.rows for interval in row.intervals for time in interval]
    margin = (max(times) - min(times)) / 12
    if not margin:  # everything happened at one moment
        margin = 0.5 if scene.timed else 1
    return max(0, min(times) - margin), max(times) + margin / 3


def _choose_caption(anomaly: Anomaly | None, losses: Sequence[Loss], first: Section) -> str:
    """Return the caption, which explains the colours only if something is red."""
    has_red = bool(losses) or any(row.css == "sb-wrong" for row in first.rows)
    caption = CAPTION if has_red else PLAIN_CAPTION
    if anomaly is None:  # the picture accompanies another finding
        return f"This history also has lost writes. {caption}"
    return caption


def _draw_chart(figure: Element, sections: Sequence[Section], axis: tuple[float, float], scene: Scene) -> None:
    chart = add(figure, "div", "sb-chart")
    ticks = choose_ticks(*axis, MAX_TICKS, min_step=1e-6 if scene.timed else 1)
    _draw_axis(chart, axis, ticks, scene)
    for section in sections:
        if section.rows:
            add(chart, "div", "sb-section", section.title)
        for row in section.rows:
            _draw_row(chart, row, axis, ticks)


def _get_time(position: int, scene: Scene) -> float:
    return scene.history.ops[position].time / 1e9 if scene.timed else position


def _format_times(begin: float, end: float, scene: Scene) -> str:
    """Return `at 4.1 s` or `between 4.1 and 6.8 s`, with more digits for a short interval."""
    if not scene.timed:
        return f"at op #{begin:.0f}" if begin == end else f"between ops #{begin:.0f} and #{end:.0f}"
    first, last = (f"{time:.{1 if end - begin >= 1 or begin == end else 2 if end - begin >= 0.1 else 3}f}" for time in (begin, end))
    return f"at {first} s" if first == last else f"between {first} and {last} s"


def _title_loss(loss: Loss, count: int) -> str:
    return f"{loss.count:,} lost write{'' if loss.count == 1 else 's'}" + (" (one of several groups)" if count > 1 else "")


def _describe_loss(loss: Loss, scene: Scene) -> Iterator[Row]:
    first, last, present, missing = (_get_time(position, scene) for position in loss.ops)
    # An op's node is the one that its client belongs to. That node may have forwarded the write, or sent the client elsewhere.
    nodes = ", ".join(node if loss.count == count else f"{node} ({count:,})" for node, count in loss.by.items())
    clients = scene.show_nodes(f" to {'a client' if loss.count == 1 else 'clients'} of {nodes}") if nodes else ""
    yield Row(f"Acknowledged {_format_times(first, last, scene)}{clients}", "sb-acknowledged", [(first, last)])
    if loss.seen:
        yield Row(f"Still returned by a read {_format_times(present, present, scene)}", "sb-placed", [(present, present)])
    if loss.count == 1:
        vanished = "Vanished"
    elif missing < last or loss.first_missed_s is not None:  # the others were not yet written
        vanished, missing = "Some of them vanished", loss.first_missed_s or missing
    else:
        vanished, present = "If they vanished at once, it was", max(present, last)
    yield Row(f"{vanished} {_format_times(present, missing, scene)}", "sb-vanished", [(present, missing)])
    for shrink in loss.shrank[:MAX_SHRINKS]:
        drops = ", ".join(f"{node} went from {before:,} to {after:,} entries" for node, (before, after) in shrink.nodes.items())
        yield Row(f"{scene.show_nodes(drops)} {_format_times(*shrink.between_s, scene)}", "sb-wrong", [shrink.between_s])


def _describe_example(anomaly: Anomaly, scene: Scene) -> list[Row]:
    """Return a row for each operation of a finding. Many writes share a row, and so do all but the last of many other operations."""
    rows = [_describe_operation(bar.invoke, bar.done, anomaly.witness, scene) for bar in list_anomaly_bars(anomaly, scene.history)]
    writes = [row for row in rows if row.css == "sb-acknowledged"]
    others = [row for row in rows if row.css != "sb-acknowledged"]
    if len(writes) > MAX_EXAMPLE_OPS:
        acknowledged = [row.intervals[0][1] for row in writes]
        text = f"{writes[0].text} and {len(writes) - 1} more, acknowledged {_format_times(min(acknowledged), max(acknowledged), scene)}"
        writes = [Row(text, "sb-acknowledged", [row.intervals[0] for row in writes])]
    if len(others) > MAX_EXAMPLE_OPS:
        earlier, others = others[: 1 - MAX_EXAMPLE_OPS], others[1 - MAX_EXAMPLE_OPS :]
        others.insert(0, Row(f"{len(earlier)} other operations", "sb-idle", [row.intervals[0] for row in earlier]))
    return sorted([*writes, *others], key=lambda row: row.intervals[0])


def _describe_operation(invoke: Op, done: Op | None, witness: dict[str, Any], scene: Scene) -> Row:
    """Return an operation's row: red if it shows the loss, and blue if it is an acknowledged write."""
    label = format_operation(invoke, done, list_focus(witness))
    if invoke.index == witness.get("emptied"):
        css = "sb-wrong"
        label = f"{invoke.f} found the queue empty, with acknowledged elements missing"
    elif invoke.index in witness.get("reads", ()):
        css = "sb-wrong"
    elif done is not None and done.type == OK and invoke.f in WRITES:
        css = "sb-acknowledged"
    else:
        css = "sb-idle"
    begin, end = _get_time(invoke.index, scene), _get_time((done or invoke).index, scene)
    return Row(f"{scene.show(label)} ({scene.format_client(invoke)}, {_format_times(end, end, scene)})", css, [(begin, end)])


def _describe_faults(axis: tuple[float, float], scene: Scene) -> list[Row]:
    """Return a row for each verified fault on the axis. If there are too many, each kind shares a row."""
    spans = [
        (fault, (_get_time(fault.first, scene), axis[1] if fault.last is None else _get_time(fault.last, scene)))
        for fault in scene.faults
        if fault.in_place
    ]
    spans = [(fault, (begin, end)) for fault, (begin, end) in spans if begin <= axis[1] and end >= axis[0]]
    if len(spans) <= MAX_FAULT_ROWS:
        return [
            Row(scene.show_nodes(format_fault_phrase(fault) if scene.timed else fault.kind), "sb-fault", [span]) for fault, span in spans
        ]
    by_kind: dict[str, list[tuple[float, float]]] = {}
    for fault, span in spans:
        by_kind.setdefault(fault.kind, []).append(span)
    return [Row(scene.show(kind + (f", {len(each)} times" if len(each) > 1 else "")), "sb-fault", each) for kind, each in by_kind.items()]


def _describe_primaries(axis: tuple[float, float], scene: Scene) -> list[Row]:
    """Return a row for each node that reported itself as primary."""
    terms: dict[str, list[tuple[float, float]]] = {}
    for term in scene.timeline.terms:
        begin, end = term.start / 1e9, math.inf if term.end is None else term.end / 1e9
        if begin <= axis[1] and end >= axis[0]:
            terms.setdefault(term.node, []).append((begin, end))
    rows = []
    for node, known in terms.items():
        (begin, end), *others = known
        when = f"{len(known)} times" if others else f"from {begin:.1f} s" + ("" if end == math.inf else f" to {end:.1f} s")
        rows.append(Row(scene.show_nodes(f"{node} reported itself as primary {when}"), "sb-primary", known))
    return rows


def _to_percent(time: float, axis: tuple[float, float]) -> float:
    return 100 * (min(max(time, axis[0]), axis[1]) - axis[0]) / (axis[1] - axis[0])


def _draw_axis(chart: Element, axis: tuple[float, float], ticks: Sequence[float], scene: Scene) -> None:
    line = add(chart, "div", "sb-row sb-axis")
    add(line, "span")
    svg = add(line, "svg", width="100%", height=18, aria_hidden="true")
    for tick in ticks:
        if 3 < (x := _to_percent(tick, axis)) < 97:
            add(svg, "text", "sb-faint", f"{tick:.10g} s" if scene.timed else f"#{tick:.0f}", x=f"{x:.2f}%", y=13, text_anchor="middle")


def _draw_row(chart: Element, row: Row, axis: tuple[float, float], ticks: Sequence[float]) -> None:
    line = add(chart, "div", f"sb-row {row.css}")
    add(line, "span", text=row.text)
    svg = add(line, "svg", width="100%", height=20, aria_hidden="true")
    for tick in ticks:
        x = f"{_to_percent(tick, axis):.2f}%"
        add(svg, "line", "sb-grid", x1=x, x2=x, y1=0, y2="100%")
    for interval in row.intervals:
        begin, end = (_to_percent(time, axis) for time in interval)
        if end - begin < 1:  # too short for a bar
            add(svg, "circle", "sb-mark", cx=f"{(begin + end) / 2:.2f}%", cy=10, r=5)
        else:
            add(svg, "rect", "sb-mark", x=f"{begin:.2f}%", y=4, width=f"{end - begin:.2f}%", height=12, rx=3)
