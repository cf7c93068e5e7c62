"""What `search` and `shrink` do once, before their runs on containers or pods: the checks of `run`, and asking for consent."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.admission import STARTUP_LIMIT_S
from splitbrain.harness.core.decisions.hazards import assess_survey
from splitbrain.harness.core.decisions.retries import compute_retry_wait_s
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.experiments.attached_series import AttachedSeries, ClusterState, refuse_parallel_runs
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import inspect_selection, open_system
from splitbrain.harness.run.preparation.fault_consent import FaultChoice, choose_among, choose_for_plan, merge_choices
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.startup import read_ready_timeout
from splitbrain.harness.run.preparation.survey import BROKEN_PREFIX, ProjectReport, describe_independent
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import get_faulted_plan


def open_attached_series(
    request: Request, jobs: int, scheduler: str, named: Collection[str] | None = None, repeated: Sequence[str] = ()
) -> tuple[Plan, AttachedSeries]:
    """Decide as `run` would, and return the plan and the guard of the series. Raise SplitbrainError if it must not start.

    By default, the faults are those of the plan. A series that brings its own has `repeated` them, and the user has `named` some of those.
    """
    refuse_parallel_runs(request.plan, jobs, scheduler)
    with open_system(request) as facts:
        decision = decide(request, facts)
    plan = decision.make_plan()
    faulted = get_faulted_plan(plan)
    has_survey = load_target_class(faulted.target).survey is not Target.survey

    def inspect() -> ClusterState:
        project = inspect_selection(faulted)
        return _summarize(faulted, project, was_detected=has_survey and decision.system is not None)

    state = inspect()
    if state.trouble:
        message = f"the cluster is not healthy, so its recovery from a run could not be checked: {state.trouble}"
        raise SetupError(message, "nothing was touched", "repair it first; `splitbrain look` shows its state")
    if named is None:
        named, choice = set_up(plan).schedule([]).clearance.named, _choose_for_search(plan)
    else:
        choice = choose_among(repeated, plan, state.hazards, named)
    plan = obtain_consent(decision, choice).make_plan()
    limit_s = read_ready_timeout(plan)
    if limit_s is None:
        limit_s = max(scale_limit(STARTUP_LIMIT_S), compute_retry_wait_s(decision.system.retry_s if decision.system else 0.0))
    guard = AttachedSeries(inspect, state._replace(risk=decision.risk), named, request.confirmed, limit_s)
    guard.state = state  # a risk that has arisen since the question is not accepted
    return plan, guard


def _choose_for_search(plan: Plan) -> FaultChoice:
    """Return the faults of a search, which adds those of the mix to the default episodes."""
    choices = [choose_for_plan(plan)]
    if not plan.schedule and not set(plan.nemesis).isdisjoint(defaults.NEMESIS_NAMES):
        choices.append(choose_for_plan(replace(plan, nemesis=[], schedule="mix")))
    merged = merge_choices(choices)
    return merged._replace(unallowed=[name for name in merged.unallowed if name not in plan.nemesis])


def _summarize(plan: Plan, project: ProjectReport, was_detected: bool) -> ClusterState:
    """Return what a series needs from an inspection. `was_detected` says that the system was found before the first run."""
    names = [row.name for system in project.systems for row in system.nodes] + [container.name for container in project.unknown]
    running = frozenset(() if plan.namespace else names)
    target = load_target_class(plan.target)
    if not project.systems:
        trouble = f"{plan.target} is no longer detected there" if was_detected else ""
        return ClusterState(running, trouble, assess_survey(target, None))
    if trouble := describe_independent(project.systems):  # a run has split it
        return ClusterState(running, trouble, assess_survey(target, None))
    system = project.systems[0]
    if target.survey is Target.survey:  # it cannot tell its health
        return ClusterState(running, hazards=system.hazards)
    return ClusterState(running, system.wrong.removeprefix(BROKEN_PREFIX), system.hazards, system.risk)
