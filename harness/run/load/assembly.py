"""Makes the parts of a run's load that do not depend on its schedule, and lets them listen to the run's events."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.clusters.clients.backend import ClientFaultBackend
from splitbrain.harness.core.decisions.load_way import has_looping_proxy
from splitbrain.harness.core.events.cluster import RestartedUnasked
from splitbrain.harness.core.events.projects import ChangePending
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.private_targets import has_fixed_load
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.applications.hidden_losses import HiddenLosses
from splitbrain.harness.run.applications.read_back import ReadBack
from splitbrain.harness.run.clients.client_routes import ClientRoutes
from splitbrain.harness.run.clients.first_write_sync import FirstWriteSync
from splitbrain.harness.run.clients.stray_load import StrayLoadWatch
from splitbrain.harness.run.clients.write_sampler import WritePool, WriteSampler
from splitbrain.harness.run.load.clients import Clients
from splitbrain.harness.run.load.node_changes import NodeChanges
from splitbrain.harness.run.load.phases import LoadStop, Phases
from splitbrain.harness.run.load.recovery import Recovery
from splitbrain.harness.run.load.restarted_proxies import RestartedProxies
from splitbrain.harness.run.load.row_deadline import RowDeadline
from splitbrain.harness.run.load.settled import SettleEvidence, choose_least_settle_s, choose_settle_s, is_row_on_whole_system
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preflight.proxy_probe import ProxyProbe
from splitbrain.harness.run.progress.early_end import EarlyEnd
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.run.recovery.changed_system import ChangedSystem
from splitbrain.harness.run.recovery.client_recovery import ClientRecovery, OpenOnly, probe_route
from splitbrain.harness.run.recovery.final_phase import FinalPhase
from splitbrain.harness.run.recovery.full_disk_restart import FullDiskRestart
from splitbrain.harness.run.recovery.heal_worker import Recover
from splitbrain.harness.run.recovery.moved_nodes import MovedNodes
from splitbrain.harness.run.recovery.second_set_up import SecondSetUp
from splitbrain.harness.run.recovery.settling import Settling
from splitbrain.harness.run.workers.attached_load import FailureWatch
from splitbrain.harness.store.events import EventLog


class LoadInputs(NamedTuple):
    """What a run gives its load.

    interrupted  is set when the user interrupts the run
    await_nodes  waits for the nodes after the heal, and returns those that do not serve again
    routes       if the load goes through an entry point
    application  if the load goes to an application, and the faults to its database
    proxies      in the row that restarts them
    """

    setup: Setup
    running: Running
    workload: Workload
    events: EventLog
    view: LiveView
    folder: Path
    interrupted: asyncio.Event
    await_nodes: Recover
    routes: ClientRoutes | None = None
    application: Application | None = None
    proxies: ProxyProbe | None = None


class LoadParts(NamedTuple):
    """The parts of one load. `plane` is the fault backend, and `failures` watches only an attached system."""

    plane: Any
    phases: Phases
    load_stop: LoadStop
    system: SystemState
    deadline: RowDeadline
    clients: Clients
    client_recovery: ClientRecovery
    recovery: Recovery
    settle_s: float
    settling: Settling
    final: FinalPhase
    restart: FullDiskRestart
    node_changes: NodeChanges
    sampler: WriteSampler
    first_write: FirstWriteSync
    hidden_losses: HiddenLosses
    early_end: EarlyEnd
    stray_load: StrayLoadWatch
    read_back: ReadBack
    failures: FailureWatch | None


def assemble_load(inputs: LoadInputs) -> LoadParts:
    """Return the parts, which already listen to the events. Nothing is started yet."""
    setup, running, workload, events, view, folder, interrupted, await_nodes, routes, application, _ = inputs
    plan, read_only = setup.plan, workload.read_only
    loaded = running if application is None else application.running  # where the load goes
    sparse_prefix = workload.sparse_prefix if isinstance(workload, Workload) else ""
    # By URL, all faults are on the clients' side, so the cluster's own backend has the clients' relay.
    plane: Any = running.cluster.plane if plan.urls else ClientFaultBackend(running.cluster.plane, events.emit)
    phases = Phases(events)
    load_stop = LoadStop(phases, events, view.say, is_single_failure=bool(plan.failure))
    may_probe = not plan.urls and not has_fixed_load(
        running.target
    )  # by URL, each probe would be a login; a fixed load allows no more requests
    system = SystemState(running, events, folder / "logs", setup.failover_s, read_only, plan.seed, may_probe)
    deadline = RowDeadline(plan, system, events)
    final = FinalPhase(plan, loaded, workload, events, view.say, interrupted)
    clients = Clients(workload, loaded, setup.client, plane, events, lambda: final.extended_timeout_s, routes)
    client_recovery = ClientRecovery(events.now, plan.op_timeout, setup.failover_s, sparse_prefix)
    recovery = Recovery(
        plan,
        system,
        clients,
        client_recovery,
        application,
        phases,
        plane=plane,
        await_nodes=await_nodes,
        moved=MovedNodes(running.cluster, bool(plan.via), events, view.say, interrupted),
        is_way_broken=lambda: has_looping_proxy(events.log),
        deadline=deadline,
        proxies=_watch_restarted_proxies(inputs),
        context=workload.context,
        say=view.say,
        stop_load=load_stop.event,
        interrupted=interrupted,
    )
    healer, settle_s = recovery.healer, choose_settle_s(setup)
    application_nodes = application.nodes if application is not None else ()
    evidence = SettleEvidence(
        system, deadline, client_recovery, phases, lambda: healer.unrecovered, application_nodes, events.now, is_row_on_whole_system(plan)
    )
    node_changes = NodeChanges(running, events, final, None if plan.via or application else clients)
    events.listeners.insert(0, node_changes.follower.on_event)  # first, so that the live view knows the name of a new node
    events.listeners.extend([load_stop.on_event, system.rejoins.on_event, system.health.on_event])
    for restart in events.log.select(RestartedUnasked):  # during the set-up
        load_stop.on_event(restart)
    _set_up_after_recreation(inputs, loaded, clients)
    pool = WritePool(sparse_prefix, setup.load_target.passive_reads)
    return LoadParts(
        plane=plane,
        phases=phases,
        load_stop=load_stop,
        system=system,
        deadline=deadline,
        clients=clients,
        client_recovery=client_recovery,
        recovery=recovery,
        settle_s=settle_s,
        settling=Settling(choose_least_settle_s(setup), settle_s, lambda: healer.healed_s, evidence.check),
        final=final,
        restart=FullDiskRestart(running, plane, events, view.say),
        node_changes=node_changes,
        sampler=WriteSampler(pool, clients.make_sampling_workers, events, plan.op_timeout),
        first_write=FirstWriteSync(read_only),
        hidden_losses=HiddenLosses(plan, loaded, application, events, view.say),
        early_end=EarlyEnd(folder, events, view),
        stray_load=StrayLoadWatch(running.cluster, read_only, load_stop.end_stray_load),
        read_back=ReadBack(),
        failures=FailureWatch(read_only) if plan.attach else None,
    )


def _watch_restarted_proxies(inputs: LoadInputs) -> RestartedProxies | None:
    if inputs.proxies is None:
        return None
    return RestartedProxies(inputs.proxies, inputs.running, inputs.events, inputs.folder / "logs", inputs.view.say, inputs.interrupted)


def _set_up_after_recreation(inputs: LoadInputs, loaded: Running, clients: Clients) -> None:
    recreator = inputs.running.cluster.recreator
    if recreator is None:
        return

    async def open_client() -> str:
        return await probe_route(clients.make_sampling_workers(OpenOnly(inputs.workload.context)))

    second_set_up = SecondSetUp(inputs.setup.plan, inputs.running, loaded, inputs.events, inputs.folder, open_client)

    async def after_up() -> None:
        clients.forget_sessions()  # `up` starts the project's applications anew too
        await second_set_up.run()

    async def after_emptying(is_total: bool) -> None:
        if is_total:
            clients.forget_sessions()
        await second_set_up.restore("the start of a new task", is_total)

    recreator.after_up = after_up
    if (editor := inputs.running.cluster.editor) is not None:
        editor.after_emptying = after_emptying
    if (applier := inputs.running.cluster.applier) is not None:
        inputs.events.emit(ChangePending())
        applier.follower = ChangedSystem(inputs.setup.plan, inputs.running, inputs.events, second_set_up, clients.forget_sessions)
    inputs.events.listeners.append(second_set_up.on_event)
