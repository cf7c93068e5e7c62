"""Plans the ordinary run that plays one part of an assessment."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.jobs.case import read_recorded_case
from splitbrain.harness.check.timeline.sequences import list_sequels
from splitbrain.harness.core.decisions.system_files import list_workloads
from splitbrain.harness.core.failures.declaration import Design, Failure
from splitbrain.harness.core.nemesis.fault_gate import NOT_ALLOWED
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.protocols.copies import NO_VOLUME
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.experiments.assessment.wishes import explain_unwanted_row
from splitbrain.harness.run.planning.default_load import find_loss_workload
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.survey import SystemReport
from splitbrain.harness.store.assessment import Obstacle, Part
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import has_database, make_target
from splitbrain.harness.store.results import Results

NOT_REACHED = "the run ended before it was finished"
HEALTHY_S = 1.0
HEALTHY_BEFORE_POWER_CUT_S = 2.0  # the disks are synced after the first write, if that comes in this time
IDLE_LIMIT_S = 1.0  # applies if the cluster turns out to lack the row's fault
RECOVERY_T = 10.0  # for the backstop of a row, which must not cut a slow system's recovery short
DISK_FAULTS = frozenset({"power", "disk_full"})
TARGETS_FAULTS = frozenset({"log_recycling"})  # the target has the mechanism, and not the machine
PROJECT_FAULTS = frozenset({"address_change", "compose_down", "host_restart", "process_crash"})  # nodes that a run creates have none


class Omission(NamedTuple):
    """Why a row is not played. Without an `obstacle`, it does not apply. `was_tried` is true if only its run could tell."""

    why: str
    obstacle: Obstacle = ""
    was_tried: bool = False

    def record(self, part: Part, plan: Plan) -> None:
        """Put it into the part of a row that the user's plan has not left out."""
        is_named = self.obstacle == "guard" and part.failure in plan.selected_failures
        part.not_played, part.obstacle = self.why, self.obstacle
        part.is_missing = self.obstacle == "machine" or is_named or (self.was_tried and plan.require_faults)


def list_row(request: Request, service: str, failure: Failure, decision: Decision) -> Part:
    """Return the part of a failure before it is played: either with the reason for leaving it out, or as missing."""
    setup = set_up_row(decision, failure)
    design = setup.design_failure()
    row, unwanted = Part(service, failure.name, design.says), explain_unwanted_row(request, service, failure)
    omission = find_omission(failure, setup)
    if unwanted:  # consent alone would not bring such a row
        return replace(row, not_played=omission.why if omission and omission.why != NOT_ALLOWED else unwanted)
    if omission := omission or _find_lack_of_disks(design, setup.plan, decision.system):
        omission.record(row, request.plan)
        return row
    return replace(row, not_played=NOT_REACHED, is_missing=True)


def set_up_row(decision: Decision, failure: Failure, former_primary: str = "") -> Setup:
    """Return the run of one failure. `former_primary` is as in `Layout`. Raise UsageError if the user's options do not fit the system."""
    request = decision.request
    plan = replace(decision.make_plan(), failure=failure.name, time_limit=IDLE_LIMIT_S, stop_on_anomaly=False, load_style=ROW_LOAD)
    plan = replace(plan, admission=replace(plan.admission, former_primary=former_primary))
    plan = _route_load(plan, decision)
    if not request.plan.workload and not request.plan.workload_options:  # such options are meant for the usual workload
        plan = replace(plan, workload=find_loss_workload(list_workloads(make_target(plan))) or plan.workload)
    # The limits depend on the failure's steps, and those on the system's layout, which only a set-up can tell.
    draft = set_up(replace(plan, round_limit=defaults.ROUND_LIMIT))
    design = draft.design_failure()
    if failure.name in request.named_rows:  # that allows its faults only in this row
        plan = replace(plan, admission=replace(plan.admission, allow_faults=(*plan.admission.allow_faults, *design.faults)))
    if request.leaves_open("healthy") and not has_database(plan):  # an application's first writes are read back in that time
        plan = replace(plan, healthy=HEALTHY_BEFORE_POWER_CUT_S if "power" in design.faults else HEALTHY_S)
    recovery_s = len(design.lines) * RECOVERY_T * draft.failover_s
    return set_up(replace(plan, round_limit=defaults.ROUND_LIMIT + design.longest_s + recovery_s))


def _route_load(plan: Plan, decision: Decision) -> Plan:
    """Return a row's plan with the project's way in. An override may move that, so its row goes directly to the servers."""
    if plan.service:  # that of one among several systems
        plan = replace(plan, service=list(dict.fromkeys([*plan.service, *(proxy.service for proxy in plan.admission.proxies)])))
    return plan if plan.via or plan.failure == APPLY else replace(plan, via=decision.way_in.via)


def set_up_episodes(decision: Decision, limit_s: float, untraced: str = "") -> Setup:
    """Return the run of the default episodes. `untraced` says why it must do without tracing."""
    plan = decision.make_plan()
    admission = replace(plan.admission, untraced=untraced)
    return set_up(replace(plan, admission=admission, round_limit=limit_s, time_limit=min(plan.time_limit, limit_s)))


def find_omission(failure: Failure, setup: Setup) -> Omission | None:
    """Return why a row cannot or must not be played, as far as that is known before its run."""
    design, plan = setup.design_failure(), setup.plan
    if design.inapplicable:
        return Omission(design.inapplicable)
    if failure.copy_only and plan.is_borrowed:
        return Omission(failure.copy_only, "guard")
    if plan.attach and not plan.admission.inspected:  # the run's own survey decides
        return None
    clearance = setup.schedule(setup.nodes).clearance
    for fault in design.faults:
        if why := clearance.explain_refusal(fault):
            return Omission(why, "guard" if fault in clearance.withheld else "")
    return None


def _find_lack_of_disks(design: Design, plan: Plan, system: SystemReport | None) -> Omission | None:
    """Return why the copy has no disks that can fail, if the failure needs them. Its run would only find that out again."""
    disks = plan.copy.disks if plan.copy is not None else {}
    if disks.get("works", True) or DISK_FAULTS.isdisjoint(design.faults):
        return None
    has_no_files = disks["why"] == NO_VOLUME and system is not None and not any(row.data_folders for row in system.nodes)
    return Omission(f"{disks['why']}; {disks['mend']}", "" if has_no_files else "machine", was_tried=True)


def find_missed_state(failure: Failure, results: Results, run: Path) -> Omission | None:
    """Return why a row's run has not reached the state that it starts from; None if it has, or is not valid for another reason."""
    if failure.starts_from is None or not failure.starts_from.needs_writes or results.valid is not True:
        return None
    case = read_recorded_case(run)
    sequels = list_sequels(case.timeline)
    if sequels and not sequels[0].count_writes_between(case.timeline, case.context.read_only):
        return Omission("no other node accepted writes while the primary was away", was_tried=True)
    return None


def find_late_omission(design: Design, plan: Plan, results: Results) -> Omission | None:
    """Return why a row's run has left out its faults; None if it has not, or has found a violation without them."""
    if results.valid is False:
        return None
    if any(reason.code == "recovery-undecided" for reason in results.list_reasons()):  # a full disk can break a node that says nothing
        return None
    for fault in design.faults:
        facts = results.coverage.get("faults", {}).get(fault, {})
        if facts.get("possible", True):
            continue
        applies = fault not in TARGETS_FAULTS and (bool(plan.attach) or fault not in PROJECT_FAULTS)
        obstacle: Obstacle = "guard" if facts.get("withheld") else "machine" if facts.get("lacking") and applies else ""
        return Omission("; ".join([str(facts["why"]), *results.left_behind]), obstacle, was_tried=True)
    return None
