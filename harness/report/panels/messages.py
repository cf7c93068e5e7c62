"""The messages panel: a diagram of the messages around the first anomaly, for runs that have a messages.jsonl."""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.report.message_diagram import draw_first_diagram
from splitbrain.harness.report.panel import Panel, RunData


def panel(run: RunData) -> Iterable[Panel]:
    """Yield the diagram if some anomaly has related messages."""
    if run.folder is not None and run.results.valid is False and (lines := draw_first_diagram(run.folder, run.results.anomalies)):
        yield Panel("Messages of the first anomaly", full=lines)
