"""Draws a self-contained SVG scatter plot of latency against staleness, with one point per level.

The trade-off is a curve from the upper left (fast, stale) to the lower right (slow, fresh), which a table does not show. Labels are placed
by their estimated width, so that they cover no other label or point.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from splitbrain.harness.report.chart import WIDTH, Scale, draw_axes, draw_text, wrap_svg

HEIGHT = 520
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
    ticks = choose_log_ticks([point.x for point in points])
    x_scale = Scale(math.log10(ticks[0]), math.log10(ticks[-1]), LEFT, WIDTH - RIGHT)
    y_scale = Scale(0, 1.05 * max(1.0, *(point.y for point in points)), HEIGHT - BOTTOM, TOP)  # all levels may be at 0
    positions = [(x_scale.at(math.log10(point.x)), y_scale.at(point.y)) for point in points]
    boxes = place_labels([point.label for point in points], positions)
    lines = list(draw_axes(x_scale, y_scale, {tick: x_scale.at(math.log10(tick)) for tick in ticks}, x_name, y_name))
    for (x, y), box in zip(positions, boxes, strict=True):
        lines.append(f'<path d="M{x:.1f} {y:.1f}L{box.left:.1f} {box.bottom - LINE_HEIGHT / 2:.1f}" stroke="#999" stroke-width="0.7"/>')
    lines += [f'<circle cx="{x:.1f}" cy="{y:.1f}" r="{RADIUS:g}" fill="#0058ad"/>' for x, y in positions]
    for point, box in zip(points, boxes, strict=True):  # last, and with a white outline, so that lines are behind them
        lines.append(draw_text(box.left + 2, box.bottom - 4, point.label, style='stroke="#fff" stroke-width="3" paint-order="stroke"'))
    return wrap_svg(title, HEIGHT, lines)


def choose_log_ticks(values: Sequence[float]) -> list[float]:
    """Return ticks from the series ..., 0.5, 1, 2, 5, 10, ... that enclose all values."""
    smallest, largest = max(0.01, min(values)), max(values)
    power_below = 10.0 ** math.floor(math.log10(smallest))
    ticks = list(takewhile(lambda tick: tick <= largest, _generate_ticks(power_below)))
    beyond = next(tick for tick in _generate_ticks(power_below) if tick > largest)
    return [tick for i, tick in enumerate(ticks) if i + 1 == len(ticks) or ticks[i + 1] > smallest] + [beyond]


def _generate_ticks(size: float) -> Iterator[float]:
    """Yield `size` times 1, 2, 5, 10, 20, and so on."""
    while True:
        yield from (size, 2 * size, 5 * size)
        size *= 10


def place_labels(texts: Sequence[str], positions: Sequence[tuple[float, float]]) -> list[Box]:
    """Return a box for each label: next to its point, or as close above or below as possible."""
    taken = [Box(x - RADIUS, y - RADIUS, x + RADIUS, y + RADIUS) for x, y in positions]
    boxes: dict[int, Box] = {}
    # Place labels from right to left, so that one that moves up does not cross others
    for i in sorted(range(len(texts)), key=lambda i: -positions[i][0]):
        candidates = _generate_positions(*positions[i], len(texts[i]) * CHAR_WIDTH)
        boxes[i] = next(box for box in candidates if not any(box.overlaps(other) for other in taken))
        taken.append(boxes[i])
    return [boxes[i] for i in range(len(texts))]


def _generate_positions(x: float, y: float, width: float) -> Iterator[Box]:
    """Yield candidate boxes for a label, nearest first. There is always free space further up."""
    distance = 0.0
    while True:
        for top in (y - LINE_HEIGHT / 2 - distance, y - LINE_HEIGHT / 2 + distance):
            if top + LINE_HEIGHT <= HEIGHT - BOTTOM:  # otherwise it would cross the axis
                yield Box(x + RADIUS + 4 + distance / 4, top, x + RADIUS + 4 + distance / 4 + width, top + LINE_HEIGHT)
        distance += LINE_HEIGHT / 2
