"""The loop and the output that `matrix` and `track` share.

Each result is stored as soon as its run ends, so the same command resumes an interrupted series.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Generic, TypeVar

from splitbrain.harness.core.errors import EXIT_INTERRUPTED
from splitbrain.harness.core.util.private_folders import create_private_folder
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.experiments.batch import forward_signals, raise_if_refused, run_in_parallel
from splitbrain.harness.experiments.matrix_results import Measurement
from splitbrain.harness.experiments.result_rows import add_row, find_stored_folder
from splitbrain.harness.experiments.track import TrackResult
from splitbrain.harness.store.runs import report_write_errors

Result = TypeVar("Result", Measurement, TrackResult)


class Series(Generic[Result]):
    """The results in the file `path`, and the page beside it, whose text `format_page` returns.

    `failed` holds the runs that ended without results; they are not stored, so they are tried again. Until `has_worked` is true, a run
    that cannot be set up ends the series, since the others would fail too.
    """

    def __init__(self, path: Path, stored: list[Result], format_page: Callable[[], str], has_worked: bool = False) -> None:
        self.path, self.format_page, self.has_worked = path, format_page, has_worked
        self.stored: list[Result] = stored
        self.failed: list[Result] = []
        self._write_page()  # before any run, to detect an unwritable folder early

    def run(self, tasks: Iterable[Callable[[], None]], jobs: int) -> bool:
        """Execute the tasks, each of which calls `add`. Return False if interrupted; the runs have then healed."""
        finished = False
        with suppress(KeyboardInterrupt), forward_signals():
            run_in_parallel(tasks, jobs)
            finished = True
        self._write_page()
        return finished

    def add(self, result: Result, name: str) -> None:
        """Store the result of the run that is called `name` in messages."""
        if result.exit_code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        if result.valid is not None:
            add_row(self.path, result)
            self.stored.append(result)
            self.has_worked = True
            return
        if not self.has_worked:
            raise_if_refused(result.exit_code, result.says, name)
        self.failed.append(result)

    def print_undecided(self, is_shown: Callable[[Result], bool], store: str) -> None:
        """Say why some of the shown runs are neither valid nor invalid."""
        shown = [each for each in self.stored + self.failed if is_shown(each)]
        if undecided := [Undecided(each.says, find_stored_folder(store, each.run)) for each in shown if each.valid not in (True, False)]:
            print(describe_undecided(undecided, len(shown)))

    def report_interruption(self, next_command: str = "the same command") -> int:
        """Say how to resume, and return the exit code."""
        print(f"interrupted; the results so far are in {self.path}, and {next_command} resumes from there", file=sys.stderr)
        return EXIT_INTERRUPTED

    def _write_page(self) -> None:
        with report_write_errors(self.path.parent, "the results of finished runs are kept"):
            create_private_folder(self.path.parent)
            self.path.with_suffix(".md").write_text(self.format_page())


def print_cells(heading: str, cells: Iterable[tuple[str, str]]) -> None:
    """Print one row of a table that is too wide for a terminal, with a line for each (column, cell). The texts are Rich markup."""
    from rich.console import Console
    from rich.table import Table

    table = Table(box=None, pad_edge=False, show_header=False)
    table.add_column(style="dim", no_wrap=True)
    table.add_column()
    for column, cell in cells:
        table.add_row(f"  {column}", cell)
    Console().print(f"\n{heading}", table, highlight=False)
