"""Reports verdicts as GitHub Actions annotations and in the job summary, where they are easier to see than in a long log.

It uses the variables GITHUB_ACTIONS and GITHUB_STEP_SUMMARY, and does nothing outside a job.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Sequence

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.markdown import format_code_block
from splitbrain.harness.store.results import Results


def report_to_github(all_results: Sequence[Results]) -> None:
    """Print an annotation for each verdict that is not valid, and add all to the job's summary."""
    if not is_github_job():
        return
    for results in all_results:
        if results.valid is not True:
            headline = results.error or f"{escape_line(results.path)}: {make_report(results).describe_in_a_line()}"
            print(format_annotation("error" if results.valid is False else "warning", headline), flush=True)
    add_to_summary(all_results)


def is_github_job() -> bool:
    """Return whether this process runs in a GitHub Actions job."""
    return os.environ.get("GITHUB_ACTIONS") == "true"


def format_annotation(kind: str, text: str, file: str = "", line: int = 0) -> str:
    """Return the workflow command for an error or warning annotation, optionally at a line of a file."""
    place = f"file={_escape(file).replace(',', '%2C').replace(':', '%3A')},line={line}," if file else ""
    return f"::{kind} {place}title=Splitbrain::{_escape(text)}"


def add_to_summary(all_results: Sequence[Results]) -> None:
    """Append each verdict to the job summary as a code block."""
    _append_blocks(map(_format_verdict, all_results))


def add_text_to_summary(text: str) -> None:
    """In a job, append what follows a verdict to the summary, as a code block."""
    if is_github_job():
        _append_blocks([text.strip("\n").split("\n")])


def _format_verdict(results: Results) -> list[str]:
    return results.error.split("\n") if results.error else [f"{escape_line(results.path)}:", *make_report(results).format_summary()]


def _append_blocks(blocks: Iterable[list[str]]) -> None:
    if not (path := os.environ.get("GITHUB_STEP_SUMMARY")):
        return
    try:
        with open(path, "a", encoding="utf-8") as file:
            for lines in blocks:
                file.write("\n".join(["", *format_code_block(lines), ""]))
    except OSError as error:
        print(f"warning: the job summary {path} cannot be written: {error.strerror}", file=sys.stderr)


def _escape(text: str) -> str:
    """Escape text for a workflow command."""
    lines = "\n".join(escape_line(line) for line in text.splitlines())
    return lines.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")
