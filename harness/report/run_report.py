"""The interface for showing the verdict of any kind of run, and its implementation for a history. `kinds.py` chooses one.

The modules of the details and the pages are imported on use: they take longer to import than a small history takes to check.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.check.jobs.case import Case, read_recorded_case
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.report import brief, outline, summary
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.store.results import Results


class RunReport(ABC):
    """A verdict in all its forms. Every text is escaped. `explained` says what `splitbrain explain` shows of it."""

    results: Results
    explained: str

    @abstractmethod
    def list_parts(self) -> list[tuple[str, str]]:
        """Return the summary as (label, text) pairs. The first is the verdict, with the headline."""

    @abstractmethod
    def format_summary(self, width: int = summary.WIDTH) -> list[str]:
        """Return the lines of the whole summary."""

    @abstractmethod
    def format_details(self, most: int | None = None) -> list[str]:
        """Return the lines that `--details` adds. `most` limits how many findings are drawn."""

    @abstractmethod
    def format_run(self, in_full: bool = False) -> str:
        """Return the verdict of a stored run, followed by the commands that lead on."""

    @abstractmethod
    def write(self) -> None:
        """Write results.json and report.md into the run's folder. If one fails, warn and still write the others."""

    @abstractmethod
    def render_page(self, check_options: Sequence[str] = ()) -> str:
        """Return report.html. `check_options` are the command line options that the verdict depends on."""

    def write_log(self) -> None:
        """Write merged.log into the run's folder, if this kind of run has one. If that fails, warn."""
        return

    def describe_headline(self) -> str:
        """Return the headline."""
        return self.list_parts()[0][1]

    def describe_in_a_line(self) -> str:
        """Return the headline and the longest outage, if there is one to state."""
        return self.describe_headline()

    @abstractmethod
    def list_brief_parts(self) -> list[tuple[str, str]]:
        """Return the parts of the brief verdict."""

    def format(self, in_full: bool = False) -> str:
        """Return the brief verdict for the terminal, less two lines for the caller, or with `in_full` the summary and the details."""
        width = summary.get_output_width()
        if in_full:
            return "\n".join([*self.format_summary(width), *self.format_details()])
        return "\n".join(brief.format_brief(self.list_brief_parts(), width, reserved=2))

    def list_finding_runs(self) -> list[Path]:
        """Return the other runs that show its findings, one each."""
        return []

    def list_cases(self) -> Sequence[outline.ReportedCase]:
        """Return its test cases for CI, or none if the whole run is one."""
        return ()


class HistoryReport(RunReport):
    """The report of a run with a history, or of a history file."""

    explained = "each anomaly in full"

    def __init__(self, results: Results, case: Case | None) -> None:
        self.results = results
        self._case = case

    def list_parts(self) -> list[tuple[str, str]]:
        return summary.build_summary_parts(self.results)

    def describe_headline(self) -> str:
        return summary.describe_headline(self.results)[1]  # without reading the run's operations

    def describe_in_a_line(self) -> str:
        return summary.describe_in_a_line(self.results)

    def list_brief_parts(self) -> list[tuple[str, str]]:
        return build_brief_parts(self.results)

    def format_summary(self, width: int = summary.WIDTH) -> list[str]:
        return summary.format_summary(self.results, width)

    def format_details(self, most: int | None = None) -> list[str]:
        from splitbrain.harness.report.panel import RunData
        from splitbrain.harness.report.text import format_details

        return format_details(RunData(self.results))

    def format_run(self, in_full: bool = False) -> str:
        from splitbrain.harness.report.text import format_run_verdict

        return format_run_verdict(Path(self.results.path), self.results, in_full)

    def write(self) -> None:
        from splitbrain.harness.report.text import write_report

        write_report(self._read_case(), self.results)

    def render_page(self, check_options: Sequence[str] = ()) -> str:
        from splitbrain.harness.report.page.write import render_page_or_verdict

        return render_page_or_verdict(self._read_case(), self.results, check_options)

    def write_log(self) -> None:
        from splitbrain.harness.report.text import upgrade_results, write_merged_log

        case = self._read_case()
        write_merged_log(case, upgrade_results(self.results, case.context.log, Path(case.path)))

    def _read_case(self) -> Case:
        try:
            self._case = self._case or read_recorded_case(Path(self.results.path))
        except OSError as error:
            hint = "`splitbrain show` prints the verdict, and needs only results.json"
            raise UsageError(f"{self.results.path} cannot be read: {error.strerror}", way_out=hint) from error
        return self._case
