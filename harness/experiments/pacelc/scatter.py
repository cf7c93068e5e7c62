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
    ticks = choose_log_ticks([point.x for point in points])
    x_scale = Scale(math.log10(ticks[0]), math.log10(ticks[-1]), LEFT, WIDTH - RIGHT)
    y_scale = Scale(0, 1.05 * max(1.0, *(point.y for point in points)), HEIGHT - BOTTOM, TOP)  # all levels may be at 0
    positions = [(x_scale.at(math.log10(point.x)), y_scale.at(point.y)) for point in points]
    boxes = place_labels([point.label for point in points], positions)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="12" fill="#222">',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>',
        f'<text x="{LEFT}" y="26" font-size="16">{html.escape(title)}</text>',
        *_draw_axes(ticks, x_scale, y_scale),
        f'<text x="{(LEFT + WIDTH - RIGHT) / 2}" y="{HEIGHT - 16}" text-anchor="middle">{html.escape(x_name)}</text>',
        f'<text transform="translate(18 {HEIGHT / 2}) rotate(-90)" text-anchor="middle">{html.escape(y_name)}</text>',
    ]
    for (x, y), box in zip(positions, boxes, strict=True):
        lines.append(f'<path d="M{x:.1f} {y:.1f}L{box.left:.1f} {box.bottom - LINE_HEIGHT / 2:.1f}" stroke="#999" stroke-width="0.7"/>')
    lines += [f'<circle cx="{x:.1f}" cy="{y:.1f}" r="{RADIUS:g}" fill="#0058ad"/>' for x, y in positions]
    for point, box in zip(points, boxes, strict=True):  # last, and with a white outline, so that lines are behind them
        coordinates = f'x="{box.left + 2:.1f}" y="{box.bottom - 4:.1f}"'
        lines.append(f'<text {coordinates} stroke="#fff" stroke-width="3" paint-order="stroke">{html.escape(point.label)}</text>')
    return "\n".join([*lines, "</svg>"]) + "\n"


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


def _draw_axes(ticks: Sequence[float], x_scale: Scale, y_scale: Scale) -> Iterator[str]:
    for tick in ticks:
        x = x_scale.at(math.log10(tick))
        yield f'<path d="M{x:.1f} {TOP}V{HEIGHT - BOTTOM}" stroke="#eee"/>'
        yield f'<text x="{x:.1f}" y="{HEIGHT - BOTTOM + 18}" text-anchor="middle">{tick:g}</text>'
    for tick in choose_ticks(y_scale.low, y_scale.high, 10):
        y = y_scale.at(tick)
        yield f'<path d="M{LEFT} {y:.1f}H{WIDTH - RIGHT}" stroke="#eee"/>'
        yield f'<text x="{LEFT - 8}" y="{y + 4:.1f}" text-anchor="end">{tick:g}</text>'
    yield f'<path d="M{LEFT} {TOP}V{HEIGHT - BOTTOM}H{WIDTH - RIGHT}" fill="none" stroke="#222"/>'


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
