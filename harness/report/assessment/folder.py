"""Completes an assessment's folder, so that it has the files of any other run."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.report.assessment.report import AssessmentReport
from splitbrain.harness.report.assessment.rows import get_assessed
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.store.assessment import ASSESSMENT_FILE, AssessmentRecord, link_part_files, locate_part, write_assessment
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.results import Results


def finish_folder(folder: Path, record: AssessmentRecord, parts: Mapping[str, Results]) -> Results:
    """Judge the assessment, mark the record as finished, and write it with the reports. A file that fails costs only a warning."""
    results = judge_assessment(folder, record, parts)
    record.leading = get_assessed(results).leading
    record.finished = True
    with isolate_failure(f"writing {folder / ASSESSMENT_FILE}", results.path):
        write_assessment(folder, record)
    # If no part has a verdict, the logs of the first attempt show why.
    shown = record.leading or next((part.folder for part in record.parts if part.folder), "")
    if (part := locate_part(folder, shown)) is not None:
        share_part_files(folder, part)
    AssessmentReport(results).write()
    return results


def share_part_files(folder: Path, part: Path) -> None:
    """Give the assessment's folder the files of a part. They include the plan, which programs read to understand the history."""
    with isolate_failure(f"linking the files of {part}", str(folder)):
        link_part_files(folder, part)
        replace_file(folder / "plan.toml", (part / "plan.toml").read_bytes())
