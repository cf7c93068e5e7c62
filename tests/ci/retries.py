"""Decides whether a failed test is retried, and whether a passing retry excuses the failure. A wrong verdict is never excused.

A failure does not say which verdict was wrong, so there are two guards. A test that failed at a statement about a verdict is not retried,
unless one of its runs was unknown. And a passing retry shows the right verdicts, so the first try must have had the same ones, or unknown.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

ABOUT_A_VERDICT = re.compile(r"valid|verdict|anomal|broken|returncode|exit_code|\bcode\b|\.right\b|\bcounts\b", re.IGNORECASE)
UNKNOWN = "unknown"


class WrongVerdict(AssertionError):
    """Raised by a test that knows a verdict is wrong. Such a test is never retried."""


class Failure(NamedTuple):
    """A failed try of a test.

    timing     the test is marked `timing`
    wrong      it raised WrongVerdict or PrintedTraceback
    statement  the source of the statement that failed
    verdicts   `valid` of each run that the test stored, oldest first
    """

    id: str
    timing: bool = False
    wrong: bool = False
    statement: str = ""
    verdicts: Sequence[bool | str] = ()


def refuse_retry(failure: Failure) -> str:
    """Return why the test may not be retried, or "" if it may."""
    if not failure.timing:
        return "it is not marked `timing`"
    if failure.wrong or (ABOUT_A_VERDICT.search(failure.statement) and UNKNOWN not in failure.verdicts):
        return "it failed on a verdict, and no run was unknown" if not failure.wrong else "it saw a wrong verdict or a traceback"
    return ""


def find_wrong_verdict(first: Sequence[bool | str], passed: Sequence[bool | str]) -> str:
    """Return a message about the first try's verdict that the passing try contradicts, or "" if there is none."""
    for number, verdict in enumerate(first):
        right = passed[number : number + 1] or passed  # a test may repeat a run that was unknown
        if verdict != UNKNOWN and verdict not in right:
            return f"run {number + 1} of its first try was {'valid' if verdict else 'invalid'}, unlike that of the try that passed"
    return ""


def read_verdicts(folder: Path, since: float) -> list[bool | str]:
    """Return the verdicts of the runs stored below a folder since a given time, oldest first."""
    stored = sorted((path.lstat().st_mtime, path) for path in folder.rglob("results.json"))
    verdicts = []
    for path in (path for changed, path in stored if changed >= since):
        try:
            verdicts.append(json.loads(path.read_bytes())["valid"])
        except (OSError, ValueError, KeyError, TypeError, RecursionError):
            continue  # tests of damaged runs write such files
    return [verdict for verdict in verdicts if verdict in (True, False, UNKNOWN)]
