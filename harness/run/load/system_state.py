"""Gathers what a run knows about its system while the load runs: the active faults, the primaries, and the nodes' health and progress."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from splitbrain.harness.core.decisions.node_roles import list_data_nodes, make_target_site
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.run.recovery.catch_up_watcher import CatchUpWatcher
from splitbrain.harness.run.recovery.progress_watcher import ProgressWatcher
from splitbrain.harness.run.recovery.settling import PendingFailovers
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.health_watcher import HealthWatcher
from splitbrain.harness.run.watchers.primary_watcher import PrimaryWatcher
from splitbrain.harness.run.watchers.rejoin_watcher import RejoinWatcher
from splitbrain.harness.store.events import EventLog


class SystemState:
    """The watchers of the system that the faults hit. Unless `may_probe`, they must not poll its nodes."""

    def __init__(
        self, running: Running, events: EventLog, logs: Path, failover_s: float, read_only: Collection[str], seed: int, may_probe: bool
    ) -> None:
        self.running, self.failover_s, self.may_probe = running, failover_s, may_probe
        self.active_faults = ActiveFaults()
        self.primaries = PrimaryWatcher(running, events, self.active_faults, seed)
        self.rejoins = RejoinWatcher(running, events, self.active_faults, self.primaries)
        self.health = HealthWatcher(running, events, self.active_faults, logs, failover_s, read_only)
        self.catch_up = CatchUpWatcher(running, self.active_faults, self.rejoins, self.health)
        self.progress = ProgressWatcher(running, self.active_faults, self.primaries, read_only, events.now)
        self.pending_failovers = PendingFailovers(failover_s)

    def is_failover_pending(self) -> bool:
        """Return whether a lifted fault may still cause a failover."""
        cluster = self.running.cluster
        members = len(make_target_site(cluster).nodes)
        return self.pending_failovers.is_possible(self.primaries.claims.get_ranks(), list_data_nodes(cluster), members)

    def list_deposed_primaries(self) -> list[str]:
        """Return the nodes that still claim a role in which another has succeeded them."""
        return list(filter(self.primaries.claims.is_deposed, self.running.names))

    def has_deposed_primary(self) -> bool:
        """Return whether there is such a node."""
        return bool(self.list_deposed_primaries())
