"""Lays out an assessment for the terminal, report.md and CI. The whole summary begins with the table."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.check.assessment import FIRST_TRY
from splitbrain.harness.check.assessment_rules import lacks_only_time
from splitbrain.harness.core.protocols.chores import CHORE_FAILED
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report import brief, summary
from splitbrain.harness.report.assessment import remarks
from splitbrain.harness.report.assessment.chores import list_failing_chores
from splitbrain.harness.report.assessment.findings import COST_LABEL, FIX_LABELS, tell_findings
from splitbrain.harness.report.assessment.headline import write_headline
from splitbrain.harness.report.assessment.rehearsal import describe_rehearsal, list_withdrawn, mark_withdrawn
from splitbrain.harness.report.assessment.rows import describe_absence, describe_figures, get_assessed, list_played, name_row
from splitbrain.harness.report.assessment.screen import build_screen
from splitbrain.harness.report.assessment.table import format_table
from splitbrain.harness.report.failures import isolate_failure, write_files
from splitbrain.harness.report.markdown import format_markdown_page
from splitbrain.harness.report.outline import NUMBERED_LABELS, Part, ReportedCase, escape_parts
from splitbrain.harness.report.rulings import format_rulings
from splitbrain.harness.report.run_report import HistoryReport, RunReport
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import EPISODES, PARTS_FOLDER, link_part_files, locate_part
from splitbrain.harness.store.results import Results

CALLERS_LINES = 4  # `check` adds the path and a hint, which may wrap


class AssessmentReport(RunReport):
    """The report of an assessment. It needs only results.json, which has the results of the parts too."""

    explained = "the anomalies of each row"

    def __init__(self, results: Results) -> None:
        self._folder = Path(results.path)
        # A stored path may be outdated, or lead anywhere.
        parts = {name: replace(own, path=str(self._locate(name))) for name, own in results.parts.items()}
        self.results = replace(results, parts=parts)

    def _locate(self, part: str) -> Path:
        return locate_part(self._folder, part) or self._folder / PARTS_FOLDER / "missing"

    def describe_headline(self) -> str:
        return write_headline(self.results)

    def list_parts(self, width: int = summary.WIDTH) -> list[tuple[str, str]]:
        def describe_table(results: Results) -> Iterator[Part]:
            yield summary.TABLE_LABEL, format_table(results, width - len(summary.TABLE_INDENT))

        def describe_findings(results: Results) -> Iterator[Part]:
            for finding in tell_findings(results):
                yield finding.label, [finding.title]
                yield from finding.parts

        writers = (describe_table, remarks.describe_method, remarks.describe_figures, remarks.describe_undecided, describe_findings)
        parts: list[Part] = [(self.results.label, [self.describe_headline()])]
        for describe in (*writers, remarks.describe_scope, remarks.describe_alerts, remarks.describe_advice):
            with isolate_failure("a line of the summary", self.results.path) as failed:
                parts.extend(describe(self.results))
            parts.append(("warning", failed))
        return escape_parts(parts)

    def list_brief_parts(self) -> list[tuple[str, str]]:
        return build_screen(self.results).list_parts()

    def format_summary(self, width: int = summary.WIDTH) -> list[str]:
        lines: list[str] = []
        previous = ""
        for label, text in self.list_parts(width):
            has_left_finding = previous == COST_LABEL and label not in FIX_LABELS
            if label.startswith(NUMBERED_LABELS) or has_left_finding:
                lines.append("")
            lines += summary.wrap_paragraph(label, text, width)
            previous = label
        return lines

    def format(self, in_full: bool = False) -> str:
        if in_full:
            return "\n".join([*self.format_summary(summary.get_output_width()), *self.format_details()])
        return "\n".join(build_screen(self.results, reserved=CALLERS_LINES).format())

    def get_part(self, row: AssessedRow) -> Results:
        """Return the results of a row's run, for display."""
        return mark_withdrawn(self.results.parts[row.part], get_assessed(self.results).override)

    def format_details(self, most: int | None = None) -> list[str]:
        lines = []
        for row in list_played(self.results):
            lines += ["", self.format_title(row), ""]
            with isolate_failure(f"the details of {row.failure}", self.results.path) as failed:
                own = self.get_part(row)
                warnings = [warning for warning in own.warnings if warning not in self.results.warnings]
                report = HistoryReport(
                    replace(own, notes=[], rulings=[], warnings=warnings), None
                )  # the others are shown once for all parts
                lines += [*report.format_summary(), *report.format_details()]
                lines.append(summary.format_labelled("run again", escape_line(shlex.join(["splitbrain", "run", own.path]))))
            lines += failed
        for label, text in escape_parts([("notes", self.results.notes)]):
            lines += ["", *summary.wrap_paragraph(label, text, summary.WIDTH)]
        return [*lines, *format_rulings(self.results.rulings, self._name_parts())]

    def _name_parts(self) -> dict[str, str]:
        """Return what the list of rulings calls each part. A first try that has nothing to show keeps its folder."""
        assessed = get_assessed(self.results)
        names = {row.part: f"{row.failure} in {row.service}" for row in list_played(self.results)}
        names |= {part.folder: f"{part.failure} in {part.service}" for part in assessed.not_played if part.folder}
        return names | {row.part: f"first try of {names[row.part]}" for row in assessed.first_tries}

    def format_title(self, row: AssessedRow) -> str:
        """Return the rule above a part's own verdict."""
        excuse = ", whose findings fail nothing" if row.findings and row.valid is not False else ""
        return escape_line(f"── {name_row(self.results, row)} ({row.failure}){excuse} ").ljust(summary.WIDTH, "─")

    def format_run(self, in_full: bool = False) -> str:
        if in_full:
            return f"{self.format(in_full)}\n{summary.format_labelled('path', escape_line(self.results.path))}"
        return "\n".join(build_screen(self.results, [brief.point_to_details(self.results.path)]).format())

    def format_rehearsal(self) -> str:
        """Return what follows a verdict that was printed before the rehearsal. A withdrawal outdates its advice on the override."""
        override = get_assessed(self.results).override
        parts = list(describe_rehearsal(self.results))
        if override is not None and list_withdrawn(override):
            parts += remarks.describe_usage(override)
        width = summary.get_output_width()
        return "\n".join(["", *(line for label, text in escape_parts(parts) for line in summary.wrap_paragraph(label, text, width))])

    def write(self) -> None:
        def format_markdown() -> str:
            return format_markdown_page(self.results.path, self.format_summary(), self.format_details()[1:], {})

        write_files(self._folder, {"results.json": self.results.to_json, "report.md": format_markdown})

    def render_page(self, check_options: Sequence[str] = ()) -> str:
        from splitbrain.harness.report.page.assessment import render_assessment
        from splitbrain.harness.report.page.write import render_or_fall_back

        return render_or_fall_back(self.results.path, lambda: render_assessment(self.results, check_options), lambda: self.format(True))

    def write_log(self) -> None:
        leading = get_assessed(self.results).leading
        if (part := locate_part(self._folder, leading)) is None:
            return
        with isolate_failure("writing the merged log", self.results.path):
            HistoryReport(self.results.parts[leading], None).write_log()
            link_part_files(self._folder, part, ["merged.log"])

    def list_cases(self) -> Sequence[ReportedCase]:
        cases = [self._describe_case(row) for row in list_played(self.results)]
        for part in get_assessed(self.results).not_played:
            if part.is_missing or part.failure != EPISODES:
                why = escape_line(describe_absence(part))
                cases.append(
                    ReportedCase(f"{part.service}: {part.failure}", "error" if part.is_missing else "skipped", why, why, "unknown")
                )
        for chore in list_failing_chores(self.results):
            message = escape_line(f"{chore.service} cannot {chore.work}")
            cases.append(ReportedCase(chore.name, "failure", "\n".join(self.format_summary()), message, CHORE_FAILED))
        # An interruption may leave only good rows, and CI must not show that as a pass.
        if self.results.valid == "unknown" and not any(case.outcome == "error" for case in cases):
            cases.append(ReportedCase("assessment", "error", "\n".join(self.format_summary()), self.describe_headline(), "unknown"))
        return cases

    def _describe_case(self, row: AssessedRow) -> ReportedCase:
        own = self.results.parts[row.part]
        name = f"{row.service}: {row.failure}"
        if row in get_assessed(self.results).first_tries:
            name += f" {FIRST_TRY}"
        figures = escape_line(f"{name_row(self.results, row)}: {describe_figures(self.results, row)}")
        advised = {fix.action for fix in (*own.fixes, *row.risks, *row.cures)}
        extra = [
            ("accepted", [finding.accepted for finding in row.findings]),
            ("not accepted", [finding.exceeds for finding in row.findings]),
            ("known risk", [risk.describe() for risk in row.risks]),
            ("cure", [cure.describe() for cure in row.cures]),
            ("withdrawn", [action for action in list_withdrawn(get_assessed(self.results).override) if action in advised]),
            (remarks.ACCEPT_LABEL, list(remarks.list_accept_lines(self.results, [row]))),
            ("path", [own.path]),
        ]
        lines = [line for label, text in escape_parts(extra) for line in summary.wrap_paragraph(label, text, summary.WIDTH)]
        text = "\n".join([figures, *summary.format_summary(self.get_part(row)), *lines])
        if row.valid is True:
            return ReportedCase(name, "system-out", text)
        if row.valid is False:
            types = ", ".join(dict.fromkeys(finding.type for finding in row.findings if finding.fails))
            return ReportedCase(name, "failure", text, figures, types or "invalid")
        message = escape_line("; ".join(reason.headline for reason in row.reasons))
        return ReportedCase(name, "skipped" if lacks_only_time(row) else "error", text, message, "unknown")
