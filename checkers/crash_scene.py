"""What a run knows about the moment at which a process ended: the faults, the clients' answers, and the state of the database."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property

from splitbrain.checkers.process_ends import BURST_NS, SECOND
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import (
    FaultInterval,
    get_affected_nodes,
    get_struck_nodes,
)
from splitbrain.harness.core.decisions.behind import list_application_nodes
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.events.exits import MayExit
from splitbrain.harness.core.events.load import DatabaseProbed
from splitbrain.harness.core.op import OK
from splitbrain.harness.history.history import History

STARTING_NS = 10 * SECOND  # after a start, a process recovers its data and catches up
NOTICING_NS = 5 * SECOND  # an application may find its connections broken only after the database is back
NEARBY_NS = 2 * SECOND
FOREVER = 2**63
_NO_SERVER = re.compile(r"(?i)connection ?(?:refused|reset|(?:was )?closed)|connect call failed|closed the connection|Errno 111")


class CrashScene:
    """One run. Each part is computed on first use, since most runs have no crash."""

    def __init__(self, history: History, context: CheckContext) -> None:
        self._history, self._context = history, context
        self.events = context.log
        self.is_unfinished = context.unfinished
        self.application_nodes = list_application_nodes(context.log)

    @cached_property
    def faults(self) -> list[FaultInterval]:
        """The faults that were at least attempted."""
        try:
            return [fault for fault in self._context.get_timeline(self._history).faults if not fault.skipped]
        except HistoryError:  # other checkers report a damaged history, and a crash remains a crash
            return []

    @cached_property
    def _successes(self) -> dict[str | None, list[int]]:
        times = defaultdict(list)
        for op in self._history.ops:
            if op.type == OK and op.is_client:
                times[op.node].append(op.time)
        return times

    @cached_property
    def _disconnections(self) -> dict[str | None, list[int]]:
        times = defaultdict(list)
        for op in self._history.ops:
            if op.error and op.is_client and _NO_SERVER.search(str(op.error)):
                times[op.node].append(op.time)
        return times

    @cached_property
    def _failed_probes(self) -> list[int]:
        probes = (probe for event in self.events.select(DatabaseProbed) for probe in event.probes)
        return sorted(time for start, end, is_ok in probes if not is_ok for time in (start, end))

    @cached_property
    def _database_faults(self) -> list[FaultInterval]:
        servers = set(self._context.servers)
        return [fault for fault in self.faults if servers & get_affected_nodes(fault.value)]

    @cached_property
    def _endings(self) -> dict[str, list[FaultInterval]]:
        endings = defaultdict(list)
        for fault in self.faults:
            if fault.impact.state == "down":
                for node in get_affected_nodes(fault.value):
                    endings[node].append(fault)
        return endings

    def has_interfered(self, node: str, begin: int, end: int) -> bool:
        """Return whether a fault that ends the node's process, or allows it to exit, came between two times."""
        if any(fault.in_place and begin < fault.certain[0] < end - BURST_NS for fault in self.list_endings(node)):
            return True
        return any(begin < allowance.time < end and node in allowance.nodes for allowance in self.events.select(MayExit))

    def list_endings(self, node: str) -> list[FaultInterval]:
        """Return the faults that ended the node's processes."""
        return self._endings[node]

    def is_being_handled(self, node: str, time: int) -> bool:
        """Return whether the run may have been killing the node at this time.

        Any fault on it may do so while it is injected or healed, as an upgrade does. The final phase restarts an application.
        """
        if node in self.application_nodes and any(phase.name == "final" and phase.start <= time for phase in self._context.phases):
            return True
        for fault in self.faults:
            injected, lifted = fault.certain
            is_still_injecting = not fault.in_place and injected == fault.start  # only its completion names the nodes
            if is_still_injecting and fault.start <= time:
                return True
            if node not in get_affected_nodes(fault.value) or fault.value.get("pairs"):
                continue
            if fault.start <= time <= injected + BURST_NS:
                return True
            if lifted is not None and lifted <= time and _overlaps(fault, time - BURST_NS, time):
                return True
        return False

    def has_served(self, node: str, begin: int, end: int = FOREVER) -> bool:
        """Return whether an operation on the node succeeded between two times."""
        return _has_between(self._successes[node], begin, end)

    def has_dropped_clients(self, node: str, time: int) -> bool:
        """Return whether the node served until this time, and then broke or refused connections although no fault made it."""
        begin, end = time - NEARBY_NS, time + NEARBY_NS
        if not self.has_served(node, begin, time) or not _has_between(self._disconnections[node], time - BURST_NS, end):
            return False
        return not any(_overlaps(fault, begin, end) and node in get_struck_nodes(fault.value) for fault in self.faults)

    def was_database_down(self, time: int) -> bool:
        """Return whether the application's database refused writes around this time, or a fault had taken one of its nodes away."""
        if _has_between(self._failed_probes, time - NOTICING_NS, time + SECOND):
            return True
        return any(fault.impact.state and _overlaps(fault, time - NOTICING_NS, time) for fault in self._database_faults)

    def find_last_fault(self, node: str, time: int) -> FaultInterval | None:
        """Return the fault from which the node was still starting, or else the one on it that began or was lifted last.

        The faults on a database that is down also count for its application.
        """
        ending = _find_latest(self.list_endings(node), time)
        if ending is not None and self._is_starting(node, ending, time):
            return ending
        faults = [fault for fault in self.faults if node in get_struck_nodes(fault.value)]
        if node in self.application_nodes and self.was_database_down(time):
            faults += self._database_faults
        return _find_latest(faults, time)

    def _is_starting(self, node: str, ending: FaultInterval, time: int) -> bool:
        if ending.end is None or time - ending.end <= STARTING_NS:
            return True
        return self.has_served(node, 0, ending.end) and not self.has_served(node, ending.end, time)


def _overlaps(fault: FaultInterval, begin: int, end: int) -> bool:
    """Return whether a fault may have been in effect at some moment between two times."""
    return fault.start <= end and (fault.end is None or fault.end >= begin)


def _has_between(times: Sequence[int], begin: int, end: int) -> bool:
    index = bisect_left(times, begin)
    return index < len(times) and times[index] <= end


def _find_latest(faults: Sequence[FaultInterval], time: int) -> FaultInterval | None:
    def get_last_change(fault: FaultInterval) -> int:
        lifted = fault.certain[1]
        return lifted if lifted is not None and lifted <= time else fault.start

    return max((fault for fault in reversed(faults) if fault.start <= time), key=get_last_change, default=None)
