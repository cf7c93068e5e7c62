"""The messages panel: diagrams of the messages around the first anomaly, if a run has a messages.jsonl, and of held messages."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf

from splitbrain.harness.check.jobs.case import read_recorded_case
from splitbrain.harness.report.message_diagram import draw_first_diagram
from splitbrain.harness.report.panel import Panel, RunData
from splitbrain.harness.report.step_diagram import draw_steps


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a diagram if some anomaly has related messages, and one if held messages were released."""
    if run.folder is None:
        return
    results = run.results
    if results.valid is False and (lines := draw_first_diagram(run.folder, results.anomalies)):
        yield Panel("Messages of the first anomaly", full=lines)
    if (results.coverage.get("faults") or {}).get("release", {}).get("in_place"):
        until_s = results.example.between_s[1] if results.example is not None else inf
        if lines := draw_steps(read_recorded_case(run.folder).timeline.faults, results.names, until_s):
            yield Panel("Held messages, step by step", full=lines)
