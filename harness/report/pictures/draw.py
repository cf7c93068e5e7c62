"""Chooses the picture for an anomaly, and returns it as HTML."""

from __future__ import annotations

from xml.etree.ElementTree import tostring

from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.pictures.cycle import draw_cycles, draw_transactions
from splitbrain.harness.report.pictures.linearization import draw_linearization
from splitbrain.harness.report.pictures.losses import LOST_WRITE, draw_losses
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.pictures.timeline import draw_timeline


def draw_anomaly(anomaly: Anomaly, scene: Scene) -> str:
    """Return the most specific picture of an anomaly as escaped HTML, or "" if there is nothing to draw."""
    painters = [draw_losses] if anomaly.type == LOST_WRITE else [draw_cycles, draw_transactions, draw_linearization]
    if anomaly.type in scene.results.meanings:  # a user's checker may put anything into its witness
        painters = []
    figures = [next((figure for draw in [*painters, draw_timeline] if (figure := draw(anomaly, scene)) is not None), None)]
    # Writes to lists and registers are lost too, but show as other anomalies. Then the first of these has both pictures.
    anomalies = scene.results.anomalies
    if anomalies[:1] == [anomaly] and all(other.type != LOST_WRITE for other in anomalies):
        figures.append(draw_losses(None, scene))
    return "".join(tostring(figure, encoding="unicode", short_empty_elements=False) for figure in figures if figure is not None)
