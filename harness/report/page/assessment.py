"""Renders an assessment's report.html: the table, the findings and the advice, followed by the whole page of its leading part."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.check.jobs.case import read_recorded_case
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.assessment import remarks, rows
from splitbrain.harness.report.assessment.findings import ToldFinding, tell_findings
from splitbrain.harness.report.assessment.headline import write_headline
from splitbrain.harness.report.assessment.rehearsal import mark_withdrawn
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.outline import escape_parts
from splitbrain.harness.report.page.write import load_template, render_page
from splitbrain.harness.report.summary import COMMAND_LABELS, build_summary_parts
from splitbrain.harness.report.unreached import name_label
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.results import Results


def render_assessment(results: Results, check_options: Sequence[str] = ()) -> str:
    """Render the page as HTML. If the leading part cannot be drawn, the page says so and has all else."""
    assessed = rows.get_assessed(results)
    played = rows.list_played(results)
    content: dict[str, Any] = {
        "verdict": results.label.lower(),
        "headline": write_headline(results),
        "heading": rows.HEADING,
        "is_copy": "copy_of" in results.tested,
        "no_anomaly": rows.NO_ANOMALY,
        "tables": [(escape_line(rows.describe_service(each)), list(rows.list_table_rows(results, each))) for each in assessed.services],
        "findings": [_prepare_finding(finding) for finding in tell_findings(results)],
        "scope": escape_parts([*remarks.describe_figures(results), *remarks.describe_scope(results)]),
        "alerts": escape_parts([*remarks.describe_undecided(results), *remarks.describe_alerts(results)]),
        "advice": escape_parts(remarks.describe_advice(results)),
        "played": [_prepare_part(results, row, check_options) for row in played],
        "notes": [escape_line(note) for note in results.notes],
        "command_labels": (*COMMAND_LABELS, remarks.ACCEPT_LABEL),
    }
    template = load_template("assessment.html.jinja", Path(results.path))
    template.globals["assessment"] = content
    if leading := next((row for row in played if row.part == assessed.leading), None):
        own = mark_withdrawn(results.parts[leading.part], assessed.override)
        content["leading"] = escape_line(rows.name_row(results, leading))
        with isolate_failure(f"drawing the run of {leading.failure}", results.path) as failed:
            return render_page(read_recorded_case(Path(own.path)), own, check_options, template)
        content["leading"] = ""
        content["alerts"] += escape_parts([("warning", failed)])
    return template.render()


def _prepare_finding(finding: ToldFinding) -> dict[str, Any]:
    style = "invalid" if finding.fails else "unknown"
    return {"label": finding.label, "title": escape_line(finding.title), "style": style, "parts": escape_parts(finding.parts)}


def _prepare_part(results: Results, row: AssessedRow, check_options: Sequence[str]) -> dict[str, Any]:
    own = mark_withdrawn(results.parts[row.part], rows.get_assessed(results).override)
    commands = [
        ("full evidence", [shlex.join(["splitbrain", "open", own.path, *check_options])]),
        ("run again", [shlex.join(["splitbrain", "run", own.path])]),
    ]
    # Warnings and notes are shown once for all parts.
    summary = [(name_label(label), text) for label, text in build_summary_parts(own)[1:] if label not in ("warning", "note")]
    verdict = rows.format_row_verdict(row, own)
    return {
        "name": escape_line(rows.name_row(results, row)),
        "verdict": verdict,
        "style": rows.choose_style(verdict),
        "parts": [("outcome", rows.describe_part(own)), *summary, *escape_parts(commands)],
    }
