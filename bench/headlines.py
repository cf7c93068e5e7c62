"""Computes the README's headline figures from the stored data. `./dev bench page` writes them, and a test fails if they are stale."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator

from assessment_page import describe_assessed_projects
from bugs_page import describe_published
from evidence_blocks import LINE_WIDTH
from real_pages import describe_real_bugs
from validation import TOP

# tests/checkers/test_manifest.py names these recorded histories, and checks the verdicts of all.
NOTHING_OBSERVED = 2  # UNKNOWN, although their authors say valid
DISPUTED = 1  # INVALID, although Elle says valid


def format_headlines() -> Iterator[str]:
    """Yield the lines of the README's list. What has not been measured is left out."""
    headlines = (
        ("Assessments", "bugs.md#assessments", describe_assessed_projects()),
        ("Known bugs", "bugs.md#versions-with-a-known-bug", describe_real_bugs()),
        ("Missed bugs", "bugs.md#known-anomalies", describe_published()),
        ("Checkers", "correctness.md#checkers", _describe_checkers()),
    )
    for title, page, result in headlines:
        if result:
            item = f"- **[{title}](docs/evidence/{page}).** {result}"
            yield from textwrap.wrap(item, LINE_WIDTH, subsequent_indent="  ", break_on_hyphens=False)


def _describe_checkers() -> str:
    recorded = len((TOP / "tests" / "corpora" / "manifest.tsv").read_text().splitlines()) - 1
    return (
        f"Of {recorded} histories from other projects, {recorded - NOTHING_OBSERVED - DISPUTED} get their published verdict. "
        f"The others are published as valid: {NOTHING_OBSERVED} are UNKNOWN because no operation observed anything, and {DISPUTED} is "
        "INVALID because it reads a value that nobody wrote. The test suite checks this."
    )
