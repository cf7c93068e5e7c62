"""Finds the state of each node over time: what the faults did to it, and when it was seen to serve again.

Times are in ns since the start of the run. A node that exits by itself has no state here; the checker of crashes reports it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval, find_isolated, get_affected_nodes
from splitbrain.harness.core.events.cluster import Change, NodeChanged
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.recovery import Rejoined, Rejoining


class NodeState(StrEnum):
    """The state of a node. If faults overlap, the one that comes first here holds.

    STARTING  its fault is being lifted or was lifted, and it has not been seen to serve since
    SERVING   no fault is known to keep it from serving
    """

    DOWN = "down"
    PAUSED = "paused"
    ISOLATED = "isolated"
    STARTING = "starting"
    SERVING = "serving"


class StatePeriod(NamedTuple):
    """A period in which a fault had a node in some state. `end` is None if it lasted to the end."""

    node: str
    state: NodeState
    start: int
    end: int | None
    fault: FaultInterval


class Absence(NamedTuple):
    """The wait for a node after the fault with the index `injection` was lifted. It ended when the node `rejoined` or was `removed`."""

    node: str
    injection: int
    since: int
    rejoined: int | None = None
    removed: int | None = None

    @property
    def end(self) -> float:
        """When the node was back, or was known never to be; infinite if neither happened."""
        return next((time for time in (self.rejoined, self.removed) if time is not None), inf)


def read_absences(events: Events) -> dict[int, dict[str, Absence]]:
    """Return injection -> node -> its absence. A primary that is deposed only after its fault is awaited again, and that wait counts."""
    absences: dict[int, dict[str, Absence]] = {}
    for event in events.select(Rejoining, Rejoined, NodeChanged):
        match event:
            case Rejoining():
                absences.setdefault(event.of, {}).update({node: Absence(node, event.of, event.time) for node in event.nodes})
            case Rejoined():
                by_node = absences.setdefault(event.of, {})
                awaited = by_node.get(event.node, Absence(event.node, event.of, event.time))
                by_node[event.node] = awaited._replace(rejoined=event.time)
            case NodeChanged(change=Change.REMOVED):
                for by_node in absences.values():
                    if (absence := by_node.get(event.node)) is not None and absence.end == inf:
                        by_node[event.node] = absence._replace(removed=event.time)
    return absences


def find_states(faults: Sequence[FaultInterval], absences: dict[int, dict[str, Absence]], node_count: int) -> list[StatePeriod]:
    """Return the periods in which nodes were not serving because of a verified fault, in order of the faults."""
    verified = [fault for fault in faults if fault.in_place and not fault.unverified]
    return [period for fault in verified for period in _iter_periods(fault, absences.get(fault.invoked, {}), node_count)]


def _iter_periods(fault: FaultInterval, absences: dict[str, Absence], node_count: int) -> Iterator[StatePeriod]:
    if fault.impact.state == "isolated":  # a partial partition leaves each node some peers
        nodes = find_isolated(fault, node_count)
    else:
        nodes = sorted(get_affected_nodes(fault.value)) if fault.impact.state else []
    injected, lifted = fault.certain
    for node in nodes:
        if fault.over:  # the node was down only at some unknown moment of the op
            returns_from: int | None = fault.start
        else:
            yield StatePeriod(node, NodeState(fault.impact.state), injected, lifted, fault)
            returns_from = lifted
        if returns_from is None:
            continue
        back = absences[node].end if node in absences else fault.end
        yield StatePeriod(node, NodeState.STARTING, returns_from, None if back is None or back == inf else int(back), fault)
