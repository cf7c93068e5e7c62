"""Decides from a request whether a run is an assessment, and whether the default episodes follow it."""

from __future__ import annotations

from splitbrain.harness.core import defaults
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.run.preparation.decision import implies_default_faults
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request

ASSESS_OPTION = f"--nemesis {defaults.ASSESS}"


def check_wishes(request: Request) -> None:
    """Raise UsageError if the request asks for an assessment and for something that excludes one. This needs no running system."""
    plan = request.plan
    if not may_assess(request):
        refuse_accepted_rows(request)
    if defaults.ASSESS not in plan.nemesis:
        return
    if others := [name for name in plan.nemesis if name not in (defaults.ASSESS, *defaults.NEMESIS_NAMES)]:
        raise UsageError(f"an assessment plays each failure alone, so {others[0]} cannot be added", way_out="make two runs")
    if "time_limit" in request.explicit:
        raise UsageError("an assessment has no time limit, since each of its rows must finish", way_out="leave out --time-limit")
    if plan.urls:
        raise UsageError("an assessment stops servers, which a run by URL cannot do", way_out="name their project with --compose")
    if plan.keep and not plan.attach:
        raise UsageError("each row of this assessment has a cluster of its own, so none can be kept", way_out="leave out --keep")


def refuse_accepted_rows(request: Request) -> None:
    """Raise UsageError if a run that is no assessment has --accept."""
    if "accept" in request.explicit:
        hint = f"leave it out, or use {ASSESS_OPTION} without --schedule and --time-limit"
        raise UsageError("--accept applies only to an assessment and to recorded requests", way_out=hint)


def may_assess(request: Request) -> bool:
    """Return whether the user has asked for an assessment, or has left all about the faults on some containers open."""
    if defaults.ASSESS in request.plan.nemesis:
        return True
    is_in_docker = request.has_containers and not request.plan.namespace
    return is_in_docker and all(map(request.leaves_open, ("nemesis", "schedule", "time_limit")))


def wants_assessment(request: Request, facts: Facts) -> bool:
    """Return whether the run is an assessment."""
    if defaults.ASSESS in request.plan.nemesis:
        return True
    return may_assess(request) and implies_default_faults(request.plan.target, facts)


def wants_episodes(request: Request) -> bool:
    """Return whether the default episodes follow an assessment that finds nothing."""
    return set(request.plan.nemesis) != {defaults.ASSESS}
