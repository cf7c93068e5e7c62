"""The outline of a sweep of crash points: its findings with the runs that confirm them, and what was tried."""

from __future__ import annotations

import html
import shlex
import textwrap
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.harness.check.jobs.case import read_recorded_case
from splitbrain.harness.core.decisions.sweep import Missed
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.report import outline
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.headline import arrange_reasons, list_hints
from splitbrain.harness.report.outline import Cell, Entry, Outline, Part, Table, limit_lines, list_missed
from splitbrain.harness.report.summary import choose_headline_anomaly, describe_system
from splitbrain.harness.store.crashes import CRASHED_ARCHIVE, FAULTS, INCONCLUSIVE, Covered, Finding, Scene, SweepResult
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.kinds import CRASH_SWEEP
from splitbrain.harness.store.results import Results

MAX_REASON_CHARS = 80
LEGEND = (
    "passed: the fault was injected, and the data was correct afterwards. inconclusive: the data could not be checked. not reached: the "
    "point or the state did not occur again, or the fault failed. An empty cell: that fault was not planned there, or optional. lost to "
    "reordered are power cuts; eio to dropped are calls that fail. [without:-1] and the like name a crash state; -1 is the last write."
)
ADVICE = {
    "INVALID": "fix how the system writes or recovers its files there, run this crash again, and then the whole sweep",
    "VALID": "this covers only the calls of this load: sweep again with other options (-o) or another --seed",
}
OUTCOME_STYLES = {"survived": "valid", "lost": "invalid", "torn": "invalid", "failed": "invalid"}


def outline_sweep(results: Results) -> Outline:
    """Return what the report says. A finding that is not confirmed or not promised is a warning."""
    sweep = msgspec.convert(results.checkers[CRASH_SWEEP.checker]["facts"], SweepResult)
    folder = Path(results.path)
    bugs = [each for each in sweep.findings if each.is_bug]
    others = [each for each in sweep.findings if not each.is_bug]
    bugs.sort(key=lambda finding: finding.anomaly != "lost-write")  # lost data is the worst
    found = bugs[0].summary if len(bugs) == 1 else format_count(len(bugs), "finding")
    found = f"{format_count(len(bugs), 'finding')}; {len(others)} more not confirmed or not promised" if others else found
    doubt, rest = arrange_reasons(results.list_reasons())
    return Outline(
        "no crash broke a promise" if results.valid is True else found if results.valid is False else doubt,
        [_describe_finding(each, folder) for each in bugs],
        [_describe_finding(each, folder) for each in others],
        coverage=[(outline.COVERAGE_LABEL, [describe_system(results)]), *_describe_coverage(sweep)],
        next_steps=[("next step", list_hints(results.list_reasons(), ADVICE.get(results.label, "")))],
        missed=[*sweep.coverage.not_reached, *sweep.coverage.not_tried],
        explained="the run of each finding in full",
        build_tables=partial(_build_table, sweep, bugs, others),
        faults=[name for name in FAULTS if name in _list_used_faults(sweep)] or list(FAULTS),
        legend=LEGEND,
        rest=rest,
    )


def _list_used_faults(sweep: SweepResult) -> set[str]:
    missed = (_find_key(case) for case in (*sweep.coverage.not_reached, *sweep.coverage.not_tried))
    failed = (failure.crash.fault for finding in sweep.findings for failure in finding.failures)
    return {*missed, *failed, *(fault for faults in sweep.points.values() for fault in faults)}


def _find_key(case: Missed) -> str:
    """Return the key in FAULTS of a missed case, which has its fault in words, and then the name of its state in brackets."""
    return next((key for key, fault in FAULTS.items() if fault.words == case.fault.partition(" [")[0]), "")


def _describe_covered(covered: Covered) -> Iterator[Part]:
    by_kind: dict[str, list[str]] = {}
    for key in (key for key in FAULTS if key in covered.faults):
        by_kind.setdefault(FAULTS[key].kind, []).append(f"{covered.faults[key]} {key}")
    titles = {"kill": "", "power": f"power cuts on {covered.file_system}: ", "io_error": "failed calls: "}
    yield "faults", [titles[kind] + ", ".join(counts) for kind, counts in by_kind.items()]
    states = f"{covered.states} distinct states of the files after a crash; in {covered.lossy}, the fault had discarded some writes"
    yield "states", [states if covered.states else ""]
    yield "load", [covered.load]


def _describe_coverage(sweep: SweepResult) -> Iterator[Part]:
    coverage = sweep.coverage
    tried = f"{coverage.points_tried} of {format_count(coverage.points, 'point')} tried"
    tried += f", with {coverage.cases_tried} of {format_count(coverage.cases, 'crash', 'crashes')}, in {sweep.seconds:g} s"
    yield "coverage", [tried if sweep.seconds else "unknown: it is stored only at the end"]
    if sweep.covered:
        yield from _describe_covered(sweep.covered)
    if coverage.optional:
        kinds = "at rare interleavings, with further states, in further recoveries, or in a long first start"
        optional = f"{coverage.optional_tried} of {coverage.optional} crashes {kinds}"
        yield "optional", [optional + ("" if coverage.optional_tried else "; --for gives them time")]
    yield "not checked", _list_briefly([case for case in coverage.not_reached if _is_inconclusive(case)])
    yield "not reached", _list_briefly([case for case in coverage.not_reached if not _is_inconclusive(case)])
    if len(left := coverage.not_tried) > outline.MAX_LISTED:  # they all have one reason
        yield "not tried", [f"{len(left)} crashes, listed in report.md: {left[0].why}"]
    else:
        yield "not tried", _list_briefly(left)
    yield "note", sweep.notes


def _is_inconclusive(case: Missed) -> bool:
    if not case.code:  # earlier releases stored only the sentence
        return case.why.startswith(INCONCLUSIVE.headline)
    return case.code == INCONCLUSIVE.code


def _list_briefly(cases: Sequence[Missed]) -> list[str]:
    short = (Missed(case.point, case.fault, textwrap.shorten(case.why, MAX_REASON_CHARS, placeholder=" …")) for case in cases)
    return limit_lines(list_missed(short))


def _describe_finding(finding: Finding, folder: Path) -> Entry:
    run = folder / Path(finding.run).name  # the sweep may have been moved since
    others = list(dict.fromkeys(failure.description for failure in finding.failures if failure.description != finding.crash))
    parts: list[Part] = [("not promised", [finding.unpromised]), ("disk", [finding.state]), ("also when", limit_lines(others))]
    details: list[Part] = [("anomaly", [finding.anomaly]), ("also when", others)]
    effect = finding.effect or finding.summary.removeprefix(f"{finding.crash}: ")  # earlier releases stored only the summary
    line = f"{effect}, from {finding.crash}" if finding.is_bug else ""
    if all(each.crash.fault for each in finding.failures):
        effect = f"after a fault, {effect}"
    make_entry = partial(Entry, finding.summary, parts, details, effect=effect, cause=finding.crash, line=line)
    if not finding.confirmed:
        parts += _describe_unconfirmed(finding, folder, run)
        return make_entry()
    scene = finding.scene or Scene()
    parts += _describe_confirmed(finding, scene, run)
    details.append(("crashed files", [f"{path} ({format_count(size, 'byte')})" for path, size in scene.files.items()]))
    return make_entry(partial(_draw_calls_as_text, scene), lambda: _draw_calls(scene) + _draw_run(run), run)


def _describe_unconfirmed(finding: Finding, folder: Path, run: Path) -> Iterator[Part]:
    """Yield where the evidence is for a finding that no run with a single crash has shown."""
    history = folder.joinpath(*Path(finding.failures[0].history).parts[-3:])  # RUN/histories/N.jsonl
    why = "it was seen only among other crashes" if finding.run else "it was not repeated yet"
    yield "not confirmed", [f"{why}; the history is {history}"]
    yield "try again", [f"splitbrain run {shlex.quote(str(run))}" if finding.run else ""]


def _describe_confirmed(finding: Finding, scene: Scene, run: Path) -> Iterator[Part]:
    """Yield what the run with a finding's single crash has kept, and the commands that repeat and explain it."""
    yield "intermittent", ["a second run with this crash did not have the anomaly"] if finding.intermittent else []
    archive = run / CRASHED_ARCHIVE
    if not is_regular_file(archive):
        yield "crashed data", [scene.archive]
    elif scene.archive == "complete":
        yield "crashed data", [str(archive)]
    else:
        yield "crashed data", [f"{archive}, {scene.archive}"]
    quoted = shlex.quote(str(run))
    yield "run again", [f"splitbrain run {quoted}{' --repeat 10' if finding.intermittent else ''}"]
    yield "full evidence", [f"splitbrain explain {quoted}"]


def _draw_calls_as_text(scene: Scene) -> list[str]:
    """Return the last calls, each with its outcome, and a line where the fault was injected."""
    lines = [f"  {call.outcome:>9}  │ {call.says}" for call in scene.calls]
    lines.insert(_count_done(scene), f"  {'':>9}  ╪═ the fault")
    return ["  the last calls:", *lines] if scene.calls else []


def _count_done(scene: Scene) -> int:
    return sum(call.has_run for call in scene.calls)


def _draw_calls(scene: Scene) -> str:
    """Return the same as HTML."""

    def draw_row(says: str, outcome: str, style: str) -> str:
        says = html.escape(escape_line(says))
        outcome = html.escape(escape_line(outcome))
        return f'<tr><td>{says}</td><td><span class="{style}">{outcome}</span></td></tr>'

    rows = [draw_row(call.says, call.outcome, OUTCOME_STYLES.get(call.outcome, "unknown")) for call in scene.calls]
    rows.insert(_count_done(scene), '<tr class="fault"><td colspan="2">the fault</td></tr>')
    head = '<tr><th scope="col">the last calls</th><th scope="col">what became of it</th></tr>'
    return f'<div class="sb-picture"><table class="points">{head}{"".join(rows)}</table></div>' if scene.calls else ""


def _draw_run(run: Path) -> str:
    """Return the picture of a run's anomaly, or "" if the run is gone. No link is followed, since it may lead out of the sweep."""
    from splitbrain.harness.report.page.finding import build_finding

    if run.is_symlink() or not all(is_regular_file(run / name) for name in ("results.json", "history.jsonl", "events.jsonl")):
        return ""
    with isolate_failure("drawing a finding", str(run.parent)):
        results = msgspec.json.decode((run / "results.json").read_bytes(), type=Results)
        case = read_recorded_case(run)
        results.path = str(run)
        if (anomaly := choose_headline_anomaly(results)) is not None:
            return build_finding(anomaly, case.timeline, results).picture
    return ""


def _build_table(sweep: SweepResult, bugs: Sequence[Finding], others: Sequence[Finding]) -> dict[str, Table]:
    outcomes = [(point, fault, outline.PASSED) for point, faults in sweep.points.items() for fault in faults]
    for label, findings in (("finding", bugs), ("warning", others)):
        for number, finding in enumerate(findings, 1):
            crashes = (failure.crash for failure in finding.failures if failure.crash.fault)
            outcomes += [(crash.describe_point(), crash.fault, Cell.link(label, number)) for crash in crashes]
    for missed, cell in ((sweep.coverage.not_reached, outline.NOT_REACHED), (sweep.coverage.not_tried, outline.NOT_TRIED)):
        for case in missed:
            outcomes.append((case.point, _find_key(case), outline.INCONCLUSIVE if _is_inconclusive(case) else cell))
    table: Table = {}
    for point, fault, cell in outcomes:
        row = table.setdefault(point, {})
        row[fault] = min(cell, row.get(fault, cell))
    return {"crash points": table} if table else {}
