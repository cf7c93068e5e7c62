"""Follows the nemesis's ops during a run, to know which faults are active and which nodes they keep down."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.check.timeline.impacts import read_impact
from splitbrain.harness.check.timeline.intervals import get_affected_nodes, get_struck_nodes
from splitbrain.harness.clusters.backends.client_names import involves_clients
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.util import clock


class ActiveFault(NamedTuple):
    """A verified injection.

    invoked   the index of its invocation
    affected  its nodes, or both ends of its links between nodes
    struck    those of them that it singles out, such as the isolated side
    silences  its nodes cannot answer
    stops     its nodes have no process
    ended_at  the clock.monotonic() at which its effect ended, if that was within its injection; it is active for its aftermath
    kind      the name of its fault
    """

    invoked: int
    affected: frozenset[str]
    struck: frozenset[str]
    silences: bool
    stops: bool = False
    ended_at: float | None = None
    kind: str = ""


class ActiveFaults:
    """The faults that are in effect now."""

    def __init__(self) -> None:
        self.faults: dict[int, ActiveFault] = {}
        self.last_injection_ns: int | None = None  # when the latest one was invoked
        self.last_lift_ns: int | None = None  # when the latest one was lifted
        self.returning: set[str] = set()  # nodes that were silenced, and have not rejoined since
        self._invoked: dict[int | str, int] = {}  # process -> the index of its pending injection

    @property
    def down(self) -> set[str]:
        """The nodes that cannot answer."""
        return {node for fault in self.faults.values() if fault.silences for node in fault.affected}

    def list_stopped(self) -> set[str]:
        """Return the nodes that have no process."""
        return {node for fault in self.faults.values() if fault.stops for node in fault.affected}

    @property
    def struck(self) -> set[str]:
        """The nodes that some fault singles out."""
        return {node for fault in self.faults.values() for node in fault.struck}

    def observe(self, op: Op) -> list[ActiveFault]:
        """Take note of a nemesis op, and return the faults that it lifted."""
        if op.f == "heal":
            return [] if op.type == INVOKE else self._lift(op.value["of"], op.time)
        if op.type == INVOKE:
            self._invoked[op.process] = op.index
            self.last_injection_ns = op.time
            return []
        index = self._invoked.pop(op.process)
        if op.type != OK:
            return []
        impact = read_impact(op.f, op.value)
        affected, struck = _find_affected_servers(op), get_struck_nodes(op.value)
        fault = ActiveFault(index, affected, struck, impact.silences, impact.state == "down", kind=op.f)
        if (op.value.get("evidence") or {}).get("ended"):
            fault = fault._replace(ended_at=clock.monotonic())
        self.faults[index] = fault
        if fault.silences:
            self.returning |= fault.affected
        return self._lift(index, op.time) if op.value.get("over") else []

    def _lift(self, healed: int | str, time_ns: int) -> list[ActiveFault]:
        lifted = [self.faults.pop(index) for index in list(self.faults) if healed in (index, "all")]
        if lifted:
            self.last_lift_ns = time_ns
        return lifted


def _find_affected_servers(injection: Op) -> frozenset[str]:
    """Return the affected nodes. One that only lost its clients never left the cluster."""
    if pairs := injection.value.get("pairs"):
        return frozenset(node for pair in pairs if not involves_clients([pair]) for node in pair)
    return get_affected_nodes(injection.value)
