"""The table of a run of scenarios: for every point and every kind of fault, what came of it. Pairs of faults are not in it."""

from __future__ import annotations

from typing import get_args

from splitbrain.harness.apps.report.facts import read_facts
from splitbrain.harness.apps.verdict.findings import group_findings
from splitbrain.harness.report.outline import INCONCLUSIVE, NOT_REACHED, NOT_TRIED, PASSED, Cell, Table
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import FaultName, TrialLog, TrialRecord

FAULTS: tuple[str, ...] = get_args(FaultName)
LEGEND = (
    "passed: the fault was injected and verified, and every rule held. inconclusive: a rule could not be evaluated, or was false for what "
    "may be another reason. not reached: the message did not occur, or the fault could not be verified. An empty cell: that fault was not "
    "planned there. Pairs of faults are not in this table."
)


def build_point_tables(log: TrialLog, results: Results) -> dict[str, Table]:
    """Return scenario -> its table, with the points in the order of their messages."""
    failed = _list_failed_trials(log, results)
    outcomes = [
        (trial.scenario, str(trial.injections[0].point), str(trial.injections[0].fault), failed.get(trial.number) or _rate_trial(trial))
        for trial in log.trials
        if len(trial.injections) == 1
    ]
    for missed, cell in ((log.coverage.not_reached, NOT_REACHED), (log.coverage.not_tried, NOT_TRIED)):
        for each in missed:
            name = next((one.name for one in log.scenarios if each.point.startswith(f"{one.name}: ")), "")
            outcomes.append((name, each.point.removeprefix(f"{name}: "), each.fault, cell))
    tables: dict[str, Table] = {each.name: {str(one): {} for points in each.points.values() for one in points} for each in log.scenarios}
    for scenario, point, fault, cell in outcomes:
        row = tables.setdefault(scenario, {}).setdefault(point, {})
        row[fault] = min(cell, row.get(fault, cell))
    return {scenario: table for scenario, table in tables.items() if table}


def _rate_trial(trial: TrialRecord) -> Cell:
    if not trial.injections[0].evidence:
        return NOT_REACHED
    return INCONCLUSIVE if trial.deadline is None or trial.deadline.undecided or trial.deadline.broken else PASSED


def _list_failed_trials(log: TrialLog, results: Results) -> dict[int, Cell]:
    """Return trial number -> the first finding or warning of the results that it belongs to."""
    facts = read_facts(results)
    reported = [
        (anomaly, Cell.link(label, number))
        for label, anomalies in (("finding", results.anomalies), ("warning", facts.warnings if facts else []))
        for number, anomaly in enumerate(anomalies, 1)
    ]
    failed: dict[int, Cell] = {}
    for finding in group_findings(log):
        key = finding.scenario.name, finding.rule, finding.pattern
        cell = next((cell for each, cell in reported if (each.key, each.witness.get("rule"), each.kind or "") == key), INCONCLUSIVE)
        if finding.is_warning and not cell.anchor:  # a warning that is not reported marks no trial
            continue
        for trial in finding.trials:
            failed[trial.number] = min(cell, failed.get(trial.number, cell))
    return failed
