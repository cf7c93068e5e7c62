"""The verdict of a run of scenarios, in the application's words, as (label, text) parts for the terminal and the pages.

It decides nothing and escapes nothing: `report.outline` does the latter for every line.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.report.outline import COVERAGE_LABEL, MAX_LISTED, Part, limit_lines, list_missed
from splitbrain.harness.report.scenarios.facts import PATTERNS, Facts, Finding, sanitize_command
from splitbrain.harness.store.results import Results

MAX_NAMED_RULES, MAX_VALUE_CHARS = 3, 400
OUTCOME_WORDS = {"ok": "succeeded", "refused": "was refused", "unsure": "has an unknown outcome"}


def describe_outcome(results: Results, findings: Sequence[Finding], facts: Facts | None) -> str:
    """Return the headline."""
    if results.valid is False:
        if len(findings) == 1:
            return name_finding(findings[0])
        rules = [f'"{rule}"' for _, rule in dict.fromkeys((each.trial.scenario, each.rule) for each in findings if each.trial)]
        if not findings or not all(each.trial for each in findings):
            return "rules are broken, but the stored findings are damaged"
        more = f" and {len(rules) - MAX_NAMED_RULES} more" if len(rules) > MAX_NAMED_RULES else ""
        broken = f"{format_count(len(rules), 'rule is', 'rules are')} broken"
        return f"{len(findings)} findings; {broken}: {', '.join(rules[:MAX_NAMED_RULES])}{more}"
    if results.valid is not True:
        return results.reason or "the run reached no verdict"
    count = len(results.rules)
    held = (
        "both rules held"
        if count == 2
        else f"all {count} rules held"
        if count > 1
        else "the rule held"
        if count
        else "the built-in checks found nothing"
    )
    if facts is None:
        return held
    if "." in facts.only:
        return f"{held} in the trial {facts.only}; the other faults were not tried"
    coverage = facts.coverage
    scope = f"; only the scenario {facts.only} was run" if facts.only else ""
    warned = f"; {format_count(len(facts.warnings), 'warning')} from the built-in checks" if facts.warnings else ""
    points = f"{coverage.points_tried:,} of {format_count(coverage.points, 'point')}"
    return f"{held} under {format_count(coverage.cases_tried, 'fault')} at {points}{scope}{warned}"


def name_finding(finding: Finding) -> str:
    """Return the rule and the values that broke it."""
    if finding.trial is None:
        return finding.message
    how = "is broken" if finding.trial.injections else "is broken without any fault"
    values = f": {_shorten(finding.values)}" if finding.values else ""
    return f'"{finding.rule}" {how} in {finding.trial.scenario}{values}'


def describe_finding(finding: Finding, is_replay: bool) -> Iterator[Part]:
    """Yield how a rule came to be broken, how certain that is, and how to see it again."""
    if (trial := finding.trial) is None:
        yield "damaged", ["the stored details of this finding cannot be read; `splitbrain check` computes them again from trials.json"]
        return
    yield "cause", [finding.cause if trial.steps else "the rule is false on fresh data, before any `do` step has run"]
    requests = sorted(trial.requests, key=lambda each: each.at_s)
    answers = (f"{each.step} {OUTCOME_WORDS[each.outcome]}" + (f" ({_shorten(each.answer)})" if each.answer else "") for each in requests)
    yield "requests", ["; ".join(answers)]
    evidence = "confirmed: it happened again when the trial was repeated" if finding.confirmed else "not confirmed by a repeat"
    if not finding.confirmed and is_replay:
        evidence = "seen once: a replay does not repeat its trials"
    elif not finding.confirmed and trial.injections:
        evidence += ", so the cause is not certain"
    if not all(each.evidence for each in trial.injections if each.at_s is not None):
        evidence += "; the fault could not be verified"
    others = f"; {format_count(len(finding.also), 'other fault breaks', 'other faults break')} it too" if finding.also else ""
    yield "evidence", [evidence + others]
    if pattern := PATTERNS.get(finding.kind):
        yield "pattern", [f"{pattern.title}: {pattern.link}"]
    yield "replay", [finding.replay]


def describe_coverage(results: Results, facts: Facts | None) -> Iterator[Part]:
    """Yield what was tested, and what was left out."""
    if facts is None:
        yield COVERAGE_LABEL, ["unknown: the stored coverage is damaged; `splitbrain check` computes it again from trials.json"]
        return
    coverage, source = facts.coverage, results.tested.get("target")
    names = f"scenario{'s' * (len(facts.scenarios) != 1)} {', '.join(facts.scenarios) or '(none was reached)'}"
    origin = "from Python" if source == "scenarios" else f"of {source}"
    yield COVERAGE_LABEL, [f"{names} {origin}; {format_count(facts.trials, 'trial')} in {facts.seconds:.0f} s"]
    kinds = ", ".join(f"{kind} ×{count:,}" for kind, count in facts.faults.items())
    if "." in facts.only:
        yield "faults", [f"only the trial {facts.only} was asked for ({kinds or 'no fault was verified'}); no other fault was tried"]
    elif coverage.cases:
        points = f"{coverage.points_tried:,} of {format_count(coverage.points, 'point')} (messages between services)"
        pairs = f"{coverage.optional_tried:,} of {coverage.optional:,} pairs of faults" if coverage.optional else "no pairs of faults"
        pairs += " (a longer --time-limit tries more)" if coverage.optional_tried < coverage.optional else ""
        singles = f"{coverage.cases_tried:,} of {coverage.cases:,} injected and verified, at {points}"
        yield "faults", [f"{singles}{': ' if kinds else ''}{kinds}; {pairs}"]
    else:
        yield "faults", ["none was injected"]
    yield "not reached", limit_lines(list_missed(coverage.not_reached))
    yield "not tried", limit_lines(list_missed(coverage.not_tried))
    yield "note", results.notes


def describe_warning(finding: Finding) -> list[Part]:
    """Return what a built-in check found."""
    return [("cause", [finding.cause]), ("outcome", [_shorten(finding.values)]), ("replay", [finding.replay])]


def advise_on_warnings(warnings: Sequence[Finding]) -> str:
    """Return how to make these warnings decide the verdict, or "" if there are none."""
    checks = " or ".join(sorted({json.dumps(each.expression) for each in warnings if each.expression}))
    return f'a warning is not a failure; if the application promises this, add rule."your words" = {checks}' if checks else ""


def describe_alerts(results: Results, facts: Facts | None) -> Iterator[Part]:
    """Yield what needs attention whatever the verdict is."""
    if results.valid not in (True, False):
        yield "meaning", ["neither a pass nor a failure: this run does not establish whether the rules hold under faults"]
    yield "cut short", ["" if results.cut_short in results.reason else results.cut_short]
    yield "left behind", results.left_behind
    if facts is None:
        yield "warning", results.warnings
    elif facts.blocked:
        hosts = json.dumps(list(dict.fromkeys(host for _, host, _ in facts.blocked))[:MAX_LISTED])
        yield (
            "blocked",
            limit_lines([f"{service} tried to connect to {host}:{port}, outside the project" for service, host, port in facts.blocked]),
        )
        yield "hint", [f"if the scenarios may really call that, add allow = {hosts} at the top; otherwise put a mock into the project"]


def name_warning(finding: Finding) -> str:
    """Return which built-in check failed, and where."""
    return finding.message if finding.trial is None else f'"{finding.rule}" does not hold in the scenario {finding.trial.scenario}'


def describe_next_steps(results: Results, facts: Facts | None) -> Iterator[Part]:
    """Yield the advice, and the command that repeats the run."""
    if facts is None:
        return
    if results.valid is False:
        advice = "fix the application (or the rule, if it asks too much), replay the trial, then run everything again"
    elif results.valid is True and facts.only:
        advice = (
            "run without --trial to try every fault" if facts.command.startswith("splitbrain ") else "leave out `trial` to try every fault"
        )
    elif results.valid is True:
        advice = "this covers only these requests and rules: add scenarios for the other requests that change data"
    elif results.cut_short:
        advice = "run it again to its end; if it was not interrupted, first fix what ended it"
    else:
        advice = "resolve the reason above, and run again"
    yield "next step", [advice]
    yield "run again", [sanitize_command(facts.command) if results.valid not in (True, False) else ""]


def _shorten(text: str) -> str:
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[: MAX_VALUE_CHARS - 1]}…"
