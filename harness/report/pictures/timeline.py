"""Draws the operations of any finding on lanes, with the faults that were active."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from xml.etree.ElementTree import Element

from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.explain import list_anomaly_bars
from splitbrain.harness.report.pictures.lanes import Lanes, Span
from splitbrain.harness.report.pictures.op_text import format_operation, list_focus
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.pictures.svg import add, start_figure

MAX_STATES = 3  # states listed for each candidate operation
CAPTION = "Each bar is an operation of this finding, from its invocation to its completion; the axis shows their order, not their duration."
SESSION_CAPTION = "Each bar is an operation of this finding; only the order within a lane is known, not that between lanes."


def draw_timeline(anomaly: Anomaly, scene: Scene) -> Element | None:
    """Draw the operations that an anomaly cites. Return None if it cites none."""
    bars = list_anomaly_bars(anomaly, scene.history)
    if not bars:
        return None
    notes = describe_candidates(anomaly.witness)
    focus = list_focus(anomaly.witness)
    spans = []
    for invoke, done, _, end in bars:
        css = "sb-blocked" if invoke.index == anomaly.witness.get("stuck") else "sb-ok" if done and done.type == OK else "sb-idle"
        error = f"Error: {done.error}"[:200] if done is not None and done.error is not None else ""
        note = scene.show(notes.get(invoke.index, error))
        spans.append(
            Span(invoke, done.index if done and end is not None else None, scene.show(format_operation(invoke, done, focus)), css, note)
        )
    figure = start_figure("sb-timeline", SESSION_CAPTION if scene.history.by_sessions else CAPTION)
    Lanes(figure, spans, scene).finish(scene.list_faults(anomaly))
    if explained := [span for span in spans if span.note]:
        reasons = add(figure, "ul", "sb-reasons")
        for span in explained:
            add(
                add(reasons, "li"), "code", text=span.label
            ).tail = f" by {scene.format_client(span.invoke)} (#{span.invoke.index}). {span.note}"
    return figure


def describe_candidates(witness: Mapping[str, Any]) -> dict[int, str]:
    """Say, by invocation index, why each candidate of a linearizability witness cannot come next, or in which states it could."""
    descriptions = {}
    for candidate in witness.get("next") or ():
        refused = [f"if the object {refusal['state']}, {refusal['why']}" for refusal in candidate.get("impossible", [])[:MAX_STATES]]
        if possible := candidate.get("possible", [])[:MAX_STATES]:
            descriptions[candidate["call"]] = f"Could come next if the object {' or '.join(possible)}."
        elif refused:
            descriptions[candidate["call"]] = f"Cannot come next: {'; '.join(refused)}."
    return descriptions
