"""Chooses what an assessment's verdict shows in the terminal, which is one screen. `--details` and the page have everything.

It begins with the headline, the worst flaw and the next step. The table follows, then the other findings and warnings, and the remarks.
`_Verdict.fill` has the order of importance, and `fitting.py` keeps the bound.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.verdicts.fix_steps import STEPS_LABEL
from splitbrain.harness.report import summary
from splitbrain.harness.report.assessment import remarks
from splitbrain.harness.report.assessment.brief_findings import Depth, tell_briefly
from splitbrain.harness.report.assessment.findings import COST_LABEL, ToldFinding, tell_findings
from splitbrain.harness.report.assessment.fitting import WARNING_LABEL, Screen, Slot, Text
from splitbrain.harness.report.assessment.headline import write_headline
from splitbrain.harness.report.assessment.rehearsal import list_withdrawn
from splitbrain.harness.report.assessment.rows import NOT_TESTED, get_assessed
from splitbrain.harness.report.assessment.table import format_rows, list_tables
from splitbrain.harness.report.brief import SCREEN_COLUMNS, SCREEN_LINES
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.headline import REST_LABEL
from splitbrain.harness.report.outline import Part
from splitbrain.harness.store.results import Results

TOP, TABLE, FINDINGS, REMARKS = range(4)  # the sections
MIN_ROWS = 4  # of the table
MAX_HEADLINE_LINES, MAX_REMARK_LINES, MAX_GAP_LINES = 4, 4, 8
LEGEND = "outage: how long no write succeeded; recovered: the time from the failure's end"
# The labels of remarks, by importance.
URGENT = ("left broken", "your data", "left behind", "cut short")
FOR_FIXES = (remarks.TRY_LABEL, "caution", STEPS_LABEL, "its options")
QUALIFIERS = ("accepted", "cache", "change", "hosts", "failover", remarks.DOUBT_LABEL, "scope", summary.COPY_LABEL)
OPTIONAL = (REST_LABEL, "further fix", "rehearsal", "shutdown", "combinations", "note", remarks.ACCEPT_LABEL)
# A part of one of these could mislead.
UNBROKEN = (*URGENT, *summary.COMMAND_LABELS, summary.NEXT_STEP_LABEL, "caution", "further fix", remarks.ACCEPT_LABEL)
Item = TypeVar("Item")


def build_screen(results: Results, footer: Text = (), reserved: int = 0) -> Screen:
    """Return the filled screen. `reserved` lines are left for the caller."""
    screen = Screen(min(SCREEN_COLUMNS, summary.get_output_width()), SCREEN_LINES - reserved, footer)
    _Verdict(results, screen).fill()
    return screen


class _Verdict:
    """The slots of one verdict."""

    def __init__(self, results: Results, screen: Screen) -> None:
        self._results = results
        self._screen = screen
        self._override = get_assessed(results).override
        self._failures: list[str] = []
        findings = self._gather(tell_findings)
        self._headline = screen.add_slot(TOP)
        self._doubts = self._add_remarks(TOP, self._gather(_explain_unknown))
        self._lead = findings[0] if findings and results.valid != "unknown" else None
        self._findings = [(each, self._add_finding(each)) for each in findings]
        self._next_steps = self._add_remarks(TOP, [(summary.NEXT_STEP_LABEL, self._gather(self._advise))])
        self._table, self._legend = screen.add_slot(TABLE), screen.add_slot(TABLE)
        self._tables = self._gather(list_tables)
        self._remarks = self._add_remarks(REMARKS, [*self._gather(_list_remarks), (WARNING_LABEL, self._failures)])

    def fill(self) -> None:
        """Make all offers, the most important first."""
        screen = self._screen
        screen.offer(self._headline, [(self._results.label, screen.shorten(write_headline(self._results), MAX_HEADLINE_LINES))])
        self._offer_findings(Depth.CAUSE, lambda each: each is self._lead)
        self._offer_findings(Depth.FIX, lambda each: each is self._lead)
        self._offer_remarks([*self._doubts[:1], *self._next_steps[:1]])
        self._offer_table(MIN_ROWS)
        self._offer_remarks(self._select(URGENT))
        self._offer_remarks(self._doubts[1:], lines=2)
        self._offer_remarks(self._select(["hosts"]), lines=2)
        self._offer_findings(Depth.CAUSE)
        self._offer_remarks(self._select([WARNING_LABEL, NOT_TESTED]), lines=1)
        self._offer_table(sum(row.style != "valid" for _, rows in self._tables for row in rows))
        self._offer_table(None)

        self._offer_findings(Depth.COST, lambda each: each is self._lead)
        self._offer_findings(Depth.EVIDENCE, lambda each: each is self._lead)
        self._offer_findings(Depth.FIX, lambda each: each.fails)
        self._offer_remarks([*self._doubts, *self._next_steps])
        self._offer_remarks(self._select(FOR_FIXES))
        self._offer_remarks(self._select(QUALIFIERS), lines=2)
        if self._results.assessment:
            screen.offer(self._legend, [(summary.TABLE_LABEL, LEGEND)])
        self._offer_findings(Depth.FIX)
        self._offer_remarks(self._select([WARNING_LABEL, *QUALIFIERS]))
        self._offer_remarks(self._select([NOT_TESTED]), lines=2)
        self._offer_findings(Depth.COST)
        self._offer_findings(Depth.EVIDENCE, lambda each: each.fails)
        self._offer_remarks(self._select(OPTIONAL))
        for slot in self._select(["further fix"]):
            screen.offer(slot, slot.whole)
        self._offer_findings(Depth.EVIDENCE)
        self._offer_remarks(self._select([NOT_TESTED]), lines=MAX_GAP_LINES)

    def _gather(self, describe: Callable[[Results], Iterable[Item]]) -> list[Item]:
        """Return what a writer yields. If it fails, that becomes a warning."""
        items: list[Item] = []
        with isolate_failure("a line of the summary", self._results.path) as failed:
            items.extend(describe(self._results))
        self._failures += failed
        return items

    def _add_finding(self, finding: ToldFinding) -> Slot:
        section = TOP if finding is self._lead else FINDINGS
        return self._screen.add_slot(section, "finding" if finding.fails else "warning", self._tell(finding, Depth.EVIDENCE))

    def _tell(self, finding: ToldFinding, depth: Depth) -> Text:
        return tell_briefly(finding, depth, self._override, self._screen)

    def _offer_findings(self, depth: Depth, is_wanted: Callable[[ToldFinding], bool] = lambda _: True) -> None:
        for finding, slot in self._findings:
            # A finding gets no shorter, and takes each depth in turn.
            if is_wanted(finding) and slot.text == (self._tell(finding, Depth(depth - 1)) if depth else ()):
                self._screen.offer(slot, self._tell(finding, depth))

    def _offer_table(self, most: int | None) -> None:
        rows = None if most is None else max(most, MIN_ROWS)
        if lines := format_rows(self._tables, self._screen.width - len(summary.TABLE_INDENT), rows):
            self._screen.offer(self._table, [(summary.TABLE_LABEL, "\n".join(lines))])

    def _add_remarks(self, section: int, parts: Iterable[Part]) -> list[Slot]:
        """Return a slot for each sentence. The lines of one command, or of the file for --accept, share one. So do a fix and its cost."""
        slots: list[Slot] = []
        for label, sentences in parts:
            lines = [escape_line(sentence) for sentence in sentences if sentence]
            if label == COST_LABEL:
                slots[-1].whole = [*slots[-1].whole, *((label, line) for line in lines)]
                continue
            texts = ["\n".join(lines)] if lines and label in (STEPS_LABEL, remarks.ACCEPT_LABEL) else lines
            slots += [self._screen.add_slot(section, _name_remark(label), [(label, text)]) for text in texts]
        return slots

    def _select(self, labels: Sequence[str]) -> list[Slot]:
        return [slot for label in labels for slot in self._remarks if slot.whole[0][0] == label]

    def _offer_remarks(self, slots: Iterable[Slot], lines: int = MAX_REMARK_LINES) -> None:
        for slot in slots:
            label, text = slot.whole[0]
            self._screen.offer(slot, [(label, text if label in UNBROKEN else self._screen.shorten(text, lines))])

    def _advise(self, results: Results) -> Iterator[str]:
        """Yield the next steps, the most important first."""
        if self._lead is not None:
            yield _advise_on_finding(self._lead, results)
        yield from (hints := remarks.list_hints(results))
        if results.valid == "unknown" and not hints:
            yield "remove what kept those failures from a verdict, and run it again; --details has the evidence"
        if results.valid is True and self._lead is None:
            yield "run this again whenever the project changes, as in CI"


def _name_remark(label: str) -> str:
    return {WARNING_LABEL: "warning", NOT_TESTED: "gap", "caution": "caution", **dict.fromkeys(URGENT, "alert")}.get(label, "remark")


def _explain_unknown(results: Results) -> Iterator[Part]:
    if results.valid == "unknown":
        yield remarks.DOUBT_LABEL, remarks.list_main_doubts(results)


def _list_remarks(results: Results) -> Iterator[Part]:
    """Yield the remarks in the order of the summary, without what the top of the screen or a finding says."""
    if results.valid != "unknown":
        yield remarks.DOUBT_LABEL, remarks.list_main_doubts(results)
    yield from remarks.describe_scope(results, is_brief=True)
    yield from remarks.describe_alerts(results)
    yield from (part for part in remarks.describe_advice(results) if part[0] in (*FOR_FIXES, *QUALIFIERS, *OPTIONAL, COST_LABEL))


def _advise_on_finding(finding: ToldFinding, results: Results) -> str:
    override = get_assessed(results).override
    fixes = [fix for fix in finding.fixes if fix.action not in list_withdrawn(override)]
    if not fixes:
        command = shlex.join(["splitbrain", "explain", results.path] if finding.fails else ["splitbrain", "open", results.path])
        return f"look for {'another fix' if finding.fixes else 'the cause'} in the evidence: `{command}`"
    if override is None or not override.file or not any(fix.action in override.applied for fix in fixes):
        where = "your clients" if all(fix.client for fix in fixes) else "your project"
        return f"make {'this fix' if len(fixes) == 1 else 'these fixes'} in {where}, and run the test again"
    advice = f"try {results.path}/{override.file} on a copy, and then apply it"
    if override.list_step_lines():
        advice += " by the steps in its comments"
    if override.cautions:
        advice += f"; first read the {'caution' if len(override.cautions) == 1 else 'cautions'} at its top"
    return advice if all(fix.action in override.applied for fix in fixes) else f"{advice}; what it lacks is left to you"
