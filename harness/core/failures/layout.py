"""What a failure has to know about a system, in order to fit it."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.core.records.addressing import Addressing
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.records.fronts import ProxyContainer
from splitbrain.harness.core.records.hosts import HostLayout


class Layout(NamedTuple):
    """What decides the form of a system's failures.

    primaries   how many of its data nodes are primary; 0 if it has no leader, or its target cannot name one
    fails_over  something should replace a failed primary
    has_front   the load goes through another container: an application or a proxy
    without_data  the containers that a selector would take for replicas, although they store nothing of the run's
    has_restart_policy  Docker restarts the primary after a crash
    former_primary  the container that led this copy at first, if an earlier row has replaced it
    controller  the container that chooses the primaries, if it is none itself
    addressing  whether the primary can get another address
    no_recycling  why its primary cannot be made to drop the log that an absent replica needs, or ""
    coordination  all containers that choose the primary, and the failover manager
    may_wait_long  nobody depends on the system, so its primary may stay away for as long as its manager's timers need
    odd_members  on a copy: a container of each set-up that the other rows may miss
    max_outage_s  the user's limit on downtime, or 0
    is_unreplicated  only the primary holds the run's data, however many nodes there are
    proxies     on a copy: the containers through which a trial has reached the system, the outer ones first
    hosts       on a copy: how it lies on the hosts that its files name
    """

    data_nodes: int
    primaries: int
    fails_over: bool
    failover_s: float
    has_front: bool = False
    without_data: tuple[str, ...] = ()
    controller: str = ""
    addressing: Addressing = Addressing()
    no_recycling: str = ""
    has_restart_policy: bool = False
    coordination: Coordination = Coordination()
    former_primary: str = ""
    may_wait_long: bool = False
    max_outage_s: float = 0.0
    is_unreplicated: bool = False
    odd_members: tuple[str, ...] = ()
    proxies: tuple[ProxyContainer, ...] = ()
    hosts: HostLayout = HostLayout()

    @property
    def has_replicas(self) -> bool:
        """Whether some of its nodes follow a primary."""
        return 0 < self.primaries < self.data_nodes and not self.is_unreplicated

    def explain_no_takeover(self) -> str:
        """Return why nothing takes over from a node that fails, or "" if something should."""
        if self.data_nodes == 1:
            return "it has only one node"
        if self.is_unreplicated:
            return "its data is on only one node"
        if self.primaries and not self.has_replicas:
            return "its primaries have no replicas"
        if self.primaries and not self.fails_over:
            return "no automatic failover was found"
        return ""

    def select_primary(self) -> str:
        """Return the node selector for a failure of the primary. Without replicas, any one node may stand in."""
        if self.is_unreplicated and self.data_nodes > 1:  # the failure of another node would show nothing
            return "primary"
        return "primary" if self.has_replicas else "primary-or-one"

    def name_primary(self) -> str:
        """Return the words for the node that a failure of the primary hits."""
        if self.data_nodes == 1:
            return "the server"
        return {0: "a node", 1: "the primary"}.get(self.primaries, "a shard's primary")
