"""`splitbrain track`: reproduces known findings about real systems, runs their controls, and shows how often each was found.

The record shows how far a verdict can be trusted, and what changed in a new release of a system. Each result is stored as soon as its run
ends, and `--repeat` adds to earlier results.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.check.known.findings import RISKY, SAFE, SIDES, Finding, read_findings
from splitbrain.harness.cli.commands.resumable import Series, print_cells
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.track import TrackResult, describe_missed_fact, read_track_results, run_side
from splitbrain.harness.experiments.track_table import format_track_row, format_track_table, summarize_track_runs

PRINTED_COLUMNS = ("system", "setting, fault", "anomaly", "found", "first after", "control")


class TrackOptions(NamedTuple):
    """The options of `track`. An empty `cluster` means the one that each finding specifies. `figures` is the results file."""

    repeat: int
    cluster: str
    jobs: int
    store: str
    figures: Path
    controls: int = 0  # runs of each control, if more than `repeat`


def track_command(names: Sequence[str], folder: Path, options: TrackOptions) -> int:
    """Execute the missing runs, then print and store the table.

    Return 0 if all results are as expected, 1 if a control was invalid or a finding was missed, and 2 if some runs have no verdict.
    """
    if options.repeat < 0 or options.jobs < 1:
        option, value = ("--repeat", options.repeat) if options.repeat < 0 else ("--jobs", options.jobs)
        raise UsageError(
            f"{option} {value} is not a number of runs", way_out="for example --repeat 3 --jobs 1; --repeat 0 shows the stored results"
        )
    if not folder.is_dir():
        raise UsageError(f"{folder} is not a folder of findings", way_out="omit --findings to use the built-in findings")
    findings, all_findings = read_findings(folder, names), read_findings(folder)
    if not findings:
        raise UsageError(f"{folder} has no findings", way_out="write them in a .toml file there; see targets/track/README.md")
    rows = read_track_results(options.figures, all_findings)

    def format_page() -> str:
        return "\n".join(["# Track record", "", *format_track_table(all_findings, rows), ""])

    series = Series(options.figures, rows, format_page, has_worked=bool(rows))
    finished = _run_missing(findings, series, options)
    _print_table(findings, rows)
    series.print_undecided(lambda row: any(row.finding == finding.name for finding in findings), options.store)
    if not finished:
        return series.report_interruption()
    if series.failed:
        print(f"{format_count(len(series.failed), 'run')} ended without results; run the same command to retry", file=sys.stderr)
    return _compute_exit_code(findings, rows) or (2 if series.failed else 0)


def _compute_exit_code(findings: Sequence[Finding], rows: Sequence[TrackResult]) -> int:
    """Return 1 if a control was invalid, or a finding was missed in runs with a clear verdict.

    Return 0 if every finding was reproduced and every control was valid with coverage, and otherwise 2.
    """
    matching = [row for finding in findings for row in rows if row.finding == finding.name]
    reproduced = {row.finding for row in matching if row.side == RISKY and row.right}
    controls_pass = all(row.valid is not False for row in matching if row.side != RISKY)
    if not controls_pass or any(row.finding not in reproduced for row in matching if row.side == RISKY and row.valid in (True, False)):
        return 1
    controlled = {row.finding for row in matching if row.side != RISKY}
    return (
        0
        if len(reproduced & controlled) == len(findings) and all(row.right and row.is_covered for row in matching if row.side != RISKY)
        else 2
    )


def _run_missing(findings: Sequence[Finding], series: Series[TrackResult], options: TrackOptions) -> bool:
    """Execute the missing runs, and print a line for each. Return False if interrupted."""
    rows = series.stored

    def clusters(finding: Finding) -> set[str]:
        return {options.cluster} if options.cluster else {row.cluster for row in rows if row.finding == finding.name}

    def is_stored(finding: Finding, side: str, seed: int) -> bool:
        key = (finding.name, side, seed)
        return any((row.finding, row.side, row.seed) == key and row.cluster in clusters(finding) for row in rows)

    def run_one(finding: Finding, side: str, seed: int) -> None:
        row = run_side(finding, side, seed, options.cluster, options.store)
        series.add(row, f"{finding.name}, {side}")
        if row.valid is None:
            message = row.says.partition("\nhint: ")[0]
            print(f"{finding.name}, {side}, seed {seed}: no verdict: {message}", file=sys.stderr, flush=True)
            return
        details = ", ".join(f"{name} {count}" for name, count in row.counts.items()) or row.says
        details += f", but {fact}" if (fact := describe_missed_fact(finding, row)) else ""
        verdict = {True: "valid", False: "invalid"}.get(row.valid, "unknown")  # type: ignore[arg-type]
        print(f"{finding.name}, {side}, seed {seed}: {'' if row.right else 'NOT '}as expected: {verdict} {details}".rstrip(), flush=True)

    runs = {RISKY: options.repeat, SAFE: max(options.repeat, options.controls)}
    todo = [(finding, side, seed) for seed in range(1, runs[SAFE] + 1) for finding in findings for side in SIDES if seed <= runs[side]]
    return series.run([partial(run_one, *job) for job in todo if not is_stored(*job)], options.jobs)


def _print_table(findings: Sequence[Finding], rows: Sequence[TrackResult]) -> None:
    from rich.console import Console
    from rich.markup import escape

    for finding in findings:
        text = format_track_row(finding, rows)
        cells = [(name, escape(text[name].strip("`"))) for name in PRINTED_COLUMNS]
        print_cells(f"[bold]{escape(finding.name)}[/]: {escape(finding.about)}", cells)
        print(f"  command         {text['command'].strip('`')}")  # in one line, to be copied
    Console().print(f"\n{escape(summarize_track_runs(findings, rows))}", highlight=False)
