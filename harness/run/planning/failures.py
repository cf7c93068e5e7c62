"""The ordinary failures of an assessment, adapted to a system's layout. Each is a single line of a schedule."""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.store.assessment import (
    ALL_FAILURES,
    CONTROLLER_KILL,
    POWER_CUT,
    PRIMARY_ISOLATION,
    PRIMARY_KILL,
    PRIMARY_STOP,
    REPLICA_RESTART,
)

OPENING_REQUESTS, MIN_OPENING_S = 80, 1.0  # before the failure, so that it has writes to lose
RESTART_S = 1.0  # how long a node stays down if no takeover is awaited
ABSENCE_S = 5.0  # longer than a request may wait, so that clients notice it
TAKEOVER_T, TAKEOVER_MARGIN_S = 3.0, 10.0  # together, the longest wait for a new primary
UNSEEN_TAKEOVER_T = 2.0  # the wait if the target cannot name a primary
AFTER_TAKEOVER = "5s or served"


class Layout(NamedTuple):
    """What decides the form of a system's failures.

    primaries   how many of its data nodes are primary; 0 if it has no leader, or its target cannot name one
    fails_over  something should replace a failed primary
    has_front   the load goes through another container: an application or a proxy
    without_data  the containers that a selector would take for replicas, although they store nothing
    controller  the container that chooses the primaries, if it is none itself
    """

    data_nodes: int
    primaries: int
    fails_over: bool
    failover_s: float
    has_front: bool = False
    without_data: tuple[str, ...] = ()
    controller: str = ""

    @property
    def has_replicas(self) -> bool:
        """Whether some of its nodes follow a primary."""
        return 0 < self.primaries < self.data_nodes

    def explain_no_takeover(self) -> str:
        """Return why nothing takes over from a node that fails, or "" if something should."""
        if self.data_nodes == 1:
            return "it has only one node"
        if self.primaries and not self.has_replicas:
            return "its primaries have no replicas"
        if self.primaries and not self.fails_over:
            return "no automatic failover was found"
        return ""


class Failure(NamedTuple):
    """One failure of one system. `inapplicable` says why that system cannot have it."""

    says: str
    line: dict[str, Any]
    inapplicable: str = ""

    @property
    def fault(self) -> str:
        """The kind of fault that it injects."""
        return str(self.line["fault"])


def design_failure(name: str, layout: Layout, rate: float) -> Failure:
    """Return the failure of this name, under a load of `rate` requests a second. Raise UsageError if there is none."""
    if name not in ALL_FAILURES:
        raise UsageError(f"the plan has the unknown failure {name!r}", way_out=f"available: {', '.join(ALL_FAILURES)}")
    subject = _name_failing_node(layout)
    failure = {
        REPLICA_RESTART: _restart_replica(layout),
        PRIMARY_STOP: Failure(f"{subject} is stopped", {"fault": "stop", "force": True, **_keep_away(layout, RESTART_S)}),
        PRIMARY_KILL: Failure(f"{subject} is killed", {"fault": "kill", **_keep_away(layout, RESTART_S)}),
        PRIMARY_ISOLATION: Failure(f"{subject} is isolated", {"fault": _choose_isolation(layout), **_keep_away(layout, ABSENCE_S)}),
        CONTROLLER_KILL: _kill_controller(layout),
        POWER_CUT: _cut_power(layout),
    }[name]
    return failure._replace(line={"at": max(MIN_OPENING_S, OPENING_REQUESTS / rate), **failure.line})


def _name_failing_node(layout: Layout) -> str:
    if layout.data_nodes == 1:
        return "the server"
    return {0: "a node", 1: "the primary"}.get(layout.primaries, "a shard's primary")


def _restart_replica(layout: Layout) -> Failure:
    target = f"one of others of primary and {' and '.join(layout.without_data)}" if layout.without_data else "one-replica"
    failure = Failure("a replica restarts", {"fault": "stop", "force": True, "target": target, "for": RESTART_S})
    if layout.has_replicas:
        return failure
    if layout.data_nodes == 1 or layout.primaries:
        return failure._replace(inapplicable="it has no replica")
    return failure._replace(
        inapplicable="no node is known as the primary, so the other rows take any node; if there is a leader, its failure may cost more"
    )


def _kill_controller(layout: Layout) -> Failure:
    line = {"fault": "kill", "target": layout.controller or "primary-or-one", "for": ABSENCE_S + layout.failover_s}
    return Failure("the active controller is killed", line, "" if layout.controller else "it has no controller besides the primary")


def _keep_away(layout: Layout, least_s: float) -> dict[str, Any]:
    """Return the keys that select the failing node, and keep it away until another one has had the time to take over."""
    target = "primary" if layout.has_replicas else "primary-or-one"
    if layout.explain_no_takeover():
        return {"target": target, "for": least_s}
    if not layout.primaries:
        return {"target": target, "for": ABSENCE_S + UNSEEN_TAKEOVER_T * layout.failover_s}
    longest_s = TAKEOVER_T * layout.failover_s + TAKEOVER_MARGIN_S
    return {"target": target, "for": longest_s, "until": "primary-changed", "linger": AFTER_TAKEOVER}


def _choose_isolation(layout: Layout) -> str:
    """A server without peers can be cut off only from those who use it."""
    return "clients" if layout.data_nodes == 1 and not layout.has_front else "partition"


def _cut_power(layout: Layout) -> Failure:
    says = "the server loses power" if layout.data_nodes == 1 else "all nodes lose power"
    return Failure(says, {"fault": "power", "target": "all", "for": RESTART_S})
