"""Writes a run's report.html: the verdict, plots on one time axis, a drawing of each anomaly, and how to reproduce it.

Jinja escapes all text. Jinja and Bokeh are imported on use. The page loads nothing from the network.
"""

from __future__ import annotations

import os
import shlex
from html import escape
from pathlib import Path
from typing import Any

from splitbrain.harness.errors import SetupError
from splitbrain.harness.judge.case import Case
from splitbrain.harness.masking import mask_urls
from splitbrain.harness.naming import named, renamed
from splitbrain.harness.report.failures import has_failed, isolated
from splitbrain.harness.report.page.faults import Row, fault_table
from splitbrain.harness.report.page.finding import Finding, findings
from splitbrain.harness.report.panel import RunData, panels
from splitbrain.harness.report.summary import labels
from splitbrain.harness.report.text import details, next_steps, updated, verdict_text
from splitbrain.harness.store.files import read_plain, replace_file
from splitbrain.harness.store.results import Results
from splitbrain.harness.words import printable, printable_lines

NAME = "report.html"
OUTDATED = 365 * 86_400 * 11  # earlier than any run, but still representable in a zip file


def write_page(case: Case, results: Results) -> Path:
    """Write report.html into the run folder. If rendering fails, write a page with the verdict as plain text instead."""
    path = Path(case.path) / NAME
    results = updated(results, case.context.events, path.parent)
    with isolated(f"drawing {NAME}", results.path) as failed:
        html = page(case, results)
    if failed:
        text = escape("\n".join([verdict_text(results, True, case.context.events), "", *failed]))
        html = f'<!DOCTYPE html>\n<html lang="en"><meta charset="utf-8"><title>{escape(path.parent.name)}</title><pre>{text}</pre></html>\n'
    try:
        replace_file(path, html)
        if has_failed(results.path):
            os.utime(path, (OUTDATED, OUTDATED))  # so that `open` tries again
    except OSError as error:
        way_out = f"free some space or allow writing there, then splitbrain open {shlex.quote(str(path.parent))}"
        raise SetupError(f"{path} cannot be written: {error.strerror}", "the verdict is not affected", way_out) from error
    return path


def page(case: Case, results: Results) -> str:
    """Render the page as HTML. Parts that fail are named in a warning, and all others are shown."""
    import jinja2
    from bokeh.embed import file_html
    from bokeh.resources import INLINE

    from splitbrain.harness.report.page.plots import plots

    page_findings: list[Finding] = []
    faults: list[Row] = []
    with isolated("drawing the findings", results.path) as findings_failed:
        page_findings = findings(case.history, results)
    with isolated("the table of faults", results.path) as faults_failed:
        faults = [row._replace(done=named(row.done, results.nodes)) for row in fault_table(case.history)]
    folder = Path(case.path)
    templates = jinja2.Environment(loader=jinja2.PackageLoader("splitbrain.harness.report.page", "."), autoescape=True)
    run = RunData(results, [renamed(event, results.nodes) for event in case.context.events], folder)
    failures = [*findings_failed, *faults_failed]
    layout = plots(case.history, run, page_findings, failures)
    html: str = file_html(
        layout,
        INLINE,
        title=folder.name,
        template=templates.get_template("page.html.jinja"),
        template_variables={
            "verdict": "valid" if results.valid is True else "invalid" if results.valid is False else "unknown",
            "summary": [*labels(results), *(("warning", failure) for failure in failures)],
            "findings": [_named(finding, results) for finding in page_findings],
            "faults": faults,
            "more": sum(results.counts.values()) - len(page_findings),
            "details": "\n".join(details(run)),
            "sections": [(panel.title, "\n".join(map(printable, panel.full))) for panel in panels(run) if panel.full],
            "commands": list(next_steps(folder, results)),
            "schedule": _text(folder / "schedule.toml"),
            "plan": _text(folder / "plan.toml"),
            "explain": f"splitbrain explain {shlex.quote(str(folder))}",
        },
    )
    return html


def _named(finding: Finding, results: Results) -> dict[str, Any]:
    """Convert a finding for the template, using the user's node names everywhere except in quoted logs."""
    shown = {name: _plain(renamed(value, results.nodes)) for name, value in finding._asdict().items() if name != "wrote"}
    return {
        **shown,
        "wrote": [(results.nodes.get(line.node, line.node), f"{line.at_s:.1f}", printable(line.text)) for line in finding.wrote],
    }


def _plain(value: Any) -> Any:
    """Make all strings in a nested value printable, keeping their line breaks."""
    if isinstance(value, dict):
        return {name: _plain(each) for name, each in value.items()}
    if isinstance(value, list):
        return [_plain(each) for each in value]
    return printable_lines(value) if isinstance(value, str) else value


def _text(path: Path) -> str:
    return mask_urls(read_plain(path).decode(errors="replace"))
