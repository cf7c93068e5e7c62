"""The details of a run of scenarios as text: for each finding the rule, the faults with their evidence, and a sequence diagram."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import accumulate

from splitbrain.harness.apps.report.facts import PATTERNS, Finding
from splitbrain.harness.apps.report.sequence import Row, build_sequence
from splitbrain.harness.core.util.formatting import escape_line, format_count, shorten
from splitbrain.harness.report.outline import Part
from splitbrain.harness.store.trials import TrialRecord

MAX_NAME_CHARS = 14
MAX_TEXT_CHARS = 90
MAX_SEEN_CHARS = 300
STROKES = {"answer": "╌", "lost": "━", "held": "━", "released": "━", "duplicate": "━"}


def describe_trial(finding: Finding) -> Iterator[Part]:
    """Yield what the summary leaves out about a finding."""
    if (trial := finding.trial) is None:
        return
    deadline = f", evaluated {finding.within:g} s after the trial" if finding.within else ""
    yield "rule", [f"{finding.expression or 'a Python function'}{deadline}"] if not finding.title else []
    yield "effects", [f"{place}: {actual}; without a fault: {expected}" for place, expected, actual in finding.effects]
    seen = (trial.deadline and trial.deadline.seen) or {}
    yield "seen", [shorten(f"{name} = {json.dumps(value, ensure_ascii=False)}", MAX_SEEN_CHARS) for name, value in seen.items()]
    yield (
        "fault",
        [
            f"{each.fault} at [{each.point}]: {each.evidence or ('it did not occur' if each.at_s is None else 'it could not be verified')}"
            for each in trial.injections
        ],
    )
    yield "also when", finding.also
    yield "usual fix", [PATTERNS[finding.kind].fix] if finding.kind in PATTERNS and not finding.fix else []


def draw_text_diagram(trial: TrialRecord) -> list[str]:
    """Return a trial's sequence diagram, with time running down and each arrow's text at the right."""
    sequence = build_sequence(trial)
    if not sequence.rows:
        return []
    names = [shorten(escape_line(name), MAX_NAME_CHARS) for name in sequence.lifelines.values()]
    widths = [max(len(name), 4) + 2 for name in names]
    columns = dict(zip(sequence.lifelines, accumulate(widths, initial=0), strict=False))
    lines = [f"  {'time (s)':>8}  {''.join(name.ljust(width) for name, width in zip(names, widths, strict=True))}".rstrip()]
    for row in sequence.rows:
        text = " → ".join(shorten(escape_line(each), MAX_TEXT_CHARS) for each in (row.text, row.answer) if each)
        label = "  ".join(filter(None, [text, row.fault and f"◀◀ {escape_line(row.fault)}"]))
        lines.append(f"  {row.at_s:8.3f}  {_draw_arrow(row, columns)}  {label}")
    return lines + ([f"  {format_count(sequence.omitted, 'more row is', 'more rows are')} in trials.json"] if sequence.omitted else [])


def _draw_arrow(row: Row, columns: dict[str, int]) -> str:
    cells = ["│" if position in columns.values() else " " for position in range(max(columns.values()) + 1)]
    start, end = columns[row.source], columns[row.target]
    if start == end:
        cells[start] = "✖" if row.kind == "crash" else "↺"
        return "".join(cells)
    step = 1 if end > start else -1
    # A message that is lost or held stops short of its target.
    tip = end - step * (3 if row.kind in ("lost", "held") else 1)
    for position in range(start + step, tip, step):
        cells[position] = STROKES.get(row.kind, "─")
    cells[tip] = {"lost": "✖", "held": "‖"}.get(row.kind, "▶" if step > 0 else "◀")
    return "".join(cells)
