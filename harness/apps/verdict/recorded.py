"""What the verdict on recorded requests adds to that on scenarios: findings are named by route, merged and ranked.

A request that could not be tested is counted, but makes the verdict UNKNOWN only if most could not.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.apps.verdict import effects, gaps
from splitbrain.harness.apps.verdict.blame import AGGREGATE, choose_stale_read
from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.findings import Finding
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.apps.verdict.replayed import MEMORY_REASON, SERVER_ERROR, remove_symptom
from splitbrain.harness.apps.verdict.scope import explain_empty_shard
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason
from splitbrain.harness.store.trials import Injection, TrialLog

SEPARATOR = " in "  # in a finding's name, before its routes
EXISTS = re.compile(r"SELECT\s+(NOT\s+)?EXISTS\b", re.IGNORECASE)
RANKS = (*effects.VIOLATIONS, effects.PENDING, effects.HALF_DONE, SERVER_ERROR, effects.OTHER, effects.REDELIVERY, effects.STATUS)
FIXES = {
    effects.RACE: "lock the row when reading it (SELECT ... FOR UPDATE), and write only the columns that change",
    effects.DOUBLE: "send the same idempotency key with every attempt, and deduplicate by it",
    effects.MISSING: "record the later effect in the first one's transaction (an outbox), and acknowledge a job only when it is done",
    effects.REFUSED: "check before writing, or write in one transaction",
    effects.HALF_DONE: "write in one transaction",
    SERVER_ERROR: "catch the conflict, and answer as for the second of two requests in turn",
}
ADDED_FIX = "a unique constraint; or lock the row that the request checks (SELECT ... FOR UPDATE)"
CHECK_FIX = "a conditional update (UPDATE ... WHERE the check holds); or lock the row that the request checks (SELECT ... FOR UPDATE)"
CACHE_FIX = "fill the cache only if the entry has not been invalidated since the read"
LOST_FIX = "an atomic update (SET n = n + 1); or lock the row when reading it (SELECT ... FOR UPDATE)"


def name_routes(routes: Sequence[str]) -> str:
    """Return the name of a request or a pair, which is the same in every recording."""
    return " + ".join(sorted(routes))


def name_finding(finding: Finding) -> str:
    """Return the name that `--trial` and `accept` take: `race: basket_line (more rows) in POST /basket/add/*/`."""
    return f"{finding.rule}{SEPARATOR}{name_routes(finding.scenario.routes)}"


def split_name(name: str) -> tuple[str, str]:
    """Return the difference and the routes of a finding's name. The difference is "" if only routes are given."""
    rule, separator, routes = name.partition(SEPARATOR)
    return (rule, routes) if separator and ": " in rule else ("", name)


def merge_findings(findings: Sequence[Finding]) -> list[list[Finding]]:
    """Return the findings by cause: wrong data, then server errors, then the rest. The first of each list stands for it.

    No name is in two lists, unless only one of them is confirmed.
    """

    def rank(finding: Finding) -> tuple[int, int, int]:
        position = RANKS.index(finding.check) if finding.check in RANKS else len(RANKS)
        return position, len(finding.scenario.routes), -len(_list_symptoms(finding))

    merged: list[list[Finding]] = []
    for finding in sorted(findings, key=rank):
        if group := _find_group(finding, merged):
            group.append(finding)
        else:
            merged.append([finding])
    return merged


def _find_group(finding: Finding, groups: list[list[Finding]]) -> list[Finding] | None:
    """Return the group with a finding's name, or else with its cause. What is accepted or unconfirmed does not stand for what is not."""
    alike = [group for group in groups if (group[0].reason, group[0].is_confirmed) == (finding.reason, finding.is_confirmed)]
    for group in alike:
        if name_finding(finding) in map(name_finding, group):
            return group
    return next((group for group in alike if _has_same_cause(group[0], finding)), None)


def _has_same_cause(first: Finding, other: Finding) -> bool:
    if first.check != other.check:
        return False
    if first.check == effects.RACE and {_get_difference(first).amount, _get_difference(other).amount} == {"more", "less"}:
        return False  # a second row, and a lost update
    if first.check in (effects.SIDE, effects.REDELIVERY):
        return _list_tables(other) <= _list_tables(first)
    has_same_routes = set(first.scenario.routes) == set(other.scenario.routes)  # also a request twice, and two different ones on its route
    if has_same_routes and first.check == effects.RACE:
        return _is_same_race(first, other)
    if first.scenario.routes == other.scenario.routes and first.pattern == other.pattern:
        if first.pattern:
            return _list_tables(other) <= _list_tables(first)
        return _list_symptoms(other) <= _list_symptoms(first)  # nothing else shows that two faults have met the same mistake
    if _list_tables(first) != _list_tables(other):
        return False
    if has_same_routes and first.check in (SERVER_ERROR, effects.STATUS):
        return True
    return _is_in_shared_code(first, other)


def _is_same_race(first: Finding, other: Finding) -> bool:
    symptoms, others = _list_symptoms(first), _list_symptoms(other)
    if others <= symptoms:
        return True
    # A stale copy of a wide row differs in other columns at each point where its request is held.
    is_wide = len(symptoms) > effects.MAX_SYMPTOMS and not _get_difference(other).amount
    return is_wide and not symptoms.isdisjoint(others) and _list_tables(other) <= _list_tables(first)


def _is_in_shared_code(first: Finding, other: Finding) -> bool:
    """Return True for the same fault at the same message: in code that the routes share, or in one request that disturbs several others."""
    if first.pattern != other.pattern or not are_same_faults(first.example.injections, other.example.injections):
        return False
    if len(first.scenario.routes) == len(other.scenario.routes) == 2:
        return _find_held(first) == _find_held(other) and _find_stale_read(first) == _find_stale_read(other)
    return len(first.example.steps) == 1 or _get_difference(first).rows == _get_difference(other).rows


def are_same_faults(injections: Sequence[Injection], others: Sequence[Injection]) -> bool:
    """Return True if two trials had the same faults at the same points."""
    return [(injection.fault, injection.point) for injection in injections] == [(other.fault, other.point) for other in others]


def _find_held(finding: Finding) -> list[str]:
    return [each.text for each in finding.example.requests if each.step == finding.example.steps[0]]


def _find_stale_read(finding: Finding) -> str:
    stale = choose_stale_read(finding.example, _list_tables(finding))
    return stale.list_statements()[0] if stale else ""


def describe_merged(same: Sequence[Finding]) -> dict[str, Any]:
    """Return what the witness of the first finding says about all with its cause."""
    routes = sorted({route for each in same for route in each.scenario.routes})
    return {"names": list(dict.fromkeys(map(name_finding, same))), "routes": routes, "fix": _suggest_fix(same[0])}


def _suggest_fix(finding: Finding) -> str:
    """Return the usual fix for a finding, or ""."""
    if finding.pattern == "cache-aside-race":  # a lock on the row does not cover the later write to the cache
        return CACHE_FIX
    difference = _get_difference(finding)
    if difference.kind != effects.RACE or not difference.amount or difference.lacks_rows:
        return FIXES.get(finding.check, "")
    if difference.amount == "less":
        return LOST_FIX
    # A constraint helps against a row that the check has missed, but not against a value that has changed, such as a stock.
    stale = choose_stale_read(finding.example, _list_tables(finding))
    has_checked_value = stale is not None and stale.read.answer.startswith("1 ") and not stale.staleness.answer_in_turn
    statement = stale.read.statement if stale else ""
    has_row_anyway = AGGREGATE.match(statement) or EXISTS.match(statement)
    return CHECK_FIX if has_checked_value and not has_row_anyway else ADDED_FIX


def list_gaps(log: TrialLog, findings: list[Finding]) -> Iterator[Reason]:
    """Yield the reasons why a run without a violation could have missed one."""
    assert log.recorded is not None
    if log.cut_short:
        yield Reason(CUT_SHORT, "the run ended early", log.cut_short)
    if log.recorded.unplanned:
        yield Reason(
            "not-tried",
            f"the time limit ended the run before {log.recorded.unplanned} requests and pairs",
            hint="raise --time-limit, or choose a smaller --scope or a --shard",
        )
    if reason := explain_empty_shard(log) or _explain_too_little_tested(log):
        yield reason
    else:
        tested = [scenario for scenario in log.scenarios if not scenario.problem]
        yield from gaps.list_gaps(replace(log, scenarios=tested, cut_short=""), findings)


def _explain_too_little_tested(log: TrialLog) -> Reason | None:
    """Return a reason unless at least half of the requests were tested, or all of those that the user has asked for."""
    assert log.recorded is not None
    groups = log.recorded.groups
    only = log.recorded.only
    if not groups and only:
        return Reason("nothing-observed", f"no recorded request has the route of {only}")
    if not groups:
        return Reason("nothing-observed", "no recorded request changed data that can be observed")
    untested = [group for group in groups if group.problem]
    total = sum(group.count for group in groups)
    count = sum(group.count for group in untested)
    tolerated = 0 if only else total / 2
    if count > tolerated:
        share = f"{count} of {format_count(total, 'request')} could not be tested"
        first = untested[0]
        if first.problem in log.unseen and all(group.problem == first.problem for group in untested):
            return Reason("not-tested", f"{share}: {first.problem}", f"the first is {first.route}")
        return Reason("not-tested", f"{share}, such as {first.route}", first.problem)
    if all(scenario.problem for scenario in log.scenarios):
        return Reason("not-tested", f"the recorded requests do not make the pair of {only}")
    return None


def list_notes(log: TrialLog, findings: list[Finding]) -> Iterator[str]:
    """Yield what limits the verdict without deciding it."""
    yield from gaps.list_notes(replace(log, scenarios=[]), findings, has_violations=True)
    # What that would say about each scenario is said once.
    judges = [Judge(log, scenario) for scenario in log.scenarios]
    if unstable := sorted({name for judge in judges for name in judge.list_unstable()}):
        yield f"not compared in some requests, because they vary between equal trials: {', '.join(unstable)}; {MEMORY_REASON}"
    guessed = sorted({name for judge in judges for name in judge.list_guessed()})
    yield from gaps.describe_limits(guessed, sorted({name for judge in judges for name in judge.list_masked()}))
    yield from (f"{each.name} was tested only in part: {each.problem}" for each in log.scenarios if each.problem)


def _get_difference(finding: Finding) -> Difference:
    return finding.shown_broken.difference or Difference(finding.check, (), [])


def _list_symptoms(finding: Finding) -> set[str]:
    difference = finding.first_broken.difference
    return set(difference.tables if difference else ())


def _list_tables(finding: Finding) -> set[str]:
    return set(map(remove_symptom, _list_symptoms(finding)))
