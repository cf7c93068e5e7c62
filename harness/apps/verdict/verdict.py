"""Turns a run's trials into its results.

INVALID  a rule of the user's was false at a trial's deadline, and no other trial's fault can explain that; or, in a scenario without
         rules, a trial and its repeat had effects that a correct application cannot have (rules.py)
VALID    every case was attempted and most were verified, at least one in each scenario, and a bug could have shown in each (gaps.py)
UNKNOWN  otherwise, with the reason
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.apps.verdict import effects, recorded
from splitbrain.harness.apps.verdict.blame import StaleRead, choose_stale_read
from splitbrain.harness.apps.verdict.facts import generalize_name
from splitbrain.harness.apps.verdict.findings import NO_FAULT, Finding, group_findings
from splitbrain.harness.apps.verdict.gaps import describe_guess, list_gaps, list_notes
from splitbrain.harness.apps.verdict.judge import SEEN
from splitbrain.harness.apps.verdict.replayed import SERVER_ERROR, remove_symptom
from splitbrain.harness.apps.verdict.scope import list_options
from splitbrain.harness.check.restarts.left_broken import LEFT_BROKEN
from splitbrain.harness.core.verdicts import rulings
from splitbrain.harness.core.verdicts.rulings import Doubt, Scope, decide
from splitbrain.harness.core.verdicts.verdict import SCHEMA_VERSION, Anomaly, Reason
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import AT_ONCE, Injection, TrialLog, describe_unrestored, format_destination, read_trials

CHECKER = "scenarios"
BROKEN_RULE = "broken-rule"
WRONG_EFFECT = "wrong-effect"
NOT_RESTORED = "data-not-restored"
TITLES = {
    effects.RACE: "{requests} end as no serial order of them does",
    effects.DOUBLE: "{requests} had an effect twice",
    effects.MISSING: "{requests} succeeded, but one of its effects never happened",
    effects.REFUSED: "{requests} was refused, but changed data",
    effects.PENDING: "{requests} succeeded, but its work was still queued at the deadline",
    effects.HALF_DONE: "{requests} had an unknown outcome, and was left half done",
    effects.REDELIVERY: "{requests} delivered a message twice, with the same id",
    effects.SIDE: "{requests} left other bookkeeping than usual, which no client was seen to notice",
    effects.STATUS: "{requests} got answers that no serial order gives; the data is that of one",
    effects.OTHER: "{requests} left other data than usual, which may record the fault",
    SERVER_ERROR: "{requests} cause a server error; the data is right",
}
RACE_TITLES = {"less": "{requests} lost an update", "more": "{requests} changed more than they do when sent in sequence"}
ANSWER_TITLES = {  # if no row differs
    (effects.ANSWERS, effects.RACE): "{requests} got an answer that no serial order of them gives",
    (effects.LATER_ANSWERS, effects.RACE): "after {requests}, a later request got an answer that no serial order gives",
    (effects.LATER_ANSWERS, effects.MISSING): "{requests} succeeded, but a later request got another answer than without a fault",
}
NUMBERS = {2: "two", 3: "three"}
FAULT_CLAUSES = {
    "race": "{point} was held while the other requests ran",
    "lost-answer": "the answer to {point} was lost",
    "lost-request": "the request {point} was lost",
    "duplicate": "{point} was delivered twice",
    "crash-before": "{sender} crashed before {point} arrived",
    "crash-after": "{sender} crashed right after {point}",
}


class Triage(NamedTuple):
    """The findings that make a run INVALID, others that stand with why they do not, and those that are only reported."""

    violations: list[Finding]
    doubted: list[tuple[Finding, Reason]]
    warnings: list[Finding]


def check_stored_trials(folder: Path, check: Callable[[Path], Results]) -> Results:
    """Return the results of the run of scenarios in a folder. It has no runs inside it to `check`."""
    return check_trials(read_trials(folder), str(folder))


def check_trials(log: TrialLog, path: str) -> Results:
    """Return the results of a run of scenarios."""
    findings = group_findings(log)
    violations, doubted, warnings = _triage_findings(findings, log)
    ruled = list(_list_rulings(violations, doubted, findings, log))
    decision = decide(ruled)

    results = Results(SCHEMA_VERSION, path, decision.valid, left_behind=log.left_behind, cut_short=log.cut_short, rulings=ruled)
    results.broken_containers = log.broken_containers
    reasons = [doubt.reason for doubt in decision.doubts if not decision.findings or doubt.reason.code == NOT_RESTORED]
    results.set_reasons(*reasons[:1])
    results.anomalies = _build_anomalies(violations, log)
    results.counts = dict(Counter(anomaly.type for anomaly in results.anomalies))
    results.broken = list(results.counts)
    results.rules = [words for scenario in log.scenarios for words in scenario.rules]
    results.tested = {"target": log.source or "scenarios", "workload": "scenarios", "nodes": sum(log.services.values()), "options": {}}
    results.notes = list(log.notes)
    if violations:  # otherwise a doubt is the reason
        results.notes += [doubt.text() for _, doubt in doubted]
    results.notes += recorded.list_notes(log, findings) if log.recorded else list_notes(log, findings, has_violations=bool(violations))
    results.warnings = [_describe_warning(finding) for finding in warnings]
    results.warnings += [
        f"a connection from {service} to {format_destination(host, port)} was blocked" for service, host, port in log.blocked
    ]
    results.checkers = {CHECKER: {"valid": results.valid, "counts": results.counts, "facts": _collect_facts(log, warnings)}}
    return results


def _triage_findings(findings: list[Finding], log: TrialLog) -> Triage:
    """Decide what each finding means for the verdict. One that is in doubt may also be a warning."""
    triage = Triage([], [], [])
    for finding in findings:
        if finding.stands and not finding.is_warning:
            doubt = _find_doubt(finding, findings, log)
            if doubt is None:
                triage.violations.append(finding)
                continue
            triage.doubted.append((finding, doubt))
        if _is_worth_a_warning(finding, log):
            triage.warnings.append(finding)
    triage.violations.sort(key=lambda finding: not finding.is_confirmed)  # the verdict leads with the first
    return triage


def _list_rulings(
    violations: list[Finding], doubted: list[tuple[Finding, Reason]], findings: list[Finding], log: TrialLog
) -> Iterator[rulings.Ruling]:
    """Yield the findings and doubts. The first doubt becomes the reason of an unknown verdict."""
    if log.unrestored_run:  # the application may be right, but a script must not go on as if all were well
        yield Doubt(CHECKER, Reason(NOT_RESTORED, describe_unrestored(log.unrestored_run)))
    for number, (finding, doubt) in enumerate([*((each, None) for each in violations), *doubted], 1):
        code = WRONG_EFFECT if finding.is_of_effects else BROKEN_RULE
        yield rulings.Finding(CHECKER, Reason(code, _describe_warning(finding)), kind=str(number))
        if doubt is not None:
            yield Doubt(CHECKER, doubt, voids=(Scope(CHECKER, code, kind=str(number)),))
    if log.is_attached and log.broken_containers:
        problems = "; ".join(f"{name} {problem}" for name, problem in log.broken_containers.items())
        yield Doubt(CHECKER, Reason(LEFT_BROKEN, f"{', '.join(log.broken_containers)} worked before the run, but not after it", problems))
    for gap in recorded.list_gaps(log, findings) if log.recorded else list_gaps(log, findings):
        yield Doubt(CHECKER, gap)


def _describe_warning(finding: Finding) -> str:
    if finding.is_of_effects:
        return f"{finding.scenario.name}: {describe_finding(finding)}"
    return f'{finding.scenario.name}: not true: "{finding.rule}": {describe_cause(finding)}'


def _collect_facts(log: TrialLog, warnings: list[Finding]) -> dict[str, Any]:
    """Return what the report shows besides the findings."""
    tried = {trial.scenario for trial in log.trials}
    facts: dict[str, Any] = {
        "coverage": msgspec.to_builtins(log.coverage),
        "faults": _count_faults(log),
        "scenarios": [scenario.name for scenario in log.scenarios],
        "untested": [scenario.name for scenario in log.scenarios if scenario.problem and scenario.name not in tried],
        "without_rules": [scenario.name for scenario in log.scenarios if scenario.has_effects and not scenario.rules],
        "trials": sum(not trial.is_copy for trial in log.trials),
        "seconds": log.seconds,
        "blocked": [list(connection) for connection in log.blocked],
        "warnings": msgspec.to_builtins(_build_anomalies(warnings, log)),
        "command": _format_command(log, log.recorded.only if log.recorded else log.only),
    }
    if log.recorded:
        facts["recorded"] = msgspec.to_builtins(log.recorded)
        facts["pairs"] = sum(len(scenario.routes) > 1 for scenario in log.scenarios)
    if log.unrestored_run:
        facts["unrestored_run"] = log.unrestored_run
    return facts


def _count_faults(log: TrialLog) -> dict[str, int]:
    """Return how many faults of each kind were verified, without repeats and trials with a second fault."""
    injections = [trial.injections[0] for trial in log.trials if len(trial.injections) == 1 and trial.repeats is None]
    return dict(Counter(injection.fault for injection in injections if injection.evidence))


def _is_worth_a_warning(finding: Finding, log: TrialLog) -> bool:
    """Return True for what is confirmed, for what an interrupted run had found, and for wrong effects that had no other explanation."""
    if finding.stands and (finding.is_confirmed or "." in log.only):
        return finding.is_warning or finding.is_of_effects
    if finding.is_warning:
        return False
    if log.cut_short and not finding.clean_repeats:
        return True
    may_be_delayed = finding.check in (effects.MISSING, effects.PENDING) and all(each.disturbed for each in finding.trials)
    return finding.is_of_effects and not (finding.clean_repeats and may_be_delayed)


def describe_finding(finding: Finding) -> str:
    """Return a finding in one sentence."""
    broken = finding.shown_broken
    what = _make_title(finding) if broken.difference else f'"{finding.rule}" is broken'
    return f"{what} ({broken.values}) {describe_cause(finding)}"


def _make_title(finding: Finding) -> str:
    """Return a difference in the effects in the application's words: `two concurrent POST /basket/add/*/ lost an update`."""
    difference = finding.shown_broken.difference
    assert difference is not None
    if difference.kind == effects.RACE and difference.amount == "more" and difference.excess:
        concurrently, in_sequence = difference.excess
        return f"{_name_requests(finding)} {concurrently}; sent in sequence, they {in_sequence}"
    return _select_title(difference).format(requests=_name_requests(finding))


def _select_title(difference: effects.Difference) -> str:
    if not difference.grounds and (difference.rests_on, difference.kind) in ANSWER_TITLES:
        return ANSWER_TITLES[difference.rests_on, difference.kind]
    if difference.kind == effects.RACE and difference.amount in RACE_TITLES:
        return RACE_TITLES[difference.amount]
    if difference.kind == effects.MISSING and difference.tables == (SEEN,):
        return "{requests} succeeded, but the `see` steps return something else than without a fault"
    return TITLES[difference.kind]


def _name_requests(finding: Finding) -> str:
    """Return the requests of a finding's example. Without a fault, only the refused ones can be wrong."""
    trial = finding.example
    texts = [request.text for request in trial.requests if trial.injections or request.outcome == "refused"]
    names = list(dict.fromkeys(texts if finding.scenario.routes else map(_cut_request, texts)))
    if not trial.injections or len(trial.steps) <= 1:
        return " and ".join(names)
    if len(names) == 1:
        return f"{NUMBERS.get(len(trial.steps), len(trial.steps))} concurrent {names[0]}"
    return f"concurrent {' and '.join(names)}"


def _cut_request(text: str) -> str:
    """Return a step's method and path, without its user, ids, query and body."""
    line = " ".join(re.sub(r"^as [\w-]+:", "", text).split()[:2]).partition("?")[0]
    return re.sub(r"\{[^}]*\}|(?<=/)\d+(?=/|$)", "*", line)


def describe_injection(injection: Injection) -> str:
    """Return a clause such as `the answer to worker -> payments: POST /charges was lost`."""
    point = injection.point
    clause = FAULT_CLAUSES[injection.fault]
    if point.name == AT_ONCE:
        clause = "the requests were sent at once"
    elif point.on == "answer" and injection.fault == "lost-answer":
        clause = "{point} was lost on its way"
    elif injection.fault == "duplicate" and "acknowledgement" in injection.evidence:
        clause = "{point} was lost and the broker delivered the message again"
    return clause.format(point=f"[{point}]", sender=point.sender)


def describe_cause(finding: Finding) -> str:
    """Return when a finding arose, and what the application did then."""
    trial = finding.example
    if not trial.injections:
        return f"without any fault, when {', then '.join(trial.steps)} ran"
    faults = ", and then ".join(describe_injection(each) for each in trial.injections if each.at_s is not None)
    stale_read = _find_stale_read(finding)
    consequence = ", and ".join(filter(None, [stale_read and stale_read.describe(), finding.patterns[trial.number].consequence]))
    return f"when {faults}" + (f", {consequence}" if consequence else "")


def _find_stale_read(finding: Finding) -> StaleRead | None:
    difference = finding.shown_broken.difference
    return choose_stale_read(finding.example, list(map(remove_symptom, difference.tables)) if difference else [])


def _build_anomalies(findings: list[Finding], log: TrialLog) -> list[Anomaly]:
    """Return an anomaly for each finding, or for each cause if the requests were recorded."""
    if not log.recorded:
        return [_build_anomaly(each, log) for each in findings]
    anomalies = []
    for same in recorded.merge_findings(findings):
        anomaly = _build_anomaly(same[0], log)
        anomaly.witness.update(recorded.describe_merged(same), replay=_format_command(log, recorded.name_finding(same[0])))
        anomalies.append(anomaly)
    return anomalies


def _build_anomaly(finding: Finding, log: TrialLog) -> Anomaly:
    trial = finding.example
    witness: dict[str, Any] = {
        "rule": finding.rule,
        "expression": finding.scenario.rules.get(finding.rule, finding.check),
        "values": finding.broken[trial.number].values,
        "cause": describe_cause(finding),
        "confirmed": finding.is_confirmed,
        "within": finding.scenario.within,
        "replay": _format_command(log, trial.name if trial.injections and not finding.is_cleared else trial.scenario),
        "also": _list_other_faults(finding),
        "trial": msgspec.to_builtins(trial),
        "cleared": finding.is_cleared,
        "accepted": finding.reason,
    }
    if difference := finding.broken[trial.number].difference:
        witness |= {"title": _make_title(finding), "effects": [list(each) for each in difference.rows]}
        witness |= {"decided_by": difference.decided_by, "grounds": list(difference.grounds), "guessed": _list_guessed(finding)}
    if stale_read := _find_stale_read(finding):
        witness["statements"] = stale_read.list_statements()
    kind = WRONG_EFFECT if difference else BROKEN_RULE
    pattern = finding.patterns[trial.number].name if finding.check == effects.HALF_DONE else finding.pattern
    return Anomaly(kind, describe_finding(finding), kind=pattern or None, key=trial.scenario, witness=witness)


def _list_other_faults(finding: Finding) -> list[str]:
    """Return the other faults that have caused a finding, except those whose repeat was clean."""
    own = finding.example.injections
    cleared = finding.cleared_numbers
    clauses = []
    for trial in finding.trials:
        if trial.injections and not recorded.are_same_faults(trial.injections, own) and trial.number not in cleared:
            clauses.append(", and then ".join(map(describe_injection, trial.injections)))
    return list(dict.fromkeys(clauses))


def _list_guessed(finding: Finding) -> list[str]:
    """Return the places at which only a name keeps a finding from deciding the verdict."""
    differences = (broken.difference for broken in finding.broken.values() if broken.difference)
    return sorted({generalize_name(place) for difference in differences for place in difference.guessed})


def _format_command(log: TrialLog, trial: str) -> str:
    """Return the command that runs one trial, or all for ""; for scenarios from Python, the argument that does."""
    if log.recorded:  # the command of the tests is not stored: it may hold a password
        selection = ["--trial", trial] if trial else list_options(log.recorded)
        return shlex.join(["splitbrain", "run", *log.attach, *selection, *log.source.split()])
    if not log.source:
        return f"splitbrain.run_scenarios(..., trial={trial!r})" if trial else ""
    source = f"./{log.source}" if log.source.startswith("-") else log.source
    return shlex.join(["splitbrain", "run", source, *log.attach, *(["--trial", trial] if trial else [])])


def _find_doubt(finding: Finding, findings: list[Finding], log: TrialLog) -> Reason | None:
    """Return why a broken rule may be no mistake of the application's, or none of its own, or else None."""
    if finding.is_of_effects:
        return _doubt_effects(finding)
    confirmed = [each for each in findings if each.scenario is finding.scenario and each.rule == finding.rule and each.is_confirmed]
    if finding.clean_repeats and not finding.is_confirmed and confirmed:
        return Reason(
            "not-confirmed",
            f'"{finding.rule}" was also broken in the trial {finding.example.name}, but not in its repeat',
            "a later fault probably hit it",
        )
    if finding.pattern == NO_FAULT:
        return _doubt_failure_without_fault(finding, log)
    if any(other.pattern == NO_FAULT for other in confirmed):
        return Reason("fails-without-fault", f'"{finding.rule}" also fails without any fault, so what faults do to it is unknown')
    return None


def _doubt_failure_without_fault(finding: Finding, log: TrialLog) -> Reason | None:
    """Return why the run or the rule may be to blame for a rule that fails without a fault, or else None."""
    rule = f'{finding.scenario.name}: "{finding.rule}" fails without any fault ({finding.shown_broken.values})'
    if log.blocked:
        service, host, port = log.blocked[0]
        return Reason(
            "fails-without-fault",
            f"{rule}, perhaps because a connection from {service} to {format_destination(host, port)} was blocked",
            hint="put a mock of it into the project" if log.on_copy else f'allow = ["{host}"] permits it',
        )
    if all(len(each.steps) < len(finding.scenario.steps) for each in finding.trials):
        return Reason(
            "fails-without-fault",
            f"{rule} when only {' and '.join(finding.example.steps)} runs",
            hint="a rule must also hold then, so write it with `ok` or `did`",
        )
    if not finding.is_confirmed:
        return Reason(
            "not-confirmed", f"{rule} in one trial, but that was not confirmed", "the run's other faults or its start may have caused it"
        )
    return None


def _doubt_effects(finding: Finding) -> Reason | None:
    """Return why an effect that was missing at the deadline may still come, or else None."""
    hint = "raise `within` above the application's retry delay"
    if finding.check == effects.PENDING:
        state = "was still queued"
        hint += "; if it never retries, the effect is lost"
        if guessed := _list_guessed(finding):
            hint += f"; {describe_guess(guessed)}"
    elif finding.check == effects.MISSING and _has_come_late(finding):
        state = "was missing, and came later,"
    else:
        return None
    scenario = finding.scenario
    values = finding.shown_broken.values
    return Reason("late-effect", f"{scenario.name}: an effect {state} after {scenario.within:g} s ({values})", hint=hint)


def _has_come_late(finding: Finding) -> bool:
    """Return True if its trials were right when all were over. A repeat is younger than its original, and may just not be right yet."""
    observed = {trial.number for trial in finding.trials if trial.final}
    originals = observed & {trial.repeats for trial in finding.trials}
    return bool(observed) and finding.lasting.isdisjoint(originals or observed)
