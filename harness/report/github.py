"""Reports verdicts as GitHub Actions annotations and in the job summary, where they are easier to see than in a long log.

It uses the variables GITHUB_ACTIONS and GITHUB_STEP_SUMMARY, and does nothing outside a job.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from splitbrain.harness.report.markdown import block
from splitbrain.harness.report.summary import labels, summary
from splitbrain.harness.store.results import Results
from splitbrain.harness.words import printable


def tell_github(judged: Sequence[Results]) -> None:
    """Print an annotation for each verdict that is not valid, and add all to the job's summary."""
    if not in_job():
        return
    for results in judged:
        if results.valid is not True:
            print(annotation("error" if results.valid is False else "warning", results.error or labels(results)[0][1]), flush=True)
    add_to_summary(judged)


def in_job() -> bool:
    """Return whether this process runs in a GitHub Actions job."""
    return os.environ.get("GITHUB_ACTIONS") == "true"


def annotation(kind: str, text: str, file: str = "", line: int = 0) -> str:
    """Return the workflow command for an error or warning annotation, optionally at a line of a file."""
    place = f"file={_escaped(file).replace(',', '%2C').replace(':', '%3A')},line={line}," if file else ""
    return f"::{kind} {place}title=Splitbrain::{_escaped(text)}"


def add_to_summary(judged: Sequence[Results]) -> None:
    """Append each verdict to the job summary as a code block."""
    if not (path := os.environ.get("GITHUB_STEP_SUMMARY")):
        return
    try:
        with open(path, "a", encoding="utf-8") as file:
            for results in judged:
                file.write("\n".join(["", *block(results.error.split("\n") if results.error else summary(results)), ""]))
    except OSError as error:
        print(f"the job's summary {path} cannot be written: {error.strerror}", file=sys.stderr)


def _escaped(text: str) -> str:
    """Escape text for a workflow command."""
    lines = "\n".join(printable(line) for line in text.splitlines())
    return lines.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")
