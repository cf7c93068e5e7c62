"""Chooses the report of any kind of run. Commands, JUnit, GitHub, the pages and the pytest plug-in use only this.

The modules of the details and the pages are imported on use: they take longer to import than a small history takes to check.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Iterable, Sequence
from pathlib import Path

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report import brief, outline, summary
from splitbrain.harness.report.failures import isolate_failure, write_files
from splitbrain.harness.report.markdown import format_markdown_page
from splitbrain.harness.report.run_report import HistoryReport as HistoryReport
from splitbrain.harness.report.run_report import RunReport as RunReport
from splitbrain.harness.store.kinds import FEATURE_KINDS
from splitbrain.harness.store.results import Results


def make_report(results: Results, case: Case | None = None) -> RunReport:
    """Return the report of any results. `case` is their history, if it has been read already."""
    if results.assessed is not None:
        from splitbrain.harness.report.assessment.report import AssessmentReport

        return AssessmentReport(results)
    checkers = list(results.checkers)  # a user's checker may have one of these names, but it is never the only one
    kind = next((kind for kind in FEATURE_KINDS if checkers == [kind.checker]), None)
    if kind is None:
        return HistoryReport(results, case)
    build = pkgutil.resolve_name(kind.outline)
    with isolate_failure("the summary", results.path) as failed:
        return OutlineReport(results, build(results))
    return OutlineReport(results, outline.Outline(summary.describe_briefly(results), alerts=[("warning", failed)]))


class OutlineReport(RunReport):
    """The report of a scenario run or a crash sweep."""

    def __init__(self, results: Results, content: outline.Outline) -> None:
        self.results = results
        self._outline = content
        self.explained = content.explained
        self._headline, self._rest = outline.choose_headline(content)

    def list_parts(self) -> list[tuple[str, str]]:
        return self._put_verdict_before(outline.iter_parts(self._outline))

    def list_brief_parts(self) -> list[tuple[str, str]]:
        return self._put_verdict_before(outline.iter_brief_parts(self._outline))

    def _put_verdict_before(self, parts: Iterable[outline.Part]) -> list[tuple[str, str]]:
        return outline.escape_parts([(self.results.label, [self._headline]), *self._rest, *parts])

    def format_summary(self, width: int = summary.WIDTH) -> list[str]:
        return outline.format_parts(self.list_parts(), width)

    def format_details(self, most: int | None = None) -> list[str]:
        from splitbrain.harness.report.rulings import format_rulings

        with isolate_failure("the list of findings", self.results.path) as failed:
            return [*outline.format_entries(self._outline, most), *format_rulings(self.results.rulings)]
        return [f"  {line}" for line in failed]

    def format_run(self, in_full: bool = False) -> str:
        if in_full:
            folder = summary.format_labelled("path", escape_line(self.results.path))
            return f"{self.format(in_full)}\n{folder}"  # each finding has its own commands
        parts = [*self.list_brief_parts(), brief.point_to_details(self.results.path)]
        return "\n".join(brief.format_brief(parts, summary.get_output_width()))

    def write(self) -> None:
        def format_markdown() -> str:
            sections = {"points": lambda: outline.format_tables(self._outline)}
            return format_markdown_page(self.results.path, self.format_summary(), self.format_details()[1:], sections)

        write_files(Path(self.results.path), {"results.json": self.results.to_json, "report.md": format_markdown})

    def render_page(self, check_options: Sequence[str] = ()) -> str:
        from splitbrain.harness.report.page.outline import render_outline
        from splitbrain.harness.report.page.write import render_or_fall_back

        place = "coverage" if self.results.valid in (True, False) else "alerts"
        content = self._outline._replace(headline=self._headline, **{place: [*self._rest, *getattr(self._outline, place)]})  # type: ignore[arg-type]
        return render_or_fall_back(self.results.path, lambda: render_outline(content, self.results), lambda: self.format(True))

    def list_finding_runs(self) -> list[Path]:
        return [finding.run for finding in self._outline.findings if finding.run is not None]

    def list_cases(self) -> Sequence[outline.ReportedCase]:
        return self._outline.cases
