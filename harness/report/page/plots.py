"""Draws the plots of report.html with Bokeh: faults, operations, latency, results by node, primaries and panels such as clocks.

All plots share one time axis, so zooming into one shows the same moment in all. Bokeh escapes the text in tooltips, and while zooming draws
only a sample of large data such as 100,000 operations.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from bokeh.layouts import column
from bokeh.models import (
    BoxAnnotation,
    BoxZoomTool,
    ColumnDataSource,
    CustomJS,
    HoverTool,
    NumeralTickFormatter,
    PanTool,
    Range1d,
    ResetTool,
    SaveTool,
    WheelZoomTool,
)
from bokeh.plotting import figure

from splitbrain.harness.check.intervals import FaultInterval, fault_intervals, format_fault_phrase
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.history import History
from splitbrain.harness.report.chart import COLOURS
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.page.finding import Finding
from splitbrain.harness.report.panel import Panel, RunData, collect_panels
from splitbrain.harness.store.results import Results

OUTCOME_COLOURS = {"ok": "#0072b2", "fail": "#e69f00", "info": "#cc79a7"}
PHASE_COLOURS = ("#56b4e9", "#a6d8f5")
GREY = "#808080"  # of text and lines; readable on white and on black
QUANTILES = (50, 95, 99)
LINE_POINTS = 160  # points of a line over the whole run
# above MAX_UNMERGED_BARS, bars closer than 1/PIXELS of the axis are merged until the zoom exceeds DETAIL_ZOOM
MAX_UNMERGED_BARS, PIXELS, DETAIL_ZOOM = 5_000, 1_000, 8
MAX_DETAIL_BARS = 500_000  # per outcome; more stay merged at every zoom, or the page would be too large to open
MAX_NODES = 8  # nodes that get their own lines
MAX_LEGEND_CHARS = 40  # characters in a legend
MAX_FAULT_BANDS = 200  # faults that are shown as bands behind the lines
BAR_TEXT_STYLE = {"text_font_size": "11px", "text_color": "black"}  # on bars
Event = Mapping[str, Any]


class Calls:
    """The clients' operations as parallel arrays, with times in seconds.

    An operation without a completion ends at `duration`, the end of the run. `node` holds node codes, and `nodes` maps each name to its
    code. `row` numbers the processes without gaps, for drawing.
    """

    def __init__(self, history: History) -> None:
        outline = history.outline
        call, done = outline.calls()
        self.duration = float(outline.time[-1:].sum()) / 1e9
        self.begin = outline.time[call] / 1e9
        self.end = np.where(done < 0, self.duration, outline.time[done] / 1e9)
        self.outcome, self.node = np.where(done < 0, KINDS["info"], outline.kind[done]), outline.node[call]
        self.nodes = {name: outline.names.index(name) for name in outline.counted(self.node)}
        processes = outline.process[call]
        self.row = np.searchsorted(np.unique(processes), processes)


def build_plots(history: History, run: RunData, findings: Sequence[Finding], failures: list[str] | None = None) -> Any:
    """Return a column of all plots that the run has data for. A plot that fails is left out and added to `failures`."""
    results, events, calls, faults = run.results, run.events, Calls(history), fault_intervals(history)
    time_axis = Range1d(0, calls.duration or 1, name="time")
    plotters: list[tuple[str, Callable[[], Iterable[Any]]]] = [
        ("faults", lambda: [_plot_faults(faults, events, results, findings, time_axis)]),
        ("operations", lambda: [_plot_operations(calls, time_axis)]),
        ("latency", partial(_plot_latency, calls, time_axis)),
        ("operations by node", partial(_plot_by_node, calls, results, time_axis)),
        ("primaries", partial(_plot_primaries, events, time_axis, calls.duration)),
        *((panel.title, partial(_plot_panel, panel, time_axis)) for panel in collect_panels(run) if panel.plot),
    ]
    figures: list[Any] = []
    for name, make in plotters:
        with isolate_failure(f"the plot of {name}", results.path) as failed:
            figures += list(make())
        if failures is not None:
            failures += failed
    # Shade the faults behind all plots but the first two, which show faults and operations as bars.
    for plot in figures[2:]:
        for fault in faults[:MAX_FAULT_BANDS]:
            if fault.in_place:
                end = fault.end / 1e9 if fault.end is not None else calls.duration
                plot.add_layout(
                    BoxAnnotation(left=fault.start / 1e9, right=end, fill_color=GREY, fill_alpha=0.12, line_alpha=0, level="underlay")
                )
    figures[-1].xaxis.axis_label = "seconds of the run"
    return column(*figures, sizing_mode="stretch_width", name="plots")


def _make_plot(title: str, time_axis: Range1d, height: int, **more: Any) -> Any:
    pan, wheel = PanTool(dimensions="width"), WheelZoomTool(dimensions="width", modifiers="ctrl")  # the wheel alone scrolls the page
    tools = [pan, wheel, BoxZoomTool(dimensions="width"), ResetTool(), SaveTool()]
    plot = figure(title=title, height=height, x_range=time_axis, tools=tools, active_drag=pan, sizing_mode="stretch_width", **more)
    plot.background_fill_alpha = plot.border_fill_alpha = 0
    plot.outline_line_color = None
    plot.title.text_color = GREY
    plot.toolbar.logo = None
    plot.toolbar.autohide = True
    for axis in (*plot.xaxis, *plot.yaxis):
        axis.major_label_text_color = axis.axis_label_text_color = GREY
        axis.axis_line_color = axis.major_tick_line_color = axis.minor_tick_line_color = GREY
    plot.grid.grid_line_alpha = 0.2
    return plot


def _style_legend(plot: Any) -> None:
    """Move the legend below the plot, and make a click hide a line."""
    for legend in plot.legend:
        plot.add_layout(legend, "below")
        legend.orientation, legend.padding, legend.margin = "horizontal", 0, 0
        legend.click_policy = "hide"
        legend.background_fill_alpha = legend.border_line_alpha = 0
        legend.label_text_color = GREY


def _plot_faults(
    faults: Sequence[FaultInterval], events: Sequence[Event], results: Results, findings: Sequence[Finding], time_axis: Range1d
) -> Any:
    """Plot one lane each for the run's phases, every kind of fault, and the anomalies."""
    kinds = list(dict.fromkeys(fault.kind for fault in faults))
    lanes = ["findings", *reversed(kinds), "phases"]
    plot = _make_plot("What happened", time_axis, 60 + 22 * len(lanes), y_range=lanes)
    phases = [event for event in events if event["event"] == "phase"]
    ends = [*(event["time"] for event in phases[1:]), time_axis.end * 1e9]  # a run that was killed has no last phase
    rows = [
        ("phases", event["time"] / 1e9, end / 1e9, PHASE_COLOURS[i % 2], event["phase"])
        for i, (event, end) in enumerate(zip(phases, ends, strict=False))
    ]
    for fault in faults:
        end = fault.end / 1e9 if fault.end is not None else time_axis.end
        colour = COLOURS[1] if fault.in_place and fault.exercised else COLOURS[4] if fault.in_place else GREY
        status_note = (
            ""
            if fault.in_place and fault.exercised
            else "; never met the system's traffic"
            if fault.in_place
            else f"; not in place: {fault.why}"
        )
        rows.append((fault.kind, fault.start / 1e9, end, colour, label_nodes(format_fault_phrase(fault), results.nodes) + status_note))
    names = ("lane", "left", "right", "colour", "says")
    source = ColumnDataSource(dict(zip(names, map(list, zip(*rows, strict=True)), strict=True)) if rows else {name: [] for name in names})
    bars = plot.hbar(y="lane", left="left", right="right", height=0.7, color="colour", alpha=0.7, source=source)
    wide = [row for row in rows if row[0] == "phases" and row[2] - row[1] > 0.06 * (time_axis.end or 1)]
    plot.text(
        x=[row[1] for row in wide],
        y=["phases"] * len(wide),
        text=[row[4] for row in wide],
        x_offset=4,
        text_baseline="middle",
        name="names",
        **BAR_TEXT_STYLE,
    )
    timed = [finding for finding in findings if finding.end is not None]
    marks = ColumnDataSource(
        {"x": [f.end for f in timed], "lane": ["findings"] * len(timed), "says": [f"{f.title}: {f.means}" for f in timed]}
    )
    markers = plot.scatter(x="x", y="lane", size=12, marker="triangle", color=COLOURS[3], source=marks)
    plot.add_tools(HoverTool(renderers=[bars, markers], tooltips=[("", "@says")]))
    return plot


def _plot_operations(calls: Calls, time_axis: Range1d) -> Any:
    """Plot a bar for each operation, in the row of its process. In a large run, adjacent bars are merged until the user zooms in."""
    rows = int(calls.row.max()) + 1 if len(calls.row) else 1
    plot = _make_plot("Operations by process", time_axis, min(440, 100 + 12 * min(rows, 28)))
    plot.yaxis.visible = False
    for outcome, colour in OUTCOME_COLOURS.items():
        mask = calls.outcome == KINDS[outcome]
        if mask.any():
            detailed = Bars(calls.row[mask], calls.begin[mask], calls.end[mask])
            merged = detailed.merge_adjacent((calls.duration or 1) / PIXELS) if len(detailed.row) > MAX_UNMERGED_BARS else detailed
            source = merged.source()
            if merged is not detailed and len(detailed.row) <= MAX_DETAIL_BARS:
                args = {"time": time_axis, "now": source, "other": detailed.source(), "near": (calls.duration or 1) / DETAIL_ZOOM}
                callback = CustomJS(args=args, code=SWAP_DETAIL_JS)
                time_axis.js_on_change("start", callback)
                time_axis.js_on_change("end", callback)
            plot.hbar(
                y="y", left="left", right="right", height=0.8, fill_color=colour, line_color=colour, legend_label=outcome, source=source
            )
    _style_legend(plot)
    return plot


# Swaps the merged bars for the individual ones when the visible span becomes shorter than `near`, and back.
SWAP_DETAIL_JS = """
const close = time.end - time.start < near;
if (close !== now.tags.includes("close")) { now.tags = close ? ["close"] : []; [now.data, other.data] = [other.data, now.data]; }
"""


class Bars(NamedTuple):
    """Time intervals, each in a row, as parallel arrays."""

    row: Any
    begin: Any
    end: Any

    def source(self) -> Any:
        return ColumnDataSource(
            {"y": self.row.astype(np.float32), "left": self.begin.astype(np.float32), "right": self.end.astype(np.float32)}
        )

    def merge_adjacent(self, gap: float) -> Bars:
        """Merge the intervals in each row that are at most `gap` apart."""
        order = np.lexsort((self.begin, self.row))
        row, begin, end = self.row[order], self.begin[order], self.end[order]
        # A merged bar starts wherever the row changes or the gap is too large, and ends at the latest end in its group.
        group_starts = np.flatnonzero(np.r_[True, (row[1:] != row[:-1]) | (begin[1:] - end[:-1] > gap)])
        return Bars(row[group_starts], begin[group_starts], np.maximum.reduceat(end, group_starts))


def _plot_latency(calls: Calls, time_axis: Range1d) -> Iterator[Any]:
    """Plot latency quantiles of the successful operations."""
    succeeded = calls.outcome == KINDS["ok"]
    if not succeeded.any():
        return
    plot = _make_plot("Latency of ok operations, ms", time_axis, 220, y_axis_type="log")
    plot.yaxis.formatter = NumeralTickFormatter(format="0.[000]")
    begin, latency_ms = calls.begin[succeeded], np.maximum((calls.end - calls.begin)[succeeded] * 1000, 0.001)
    # Put the operations into equal time slots by their start, and split the latencies into one array per slot.
    slot = np.minimum((begin / (calls.duration or 1) * LINE_POINTS).astype(int), LINE_POINTS - 1)
    middle = (np.arange(LINE_POINTS) + 0.5) * (calls.duration or 1) / LINE_POINTS
    latencies_by_slot = np.split(latency_ms[np.argsort(slot, kind="stable")], np.cumsum(np.bincount(slot, minlength=LINE_POINTS))[:-1])
    for quantile, colour in zip(QUANTILES, COLOURS, strict=False):
        values = [
            float(np.percentile(part, quantile)) if len(part) else np.nan for part in latencies_by_slot
        ]  # no line where nothing succeeded
        plot.line(middle, values, color=colour, legend_label=f"{quantile} %", width=2)
    _style_legend(plot)
    yield plot


def _plot_by_node(calls: Calls, results: Results, time_axis: Range1d) -> Iterator[Any]:
    """Plot the successful and unsuccessful operations per second on each node."""
    if not len(calls.begin):
        return
    plot = _make_plot("Operations/s by node (dashed: not ok)", time_axis, 220)
    edges = np.linspace(0, calls.duration or 1, LINE_POINTS + 1)
    middle, width = (edges[1:] + edges[:-1]) / 2, edges[1] - edges[0]
    succeeded = calls.outcome == KINDS["ok"]
    for i, node in enumerate(list(calls.nodes)[:MAX_NODES]):
        name = _shorten_legend_name(results.nodes.get(node, node) or "no node")
        for dash, mask in (("solid", succeeded), ("dashed", ~succeeded)):
            if (mask := mask & (calls.node == calls.nodes[node])).any():
                counts = np.histogram(calls.end[mask], edges)[0] / width
                plot.line(middle, counts, color=COLOURS[i % len(COLOURS)], legend_label=name, line_dash=dash, width=2)
    _style_legend(plot)
    yield plot


def _plot_primaries(events: Sequence[Event], time_axis: Range1d, duration: float) -> Iterator[Any]:
    """Plot which nodes claimed to be primary when, if that changed."""
    changes = [event for event in events if event["event"] == "primary-changed"]
    if len(changes) < 2:
        return
    ends = [*(event["time"] / 1e9 for event in changes[1:]), duration]
    rows = [(node, event["time"] / 1e9, end) for event, end in zip(changes, ends, strict=True) for node in event["primaries"]]
    nodes = sorted({node for node, _, _ in rows}, reverse=True)
    plot = _make_plot("Nodes that called themselves the primary", time_axis, 60 + 24 * len(nodes), y_range=nodes)
    lane, left, right = map(list, zip(*rows, strict=True))
    plot.hbar(y=lane, left=left, right=right, height=0.6, color=COLOURS[2], alpha=0.8)
    yield plot


def _plot_panel(panel: Panel, time_axis: Range1d) -> Iterator[Any]:
    """Plot the lines of a panel."""
    plot = _make_plot(f"{panel.title}, {panel.unit}", time_axis, 200)
    for i, (name, points) in enumerate(panel.plot.items()):
        plot.line(*map(list, zip(*points, strict=True)), color=COLOURS[i % len(COLOURS)], legend_label=_shorten_legend_name(name), width=2)
    _style_legend(plot)
    yield plot


def _shorten_legend_name(name: str) -> str:
    """Shorten a name for a legend, keeping its end: containers of one service differ only there, and Bokeh merges equal names."""
    return (
        name
        if 0 < len(name) <= MAX_LEGEND_CHARS
        else f"{name[: MAX_LEGEND_CHARS // 2 - 1]}…{name[-MAX_LEGEND_CHARS // 2 :]}"
        if name
        else "no name"
    )
