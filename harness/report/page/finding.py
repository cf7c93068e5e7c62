"""Prepares an anomaly for report.html: its text, its position on the time axis, and its picture.

The text comes from `explain.py`, and the picture from the package `pictures`.
"""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.check.interface.inside import get_period
from splitbrain.harness.check.timeline.intervals import format_fault_phrase
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.verdicts.verdict import Anomaly, Wrote
from splitbrain.harness.report.explain import explain_anomaly
from splitbrain.harness.report.meanings import describe_anomaly
from splitbrain.harness.report.pictures.draw import draw_anomaly
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.store.results import Results


class Finding(NamedTuple):
    """An anomaly as the template shows it.

    `begin` and `end` are seconds of the run, or None without timestamps. `means` is the plain-language description, `told` the full
    explanation, and `wrote` the quoted log lines. `picture` is HTML that is already escaped, or "". All other text is plain.
    """

    title: str
    kind: str
    means: str
    message: str
    begin: float | None
    end: float | None
    told: str
    picture: str
    wrote: list[Wrote]  # by time
    faults: list[str]


def build_finding(anomaly: Anomaly, timeline: Timeline, results: Results) -> Finding:
    """Return one anomaly with its explanation and its picture."""
    history, scene = timeline.history, Scene(timeline, results)
    times = [history.ops[index].time / 1e9 for index in anomaly.ops] or [time / 1e9 for time in get_period(anomaly) or ()]
    name = anomaly.kind if anomaly.type == "nonlinearizable" and anomaly.kind else anomaly.type
    key = f", key {anomaly.key}" if anomaly.key is not None else ""
    timed = bool(times) and max(times) > 0
    return Finding(
        f"{name}{key}",
        name,
        describe_anomaly(anomaly, results.meanings),
        anomaly.message,
        min(times) if timed else None,
        max(times) if timed else None,
        explain_anomaly(anomaly, history),
        draw_anomaly(anomaly, scene),
        sorted(anomaly.wrote, key=lambda line: line.at_s),
        [*(down.text() for down in anomaly.all_down), *map(format_fault_phrase, scene.list_faults(anomaly))],
    )
