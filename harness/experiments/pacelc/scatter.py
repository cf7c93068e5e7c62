"""Draws a self-contained SVG scatter plot of latency against staleness, with one point per level.

The trade-off is a curve from the upper left (fast, stale) to the lower right (slow, fresh), which a table does not show. Labels are placed
by their estimated width, so that they cover no other label or point.
"""

from __future__ import annotations

import html
import math
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from splitbrain.harness.report.chart import Scale, choose_ticks

WIDTH, HEIGHT = 860, 520
LEFT, RIGHT, TOP, BOTTOM = 70, 150, 50, 60  # wide on the right, for labels
CHAR_WIDTH, LINE_HEIGHT, RADIUS = 7.0, 15.0, 5.0  # a letter's width and a line's height at 12 px, for the widest common sans-serif font


class Point(NamedTuple):
    """A labelled point, with `x` in milliseconds and `y` in per cent."""

    label: str
    x: float
    y: float


class Box(NamedTuple):
    """A rectangle by its edges."""

    left: float
    top: float
    right: float
    bottom: float

    def overlaps(self, other: Box) -> bool:
        """Return whether the rectangles overlap."""
        return self.left < other.right and other.left < self.right and self.top < other.bottom and other.top < self.bottom


def draw_scatter_plot(title: str, x_name: str, y_name: str, points: Sequence[Point]) -> str:
    """Return the SVG. The x axis is logarithmic: consensus may take a hundred times as long as an answer from a node's memory."""
    marks = choose_log_ticks([point.x for point in points])
    x_scale = Scale(math.log10(marks[0]), math.log10(marks[-1]), LEFT, WIDTH - RIGHT)
    y_scale = Scale(0, 1.05 * max(1.0, *(point.y for point in points)), HEIGHT - BOTTOM, TOP)  # all levels may be at 0
    places = [(x_scale.at(math.log10(point.x)), y_scale.at(point.y)) for point in points]
    boxes = place_labels([point.label for point in points], places)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="12" fill="#222">',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>',
        f'<text x="{LEFT}" y="26" font-size="16">{html.escape(title)}</text>',
        *_draw_axes(marks, x_scale, y_scale),
        f'<text x="{(LEFT + WIDTH - RIGHT) / 2}" y="{HEIGHT - 16}" text-anchor="middle">{html.escape(x_name)}</text>',
        f'<text transform="translate(18 {HEIGHT / 2}) rotate(-90)" text-anchor="middle">{html.escape(y_name)}</text>',
    ]
    for (x, y), box in zip(places, boxes, strict=True):
        lines.append(f'<path d="M{x:.1f} {y:.1f}L{box.left:.1f} {box.bottom - LINE_HEIGHT / 2:.1f}" stroke="#999" stroke-width="0.7"/>')
    lines += [f'<circle cx="{x:.1f}" cy="{y:.1f}" r="{RADIUS:g}" fill="#0058ad"/>' for x, y in places]
    for point, box in zip(points, boxes, strict=True):  # last, and with a white outline, so that lines are behind them
        at = f'x="{box.left + 2:.1f}" y="{box.bottom - 4:.1f}"'
        lines.append(f'<text {at} stroke="#fff" stroke-width="3" paint-order="stroke">{html.escape(point.label)}</text>')
    return "\n".join([*lines, "</svg>"]) + "\n"


def choose_log_ticks(values: Sequence[float]) -> list[float]:
    """Return ticks from the series ..., 0.5, 1, 2, 5, 10, ... that enclose all values."""
    least, most = max(0.01, min(values)), max(values)
    below = 10.0 ** math.floor(math.log10(least))
    marks = list(takewhile(lambda mark: mark <= most, _generate_ticks(below)))
    beyond = next(mark for mark in _generate_ticks(below) if mark > most)
    return [mark for at, mark in enumerate(marks) if at + 1 == len(marks) or marks[at + 1] > least] + [beyond]


def _generate_ticks(size: float) -> Iterator[float]:
    """Yield `size` times 1, 2, 5, 10, 20, and so on."""
    while True:
        yield from (size, 2 * size, 5 * size)
        size *= 10


def _draw_axes(marks: Sequence[float], x_scale: Scale, y_scale: Scale) -> Iterator[str]:
    for mark in marks:
        x = x_scale.at(math.log10(mark))
        yield f'<path d="M{x:.1f} {TOP}V{HEIGHT - BOTTOM}" stroke="#eee"/>'
        yield f'<text x="{x:.1f}" y="{HEIGHT - BOTTOM + 18}" text-anchor="middle">{mark:g}</text>'
    for mark in choose_ticks(y_scale.low, y_scale.high, 10):
        y = y_scale.at(mark)
        yield f'<path d="M{LEFT} {y:.1f}H{WIDTH - RIGHT}" stroke="#eee"/>'
        yield f'<text x="{LEFT - 8}" y="{y + 4:.1f}" text-anchor="end">{mark:g}</text>'
    yield f'<path d="M{LEFT} {TOP}V{HEIGHT - BOTTOM}H{WIDTH - RIGHT}" fill="none" stroke="#222"/>'


def place_labels(texts: Sequence[str], places: Sequence[tuple[float, float]]) -> list[Box]:
    """Return a box for each label: next to its point, or as close above or below as possible."""
    taken = [Box(x - RADIUS, y - RADIUS, x + RADIUS, y + RADIUS) for x, y in places]
    found: dict[int, Box] = {}
    # Place labels from right to left, so that one that moves up does not cross others
    for at in sorted(range(len(texts)), key=lambda at: -places[at][0]):
        around = _generate_positions(*places[at], len(texts[at]) * CHAR_WIDTH)
        found[at] = next(box for box in around if not any(box.overlaps(other) for other in taken))
        taken.append(found[at])
    return [found[at] for at in range(len(texts))]


def _generate_positions(x: float, y: float, width: float) -> Iterator[Box]:
    """Yield candidate boxes for a label, nearest first. There is always free space further up."""
    away = 0.0
    while True:
        for top in (y - LINE_HEIGHT / 2 - away, y - LINE_HEIGHT / 2 + away):
            if top + LINE_HEIGHT <= HEIGHT - BOTTOM:  # otherwise it would cross the axis
                yield Box(x + RADIUS + 4 + away / 4, top, x + RADIUS + 4 + away / 4 + width, top + LINE_HEIGHT)
        away += LINE_HEIGHT / 2
