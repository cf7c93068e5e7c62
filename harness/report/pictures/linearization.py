"""Draws a linearizability violation: the longest valid order through the operations, and why no operation can come next.

The order is that of the witness's operations, which are a small part of the history. Objects have it in their witness, because only the
checker knows their model. For registers it is computed here.
"""

from __future__ import annotations

import textwrap
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element

from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.explain import Bar, list_anomaly_bars
from splitbrain.harness.report.pictures.lanes import END, Lanes, Moment, Span
from splitbrain.harness.report.pictures.op_text import encode, format_operation
from splitbrain.harness.report.pictures.register_order import find_register_order, format_register_operation
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.pictures.svg import add, add_badge, measure, shorten, start_figure

MAX_STEPS = 12  # only the end of a longer order is drawn
MAX_UNPLACED = 16  # operations outside the order
MAX_STATE_CHARS = 48
STATE_LINE_CHARS = 16
STATE_LINE = 15  # pixels
CROSS = "✕"
CAPTION = (
    "Each operation must take effect at one instant within its bar; the numbered line is the longest valid order of these operations, "
    f"and {CROSS} marks those that cannot come next (hover or tap a bar for details)."
)

Order = Mapping[str, Any]  # as `find_longest_order` returns it


class Excerpt(NamedTuple):
    """The part of an order that is drawn. Operations are given by the positions of their invocations.

    skipped   how many steps are left out at its start
    steps     the operations of the remaining steps
    states    the object's state before the first of them, and after each
    unplaced  the operations that the order does not include
    """

    skipped: int
    steps: list[int]
    states: list[str]
    unplaced: list[int]


def get_order(anomaly: Anomaly) -> tuple[Order | None, dict[int, int | None]]:
    """Return a witness's longest valid order if it is known, and for each of its operations the position of its completion."""
    witness = anomaly.witness
    if anomaly.type != "nonlinearizable":
        return None, {}
    if "order" in witness:
        return witness["order"], dict(witness["order"]["operations"])
    if "initial" in witness and "operations" in witness:
        return find_register_order(witness), {quote["call"]: quote["ret"] for quote in witness["operations"]}
    return None, {}


def draw_linearization(anomaly: Anomaly, scene: Scene) -> Element | None:
    """Draw the violation. Return None if its longest valid order is not known."""
    order, returns = get_order(anomaly)
    if order is None:
        return None
    excerpt = _choose_excerpt(anomaly.witness, order, returns)
    spans = _build_spans(anomaly, order, returns, [*order["acted"][:MAX_UNPLACED], *excerpt.steps, *excerpt.unplaced], scene)
    figure = start_figure("sb-linearization", CAPTION)
    _draw_lanes(figure, order, excerpt, spans, scene).finish(scene.list_faults(anomaly))
    _list_reasons(figure, [spans[call] for call in excerpt.steps], [spans[call] for call in excerpt.unplaced], excerpt.skipped, scene)
    note = _describe_omissions(anomaly.witness.get("begin", -1), returns)
    if len(spans) < len(returns):
        note += f" Only {len(spans)} of the other {len(returns)} are drawn, near the end of the order."
    add(figure, "p", "sb-note", note)
    return figure


def _choose_excerpt(witness: Mapping[str, Any], order: Order, returns: Mapping[int, int | None]) -> Excerpt:
    """Choose the end of the order, where it gets stuck, and the other operations that matter most there."""
    skipped = max(0, len(order["steps"]) - MAX_STEPS)
    steps = order["steps"][skipped:]
    if skipped:
        start = order["steps"][skipped - 1]["state"]
    elif _is_start_relevant(witness, order):
        start = order["start"]
    else:
        start = ""
    placed = {*order["acted"], *(step["call"] for step in order["steps"])}
    blocked = {entry["call"] for entry in order["blocked"]}
    # Those that completed come first, since they must take effect, and among them those that cannot come next.
    unplaced = sorted(returns.keys() - placed, key=lambda call: (returns[call] is None, call not in blocked, call))
    return Excerpt(skipped, [step["call"] for step in steps], [start, *(step["state"] for step in steps)], unplaced[:MAX_UNPLACED])


def _draw_lanes(figure: Element, order: Order, excerpt: Excerpt, spans: Mapping[int, Span], scene: Scene) -> Lanes:
    """Draw the operations, the states, the line of the order, and a cross on each operation that cannot come next."""
    points: list[Moment] = []
    for call in excerpt.steps:
        points.append(_find_next_moment(call, points))
    crosses = {entry["call"]: _find_next_moment(entry["call"], points) for entry in order["blocked"] if entry["call"] in spans}
    states = [_wrap_state(scene.show(state.removeprefix("is "))) for state in excerpt.states]
    bounds = [(-1, 0), *points, END]
    # Each state needs room for its text between two steps, and each cross needs a place.
    needs = [(begin, end, max(map(measure, state), default=0) + 14) for (begin, end), state in zip(pairwise(bounds), states, strict=True)]
    needs += [(cross, END, 0) for cross in crosses.values()]
    lanes = Lanes(figure, list(spans.values()), scene, needs, scene.show(order["noun"]))
    _draw_states(lanes, bounds, states)
    path = [(lanes.x[point], lanes.get_y(spans[call])) for call, point in zip(excerpt.steps, points, strict=True)]
    _draw_order(lanes, path, [(lanes.x[cross], lanes.get_y(spans[call])) for call, cross in crosses.items()], excerpt.skipped)
    return lanes


def _find_next_moment(call: int, points: Sequence[Moment]) -> Moment:
    """Return when an operation takes effect after these steps: as early as it can, after its invocation and after the last of them."""
    previous = points[-1][0] if points else 0
    return max(call, previous), len(points) + 1


def _describe_omissions(begin: int, returns: Mapping[int, int | None]) -> str:
    """Say how the operations drawn relate to the history. An object's witness may start at the position `begin`."""
    text = "Operations that cannot prevent this violation are left out, and so are their effects."
    if begin < 0:
        return text
    text += f" The order starts from a state that the checker allows at #{begin}."
    # The checker's starting states do not record which indeterminate operations they used up.
    if any(ret is None and call < begin for call, ret in returns.items()):
        text += " Operations still open then may have contributed to it; the order may use them again, and fails even so."
    return text


def _is_start_relevant(witness: Mapping[str, Any], order: Order) -> bool:
    """Return False if nothing depends on a register's initial value. It would mislead, because earlier writes are left out."""
    if "order" in witness:
        return True
    quotes = witness["operations"]
    observed = [encode(quote["a"]) for quote in quotes if quote["f"] in ("read", "cas", "not")]
    first = next((quote["f"] for quote in quotes for step in order["steps"][:1] if quote["call"] == step["call"]), "")
    return all(quote["f"] != "held" for quote in quotes) and (first != "write" or encode(witness["initial"]) in observed)


def _build_spans(anomaly: Anomaly, order: Order, returns: Mapping[int, int | None], calls: Sequence[int], scene: Scene) -> dict[int, Span]:
    """Return the bar of each of these operations, with a note on its part in the order."""
    bars = {bar.invoke.index: bar for bar in list_anomaly_bars(Anomaly("", "", [*calls]), scene.history)}
    quotes = {quote["call"]: quote for quote in anomaly.witness.get("operations", ()) if "a" in quote}
    spans = {}
    for call in calls:
        bar = bars[call]
        quote = quotes.get(call)
        label = format_operation(bar.invoke, bar.done) if quote is None else _label_quote(quote, bar)
        if returns[call] is None and bar.end is not None:
            label += " (still pending)"
        css, note = _describe_part(call, order, returns)
        if quote is not None and quote["f"] == "held":
            note += " This read shows the value, so earlier operations are left out."
        spans[call] = Span(bar.invoke, returns[call], scene.show(label), css, scene.show(note))
    return spans


def _label_quote(quote: Mapping[str, Any], bar: Bar) -> str:
    label = format_register_operation(quote)
    if quote["f"] == "write" and bar.invoke.f == "cas":  # the witness does not depend on the value that it expected
        label = label.replace("write", "cas … to", 1)
    return label + (" (indeterminate)" if bar.end is None and (bar.done is None or bar.done.type != OK) else "")


def _describe_part(call: int, order: Order, returns: Mapping[int, int | None]) -> tuple[str, str]:
    """Return the CSS class of an operation's bar, and why it is in the order or not."""
    noun = order["noun"]
    steps = order["steps"]
    if call in order["acted"]:
        return "sb-placed", "Took effect before this order begins."
    for number, step in enumerate(steps, 1):
        if step["call"] == call:
            return "sb-placed", f"Step {number}: now the {noun} {step['state']}."
    state = steps[-1]["state"] if steps else order["start"]
    for entry in order["blocked"]:
        if entry["call"] == call:
            link = ", but" if noun == "register" else ";"  # other models' reasons often restate the state
            reason = f"the {noun} {state}" + (f"{link} {entry['why']}" if entry["why"] else ", which does not allow it")
            if returns[call] is None:
                return "sb-idle", f"Cannot come next: {reason}. It need not take effect at all."
            return "sb-blocked", f"Cannot come next: {reason}."
    waiting_for = [entry["call"] for entry in order["blocked"] if (end := returns[entry["call"]]) is not None and end < call]
    if waiting_for:
        return "sb-idle", f"Cannot come next: it began after #{waiting_for[0]} had completed, so it must follow that."
    return "sb-idle", "May take effect or not, but no order gets further with it."


def _wrap_state(state: str) -> list[str]:
    return textwrap.wrap(shorten(state, MAX_STATE_CHARS), STATE_LINE_CHARS, break_on_hyphens=False)


def _draw_states(lanes: Lanes, bounds: Sequence[Moment], states: Sequence[Sequence[str]]) -> None:
    """Draw the object's state between each two steps of the order. Each state is a list of lines."""
    extra = STATE_LINE * (max(1, *map(len, states)) - 1)
    lanes.bottom += extra
    for (begin, end), state in zip(pairwise(bounds), states, strict=True):
        if state:
            group = add(lanes.svg, "g", "sb-state")
            add(group, "rect", x=lanes.x[begin] + 1, y=lanes.band_top, width=lanes.x[end] - lanes.x[begin] - 2, height=23 + extra, rx=4)
            for i, line in enumerate(state):
                add(group, "text", text=line, x=lanes.x[begin] + 7, y=lanes.band_top + 16 + STATE_LINE * i)


def _draw_order(lanes: Lanes, path: Sequence[tuple[int, int]], crosses: Sequence[tuple[int, int]], skipped: int) -> None:
    """Draw the line through the steps, and a dashed one from its end to each blocked operation. Lines pass behind the labels."""
    lines = Element("g")
    lanes.svg.insert(0, lines)
    for x, y in path:
        add(lines, "path", "sb-drop", d=f"M{x} {y}V{lanes.band_top}")
    if path:
        add(lines, "path", "sb-line sb-placed", d="M" + "L".join(f"{x} {y}" for x, y in path))
    for x, y in crosses:
        if path:
            add(lines, "path", "sb-line sb-blocked", d=f"M{path[-1][0]} {path[-1][1]}L{x} {y}")
        add_badge(lanes.svg, x, y, CROSS, "sb-blocked")
    for number, (x, y) in enumerate(path, skipped + 1):
        add_badge(lanes.svg, x, y, str(number), "sb-placed")


def _list_reasons(figure: Element, steps: Sequence[Span], unplaced: Sequence[Span], skipped: int, scene: Scene) -> None:
    """List the notes as text, for readers without a mouse and for print."""
    reasons = add(figure, "ol", "sb-reasons")
    numbered = [(str(number), span) for number, span in enumerate(steps, skipped + 1)]
    for sign, span in [*numbered, *((CROSS if span.css == "sb-blocked" else "–", span) for span in unplaced)]:
        item = add(reasons, "li", span.css)
        add(item, "span", "sb-number", sign)
        note = span.note.removeprefix(f"Step {sign}: ")
        add(
            item, "code", text=span.label
        ).tail = f" by {scene.format_client(span.invoke)} (#{span.invoke.index}). {note[0].upper()}{note[1:]}"
