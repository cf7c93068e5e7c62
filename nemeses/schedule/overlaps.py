"""Finds the lines that waited for another line's fault, but took effect only after it.

`when = "roll begins"` asks for two faults at once. If the first is over before the second is in effect, the run has tested them one after
the other, and must not pass as a test of both together.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import TURN_KINDS
from splitbrain.harness.core.events.faults import OverlapMissed
from splitbrain.harness.core.op import FAIL, INVOKE, Op
from splitbrain.nemeses.schedule.conditions import BEGAN_FIELD, ScheduleEvent, name_stop
from splitbrain.nemeses.schedule.line import Line, name_line
from splitbrain.nemeses.schedule.random_values import list_extremes


class _Span(NamedTuple):
    """The seconds of the run in which something was in effect."""

    from_s: float
    to_s: float


def find_missed_overlaps(lines: Sequence[Line], ops: Iterable[Op]) -> Iterator[OverlapMissed]:
    """Yield an event for each line that asks for an overlap, and was injected, but never while the awaited fault lasted."""
    spans = _collect_spans(ops)
    for index, line in enumerate(lines):
        awaited = [] if line.loose else _list_awaited_faults(line, lines)
        starts_s = [span.from_s for span in spans.get(ScheduleEvent("begins", index), ())]
        others = [span for event in awaited for span in spans.get(event, ())]
        if not awaited or not starts_s or any(span.from_s <= start_s <= span.to_s for span in others for start_s in starts_s):
            continue
        other = int(awaited[0].of)
        says = f"{name_line(index, line)} did not overlap {name_line(other, lines[other])}"
        ended_s = [span.to_s for span in others if span.to_s < starts_s[0]]
        detail = f"it took effect {starts_s[0] - max(ended_s):.3f} s after that had ended" if ended_s else "that did not take effect"
        name = lines[other].name or f"line {other + 1}"
        remedy = "shorten its `after`" if any(list_extremes(line.after)) else "let the first fault last longer"
        yield OverlapMissed(index + 1, says, detail, f'{remedy}; if it is meant to follow, write when = "{name} ends"')


def _list_awaited_faults(line: Line, lines: Sequence[Line]) -> list[ScheduleEvent]:
    """Return the events whose faults a line must overlap, or [] if the schedule also lets it begin at other times."""
    events = [each.means for each in line.when if isinstance(each.means, ScheduleEvent) and each.means.is_onset]
    if len(events) < len(line.when):
        return []
    durations_s = [each for event in events if (lasts := lines[int(event.of)].lasts) is not None for each in list_extremes(lasts)]
    return events if max(list_extremes(line.after)) < min(durations_s, default=inf) else []


def _collect_spans(ops: Iterable[Op]) -> dict[ScheduleEvent, list[_Span]]:
    """Return, for each event with which a fault or a node's turn begins, the times for which that lasted."""
    pending: dict[int | str, Op] = {}
    injections: list[tuple[Op, Op]] = []
    healed_s: dict[int | str, float] = {}  # by the index of an injection
    for op in ops:
        if op.type == INVOKE:
            pending[op.process] = op
        elif (invoke := pending.pop(op.process, None)) is None:
            continue
        elif op.f == "heal":
            healed_s.setdefault(invoke.value["of"], op.time / 1e9)
        elif op.type != FAIL or BEGAN_FIELD in op.value:
            injections.append((invoke, op))
    spans: dict[ScheduleEvent, list[_Span]] = {}
    for invoke, completion in injections:
        line, value, invoked_s, completed_s = invoke.value["line"], completion.value, invoke.time / 1e9, completion.time / 1e9
        from_s = invoked_s + value[BEGAN_FIELD] if BEGAN_FIELD in value else completed_s
        is_over = completion.type == FAIL or value.get("over")
        to_s = completed_s if is_over else healed_s.get(invoke.index, healed_s.get("all", inf))
        spans.setdefault(ScheduleEvent("begins", line), []).append(_Span(from_s, to_s))
        for node, turn in value["evidence"]["nodes"].items() if invoke.f in TURN_KINDS and "evidence" in value else ():
            if "ended_after_s" in turn:
                span = _Span(invoked_s + turn["began_after_s"], invoked_s + turn["ended_after_s"])
                spans.setdefault(ScheduleEvent(name_stop(node), line), []).append(span)
    return spans
