"""Writes the generated figures of docs/evidence/, RESULTS.md and the README from the rows in bench/figures/. It measures nothing."""

from __future__ import annotations

import sys

import assessment_page
import bugs_page
import correctness_page
import elections_page
import power_pages
import real_pages
import speed_page
from evidence_blocks import fill_blocks, wrap_paragraphs
from headlines import format_headlines
from projects_in_use import format_projects_in_use
from public_projects import format_public_projects

# The function `format_NAME` generates the block NAME.
GENERATORS = (
    assessment_page.format_assessed_projects,
    assessment_page.format_assessed_examples,
    format_public_projects,
    format_projects_in_use,
    real_pages.format_real_bugs,
    real_pages.format_real_controls,
    power_pages.format_power,
    elections_page.format_elections,
    power_pages.format_controls,
    bugs_page.format_track,
    bugs_page.format_published,
    bugs_page.format_recordings,
    bugs_page.format_reported,
    bugs_page.format_program_findings,
    bugs_page.format_crash_bugs,
    correctness_page.format_mutants,
    correctness_page.format_sweep,
    correctness_page.format_sql_controls,
    correctness_page.format_stacks,
    correctness_page.format_causes,
    speed_page.format_speed,
    speed_page.format_sizes,
    speed_page.format_workload_speed,
    speed_page.format_long_runs,
    speed_page.format_tracing,
)


def format_evidence() -> dict[str, list[str]]:
    """Return the lines of each block in docs/evidence/ and RESULTS.md."""
    return {generate.__name__.removeprefix("format_"): list(wrap_paragraphs(generate())) for generate in GENERATORS}


def main() -> int:
    """Write all generated blocks."""
    for path, text in fill_blocks({**format_evidence(), "headlines": format_headlines()}).items():
        path.write_text(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
