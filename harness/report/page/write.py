"""Writes a run's report.html: the verdict, plots on one time axis, a drawing of each anomaly, and how to reproduce it.

Jinja escapes all text. Jinja and Bokeh are imported on use. The page loads nothing from the network.
"""

from __future__ import annotations

import os
import shlex
from html import escape
from pathlib import Path
from typing import Any

from splitbrain.harness.check.case import Case
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.masking import mask_urls
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.core.util.node_labels import label_nodes, label_nodes_in_data
from splitbrain.harness.report.failures import has_failed, isolate_failure
from splitbrain.harness.report.page.faults import FaultRow, build_fault_table
from splitbrain.harness.report.page.finding import Finding, build_findings
from splitbrain.harness.report.panel import RunData, collect_panels
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.report.text import format_details, format_verdict, list_next_steps, upgrade_results
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.results import Results

PAGE_FILE = "report.html"
STALE_MTIME = 365 * 86_400 * 11  # earlier than any run, but still representable in a zip file


def write_page(case: Case, results: Results) -> Path:
    """Write report.html into the run folder. If rendering fails, write a page with the verdict as plain text instead."""
    path = Path(case.path) / PAGE_FILE
    results = upgrade_results(results, case.context.events, path.parent)
    with isolate_failure(f"drawing {PAGE_FILE}", results.path) as failed:
        html = render_page(case, results)
    if failed:
        text = escape("\n".join([format_verdict(results, True, case.context.events), "", *failed]))
        html = f'<!DOCTYPE html>\n<html lang="en"><meta charset="utf-8"><title>{escape(path.parent.name)}</title><pre>{text}</pre></html>\n'
    try:
        replace_file(path, html)
        if has_failed(results.path):
            os.utime(path, (STALE_MTIME, STALE_MTIME))  # so that `open` tries again
    except OSError as error:
        way_out = f"free some space or allow writing there, then splitbrain open {shlex.quote(str(path.parent))}"
        raise SetupError(f"{path} cannot be written: {error.strerror}", "the verdict is not affected", way_out) from error
    return path


def render_page(case: Case, results: Results) -> str:
    """Render the page as HTML. Parts that fail are named in a warning, and all others are shown."""
    import jinja2
    from bokeh.embed import file_html
    from bokeh.resources import INLINE

    from splitbrain.harness.report.page.plots import build_plots

    page_findings: list[Finding] = []
    faults: list[FaultRow] = []
    with isolate_failure("drawing the findings", results.path) as findings_failed:
        page_findings = build_findings(case.history, results)
    with isolate_failure("the table of faults", results.path) as faults_failed:
        faults = [row._replace(done=label_nodes(row.done, results.nodes)) for row in build_fault_table(case.history)]
    folder = Path(case.path)
    templates = jinja2.Environment(loader=jinja2.PackageLoader("splitbrain.harness.report.page", "."), autoescape=True)
    run = RunData(results, [label_nodes_in_data(event, results.nodes) for event in case.context.events], folder)
    failures = [*findings_failed, *faults_failed]
    layout = build_plots(case.history, run, page_findings, failures)
    html: str = file_html(
        layout,
        INLINE,
        title=folder.name,
        template=templates.get_template("page.html.jinja"),
        template_variables={
            "verdict": "valid" if results.valid is True else "invalid" if results.valid is False else "unknown",
            "summary": [*build_summary_parts(results), *(("warning", failure) for failure in failures)],
            "findings": [_prepare_finding(finding, results) for finding in page_findings],
            "faults": faults,
            "more": sum(results.counts.values()) - len(page_findings),
            "details": "\n".join(format_details(run)),
            "sections": [(panel.title, "\n".join(map(escape_line, panel.full))) for panel in collect_panels(run) if panel.full],
            "commands": list(list_next_steps(folder, results)),
            "schedule": _read_masked(folder / "schedule.toml"),
            "plan": _read_masked(folder / "plan.toml"),
            "explain": f"splitbrain explain {shlex.quote(str(folder))}",
        },
    )
    return html


def _prepare_finding(finding: Finding, results: Results) -> dict[str, Any]:
    """Convert a finding for the template, using the user's node names everywhere except in quoted logs."""
    fields = {
        name: _make_printable(label_nodes_in_data(value, results.nodes)) for name, value in finding._asdict().items() if name != "wrote"
    }
    return {
        **fields,
        "wrote": [(results.nodes.get(line.node, line.node), f"{line.at_s:.1f}", escape_line(line.text)) for line in finding.wrote],
    }


def _make_printable(value: Any) -> Any:
    """Make all strings in a nested value printable, keeping their line breaks."""
    if isinstance(value, dict):
        return {name: _make_printable(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_make_printable(item) for item in value]
    return escape_lines(value) if isinstance(value, str) else value


def _read_masked(path: Path) -> str:
    return mask_urls(read_regular_file(path).decode(errors="replace"))
