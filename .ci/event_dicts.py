"""A lint rule: our own code handles a run's events as typed records. The keys of a dict are spellings that nothing checks."""

from __future__ import annotations

import re
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parent.parent
READERS = ("harness", "checkers", "nemeses", "workloads", "targets")
OTHER_EVENTS = ("targets/quorum_store/", "nemeses/schedule/record.py")  # there, an "event" is one of the tested system, or of a schedule
DECODERS = ("harness/core/events/codec.py", "harness/store/events.py")
PATTERNS = (
    re.compile(r"""(\[|\.get\()["']event["']"""),  # the tag in a dict
    re.compile(r"(context|timeline)\.events\b"),  # the dicts that a public class holds for users' code
    re.compile(r"^(?!.*\b(events ?=|RunData\()).*\.for_users\("),  # they may only be passed to such a class
)
REPORT_PATTERNS = (*PATTERNS, re.compile(r"\brun\.events\b"))  # there, `run` is a RunData


def find_problems(top: Path) -> list[str]:
    """Return each line of this tree that handles events as dicts."""
    problems = []
    for path in sorted(path for package in READERS for path in (top / package).rglob("*.py")):
        where = path.relative_to(top)
        if str(where) in DECODERS or str(where).startswith(OTHER_EVENTS):
            continue
        patterns = REPORT_PATTERNS if where.is_relative_to("harness/report") else PATTERNS
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if ("event" in line or "for_users" in line) and any(pattern.search(line) for pattern in patterns):
                problems.append(f"{where}:{number}: use the typed events (`log`, harness/core/events); the dicts are only for users' code")
    return problems


if __name__ == "__main__":
    sys.exit("\n".join(find_problems(TOP)) or 0)
