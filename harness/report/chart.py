"""Draws charts as SVG files, which open in any browser without extra software: the frame of any chart, and a line chart.

The colours suit colour-blind readers (Okabe, Ito 2008), and each line has a label.
"""

from __future__ import annotations

import html
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.util.formatting import shorten

WIDTH, HEIGHT = 860, 320
LEFT, RIGHT, TOP, BOTTOM = 70, 110, 40, 50
MAX_LABEL_CHARS = 15  # longer labels keep their end, where container names of one project differ
COLOURS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000")
Points = Sequence[tuple[float, float]]


class Band(NamedTuple):
    """A named, shaded range of the x axis."""

    name: str
    start: float
    end: float


class Scale(NamedTuple):
    """Maps the values from `low` to `high` linearly to the positions from `start` to `end` in the picture."""

    low: float
    high: float
    start: float
    end: float

    def at(self, value: float) -> float:
        return round(self.start + (value - self.low) / (self.high - self.low) * (self.end - self.start), 1)


def draw_line_chart(title: str, x_unit: str, y_unit: str, lines: Mapping[str, Points], bands: Sequence[Band] = ()) -> str:
    """Return the chart as SVG. Without points it shows a notice instead."""
    points = [point for line in lines.values() for point in line]
    if not points:
        return wrap_svg(title, HEIGHT, [draw_text(WIDTH / 2, HEIGHT / 2, "no measurements", "middle")])
    xs, ys = ([point[axis] for point in points] for axis in (0, 1))
    x = Scale(min(xs), max(max(xs), min(xs) + 1e-9), LEFT, WIDTH - RIGHT)
    low, high = min(0.0, *ys), max(0.0, *ys)
    margin = max((high - low) * 0.05, 0.5)
    y = Scale(low - margin, high + margin, HEIGHT - BOTTOM, TOP)
    elements = [part for band in bands for part in _draw_band(band, x)]
    elements += draw_axes(x, y, {tick: x.at(tick) for tick in choose_ticks(x.low, x.high, 10)}, x_unit, y_unit)
    for number, (name, line) in enumerate(lines.items()):
        colour = COLOURS[number % len(COLOURS)]
        path = " ".join(f"{x.at(a)},{y.at(b)}" for a, b in line)
        dashes = f' stroke-dasharray="{max(4, 16 - 4 * number)} {8 * number}"' if number else ""  # so that lines below stay visible
        elements.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"{dashes}/>')
        label = shorten(name, MAX_LABEL_CHARS, MAX_LABEL_CHARS - 1)
        elements.append(draw_text(WIDTH - RIGHT + 10, TOP + 14 + 18 * number, label, style=f'fill="{colour}"'))
    return wrap_svg(title, HEIGHT, elements)


def choose_ticks(low: float, high: float, max_steps: int = 6, min_step: float = 0) -> list[float]:
    """Return round numbers between two values, in steps of 1, 2 or 5 times a power of ten."""
    rough_step = max((high - low) / max_steps, min_step)
    power = 10.0 ** math.floor(math.log10(rough_step))
    step = next(power * factor for factor in (1, 2, 5, 10) if power * factor >= rough_step * 0.999)
    return [round(step * count, 9) for count in range(math.ceil(low / step), math.floor(high / step) + 1)]


def _draw_band(band: Band, x: Scale) -> Iterator[str]:
    start, end = (x.at(min(max(edge, x.low), x.high)) for edge in (band.start, band.end))
    yield f'<rect x="{start}" y="{TOP}" width="{round(end - start, 1)}" height="{HEIGHT - TOP - BOTTOM}" fill="#eee"/>'
    yield draw_text(start + 4, TOP + 14, band.name, style='fill="#777"')


def draw_axes(x: Scale, y: Scale, x_ticks: Mapping[float, float], x_name: str, y_name: str) -> Iterator[str]:
    """Yield the grid, and the numbers and names of both axes. `x_ticks` maps values to positions, since that axis may be logarithmic."""
    for value, position in x_ticks.items():
        yield f'<path d="M{position} {y.start}V{y.end}" stroke="#ddd"/>'
        yield draw_text(position, y.start + 18, f"{value:g}", "middle")
    for value in choose_ticks(y.low, y.high, round((y.start - y.end) / 40)):
        yield f'<path d="M{x.start} {y.at(value)}H{x.end}" stroke="{"#777" if value == 0 else "#ddd"}"/>'
        yield draw_text(x.start - 6, y.at(value) + 4, f"{value:g}", "end")
    yield draw_text((x.start + x.end) / 2, y.start + 40, x_name, "middle")
    yield draw_text(-(y.start + y.end) / 2, 18, y_name, "middle", 'transform="rotate(-90)"')


def draw_text(x: float, y: float, text: str, anchor: str = "start", style: str = "") -> str:
    """Return an element with the escaped text. `style` has further attributes."""
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" {style}>{html.escape(text)}</text>'


def wrap_svg(title: str, height: int, elements: Iterable[str]) -> str:
    """Return an SVG document with a heading and these elements, on white."""
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12" fill="#222">'
    background = f'<rect width="{WIDTH}" height="{height}" fill="white"/>'
    heading = draw_text(LEFT, 24, title, style='font-size="16"')
    return "\n".join([head, f"<title>{html.escape(title)}</title>", background, heading, *elements, "</svg>"]) + "\n"
