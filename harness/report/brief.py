"""Fits the summary of any kind of run into 16 lines for the terminal: the headline, the example, the likely cause and one next step.

It only leaves things out. `--details` and the reports show the whole summary. What limits a VALID verdict, and what needs the user's
attention whatever the verdict is (a warning, an assumption, something left behind), is never left out, even beyond 16 lines.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Iterator
from functools import partial

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.headline import FULL_LABEL, REST_LABEL, shorten_sentence, split_statements
from splitbrain.harness.report.summary import LABEL_COLUMNS, TERMINAL_COLUMNS, WIDTH, wrap_paragraph

MAX_LINES = 16
ROW_CHARS = WIDTH - LABEL_COLUMNS
MIN_CUT_CHARS = 180  # two rows
OTHERS_LABEL, WARNINGS_LABEL = "also found", "warnings"  # these have one line for each finding
LIST_LABELS, MIN_LISTED = (OTHERS_LABEL, WARNINGS_LABEL, REST_LABEL), 5  # a list is cut further only after the cause
CAUSE_LABELS = ("likely cause", "cause")
_WHAT_WAS_TRIED = ("tested", "coverage", "states", "load", "optional", "skipped", "not reached", "not tried", "not checked", "commands")
_EVIDENCE = ("final state", "still holds", "statements", "timeline", "node logs", "crashed data", "full evidence", "also when")
# By verdict: the parts that are only in the details, and those that are shown if there is room, the least useful first.
HIDDEN = {"VALID": (), "UNKNOWN": (), "INVALID": (*_WHAT_WAS_TRIED, *_EVIDENCE, "faults", "not tested", "scope")}
OPTIONAL = {
    "VALID": ("final state", "load", "run again"),
    "UNKNOWN": ("disk", "two primaries", *_WHAT_WAS_TRIED, "expected", "scope", "faults", "not exercised", "not tested", "note", "meaning"),
    "INVALID": ("expected", "two primaries", "same cause", "pattern", "note", "in all", "requests", "disk", "to accept"),
}
_TRANSACTION = re.compile(r"T\d+ (?:\(|must precede )")  # how an example about transactions begins
_ROW = re.compile(r"  |T\d+ \(")
Parts = list[tuple[str, list[str]]]  # a label and its paragraphs


def format_brief(summary: Iterable[tuple[str, str]], width: int = WIDTH, reserved: int = 0) -> list[str]:
    """Return the lines of the brief verdict. `summary` is (label, text) pairs, and `reserved` lines are left for the caller.

    In a narrow terminal, optional parts and the cause make room, but the example is not cut any further than in a wide one.
    """
    parts = [(label, text.split("\n")) for label, text in summary]
    verdict = parts[0][0]
    is_file = "tested" not in dict(parts)
    hidden = (*HIDDEN[verdict], *([FULL_LABEL] if "example" in dict(parts) else []))  # the example says it better
    parts = [part for part in parts if part[0] not in hidden]
    if verdict == "INVALID":
        parts = _edit(
            parts, (OTHERS_LABEL, WARNINGS_LABEL), lambda lines: [shorten_sentence(each, width - LABEL_COLUMNS) for each in lines]
        )

    def fits(candidate: Parts, at_width: int) -> bool:
        if sum(len(text) for _, paragraphs in candidate for text in paragraphs) > 2 * MAX_LINES * TERMINAL_COLUMNS:
            return False  # wrapping a huge text again for each version would take seconds
        return count_rows(_format_parts(candidate, at_width), at_width) + reserved <= MAX_LINES

    for label in OPTIONAL[verdict]:
        parts = parts if fits(parts, width) else _drop(parts, label, is_file)
    for shorten, at_width in ((_trim_causes, width), (_cut_findings, max(width, WIDTH))) if verdict != "VALID" else ():
        versions = shorten(parts)
        while not fits(parts, at_width) and (shorter := next(versions, None)) is not None:
            parts = shorter
    return _format_parts(parts, width)


def point_to_details(folder: str) -> tuple[str, str]:
    """Return the last part of a stored run's brief verdict."""
    return "details", f"splitbrain show {shlex.quote(escape_line(folder))} --details"


def count_rows(lines: Iterable[str], width: int = WIDTH) -> int:
    """Return how many rows these lines take in a terminal, which wraps those that are too long itself."""
    columns = TERMINAL_COLUMNS if width == WIDTH else width
    return sum(max(1, -(-len(line) // columns)) for line in lines)


def _format_parts(parts: Parts, width: int) -> list[str]:
    return [line for label, paragraphs in parts for line in wrap_paragraph(label, "\n".join(paragraphs), width)]


def _edit(parts: Parts, labels: Iterable[str], change: Callable[[list[str]], list[str]]) -> Parts:
    return [(label, change(paragraphs) if label in labels else paragraphs) for label, paragraphs in parts]


def _drop(parts: Parts, label: str, is_file: bool) -> Parts:
    """Return the parts without an optional one, except for what the others cannot be understood without."""
    texts, others = dict(parts), [part for part in parts if part[0] != label]
    if label not in texts or (label == "expected" and "actual" in texts):
        return parts
    if label == "expected" and is_file:  # nothing else names the consistency model, which the user may not have chosen
        name = texts[label][0].partition(": ")[0]
        if "model" in texts:
            return _edit(others, ["model"], lambda lines: [f"{lines[0]}; expected: {name}"])
        return _edit(parts, [label], lambda _: [name])
    if label == "to accept":
        return _edit(others, ["next step"], lambda lines: [each + " (the line is in --details)" * ("`accept`" in each) for each in lines])
    return others


def _trim_causes(parts: Parts) -> Iterator[Parts]:
    """Yield ever shorter versions, with less about the cause and with long lists cut."""
    yield (parts := _edit(parts, CAUSE_LABELS, lambda lines: lines[:2]))
    for most in range(MAX_LINES, MIN_LISTED - 1, -1):
        yield (listed := _edit(parts, LIST_LABELS, partial(_keep_first, most=most)))
    yield (parts := _edit(listed, CAUSE_LABELS, lambda lines: [_keep_statements(each, MIN_CUT_CHARS) for each in lines]))
    yield _edit(parts, CAUSE_LABELS, lambda lines: [lines[0], *(_keep_statements(each, ROW_CHARS) for each in lines[1:])])


def _cut_findings(parts: Parts) -> Iterator[Parts]:
    """Yield ever shorter versions, with fewer of the other findings and then less of the example."""
    for most in range(MIN_LISTED - 1, 0, -1):
        yield (parts := _edit(parts, LIST_LABELS, partial(_keep_first, most=most)))
    # An example ends with its conclusion, which can be read alone.
    for most in range(MAX_LINES, 0, -1):
        yield (shortest := _edit(parts, ["example"], partial(_keep_last, most=most)))
    labels = ("example", FULL_LABEL, REST_LABEL, "outcome", "normally", "with fault", "in turn", "concurrently", "actual")
    for limit in range(MAX_LINES * 100, MIN_CUT_CHARS - 1, -20):
        yield _edit(shortest, labels, partial(_cut_middles, limit=limit))


def _keep_first(lines: list[str], most: int) -> list[str]:
    """Return at most `most` paragraphs, the last of which counts those that are left out, now or earlier."""
    if len(lines) <= most:
        return lines
    total = len(lines) + (int(match[1]) - 1 if (match := re.fullmatch(r"and (\d+) more in --details", lines[-1])) else 0)
    if most == 1:
        more = f" (and {total - 1} more in --details)"
        return [shorten_sentence(lines[0], ROW_CHARS - len(more), is_listed=True) + more]
    return [*lines[: most - 1], f"and {total - most + 1} more in --details"]


def _keep_statements(text: str, limit: int) -> str:
    """Return the first statement of a text, and those after it that fit in `limit` characters."""
    kept = split_statements(text)
    while len(kept) > 1 and len(text) > limit:
        kept = kept[:-1]
        text = f"{'; '.join(kept)}; more in --details"
    return text


def _keep_last(lines: list[str], most: int) -> list[str]:
    """Return the last `most` paragraphs. The rows of operations, which are indented, or of transactions are kept all or none."""
    if len(lines) <= most:
        return lines
    if most == len(lines) - 1 and lines[1].startswith("  "):  # the rows can be read without their heading
        return [line.strip() for line in lines[1:]]
    kept = [line for line in lines[-most:] if not _ROW.match(line)]
    legend = "; T1, T2, … are transactions" if _TRANSACTION.match(lines[0]) else ""
    return [f"(only the end; --details shows all of it{legend})", *kept]


def _cut_middles(lines: list[str], limit: int) -> list[str]:
    """Keep the beginning of each long text, and its end, where the conclusion is."""
    gap = " … (more in --details) … "
    kept = (limit - len(gap)) // 2
    return [text if len(text) <= limit else text[:kept].rsplit(" ", 1)[0] + gap + text[-kept:].split(" ", 1)[-1] for text in lines]
