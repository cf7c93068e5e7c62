"""Defines panels, the pluggable parts of a report that the terminal, report.md and report.html all show.

A panel is a function `panel(run) -> Iterable[Panel]`, registered in the entry point group `splitbrain.panels`. It turns a run's
data into text and plots, and never affects the verdict.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.store.results import Results

PANEL_ORDER = ("faults", "kubernetes", "commands", "replicas", "figures", "operations", "clocks")  # others follow, sorted by name


class RunData(NamedTuple):
    """The data that panels may read: the results, a run's events (empty for a history file) and, for a report, the run folder.

    In the output, nodes are shown under the names that they have in their own cluster.
    """

    results: Results
    events: Sequence[Mapping[str, Any]] = ()
    folder: Path | None = None

    @property
    def log(self) -> Events:
        """The events as typed records."""
        return Events.of(self.events)


class Panel(NamedTuple):
    """A part of the report.

    title  the title of its section in report.md and report.html
    short  lines shown below the verdict with --details
    full   lines of its own section; without any, it has no section
    after  Markdown after that section, such as an image
    plot   lines on the page's time axis: name -> (second of the run, value); `unit` names the unit of the values
    """

    title: str
    short: Sequence[str] = ()
    full: Sequence[str] = ()
    after: str = ""
    plot: Mapping[str, Sequence[tuple[float, float]]] = {}
    unit: str = ""


def collect_panels(run: RunData) -> list[Panel]:
    """Return all panels that have something to show for this run. A panel that fails is replaced by a line that says so."""
    ordered = sorted(
        list_registered("panels"), key=lambda name: (PANEL_ORDER.index(name) if name in PANEL_ORDER else len(PANEL_ORDER), name)
    )
    panels: list[Panel] = []
    for name in ordered:
        with isolate_failure(f"the panel {name}", run.results.path) as failed:
            panels += [_normalize(panel) for panel in find("panels", name)(run) or ()]
        if failed:
            panels.append(Panel(name, failed))
    return panels


def _normalize(panel: Panel) -> Panel:
    """Convert a panel's fields to plain strings and numbers, so that a wrong type fails here rather than in a report."""
    short, full = ([lines] if isinstance(lines, str) else [str(line) for line in lines] for lines in (panel.short, panel.full))
    plot = {str(name): [(float(second), float(value)) for second, value in points] for name, points in panel.plot.items()}
    return Panel(
        str(panel.title), short, full, str(panel.after), {name: points for name, points in plot.items() if points}, str(panel.unit)
    )
