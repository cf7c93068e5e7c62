"""Decides for each end of a process whether it is a finding, a note, or the run's own doing.

A careful service stops while its disk is dead or full, or after its files were damaged. One that outlasted a full disk or a resource limit
may have begun to stop, and gets 2 s to finish. If it answers its clients no more, and ends with an ordinary exit code, it gets 30 s.

A node that leaves the cluster, or that a fault or a command stops, may exit, but not with a segmentation fault or the like. Some systems
stop by an abort or a panic, so that is only stated.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from enum import Enum, auto

from splitbrain.checkers.crash_scene import NOTICING_NS, CrashScene
from splitbrain.checkers.crash_signs import Death
from splitbrain.checkers.process_ends import BURST_NS, SECOND, ProcessEnd
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import MayExit, MayExitNoMore

STOPPING_NS, SLOW_STOPPING_NS = 2 * SECOND, 30 * SECOND


class Ruling(Enum):
    """What the end of a process means for the verdict."""

    FINDING = auto()
    UNRESTARTED = auto()  # also a finding: an application lost its database, and did not come back by itself
    RESTARTED = auto()  # it did come back
    LEAVING = auto()  # during a change of membership
    STOPPING = auto()  # during a command, or while a fault was ending the process
    UNCONFIRMED = auto()  # some process of the node ended, which may not be its server
    NOTHING = auto()  # a fault caused it, no process is known to have ended, or it is too early to tell


FINDINGS = (Ruling.FINDING, Ruling.UNRESTARTED)


def rule_on_ends(ends: Sequence[ProcessEnd], scene: CrashScene) -> Iterator[tuple[ProcessEnd, Ruling]]:
    """Yield each end with its ruling."""
    if not ends:
        return
    # `compose_down` removes disks too, but its nodes do not leave the cluster.
    removals = [fault for fault in scene.faults if fault.impact.disk == "removed" and fault.kind != "compose_down"]
    orderly = {str(fault.invoked): Ruling.LEAVING for fault in removals}
    orderly |= {str(fault.invoked): Ruling.STOPPING for fault in scene.faults if fault.impact.runs_command}
    for end, tokens in _pair_with_allowances(ends, scene):
        yield end, _rule(end, {orderly.get(token, Ruling.NOTHING) for token in tokens}, scene)


def _rule(end: ProcessEnd, allowed: set[Ruling], scene: CrashScene) -> Ruling:
    """`allowed` has the ruling that each fault asks for, of those under which the node may exit."""
    if Ruling.NOTHING in allowed:
        return Ruling.NOTHING
    if end.signs and end.death is Death.KILLED and _is_too_recent(end, scene):
        return Ruling.NOTHING
    if end.death is not Death.TRAPPED and (allowed or _is_being_ended(end, scene)):
        if end.signs and end.death is not Death.ABORTED:
            return Ruling.NOTHING
        return Ruling.LEAVING if Ruling.LEAVING in allowed else Ruling.STOPPING
    if end.death in (Death.POSSIBLE, Death.UNNAMED) and not scene.has_dropped_clients(end.node, end.time):
        return Ruling.UNCONFIRMED if end.death is Death.UNNAMED else Ruling.NOTHING
    if end.node in scene.application_nodes:
        return _rule_on_application(end, scene)
    return Ruling.FINDING


def _is_too_recent(end: ProcessEnd, scene: CrashScene) -> bool:
    """A run in progress stores its faults and its probes a little later than its logs."""
    return scene.is_unfinished and scene.events.end < end.time + NOTICING_NS


def _is_being_ended(end: ProcessEnd, scene: CrashScene) -> bool:
    """A fault ends a node's processes one after the other, so a parent may still log the death of its child."""
    if not end.signs:  # the cluster does not report the exits that it has caused
        return False
    if end.death is not Death.ABORTED and scene.is_being_handled(end.node, end.time):
        return True
    for fault in scene.list_endings(end.node):
        injected, lifted = fault.certain
        has_failed = not fault.in_place and injected > fault.start  # otherwise it is in place, or still being injected
        until = injected if has_failed else lifted
        delay_ns = 0 if end.death is Death.ABORTED else BURST_NS  # the next process has no excuse for an abort
        if fault.start <= end.time and (until is None or end.time <= until + delay_ns):
            return True
    return False


def _rule_on_application(end: ProcessEnd, scene: CrashScene) -> Ruling:
    if not scene.was_database_down(end.time):
        return Ruling.NOTHING if end.may_restart and _is_too_recent(end, scene) else Ruling.FINDING
    if not end.may_restart:
        is_recorded = end.exit is not None and end.exit.restarts is not None  # not every cluster records restarts
        return Ruling.UNRESTARTED if is_recorded else Ruling.FINDING
    if scene.has_served(end.node, end.time + BURST_NS):  # the old process's last answers may arrive after its end
        return Ruling.RESTARTED
    return Ruling.NOTHING if scene.is_unfinished else Ruling.UNRESTARTED


def _pair_with_allowances(ends: Sequence[ProcessEnd], scene: CrashScene) -> Iterator[tuple[ProcessEnd, set[str]]]:
    """Yield each end with the ids of the faults under which its node may exit."""
    allowances: dict[str, MayExit] = {}  # by fault id
    stopping: dict[str, tuple[str, int]] = {}  # node -> the id of a fault that it has outlasted, and when that ended
    for entry in _interleave(ends, scene.events):
        match entry:
            case ProcessEnd():
                tokens = {token for token, allowance in allowances.items() if entry.node in allowance.nodes}
                if entry.node in stopping:
                    token, ended = stopping[entry.node]
                    if _was_stopping_since(entry, ended, scene):
                        tokens.add(token)
                if not entry.signs:  # the next process has not met the fault
                    stopping.pop(entry.node, None)
                yield entry, tokens
            case MayExit():
                allowances[entry.token] = entry
            case MayExitNoMore() if not (entry.token in allowances and allowances[entry.token].for_good):
                allowances.pop(entry.token, None)
                for node in entry.running:
                    stopping[node] = entry.token, entry.time


def _was_stopping_since(end: ProcessEnd, since: int, scene: CrashScene) -> bool:
    """Return whether a process may have been on its way down since a fault ended."""
    if end.time <= since + STOPPING_NS:
        return True
    has_fallen_silent = scene.has_served(end.node, 0, since) and not scene.has_served(end.node, since, end.time)
    return end.death is None and end.time <= since + SLOW_STOPPING_NS and has_fallen_silent


def _interleave(ends: Sequence[ProcessEnd], events: Events) -> Iterator[ProcessEnd | Event]:
    """Put the ends among the other events. An exit that has no time of its own keeps the place of its event."""
    in_place = {id(end.exit): end for end in ends if end.exit is not None and end.time == end.exit.time}
    dated = [end for end in ends if id(end.exit) not in in_place]
    entries: list[ProcessEnd | Event] = [in_place.get(id(event), event) for event in events]
    yield from heapq.merge(entries, dated, key=lambda entry: entry.time)
