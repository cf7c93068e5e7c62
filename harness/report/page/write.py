"""Writes report.html: the verdict with the picture of its finding, the cause and next steps, all findings, plots, the log, and details.

Jinja escapes all text. Jinja and Bokeh are imported on use. The page loads nothing from the network.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Sequence
from functools import partial
from html import escape
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.secrets.masking import mask_urls
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.core.util.node_labels import label_nodes, label_nodes_in_data
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.failures import has_failed, isolate_failure
from splitbrain.harness.report.key_names import find_run_prefix, strip_prefix
from splitbrain.harness.report.merged_log.merging import MergedLog
from splitbrain.harness.report.page.cards import arrange_summary
from splitbrain.harness.report.page.costs import build_cost_table
from splitbrain.harness.report.page.faults import FaultRow, build_fault_table
from splitbrain.harness.report.page.finding import build_finding
from splitbrain.harness.report.page.groups import Group, group_anomalies
from splitbrain.harness.report.page.log import PackedLog, pack_log
from splitbrain.harness.report.panel import RunData, collect_panels
from splitbrain.harness.report.pictures import read_picture_css
from splitbrain.harness.report.summary import choose_headline_anomaly
from splitbrain.harness.report.text import format_details, format_verdict, list_next_steps, upgrade_results
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.results import Results

if TYPE_CHECKING:
    import jinja2

PAGE_FILE = "report.html"
PAGE_MARK = '<meta name="generator" content="Splitbrain report 6">'  # a stored page with another number is written again
MAX_NARROW_PICTURE_PX = 470  # a picture up to this width leaves room for the cause and the next steps beside it
CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
STALE_MTIME = 365 * 86_400 * 11  # earlier than any run, but still representable in a zip file


def store_page(folder: Path, html: str, results: Results) -> Path:
    """Write the page that was rendered from these results as the folder's report.html."""
    path = folder / PAGE_FILE
    try:
        replace_file(path, html)
        if has_failed(results.path):
            os.utime(path, (STALE_MTIME, STALE_MTIME))  # so that `open` tries again
    except OSError as error:
        way_out = f"free some space or make the folder writable, then run: splitbrain open {shlex.quote(str(path.parent))}"
        raise SetupError(f"{path} cannot be written: {error.strerror}", "the verdict is not affected", way_out) from error
    return path


def render_page_or_verdict(case: Case, results: Results, check_options: Sequence[str] = ()) -> str:
    """Render the page. If that fails, return a page with the verdict as plain text instead."""
    results = upgrade_results(results, case.context.log, Path(case.path))
    render = partial(render_page, case, results, check_options)
    return render_or_fall_back(results.path, render, partial(format_verdict, results, True, case.context.log))


def render_or_fall_back(path: str, render: Callable[[], str], format_text: Callable[[], str]) -> str:
    """Return the page of the run or file at this path. If `render` fails, return a page with the plain text instead."""
    with isolate_failure(f"drawing {PAGE_FILE}", path) as failed:
        return render()
    text = escape("\n".join([format_text(), "", *failed]))
    head = f'<meta charset="utf-8">{PAGE_MARK}<title>{escape(Path(path).name)}</title>'
    return f'<!DOCTYPE html>\n<html lang="en">{head}<pre>{text}</pre></html>\n'


_compiled_templates: dict[str, bytes] = {}  # each page has its own environment, and compiling takes longer than rendering


def load_template(name: str, path: Path) -> jinja2.Template:
    """Return a template that extends skeleton.html.jinja, for the page of the run or file at this path."""
    import jinja2

    loader = jinja2.PackageLoader("splitbrain.harness.report.page", ".")
    compiled = jinja2.MemcachedBytecodeCache(SimpleNamespace(get=_compiled_templates.get, set=_compiled_templates.__setitem__))
    templates = jinja2.Environment(loader=loader, autoescape=True, finalize=_escape_controls, bytecode_cache=compiled)
    templates.filters |= {"quote": shlex.quote, "printable": escape_line}
    templates.globals |= {"mark": PAGE_MARK, "name": escape_line(path.name), "picture_css": read_picture_css()}
    return templates.get_template(name)


def _escape_controls(value: Any) -> Any:
    """Spell out the control characters of a text, which would reach the terminal of whoever prints the page. Markup stays markup."""
    if not isinstance(value, str) or not CONTROL_CHARACTER.search(value):
        return value
    return type(value)(CONTROL_CHARACTER.sub(lambda found: escape_line(found[0]), value))


def render_page(case: Case, results: Results, check_options: Sequence[str] = (), template: jinja2.Template | None = None) -> str:
    """Render the page of a run or a history file as HTML. Parts that fail are named in a warning, and all others are shown.

    `check_options` are the command line options that the verdict depends on, for the commands that the page suggests.
    `template` is one that extends page.html.jinja.
    """
    from bokeh.embed import file_html
    from bokeh.resources import INLINE

    from splitbrain.harness.report.page.plots import build_plots

    path = Path(case.path)
    failures = list[str]()
    lead = choose_headline_anomaly(results) if results.valid is False else None
    groups = [(group, _prepare_examples(group, lead, case, results, failures)) for group in group_anomalies(results, lead)]
    faults: list[FaultRow] = []
    with isolate_failure("the table of faults", results.path) as failed:
        faults = [row._replace(done=label_nodes(row.done, results.names)) for row in build_fault_table(case.timeline)]
    failures += failed
    costs = None
    with isolate_failure("the table of fault costs", results.path) as failed:
        costs = build_cost_table(results)
    failures += failed
    events = case.context.log
    if results.names:
        events = events.rewrite(partial(label_nodes_in_data, names=results.names))
    run = RunData(results, events.for_users(), path if case.context.is_run else None)
    layout = build_plots(case.timeline, run, sorted(results.anomalies, key=lambda anomaly: anomaly is not lead), failures)
    explain = escape_line(shlex.join(["splitbrain", "explain", str(path), *check_options]))
    commands = list(list_next_steps(path, results)) if case.context.is_run and not check_options else []
    if not commands and results.valid is False:
        commands = [("explain", explain), ("minimize", f"{explain} --minimize")]
    drawn_lead = next((example for _, examples in groups for example in examples if example["is_lead"]), None)
    log = _prepare_log(case, results, [example["number"] for _, examples in groups for example in examples], failures)
    values = {
        **arrange_summary(results, commands, failures, drawn_lead is not None)._asdict(),
        "lead": drawn_lead,
        "groups": [(Group(**_make_printable(group._asdict())), examples) for group, examples in groups],
        "faults": faults,
        "costs": costs,
        "log": log,
        "details": strip_prefix("\n".join(format_details(run)).strip("\n"), find_run_prefix(results)),
        "sections": [(panel.title, "\n".join(map(escape_line, panel.full))) for panel in collect_panels(run) if panel.full],
        "schedule": read_masked(path / "schedule.toml") if case.context.is_run else "",
        "plan": read_masked(path / "plan.toml") if case.context.is_run else "",
        "explain": explain,
        "failures": failures,
    }
    html: str = file_html(layout, INLINE, template=template or load_template("page.html.jinja", path), template_variables=values)
    return html.lstrip()


def _prepare_log(case: Case, results: Results, shown: Sequence[int], failures: list[str]) -> PackedLog | None:
    """Return a run's log for the template, or None for a history file. If it cannot be merged, add that to `failures`."""
    if not case.context.is_run:
        return None
    with isolate_failure("merging the logs", results.path) as failed:
        return pack_log(MergedLog(case, results), shown)
    failures += failed
    return None


def _prepare_examples(group: Group, lead: Anomaly | None, case: Case, results: Results, failures: list[str]) -> list[dict[str, Any]]:
    """Return the examples of a group for the template. One that cannot be drawn is left out and added to `failures`."""
    examples = []
    for anomaly in group.examples:
        with isolate_failure("drawing the findings", results.path) as failed:
            examples.append(
                _prepare_finding(anomaly, case, results)
                | {"is_lead": anomaly is lead, "total": group.total, "group": escape_line(f"{group.name} {group.unit}")}
            )
        failures += [failure for failure in failed if failure not in failures]
    return examples


def _prepare_finding(anomaly: Anomaly, case: Case, results: Results) -> dict[str, Any]:
    """Convert a finding for the template, using the user's node names and short keys everywhere except in quoted logs."""
    finding = build_finding(anomaly, case.timeline, results)
    prefix = find_run_prefix(results)
    is_located = (anomaly.ops or finding.end) and not case.history.by_sessions
    positions = f"{min(anomaly.ops, default=0)} {max(anomaly.ops, default=0)}"
    texts = {name: strip_prefix(getattr(finding, name), prefix) for name in ("title", "means", "message", "told")}
    return {
        **_make_printable(label_nodes_in_data({**texts, "faults": finding.faults}, results.names)),
        "number": next(number for number, stored in enumerate(results.anomalies, 1) if stored is anomaly),
        "picture": finding.picture,
        "is_narrow": _is_narrow(finding.picture),
        "allowed": anomaly.allowed,
        "ops": f"{positions} {finding.begin or 0} {finding.end or 0}" if is_located else "",
        "wrote": [(results.names.get(line.node, line.node), f"{line.at_s:.1f}", escape_line(line.text)) for line in finding.wrote],
    }


def _is_narrow(picture: str) -> bool:
    """Return whether every drawing in a picture has a small, fixed width."""
    widths = re.findall(r'<svg[^>]* width="([^"]*)"', picture)
    return bool(widths) and all(width.isdecimal() and int(width) <= MAX_NARROW_PICTURE_PX for width in widths)


def _make_printable(value: Any) -> Any:
    """Make all strings in a nested value printable, keeping their line breaks."""
    if isinstance(value, dict):
        return {name: _make_printable(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_make_printable(item) for item in value]
    return escape_lines(value) if isinstance(value, str) else value


def read_masked(path: Path) -> str:
    """Return a file of the run with the passwords in its URLs masked, or "" if there is none."""
    return mask_urls(read_regular_file(path).decode(errors="replace"))
