"""Advises on a row in which nobody replaced the primary, or in which writes stopped without the coordinators or one replica."""

from __future__ import annotations

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.remedies.fixes import list_outage_risks
from splitbrain.harness.check.timeline.inquiries import list_missed_takeovers
from splitbrain.harness.core.events.primaries import NoFailoverManager, PrimaryDemoted
from splitbrain.harness.core.failures import get_expectation
from splitbrain.harness.core.failures.coordinators import COORDINATOR_DOWN
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.protocols.failover_managers import NO_COORDINATOR, NO_FAILOVER
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.accepted_rows import OUTAGE_TYPES
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

REPLICA_RESTART = "replica-restart"
NEEDS_SERVICES = Change(obstacle="it needs further services")
SPREAD_COORDINATORS = Fix(
    "writes need the coordinators",
    "Run at least three of them, on different machines, so that one failure does not take their majority",
    NO_COORDINATOR,
    cost="more machines to run, and writes still stop if their majority fails",
    change=NEEDS_SERVICES,
)


def add_failover_advice(case: Case, plan: Plan, results: Results) -> None:
    """Add the fix of a finding, and the cure of an outage that fails nothing. The results must have the faults' costs."""
    if plan.load_style != ROW_LOAD:
        return
    cures = []
    for missed in list_missed_takeovers(case.timeline):
        diagnosis = missed.inquiry.diagnosis
        if diagnosis.fix is not None and diagnosis.is_intended:
            cures.append(diagnosis.fix)
        elif diagnosis.fix is not None and NO_FAILOVER in results.broken:
            results.fixes.append(diagnosis.fix)
    if any(map(_has_stopped_writes, results.availability)):
        cures += _list_outage_cures(case, plan, results)
    if set(results.broken).isdisjoint(OUTAGE_TYPES):
        results.cures += cures
    else:
        results.fixes += cures


def _has_stopped_writes(cost: FaultCost) -> bool:
    """Return whether writes stopped during a fault, and did not resume before its heal."""
    if cost.writes is None or cost.healing_s is None or not cost.writes.down_s:
        return False
    return cost.writes.from_s < cost.healing_s <= cost.writes.to_s


def _list_outage_cures(case: Case, plan: Plan, results: Results) -> list[Fix]:
    if plan.failure == COORDINATOR_DOWN:
        demotions = [event.cure for event in case.context.log.select(PrimaryDemoted)]
        return demotions or [SPREAD_COORDINATORS]
    expects_takeover = get_expectation(plan.failure) is Expectation.TAKEOVER
    cures = list_outage_risks(case.context.log) if expects_takeover or plan.failure == REPLICA_RESTART else []
    is_replaced = any(cost.new_primary for cost in results.availability)  # by something that the survey has missed
    if expects_takeover and not is_replaced:
        cures += [_advise_manager(event.usual_manager) for event in case.context.log.select(NoFailoverManager)]
    return cures


def _advise_manager(example: str) -> Fix:
    action = f"For a failover, add a manager such as {example}" if example else "For a failover, add a failover manager"
    cost = "more services to run; clients must find the new primary, and a failover to an asynchronous replica can lose writes"
    return Fix("no failover manager was found, so no replica is promoted", action, NO_FAILOVER, cost=cost, change=NEEDS_SERVICES)
