"""Draws transactions as boxes, and the dependency cycle between them.

The boxes form a column in the order of the cycle, so that any number of them fits a phone's width. An edge leaves its micro-operation on
the right, passes through its label under the box, and enters the next micro-operation from the left. The last edge returns to the top in
the outer margin. So no two edges cross.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element

from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.cycle_picture import list_drawings
from splitbrain.harness.report.pictures.dependencies import (
    KIND_NAMES,
    Dependency,
    Edge,
    Txn,
    derive_cycle,
    name_log_cycle,
    read_dependency,
    read_transactions,
)
from splitbrain.harness.report.pictures.op_text import encode, format_key, format_micro_op, format_value, list_focus
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.pictures.svg import add, add_badge, measure, start_figure

MAX_CASES = 12  # cycles of one witness
MAX_BOXES = 8  # transactions that are on no cycle
MAX_ROWS = 6  # a transaction up to this long is shown whole
# In pixels:
LEFT = 32
RIGHT = 18
HEAD = 40
ROW = 21
GAP = 62
MIN_WIDTH = 260
CAPTION = (
    "Each box is a transaction, and each arrow shows that one must come before the next because of the highlighted operations; "
    "the arrows form a cycle, so no order satisfies them all."
)


class BoxRow(NamedTuple):
    """A line of a transaction. `step` is the index of its micro-operation, or None for an omission; `css` highlights it."""

    step: int | None
    text: str
    css: str


class Box(NamedTuple):
    """A transaction's text."""

    name: str
    client: str
    span: str
    rows: list[BoxRow]

    @property
    def height(self) -> int:
        return HEAD + ROW * len(self.rows) + (4 if self.rows else 0)

    @property
    def width(self) -> int:
        return 20 + max(measure(f"{self.name}  {self.client}"), measure(self.span), *(measure(row.text) for row in self.rows))

    def locate(self, index: int | None) -> float:
        """Return how far below the top of the box a micro-operation is; for None, the heading."""
        rows = [row.step for row in self.rows]
        return HEAD / 2 if index is None else HEAD + ROW * (rows.index(index) + 0.5) + 1


def draw_cycles(anomaly: Anomaly, scene: Scene) -> Element | None:
    """Draw an anomaly's cycle, or its cycles if it has one for each of several cases. Return None if it has none."""
    txns, cycles = _find_cycles(anomaly, scene)
    if not cycles:
        return None
    figure = start_figure("sb-cycle", CAPTION)
    conditions = _list_conditions(anomaly.witness)
    if len(cycles) > 1:
        add(figure, "p", text=f"The history leaves some choices open, but every way to choose leads to one of {len(cycles)} cycles.")
    for number, cycle in enumerate(cycles[:MAX_CASES], 1):
        parent = figure
        condition = scene.show(conditions[number - 1]) if conditions else ""
        if len(cycles) > 1 or condition:
            parent = add(figure, "details")
            if number == 1:
                parent.set("open", "")
            add(parent, "summary", text=f"Cycle {number} of {len(cycles)}" + (f": if {condition}" if condition else ""))
        _draw_cycle(parent, [read_dependency(edge, txns, scene.history) for edge in cycle], cycle, txns, scene)
    if len(cycles) > MAX_CASES:
        add(figure, "p", text=f"The other {len(cycles) - MAX_CASES} are in the output of splitbrain explain --dot FILE.")
    return figure


def _find_cycles(anomaly: Anomaly, scene: Scene) -> tuple[Mapping[str, Txn], list[Sequence[Edge]]]:
    """Return an anomaly's transactions by name, and the edges of each of its cycles."""
    txns = read_transactions(anomaly)
    edges = anomaly.witness.get("edges")
    cycles: list[Sequence[Edge]] = [drawing.edges for drawing in list_drawings(anomaly)]
    # The cycle of a log quotes no transactions, and refers to operations by their positions.
    if not txns and edges and all(isinstance(edge.get("from"), int) for edge in edges):
        txns, named = name_log_cycle(anomaly, scene.history)
        return txns, [named]
    # Some anomalies imply a cycle that their witness does not spell out.
    if not cycles and (implied := derive_cycle(anomaly, txns)):
        return txns, [implied]
    return txns, cycles


def _list_conditions(witness: Mapping[str, Any]) -> list[str]:
    """Return the assumption under which each cycle arises, in the order of `list_drawings`; [] for a single, unconditional cycle."""
    if witness.get("edges"):
        return []
    lines = [f"{line['first']} appended to {format_key(line['key'])} before {line['second']}" for line in witness.get("lines", ())]
    whens = [cycle.get("when", ()) for cycle in witness.get("cycles", ())]
    return lines + [" and ".join(_format_choice(witness["choices"][number], holds) for number, holds in when) for when in whens]


def _format_choice(choice: Mapping[str, Any], holds: bool) -> str:
    if choice["kind"] == "order":
        return f"{choice['first']} wrote {format_key(choice['key'])} {'before' if holds else 'after'} {choice['second']}"
    if choice["kind"] == "saw":
        writer = choice["writer"] or "the initial state"
        return f"{choice['reader']} {'read' if holds else 'did not read'} {format_key(choice['key'])} from {writer}"
    return f"{choice['txn']} {'committed' if holds else 'did not commit'}"


def _draw_cycle(parent: Element, edges: Sequence[Dependency], quoted: Sequence[Edge], txns: Mapping[str, Txn], scene: Scene) -> None:
    """Draw one cycle, and beside it the reason for each edge and the other transactions that these reasons name."""
    marks = _mark_rows(edges)
    focus = [element for edge in edges for element in edge.focus]
    boxes = [_build_box(txns.get(edge.source) or Txn(edge.source), marks.get(edge.source, {}), focus, scene) for edge in edges]
    columns = add(parent, "div", "sb-columns")
    _draw_column(add(columns, "div", "sb-scroll", tabindex="0"), boxes, edges, scene)
    side = add(columns, "div", "sb-side")
    _list_reasons(side, edges, scene)
    if others := _find_bystanders(edges, quoted, txns):
        add(side, "p", "sb-note", "Not on the cycle, but part of these reasons:")
        _draw_loose_boxes(side, [_build_box(txn, marks.get(txn.name, {}), focus, scene) for txn in others])


def _mark_rows(edges: Sequence[Dependency]) -> dict[str, dict[int, str]]:
    """Return the CSS class of each highlighted row, by transaction. A row gets that of the first edge that rests on it."""
    marks: dict[str, dict[int, str]] = {}
    for edge in edges:
        for name, row in [*zip((edge.source, edge.target), edge.rows, strict=True), *edge.evidence]:
            if row is not None:
                marks.setdefault(name, {}).setdefault(row, _get_css(edge))
    return marks


def _list_reasons(parent: Element, edges: Sequence[Dependency], scene: Scene) -> None:
    reasons = add(parent, "ol", "sb-reasons")
    for number, edge in enumerate(edges, 1):
        item = add(reasons, "li", _get_css(edge))
        add(item, "span", "sb-number", str(number))
        heading = add(item, "strong", text=f"{edge.source} before {edge.target}{' (assumed)' if edge.assumed else ''}: ")
        heading.tail = f"{scene.show(edge.why)}."
    add(parent, "p", "sb-conclusion", f"So {edges[0].source} comes before itself, which is impossible.")


def _find_bystanders(edges: Sequence[Dependency], quoted: Sequence[Edge], txns: Mapping[str, Txn]) -> list[Txn]:
    """Return the transactions that the reasons name, but that are not on the cycle."""
    named = [name for edge in quoted for name in (edge.get("through"), edge.get("reader"), edge.get("saw"), *edge.get("path", ()))]
    on_cycle = {edge.source for edge in edges}
    return [txns[name] for name in dict.fromkeys(named) if name and name in txns and name not in on_cycle][:MAX_BOXES]


def draw_transactions(anomaly: Anomaly, scene: Scene) -> Element | None:
    """Draw the transactions of an anomaly without a cycle, such as an aborted read. Return None if the witness names none."""
    txns = list(read_transactions(anomaly).values())
    if not txns:
        return None
    key = anomaly.witness.get("key", anomaly.key)
    figure = start_figure("sb-txns", scene.show(f"Each box is a transaction; its operations on key {format_key(key)} are highlighted."))
    boxes = []
    for txn in txns[:MAX_BOXES]:
        rows = [i for i, step in enumerate(txn.steps) if encode(step[1]) == encode(key)]
        boxes.append(_build_box(txn, dict.fromkeys(rows, "sb-wrong"), list_focus(anomaly.witness), scene))
    _draw_loose_boxes(figure, boxes)
    if len(txns) > MAX_BOXES:
        add(figure, "p", "sb-note", f"Transactions not shown: {len(txns) - MAX_BOXES}.")
    return figure


def _get_css(edge: Dependency) -> str:
    return f"sb-{edge.kind}" if edge.kind in ("ww", "wr", "rw") else "sb-forced" if edge.kind in ("demand", "forced") else "sb-order"


def _build_box(txn: Txn, marks: Mapping[int, str], focus: Sequence[Any], scene: Scene) -> Box:
    if not txn.ops:
        return Box(txn.name, "", "before all transactions", [])
    rows: list[BoxRow] = []
    previous = -1
    for index in [*_choose_rows(len(txn.steps), marks), len(txn.steps)]:
        if (skipped := index - previous - 1) > 0:
            rows.append(BoxRow(None, f"… {skipped:,} more", ""))
        if index < len(txn.steps):
            text = format_micro_op(txn.steps[index], txn.outcome, partial(format_value, focus=focus))
            rows.append(BoxRow(index, scene.show(text), marks.get(index, "")))
        previous = index
    outcome = "" if txn.outcome == OK else ", failed" if txn.outcome == FAIL else ", indeterminate"
    span = scene.format_span(txn.ops[0], txn.ops[1] if len(txn.ops) > 1 else None)
    return Box(txn.name, scene.format_client(scene.history.ops[txn.ops[0]]) + outcome, span, rows)


def _choose_rows(count: int, marked: Collection[int]) -> list[int]:
    """Return the indices to show: all of a short transaction, else the marked ones. A single row is never replaced by an omission."""
    if count <= MAX_ROWS:
        return list(range(count))
    kept = {-1, *(marked or range(2)), count}
    return [i for i in range(count) if i in kept or {i - 1, i + 1} <= kept]


def _draw_loose_boxes(parent: Element, boxes: Sequence[Box]) -> None:
    holder = add(parent, "div", "sb-boxes")
    for box in boxes:
        width = max(MIN_WIDTH, box.width)
        svg = add(add(holder, "div", "sb-scroll"), "svg", width=width + 2, height=box.height + 2, role="group", aria_label=box.name)
        _draw_box(svg, box, 1, 1, width)


def _draw_column(parent: Element, boxes: Sequence[Box], edges: Sequence[Dependency], scene: Scene) -> None:
    labels = [(KIND_NAMES.get(edge.kind, edge.kind) + (", assumed" if edge.assumed else ""), scene.show(edge.label)) for edge in edges]
    width = max(MIN_WIDTH, *(box.width for box in boxes), *(measure(line) + 16 for label in labels for line in label))
    tops = [1 + sum(box.height + GAP for box in boxes[:i]) for i in range(len(boxes) + 1)]
    description = f"Dependency cycle: {' → '.join([*(box.name for box in boxes), boxes[0].name])}"
    svg = add(parent, "svg", width=LEFT + width + RIGHT, height=tops[-1] - 8, role="group", aria_label=description)
    for box, top in zip(boxes, tops, strict=False):
        _draw_box(svg, box, LEFT, top, width)
    for i, (edge, (kind, label)) in enumerate(zip(edges, labels, strict=True)):
        following = (i + 1) % len(boxes)
        start, end = tops[i] + boxes[i].locate(edge.rows[0]), tops[following] + boxes[following].locate(edge.rows[1])
        middle = tops[i + 1] - GAP / 2
        right = LEFT + width + RIGHT - 4
        left = LEFT - 18 if following else 3
        turn = 6 if following else -6  # down to the next box, or up to the first
        group = add(svg, "g", f"sb-edge {_get_css(edge)}{' sb-assumed' if edge.assumed else ''}")
        add(group, "title", text=f"{edge.source} before {edge.target}: {scene.show(edge.why)}")
        path = (
            f"M{LEFT + width} {start:g}H{right - 6}q6 0 6 6V{middle - 6:g}q0 6 -6 6H{left + 6}q-6 0 -6 {turn}"
            f"V{end - turn:g}q0 {turn} 6 {turn}H{LEFT - 8}"
        )
        add(group, "path", "sb-line", d=path)
        add(group, "circle", "sb-tip", cx=LEFT + width, cy=start, r=3.5)
        add(group, "path", "sb-tip", d=f"M{LEFT} {end:g}l-10 -5v10z")
        label_width = max(measure(kind) + 24, measure(label)) + 14
        x = LEFT + (width - label_width) / 2
        add(group, "rect", "sb-label", x=x, y=middle - 21, width=label_width, height=42, rx=8)
        add_badge(group, x + 16, middle - 9, str(i + 1))
        add(group, "text", "sb-kind", kind, x=x + 30, y=middle - 5)
        add(group, "text", text=label, x=x + 7, y=middle + 14)


def _draw_box(svg: Element, box: Box, x: int, y: int, width: int) -> None:
    group = add(svg, "g", "sb-txn")
    add(group, "rect", "sb-box", x=x, y=y, width=width, height=box.height, rx=6)
    heading = add(group, "text", x=x + 10, y=y + 17)
    add(heading, "tspan", "sb-strong", box.name).tail = f" {box.client}"
    add(group, "text", "sb-faint", box.span, x=x + 10, y=y + 33)
    for i, (index, text, mark) in enumerate(box.rows):
        top = y + HEAD + ROW * i + 1
        row = add(group, "g", f"sb-marked {mark}" if mark else "sb-faint" if index is None else "")
        if mark:
            add(row, "rect", x=x + 1, y=top + 1, width=width - 2, height=ROW - 2)
        add(row, "text", text=text, x=x + 10, y=top + 15)
