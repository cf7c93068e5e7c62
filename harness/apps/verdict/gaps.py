"""Says what a run of scenarios could have missed: the gaps that make its verdict UNKNOWN, and the notes that limit any verdict."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

from splitbrain.harness.apps.verdict.facts import Place
from splitbrain.harness.apps.verdict.findings import Finding
from splitbrain.harness.apps.verdict.judge import CHECK_WORDS, Judge, select_check
from splitbrain.harness.apps.verdict.weights import GUESS
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason
from splitbrain.harness.store.trials import Change, Message, Request, ScenarioRecord, TrialLog, TrialRecord

MAX_NOT_REACHED = 0.25  # of the cases, for a valid verdict
MAX_NAMED = 4
EXPECTS_REFUSAL = re.compile(
    r"^\s*(refused\s*(==|>=?)\s*[1-9]|refused\s*>\s*0|refused\s*\+|not\s+ok\s*$|ok\s*==\s*0\s*$|not\s+did(\.\w+|\[[^]]+\])\s*$)"
)


def expects_no_effect(scenario: ScenarioRecord) -> bool:
    """Return True if a rule demands that a request is refused: `ok == 0`, `not did.steal`, `refused >= 1`."""
    return any(EXPECTS_REFUSAL.search(part) for rule in scenario.rules.values() for part in re.split(r"\band\b", rule))


def _is_cleared(finding: Finding) -> bool:
    """Return True if the rule only came true late, and in time when the trial was repeated alone."""
    return not finding.stands and any(not each.disturbed for each in finding.clean_repeats)


def _list_unevaluated(trial: TrialRecord) -> list[str]:
    """Return why each of a trial's rules could not be evaluated."""
    if not trial.deadline:
        return ["it never reached its deadline"]
    return [f"{key} {problem}" for key, problem in trial.deadline.undecided.items()]


def _list_untested(log: TrialLog) -> list[Reason]:
    """Return each reason why scenarios were not tested, with their names."""
    names: dict[str, list[str]] = {}
    for scenario in (each for each in log.scenarios if each.problem):
        names.setdefault(scenario.problem, []).append(scenario.name)
    return [Reason("not-tested", f"{_list_some(each)} could not be tested", problem) for problem, each in names.items()]


def list_gaps(log: TrialLog, findings: list[Finding]) -> Iterator[Reason]:
    """Yield the reasons why a run without a violation could have missed one."""
    if log.cut_short:
        yield Reason(CUT_SHORT, "the run ended early", log.cut_short)
    elif not log.scenarios:
        yield Reason("not-tested", "no scenario was run")
    yield from _list_untested(log)
    yield from _list_missing_trials(log)
    yield from filter(None, map(_explain_unconfirmed, findings))
    for scenario in log.scenarios:
        if not scenario.problem:
            yield from _list_scenario_gaps(log, Judge(log, scenario), findings)


def _list_missing_trials(log: TrialLog) -> Iterator[Reason]:
    """Yield which trials did not run, did not get their fault, or could not be evaluated."""
    coverage = log.coverage
    asked_for = (trial for trial in log.trials if trial.name == log.only)
    if _runs_one_trial(log) and not any(all(injection.evidence for injection in trial.injections) for trial in asked_for):
        why = "the application no longer sends its message, or the name is wrong"
        yield Reason("not-reached", f"the trial {log.only} could not be run", why)
    if coverage.not_tried:
        headline = f"the time limit ended the run after {coverage.cases_tried} of {coverage.cases} faults"
        yield Reason("not-tried", headline, hint="raise --time-limit or leave it out")
    if len(coverage.not_reached) > MAX_NOT_REACHED * coverage.cases:
        headline = f"only {coverage.cases_tried} of {coverage.cases} faults could be injected"
        yield Reason("not-reached", headline, "the application's messages vary between trials")
    for trial in log.trials:
        if trial.steps:
            yield from (Reason("inconclusive", f"{problem} (in the trial {trial.name})") for problem in _list_unevaluated(trial))


def _runs_one_trial(log: TrialLog) -> bool:
    return "." in log.only


def _explain_unconfirmed(finding: Finding) -> Reason | None:
    """Return a reason unless a finding is only a warning, or repeats have cleared it."""
    if finding.is_warning:
        return None
    wrong = f"{finding.scenario.name}: a trial had wrong effects"
    if finding.is_of_effects and not finding.clean_repeats:
        return Reason("not-confirmed", f"{wrong} ({finding.rule}), but could not be repeated")
    if finding.is_intermittent:
        hint = "if the application chooses that at random, add it to `ignore`"
        return Reason("not-confirmed", f"{wrong} ({finding.shown_broken.values}), but only some of its repeats did", hint=hint)
    if finding.is_of_effects or _is_cleared(finding):
        return None
    headline = f'"{finding.rule}" was false at a deadline and true later, perhaps because other trials delayed the application'
    return Reason("not-confirmed", headline)


def _list_scenario_gaps(log: TrialLog, judge: Judge, findings: list[Finding]) -> Iterator[Reason]:
    """Yield why a bug could not have shown in one scenario."""
    scenario = judge.scenario
    faulted = [trial for trial in judge.trials if trial.injections and trial.injections[0].evidence]
    if not faulted:
        why = "its requests caused no message between services that could be hit"
        yield Reason("fault-not-tested", f"no fault was injected in {scenario.name}", why)
    if scenario.rules:
        yield from _list_unchecked_rules(log, judge, faulted)
        if scenario.has_effects and (reason := _explain_idle_steps(log, judge)):
            yield reason
    elif scenario.has_effects:
        yield from _list_uncompared_effects(judge, faulted)
        yield from _list_missed_changes(log, judge)
    elif judge.outcomes.obstacle:
        yield Reason("not-checked", f"{scenario.name} has no rule, and {judge.outcomes.obstacle}")
    elif any(finding.scenario is scenario for finding in findings):
        yield Reason("not-checked", f"{scenario.name} has no rule, and only a rule can say whether its warning is a bug")


def _list_unchecked_rules(log: TrialLog, judge: Judge, faulted: list[TrialRecord]) -> Iterator[Reason]:
    """Yield the built-in checks that the rules ask for, but that were not applied to all their trials."""
    for check in sorted(CHECK_WORDS.keys() & judge.scenario.rules.values()):
        trials = [trial for trial in faulted if select_check(trial) == check]
        lacks_trials = not trials and not _runs_one_trial(log)
        if lacks_trials or not all(map(judge.outcomes.can_compare, trials)):
            why = judge.outcomes.obstacle or "it needs two or three `do` steps"
            yield Reason("not-checked", f"{judge.scenario.name}: `{check}` cannot be checked", why)


def _explain_idle_steps(log: TrialLog, judge: Judge) -> Reason | None:
    """Return a reason if a scenario's rules could not fail, because its steps do nothing."""
    scenario = judge.scenario
    if expects_no_effect(scenario):
        return None  # doing nothing is what its rules demand
    if judge.list_tables() or judge.list_unstable() or judge.outcomes.shows_effect():
        return None
    fault_free = [trial for trial in judge.trials if not trial.injections]
    requests = [request for trial in fault_free for request in trial.requests]
    has_success = any(request.outcome == "ok" for request in requests)
    if has_success and _is_success_enough(log, scenario, fault_free):
        return None
    how = "had an effect" if has_success else "succeeded or had an effect"
    answers = describe_answers(requests)
    headline = f"no `do` step of {scenario.name} ever {how} (the answers were {answers}), so its rules could not fail"
    return Reason("nothing-observed", headline, hint="is it logged in?")


def _is_success_enough(log: TrialLog, scenario: ScenarioRecord, fault_free: list[TrialRecord]) -> bool:
    """Return True if a successful answer has to stand for an effect: none could be observed, or the rules may be about answers."""
    if log.unseen and not _has_seen(fault_free):
        return True
    # A rule without a text is a Python function, which may read anything.
    return any(not rule or re.search(r"\banswer\b", rule) for rule in scenario.rules.values())


def _has_seen(trials: list[TrialRecord]) -> bool:
    """Return True if a `see` step returned something in one of these trials."""
    return any(trial.deadline and trial.deadline.seen for trial in trials)


def describe_answers(requests: Sequence[Request]) -> str:
    """Return the different kinds of answers that some requests got, without their fields."""
    return ", ".join(dict.fromkeys(request.shape.partition(" {")[0] or request.answer for request in requests))


def _list_uncompared_effects(judge: Judge, faulted: list[TrialRecord]) -> Iterator[Reason]:
    """Yield why the effects of a scenario without rules were not compared, or not in all trials."""
    name = judge.scenario.name
    is_recorded = bool(judge.scenario.routes)  # then it is counted among the requests that were not tested, or named as a guess
    if not is_recorded and not judge.list_tables() and judge.outcomes.obstacle:
        unstable = judge.list_unstable()
        why = f"{_list_some(unstable)} vary between equal trials" if unstable else judge.outcomes.obstacle
        yield Reason("nothing-observed", f"{name} has no rule and no effect that can be compared", why)
    if not all(map(judge.baseline.can_compare, faulted)):
        why = "without rules, at most three different `do` steps can be"
        yield Reason("not-checked", f"the races of {name} were not compared with serial orders", why)
    if any(trial.deadline and trial.deadline.changes is None for trial in faulted):
        yield Reason("not-checked", f"the effects of some trials of {name} could not be read")


def _list_missed_changes(log: TrialLog, judge: Judge) -> Iterator[Reason]:
    """Yield where changes were missed, if a scenario without rules writes there and a difference would count."""
    services, tables = _collect_written(judge)
    for where, why in log.missed.items():
        service, _, table = where.partition(" ")
        spellings = {table.lower(), table.lower().rpartition(".")[2]}  # messages may leave out the schema
        is_written = service in services and (not table or not tables.isdisjoint(spellings))
        is_ignored = any(fnmatchcase(table.lower(), pattern.lower()) for pattern in judge.scenario.ignore)
        if is_written and not is_ignored and not _is_guessed(judge, service, table):
            yield Reason("not-checked", f"{judge.scenario.name} has no rule, and some changes in {where} were missed", why)


def _collect_written(judge: Judge) -> tuple[set[str], set[str]]:
    """Return the services and the tables to which a scenario's fault-free trials write."""
    services: set[str] = set()
    tables = {table.lower() for table in judge.list_tables()}
    for trial in judge.trials:
        if not trial.injections:
            services.update(change.source for change in _get_changes(trial))
            services.update(message.point.receiver for message in trial.messages if message.writes)
            tables.update(table for message in trial.messages for table in message.writes)
    return services, tables


def _get_changes(trial: TrialRecord) -> list[Change]:
    return (trial.deadline and trial.deadline.changes) or []


def _list_unusual_calls(trials: list[TrialRecord]) -> list[str]:
    """Return the calls that no fault-free trial has made, such as an error report, or a charge at another provider."""
    usual: set[str] = set()
    faulted: set[str] = set()
    for trial in trials:
        calls = (change for change in _get_changes(trial) if change.action == "send" and not change.is_temporary)
        (faulted if trial.injections else usual).update(f"{call.table} to {call.source}" for call in calls)
    return sorted(faulted - usual)


def _list_some(names: list[str]) -> str:
    listed = ", ".join(names[:MAX_NAMED])
    return f"{listed} and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else listed


def list_notes(log: TrialLog, findings: list[Finding], has_violations: bool) -> Iterator[str]:
    """Yield what limits the verdict without deciding it."""
    yield from _list_undecided_notes(log, findings)
    untested = _list_untested(log)
    if not has_violations and not log.cut_short:
        untested = untested[1:]  # the first is the reason of the verdict
    yield from map(Reason.text, untested)
    yield from log.unseen
    for where, why in list(log.missed.items())[:MAX_NAMED]:
        yield f"some changes in {where} were missed: {why}"
    for scenario in log.scenarios:
        if not scenario.problem:
            judge = Judge(log, scenario)
            yield from (f"{scenario.name}: {note}" for note in _list_scenario_notes(log, judge, findings))
            yield from _explain_no_comparison(log, judge)
    yield from _list_application_notes(log)


def _list_undecided_notes(log: TrialLog, findings: list[Finding]) -> Iterator[str]:
    """Yield in how many trials a rule could not be evaluated, and which rules were false only beside other trials."""
    problems = [_list_unevaluated(trial) for trial in log.trials if trial.steps]
    if undecided := [Undecided(each[0]) for each in problems if each]:
        yield describe_undecided(undecided, len(problems), "trial")
    for finding in findings:
        if _is_cleared(finding) and not finding.is_warning and not finding.is_of_effects:
            yield f'"{finding.rule}" was false at a deadline while other trials injected faults, and held when that trial ran alone'


def _list_application_notes(log: TrialLog) -> Iterator[str]:
    """Yield what the run has noticed of the application as a whole: blocked connections, unreadable links and services that exited."""
    if log.blocked and not log.on_copy:
        yield "the block on outside connections has ended, so jobs of this run that are still queued may now reach those hosts"
    yield from _list_opaque_notes([message for trial in log.trials for message in trial.messages])
    for name, count in Counter(name for trial in log.trials for name in trial.exited).items():
        yield f"{name} exited by itself after {format_count(count, 'trial')}, and was restarted"


def _list_scenario_notes(log: TrialLog, judge: Judge, findings: list[Finding]) -> Iterator[str]:
    scenario = judge.scenario
    if unstable := judge.list_unstable():
        yield f"not compared, because they vary between equal trials: {_list_some(unstable)}"
    if not log.cut_short and not log.only:
        used = {finding.reason for finding in findings if finding.scenario is scenario}
        yield from (f'the accepted finding "{name}" did not occur' for name, reason in scenario.accept.items() if reason not in used)
    if scenario.rules:
        return
    yield from describe_limits(judge.list_guessed(), judge.list_masked())
    if calls := _list_unusual_calls(judge.trials):
        yield f"sent only after a fault, and so not compared: {_list_some(calls)}"


def _explain_no_comparison(log: TrialLog, judge: Judge) -> Iterator[str]:
    """Yield why the `see` steps of a scenario without other effects were not compared."""
    scenario = judge.scenario
    outcomes = judge.outcomes
    if judge.list_tables() or (scenario.has_effects and not _has_seen(judge.trials)):
        return
    faulted = [trial for trial in judge.trials if trial.injections]
    if faulted and outcomes.obstacle and not log.cut_short:
        yield f"{scenario.name} was not compared with its fault-free trials: {outcomes.obstacle}"
    elif any(len(trial.steps) > 3 and not outcomes.can_compare(trial) for trial in faulted):
        yield f"the races of {scenario.name} were not compared with serial orders: it has more than three `do` steps"


def _list_opaque_notes(messages: list[Message]) -> Iterator[str]:
    opaque = [message.point for message in messages if "opaque" in message.traits]
    if links := sorted({f"{point.sender} -> {point.receiver}" for point in opaque}):
        yield f"{', '.join(links)}: TLS or an unknown protocol, so a point there is just the n-th exchange on the link"
    if any("HTTP/2" not in point.name for point in opaque):
        yield "there, any bytes from the server count as the answer: with gRPC over TLS, a lost answer may come before the work is done"
    if any("(TLS)" in message.point.name for message in messages):
        yield "to get named messages, switch TLS off in the application's client; MySQL 8 and MariaDB from 11.4 offer it by default"


def describe_limits(guessed: list[str], masked: list[str]) -> Iterator[str]:
    """Yield where a name has lowered differences to warnings, and which values are masked because they vary."""
    if guessed:
        yield f"taken for bookkeeping, where a difference is only a warning: {', '.join(guessed)}; {describe_guess(guessed[:1])}"
    if masked:
        yield f"only counted, because their values vary between equal trials: {', '.join(masked)}"


def describe_guess(places: Sequence[str]) -> str:
    """Return that a warning rests on names, and the line that overrules them."""
    return f"that is a guess from names, which data = {json.dumps(list(places), ensure_ascii=False)} overrules"


def _is_guessed(judge: Judge, service: str, table: str) -> bool:
    return judge.weights.weigh_effect(Place(service, table, "add")) is GUESS
