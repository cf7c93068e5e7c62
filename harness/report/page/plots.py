"""Draws the plots of report.html with Bokeh: faults, outages, primaries, operations, latency, throughput by node, and panels.

All plots share one x axis, which starts at the first operation, so zooming into one shows the same moment in all. A history without
timestamps is plotted by position. Text and lines are drawn in GREY, which page.js replaces by the colours of the page.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from bokeh.layouts import column
from bokeh.models import (
    BoxAnnotation,
    ColumnDataSource,
    CustomJS,
    CustomJSHover,
    CustomJSTickFormatter,
    FixedTicker,
    HoverTool,
    NumeralTickFormatter,
    PanTool,
    Range1d,
    WheelZoomTool,
)
from bokeh.plotting import figure

from splitbrain.harness.check.interface.inside import get_period
from splitbrain.harness.check.timeline.intervals import FaultInterval, format_fault_phrase, list_fault_labels
from splitbrain.harness.check.timeline.primary_polls import Term
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.cluster import KubernetesReacted
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.util.formatting import escape_line, shorten
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.history import History
from splitbrain.harness.report.chart import COLOURS
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.key_names import find_run_prefix, strip_prefix
from splitbrain.harness.report.page.calls import Calls, assign_lanes, choose_described
from splitbrain.harness.report.page.costs import LANES, REJOINING, list_cost_bars
from splitbrain.harness.report.page.op_text import describe_call
from splitbrain.harness.report.panel import Panel, RunData, collect_panels
from splitbrain.harness.report.panels.kubernetes import list_reactions
from splitbrain.harness.report.pictures.op_text import OUTCOME_NAMES
from splitbrain.harness.store.results import Results

OUTCOME_COLOURS = {"ok": "#4d9ad0", "fail": "#e69f00", "info": "#cc79a7"}
PHASE_COLOURS = ("#c3d3e3", "#dfe7ef")
LINE_COLOURS = ("#2b8ccb", *COLOURS[1:6], "#8f7ae5", "#8a9a3a")  # all visible on white and on black
GREY = "#808080"
FINDING_COLOUR = "#e5484d"
OUTAGE_COLOUR = "#f29a9d"
REJOIN_COLOUR = "#a9cdea"
QUANTILES = (50, 95, 99)
LINE_POINTS = 160  # points of a line over the whole run; fewer if each would stand for too few operations
MIN_OPS_PER_POINT = 20
# above MAX_UNMERGED_BARS, bars closer than 1/PIXELS of the axis are merged until the zoom exceeds DETAIL_ZOOM
MAX_UNMERGED_BARS = 5_000
PIXELS = 1_000
DETAIL_ZOOM = 8
MAX_DETAIL_BARS = 150_000  # per outcome; of more, zooming shows only the described ones, or the page would be too large to share
MAX_DESCRIBED = 20_000  # operations that have a tooltip
MAX_NODES = 8  # nodes that get their own lines
MAX_LEGEND_CHARS = 40
MAX_LANE_CHARS = 22
MAX_LANE_LABELS = 32
LANE_HEIGHT = 15
MIN_NAMED_PHASE_SHARE = 0.06  # of the axis
MAX_FAULT_BANDS = 200  # faults that are shown as bands behind the lines
FONT = "Segoe UI, Roboto, Helvetica Neue, Liberation Sans, sans-serif"
BAR_TEXT_STYLE = {"text_font_size": "11px", "text_font": {"value": FONT}, "text_color": "#1c2430"}  # on bars
FORMAT_TICK_JS = 'return (tick - origin).toLocaleString("en", {maximumFractionDigits: 6}) + unit'


class LaneBar(NamedTuple):
    """The bar of a phase or a fault. `says` is its tooltip."""

    lane: int
    left: float
    right: float
    colour: str
    says: str


class BarLabel(NamedTuple):
    """The labels of a fault's bar, one on each line. page.js sets `text` to the longest one that fits between `left` and `right`."""

    y: int
    left: float
    right: float
    labels: str
    x: float
    text: str = ""


def build_plots(timeline: Timeline, run: RunData, anomalies: Sequence[Anomaly], failures: list[str] | None = None) -> Any:
    """Return a column of all plots that the run has data for. A plot that fails is left out and added to `failures`.

    The timeline names nodes as the history does, whereas the events of `run` may have the user's names.
    """
    results = run.results
    history = timeline.history
    calls = Calls(history)
    faults = timeline.faults
    limits = (calls.start - calls.span / 200, calls.stop + calls.span / 200)
    time_axis = Range1d(*limits, bounds=limits, name="time", tags=["seconds" if calls.timed else "positions"])
    plotters: list[tuple[str, Callable[[], Iterable[Any]]]] = [
        ("faults", partial(_plot_faults, faults, run, anomalies, calls, time_axis)),
        ("outages", partial(_plot_costs, results, time_axis, calls.stop)),
        ("Kubernetes' reactions", partial(_plot_reactions, run, time_axis)),
        ("primaries", lambda: _plot_primaries(timeline.terms, results, time_axis, calls.stop)),
        ("operations", lambda: [_plot_operations(history, calls, results, anomalies, time_axis)]),
        ("latency", partial(_plot_latency, calls, time_axis)),
        ("operations by node", partial(_plot_by_node, calls, results, time_axis)),
        *((panel.title, partial(_plot_panel, panel, results, time_axis)) for panel in collect_panels(run) if panel.plot),
    ]
    figures: list[Any] = []
    for name, make in plotters:
        with isolate_failure(f"the plot of {name}", results.path) as failed:
            figures += list(make())
        if failures is not None:
            failures += failed
    unit = " s" if calls.timed else ""
    for plot in figures:
        plot.xaxis.formatter = CustomJSTickFormatter(args={"unit": unit, "origin": calls.origin}, code=FORMAT_TICK_JS)
        if plot.name != "faults":
            for fault in faults[:MAX_FAULT_BANDS]:
                if fault.in_place:
                    left, right = _locate_fault(fault, calls)
                    plot.add_layout(BoxAnnotation(left=left, right=right, fill_color=GREY, fill_alpha=0.12, line_alpha=0, level="underlay"))
    figures[-1].xaxis.axis_label = calls.axis_label
    return column(*figures, sizing_mode="stretch_width", spacing=14, name="plots")


def _locate_fault(fault: FaultInterval, calls: Calls) -> tuple[float, float]:
    if calls.timed and isinstance(fault.value, dict) and fault.value.get("result") in ("skipped", "failed"):  # it left nothing to lift
        return fault.start / 1e9, fault.certain[0] / 1e9
    if calls.timed:
        return fault.start / 1e9, fault.end / 1e9 if fault.end is not None else calls.stop
    return fault.first, fault.last if fault.last is not None else calls.stop


def _make_plot(title: str, time_axis: Range1d, height: int, **more: Any) -> Any:
    pan = PanTool(dimensions="width")
    wheel = WheelZoomTool(dimensions="width", modifiers="ctrl")  # the wheel alone scrolls the page
    plot = figure(title=title, frame_height=height, x_range=time_axis, tools=[pan, wheel], sizing_mode="stretch_width", **more)
    plot.toolbar_location = None
    plot.toolbar.active_drag = pan
    plot.toolbar.active_scroll = wheel
    plot.background_fill_alpha = plot.border_fill_alpha = 0
    plot.outline_line_color = None
    plot.min_border_right = 14
    plot.title.update(text_color=GREY, text_font=FONT, text_font_size="13px")
    for axis in (*plot.xaxis, *plot.yaxis):
        axis.update(major_label_text_color=GREY, major_label_text_font=FONT, major_label_text_font_size="12px", minor_tick_line_color=None)
        axis.update(axis_label_text_color=GREY, axis_label_text_font=FONT, axis_label_text_font_style="normal", major_tick_in=0)
        axis.update(axis_line_color=GREY, axis_line_alpha=0.5, major_tick_line_color=GREY, major_tick_line_alpha=0.5)
    plot.yaxis.axis_line_color = plot.yaxis.major_tick_line_color = None
    plot.grid.grid_line_color = GREY
    plot.grid.grid_line_alpha = 0.15
    return plot


def _make_lane_plot(title: str, time_axis: Range1d, labels: Sequence[str], lane_height: int, **more: Any) -> Any:
    """Return a plot whose lanes are numbered from the top. If there are too many, they are narrower and only some are labelled."""
    count = max(1, len(labels))
    plot = _make_plot(title, time_axis, lane_height * min(count, MAX_LANE_LABELS), y_range=Range1d(count - 0.5, -0.5), **more)
    labelled = range(0, len(labels), -(-count // MAX_LANE_LABELS))
    plot.yaxis.ticker = FixedTicker(ticks=list(labelled))
    names = [_shorten_legend_name(label, MAX_LANE_CHARS) if lane in labelled else "" for lane, label in enumerate(labels)]
    plot.yaxis.formatter = CustomJSTickFormatter(args={"names": names}, code="return names[tick]")
    plot.ygrid.visible = False
    return plot


def _style_legend(plot: Any) -> None:
    """Move the legend below the plot, and make a click hide a line."""
    for legend in plot.legend:
        plot.add_layout(legend, "below")
        legend.update(orientation="horizontal", location="top_left", padding=0, margin=0, spacing=14, click_policy="hide")
        legend.update(background_fill_alpha=0, border_line_alpha=0, inactive_fill_color=GREY, inactive_fill_alpha=0.4)
        legend.update(label_text_color=GREY, label_text_font=FONT, label_text_font_size="12px", glyph_height=14, glyph_width=14)


def _plot_faults(
    faults: Sequence[FaultInterval], run: RunData, anomalies: Sequence[Anomaly], calls: Calls, time_axis: Range1d
) -> Iterator[Any]:
    """Plot one lane each for the run's phases, every kind of fault, and the anomalies."""
    phases = run.log.select(PhaseBegan) if calls.timed else []
    located = [anomaly for anomaly in anomalies if anomaly.ops or get_period(anomaly)]
    kinds = list(dict.fromkeys(fault.kind for fault in faults))
    lanes = ["phase"] if phases else []
    lane_of_kind = {kind: lane for lane, kind in enumerate(kinds, len(lanes))}
    lanes += kinds
    if located:
        lanes.append("findings")
    if not lanes:
        return
    plot = _make_lane_plot(_title_faults(phases, faults, located, run.results), time_axis, lanes, 24, name="faults")
    phase_bars = _list_phase_bars(phases, calls, time_axis)
    fault_bars = [_make_fault_bar(fault, lane_of_kind[fault.kind], calls, run.results) for fault in faults]
    source = ColumnDataSource(_to_columns([*phase_bars, *fault_bars], LaneBar._fields))
    bars = plot.hbar(y="lane", left="left", right="right", height=0.72, color="colour", fill_alpha=0.85, source=source)
    _label_phase_bars(plot, phase_bars, calls)
    _label_fault_bars(plot, faults, fault_bars, run.results)
    markers = _mark_anomalies(plot, located, len(lanes) - 1, calls, run.results)
    plot.add_tools(HoverTool(renderers=[bars, markers], tooltips="@says", point_policy="follow_mouse", limit=4))
    yield plot


def _title_faults(phases: Sequence[PhaseBegan], faults: Sequence[FaultInterval], located: Sequence[Anomaly], results: Results) -> str:
    if phases:
        title = "Phases, faults and findings"
    elif faults:
        title = "Faults and findings"
    else:
        title = "Findings"
    # Checkers count every anomaly, but keep only some.
    total = sum(results.counts.values())
    if located and total > len(located):
        title += f" ({len(located):,} of {total:,} marked)"
    return title


def _list_phase_bars(phases: Sequence[PhaseBegan], calls: Calls, time_axis: Range1d) -> list[LaneBar]:
    """Return a bar in the first lane for each phase that overlaps the operations."""
    starts = [event.time / 1e9 for event in phases]
    ends = [*starts[1:], calls.stop]  # a run that was killed has no last phase
    bars = []
    for number, (event, start, end) in enumerate(zip(phases, starts, ends, strict=False)):
        if end > calls.start and start < calls.stop:
            bars.append(LaneBar(0, max(start, time_axis.start), min(end, time_axis.end), PHASE_COLOURS[number % 2], event.phase))
    return bars


def _make_fault_bar(fault: FaultInterval, lane: int, calls: Calls, results: Results) -> LaneBar:
    """Return a fault's bar, whose colour says whether it was verified and had an effect."""
    says = label_nodes(format_fault_phrase(fault), results.names)
    if not fault.in_place or fault.unverified:
        colour = GREY
        says += f"; not verified: {fault.unverified or fault.why}"
    elif not fault.exercised:
        colour = COLOURS[4]
        says += "; no effect on the system's traffic"
    else:
        colour = COLOURS[1]
    return LaneBar(lane, *_locate_fault(fault, calls), colour, escape_line(says))


def _to_columns(rows: Sequence[Sequence[Any]], names: Sequence[str]) -> dict[str, list[Any]]:
    return {name: [row[i] for row in rows] for i, name in enumerate(names)}


def _label_phase_bars(plot: Any, bars: Sequence[LaneBar], calls: Calls) -> None:
    """Write its name on each phase that is wide enough for it."""
    wide = [bar for bar in bars if bar.right - bar.left > MIN_NAMED_PHASE_SHARE * calls.span]
    names = {"x": [bar.left for bar in wide], "y": [bar.lane for bar in wide], "text": [bar.says for bar in wide]}
    plot.text(**names, x_offset=5, text_baseline="middle", name="names", **BAR_TEXT_STYLE)


def _mark_anomalies(plot: Any, anomalies: Sequence[Anomaly], lane: int, calls: Calls, results: Results) -> Any:
    """Add a marker for each anomaly, in red if it makes the verdict invalid. Return their renderer."""
    prefix = find_run_prefix(results)
    marks = {
        "x": [_locate_anomaly(anomaly, calls) for anomaly in anomalies],
        "colour": [FINDING_COLOUR if anomaly.type in results.broken and not anomaly.allowed else GREY for anomaly in anomalies],
        "says": [escape_line(strip_prefix(_name_anomaly(anomaly), prefix)) for anomaly in anomalies],
    }
    return plot.scatter(x="x", y=lane, size=12, marker="diamond", color="colour", source=ColumnDataSource(marks))


def _label_fault_bars(plot: Any, faults: Sequence[FaultInterval], bars: Sequence[LaneBar], results: Results) -> None:
    """Add to each bar the labels that say whom its fault hit. page.js shows the longest one that fits."""
    following: dict[int, float] = {}  # lane -> the start of its next bar, where a label must end
    node_count = results.tested.get("nodes", 0)
    rows = []
    for fault, bar in sorted(zip(faults, bars, strict=True), key=lambda each: -each[1].left):
        labels = [escape_line(label_nodes(label, results.names)) for label in list_fault_labels(fault, node_count)]
        right = min(bar.right, following.get(bar.lane, bar.right))
        rows.append(BarLabel(bar.lane, bar.left, right, "\n".join(labels), x=bar.left))
        following[bar.lane] = bar.left
    source = ColumnDataSource(_to_columns(rows, BarLabel._fields), name="fault-labels")
    plot.text(x_offset=4, text_baseline="middle", source=source, **BAR_TEXT_STYLE)


def _plot_reactions(run: RunData, time_axis: Range1d) -> Iterator[Any]:
    """Plot what Kubernetes did to the pods, with a lane for each kind of reaction."""
    if reactions := list_reactions(run.log)[:MAX_UNMERGED_BARS]:
        kinds = [escape_line(event.reason if isinstance(event, KubernetesReacted) else event.tag) for event in reactions]
        lanes = list(dict.fromkeys(kinds))
        plot = _make_lane_plot("Kubernetes' reactions", time_axis, lanes, 18, name="kubernetes")
        marks = {
            "x": [event.time / 1e9 for event in reactions],
            "y": [lanes.index(kind) for kind in kinds],
            "says": [escape_line(label_nodes(event.says, run.results.names)) for event in reactions],
        }
        markers = plot.scatter(x="x", y="y", size=9, color=LINE_COLOURS[0], source=ColumnDataSource(marks))
        plot.add_tools(HoverTool(renderers=[markers], tooltips="@says", limit=4))
        yield plot


def _locate_anomaly(anomaly: Anomaly, calls: Calls) -> float:
    """Return where an anomaly's marker goes. Nodes report before the first operation and after the last, where the axis ends."""
    period = get_period(anomaly)
    if period is None:  # a witness may go on to a final read, long after the violation has shown
        return anomaly.scene.at_s if anomaly.scene is not None else float(calls.at[anomaly.ops].max())
    return float(min(max(period[1] / 1e9, calls.start), calls.stop))


def _name_anomaly(anomaly: Anomaly) -> str:
    return anomaly.type + (f" ({anomaly.kind})" if anomaly.kind else "") + (f", key {anomaly.key}" if anomaly.key is not None else "")


def _plot_operations(history: History, calls: Calls, results: Results, anomalies: Sequence[Anomaly], time_axis: Range1d) -> Any:
    """Plot a bar for each operation, in the lane of its process. In a large run, adjacent bars are merged until the user zooms in."""
    lanes, row = assign_lanes(calls)
    cited = [index for anomaly in anomalies for index in anomaly.ops]
    described = choose_described(calls, cited, MAX_DESCRIBED)
    sampled = f" (tooltips for {len(described):,} of {len(row):,})" if len(described) < len(row) else ""
    labels = [lane.format_label(results.names) for lane in lanes]
    lane_height = LANE_HEIGHT + 7 if len(lanes) < 8 else LANE_HEIGHT
    plot = _make_lane_plot(f"Operations by process{sampled}", time_axis, labels, lane_height, name="operations")
    everything = Bars(row, calls.begin, calls.end)
    for outcome, colour in OUTCOME_COLOURS.items():
        mask = calls.outcome == KINDS[outcome]
        if mask.any():
            detailed = everything.select(mask)
            merged = detailed.merge_adjacent(calls.span / PIXELS) if len(detailed.row) > MAX_UNMERGED_BARS else detailed
            source = merged.source()
            if len(detailed.row) > MAX_DETAIL_BARS:
                plot.hbar(y="y", left="left", right="right", height=0.7, color=colour, alpha=0.3, source=merged.source())
                detailed = everything.select(described[mask[described]])
            if merged is not detailed:
                args = {"time": time_axis, "now": source, "other": detailed.source(), "near": calls.span / DETAIL_ZOOM}
                callback = CustomJS(args=args, code=SWAP_DETAIL_JS)
                time_axis.js_on_change("start", callback)
                time_axis.js_on_change("end", callback)
            plot.hbar(y="y", left="left", right="right", height=0.7, color=colour, legend_label=OUTCOME_NAMES[outcome], source=source)
    lead = anomalies[0].ops if anomalies and results.valid is False else []
    if len(lead) and (in_lead := np.isin(calls.call, lead) | np.isin(calls.done, lead)).any():
        style = {"color": FINDING_COLOUR, "line_width": 3, "legend_label": "in the first finding"}
        plot.hbar(y="y", left="left", right="right", height=0.7, source=everything.select(in_lead).source(), **style)
    _add_tooltips(plot, everything.select(described), _describe_calls(history, calls, described, results))
    _style_legend(plot)
    return plot


def _describe_calls(history: History, calls: Calls, numbers: Any, results: Results) -> list[str]:
    """Return the tooltip of each of these operations, with its lines separated by tabs."""
    invoked = calls.call[numbers]
    done = calls.done[numbers]
    needed = np.zeros(len(history), np.bool_)
    needed[invoked] = needed[done[done >= 0]] = True
    ops = dict(zip(np.flatnonzero(needed).tolist(), history.where(needed), strict=True))
    prefix = find_run_prefix(results)
    texts = []
    for first, last in zip(invoked.tolist(), done.tolist(), strict=True):
        *lines, origin = describe_call(ops[first], ops.get(last), calls.timed)
        texts.append(strip_prefix("\t".join([*lines, label_nodes(origin, results.names)]), prefix))
    return texts


def _add_tooltips(plot: Any, bars: Bars, texts: Sequence[str]) -> None:
    """Show a text when the pointer is near a bar. Most bars are thinner than a pixel, so the pointer hits invisible thick lines."""
    targets = plot.segment(x0="left", x1="right", y0="y", y1="y", line_width=LANE_HEIGHT - 3, line_alpha=0, source=bars.source())
    packed = np.frombuffer("\n".join(texts).encode(errors="backslashreplace"), np.uint8)  # Bokeh compresses arrays, but not strings
    formatter = CustomJSHover(args={"texts": ColumnDataSource({"bytes": packed})}, code=READ_TOOLTIP_JS)
    tooltip = '<div style="white-space: pre-wrap; max-width: 28em; font: 12px/1.45 ui-monospace, monospace">@y{custom}</div>'
    plot.add_tools(HoverTool(renderers=[targets], tooltips=tooltip, formatters={"@y": formatter}, line_policy="interp", limit=1))


READ_TOOLTIP_JS = r"""
texts.lines ??= new TextDecoder().decode(texts.data.bytes).split("\n");
return texts.lines[special_vars.index].replaceAll("\t", "\n");
"""

# Swaps the merged bars for the individual ones when the visible span becomes shorter than `near`, and back.
SWAP_DETAIL_JS = """
const close = time.end - time.start < near;
if (close !== now.tags.includes("close")) { now.tags = close ? ["close"] : []; [now.data, other.data] = [other.data, now.data]; }
"""


class Bars(NamedTuple):
    """Intervals on the x axis, each in a row, as parallel arrays."""

    row: Any
    begin: Any
    end: Any

    def select(self, chosen: Any) -> Bars:
        """Return the intervals that a mask or an array of numbers selects."""
        return Bars(self.row[chosen], self.begin[chosen], self.end[chosen])

    def source(self) -> Any:
        """Return the intervals as data for Bokeh, in half the space unless that loses the milliseconds."""
        precision = np.float32 if self.end.max(initial=0) < 4096 else np.float64
        return ColumnDataSource({"y": self.row.astype(np.int32), "left": self.begin.astype(precision), "right": self.end.astype(precision)})

    def merge_adjacent(self, gap: float) -> Bars:
        """Merge the intervals in each row that are at most `gap` apart."""
        row, begin, end = self.select(np.lexsort((self.begin, self.row)))
        # A merged bar starts wherever the row changes or the gap is too large, and ends at the latest end in its group.
        group_starts = np.flatnonzero(np.r_[True, (row[1:] != row[:-1]) | (begin[1:] - end[:-1] > gap)])
        return Bars(row[group_starts], begin[group_starts], np.maximum.reduceat(end, group_starts))


def _split_axis(calls: Calls) -> tuple[Any, Any]:
    """Divide the x axis into equal slots, and return their edges and their middles."""
    edges = np.linspace(calls.start, calls.stop, min(LINE_POINTS, max(10, len(calls.begin) // MIN_OPS_PER_POINT)) + 1)
    return edges, (edges[1:] + edges[:-1]) / 2


def _draw_line(plot: Any, x: Any, y: Any, number: int, name: str, **style: Any) -> None:
    label = _shorten_legend_name(escape_line(name))
    line = plot.line(x, y, color=LINE_COLOURS[number % len(LINE_COLOURS)], legend_label=label, name=label, width=2, **style)
    has_value = np.pad(~np.isnan(y), 1)
    if (alone := has_value[1:-1] & ~has_value[:-2] & ~has_value[2:]).any():  # a point between two gaps is on no line
        plot.scatter(np.asarray(x)[alone], np.asarray(y)[alone], color=line.glyph.line_color, legend_label=label, size=4)
    plot.add_tools(HoverTool(renderers=[line], tooltips="$name: @y{0,0.[00]} at @x{0.0} s", line_policy="nearest", limit=1))


def _plot_latency(calls: Calls, time_axis: Range1d) -> Iterator[Any]:
    """Plot latency quantiles of the successful operations."""
    succeeded = calls.outcome == KINDS["ok"]
    if not calls.timed or not succeeded.any():
        return
    plot = _make_plot("Latency of ok operations, ms", time_axis, 130, y_axis_type="log")
    plot.yaxis.formatter = NumeralTickFormatter(format="0,0.[000]")
    begin = calls.begin[succeeded]
    latency_ms = np.maximum((calls.end - calls.begin)[succeeded] * 1000, 0.001)
    # Put the operations into equal time slots by their start, and split the latencies into one array per slot.
    edges, middle = _split_axis(calls)
    slot = np.digitize(begin, edges[1:-1])
    latencies_by_slot = np.split(latency_ms[np.argsort(slot, kind="stable")], np.cumsum(np.bincount(slot, minlength=len(middle)))[:-1])
    gap = [np.nan] * len(QUANTILES)  # no line where nothing succeeded
    values = np.array([np.percentile(part, QUANTILES) if len(part) else gap for part in latencies_by_slot])
    low, high = math.floor(math.log10(np.nanmin(values))), math.floor(math.log10(np.nanmax(values))) + 1
    plot.y_range = Range1d(10.0**low, 10.0**high)
    plot.yaxis.ticker = plot.ygrid.ticker = FixedTicker(ticks=[10.0**power for power in range(low, high + 1)])
    for i, quantile in enumerate(QUANTILES):
        _draw_line(plot, middle, values[:, i].copy(), i, f"p{quantile}")
    _style_legend(plot)
    yield plot


def _plot_by_node(calls: Calls, results: Results, time_axis: Range1d) -> Iterator[Any]:
    """Plot the successful and unsuccessful operations per second on each node."""
    if not calls.timed or not len(calls.begin):
        return
    shown = f", first {MAX_NODES} nodes" if len(calls.nodes) > MAX_NODES else ""
    plot = _make_plot(f"Operations per second{shown} (dashed: not ok)", time_axis, 130)
    plot.yaxis.formatter = NumeralTickFormatter(format="0,0.[00]")
    plot.y_range.start = 0
    edges, middle = _split_axis(calls)
    succeeded = calls.outcome == KINDS["ok"]
    for i, node in enumerate(list(calls.nodes)[:MAX_NODES]):
        name = results.names.get(node, node) or ("no node" if len(calls.nodes) > 1 else "all clients")
        for dash, mask in (("solid", succeeded), ("dashed", ~succeeded)):
            if (mask := mask & (calls.node == calls.nodes[node])).any():
                _draw_line(plot, middle, np.histogram(calls.end[mask], edges)[0] / (edges[1] - edges[0]), i, name, line_dash=dash)
    _style_legend(plot)
    yield plot


def _plot_costs(results: Results, time_axis: Range1d, stop: float) -> Iterator[Any]:
    """Plot when writes and reads were down, and how long nodes took to rejoin."""
    bars = list(list_cost_bars(results.availability, stop))
    if not bars:
        return
    lanes = [lane for lane in LANES if any(bar.lane == lane for bar in bars)]
    plot = _make_lane_plot("Longest outage and rejoin, for each fault", time_axis, lanes, 22, name="outages")
    columns: dict[str, Any] = {
        "y": [lanes.index(bar.lane) for bar in bars],
        "left": [bar.left for bar in bars],
        "right": [bar.right for bar in bars],
        "colour": [REJOIN_COLOUR if bar.lane == REJOINING else OUTAGE_COLOUR for bar in bars],
        "says": [escape_line(label_nodes(bar.says, results.names)) for bar in bars],
        "labels": [escape_line(label_nodes(bar.label, results.names)) for bar in bars],
        "x": [bar.left for bar in bars],
        "text": [""] * len(bars),  # page.js fills in the labels that fit
    }
    source = ColumnDataSource(columns, name="outage-labels")
    drawn = plot.hbar(y="y", left="left", right="right", height=0.72, color="colour", source=source)
    plot.text(x_offset=4, text_baseline="middle", source=source, **BAR_TEXT_STYLE)
    plot.add_tools(HoverTool(renderers=[drawn], tooltips="@says", point_policy="follow_mouse", limit=4))
    yield plot


def _plot_primaries(terms: Sequence[Term], results: Results, time_axis: Range1d, stop: float) -> Iterator[Any]:
    """Plot which nodes claimed to be primary when, if that changed."""
    if all(term.end is None and term.start - terms[0].start < 1e9 for term in terms):
        return
    nodes = sorted({term.node for term in terms})
    names = {node: escape_line(results.names.get(node, node)) for node in nodes}
    plot = _make_lane_plot("Primary, as each node reports it", time_axis, list(names.values()), 20, name="primaries")
    columns: dict[str, Any] = {
        "y": [nodes.index(term.node) for term in terms],
        "left": [term.start / 1e9 for term in terms],
        "right": [max(stop, term.start / 1e9) if term.end is None else term.end / 1e9 for term in terms],
        "node": [names[term.node] for term in terms],
    }
    bars = plot.hbar(y="y", left="left", right="right", height=0.6, color=COLOURS[2], line_color=None, source=ColumnDataSource(columns))
    plot.add_tools(HoverTool(renderers=[bars], tooltips="@node from @left{0.0} to @right{0.0} s", point_policy="follow_mouse", limit=1))
    yield plot


def _plot_panel(panel: Panel, results: Results, time_axis: Range1d) -> Iterator[Any]:
    """Plot the lines of a panel."""
    plot = _make_plot(f"{panel.title}, {panel.unit}" if panel.unit else panel.title, time_axis, 110)
    plot.yaxis.formatter = NumeralTickFormatter(format="0,0.[000]")
    plot.yaxis.ticker.desired_num_ticks = 4
    for i, (name, points) in enumerate(panel.plot.items()):
        _draw_line(plot, [x for x, _ in points], [y for _, y in points], i, results.names.get(name, name))
    _style_legend(plot)
    yield plot


def _shorten_legend_name(name: str, limit: int = MAX_LEGEND_CHARS) -> str:
    """Shorten a name for a legend, keeping its end: containers of one service differ only there, and Bokeh merges equal names."""
    return shorten(name, limit, limit // 2) or "no name"
