"""Decides how long a run may settle, and whether it has. `recovery/settling.py` spends that time."""

from __future__ import annotations

from collections.abc import Callable, Collection

from splitbrain.harness.core.followers import is_built_in
from splitbrain.harness.core.node_roles import list_data_nodes, make_target_site
from splitbrain.harness.run.load.phases import Phases
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.recovery.client_recovery import ClientRecovery
from splitbrain.harness.run.recovery.settling import MIN_SETTLE_S, MIN_SINGLE_FAILURE_SETTLE_S
from splitbrain.harness.run.workers.interpreter import SECOND


def choose_settle_s(setup: Setup) -> float:
    """Return for how long the system settles, unless evidence ends that sooner."""
    failovers_s = 2 * setup.failover_s if setup.plan.nemesis or setup.plan.schedule else 0.0  # a run without faults causes none
    return max(MIN_SETTLE_S, failovers_s, setup.target.settle_s)


def choose_least_settle_s(setup: Setup) -> float:
    """Return for how long the system settles even if it shows that it has recovered."""
    # A database whose reads repair nothing catches up only by replication, which its `in_sync` sees.
    if setup.plan.failure and setup.target.passive_reads and is_built_in(setup.target) and setup.application is None:
        return MIN_SINGLE_FAILURE_SETTLE_S
    return max(MIN_SETTLE_S, setup.target.settle_s)


class SettleEvidence:
    """The evidence that ends settling early. `get_unrecovered` returns the nodes that did not serve again after the heal."""

    def __init__(
        self,
        system: SystemState,
        client_recovery: ClientRecovery,
        phases: Phases,
        get_unrecovered: Callable[[], frozenset[str]],
        application_nodes: Collection[str],
        now: Callable[[], int],
    ) -> None:
        self._system, self._client_recovery, self._phases = system, client_recovery, phases
        self._get_unrecovered, self._application_nodes, self._now = get_unrecovered, application_nodes, now

    async def check(self) -> bool:
        """Return whether there is evidence that more time for settling would change nothing."""
        system, unrecovered, is_loading = self._system, self._get_unrecovered(), self._phases.is_loading
        if unrecovered.intersection(self._application_nodes):
            return True  # the database has served throughout the wait for it
        if system.health.has_given_up:  # the others have settled while the broken nodes were watched
            return unrecovered.issuperset(system.list_deposed_primaries())
        if not system.may_probe or unrecovered or system.rejoins.is_waiting() or self._phases.current != "settle":
            return False
        if system.primaries.has_groups:  # a group that the run does not follow may still have two leaders
            return False
        cluster = system.running.cluster
        members = len(make_target_site(cluster).nodes)
        if system.pending_failovers.is_possible(system.primaries.claims.get_ranks(), list_data_nodes(cluster), members):
            return False
        if is_loading and self._client_recovery.list_awaited(self._now() - round(MIN_SETTLE_S * SECOND)):
            return False  # some requests have begun to fail again, and the checker needs to see for how long
        return await system.progress.check_recovered(needs_writes=is_loading)
