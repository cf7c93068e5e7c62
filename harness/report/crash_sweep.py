"""The result of a sweep of crash points as text."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterator, Sequence

from splitbrain.harness.core.sweep import Missed
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.report.summary import format_labelled
from splitbrain.harness.store.crashes import INCONCLUSIVE, SWEEP_FILE, Finding, SweepResult

MAX_LISTED, MAX_REASON_CHARS = 5, 80


def format_sweep(result: SweepResult, in_full: bool = False) -> str:
    """Return the verdict, the coverage and the findings. Long lists are cut unless `in_full` is set."""
    coverage, limit = result.coverage, None if in_full else MAX_LISTED
    bugs = sum(finding.confirmed and not finding.unpromised for finding in result.findings)
    others = len(result.findings) - bugs
    headline = {
        True: "VALID  no crash broke a promise",
        False: f"INVALID  {format_count(bugs, 'finding')}" + (f", and {others} not confirmed or not promised" if others else ""),
        "unknown": f"UNKNOWN  {result.reason}",
    }
    tried = f"{coverage.points_tried} of {format_count(coverage.points, 'point')} tried"
    tried += f", with {coverage.cases_tried} of {format_count(coverage.cases, 'crash', 'crashes')}, in {result.seconds:g} s"
    lines = [headline[result.valid], format_labelled("coverage", tried)]
    if coverage.optional:
        optional = f"{coverage.optional_tried} of {coverage.optional} crashes at rare interleavings or a long first start"
        lines.append(format_labelled("optional", optional + ("" if coverage.optional_tried else "; --for gives them time")))
    for label, is_inconclusive in (("not checked", True), ("not reached", False)):
        cases = [case for case in coverage.not_reached if case.why.startswith(INCONCLUSIVE) == is_inconclusive]
        lines += _format_list(label, _describe_missed(cases, in_full), limit)
    lines += _format_list("not tried", _describe_missed(coverage.not_tried, in_full), limit)
    lines += _format_list("note", result.notes, None)
    lines.append(format_labelled("stored in", f"{result.path}: {SWEEP_FILE}, report.txt"))
    for number, finding in enumerate(result.findings, 1):
        lines += ["", f"{number}. {finding.summary}", *_format_finding(finding, limit)]
    return "\n".join(map(escape_line, lines))


def _describe_missed(cases: Sequence[Missed], in_full: bool) -> list[str]:
    faults: dict[tuple[str, str], list[str]] = {}
    for case in cases:
        faults.setdefault((case.point, case.why), []).append(case.fault)
    if in_full:
        return [f"{point} ({', '.join(names)}): {why}" for (point, why), names in faults.items()]
    return [f"{point}: {textwrap.shorten(why, MAX_REASON_CHARS, placeholder=' …')}" for point, why in faults]


def _format_list(label: str, items: Sequence[str], limit: int | None) -> Iterator[str]:
    shown = [*items[:limit], *([f"and {len(items) - limit} more in report.txt"] if limit is not None and len(items) > limit else [])]
    return (format_labelled("" if position else label, item) for position, item in enumerate(shown))


def _format_finding(finding: Finding, limit: int | None) -> Iterator[str]:
    if finding.unpromised:
        yield format_labelled("not promised", finding.unpromised)
    if finding.state:
        yield format_labelled("disk", finding.state)
    others = [failure.description for failure in finding.failures if failure.description != finding.crash]
    yield from _format_list("also", others, limit)
    run = shlex.quote(finding.run)
    if finding.confirmed:
        if finding.intermittent:
            yield format_labelled("intermittent", "a second run with this crash did not have the anomaly")
        yield format_labelled("run again", f"splitbrain run {run}{' --repeat 10' if finding.intermittent else ''}")
        yield format_labelled("full evidence", f"splitbrain explain {run}")
        return
    yield format_labelled("not confirmed", f"it was seen only among other crashes; the history is {finding.failures[0].history}")
    if finding.run:
        yield format_labelled("try again", f"splitbrain run {run}")
