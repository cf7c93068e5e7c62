"""The verdict of a run of scenarios, in the application's words, as (label, text) parts for the terminal and the pages.

It decides nothing and escapes nothing: `report.outline` does the latter for every line.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from splitbrain.harness.apps.report.facts import PATTERNS, Facts, Finding, sanitize_command
from splitbrain.harness.apps.verdict.gaps import describe_guess
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason
from splitbrain.harness.report.broken_containers import describe_broken_containers
from splitbrain.harness.report.headline import REST_LABEL, arrange_reasons, list_hints
from splitbrain.harness.report.outline import COVERAGE_LABEL, MAX_LISTED, Part, limit_lines, list_missed
from splitbrain.harness.report.summary import describe_early_end
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import ALL_OR_NOTHING, SERIAL, TrialRecord, format_destination

MAX_SHOWN_EFFECTS = 3
MAX_VALUE_CHARS = 400
OUTCOME_WORDS = {"ok": "succeeded", "refused": "was refused", "unsure": "has an unknown outcome"}


def describe_outcome(results: Results, findings: Sequence[Finding], facts: Facts | None) -> str:
    """Return the outcome, for `Outline.headline`."""
    if results.valid is True:
        return _describe_valid_outcome(len(results.rules), facts)
    if results.valid is not False:
        return arrange_reasons(results.list_reasons())[0]
    if len(findings) == 1:
        return name_finding(findings[0])
    if findings and all(finding.trial for finding in findings):
        return f"{len(findings)} findings"
    return "rules are broken, but the stored findings are damaged"


def _describe_valid_outcome(rule_count: int, facts: Facts | None) -> str:
    """Say what held, and under which faults."""
    held = _describe_held_rules(rule_count)
    if facts is None:
        return held
    if accepted := sum(bool(warning.witness.get("accepted")) for warning in facts.warnings):
        held = f"nothing went wrong except {format_count(accepted, 'accepted finding')}"
    elif facts.without_rules:
        held = f"{held} and no effect was wrong" if rule_count else "no effect was wrong"
    if "." in facts.only:
        return f"{held} in the trial {facts.only}"
    coverage = facts.coverage
    points = f"{coverage.points_tried:,} of {format_count(coverage.points, 'point')}"
    return f"{held} under {format_count(coverage.cases_tried, 'fault')} at {points}"


def _describe_held_rules(count: int) -> str:
    if count == 0:
        return "the built-in checks found nothing"
    if count == 1:
        return "the rule held"
    if count == 2:
        return "both rules held"
    return f"all {count} rules held"


def qualify_outcome(results: Results, facts: Facts | None) -> list[Part]:
    """Return what limits a valid outcome or explains an unknown one, for `Outline.rest`."""
    if results.valid not in (True, False):
        return arrange_reasons(results.list_reasons())[1]
    if facts is None or results.valid is False:
        return []
    if "." in facts.only:
        return [(REST_LABEL, ["the other faults were not tried"])]
    limits = [f"only the scenario {facts.only} was run"] if facts.only else []
    return [(REST_LABEL, [*limits, *count_warnings(facts.warnings, " from the built-in checks")])]


def name_finding(finding: Finding) -> str:
    """Return the rule and the values that broke it."""
    if finding.trial is None:
        return finding.message
    if finding.names:
        return f"{finding.title}: {finding.values.partition('; ')[0]}"
    if finding.title:
        return f"{finding.title} ({finding.trial.scenario})"
    return describe_broken_rule(finding, finding.trial).describe()


def describe_broken_rule(finding: Finding, trial: TrialRecord) -> Reason:
    """Return which rule is broken, with the values as the detail."""
    how = "is broken" if trial.injections else "is broken without any fault"
    return Reason("broken-rule", f'"{finding.rule}" {how} in {trial.scenario}', _shorten(finding.values))


def describe_finding(finding: Finding, is_replay: bool, earlier: Sequence[Finding] = ()) -> Iterator[Part]:
    """Yield how a rule came to be broken, how certain that is, and how to see it again. `earlier` are the findings above it."""
    if (trial := finding.trial) is None:
        yield "damaged", ["the stored details of this finding cannot be read; `splitbrain check` computes them again from trials.json"]
        return
    yield from describe_effects(finding)
    yield "cause", [finding.cause if trial.steps else "the rule is false on fresh data, before any `do` step has run"]
    yield from zip(("stale read", "overtaken by"), ([statement] for statement in finding.statements), strict=False)
    yield "requests", [_describe_requests(finding, trial)]
    waited = f"Splitbrain waited {finding.within:g} s; if the application retries later, raise `within`"
    yield "evidence", [_describe_evidence(finding, trial, is_replay), waited if finding.expression == "missing-effect" else ""]
    if pattern := PATTERNS.get(finding.kind):
        yield "pattern", [f"{pattern.title}: {pattern.link}"]
    yield "usual fix", [finding.fix]
    yield "decided by", [describe_rule(finding)]
    yield "same cause", finding.names[1:]
    yield "replay", [finding.replay]
    if finding.title and not finding.accepted:  # a broken rule of the user's own has no title, and cannot be accepted
        yield "to accept", _list_accept_lines(finding, trial, earlier)


def _describe_requests(finding: Finding, trial: TrialRecord) -> str:
    """Say how each request of the trial ended, in the order in which they were sent."""
    requests = sorted(trial.requests, key=lambda request: request.at_s)
    # In a race between routes, the step alone would not say which request it is.
    names = {request.step: f"{request.step}, {request.text}," if len(finding.routes) > 1 else request.step for request in requests}
    outcomes = []
    for request in requests:
        outcome = f"{names[request.step]} {OUTCOME_WORDS[request.outcome]}"
        if request.answer:
            outcome += f" ({_shorten(request.answer)})"
        outcomes.append(outcome)
    return "; ".join(outcomes)


def _describe_evidence(finding: Finding, trial: TrialRecord, is_replay: bool) -> str:
    """Say how certain it is that the trial's fault causes the finding."""
    evidence = _describe_repeat(finding, trial, is_replay)
    if not all(injection.evidence for injection in trial.injections if injection.at_s is not None):
        evidence += "; the fault could not be verified"
    if finding.also:
        evidence += f"; {format_count(len(finding.also), 'other fault breaks', 'other faults break')} it too"
    return evidence


def _describe_repeat(finding: Finding, trial: TrialRecord, is_replay: bool) -> str:
    if finding.cleared:
        return "seen once: nothing went wrong when the trial was repeated, so this fault may not be the cause"
    if finding.confirmed:
        return "confirmed: it happened again when the trial was repeated"
    if is_replay:
        return "seen once: a replay does not repeat its trials"
    if trial.injections:
        return "not confirmed by a repeat, so the cause is not certain"
    return "not confirmed by a repeat"


def _list_accept_lines(finding: Finding, trial: TrialRecord, earlier: Sequence[Finding]) -> list[str]:
    """Return the lines that accept a finding, or which earlier finding has the same one."""
    if finding.names:
        return [_format_accept_line(name) for name in finding.names]
    for number, other in enumerate(earlier, 1):
        if other.trial and (other.trial.scenario, other.rule) == (trial.scenario, finding.rule):
            return [f"the line of finding {number} covers this one too"]
    return [_format_accept_line(finding.rule)]


def _format_accept_line(name: str) -> str:
    return f'accept.{json.dumps(name, ensure_ascii=False)} = "YOUR REASON"'


def describe_rule(finding: Finding) -> str:
    """Return which built-in rule has decided, and on which grounds."""
    if not finding.decided_by:
        return ""
    grounds = f" ({', '.join(finding.grounds)})" if finding.grounds else ""
    return f"the rule {finding.decided_by}{grounds}: harness/apps/verdict/README.md"


def count_warnings(warnings: Sequence[Anomaly], source: str = "") -> list[str]:
    """Return how many warnings are not accepted, and how many of those would decide but for a name."""
    if not (warned := [warning for warning in warnings if not warning.witness.get("accepted")]):
        return []
    text = format_count(len(warned), "warning") + source
    if guessed := sum(bool(warning.witness.get("guessed")) for warning in warned):
        text += f" ({guessed} taken for harmless by a guess from names)"
    return [text]


def describe_effects(finding: Finding) -> Iterator[Part]:
    """Yield the expected and the actual effects, one above the other, in the same order."""
    if not finding.effects or finding.trial is None:
        if finding.title:
            yield "outcome", [_shorten(finding.values)]
        return
    expected_label, actual_label = _label_effects(finding, finding.trial)
    rows = finding.effects[:MAX_SHOWN_EFFECTS]
    more = "; …" if len(finding.effects) > len(rows) else ""
    yield expected_label, ["; ".join(f"{place} {expected}" for place, expected, _ in rows) + more]
    yield actual_label, ["; ".join(f"{place} {actual}" for place, _, actual in rows) + more]


def _label_effects(finding: Finding, trial: TrialRecord) -> tuple[str, str]:
    """Return the labels of the expected and of the actual effects."""
    if trial.injections and len(trial.steps) > 1:  # a race
        return "in turn", "concurrently"
    if finding.expression == "refused-write" or not trial.injections:
        return "expected", "actual"
    return "normally", "with fault"


def describe_coverage(results: Results, facts: Facts | None) -> Iterator[Part]:
    """Yield what was tested, and what was left out."""
    if facts is None:
        yield COVERAGE_LABEL, ["unknown: the stored coverage is damaged; `splitbrain check` computes it again from trials.json"]
        return
    source = results.tested.get("target")
    tested = [name for name in facts.scenarios if name not in facts.untested]
    noun = "scenario" if len(tested) == 1 else "scenarios"
    names = f"{noun} {', '.join(tested) or '(none was reached)'}"
    origin = "from Python" if source == "scenarios" else f"of {source}"
    yield COVERAGE_LABEL, [f"{names} {origin}; {format_count(facts.trials, 'trial')} in {facts.seconds:.0f} s"]
    yield from describe_faults(results, facts)


def describe_faults(results: Results, facts: Facts) -> Iterator[Part]:
    """Yield the faults that were injected and left out, and the notes."""
    coverage = facts.coverage
    kinds = ", ".join(f"{kind} ×{count:,}" for kind, count in facts.faults.items())
    if "." in facts.only:
        yield "faults", [f"only the trial {facts.only} was asked for ({kinds or 'no fault was verified'}); no other fault was tried"]
    elif coverage.cases:
        points = f"{coverage.points_tried:,} of {format_count(coverage.points, 'point')} (messages between services)"
        pairs = f"{coverage.optional_tried:,} of {coverage.optional:,} pairs of faults" if coverage.optional else "no pairs of faults"
        if coverage.optional_tried < coverage.optional:
            pairs += " (a run with a long --time-limit tries more)"
        singles = f"{coverage.cases_tried:,} of {coverage.cases:,} injected and verified, at {points}"
        yield "faults", [f"{singles}{': ' if kinds else ''}{kinds}; {pairs}"]
        skipped = []
        if coverage.equivalent:
            skipped.append(f"{coverage.equivalent:,} as equivalent to these")
        if coverage.redundant:
            skipped.append(f"{coverage.redundant:,} in the transaction of a race that was found")
        yield "skipped", [f"{', and '.join(skipped)}; --exhaustive tries them"] if skipped else []
    else:
        yield "faults", ["none was injected"]
    yield "not reached", limit_lines(list_missed(coverage.not_reached))
    yield "not tried", limit_lines(list_missed(coverage.not_tried))
    yield "note", results.notes


def describe_warning(finding: Finding) -> list[Part]:
    """Return what a built-in check found."""
    outcome = list(describe_effects(finding)) or [("outcome", [_shorten(finding.values)])]
    doubt = "" if finding.confirmed else "seen once, but not in its repeat" if finding.cleared else "not confirmed by a repeat"
    rest = [("evidence", [doubt]), ("accepted", [finding.accepted]), ("same cause", finding.names[1:]), ("replay", [finding.replay])]
    guess = f"nothing was seen to read it, so it is only a warning; {describe_guess(finding.guessed)}" if finding.guessed else ""
    return [("cause", [finding.cause]), *outcome, ("decided by", [describe_rule(finding)]), ("guess", [guess]), *rest]


def advise_on_warnings(warnings: Sequence[Finding]) -> str:
    """Return how to make these warnings decide the verdict, or "" if there are none."""
    checks = " or ".join(sorted({json.dumps(each.expression) for each in warnings if each.expression in (SERIAL, ALL_OR_NOTHING)}))
    return f'a warning is not a failure; if the application promises this, add rule."your words" = {checks}' if checks else ""


def describe_alerts(results: Results, facts: Facts | None) -> Iterator[Part]:
    """Yield what needs attention whatever the verdict is."""
    yield "cut short", [describe_early_end(results)]
    yield "left broken", [describe_broken_containers(results)]
    yield "left behind", results.left_behind
    if facts is None:
        yield "warning", results.warnings
    elif facts.blocked:
        hosts = json.dumps(list(dict.fromkeys(host for _, host, _ in facts.blocked))[:MAX_LISTED])
        attempts = [f"{service} tried to connect to {format_destination(host, port)}" for service, host, port in facts.blocked]
        yield "blocked", limit_lines([f"{attempt}, outside the project" for attempt in attempts])
        how = "--allow HOST" if facts.recorded else f"allow = {hosts} at the top"
        yield "hint", [f"put a mock into the project; or, if a running project may really call that, add {how}"]


def name_warning(finding: Finding) -> str:
    """Return which built-in check failed, and where."""
    if finding.title:
        return name_finding(finding)
    return finding.message if finding.trial is None else f'"{finding.rule}" does not hold in the scenario {finding.trial.scenario}'


def describe_next_steps(results: Results, facts: Facts | None) -> Iterator[Part]:
    """Yield the advice, and the command that repeats the run."""
    if facts is None:
        return
    if results.valid is False and not results.counts.get("broken-rule"):
        advice = "fix the application and replay the trial; if a finding is harmless, add its `accept` line to the scenario"
        advice += " (--details has these lines)"
    elif results.valid is False:
        advice = "fix the application (or the rule, if it asks too much), replay the trial, then run everything again"
    elif results.valid is True and facts.only:
        how = "run without --trial" if facts.command.startswith("splitbrain ") else "leave out `trial`"
        advice = f"{how} to try {'every fault' if '.' in facts.only else 'every scenario'}"
    elif results.valid is True:
        advice = "this covers only these requests and rules: add scenarios for the other requests that change data"
    elif results.cut_short:
        advice = "run it again to its end; if it was not interrupted, first fix what ended it"
    else:
        advice = "resolve the reason above, and run again"
    yield "next step", list_hints(results.list_reasons(), advice)
    yield "run again", [sanitize_command(facts.command) if results.valid not in (True, False) else ""]


def _shorten(text: str) -> str:
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[: MAX_VALUE_CHARS - 1]}…"
