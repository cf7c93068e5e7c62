"""`splitbrain matrix TARGET`: runs a target without and with each pattern under the same schedule, and prints a table.

The table shows the anomaly that each pattern prevents and what the pattern costs. Each result is stored as soon as its run ends, so an
interrupted matrix can be resumed and `--seeds` adds to earlier results.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.cli.options import check_seed
from splitbrain.harness.compiled.parallel import count_cores
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SetupError, UsageError
from splitbrain.harness.experiments.batch import forward_signals
from splitbrain.harness.experiments.matrix import SIDES, SINGLE_RUN_SIDES, Row, read_matrix_rows
from splitbrain.harness.experiments.matrix_results import Measurement, keep, measure_side, read_measurements, replace
from splitbrain.harness.experiments.matrix_table import (
    COLUMNS,
    find_unfair_pairs,
    find_witness_run,
    format_matrix_conditions,
    format_matrix_page,
    format_matrix_row,
    is_as_expected,
)
from splitbrain.harness.experiments.matrix_view import MatrixView
from splitbrain.harness.store.resolve import load_cluster_class, make_target
from splitbrain.harness.store.runs import report_write_errors


class MatrixOptions(NamedTuple):
    """The runs that were requested, and how many may run at once."""

    seeds: range
    sides: Sequence[str]
    cluster: str
    store: str
    jobs: int


def matrix_command(
    target: str, pattern: str, seeds: int, first_seed: int, cluster: str, sides: str, store: str, again: bool, jobs: int
) -> int:
    """Execute the missing runs, then print and store the table.

    Return 0 if all results are as expected, 1 if some are not, 2 if some have no verdict or are not a fair comparison, and 130 if
    interrupted.
    """
    from splitbrain.harness.core.registry import find

    found = find("targets", target)
    folder = getattr(found, "matrix", None)
    if folder is None:
        raise UsageError(f"target {target} has no patterns to switch", way_out="splitbrain matrix quorum_store")
    requested_sides = [side.strip() for side in sides.split(",")]
    if unknown := sorted(set(requested_sides) - set(SIDES)):
        raise UsageError(f"a row has no side {unknown[0]!r}", way_out=f"--sides {','.join(SIDES)}")
    check_seed(first_seed, "--first-seed")
    if seeds < 0:
        raise UsageError(f"--seeds {seeds} is not a number of runs", way_out="--seeds 1; 0 shows what is stored")
    if jobs < 0:
        raise UsageError(f"--jobs {jobs} is not a number of runs", way_out="--jobs 1; 0 runs one for each core")
    load_cluster_class(cluster)
    rows, all_rows, path = (
        read_matrix_rows(Path(folder), pattern),
        read_matrix_rows(Path(folder)),
        Path(store) / f"matrix-{found.name}.jsonl",
    )
    figures = read_measurements(path, all_rows)
    wanted = MatrixOptions(range(first_seed, first_seed + seeds), requested_sides, cluster, store, jobs or count_cores())
    if again:
        patterns = {row.pattern for row in rows}
        figures = [
            f
            for f in figures
            if not (f.pattern in patterns and f.side in requested_sides and f.seed in wanted.seeds and f.cluster == cluster)
        ]
        replace(path, figures)
    _write_page(path, found.name, all_rows, figures)  # before any run, to detect an unwritable folder early
    try:
        _run_missing(rows, figures, wanted, path)
    except KeyboardInterrupt:
        _write_page(path, found.name, all_rows, figures)
        following = "the same command without --again" if again else "the same command"
        print(f"interrupted; the results so far are in {path}, and {following} continues from there", file=sys.stderr)
        return EXIT_INTERRUPTED
    of_cluster = [figure for figure in figures if figure.cluster == cluster]
    _print_table(rows, of_cluster)
    _write_page(path, found.name, all_rows, figures)
    return {True: 0, False: 1, None: 2}[is_as_expected(rows, of_cluster, requested_sides)]


def _write_page(path: Path, target: str, rows: Sequence[Row], figures: Sequence[Measurement]) -> None:
    with report_write_errors(path.parent, "figures of finished runs are kept"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".md").write_text(format_matrix_page(target, rows, figures))


def _run_missing(rows: Sequence[Row], figures: list[Measurement], wanted: MatrixOptions, path: Path) -> None:
    """Execute the missing runs in parallel and store each result. On an interrupt, wait until the runs have healed."""

    def is_missing(row: Row, side: str, seed: int) -> bool:
        matching = [f for f in figures if (f.pattern, f.side, f.cluster) == (row.pattern, side, wanted.cluster)]
        return not any(f.seed == seed or (side in SINGLE_RUN_SIDES and f.promised) for f in matching)

    def run_one(row: Row, side: str, seed: int) -> None:
        figure = None
        if is_missing(row, side, seed):  # an earlier seed may have completed a side that needs one run
            view.on_start(row, side)
            figure = measure_side(row, side, seed, wanted.store, wanted.cluster, wanted.jobs)
            if figure.exit_code == EXIT_INTERRUPTED:
                return
            if figure.valid is not None:
                keep(path, figure)
                figures.append(figure)
                judged.append(figure)
            elif not judged:  # the first run failed to start, so the others would fail too
                seen, _, way_out = figure.says.partition("\nWay out: ")
                raise SetupError(f"{row.pattern}, {side}: {seen}", way_out=way_out)
        view.on_end(row, side, figure)

    todo = [(row, side, seed) for seed in wanted.seeds for row in rows for side in row.sides if side in wanted.sides]
    todo = [each for each in todo if is_missing(*each)]
    for each in todo:  # report a mistake in any row before the first run
        make_target(each[0].build_plan(each[1], each[2], wanted.store, wanted.cluster))
    view = MatrixView(rows, figures, len(todo), wanted.jobs)
    judged: list[Measurement] = []
    pool = ThreadPoolExecutor(wanted.jobs)
    with forward_signals():
        try:
            with view.display():
                for ended in [pool.submit(run_one, *each) for each in todo]:
                    ended.result()
        finally:
            pool.shutdown(cancel_futures=True)


def _print_table(rows: Sequence[Row], figures: Sequence[Measurement]) -> None:
    """Print each row as several lines, because seven columns are too wide for a terminal."""
    from rich.console import Console
    from rich.markup import escape
    from rich.table import Table

    console = Console()
    for row in rows:
        text = format_matrix_row(row, figures)
        console.print(f"\n[bold]{text.pop('pattern')}[/]", highlight=False)
        lines = Table(box=None, pad_edge=False, show_header=False)
        lines.add_column(style="dim", no_wrap=True)
        lines.add_column()
        for name, words in text.items():
            lines.add_row(f"  {COLUMNS[name]}", words)
            if name == "off" and (seen := find_witness_run(row, figures)):
                lines.add_row("  witness", escape(f"seed {seen.seed}: {seen.witness}"))
        if found := find_unfair_pairs(row, figures):
            lines.add_row("  not fair", f"{'; '.join(found)} (again: --pattern '{row.pattern}' --first-seed SEED --seeds 1 --again)")
        console.print(lines, highlight=False)
    console.print(f"\n{format_matrix_conditions(figures)}", highlight=False)
