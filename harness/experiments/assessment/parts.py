"""Plans the ordinary run that plays one part of an assessment."""

from __future__ import annotations

from msgspec.structs import replace

from splitbrain.harness.core import defaults
from splitbrain.harness.core.target_loading import load_target_class
from splitbrain.harness.run.planning.default_load import find_loss_workload
from splitbrain.harness.run.planning.failures import TAKEOVER_T, Failure
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.store.assessment import POWER_CUT
from splitbrain.harness.store.resolve import has_database
from splitbrain.harness.store.results import Results

HEALTHY_S = 1.0
HEALTHY_BEFORE_POWER_CUT_S = 2.0  # the disks are synced after the first write, if that comes in this time
IDLE_LIMIT_S = 1.0  # applies if the cluster turns out to lack the row's fault
RECOVERY_T = 10.0  # for the backstop of a row, which must not cut a slow system's recovery short


def set_up_row(decision: Decision, failure: str) -> Setup:
    """Return the run of one failure. Raise UsageError if the user's options do not fit the system."""
    request = decision.request
    plan = replace(decision.make_plan(), failure=failure, time_limit=IDLE_LIMIT_S, stop_on_anomaly=False, load_style="")
    if not request.plan.workload and not request.plan.workload_options:  # such options are meant for the usual workload
        plan.workload = find_loss_workload(load_target_class(plan.target).workloads) or plan.workload
    if request.leaves_open("healthy") and not has_database(plan):  # an application's first writes are read back in that time
        plan.healthy = HEALTHY_BEFORE_POWER_CUT_S if failure == POWER_CUT else HEALTHY_S
    plan.round_limit = defaults.ROUND_LIMIT
    setup = set_up(plan)
    plan.round_limit += setup.design_failure().line["at"] + (TAKEOVER_T + RECOVERY_T) * setup.failover_s
    return setup


def set_up_episodes(decision: Decision, limit_s: float, untraced: str = "") -> Setup:
    """Return the run of the default episodes. `untraced` says why it must do without tracing."""
    plan = decision.make_plan()
    plan.admission = replace(plan.admission, untraced=untraced)
    return set_up(replace(plan, round_limit=limit_s, time_limit=min(plan.time_limit, limit_s)))


def explain_omission(setup: Setup) -> str:
    """Return why a row cannot or must not be played, as far as that is known before its run; else ""."""
    failure, plan = setup.design_failure(), setup.plan
    if failure.inapplicable:
        return failure.inapplicable
    if plan.failure == POWER_CUT and plan.is_borrowed:
        return "only a copy has disks that can lose power: --compose FILE"
    if plan.attach and not plan.admission.inspected:  # the run's own survey decides
        return ""
    return str(setup.schedule(setup.nodes).clearance.explain_refusal(failure.fault))


def explain_late_omission(failure: Failure, results: Results) -> str:
    """Return why a row's run has left out its fault, or "" if it has not, or has found a violation without it."""
    facts = results.coverage.get("faults", {}).get(failure.fault, {})
    if results.valid is False or facts.get("possible", True):
        return ""
    return str(facts["why"])
