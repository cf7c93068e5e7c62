"""The clocks panel: the nodes' wall clock offsets before, during and after the faults, as a table and a chart.

It shows whether an anomaly needs a wrong clock. The data comes from the run's `offset` events (see `watch_clocks`) and its phases.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from splitbrain.harness.core.events.cluster import ClockOffsets
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.util.node_labels import Names
from splitbrain.harness.report.chart import Band, draw_line_chart
from splitbrain.harness.report.panel import Panel, RunData

PLOT_THRESHOLD_MS = 1.0  # smaller offsets are not plotted
PERIODS = ("before", "during", "after")


def panel(run: RunData) -> Iterable[Panel]:
    """Yield the table, a chart for report.md, and a plot if any clock was wrong."""
    if table := format_clock_table(run.log, run.results.names):
        lines = _collect_offsets(_list_samples(run.log, run.results.names))
        is_any_clock_off = any(abs(value) > PLOT_THRESHOLD_MS for line in lines.values() for _, value in line)
        yield Panel("Clocks", table, table, "![clock offset of each node](clocks.svg)", lines if is_any_clock_off else {}, "ms ahead")


def _list_samples(events: Events, names: Names) -> list[ClockOffsets]:
    """Return the measurements, with the user's names for the nodes."""
    samples = []
    for sample in events.select(ClockOffsets):
        nodes = {names.get(node, node): interval for node, interval in sample.nodes.items()}
        unread = {names.get(node, node): why for node, why in sample.unread.items()}
        samples.append(ClockOffsets(nodes, unread, time=sample.time))
    return samples


def format_clock_table(events: Events, names: Names) -> list[str]:
    """Return a table of each node's largest offset in ms, with its precision, in each period. Return [] if clocks were not measured."""
    samples = _list_samples(events, names)
    nodes = list(dict.fromkeys(node for sample in samples for node in (*sample.nodes, *sample.unread)))
    if not nodes:
        return []
    phases = events.select(PhaseBegan)
    by_period: dict[str, list[ClockOffsets]] = {name: [] for name in PERIODS}
    for sample in samples:
        by_period[_find_period(phases, sample)].append(sample)
    head = "largest clock offset, ms"
    width = max(len(head), *map(len, nodes))
    rows = [f"{head:<{width}}  {''.join(f'{name:>22}' for name in PERIODS)}"]
    for node in nodes:
        cells = [_format_largest_offset(by_period[name], node) for name in PERIODS]
        rows.append(f"  {node:<{width}}{''.join(f'{cell:>22}' for cell in cells)}")
    return rows


def _format_largest_offset(samples: Sequence[ClockOffsets], node: str) -> str:
    intervals = [sample.nodes[node] for sample in samples if node in sample.nodes]
    if not intervals:
        why = next((sample.unread[node] for sample in samples if node in sample.unread), "")
        return "not read" if why else "-"
    # Choose the interval that is furthest from zero, and among equals the narrowest.
    low, high = max(intervals, key=lambda interval: (max(interval[0], -interval[1], 0.0), interval[0] - interval[1]))
    # Adding 0.0 turns -0.0 into 0.0.
    return f"{round((low + high) / 2, 1) + 0.0:+.1f} ± {(high - low) / 2:.1f}"


def _find_period(phase_events: Sequence[PhaseBegan], sample: ClockOffsets) -> str:
    """Return "before", "during" or "after" the faults, which last from the fault phase until everything is healed."""
    phases = [event.phase for event in phase_events if event.time <= sample.time]
    if {"recover", "settle", "final"} & set(phases):
        return "after"
    return "during" if "fault" in phases else "before"


def draw_clock_chart(events: Events, names: Names) -> str:
    """Return an SVG chart with each node's offset as a line and the fault phase as a band."""
    starts = {event.phase: event.time / 1e9 for event in events.select(PhaseBegan)}
    bands = [Band("faults", starts["fault"], starts.get("recover", starts["settle"]))] if {"fault", "settle"} <= starts.keys() else []
    lines = _collect_offsets(_list_samples(events, names))
    return draw_line_chart("Clock offset of each node, relative to the controller", "s", "ms ahead", lines, bands)


def _collect_offsets(samples: Sequence[ClockOffsets]) -> dict[str, list[tuple[float, float]]]:
    """Return each node's offsets as (second, ms ahead) points."""
    lines: dict[str, list[tuple[float, float]]] = {}
    for sample in samples:
        for node, (low, high) in sample.nodes.items():
            lines.setdefault(node, []).append((sample.time / 1e9, (low + high) / 2))
    return lines
