"""Computes the README's headline figures from the stored data. `./dev bench page` writes them, and a test fails if they are stale."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator

from assessment_page import describe_assessed_projects
from bugs_page import describe_published
from evidence_blocks import LINE_WIDTH
from real_pages import describe_real_bugs


def format_headlines() -> Iterator[str]:
    """Yield the lines of the README's list. What has not been measured is left out."""
    headlines = (
        ("Assessments", "assessments", describe_assessed_projects()),
        ("Known bugs", "bugs-found-and-missed", f"{describe_real_bugs()} {describe_published()}".strip()),
    )
    for title, anchor, result in headlines:
        if result:
            item = f"- **[{title}](docs/evidence/index.md#{anchor}).** {result}"
            yield from textwrap.wrap(item, LINE_WIDTH, subsequent_indent="  ", break_on_hyphens=False)
