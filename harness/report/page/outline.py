"""Renders report.html from an `Outline`: the first finding with its picture, the other findings, and the table of points."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.outline import COMMAND_LABELS, Entry, Outline, Table, escape_parts
from splitbrain.harness.report.page.write import load_template, read_masked
from splitbrain.harness.store.results import Results


def render_outline(outline: Outline, results: Results) -> str:
    """Render the page as HTML."""
    folder = Path(results.path)
    tables = dict[str, Table]()
    with isolate_failure("the table of points", results.path) as failed:
        tables = outline.build_tables()
    return load_template("outline.html.jinja", folder).render(
        verdict=results.label.lower(),
        headline=escape_line(outline.headline),
        alerts=escape_parts([*outline.alerts, ("warning", failed)]),
        findings=[_prepare("finding", number, each, len(outline.findings) == 1) for number, each in enumerate(outline.findings, 1)],
        warnings=[_prepare("warning", number, each) for number, each in enumerate(outline.warnings, 1)],
        coverage=escape_parts(outline.coverage),
        next_steps=escape_parts(outline.next_steps),
        command_labels=COMMAND_LABELS,
        outline=outline,
        tables=tables,
        source=read_masked(folder / "scenarios.toml"),
    )


def _prepare(label: str, number: int, entry: Entry, is_only: bool = False) -> dict[str, Any]:
    parts = dict(escape_parts([*entry.parts, *entry.details]))
    # The cause is shown above the picture. An only finding's title, which would name it, is not.
    cause = parts.pop("cause", escape_line(entry.cause) if is_only else "")
    values = {"anchor": f"{label}-{number}", "number": number, "title": escape_line(entry.title), "cause": cause}
    return values | {"picture": entry.draw(), "parts": list(parts.items())}
