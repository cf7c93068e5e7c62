"""`splitbrain matrix TARGET`: runs a target without and with each pattern under the same schedule, and prints a table.

The table shows the anomaly that each pattern prevents and what the pattern costs. Each result is stored as soon as its run ends, so an
interrupted matrix can be resumed and `--seeds` adds to earlier results.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.cli.commands.resumable import Series, print_cells
from splitbrain.harness.cli.options import check_seed
from splitbrain.harness.compiled.parallel import count_cores
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import EXIT_UNKNOWN, UsageError
from splitbrain.harness.core.protocols.private_targets import TeachingStore
from splitbrain.harness.experiments.batch import count_parallel_runs
from splitbrain.harness.experiments.matrix import SIDES, SINGLE_RUN_SIDES, Row, read_matrix_rows
from splitbrain.harness.experiments.matrix_results import Measurement, measure_side, read_measurements, replace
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
    target_class = load_target_class(target)
    if not issubclass(target_class, TeachingStore):
        raise UsageError(f"target {target} has no patterns to switch", way_out="splitbrain matrix quorum_store")
    folder = target_class.matrix
    requested_sides = [side.strip() for side in sides.split(",")]
    if unknown := sorted(set(requested_sides) - set(SIDES)):
        raise UsageError(f"unknown side {unknown[0]!r}", way_out=f"--sides {','.join(SIDES)}")
    check_seed(first_seed, "--first-seed")
    if seeds < 0:
        raise UsageError(f"--seeds {seeds} is not a number of runs", way_out="use --seeds 1 or more; 0 shows the stored results")
    if jobs < 0:
        raise UsageError(f"--jobs {jobs} is not a number of runs", way_out="use --jobs 1 or more; 0 means one per core")
    load_cluster_class(cluster)
    rows, all_rows, path = (
        read_matrix_rows(Path(folder), pattern),
        read_matrix_rows(Path(folder)),
        Path(store) / f"matrix-{target_class.name}.jsonl",
    )
    if not any(side in requested_sides for row in rows for side in row.sides):
        raise UsageError(f"{pattern or target} has no side {' or '.join(requested_sides)}", way_out=f"--sides {','.join(rows[0].sides)}")
    measurements = read_measurements(path, all_rows)
    options = MatrixOptions(range(first_seed, first_seed + seeds), requested_sides, cluster, store, jobs or count_cores())
    patterns = {row.pattern for row in rows}
    if again:
        measurements = [
            f
            for f in measurements
            if not (f.pattern in patterns and f.side in requested_sides and f.seed in options.seeds and f.cluster == cluster)
        ]
        replace(path, measurements)
    series = Series(path, measurements, lambda: format_matrix_page(target_class.name, all_rows, measurements))
    if not _run_missing(rows, series, options):
        return series.report_interruption("the same command without --again" if again else "the same command")
    on_cluster = [measurement for measurement in measurements if measurement.cluster == cluster]
    _print_table(rows, on_cluster)
    series.print_undecided(lambda each: each.cluster == cluster and each.pattern in patterns, store)
    return {True: EXIT_UNKNOWN if series.failed else 0, False: 1, None: EXIT_UNKNOWN}[is_as_expected(rows, on_cluster, requested_sides)]


def _run_missing(rows: Sequence[Row], series: Series[Measurement], options: MatrixOptions) -> bool:
    """Execute the missing runs, and show their progress. Return False if interrupted."""

    def is_missing(row: Row, side: str, seed: int) -> bool:
        matching = [f for f in series.stored if (f.pattern, f.side, f.cluster) == (row.pattern, side, options.cluster)]
        return not any(f.seed == seed or (side in SINGLE_RUN_SIDES and f.promised) for f in matching)

    def run_one(row: Row, side: str, seed: int) -> None:
        measurement = None
        if is_missing(row, side, seed):  # an earlier seed may have completed a side that needs one run
            view.on_start(row, side)
            measurement = measure_side(row, side, seed, options.store, options.cluster, count_parallel_runs(options.jobs))
            series.add(measurement, f"{row.pattern}, {side}")
        view.on_end(row, side, measurement)

    todo = [(row, side, seed) for seed in options.seeds for row in rows for side in row.sides if side in options.sides]
    todo = [job for job in todo if is_missing(*job)]
    for job in todo:  # report a mistake in any row before the first run
        make_target(job[0].build_plan(job[1], job[2], options.store, options.cluster))
    view = MatrixView(rows, series.stored, len(todo), options.jobs)
    with view.display():
        return series.run([partial(run_one, *job) for job in todo], options.jobs)


def _print_table(rows: Sequence[Row], measurements: Sequence[Measurement]) -> None:
    from rich.console import Console
    from rich.markup import escape

    for row in rows:
        text, cells = format_matrix_row(row, measurements), []
        heading = f"[bold]{text.pop('pattern')}[/]"
        for name, cell in text.items():
            cells.append((COLUMNS[name], cell))
            if name == "off" and (witness_run := find_witness_run(row, measurements)):
                cells.append(("witness", escape(f"seed {witness_run.seed}: {witness_run.witness}")))
        if differences := find_unfair_pairs(row, measurements):
            rerun = f"--pattern '{row.pattern}' --first-seed SEED --seeds 1 --again"
            cells.append(("faults differ", f"{'; '.join(differences)} (rerun with {rerun})"))
        print_cells(heading, cells)
    Console().print(f"\n{format_matrix_conditions(measurements)}", highlight=False)
