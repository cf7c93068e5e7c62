"""Decides from a request whether a run is an assessment, and whether the default episodes follow it."""

from __future__ import annotations

import os
import shlex

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import catalog, list_failure_names
from splitbrain.harness.core.failures.declaration import Failure
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan

ASSESS_OPTION = f"--nemesis {defaults.ASSESS}"
LEFT_OUT = "left out by --nemesis"
NOT_REHEARSED = "no fix is tried on it"
NOT_NAMED = f"on a running system, only by name: {ASSESS_OPTION},NAME"


def check_wishes(request: Request) -> None:
    """Raise UsageError if the request asks for an assessment and for something that excludes one. This needs no running system."""
    plan = request.plan
    if not may_assess(request):
        refuse_row_options(request)
    _check_jobs(request)
    if APPLY in plan.selected_failures and not plan.apply:
        raise UsageError(f"the row {APPLY} needs an override", way_out="add --apply FILE")
    if defaults.ASSESS not in plan.nemesis:
        return
    if others := [name for name in plan.nemesis if name not in (defaults.ASSESS, *defaults.NEMESIS_NAMES, *plan.selected_failures)]:
        hint = f"make two runs, or select among its failures: {', '.join(list_failure_names())}"
        raise UsageError(f"an assessment plays each failure alone, so {others[0]} cannot be added", way_out=hint)
    if all(failure.name in plan.excluded_faults for failure in list_failures(plan)):
        raise UsageError("--nemesis leaves out every failure of the assessment", way_out="--nemesis default plays only the episodes")
    if "time_limit" in request.explicit:
        raise UsageError("an assessment has no time limit, since each of its rows must finish", way_out="leave out --time-limit")
    if plan.urls:
        raise UsageError("an assessment stops servers, which a run by URL cannot do", way_out="name their project with --compose")
    if plan.keep and not plan.attach:
        raise UsageError("each row of this assessment has a cluster of its own, so none can be kept", way_out="leave out --keep")


def _check_jobs(request: Request) -> None:
    if request.jobs is None or request.jobs == 1:
        return
    if request.jobs < 1:
        raise UsageError(f"--jobs {request.jobs} is not a number of rows", way_out="use --jobs 1 or more")
    if not request.plan.compose_files:
        raise UsageError("only copies of a Compose file can play several rows at once", way_out="leave out --jobs, or use --compose FILE")


def refuse_row_options(request: Request) -> None:
    """Raise UsageError if a run that is no assessment has --accept, --apply, or several --jobs."""
    hint = f"leave it out, or use {ASSESS_OPTION} without --schedule and --time-limit"
    if "accept" in request.explicit:
        raise UsageError("--accept applies only to an assessment and to recorded requests", way_out=hint)
    refuse_override(request.plan)
    if request.jobs not in (None, 1):
        raise UsageError("--jobs applies only to the rows of an assessment", way_out=hint)


def refuse_override(plan: Plan) -> None:
    """Raise UsageError if a run that is no assessment has --apply, which it would never apply."""
    if plan.apply and plan.failure != APPLY:  # that is the replay of its row
        files = shlex.join(word for file in plan.after_change().compose_files for word in ("-f", os.path.relpath(file)))
        raise UsageError("--apply needs an assessment", way_out=f"test only the changed project: {files}; or use {ASSESS_OPTION}")


def may_assess(request: Request) -> bool:
    """Return whether the run is an assessment: the user has asked for one, or has left all about the faults on some containers open."""
    return defaults.ASSESS in request.plan.nemesis or request.implies_assessment


def wants_episodes(request: Request) -> bool:
    """Return whether the default episodes follow an assessment that finds nothing."""
    nemesis = request.plan.nemesis
    return defaults.ASSESS not in nemesis or not set(nemesis).isdisjoint(defaults.NEMESIS_NAMES)


def wants_rehearsal(request: Request) -> bool:
    """Return whether the fixes are rehearsed after an assessment that finds something. That stands in for the episodes."""
    return wants_episodes(request) and not request.plan.stop_on_anomaly


def insists_on_episodes(request: Request) -> bool:
    """Return whether the user has asked for the episodes by name. Who omits a failure names them only to keep the rest as usual."""
    plan = request.plan
    omits_failure = not set(plan.excluded_faults).isdisjoint(list_failure_names())
    return not omits_failure and not set(plan.nemesis).isdisjoint(defaults.NEMESIS_NAMES)


def list_failures(plan: Plan) -> list[Failure]:
    """Return the failures that the assessment accounts for. Without an override, there is nothing to say about `apply`."""
    has_hosts = plan.copy is not None and bool(plan.copy.hosting)
    failures = [failure for failure in catalog.FAILURES if failure.name != APPLY or plan.apply]
    return [failure for failure in failures if has_hosts or not failure.needs_hosts or failure.name in plan.selected_failures]


def wants_changed_project(request: Request) -> bool:
    """Return whether anything is to be played after the row `apply`."""
    others = [failure for failure in list_failures(request.plan) if failure.name != APPLY]
    return wants_episodes(request) or not all(explain_unwanted(request, failure) for failure in others)


def explain_unwanted_row(request: Request, service: str, failure: Failure) -> str:
    """Return why the request leaves out a failure of this service, or ""."""
    is_needed = request.only_rows is None or failure.name == APPLY or (service, failure.name) in request.only_rows
    return explain_unwanted(request, failure) if is_needed else NOT_REHEARSED


def explain_unwanted(request: Request, failure: Failure) -> str:
    """Return why the user's options leave a failure out, or ""."""
    plan = request.plan
    if failure.name in plan.excluded_faults:
        return LEFT_OUT
    if failure.name == APPLY:  # --apply has asked for it
        return ""
    if plan.selected_failures:
        return "" if failure.name in plan.selected_failures else LEFT_OUT
    return NOT_NAMED if failure.must_be_named and plan.is_borrowed else ""
