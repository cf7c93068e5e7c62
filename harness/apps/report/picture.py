"""Draws a trial's sequence diagram as inline SVG: a lifeline for each `do` step and service, and time running down."""

from __future__ import annotations

from xml.etree.ElementTree import Element, tostring

from splitbrain.harness.apps.report.details import MAX_NAME_CHARS
from splitbrain.harness.apps.report.sequence import Row, build_sequence, is_step
from splitbrain.harness.core.util.formatting import escape_line, format_count, shorten
from splitbrain.harness.report.pictures.svg import add, measure, start_figure
from splitbrain.harness.store.trials import TrialRecord

# In pixels:
LEFT = 66
HEAD = 34
MIN_GAP = 116
MAX_GAP = 190
PREFERRED_WIDTH = 900
ROW_HEIGHT = 27
ANSWER_HEIGHT = 7
FAULT_HEIGHT = 19
MAX_LABEL_CHARS = 64
MAX_ANSWER_CHARS = 32
CAPTION = "The trial, with time running down (not to scale). Solid arrows are requests, dashed ones answers; the fault is red."


def draw_sequence(trial: TrialRecord) -> str:
    """Return the diagram as an HTML figure, or "" if the trial has no requests or messages."""
    sequence = build_sequence(trial)
    if not sequence.rows:
        return ""
    omitted = f" {format_count(sequence.omitted, 'more row is', 'more rows are')} in trials.json." if sequence.omitted else ""
    figure = start_figure("sb-sequence", CAPTION + omitted)
    gap = max(MIN_GAP, min(MAX_GAP, PREFERRED_WIDTH // len(sequence.lifelines)))
    columns = {lifeline: LEFT + MIN_GAP // 2 + number * gap for number, lifeline in enumerate(sequence.lifelines)}
    svg = add(add(figure, "div", "sb-scroll", tabindex="0"), "svg", role="img", aria_label="Sequence diagram of the trial")
    bands, lifelines, arrows = (add(svg, "g") for _ in range(3))  # back to front
    top = HEAD
    width = max(columns.values()) + MIN_GAP // 2
    held: dict[tuple[str, str], int] = {}  # route -> the height at which its message was held
    for row in sequence.rows:
        height = _measure_height(row)
        y = top + ROW_HEIGHT - 5
        start = columns[row.source]
        end = columns[row.target]
        if row.fault:
            add(bands, "rect", "sb-band", x=0, y=top + 1, width="100%", height=height - 1)
        if row.kind == "held":
            held[row.source, row.target] = y
        elif row.kind == "released" and (since := held.get((row.source, row.target))):
            add(lifelines, "rect", "sb-hold", x=_find_stop(start, end) - 4, y=since, width=8, height=y - since)
        width = max(width, _draw_row(add(arrows, "g", f"sb-{row.kind}{' sb-hit' if row.fault else ''}"), row, start, end, y))
        top += height
    for lifeline, x in columns.items():
        name = shorten(escape_line(sequence.lifelines[lifeline]), MAX_NAME_CHARS)
        group = add(lifelines, "g", "sb-step" if is_step(lifeline) else "sb-service")
        add(group, "title", text=escape_line(sequence.lifelines[lifeline]))
        add(group, "line", "sb-rule", x1=x, x2=x, y1=HEAD - 8, y2=top + 8)
        add(group, "rect", "sb-box", x=x - measure(name) / 2 - 6, y=1, width=measure(name) + 12, height=HEAD - 9, rx=5)
        add(group, "text", "sb-strong", name, x=x, y=18, text_anchor="middle")
    svg.attrib |= {"width": str(width + 8), "height": str(top + 10)}
    return tostring(figure, encoding="unicode", method="html")


def _measure_height(row: Row) -> int:
    height = ROW_HEIGHT
    if row.answer:
        height += ANSWER_HEIGHT
    if row.fault:
        height += 6  # the padding of its band
    if row.fault and row.text:  # the fault needs a line of its own
        height += FAULT_HEIGHT
    return height


def _draw_row(group: Element, row: Row, start: int, end: int, y: int) -> int:
    """Draw a row whose arrow is at height y, and return how far right its texts reach."""
    add(group, "title", text=escape_line(" → ".join(filter(None, [row.text, row.answer, row.fault]))))
    add(group, "text", "sb-faint", f"{row.at_s:.3f} s", x=LEFT - 4, y=y + 3, text_anchor="end")
    x = min(start, end) + 14
    fault = shorten(escape_line(row.fault), MAX_LABEL_CHARS)
    if row.kind == "crash":
        add(group, "circle", "sb-tip", cx=start, cy=y - 5, r=10)
        add(group, "path", "sb-cross", d=f"M{start - 4} {y - 9}l8 8m0 -8l-8 8")
        add(group, "text", "sb-kind", fault, x=x + 2, y=y - 1)
        return x + measure(fault)
    if row.kind in ("lost", "held"):
        stop = _find_stop(start, end)
        add(group, "path", "sb-line", d=f"M{start} {y}H{stop}")
        add(
            group,
            "path",
            "sb-line sb-stop",
            d=f"M{stop - 6} {y - 5}l12 12m0 -12l-12 12" if row.kind == "lost" else f"M{stop - 3} {y - 4}v11m6 0v-11",
        )
    else:
        _draw_arrow(group, _find_stop(start, end) if row.kind == "released" else start, end, y)
    text = shorten(escape_line(row.text), MAX_LABEL_CHARS)
    answer = shorten(escape_line(row.answer), MAX_ANSWER_CHARS)
    label = add(group, "text", text=text, x=x, y=y - 7)
    if answer:
        add(label, "tspan", "sb-faint", f" → {answer}")
        _draw_arrow(add(group, "g", "sb-answer"), end, start, y + ANSWER_HEIGHT + 1)
    if fault:
        lowest_arrow = y + ANSWER_HEIGHT if answer else y
        add(group, "text", "sb-kind", fault, x=x, y=lowest_arrow + FAULT_HEIGHT + 2)
    return x + max(measure(f"{text} → {answer}" if answer else text), measure(fault))


def _draw_arrow(group: Element, start: int, end: int, y: int) -> None:
    back = -8 if end > start else 8
    add(group, "path", "sb-line", d=f"M{start} {y}H{end + back}" if start != end else f"M{start} {y - 5}h12v5h-4")
    add(group, "path", "sb-tip", d=f"M{end} {y}l{back} -3.5v7z")


def _find_stop(start: int, end: int) -> int:
    """Return where a lost or held message stops: short of its target, and between two lifelines."""
    return end - MIN_GAP // 2 if end > start else end + MIN_GAP // 2
