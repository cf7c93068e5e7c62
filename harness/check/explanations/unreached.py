"""Lists what a valid run did not reach, the most valuable first, each with the step that would reach it. This changes no verdict."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.stalls import get_stalls
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import Places, ReachDeclared
from splitbrain.harness.core.events.load import LeaderReads
from splitbrain.harness.core.events.primaries import GroupsFound
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.protocols.fault_backend import NO_STALLS
from splitbrain.harness.core.protocols.points import PLACES
from splitbrain.harness.core.records.reach import SUBJECTS, Reach, Unreached
from splitbrain.harness.store.logs import RunLogs, ServiceLines
from splitbrain.harness.store.results import Results

DELETING_OPS = ("remove", "delete")
STALLED_FAULTS = {"held-syncs": "power", "stalled-thread": "kill"}


def list_unreached(results: Results, timeline: Timeline, logs: Path) -> list[Unreached]:
    """Return what the run missed. The list is empty for a run without faults, whose verdict already asks for some."""
    events = timeline.log
    faults = results.coverage.get("faults") or {}
    exercised = {kind for kind, facts in faults.items() if facts["exercised"]}
    recorded = events.first(ReachDeclared)
    if results.valid is not True or not exercised or recorded is None:
        return []
    reach = msgspec.structs.replace(recorded.reach, steps=dict(recorded.reach.steps))  # a copy, since its steps are edited
    _account_for_stalls(reach, timeline.faults)
    missed = reach.steps.keys() - exercised - _find_logged(reach.logs, events, logs) - _find_satisfied(results, timeline)
    if "snapshot-taken" in missed:  # that step comes first, and may well reach both
        missed.discard("snapshot-installed")
    return [Unreached(code, says, reach.steps[code], is_told=code in faults) for code, says in SUBJECTS.items() if code in missed]


def _account_for_stalls(reach: Reach, intervals: Sequence[FaultInterval]) -> None:
    """Remove the stalls that were reached. For one that was tried in vain, the reason replaces the step."""
    for code, kind in STALLED_FAULTS.items():
        crashes = [fault for fault in intervals if fault.kind == kind and fault.exercised]
        stalls = [(node, stall) for fault in crashes for node, stall in get_stalls(fault.value).items()]
        is_reached = any(stall["held"] or stall.get("is_needless") for _, stall in stalls)
        if is_reached or not crashes:  # without any such crash, the verdict names the fault itself
            reach.steps.pop(code, None)
        elif stalls:
            node, stall = stalls[0]
            reach.steps[code] = stall["why"] if stall["why"] == NO_STALLS else f"on {node}, {stall['why']}"


def _find_satisfied(results: Results, timeline: Timeline) -> set[str]:
    """Return the subjects that the load has reached, or that do not apply to the system as the run has seen it."""
    events = timeline.log
    by_f = (results.checkers.get("stats", {}).get("facts") or {}).get("by_f") or {}
    is_missed = {
        PLACES: not any(event.tried or not event.seen for event in events.select(Places)),
        "deletes": not any(by_f.get(f, {}).get("ok") for f in DELETING_OPS),
        "group": timeline.may_hide_failovers,
        "other-groups": any(event.count > 1 for event in events.select(GroupsFound)),
        "followers": events.has(LeaderReads),
    }
    return {code for code in is_missed if not is_missed[code]}


def _find_logged(texts: Mapping[str, Sequence[str]], events: Events, logs: Path) -> set[str]:
    """Return the subjects of which a node has logged a text. The start and the shutdown do not count: no checked data depends on them."""
    phases = {event.phase: event.time for event in events.select(PhaseBegan)}
    begin, end = phases.get("fault", 0), phases.get("final", events.end)
    lines = ServiceLines(logs, events)
    found: set[str] = set()
    for node in RunLogs(logs):
        for line in lines.read_node(node, begin, end):
            found.update(code for code, parts in texts.items() if any(part in line.text for part in parts))
            if len(found) == len(texts):
                return found
    return found
