"""Waits after the final heal until the nodes serve again, then the application, the clients, and their route to the primary."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.full_disk import DISK_FULL
from splitbrain.harness.core.protocols.private_targets import MessageTarget, has_fixed_load
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.load.clients import Clients
from splitbrain.harness.run.load.phases import Phases
from splitbrain.harness.run.load.restarted_proxies import RestartedProxies
from splitbrain.harness.run.load.row_deadline import RowDeadline
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.recovery.client_recovery import ClientRecovery, OpenOnly, await_route, probe_route
from splitbrain.harness.run.recovery.heal_worker import HealWorker, Recover
from splitbrain.harness.run.recovery.moved_nodes import MovedNodes
from splitbrain.harness.run.workers.attached_load import is_any_server_full, recover_without_clients
from splitbrain.harness.store.plan import Plan


class Recovery:
    """`healer` is the worker of the main nemesis thread. `await_nodes` returns the nodes that do not serve again."""

    def __init__(
        self,
        plan: Plan,
        system: SystemState,
        clients: Clients,
        client_recovery: ClientRecovery,
        application: Application | None,
        phases: Phases,
        *,
        plane: FaultPlane,
        await_nodes: Recover,
        moved: MovedNodes,
        is_way_broken: Callable[[], bool],
        deadline: RowDeadline,
        proxies: RestartedProxies | None,
        context: WorkloadContext,
        say: Say,
        stop_load: asyncio.Event,
        interrupted: asyncio.Event,
    ) -> None:
        self._plan, self._system, self._clients, self._client_recovery = plan, system, clients, client_recovery
        self._application, self._phases, self._await_nodes, self._context = application, phases, await_nodes, context
        self._say, self._stop_load, self._interrupted = say, stop_load, interrupted
        self._moved, self._proxies, self._is_way_broken, self._deadline = moved, proxies, is_way_broken, deadline
        self._target = system.running.target
        self._ready_timeout_s = float(self._target.opt["ready_timeout"])
        # First the nodes may need their full time, and then the clients.
        limit_s = 2 * self._ready_timeout_s + 3 * system.failover_s + plan.op_timeout
        if application is not None:
            limit_s += 2 * application.recovery.limit_s
        if proxies is not None:
            limit_s += 2 * self._ready_timeout_s
        self.healer = HealWorker(plane, self.wait, limit_s, is_closing=plan.failure != DISK_FULL)  # that row ends with a restart

    async def wait(self) -> list[NotRecovered]:
        """Wait for each in turn, and return the nodes that do not serve again."""
        unrecovered = await self._wait_for_nodes()
        if self._proxies is not None and not unrecovered:
            unrecovered = await self._proxies.wait()
        if self._phases.is_loading and self._application is not None:
            unrecovered = [*unrecovered, *await self._application.await_recovery(self._system.primaries, self._say, self._stop_load)]
        if self._phases.is_loading and not unrecovered and not has_fixed_load(self._target) and not self._is_way_broken():
            await self._client_recovery.wait(self._ready_timeout_s, self._say, self._stop_load)
        if not unrecovered and self.may_still_fail_over() and not isinstance(self._target, MessageTarget):
            await await_route(self._probe_route, self._ready_timeout_s, self._say, self._interrupted)
        await self._moved.await_proxies(self._ready_timeout_s)
        return unrecovered

    def has_succeeded(self) -> bool:
        """Return whether all faults have ended, and both the nodes and the clients were served again."""
        return not self._system.active_faults.faults and not self.healer.unrecovered and self.may_still_fail_over()

    def may_still_fail_over(self) -> bool:
        """Return whether there were faults, and the clients have not already waited in vain for the system to recover."""
        had_faults = self._system.active_faults.last_injection_ns is not None
        return self._system.may_probe and had_faults and not self._client_recovery.has_given_up

    async def _wait_for_nodes(self) -> list[NotRecovered]:
        """The clients must not keep the last connections of an attached system from the readiness check."""
        is_formed_again = self._target.reforms and not self._plan.attach  # that may repair a node
        has_moves = await self._moved.has_moves()  # a node that repeats an error may only be waiting for a cached address to expire
        waiting = self._system.health.await_recovery(self._await_nodes(), may_give_up=not is_formed_again and not has_moves)
        if not self._plan.attach:
            return await waiting
        return await recover_without_clients(waiting, self._are_clients_in_the_way, self._clients.pause)

    async def _are_clients_in_the_way(self) -> bool:
        if self._application is not None:  # its pool keeps its connections anyway
            return False
        if self._plan.urls:  # a URL's server was never down, and a pooler that is full just makes a login wait
            return True
        return await is_any_server_full(self._target, [self._system.running.access(node) for node in self._clients.serving])

    async def _probe_route(self) -> str:
        if self._deadline.is_missed():  # a client may refuse to choose among the primaries, which no wait will change
            return ""
        return await probe_route(self._clients.make_sampling_workers(OpenOnly(self._context)))
