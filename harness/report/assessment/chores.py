"""Words the background work that was not seen to succeed, as `check/chores.py` has judged it. Nothing here is escaped."""

from __future__ import annotations

import json

from splitbrain.harness.report.assessment.rows import get_assessed
from splitbrain.harness.store.assessed_rows import AssessedChore
from splitbrain.harness.store.results import Results


def list_failing_chores(results: Results) -> list[AssessedChore]:
    """Return those that make the verdict invalid."""
    return [chore for chore in get_assessed(results).chores if chore.fails]


def list_chore_lines(results: Results) -> list[str]:
    """Return the line of --accept for each of them."""
    return [f'accept.{json.dumps(chore.name, ensure_ascii=False)} = "YOUR REASON"' for chore in list_failing_chores(results)]


def describe_accepted_chores(results: Results) -> list[str]:
    """Return a sentence for each failure that a line of --accept allows."""
    return [f"{chore.service} cannot {chore.work} ({chore.accepted})" for chore in get_assessed(results).chores if chore.accepted]


def describe_unchecked_chores(results: Results) -> list[str]:
    """Return a sentence for each chore that has neither succeeded, nor failed for a known cause."""
    return [f"whether {chore.service} can {chore.work}: {chore.says}" for chore in get_assessed(results).chores if chore.fix is None]
