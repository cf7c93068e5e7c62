"""Lists the further explanations of a verdict on a run: what it tested, and what happened when its anomalies arose.

Later steps read what earlier ones have added.
"""

from __future__ import annotations

from pathlib import Path

from splitbrain.harness.check.explaining.step import Explanation
from splitbrain.harness.check.explanations.behind import explain_application
from splitbrain.harness.check.explanations.circumstances import annotate_causes
from splitbrain.harness.check.explanations.load_rate import add_load_rate
from splitbrain.harness.check.explanations.new_lines import add_new_lines
from splitbrain.harness.check.explanations.proxy_starts import add_proxy_start_fixes, add_route_loop_fixes
from splitbrain.harness.check.explanations.row_anomalies import explain_row_anomalies
from splitbrain.harness.check.explanations.run_facts import add_run_facts
from splitbrain.harness.check.explanations.run_failures import note_failures
from splitbrain.harness.check.explanations.run_settings import add_event_summary, add_settings
from splitbrain.harness.check.explanations.statements import annotate_statements
from splitbrain.harness.check.explanations.unreached import list_unreached
from splitbrain.harness.check.interface.inside import add_inside_gaps
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.known.known_findings import match_known_finding
from splitbrain.harness.check.losses.fault_costs import add_fault_costs
from splitbrain.harness.check.remedies.addresses import add_address_fixes, add_subnet_fix
from splitbrain.harness.check.remedies.failovers import add_failover_advice
from splitbrain.harness.check.remedies.fixes import select_fixes
from splitbrain.harness.check.remedies.forced_stops import add_forced_stop_cure
from splitbrain.harness.check.remedies.hosts import explain_hosts
from splitbrain.harness.check.remedies.returned_primaries import explain_returned_primary
from splitbrain.harness.check.remedies.rollbacks import explain_loss_after_failover
from splitbrain.harness.check.remedies.volumes import add_volume_fixes
from splitbrain.harness.check.restarts.applied_change import explain_applied_change
from splitbrain.harness.check.restarts.left_down import add_left_down
from splitbrain.harness.check.restarts.stays_down import explain_reboots
from splitbrain.harness.check.restarts.while_away import explain_restarts_meanwhile
from splitbrain.harness.check.safeguards.doubtful_replies import describe_doubtful_replies
from splitbrain.harness.check.timeline.scenes import add_stale_reads, count_in_rows
from splitbrain.harness.core.verdicts.fault_costs import MEASURED_TYPES, NONLINEARIZABLE, STALE_READ
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.results import Results

SIGHTINGS = "sightings"  # in `History.shared`: what the search for causes leaves for the table of fault costs


def _read_own_plan(evidence: Evidence) -> Plan:
    return read_plan(Path(evidence.case.path, "plan.toml"))


def _add_causes(evidence: Evidence, results: Results) -> None:
    case = evidence.case
    logs = Path(case.path, "logs")
    case.history.shared[SIGHTINGS] = annotate_causes(case.timeline, case.context.nodes, results, logs, evidence.verdicts.values())


def _add_costs(evidence: Evidence, results: Results) -> None:
    add_fault_costs(evidence.case, results)
    sightings = evidence.case.history.shared.pop(SIGHTINGS, ())
    stale_spans = evidence.case.history.shared.pop(STALE_READ, ())
    if results.tested.get("scheduled") and results.availability:
        if results.valid is False and NONLINEARIZABLE in results.broken:
            sightings = add_stale_reads(sightings, stale_spans, evidence.case.timeline)
        has_losses = any(row.lost for row in results.availability)
        counted = MEASURED_TYPES | ({"lost-write"} if has_losses else set())
        count_in_rows((each for each in sightings if each.type not in counted), results.availability)


def _add_facts(evidence: Evidence, results: Results) -> None:
    case = evidence.case
    if doubts := describe_doubtful_replies(case.history):
        results.tested["doubts"] = doubts
    add_run_facts(results, evidence.events, Path(case.path), case.timeline.polls)  # reads `example`, and extends `tested`
    add_inside_gaps(results)


def _add_fixes(evidence: Evidence, results: Results) -> None:
    results.fixes = select_fixes(evidence.case, results)
    add_volume_fixes(evidence.events, results)
    add_address_fixes(evidence.events, results)
    add_subnet_fix(evidence.case.context, results)


def _add_restart_fixes(evidence: Evidence, results: Results) -> None:
    if results.valid is False:
        plan = _read_own_plan(evidence)
        explain_loss_after_failover(evidence.case, plan.target, results)
        explain_returned_primary(evidence.case, results)
        add_proxy_start_fixes(evidence.case, plan.failure, results)


def _add_failover_advice(evidence: Evidence, results: Results) -> None:
    plan = _read_own_plan(evidence)
    add_failover_advice(evidence.case, plan, results)
    add_forced_stop_cure(evidence.case, plan.failure, results)


def _add_restarts(evidence: Evidence, results: Results) -> None:
    add_left_down(results, evidence.case.context, evidence.case.timeline)
    explain_reboots(results, evidence.case.context)
    add_route_loop_fixes(evidence.case, results)


def _add_known_finding(evidence: Evidence, results: Results) -> None:
    if results.valid is False:
        results.known = match_known_finding(_read_own_plan(evidence), results)  # it drops one that contradicts the fixes


def _add_unreached(evidence: Evidence, results: Results) -> None:
    results.unreached = list_unreached(results, evidence.case.timeline, Path(evidence.case.path, "logs"))


EXPLANATIONS = [
    Explanation("the list of the run's own failures", lambda evidence, results: note_failures(results, evidence.events)),
    Explanation("the summary of the events", lambda evidence, results: add_event_summary(results, evidence.events)),
    Explanation("the search for causes", _add_causes),
    Explanation("the summary of the settings", lambda evidence, results: add_settings(results, evidence, _read_own_plan(evidence))),
    Explanation("the measurement of the rate", lambda evidence, results: add_load_rate(evidence.case, results)),
    Explanation("the summary of the events", _add_facts),
    Explanation("the table of fault costs", _add_costs),
    Explanation(
        "the comparison with the database", lambda evidence, results: explain_application(evidence.case.history, evidence.events, results)
    ),
    Explanation("the search for a fix", _add_fixes),
    Explanation("the search for a fix of a restart", _add_restart_fixes),
    Explanation("the advice on failovers", _add_failover_advice),
    Explanation("the advice on hosts", explain_hosts),
    Explanation("the summary of the anomalies", lambda _, results: explain_row_anomalies(results)),
    Explanation("the comparison with the restart policies", _add_restarts),
    Explanation("the summary of the restarts", lambda evidence, results: explain_restarts_meanwhile(evidence.case, results)),
    Explanation("the summary of the change", lambda evidence, results: explain_applied_change(results, evidence.events)),
    Explanation("the comparison of the logs", lambda evidence, results: add_new_lines(evidence.case, results)),
    Explanation("the comparison with known findings", _add_known_finding),
    Explanation("the list of what was not reached", _add_unreached),
    Explanation(
        "the search for SQL statements", lambda evidence, results: annotate_statements(evidence.case.history, evidence.events, results)
    ),
]
