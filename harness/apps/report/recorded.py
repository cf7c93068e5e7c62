"""What the report on recorded requests says in the place of scenarios and rules, and its test case for each route."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from splitbrain.harness.apps.report.facts import Facts, read_finding, sanitize_command
from splitbrain.harness.apps.report.summary import count_warnings, describe_faults
from splitbrain.harness.apps.verdict.scope import describe_limits
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.report.headline import REST_LABEL, list_hints
from splitbrain.harness.report.outline import COVERAGE_LABEL, Entry, Outline, Part, ReportedCase, escape_parts, format_parts
from splitbrain.harness.report.summary import WIDTH
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import Recorded, describe_unrestored

WHOLE_RUN = "the whole run"


def adapt_outline(outline: Outline, results: Results, facts: Facts, recorded: Recorded) -> Outline:
    """Return the outline of a run of scenarios that were made from recorded requests."""
    requests = format_count(_count_tested(recorded), "request")
    limits = _list_limits(facts, recorded)
    if results.valid is False:
        outline = outline._replace(headline="; ".join([f"{format_count(len(outline.findings), 'bug')} in {requests}", *limits]))
    elif results.valid is True:
        no_bug = "no new bug" if _count_accepted(facts) else "no bug"
        headline = f"{no_bug} in {requests} under {format_count(facts.coverage.cases_tried, 'fault')}"
        outline = outline._replace(headline=headline, rest=[(REST_LABEL, limits)])
    if facts.unrestored_run:
        outline = outline._replace(alarm=describe_unrestored(facts.unrestored_run))
    steps = [
        ("next step", list_hints(results.list_reasons(), _advise(results, facts, recorded))),
        ("run again", [sanitize_command(facts.command) if results.valid not in (True, False) else ""]),
    ]
    outline = outline._replace(coverage=list(_describe_coverage(results, facts, recorded)), next_steps=steps)
    return outline._replace(cases=list(_list_cases(outline, results, facts, recorded)))


def _count_tested(recorded: Recorded) -> int:
    return sum(group.count for group in recorded.groups if not group.problem)


def _count_accepted(facts: Facts) -> int:
    return sum(bool(warning.witness.get("accepted")) for warning in facts.warnings)


def _list_limits(facts: Facts, recorded: Recorded) -> list[str]:
    """Return what qualifies the headline: requests that were not tested, findings that do not count, and a narrowed run."""
    limits = []
    if untested := [group.count for group in recorded.groups if group.problem]:
        limits.append(f"{sum(untested)} more not tested")
    if accepted := _count_accepted(facts):
        limits.append(format_count(accepted, "accepted finding"))
    limits += count_warnings(facts.warnings)
    if recorded.only:
        limits.append(f"only {recorded.only} was tried")
    limits += describe_limits(recorded)
    return limits


def _advise(results: Results, facts: Facts, recorded: Recorded) -> str:
    # The project's data comes before any verdict.
    if facts.unrestored_run:
        return "before you use the project again, resolve what is left behind, and run the command in the first line"
    if results.valid is False:
        advice = "fix the application and replay the finding; put the `accept` line of a harmless one into a file, and add --accept FILE"
        return f"{advice} (--details has these lines)"
    if results.valid is not True:
        return "resolve the reason above, and run again"
    if recorded.only:
        return "run without --trial to test every request"
    return "this covers only the recorded requests: record more"


def _describe_coverage(results: Results, facts: Facts, recorded: Recorded) -> Iterator[Part]:
    """Yield how many of the recorded writes were tested, why the others were not, and the faults."""
    total = sum(group.count for group in recorded.groups)
    distinct = f"{sum(not group.problem for group in recorded.groups)} distinct, and {format_count(facts.pairs, 'pair')}"
    tested = f"{_count_tested(recorded)} of {format_count(total, 'recorded write')} ({distinct})"
    yield COVERAGE_LABEL, [f"{tested}; {format_count(facts.trials, 'trial')} in {facts.seconds:.0f} s"]
    untested = Counter[str]()
    for group in recorded.groups:
        if group.problem:
            untested[f"{group.route}: {group.problem}"] += group.count
    yield "not tested", [f"{line} ({count} requests)" if count > 1 else line for line, count in untested.items()]
    yield from describe_faults(results, facts)


def _list_cases(outline: Outline, results: Results, facts: Facts, recorded: Recorded) -> Iterator[ReportedCase]:
    """Yield a case for each route, and one for the run if it has no verdict or did not end well. No route passes in such a run."""
    findings = _group_by_route(results, outline)
    has_no_verdict = results.valid not in (True, False)
    is_unfinished = bool(results.cut_short or recorded.unplanned or facts.coverage.not_tried)
    for route in dict.fromkeys([*(group.route for group in recorded.groups), *findings]):
        if route in findings:
            yield _report_failed_route(route, findings[route])
        else:
            yield _report_route_without_finding(route, recorded, may_pass=not (is_unfinished or has_no_verdict))
    # An invalid run must fail in CI even if no route is to blame.
    has_unreported_failure = results.valid is False and not findings
    if has_no_verdict or results.left_behind or has_unreported_failure:
        headline = outline.alarm or outline.headline
        text = "\n".join([results.reason or headline, *results.left_behind])
        yield ReportedCase(WHOLE_RUN, "error", text, headline, str(results.valid))


def _group_by_route(results: Results, outline: Outline) -> dict[str, list[Entry]]:
    """Return the findings of each route that has any. A race between two routes belongs to both."""
    findings: dict[str, list[Entry]] = {}
    for anomaly, entry in zip(results.anomalies, outline.findings, strict=True):
        for route in dict.fromkeys(read_finding(anomaly).routes):
            findings.setdefault(route, []).append(entry)
    return findings


def _report_failed_route(route: str, entries: Sequence[Entry]) -> ReportedCase:
    parts = [part for entry in entries for part in (("finding", [entry.title]), *entry.parts)]
    return ReportedCase(route, "failure", "\n".join(format_parts(escape_parts(parts), WIDTH)), entries[0].title, "wrong-effect")


def _report_route_without_finding(route: str, recorded: Recorded, may_pass: bool) -> ReportedCase:
    """Return a case that passes only if the run `may_pass` and all requests of the route were tested."""
    if problems := [group.problem for group in recorded.groups if group.route == route and group.problem]:
        return ReportedCase(route, "skipped", f"not tested in full: {problems[0]}")
    if not may_pass:
        return ReportedCase(route, "skipped", "not tested in full: the run reached no verdict on it")
    return ReportedCase(route, "system-out", "; ".join(["no new bug", *describe_limits(recorded)]))
