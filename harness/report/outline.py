"""The report of a run that tries each fault at each point, which is what scenario runs and crash sweeps both do.

Each of the two supplies an `Outline` of plain, unescaped text. This module lays it out for the terminal and report.md, and
page/outline.py for report.html.
"""

from __future__ import annotations

import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.decisions.sweep import Missed
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.brief import OTHERS_LABEL, WARNINGS_LABEL
from splitbrain.harness.report.headline import DETAIL_LABEL
from splitbrain.harness.report.markdown import format_markdown_cell
from splitbrain.harness.report.summary import COMMAND_LABELS as COMMAND_LABELS
from splitbrain.harness.report.summary import WIDTH, wrap_paragraph

Part = tuple[str, list[str]]  # a label and its lines; a part without lines is not shown
COVERAGE_LABEL = "tested"
NUMBERED_LABELS = ("finding ", "warning ")  # each begins a paragraph
QUALIFIERS = ("accepted", "not promised", "not confirmed")  # parts that say why a warning is no finding
# The parts of a finding that the brief verdict does not have.
EVIDENCE_LABELS = ("also when", "crashed data", "full evidence", "stale read", "overtaken by")
MAX_LISTED = 8


class Cell(NamedTuple):
    """What came of a fault at a point. Of several outcomes, the one with the lowest `rank` is shown. `anchor` names its finding, if any."""

    rank: int
    text: str
    style: str
    anchor: str = ""

    @classmethod
    def link(cls, label: str, number: int) -> Cell:
        """Return the cell of a "finding" or a "warning"."""
        return cls(int(label != "finding"), f"{label} {number}", "invalid" if label == "finding" else "unknown", f"{label}-{number}")


PASSED = Cell(3, "passed", "valid")
INCONCLUSIVE = Cell(2, "inconclusive", "unknown")
NOT_REACHED = Cell(4, "not reached", "unknown")
NOT_TRIED = Cell(5, "not tried", "unknown")
Table = dict[str, dict[str, Cell]]  # point -> fault -> outcome


class Entry(NamedTuple):
    """A finding, or a warning, which does not decide the verdict.

    parts, details   what the summary says about it, and what only the details add; these replace a part with the same label
    draw_text, draw  return its picture as lines, and as escaped HTML
    run              the run with a history that shows it, if there is one
    effect, cause    what went wrong, if the title says more than a headline should, and the cause that the title names
    detail           what the title says besides these two, if no part does
    line             what tells it from the others in a list, if the title does not
    """

    title: str
    parts: Sequence[Part]
    details: Sequence[Part]
    draw_text: Callable[[], list[str]] = list
    draw: Callable[[], str] = str
    run: Path | None = None
    effect: str = ""
    cause: str = ""
    line: str = ""
    detail: str = ""


class ReportedCase(NamedTuple):
    """A test case for CI. `outcome` is JUnit's element: "failure", "error", "skipped", or "system-out" if it passed."""

    name: str
    outcome: str
    text: str
    message: str = ""
    type: str = ""


class Outline(NamedTuple):
    """All that is said about such a run.

    headline      the outcome; if there are findings, it counts them, and the first one gives the headline that is shown
    hint          what to do about the warnings
    alerts        what needs attention whatever the verdict is
    missed        the cases that were not injected
    explained     what `splitbrain explain` shows
    build_tables  returns title -> table; `faults` are their columns, and `legend` explains their cells
    cases         its test cases, if it is more than one
    alarm         what the user must do at once; it is shown as the headline, even if there are findings
    rest          what qualifies the headline of a run without findings
    """

    headline: str
    findings: Sequence[Entry] = ()
    warnings: Sequence[Entry] = ()
    hint: str = ""
    coverage: Sequence[Part] = ()
    alerts: Sequence[Part] = ()
    next_steps: Sequence[Part] = ()
    missed: Sequence[Missed] = ()
    explained: str = "each finding"
    build_tables: Callable[[], dict[str, Table]] = dict
    faults: Sequence[str] = ()
    legend: str = ""
    cases: Sequence[ReportedCase] = ()
    alarm: str = ""
    rest: Sequence[Part] = ()


def choose_headline(outline: Outline) -> tuple[str, list[Part]]:
    """Return the headline, which is about the first finding if there is one, and the parts with the rest of the outcome."""
    if not outline.findings:
        return escape_line(outline.headline), list(outline.rest)
    first = outline.findings[0]
    if outline.alarm:
        return outline.alarm, [("found", [first.effect or first.title]), ("in all", [outline.headline])]
    in_all = [outline.headline] if outline.headline != first.title else []
    return escape_line(first.effect or first.title), [("in all", in_all)]


def iter_brief_parts(outline: Outline) -> Iterator[Part]:
    """Yield what the brief verdict is made from: the first finding, and one line for each other finding and each warning."""
    for first in outline.findings[:1]:
        yield from [(DETAIL_LABEL, [first.detail]), ("cause", [first.cause])]
        yield from (part for part in first.parts if part[0] not in EVIDENCE_LABELS)
    yield OTHERS_LABEL, [_describe_in_a_line(each) for each in outline.findings[1:]]
    yield WARNINGS_LABEL, [_describe_in_a_line(each) for each in outline.warnings]
    if outline.findings:  # a finding stands however much was tried
        yield from (part for part in outline.coverage if part[0] == "note")
    else:
        yield from [("hint", [outline.hint]), *outline.coverage]
    yield from [*outline.alerts, *outline.next_steps]


def _describe_in_a_line(entry: Entry) -> str:
    qualifiers = (f"{label}: " for label, lines in entry.parts if label in QUALIFIERS and any(lines))
    return "".join(qualifiers) + (entry.line or entry.title)


def iter_parts(outline: Outline) -> Iterator[Part]:
    """Yield the summary below the headline: each finding and warning, and then what was tried and what to do next."""
    for number, finding in enumerate(outline.findings, 1):
        is_headline = len(outline.findings) == 1 and finding.title == choose_headline(outline)[0]
        if not is_headline:
            yield f"finding {number}", [finding.title]
        yield from finding.parts
    for number, warning in enumerate(outline.warnings, 1):
        yield from [(f"warning {number}", [warning.title]), *warning.parts]
    yield from [("hint", [outline.hint]), *outline.coverage, *outline.alerts, *outline.next_steps]


def escape_parts(parts: Iterable[Part]) -> list[tuple[str, str]]:
    """Return the parts that are not empty as (label, text). A line break in a user's data stays text."""
    return [(label, "\n".join(map(escape_line, filter(None, lines)))) for label, lines in parts if any(lines)]


def format_parts(parts: Iterable[tuple[str, str]], width: int) -> list[str]:
    """Return the summary lines, with a paragraph for each finding. Commands and links stay on one line."""
    lines: list[str] = []
    for label, text in parts:
        # A blank line sets off each finding, and the coverage from the last one.
        if label.startswith(NUMBERED_LABELS) or (label == COVERAGE_LABEL and "" in lines):
            lines.append("")
        lines += wrap_paragraph(label, text, width)
    return lines


def format_entries(outline: Outline, most: int | None = None) -> list[str]:
    """Return the detail lines of the first `most` findings and warnings (default: all), and every fault that was not injected."""
    entries = [(f"finding {number}", each) for number, each in enumerate(outline.findings, 1)]
    entries += [(f"warning {number}", each) for number, each in enumerate(outline.warnings, 1)]
    lines = []
    for label, entry in entries[:most]:
        lines += ["", f"── {label} ".ljust(WIDTH, "─"), *textwrap.wrap(escape_line(entry.title), WIDTH), ""]
        lines += [line for name, text in escape_parts(entry.details) for line in wrap_paragraph(name, text, WIDTH)]
        if picture := entry.draw_text():
            lines += ["", *picture]
    if most is not None and len(entries) > most:
        lines += ["", f"{len(entries) - most} more: --most {len(entries)} shows them all"]
    if outline.missed:
        lines += ["", "── faults that were not injected ".ljust(WIDTH, "─"), *(f"  {line}" for line in list_missed(outline.missed))]
    return list(map(escape_line, lines)) or ["", "  there is no finding to show; report.md lists every point and fault"]


def format_tables(outline: Outline) -> Iterator[str]:
    """Yield the tables of points as Markdown."""
    tables = outline.build_tables()
    faults = outline.faults
    if tables:
        yield from ["", "## Points and faults", "", outline.legend]
    for title, table in tables.items():
        yield from ["", f"### {format_markdown_cell(title)}", "", f"| point | {' | '.join(faults)} |", "|---" * (len(faults) + 1) + "|"]
        for point, row in table.items():
            yield f"| {format_markdown_cell(point)} | {' | '.join(row[fault].text if fault in row else '' for fault in faults)} |"


def list_missed(missed: Iterable[Missed]) -> list[str]:
    """Return a line for each point and reason, with the faults that were not injected there."""
    faults: dict[tuple[str, str], list[str]] = {}
    for each in missed:
        faults.setdefault((each.point, each.why), []).append(each.fault)
    return [f"{point} ({', '.join(dict.fromkeys(kinds))}): {why}" for (point, why), kinds in faults.items()]


def limit_lines(lines: list[str]) -> list[str]:
    """Cut a list that is too long for the summary."""
    return lines if len(lines) <= MAX_LISTED + 1 else [*lines[:MAX_LISTED], f"and {len(lines) - MAX_LISTED} more, listed in report.md"]
