"""Decides how long a run may settle, and whether it has. `recovery/settling.py` spends that time."""

from __future__ import annotations

from collections.abc import Callable, Collection

from splitbrain.harness.core.decisions.followers import is_built_in
from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.run.load.phases import Phases
from splitbrain.harness.run.load.row_deadline import RowDeadline
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.recovery.client_recovery import ClientRecovery
from splitbrain.harness.run.recovery.settling import MIN_SETTLE_S, MIN_SINGLE_FAILURE_SETTLE_S
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.plan import Plan


def choose_settle_s(setup: Setup) -> float:
    """Return for how long the system settles, unless evidence ends that sooner."""
    failovers_s = 2 * setup.failover_s if setup.plan.nemesis or setup.plan.schedule else 0.0  # a run without faults causes none
    return max(MIN_SETTLE_S, failovers_s, setup.target.settle_s)


def choose_least_settle_s(setup: Setup) -> float:
    """Return for how long the system settles even if it shows that it has recovered."""
    target = setup.target
    # A database whose reads repair nothing catches up only by replication, which its `in_sync` sees. Another may be ready only then.
    shows_catch_up = is_built_in(target) and (target.passive_reads or target.is_current_when_ready)
    if setup.plan.failure and shows_catch_up and setup.application is None:
        return MIN_SINGLE_FAILURE_SETTLE_S
    return max(MIN_SETTLE_S, target.settle_s)


def is_row_on_whole_system(plan: Plan) -> bool:
    """Return whether this is one failure of a system of which no node can be outside the run."""
    return bool(plan.failure) and not plan.is_borrowed and not plan.service


class SettleEvidence:
    """The evidence that ends settling early. `get_unrecovered` returns the nodes that did not serve again after the heal.

    With `trusts_lone_server`, the only member of a system is not given the time to be replaced.
    """

    def __init__(
        self,
        system: SystemState,
        deadline: RowDeadline,
        client_recovery: ClientRecovery,
        phases: Phases,
        get_unrecovered: Callable[[], frozenset[str]],
        application_nodes: Collection[str],
        now: Callable[[], int],
        trusts_lone_server: bool = False,
    ) -> None:
        self._deadline, self._trusts_lone_server = deadline, trusts_lone_server
        self._system, self._client_recovery, self._phases = system, client_recovery, phases
        self._get_unrecovered, self._application_nodes, self._now = get_unrecovered, application_nodes, now

    async def check(self) -> bool:
        """Return whether there is evidence that more time for settling would change nothing."""
        system, unrecovered, is_loading = self._system, self._get_unrecovered(), self._phases.is_loading
        if unrecovered.intersection(self._application_nodes):
            return True  # the database has served throughout the wait for it
        if self._deadline.is_missed():
            return True  # settling would only wait for the step-down again
        if system.health.has_given_up:  # the others have settled while the broken nodes were watched
            return unrecovered.issuperset(system.list_deposed_primaries())
        if not system.may_probe or unrecovered or system.rejoins.is_waiting() or self._phases.current != "settle":
            return False
        if system.primaries.has_groups:  # a group that the run does not follow may still have two leaders
            return False
        if self._may_fail_over():
            return False
        if is_loading and self._client_recovery.list_awaited(self._now() - round(MIN_SETTLE_S * SECOND)):
            return False  # some requests have begun to fail again, and the checker needs to see for how long
        return await system.progress.check_recovered(needs_writes=is_loading)

    def _may_fail_over(self) -> bool:
        members = len(make_target_site(self._system.running.cluster).nodes)
        if members == 1 and self._trusts_lone_server:
            return False
        return self._system.is_failover_pending()
