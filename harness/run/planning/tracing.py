"""Decides whether a run traces its nodes for crashes at rare file operations. The user has not asked for that, so it must break nothing."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from splitbrain.harness.check.rules.tracing_harm import find_refused_sudo
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import Places, TracedStartFailed
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.points import MIN_PLACES_LIMIT_S, PLACES
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.protocols.target import Target, get_limitations
from splitbrain.harness.run.planning.reach import COPY_STEP
from splitbrain.harness.store.events import EventLog, read_events
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import has_database


def explain_untraced(plan: Plan, target: Target, cluster: type[Cluster]) -> str:
    """Return why the plan's nodes are not traced, or what would change that; "" if they may be."""
    if plan.admission.untraced:
        return plan.admission.untraced
    if plan.is_borrowed:
        return COPY_STEP
    if not cluster.traces_calls:
        return f"the {plan.cluster} cluster cannot trace system calls"
    if plan.keep and not cluster.holds:
        return "omit --keep, since traced containers end with the run"
    if has_database(plan):
        return "test the database alone, since tracing begins with its restart"
    if why := plan.admission.unsuitable.get("kill"):
        return f"tracing begins with a restart, and {why}"
    if plan.copy is not None and plan.copy.jobs:
        return f"tracing needs new containers, which could lose what the one-shot service {plan.copy.jobs[0]} has set up"
    if why := get_limitations(target).manual_restart:
        return why
    return "the nodes have no files" if isinstance(target, MessageTarget) else ""


def explain_default_without_places(plan: Plan) -> str:
    """Return what keeps the default from crashing nodes at places, even if they can be traced; or ""."""
    if not plan.crash_places:
        return "set crash_places = true in the plan"
    if excluded := sorted({PLACES, "kill"}.intersection(plan.excluded_faults)):
        return f"omit -{excluded[0]} from --nemesis"
    if plan.compose_files and not plan.has_only_default_faults:  # an upgrade, for example, would replace the traced containers
        return "--nemesis default"
    if plan.max_latency:
        return "omit --max-latency, since tracing and held threads slow requests down"
    if plan.set_up:
        return "--schedule rare-places, if --set-up changes only volumes: tracing needs new containers"
    if plan.max_fault_phase_s < MIN_PLACES_LIMIT_S:
        return f"--nemesis default --time-limit {MIN_PLACES_LIMIT_S:g}"
    return ""


def check_traced_start(logs: Path, events: Events) -> None:
    """Raise SetupError if tracing has broken a step of an entry script, which may have gone on without it."""
    if problem := find_refused_sudo(logs, events):
        raise SetupError(problem)


def read_start_failure(folder: Path) -> str:
    """Return why the run in this folder has to be made again without tracing, or ""."""
    failure = read_events(folder / "events.jsonl").first(TracedStartFailed)
    return failure.says if failure else ""


@asynccontextmanager
async def count_places(driver: Any, events: EventLog) -> AsyncIterator[None]:
    """Look for rare calls during the block, if the schedule waits for them. Then record which places were seen and tried."""
    if not driver.awaits_rare_calls or driver.untraced:
        yield
        return
    await driver.triggers.list_places()  # those of the first start and of the set-up will not come again
    yield
    seen, tries = await driver.triggers.list_places(), driver.triggers.tries.on_held_node
    events.emit(Places(seen, tried={place: tries[place] for place in seen if place in tries}))
