"""Plans the ordinary run that plays one part of an assessment."""

from __future__ import annotations

from msgspec.structs import replace

from splitbrain.harness.core import defaults
from splitbrain.harness.core.failures.declaration import Design, Failure
from splitbrain.harness.core.row_events import ROW_LOAD
from splitbrain.harness.core.target_loading import load_target_class
from splitbrain.harness.experiments.assessment.wishes import explain_unwanted
from splitbrain.harness.run.planning.default_load import find_loss_workload
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.assessment import Part
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import has_database
from splitbrain.harness.store.results import Results

NOT_REACHED = "the run ended before it was finished"
HEALTHY_S = 1.0
HEALTHY_BEFORE_POWER_CUT_S = 2.0  # the disks are synced after the first write, if that comes in this time
IDLE_LIMIT_S = 1.0  # applies if the cluster turns out to lack the row's fault
RECOVERY_T = 10.0  # for the backstop of a row, which must not cut a slow system's recovery short
DISK_FAULTS = frozenset({"power", "disk_full"})


def list_row(request: Request, service: str, failure: Failure, decision: Decision) -> Part:
    """Return the part of a failure before it is played: either with the reason for leaving it out, or as missing."""
    setup = set_up_row(decision, failure)
    design = setup.design_failure()
    omission = explain_omission(failure, setup) or explain_unwanted(request, failure)
    if not omission and (lack := _explain_lack_of_disks(design, setup.plan)):
        return Part(service, failure.name, design.says, not_played=lack, is_missing=request.plan.require_faults)
    return Part(service, failure.name, design.says, not_played=omission or NOT_REACHED, is_missing=not omission)


def set_up_row(decision: Decision, failure: Failure) -> Setup:
    """Return the run of one failure. Raise UsageError if the user's options do not fit the system."""
    request = decision.request
    plan = replace(decision.make_plan(), failure=failure.name, time_limit=IDLE_LIMIT_S, stop_on_anomaly=False, load_style=ROW_LOAD)
    if not request.plan.workload and not request.plan.workload_options:  # such options are meant for the usual workload
        plan = replace(plan, workload=find_loss_workload(load_target_class(plan.target).workloads) or plan.workload)
    # The limits depend on the failure's steps, and those on the system's layout, which only a set-up can tell.
    draft = set_up(replace(plan, round_limit=defaults.ROUND_LIMIT))
    design = draft.design_failure()
    if request.leaves_open("healthy") and not has_database(plan):  # an application's first writes are read back in that time
        plan = replace(plan, healthy=HEALTHY_BEFORE_POWER_CUT_S if "power" in design.faults else HEALTHY_S)
    recovery_s = len(design.lines) * RECOVERY_T * draft.failover_s
    return set_up(replace(plan, round_limit=defaults.ROUND_LIMIT + design.longest_s + recovery_s))


def set_up_episodes(decision: Decision, limit_s: float, untraced: str = "") -> Setup:
    """Return the run of the default episodes. `untraced` says why it must do without tracing."""
    plan = decision.make_plan()
    admission = replace(plan.admission, untraced=untraced)
    return set_up(replace(plan, admission=admission, round_limit=limit_s, time_limit=min(plan.time_limit, limit_s)))


def explain_omission(failure: Failure, setup: Setup) -> str:
    """Return why a row cannot or must not be played, as far as that is known before its run; else ""."""
    design, plan = setup.design_failure(), setup.plan
    if design.inapplicable:
        return design.inapplicable
    if failure.copy_only and plan.is_borrowed:
        return failure.copy_only
    if plan.attach and not plan.admission.inspected:  # the run's own survey decides
        return ""
    clearance = setup.schedule(setup.nodes).clearance
    refusals = (clearance.explain_refusal(fault) for fault in design.faults)
    return next(filter(None, refusals), "")


def _explain_lack_of_disks(design: Design, plan: Plan) -> str:
    """Return why the copy has no disks that can fail, if the failure needs them; else "". Its run would only find that out again."""
    disks = plan.copy.disks if plan.copy is not None else {}
    if disks.get("works", True) or DISK_FAULTS.isdisjoint(design.faults):
        return ""
    return f"{disks['why']}; {disks['mend']}"


def explain_late_omission(design: Design, results: Results) -> str:
    """Return why a row's run has left out its faults, or "" if it has not, or has found a violation without them."""
    if results.valid is False:
        return ""
    if any(reason.code == "recovery-undecided" for reason in results.list_reasons()):  # a full disk can break a node that says nothing
        return ""
    for fault in design.faults:
        facts = results.coverage.get("faults", {}).get(fault, {})
        if not facts.get("possible", True):
            return str(facts["why"])
    return ""
