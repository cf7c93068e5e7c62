"""Drives a run's load through its phases: healthy, fault, heal, recover, settle and final reads.

One generator over the client and nemesis threads covers everything before the final reads, so that load and faults follow one schedule and
written values stay unique and increasing. Faults come from the schedule driver, which has a thread for each line (entry) of the schedule.
One more thread, the main nemesis thread, decides when the load ends: it sleeps through the healthy and fault phases, heals everything,
waits for the nodes, and sleeps again while the system settles.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from splitbrain.harness.check.safeguards.stray_load import STRAY_LOAD
from splitbrain.harness.clusters.clients.backend import ClientFaultBackend
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.aliases import list_node_aliases
from splitbrain.harness.core.durations import AssumedSeconds
from splitbrain.harness.core.errors import Definite, SplitbrainError
from splitbrain.harness.core.followers import is_built_in
from splitbrain.harness.core.generators import Thread
from splitbrain.harness.core.generators.bursts import stagger_in_bursts
from splitbrain.harness.core.generators.spare_clients import SpareClients
from splitbrain.harness.core.node_roles import (
    find_other_services,
    get_non_target_nodes,
    list_controllers,
    list_data_nodes,
    make_target_site,
)
from splitbrain.harness.core.op import INVOKE, NEMESIS, Op
from splitbrain.harness.core.protocols.capabilities import is_blocking
from splitbrain.harness.core.protocols.conditions import Overlap
from splitbrain.harness.core.protocols.fault import Running, View
from splitbrain.harness.core.protocols.points import TRACER_LOST
from splitbrain.harness.core.protocols.schedule import EPISODES_EVENT, RECOVERED, SERVED, SNAPSHOT_TAKEN, EpisodeStage
from splitbrain.harness.core.protocols.target import Access
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.service import get_recovery_allowance_s
from splitbrain.harness.core.system_files import FileTarget
from splitbrain.harness.core.util.deadlines import run_until_stopped
from splitbrain.harness.core.write_samples import IS_SAMPLING
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.applications.hidden_losses import HiddenLosses, Reader
from splitbrain.harness.run.applications.read_back import ReadBack
from splitbrain.harness.run.clients.client_restarts import ClientRestarts
from splitbrain.harness.run.clients.client_routes import ClientRoutes
from splitbrain.harness.run.clients.first_write_sync import FirstWriteSync, HeldLoad
from splitbrain.harness.run.clients.impatient_clients import ImpatientClients
from splitbrain.harness.run.clients.leader_routes import LeaderRoutes
from splitbrain.harness.run.clients.reads_first import ReadsFirst, WriteGate
from splitbrain.harness.run.clients.stray_load import StrayLoadWatch
from splitbrain.harness.run.clients.write_sampler import WritePool, WriteSampler, can_sample
from splitbrain.harness.run.planning.default_load import accepts_loss, should_read_first
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.planning.tracing import count_places
from splitbrain.harness.run.preflight.fault_notices import announce_decisions
from splitbrain.harness.run.preflight.intentions import record_intentions
from splitbrain.harness.run.progress.early_end import EarlyEnd
from splitbrain.harness.run.progress.episode_round import EndWhen, sleep_until
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.run.recovery.client_recovery import ClientRecovery, OpenOnly, await_route, probe_route
from splitbrain.harness.run.recovery.final_phase import FinalPhase
from splitbrain.harness.run.recovery.heal_worker import AWAIT_RECOVERY, HEAL_ALL, HealWorker, Recover, is_recovery
from splitbrain.harness.run.recovery.progress_watcher import ProgressWatcher
from splitbrain.harness.run.recovery.settling import MIN_SETTLE_S, MIN_SINGLE_FAILURE_SETTLE_S, PendingFailovers, Settling
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.call_log import store_calls
from splitbrain.harness.run.watchers.health_watcher import HealthWatcher
from splitbrain.harness.run.watchers.node_follower import NodeFollower, can_move_clients
from splitbrain.harness.run.watchers.overload_watcher import watch_overload
from splitbrain.harness.run.watchers.primary_watcher import PRIMARIES_EVERY_S, PrimaryWatcher
from splitbrain.harness.run.watchers.rejoin_watcher import RejoinWatcher, probe_node
from splitbrain.harness.run.watchers.snapshot_watcher import SnapshotWatcher, list_snapshot_texts
from splitbrain.harness.run.watchers.stalls import watch_stalls
from splitbrain.harness.run.workers.attached_load import FailureWatch, is_any_server_full, recover_without_clients
from splitbrain.harness.run.workers.client_worker import BACK_OFF_MAX_S, LOAD_BACK_OFF_MAX_S, ClientWorker
from splitbrain.harness.run.workers.interpreter import SECOND, Interpreter
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.files import write_schedule
from splitbrain.harness.store.journal import Journal

READY_LIMIT_S = 2.0
FACTS_EVERY_S = 0.1  # polling interval if the schedule waits for an event, such as an election
POLLS_PER_FAILOVER, MIN_POLL_S = 12, 0.05  # for episodes, which scale with the failover time
STORE_EVERY_NS = 2 * SECOND
PHASES = ("", "healthy", "fault", "heal", "recover", "settle", "final")
MAX_STEP_DOWN_S, AFTER_LOSS_S = 45.0, 1.5  # with an accepted loss: how long the load waits for a deposed primary, and then goes on
HURRIED_HEAL_S = 2.0  # on an interrupted copy; the cluster's tear-down heals whatever takes longer
SLACK_S = 120.0  # grace after healthy + time limit + settle; then everything is stopped, even if something hangs


class LoadDriver:
    """Drives one run's load and faults, from the first operation to the last final read."""

    def __init__(
        self,
        setup: Setup,
        running: Running,
        workload: Workload,
        events: EventLog,
        view: LiveView,
        folder: Path,
        stop: asyncio.Event,
        routes: ClientRoutes | None = None,
        application: Application | None = None,
    ) -> None:
        self.setup, self.running, self.workload = setup, running, workload
        self.target, self.cluster, self.access = running
        self.plan, self.events, self.view, self.folder, self.stop = setup.plan, events, view, folder, stop
        self.serving, self.threads = list(workload.context.nodes), workload.context.concurrency
        self.application = application
        self.loaded = running if application is None else application.running  # where the load goes
        self.routes = routes or ClientRoutes(self.loaded, self.serving)
        failovers_s = 2 * setup.failover_s if self.plan.nemesis or self.plan.schedule else 0.0  # a run without faults causes none
        self.settle_s = max(MIN_SETTLE_S, failovers_s, self.target.settle_s)  # evidence may end it sooner
        self.fixed_load = self.target.fixed_load  # the load is the user's choice, and ends at the time limit
        self.backends: list[str] = []  # nodes without clients that the clients' nodes connect to
        self.stop_load = asyncio.Event()  # set to end the load, after an interruption or a confirmed violation
        events.listeners.append(lambda event: self.stop_load.set() if event["event"] == TRACER_LOST else None)  # the nodes are gone
        self.failures = FailureWatch(workload.read_only) if self.plan.attach else None
        self.clients: list[ClientWorker] = []
        self.is_paused = self.was_paused = False  # the clients stay disconnected, while an attached system recovers
        self.is_loading = False
        self.current_phase = ""
        self.start_ns = self.stored_ns = 0  # when the fault phase begins; when schedule.toml was last written
        self.nemesis_ops: list[Op] = []
        self.player: Any = None  # plays the schedule's episodes, if it has any
        self.sparse_prefix = workload.sparse_prefix if isinstance(workload, Workload) else ""
        self.client_recovery = ClientRecovery(events.now, self.plan.op_timeout, setup.failover_s, self.sparse_prefix)
        self.active_faults = ActiveFaults()
        self.primaries = PrimaryWatcher(running, events, self.active_faults, self.plan.seed)
        self.rejoins = RejoinWatcher(running, events, self.active_faults, self.primaries)
        events.listeners.append(self.rejoins.on_event)
        self.health = HealthWatcher(running, events, self.active_faults, folder / "logs", setup.failover_s, workload.read_only)
        events.listeners.append(self.health.on_event)
        self.progress = ProgressWatcher(running, self.active_faults, self.primaries, workload.read_only, events.now)
        self.pending_failovers = PendingFailovers(setup.failover_s)
        pool = WritePool(self.sparse_prefix, setup.load_target.passive_reads)
        self.sampler = WriteSampler(pool, self._make_sampling_workers, events, self.plan.op_timeout)
        self.is_sampling = False
        self.first_write = FirstWriteSync(workload.read_only)
        self.read_back = ReadBack()
        self.hidden_losses = HiddenLosses(self.plan, self.loaded, application, events, view.say)
        self.stray_load = StrayLoadWatch(self.cluster, workload.read_only, self._stop_stray_load)
        self.early_end = EarlyEnd(folder, events, view)
        self.follower = NodeFollower(running, events, self._follow_nodes)
        events.listeners.insert(0, self.follower.on_event)  # first, so that the live view knows the name of a new node
        self.fault_workers: dict[Thread, Any] = {}
        self.final = FinalPhase(self.plan, self.loaded, workload, events, view.say, stop)
        # By URL, all faults are on the clients' side, so the cluster's own backend has the clients' relay.
        self.plane: Any = self.cluster.plane if self.plan.urls else ClientFaultBackend(self.cluster.plane, events.emit)

    async def run(self, recover: Recover) -> None:
        """Run all phases. An interruption skips to the heal. `recover` waits for the nodes and returns those that do not serve again."""
        # Build the schedule driver for the fault mechanisms that this cluster really has.
        mechanisms = await self.plane.mechanisms()
        elections, aliases = self.setup.has_elections(len(list_data_nodes(self.cluster))), list_node_aliases(self.cluster.nodes)
        controllers = list_controllers(self.target, self.cluster)
        member_count = len(make_target_site(self.cluster).nodes)
        # --service selected nothing but what it names. An application is still spared, since a restart would hide its broken pool.
        services = find_other_services(self.cluster) if self.plan.service and self.application is None else {}
        driver = self.driver = self.setup.schedule(
            self.running.names,
            mechanisms=mechanisms,
            known=aliases,
            members=member_count,
            elections=elections,
            services=services,
            has_controllers=bool(controllers),
            data_nodes=member_count - len(controllers),
        )
        announce_decisions(driver, self.events)
        if driver.cuts_clients or self.plan.urls:
            await self.plane.start_relay()
        # Record what the run is meant to exercise. The checkers later compare that with what happened.
        self.events.emit("faults", {"faults": driver.possible(mechanisms)})
        self.may_cut_power = bool(driver.possible(mechanisms).get("power", {}).get("possible"))
        load_target = self.loaded.target
        self.events.emit("failover", {"T": self.setup.failover_s, "settle_s": self.settle_s, "promised_s": load_target.majority_outage_s})
        record_intentions(self.events, self.setup, self.workload, driver, elections, member_count)
        header = {"splitbrain": 1, "run": self.folder.name, "workload": self.workload.name, "target": load_target.name}
        journal = Journal(self.folder / "history.jsonl", header)
        workers = self._create_workers(driver, recover)
        interpreter = Interpreter(workers, journal, clock=self.events.now, op_timeout_s=self.plan.op_timeout, observe=self._observe)
        self.impatient_clients = ImpatientClients(interpreter, self.clients)
        await self._settle_disks()
        watchers = self._start_watchers(interpreter, driver)
        self.final.start()
        try:
            async with store_calls(self.plane, self.folder, self.events.now) if driver.recorded_calls else contextlib.nullcontext():
                async with self.application.probe_database() if self.application else contextlib.nullcontext():
                    async with count_places(driver, self.events):
                        await self._run_load(interpreter, driver)
                    await self._run_unless_hurried(partial(self._settle, interpreter))
                if not await self._run_unless_hurried(partial(self._run_final_reads, interpreter)):
                    self.final.record_interruption()
            self.events.emit("lag", msgspec.to_builtins(interpreter.summary()))
        finally:
            for watcher in watchers:
                watcher.cancel()
            self.impatient_clients.close()
            self.final.close()
            self.rejoins.close()
            self.follower.close()
            await driver.triggers.close()
            await interpreter.close()
            await self.plane.stop_relay()
            journal.close()
            self._store_schedule()
        for fields in driver.idle(self.nemesis_ops):  # report requested faults that were never tried
            if not self.stop_load.is_set() or fields.get("point") or fields.get("skipped"):
                self.events.emit("idle-line", fields)
        if self.healer.lost is not None:
            raise self.healer.lost

    def _start_watchers(self, interpreter: Interpreter, driver: Any) -> list[asyncio.Task[None]]:
        """Start the background tasks that notify the schedule of events, or end the load early."""
        watchers = [asyncio.create_task(self._watch_primaries(interpreter))]
        watchers += [asyncio.create_task(self._watch_ready(node, interpreter)) for fact, node in driver.facts() if fact == "ready"]
        evidence = [fact for fact, _ in driver.facts() if fact in (SERVED, RECOVERED) and self._may_probe()]
        watchers += [asyncio.create_task(self.progress.watch(fact, interpreter.notify)) for fact in evidence]
        if (SNAPSHOT_TAKEN, "") in driver.facts():
            snapshots = SnapshotWatcher(self.folder / "logs", list_snapshot_texts(self.target))
            watchers.append(asyncio.create_task(snapshots.watch(interpreter.notify)))
        self.settling = Settling(self._choose_least_settle_s(), self.settle_s, lambda: self.healer.healed_s, self._check_settled)
        watchers.append(asyncio.create_task(self.settling.watch()))
        watchers.append(asyncio.create_task(self._stop_on_interrupt()))
        if isinstance(self.workload, Workload) and self.workload.may_reconnect:
            restarts = ClientRestarts(self.clients, self.serving, self.primaries.claims.is_deposed)
            watchers.append(asyncio.create_task(restarts.watch(lambda: self.is_loading)))
        if self._may_probe():
            watchers.append(asyncio.create_task(self.health.watch(self._report_broken_node, self._end_faults)))
        if self.may_cut_power:
            watchers.append(asyncio.create_task(self.first_write.watch(self._settle_disks, self.plan.healthy, interpreter.wake.set)))
        watchers.append(asyncio.create_task(self.early_end.announce_crashes()))
        watchers.append(asyncio.create_task(watch_stalls(self.events)))
        if self.plan.compose_files:
            watchers.append(asyncio.create_task(watch_overload(self.events)))
        watchers.append(asyncio.create_task(self._find_backends(self.plan.healthy / 2)))
        watchers += [asyncio.create_task(self._stop_at_cap())] if self.plan.urls else []
        if self.failures is not None:
            first_fault_s = self.plan.healthy if driver.lines else None
            watchers.append(asyncio.create_task(self.failures.stop_if_hopeless(self.stop_load, first_fault_s)))
        if self.application is not None and not isinstance(self.loaded.target, FileTarget) and can_sample(self.workload):
            watchers.append(asyncio.create_task(self.read_back.watch(self._make_sampling_workers, self.plan.healthy, self.stop_load)))
        if self.plan.stop_on_anomaly:
            watchers.append(asyncio.create_task(self.early_end.stop_on_violation(self.stop_load)))
        return watchers

    async def _stop_on_interrupt(self) -> None:
        await self.stop.wait()
        self.stop_load.set()

    def _is_hurried(self) -> bool:
        """Return whether the run was interrupted on a copy. That is about to be removed, so nobody needs it to recover."""
        return self.stop.is_set() and bool(self.plan.compose_files)

    async def _run_unless_hurried(self, step: Callable[[], Awaitable[None]]) -> bool:
        """Run a step, and return whether it came to its end."""
        if not self.plan.compose_files:
            await step()
            return True
        return await run_until_stopped(step, self.stop)

    def _report_broken_node(self, problem: str) -> None:
        """End the episodes, which each assume a healthy system. Other schedules go on, since a later line may repair the node."""
        if self.player is not None:
            self._end_faults(problem)
        elif self.current_phase == "fault":
            self.view.say(problem)

    def _end_faults(self, problem: str) -> None:
        """Go on to the heal, because further faults would test nothing."""
        if PHASES.index(self.current_phase) >= PHASES.index("heal") or self.stop_load.is_set():
            return
        self.view.say(f"ending the load: {problem}")
        if not self.plan.failure:  # a single failure leaves nothing unplayed
            self.events.emit("capped", {"says": f"the load ended early, at {self.events.now() / SECOND:.1f} s: {problem}"})
        self.stop_load.set()

    async def _await_health(self) -> str:
        if problem := await self.health.await_suspects():
            self._end_faults(problem)
        return problem

    def _stop_stray_load(self, address: str, writes: int) -> None:
        """End a load that writes to a system at which the run was not pointed."""
        self.events.emit(STRAY_LOAD, {"address": address, "writes": writes})
        self.view.say(f"ending the load: its writes go to {address}, and not to the nodes")
        self.stop_load.set()

    async def _stop_at_cap(self) -> None:
        """End the load of a run by URL once it has used up its traffic."""
        await self.plane.cap_reached.wait()
        if PHASES.index(self.current_phase) < PHASES.index("heal"):
            says = f"the load ended early, at the cap of {self.plan.max_traffic:g} MB of traffic (--max-traffic)"
            self.events.emit("capped", {"says": says})
        self.stop_load.set()

    def _create_workers(self, driver: Any, recover: Recover) -> dict[Thread, Any]:
        # Each thread has its own `session` dict, which outlives the thread's clients.
        def open_client(session: dict[str, Any], node: str) -> Any:
            if self.is_paused:
                raise Definite("not sent: the clients are disconnected while the run waits for the servers")
            return self.setup.client(self._client_access(node)._replace(session=session))

        running, failover_s = self.running, self.setup.failover_s
        view = View(running.names, running.roles, self.primaries.ask, Random(self.plan.seed), failover_s, running=running).of(self.cluster)
        view = view._replace(backends=lambda: self.backends, stopped=self.active_faults.list_stopped)
        view = view._replace(claim_ranks=self.primaries.claims.get_ranks, poll_problem=lambda: self.primaries.problem)
        blocking = is_blocking(self.loaded.target.client_class())
        on_client_op = self._note_client_activity if driver.cuts_clients or self.plan.urls else lambda node: None
        self.clients = [
            ClientWorker(self.workload, partial(open_client, {}), self.routes.choose_node(i), blocking, on_client_op)
            for i in range(self.threads)
        ]
        self.leader_routes = LeaderRoutes(self.loaded.target, self.workload, self.routes, self.clients, self.events)
        workers: dict[Thread, Any] = dict(enumerate(self.clients))
        self.fault_workers = driver.workers(self.plane, view)
        workers.update(self.fault_workers)
        # First the nodes may need their full time, and then the clients.
        recovery_s = 2 * float(self.target.opt["ready_timeout"]) + 3 * failover_s + self.plan.op_timeout
        if self.application is not None:
            recovery_s += 2 * self.application.recovery.limit_s
        workers[NEMESIS] = self.healer = HealWorker(self.plane, partial(self._recover, recover), recovery_s)
        return workers

    def _follow_nodes(self) -> None:
        """Let the faults, the final phase and, if that is safe, the clients use the nodes that the cluster has now."""
        for worker in self.fault_workers.values():
            worker.view = worker.view._replace(nodes=self.running.names, roles=self.running.roles).of(self.cluster)
        self.final.follow_nodes()
        nodes = self.follower.list_loadable()
        if self.plan.via or self.application or not nodes:
            return
        if not can_move_clients(self.workload):
            if unloaded := [node for node in nodes if node not in self.serving]:
                says = f"{', '.join(unloaded)} got only the final reads, since this workload's clients must stay with their nodes"
                self.events.emit("untested", {"says": says})
            return
        self.serving[:] = nodes  # `routes` and the clients' restarts share this list
        for thread, client in enumerate(self.clients):
            client.node = self.routes.choose_node(thread)

    async def _recover(self, recover: Recover) -> list[dict[str, Any]]:
        """Wait for the nodes. The clients must not keep the last connections of an attached system from the readiness check."""

        async def are_in_the_way() -> bool:  # a URL's server was never down, and a pooler that is full just makes a login wait
            if self.application is not None:  # its pool keeps its connections anyway
                return False
            return bool(self.plan.urls) or await is_any_server_full(self.target, [self.access(node) for node in self.serving])

        def pause(is_paused: bool) -> None:
            if is_paused != self.is_paused:
                self.events.emit("clients-paused", {"paused": is_paused})
            self.is_paused, self.was_paused = is_paused, self.was_paused or is_paused
            for client in self.clients if is_paused else ():
                client.reconnect()

        is_formed_again = self.target.reforms and not self.plan.attach  # that may repair a node
        recovery = self.health.await_recovery(recover(), may_give_up=not is_formed_again)
        unrecovered = await (recover_without_clients(recovery, are_in_the_way, pause) if self.plan.attach else recovery)
        if self.is_loading and self.application is not None:
            unrecovered = [*unrecovered, *await self.application.await_recovery(self.primaries, self.view.say, self.stop_load)]
        if self.is_loading and not unrecovered and not self.fixed_load:
            await self.client_recovery.wait(float(self.target.opt["ready_timeout"]), self.view.say, self.stop_load)
        if not unrecovered and self._may_still_fail_over() and self.target.network is None:
            await await_route(self._probe_route, float(self.target.opt["ready_timeout"]), self.view.say, self.stop)
        return unrecovered

    def _may_still_fail_over(self) -> bool:
        """Return whether there were faults, and the clients have not already waited in vain for the system to recover."""
        return self._may_probe() and self.active_faults.last_injection_ns is not None and not self.client_recovery.has_given_up

    async def _probe_route(self) -> str:
        return await probe_route(self._make_sampling_workers(OpenOnly(self.workload.context)))

    @contextlib.contextmanager
    def _mark_load(self) -> Iterator[None]:
        """Note that the load runs. Meanwhile failing clients retry soon, so that the end of an outage is seen promptly."""
        self.is_loading = True
        if not self.plan.urls:
            self.events.emit("backoff", {"max_s": LOAD_BACK_OFF_MAX_S})
            for client in self.clients:
                client.max_backoff_s = LOAD_BACK_OFF_MAX_S
        yield
        self.is_loading = False
        for client in self.clients:  # the few retries of the final reads must cover a longer time
            client.max_backoff_s = BACK_OFF_MAX_S

    @contextlib.contextmanager
    def _sample_writes(self) -> Iterator[None]:
        """Sample the writes after each fault, unless more requests would disturb the messages or system calls that the run counts."""
        is_counted = self.target.network is not None or bool(self.driver.recorded_calls)
        self.is_sampling = can_sample(self.workload) and self._may_probe() and not is_counted
        sampling = asyncio.create_task(self.sampler.watch(self.rejoins.is_waiting))
        try:
            yield
        finally:
            sampling.cancel()

    def _make_sampling_workers(self, workload: Workload | None = None) -> list[ClientWorker]:
        def open_client(node: str) -> Any:
            return self.setup.client(self.loaded.access(node)._replace(session={IS_SAMPLING: True}))

        nodes = [] if self.is_paused else self.serving
        blocking = is_blocking(self.loaded.target.client_class())
        return [ClientWorker(workload or self.workload, open_client, node, blocking) for node in nodes]

    def _note_client_activity(self, node: str) -> None:
        """Tell the fault backend that a client of this node is about to act."""
        self.plane.bind_client(self.routes.make_access(node).site, node)

    def _client_access(self, node: str) -> Access:
        """Return the `Access` for a client of this node. It goes through the run's relay if faults may isolate clients."""
        access = self.routes.make_access(node)
        return access._replace(site=self.plane.site(access.site, node), timeout_s=max(access.timeout_s, self.final.extended_timeout_s))

    async def _run_load(self, interpreter: Interpreter, driver: Any) -> None:
        """Run the load through the healthy, fault, heal and settle phases. An interruption ends it at once."""
        plan, now = self.plan, self.events.now()
        self.start_ns = now + round(plan.healthy * SECOND)
        end_ns = self.start_ns + round(driver.time_limit_s * SECOND)
        self._enter_phase("healthy")
        driver.triggers.start(lambda: (self.events.now() - self.start_ns) / SECOND, interpreter.notify)
        fault_phase_timer = asyncio.get_running_loop().call_later(plan.healthy, self._enter_phase, "fault")
        load = self.routes.route_load(pace_load(self.workload, plan.rate, plan.seed, self.fixed_load)) if plan.rate else None
        if load is not None and self.setup.application is not None:
            load = SpareClients(load, plan.op_timeout)
        if load is not None and not self.fixed_load and should_read_first(plan, self.workload):
            load = ReadsFirst(WriteGate(self.workload.read_only, self.events.emit), load)
        if load is not None and self.may_cut_power:
            load = HeldLoad(self.first_write, load)
        if load is not None and self.fixed_load:
            load = gen.time_limit(plan.healthy + plan.time_limit, load)
        # The main nemesis thread's script: wait out the faults, heal, and then let the load continue for part of the settling.
        wait_for_faults = gen.sleep(plan.healthy + plan.time_limit)
        schedule = driver.generator(self.start_ns, end_ns)
        if driver.is_single_round:
            wait_for_faults = sleep_until(lambda: self.player.is_finished)
            schedule = EndWhen(lambda: self.player.is_finished, schedule)
        settle_under_load = gen.sleep(0.0) if self.fixed_load else self.settling.prolong_load
        settled = gen.log("settled")  # a generator ends when its last op is dispatched, so the sleep must not be last
        faults = gen.any_of(
            _on_nemesis([wait_for_faults, HEAL_ALL, AWAIT_RECOVERY, settle_under_load, *self._outlast_loss(), settled]),
            schedule,
        )
        # A backstop in case something hangs.
        limit_s = plan.healthy + driver.time_limit_s + self.settle_s + self.healer.limit_s + SLACK_S
        # Normally the load is endless, and `shortest_any` ends it with the faults. A fixed load has its own time limit and
        # ends first, which must not cut the heal short.
        load_and_faults = faults if load is None else (gen.any_of if self.fixed_load else gen.shortest_any)(load, faults)
        with self._mark_load(), self._sample_writes(), self._play_episodes(interpreter, end_ns):
            await interpreter.run(load_and_faults, limit_s, self.stop_load)
        fault_phase_timer.cancel()
        if self._is_hurried() and HEAL_ALL in self.healer.list_remaining_ops():
            await interpreter.run(_on_nemesis([HEAL_ALL]), HURRIED_HEAL_S, tune_gc=False)

    async def _settle(self, interpreter: Interpreter) -> None:
        """Finish whatever the load has left of healing, recovery and settling."""
        if remaining := self.healer.list_remaining_ops():  # the run was interrupted, perhaps during the heal, or the load ended first
            await interpreter.run(_on_nemesis(remaining), self.healer.limit_s + SLACK_S)
        if self.failures is not None and not (self.stop.is_set() or self.healer.lost) and (error := self.failures.find_error()) is not None:
            raise error
        if self.read_back.error is not None:
            raise self.read_back.error
        await self.settling.wait_quietly()
        # The wait for the replicas needs a connection too. And old connections may all lead to a primary that never stepped down.
        for client in self.clients if self.was_paused or self._has_deposed_primary() else ():
            client.retire()

    def _outlast_loss(self) -> list[Any]:
        """Return the steps that keep up the load until an accepted loss has ended. A deposed primary loses writes until it steps down."""
        if self.fixed_load or not accepts_loss(self.plan):
            return []
        return [gen.time_limit(MAX_STEP_DOWN_S, sleep_until(lambda: not self._has_deposed_primary())), gen.sleep(AFTER_LOSS_S)]

    def _may_probe(self) -> bool:
        """Return whether the nodes may be polled. By URL, each probe would be a login. A fixed load allows no further requests."""
        return not self.plan.urls and not self.fixed_load

    def _choose_least_settle_s(self) -> float:
        """Return for how long the system settles even if it shows that it has recovered."""
        # A database whose reads repair nothing catches up only by replication, which its `in_sync` sees.
        if self.plan.failure and self.target.passive_reads and is_built_in(self.target) and self.application is None:
            return MIN_SINGLE_FAILURE_SETTLE_S
        return max(MIN_SETTLE_S, self.target.settle_s)

    async def _check_settled(self) -> bool:
        """Return whether there is evidence that more time for settling would change nothing."""
        if self.application is not None and self.healer.unrecovered.intersection(self.application.nodes):
            return True  # the database has served throughout the wait for it
        if self.health.has_given_up:  # the others have settled while the broken nodes were watched
            return all(node in self.healer.unrecovered for node in self.running.names if self.primaries.claims.is_deposed(node))
        if not self._may_probe() or self.healer.unrecovered or self.rejoins.is_waiting() or self.current_phase != "settle":
            return False
        if self.primaries.has_groups:  # a group that the run does not follow may still have two leaders
            return False
        members = len(make_target_site(self.cluster).nodes)
        if self.pending_failovers.is_possible(self.primaries.claims.get_ranks(), list_data_nodes(self.cluster), members):
            return False
        if self.is_loading and self.client_recovery.list_awaited(self.events.now() - round(MIN_SETTLE_S * SECOND)):
            return False  # some requests have begun to fail again, and the checker needs to see for how long
        return await self.progress.check_recovered(needs_writes=self.is_loading)

    def _has_deposed_primary(self) -> bool:
        return any(map(self.primaries.claims.is_deposed, self.running.names))

    @contextlib.contextmanager
    def _play_episodes(self, interpreter: Interpreter, end_ns: int) -> Iterator[None]:
        """Play the schedule's episodes in the background, and afterwards record which were played."""
        is_assumed = not self.target.opt.get("T") and isinstance(self.target.failover_s, AssumedSeconds)
        stage = EpisodeStage(
            start_ns=self.start_ns,
            end_ns=end_ns,
            now=self.events.now,
            notify=interpreter.notify,
            emit=self.events.emit,
            read_only=self.workload.read_only,
            measures_failover=is_assumed and self.primaries.has_hook,
            has_deposed_primary=self._has_deposed_primary,
            has_absent_nodes=self.rejoins.is_waiting,
            has_served=self.progress.has_served,
            await_health=self._await_health,
        )
        if self.application is not None:
            stage = stage._replace(await_application=partial(self.application.await_calm, self.primaries, self.view.say, self.stop_load))
        self.player = self.driver.make_player(stage)
        if self.player is None:
            yield
            return
        playing = asyncio.create_task(self.player.play())
        tasks = [playing]
        if self.driver.is_single_round and not self.plan.stop_on_anomaly and not self.plan.failure:  # a row has no next episode
            tasks.append(asyncio.create_task(self.early_end.end_round_on_violation(self.player, self.plan.healthy)))
            if self.loaded.target.passive_reads:  # elsewhere, a later read may still repair what a sample lacks
                self.events.listeners.append(partial(self.early_end.end_round_on_loss, self.player))
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
        if playing.done() and not playing.cancelled():
            playing.result()  # a run whose episodes broke off must not pass as one that played them
        self.events.emit(EPISODES_EVENT, self.player.summarize(self.driver.left_out_episodes))

    async def _run_final_reads(self, interpreter: Interpreter) -> None:
        if self.stray_load.is_found:  # they would go there too, and some are destructive, such as a queue's drain
            return
        await self.final.await_replicas(self.healer.unrecovered, self.running if self.application else None)
        self._enter_phase("final")
        outage_s = 0.0
        if self.plan.final_wait and self._may_still_fail_over():
            outage_s = max(self.plan.final_wait, get_recovery_allowance_s(self.setup.failover_s))
        await self.final.read(interpreter, outage_s)
        read_again = partial(self.final.read_again, interpreter)
        await self.hidden_losses.search(Reader(self.workload.context.nodes, self._make_sampling_workers, read_again), self.stop)
        self.final.report_doubles_coverage()
        if not self.stop.is_set():
            await self.rejoins.probe_last_time()

    async def _settle_disks(self) -> None:
        """Sync the disks, so that a power cut does not lose what the set-up wrote."""
        with contextlib.suppress(SplitbrainError):
            await self.cluster.plane.settle_disks()

    async def _find_backends(self, after_s: float) -> None:
        """Once the load has made its connections, find the services behind the clients' nodes, so that faults choose them too."""
        if not get_non_target_nodes(self.cluster) or not self.driver.lines:
            return
        await asyncio.sleep(after_s)
        with contextlib.suppress(SplitbrainError):  # on failure they stay listed as left out
            self.backends = list(await self.cluster.backends())
        if self.backends:
            self.events.emit("backends", {"nodes": self.backends})

    def _enter_phase(self, phase: str) -> None:
        if PHASES.index(phase) > PHASES.index(self.current_phase):
            self.current_phase = phase
            self.events.phase(phase)

    def _observe(self, op: Op) -> None:
        """Handle each recorded op: update the live view, the phases around a heal, and the recorded schedule."""
        self.stray_load.observe(op)
        self.view.on_op(op)
        self.leader_routes.observe(op)
        self.client_recovery.observe(op)
        if self.application is not None:
            self.application.observe(op)
            if can_sample(self.workload):
                self.hidden_losses.observe(op, is_final=self.current_phase == "final")
        if self.failures is not None:
            self.failures.observe(op)
        self.read_back.observe(op)
        self.final.observe(op)
        if self.is_sampling:
            self.sampler.pool.observe(op)
        self.progress.observe(op)
        self.health.observe(op)
        if self.player is not None:
            self.player.observe(op)
        if op.is_client:
            return
        self.nemesis_ops.append(op)
        self.driver.triggers.observe(op)
        self.impatient_clients.observe(op)
        for lifted in self.active_faults.observe(op):
            self.pending_failovers.note_lifted(lifted)
            self.health.note_lifted(lifted)
            if self.application is not None:
                self.application.recovery.note_fault()
            if self._may_probe():
                self.rejoins.begin(lifted)
                self.sampler.request()
        # The main nemesis thread records only the final heal and the wait for recovery.
        if op.process == NEMESIS and op.type == INVOKE:
            self._enter_phase("recover" if is_recovery(op) else "heal")
        elif op.process == NEMESIS and self.healer.healed_s is not None:
            self._enter_phase("settle")
        if op.type != INVOKE and self.events.now() - self.stored_ns > STORE_EVERY_NS:
            self._store_schedule()

    def _store_schedule(self) -> None:
        self.stored_ns = self.events.now()
        with contextlib.suppress(OSError):  # full disk; the history has the same data
            write_schedule(self.folder / "schedule.toml", self.driver.recorded(self.nemesis_ops, self.start_ns))

    async def _watch_ready(self, node: str, interpreter: Interpreter) -> None:
        """Notify the schedule whenever a node serves again."""
        was_serving = True
        while True:
            is_serving = await probe_node(self.running, node, READY_LIMIT_S) is None
            if is_serving and not was_serving:
                interpreter.notify("ready", node)
            was_serving = is_serving
            await asyncio.sleep(FACTS_EVERY_S)

    async def _watch_primaries(self, interpreter: Interpreter) -> None:
        """Record the primaries, and notify the schedule of each new one."""
        if not self.primaries.has_hook or (self.plan.urls and len(self.serving) == 1):
            return  # with a single URL there is no other primary to see, and each poll would be a login

        def on_change() -> None:
            self.progress.note_change()
            interpreter.notify("primary-changed")
            if self.player is not None:
                self.player.note_new_primary()

        self.primaries.on_change = on_change
        await self.primaries.watch(self._choose_poll_interval())

    def _choose_poll_interval(self) -> float:
        """Return the seconds between two polls for the primary."""
        if self.driver.episodes:
            return min(PRIMARIES_EVERY_S, max(MIN_POLL_S, self.setup.failover_s / POLLS_PER_FAILOVER))
        return FACTS_EVERY_S if ("primary-changed", "") in self.driver.facts() else PRIMARIES_EVERY_S


def pace_load(workload: Workload, rate: float, seed: int, fixed_load: bool = False) -> gen.Generator:
    """Return the workload's operations at this rate, partly in bursts if it needs overlap. A fixed load has bursts only if essential."""
    if any(isinstance(condition, Overlap) and (condition.essential or not fixed_load) for condition in workload.conditions() or ()):
        return gen.clients(stagger_in_bursts(1 / rate, workload.load(), workload.context.concurrency, seed))
    return gen.clients(gen.stagger(1 / rate, workload.load(), seed))


def _on_nemesis(script: list[Any]) -> gen.Generator:
    return gen.on_threads(lambda thread: thread == NEMESIS, script)
