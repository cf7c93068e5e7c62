"""Lays out the short verdict of any kind of run for the terminal, in about 16 lines.

Its parts are written short (`brief_history.py`, `outline.py`), and no sentence is cut. If they need more lines, optional parts are left out
whole, and a long list ends with a count. The example, the outage, the fix, alerts and the limits of a VALID verdict always stay.
The table of a schedule comes on top of those lines, and may fill the screen.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.headline import REST_LABEL
from splitbrain.harness.report.summary import OTHERS_LABEL as OTHERS_LABEL
from splitbrain.harness.report.summary import SCHEDULE_LABEL, TERMINAL_COLUMNS, WIDTH, wrap_paragraph

MAX_LINES = 16
SCREEN_LINES, SCREEN_COLUMNS = 50, 100
WARNINGS_LABEL = "warnings"
LIST_LABELS = (OTHERS_LABEL, WARNINGS_LABEL, REST_LABEL)  # these have one paragraph for each finding or reason
MAX_LISTED = 4
_WHAT_WAS_TRIED = ("tested", "coverage", "states", "load", "optional", "skipped", "not reached", "not tried", "not checked", "commands")
# By verdict: the parts that are shown only if there is room, the least useful first.
OPTIONAL = {
    "VALID": ("final state", "load", "run again"),
    "UNKNOWN": ("disk", *_WHAT_WAS_TRIED, "scope", "faults", "not exercised", "not tested", "note", "meaning"),
    "INVALID": ("same cause", "pattern", "note", "in all", "requests", "disk", "to accept", "decided by"),
}


def format_brief(summary: Iterable[tuple[str, str]], width: int = WIDTH, reserved: int = 0) -> list[str]:
    """Return the lines of the brief verdict. `summary` is (label, text) pairs, and `reserved` lines are left for the caller."""
    parts = list(summary)
    verdict = parts[0][0]
    if verdict != "VALID":
        parts = [(label, _limit_list(text) if label in LIST_LABELS else text) for label, text in parts]
    wrapped = [(label, wrap_paragraph(label, text, width)) for label, text in parts]
    for optional in OPTIONAL[verdict]:
        if sum(count_rows(lines, width) for label, lines in wrapped if label != SCHEDULE_LABEL) + reserved > MAX_LINES:
            wrapped = [(label, lines) for label, lines in wrapped if label != optional]
    return [line for _, lines in wrapped for line in lines]


def point_to_details(folder: str) -> tuple[str, str]:
    """Return the last part of a stored run's brief verdict."""
    return "details", f"splitbrain show {shlex.quote(escape_line(folder))} --details"


def count_rows(lines: Iterable[str], width: int = WIDTH) -> int:
    """Return how many rows these lines take in a terminal, which wraps those that are too long itself."""
    columns = TERMINAL_COLUMNS if width == WIDTH else width
    return sum(max(1, -(-len(line) // columns)) for line in lines)


def _limit_list(text: str) -> str:
    """Return the first paragraphs of a list, and how many others there are."""
    items = text.split("\n")
    if len(items) <= MAX_LISTED + 1:
        return text
    return "\n".join([*items[:MAX_LISTED], f"and {len(items) - MAX_LISTED} more in --details"])
