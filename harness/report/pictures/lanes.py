"""Draws operations as bars, on one lane per process, with faults below them.

The horizontal axis shows the order of events, not their distance: each step is as wide as the labels need. The lanes' names stay in place
while the bars scroll, and a narrow screen starts at the right end, where the violation is.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Sequence
from typing import NamedTuple
from xml.etree.ElementTree import Element

from splitbrain.harness.check.timeline.intervals import FaultInterval, format_fault_phrase
from splitbrain.harness.core.op import Op
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.pictures.svg import CHAR_WIDTH, add, measure, shorten

TIP_CHARS = 32
MAX_NAME_CHARS = 16
# In pixels:
AXIS = 24
LANE = 46
BAND = 28
STEP = 24
MARGIN = 10
TIP_LINE = 16
MAX_SMALL_WIDTH = 600  # a wide screen enlarges a small picture
MIN_LARGE_WIDTH = 900  # and shrinks a large one a little

Moment = tuple[int, int]  # a position in the history, and 0 for the op itself or n for the n-th marked point after it
END: Moment = (1 << 62, 0)


class Span(NamedTuple):
    """An operation's bar. `ret` is None if it has no known end, and `note` is shown on hover and focus."""

    invoke: Op
    ret: int | None
    label: str
    css: str
    note: str

    @property
    def moments(self) -> tuple[Moment, Moment]:
        return (self.invoke.index, 0), END if self.ret is None else (self.ret, 0)


def place_moments(needs: Iterable[tuple[Moment, Moment, int]]) -> dict[Moment, int]:
    """Return the x of each moment, in order and as far left as possible. Each need is (earlier, later, least distance in pixels)."""
    before: dict[Moment, list[tuple[Moment, int]]] = {END: []}
    for earlier, later, distance in needs:
        before.setdefault(earlier, [])
        before.setdefault(later, []).append((earlier, distance))
    places = dict[Moment, int]()
    x = MARGIN - STEP
    for moment in sorted(before):
        x = places[moment] = max([x + STEP, *(places[earlier] + distance for earlier, distance in before[moment] if earlier in places)])
    return places


class Lanes:
    """A picture of lanes. Creating it draws the axis and the bars; `finish` adds the faults and the notes.

    `needs` asks for further moments and distances, as in `place_moments`, and `band` names an extra row under the lanes.
    """

    def __init__(
        self, parent: Element, spans: Sequence[Span], scene: Scene, needs: Iterable[tuple[Moment, Moment, int]] = (), band: str = ""
    ) -> None:
        self.spans = spans
        self.scene = scene
        self.x = place_moments([*((*span.moments, measure(span.label) + 12) for span in spans), *needs])
        self.width = self.x[END] + 2
        # A process may talk to several nodes in turn, and then has a lane for each.
        clients = sorted({(span.invoke.process, span.invoke.node or "") for span in spans}, key=lambda client: (client[1], client[0]))
        self.tops = {client: AXIS + LANE * i for i, client in enumerate(clients)}
        self.bottom = AXIS + LANE * len(clients)
        size = " sb-small" if self.width <= MAX_SMALL_WIDTH else " sb-large" if self.width >= MIN_LARGE_WIDTH else ""
        frame = add(parent, "div", f"sb-lanes{size}")
        self.names = add(frame, "svg", "sb-names", aria_hidden="true")
        self.svg = add(add(frame, "div", "sb-scroll sb-from-end"), "svg", role="group", aria_label="Operations by process, in time order")
        self.name_width = 0
        self._draw_axis()
        for (process, node), top in self.tops.items():
            self._add_name(shorten(scene.show(f"process {process}"), MAX_NAME_CHARS), top + (20 if node else 28))
            self._add_name(f"on {shorten(scene.show_nodes(node), MAX_NAME_CHARS)}" if node else "", top + 35, "sb-faint")
            add(self.svg, "path", "sb-rule", d=f"M0 {top + LANE}H{self.width}")
        for span in spans:
            self._draw_bar(span)
        self.band_top = self.bottom + 6
        if band:
            self._add_name(shorten(band, MAX_NAME_CHARS), self.band_top + 16, "sb-strong")
            self.bottom += BAND + 4

    def get_y(self, span: Span) -> int:
        """Return the height of the middle of a bar."""
        return self.tops[span.invoke.process, span.invoke.node or ""] + 31

    def _add_name(self, name: str, y: int, css: str = "") -> None:
        if name:
            add(self.names, "text", css, name, x=0, y=y)
            self.name_width = max(self.name_width, measure(name) + 8)

    def _draw_axis(self) -> None:
        """Label the invocations and completions that there is room for, with their times or else their numbers."""
        self._add_name("time (s)" if self.scene.timed else "op number", 14, "sb-faint")
        add(self.svg, "path", "sb-rule", d=f"M0 {AXIS}H{self.width}")
        free = 0
        for position in sorted({position for span in self.spans for position in (span.invoke.index, span.ret) if position is not None}):
            label = f"{self.scene.history.ops[position].time / 1e9:.3f}" if self.scene.timed else f"#{position}"
            x = self.x[position, 0]
            if x >= free and x + measure(label) <= self.width:
                add(self.svg, "text", "sb-faint", label, x=x, y=14)
                add(self.svg, "path", "sb-grid", d=f"M{x} {AXIS - 6}V{self.bottom}")
                free = x + measure(label) + 10

    def _draw_bar(self, span: Span) -> None:
        begin, end = (self.x[moment] for moment in span.moments)
        y = self.get_y(span)
        group = add(self.svg, "g", f"sb-op {span.css}{' sb-open' if span.ret is None else ''}")
        add(group, "rect", x=begin, y=y - 7, width=end - begin, height=14, rx=4)
        add(group, "rect", "sb-backing", x=begin + 1, y=y - 26, width=measure(span.label) + 2, height=15)  # hides lines behind the label
        add(group, "text", text=span.label, x=begin + 1, y=y - 14)

    def finish(self, faults: Sequence[FaultInterval]) -> None:
        """Draw the faults, then on top of everything the areas that show a note on hover or focus."""
        for fault in faults:
            self._draw_fault(fault)
        notes = [self._wrap_note(span) for span in self.spans]
        height = max(self.bottom + 2, *(TIP_LINE * len(lines) + 14 for lines in notes))
        self.width = max(self.width, *(measure(line) + 20 for lines in notes for line in lines))
        for span, lines in zip(self.spans, notes, strict=True):
            begin, end = (self.x[moment] for moment in span.moments)
            y = self.get_y(span)
            group = add(self.svg, "g", "sb-hover", tabindex="0", role="img", aria_label=" ".join(lines))
            add(group, "rect", "sb-target", x=begin - 3, y=y - 28, width=end - begin + 5, height=40, rx=5)
            # Put the note under the bar, else over it, else beside it.
            wide, high = max(map(measure, lines)) + 16, TIP_LINE * len(lines) + 10
            left, top = begin, y + 14 if y + 14 + high < height else y - 30 - high
            if top < 1:
                left, top = begin - wide - 6 if begin > wide else end + 6, min(y - 28, height - high - 1)
            left, top = max(1, min(left, self.width - wide - 1)), max(1, top)
            note = add(group, "g", "sb-tooltip")
            add(note, "rect", x=left, y=top, width=wide, height=high, rx=5)
            for i, line in enumerate(lines):
                add(note, "text", text=line, x=left + 8, y=top + TIP_LINE * (i + 1) + 1)
        self.svg.attrib |= {"width": str(self.width), "height": str(height)}
        self.names.attrib |= {"width": str(self.name_width), "height": str(height)}

    def _wrap_note(self, span: Span) -> list[str]:
        parts = [self.scene.format_span(span.invoke.index, span.ret), span.note]
        return [line for part in parts for line in textwrap.wrap(part, TIP_CHARS, break_on_hyphens=False)]

    def _draw_fault(self, fault: FaultInterval) -> None:
        """Draw a fault over the events during which it was active, or between two events if it began and ended there."""
        events = sorted(moment for moment in self.x if not moment[1] and (0, 0) <= moment < END)
        earlier = [moment for moment in events if moment[0] < fault.first]
        later = [moment for moment in events if fault.last is not None and moment[0] > fault.last]
        begin = self.x[earlier[-1]] + 6 if earlier else 0
        end = max(begin + 6, self.x[later[0]] - 6 if later else self.width)
        top = self.bottom + 4
        self._add_name("fault", top + 22, "sb-faint")
        group = add(self.svg, "g", "sb-fault")
        phrase = self.scene.show_nodes(format_fault_phrase(fault))
        add(group, "title", text=phrase)
        self.width = max(self.width, min(measure(phrase), 480) + 4)
        label = shorten(phrase, int((self.width - 2) / CHAR_WIDTH))
        add(group, "text", text=label, x=max(0, min(begin, self.width - measure(label))), y=top + 12)
        add(group, "rect", x=begin, y=top + 17, width=end - begin, height=8, rx=2)
        self.bottom += BAND + 2
