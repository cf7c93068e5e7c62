"""The outline of a run of scenarios: each finding with its sequence diagram, what was tried, and the table of points."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from splitbrain.harness.apps.report import recorded, summary
from splitbrain.harness.apps.report.details import describe_trial, draw_text_diagram
from splitbrain.harness.apps.report.facts import Finding, read_facts, read_finding
from splitbrain.harness.apps.report.picture import draw_sequence
from splitbrain.harness.apps.report.points import FAULTS, LEGEND, build_point_tables
from splitbrain.harness.apps.verdict.verdict import describe_injection
from splitbrain.harness.report.headline import MAX_HEADLINE_CHARS
from splitbrain.harness.report.outline import Entry, Outline
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import TrialRecord, read_trials


def outline_scenario_run(results: Results) -> Outline:
    """Return what the report says. What a built-in check found is a warning."""
    findings = [read_finding(each) for each in results.anomalies]
    facts = read_facts(results)
    warnings = [read_finding(each) for each in (facts.warnings if facts else [])]
    is_replay = bool(facts and "." in facts.only)
    outline = Outline(
        summary.describe_outcome(results, findings, facts),
        [_make_entry(summary.name_finding(each), each, is_replay, findings[:position]) for position, each in enumerate(findings)],
        [_make_entry(summary.name_warning(each), each, is_replay, is_warning=True) for each in warnings],
        summary.advise_on_warnings(warnings),
        list(summary.describe_coverage(results, facts)),
        list(summary.describe_alerts(results, facts)),
        list(summary.describe_next_steps(results, facts)),
        missed=[*facts.coverage.not_reached, *facts.coverage.not_tried] if facts else [],
        explained="each finding as a sequence diagram",
        build_tables=lambda: build_point_tables(read_trials(Path(results.path)), results),
        faults=FAULTS,
        legend=LEGEND,
        rest=summary.qualify_outcome(results, facts),
    )
    return recorded.adapt_outline(outline, results, facts, facts.recorded) if facts and facts.recorded else outline


def _add_faults(what: str, trial: TrialRecord) -> str:
    """Complete a sentence about what went wrong with the faults that the trial injected."""
    faults = ", and then ".join(describe_injection(each) for each in trial.injections if each.at_s is not None)
    return f"{what} when {faults}" if faults else f"{what} without any fault"


def _make_entry(title: str, finding: Finding, is_replay: bool, earlier: Sequence[Finding] = (), is_warning: bool = False) -> Entry:
    parts = list(summary.describe_finding(finding, is_replay, earlier))
    details = list(describe_trial(finding))
    if is_warning:  # the summary says less about it
        details[:0] = [part for part in parts if part[0] not in dict(summary.describe_warning(finding))]
        parts = summary.describe_warning(finding)
    if (trial := finding.trial) is None:
        return Entry(title, parts, details)
    if finding.names:  # the title of a recorded request's finding is a whole line already
        line = title
    elif is_warning:
        line = _add_faults(title, trial)
    else:
        line = _add_faults(finding.title or f'"{finding.rule}" is broken', trial)
    if not finding.confirmed and not is_replay:
        line = f"not confirmed: {line}"
    draw_text = partial(draw_text_diagram, trial) if trial.steps else list
    entry = Entry(title, parts, details, draw_text, partial(draw_sequence, trial), line=line)
    if finding.names:
        return entry._replace(effect=finding.title)
    if not finding.title and len(title) > MAX_HEADLINE_CHARS:
        rule = summary.describe_broken_rule(finding, trial)
        return entry._replace(effect=rule.headline, detail=rule.detail)
    return entry
