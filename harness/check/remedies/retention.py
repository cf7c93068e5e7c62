"""Names the setting that let a primary recycle the log which a broken replica says it needs."""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.timeline.recycled_logs import PrimaryLog, list_primary_logs
from splitbrain.harness.core.verdicts.fixes import Fix, Risk
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.store.results import Results

RECYCLED_LOG = "recycled-log"  # the mechanism of these fixes


def select_retention_fixes(case: Case, results: Results, successors: Collection[str]) -> list[Fix]:
    """Return a fix for each risk whose symptom a broken node shows. The `successors` of a primary need it too."""
    broken = [anomaly for anomaly in results.anomalies if anomaly.type == "not-recovered" and "node" in anomaly.witness]
    primaries_by_risk: dict[Risk, set[str]] = {}
    for log in list_primary_logs(case.timeline.faults):
        if log.outcome.risk is not None and any(_shows_symptom(case, anomaly, log) for anomaly in broken):
            primaries_by_risk.setdefault(log.outcome.risk, set()).add(log.node)
    return [_make_fix(risk, sorted(primaries.union(successors))) for risk, primaries in primaries_by_risk.items()]


def _shows_symptom(case: Case, anomaly: Anomaly, log: PrimaryLog) -> bool:
    """A node that is broken for another reason, such as its start script, says nothing about the log."""
    symptom = log.outcome.symptom
    if not symptom:
        return False
    if symptom in str(anomaly.witness.get("says")):
        return True
    lines = case.context.service_lines
    if lines is None:
        return False
    return any(symptom in line.text for line in lines.read_node(anomaly.witness["node"], log.time, case.context.log.end))


def _make_fix(risk: Risk, nodes: list[str]) -> Fix:
    return Fix(risk.says, risk.action, RECYCLED_LOG, cost=risk.cost, nodes=nodes if risk.change else [], change=risk.change)
