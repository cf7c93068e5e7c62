"""The outline of a sweep of crash points: its findings with the runs that confirm them, and what was tried."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.harness.check.case import read_recorded_case
from splitbrain.harness.core.sweep import Missed
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.report import outline
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.outline import Cell, Entry, Outline, Part, Table, limit_lines, list_missed
from splitbrain.harness.report.summary import choose_headline_anomaly, describe_system
from splitbrain.harness.store.crashes import FAULTS, INCONCLUSIVE, Finding, SweepResult
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.kinds import CRASH_SWEEP
from splitbrain.harness.store.results import Results

MAX_REASON_CHARS = 80
LEGEND = (
    "passed: the fault was injected, and the data was correct afterwards. inconclusive: the data could not be checked. not reached: the "
    "point did not occur again, or the fault failed. An empty cell: that fault was not planned there, or optional. lost, metadata, torn "
    "and reordered are power cuts; eio and enospc are calls that fail."
)


def outline_sweep(results: Results) -> Outline:
    """Return what the report says. A finding that is not confirmed or not promised is a warning."""
    sweep, folder = msgspec.convert(results.checkers[CRASH_SWEEP.checker]["facts"], SweepResult), Path(results.path)
    bugs, others = [each for each in sweep.findings if each.is_bug], [each for each in sweep.findings if not each.is_bug]
    found = bugs[0].summary if len(bugs) == 1 else format_count(len(bugs), "finding")
    found += f"; {len(others)} more not confirmed or not promised" if others else ""
    return Outline(
        "no crash broke a promise" if results.valid is True else found if results.valid is False else results.reason,
        [_describe_finding(each, folder) for each in bugs],
        [_describe_finding(each, folder) for each in others],
        coverage=[(outline.COVERAGE_LABEL, [describe_system(results)]), *_describe_coverage(sweep)],
        missed=[*sweep.coverage.not_reached, *sweep.coverage.not_tried],
        explained="the run of each finding in full",
        build_tables=partial(_build_table, sweep, bugs, others),
        faults=list(FAULTS),
        legend=LEGEND,
    )


def _describe_coverage(sweep: SweepResult) -> Iterator[Part]:
    coverage = sweep.coverage
    tried = f"{coverage.points_tried} of {format_count(coverage.points, 'point')} tried"
    tried += f", with {coverage.cases_tried} of {format_count(coverage.cases, 'crash', 'crashes')}, in {sweep.seconds:g} s"
    yield "coverage", [tried if sweep.seconds else "unknown: it is stored only at the end"]
    if coverage.optional:
        optional = f"{coverage.optional_tried} of {coverage.optional} crashes at rare interleavings or a long first start"
        yield "optional", [optional + ("" if coverage.optional_tried else "; --for gives them time")]
    yield "not checked", _list_briefly([case for case in coverage.not_reached if case.why.startswith(INCONCLUSIVE)])
    yield "not reached", _list_briefly([case for case in coverage.not_reached if not case.why.startswith(INCONCLUSIVE)])
    yield "not tried", _list_briefly(coverage.not_tried)
    yield "note", sweep.notes


def _list_briefly(cases: Sequence[Missed]) -> list[str]:
    short = (Missed(case.point, case.fault, textwrap.shorten(case.why, MAX_REASON_CHARS, placeholder=" …")) for case in cases)
    return limit_lines(list_missed(short))


def _describe_finding(finding: Finding, folder: Path) -> Entry:
    run = folder / Path(finding.run).name  # the sweep may have been moved since
    others = [failure.description for failure in finding.failures if failure.description != finding.crash]
    parts: list[Part] = [("not promised", [finding.unpromised]), ("disk", [finding.state]), ("also", limit_lines(others))]
    details: list[Part] = [("anomaly", [finding.anomaly]), ("also", others)]
    quoted = shlex.quote(str(run))
    if not finding.confirmed:
        history = folder.joinpath(*Path(finding.failures[0].history).parts[-3:])  # RUN/histories/N.jsonl
        parts.append(("not confirmed", [f"it was seen only among other crashes; the history is {history}"]))
        parts.append(("try again", [finding.run and f"splitbrain run {quoted}"]))
        return Entry(finding.summary, parts, details)
    parts.append(("intermittent", ["a second run with this crash did not have the anomaly"] if finding.intermittent else []))
    parts.append(("run again", [f"splitbrain run {quoted}{' --repeat 10' if finding.intermittent else ''}"]))
    parts.append(("full evidence", [f"splitbrain explain {quoted}"]))
    return Entry(finding.summary, parts, details, draw=partial(_draw_run, run), run=run)


def _draw_run(run: Path) -> str:
    """Return the picture of a run's anomaly, or "" if the run is gone. No link is followed, since it may lead out of the sweep."""
    from splitbrain.harness.report.page.finding import build_finding

    if run.is_symlink() or not all(is_regular_file(run / name) for name in ("results.json", "history.jsonl", "events.jsonl")):
        return ""
    with isolate_failure("drawing a finding", str(run.parent)):
        results, case = msgspec.json.decode((run / "results.json").read_bytes(), type=Results), read_recorded_case(run)
        results.path = str(run)
        if (anomaly := choose_headline_anomaly(results)) is not None:
            return build_finding(anomaly, case.history, results, case.context.events).picture
    return ""


def _build_table(sweep: SweepResult, bugs: Sequence[Finding], others: Sequence[Finding]) -> dict[str, Table]:
    keys = {fault.words: key for key, fault in FAULTS.items()}  # a missed case has its fault in words
    outcomes = [(point, fault, outline.PASSED) for point, faults in sweep.points.items() for fault in faults]
    for label, findings in (("finding", bugs), ("warning", others)):
        for number, finding in enumerate(findings, 1):
            crashes = (failure.crash for failure in finding.failures if failure.crash.fault)
            outcomes += [(crash.describe_point(), crash.fault, Cell.link(label, number)) for crash in crashes]
    for missed, cell in ((sweep.coverage.not_reached, outline.NOT_REACHED), (sweep.coverage.not_tried, outline.NOT_TRIED)):
        for case in missed:
            outcomes.append((case.point, keys.get(case.fault, ""), outline.INCONCLUSIVE if case.why.startswith(INCONCLUSIVE) else cell))
    table: Table = {}
    for point, fault, cell in outcomes:
        row = table.setdefault(point, {})
        row[fault] = min(cell, row.get(fault, cell))
    return {"crash points": table} if table else {}
