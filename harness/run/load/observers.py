"""Says which parts of a load see each recorded op, in which order, and which watchers run beside the load."""

from __future__ import annotations

import asyncio
from functools import partial

from splitbrain.harness.core.decisions.system_files import has_step_load
from splitbrain.harness.core.nemesis.schedule import CAUGHT_UP
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.coordination import ROW_DECIDED
from splitbrain.harness.run.clients.client_restarts import ClientRestarts
from splitbrain.harness.run.clients.impatient_clients import ImpatientClients
from splitbrain.harness.run.clients.side_readers import SideReaders
from splitbrain.harness.run.clients.write_sampler import can_sample
from splitbrain.harness.run.load.assembly import LoadInputs, LoadParts
from splitbrain.harness.run.load.episodes import Episodes
from splitbrain.harness.run.load.facts import FactWatchers, Watcher
from splitbrain.harness.run.load.faults import Faults, ScheduleRecord
from splitbrain.harness.run.load.manager_watcher import ManagerWatcher
from splitbrain.harness.run.load.primary_confirmation import watch_confirmation
from splitbrain.harness.run.planning.row_reads import needs_side_readers, promises_current_reads
from splitbrain.harness.run.watchers.active_faults import ActiveFault
from splitbrain.harness.run.watchers.overload_watcher import watch_overload
from splitbrain.harness.run.watchers.stalls import watch_stalls
from splitbrain.harness.run.workers.interpreter import Interpreter


class Observers:
    """Give `observe` each op that the interpreter records, between `start` and `close`."""

    def __init__(
        self, inputs: LoadInputs, parts: LoadParts, faults: Faults, record: ScheduleRecord, episodes: Episodes, interpreter: Interpreter
    ) -> None:
        self._inputs, self._parts, self._interpreter = inputs, parts, interpreter
        self._faults, self._record, self._episodes = faults, record, episodes
        self._impatient_clients = ImpatientClients(interpreter, parts.clients.workers)
        self._can_sample = can_sample(inputs.workload)
        # More requests would disturb the messages or system calls that the run counts.
        is_counted = isinstance(inputs.running.target, MessageTarget) or bool(faults.driver.recorded_calls)
        self._is_sampling = self._can_sample and parts.system.may_probe and not is_counted
        self._side_readers = self._make_side_readers() if parts.system.may_probe and not is_counted else None
        self._tasks: list[asyncio.Task[None]] = []

    def _make_side_readers(self) -> SideReaders | None:
        setup = self._inputs.setup
        if setup.application is not None:  # a read may fill its cache, and so hide a loss
            return None
        if not needs_side_readers(setup.plan, setup.target, self._inputs.workload):
            return None
        entry = self._inputs.running.cluster.entry_point
        proxies = entry.proxies.values() if entry is not None else ()
        is_promised = promises_current_reads(setup.plan, setup.target, setup.describe_layout().data_nodes, proxies)
        return SideReaders(self._parts.clients.add_readers(), self._inputs.events, setup.plan.op_timeout, is_promised)

    def observe(self, op: Op) -> None:
        """Pass a recorded op on."""
        parts, application = self._parts, self._inputs.application
        parts.stray_load.observe(op)
        self._inputs.view.on_op(op)
        parts.clients.leader_routes.observe(op)
        parts.client_recovery.observe(op)
        if application is not None:
            application.observe(op)
            if self._can_sample:
                parts.hidden_losses.observe(op, is_final=parts.phases.current == "final")
        if parts.failures is not None:
            parts.failures.observe(op)
        parts.read_back.observe(op)
        parts.final.observe(op)
        if self._is_sampling:
            parts.sampler.pool.observe(op)
        if self._side_readers is not None:
            self._side_readers.observe(op)
        parts.system.progress.observe(op)
        parts.system.health.observe(op)
        self._episodes.observe(op)
        if not op.is_client:
            self._observe_nemesis(op)

    def _observe_nemesis(self, op: Op) -> None:
        parts = self._parts
        self._faults.driver.triggers.observe(op)
        self._impatient_clients.observe(op)
        for lifted in parts.system.active_faults.observe(op):
            self._note_lifted(lifted)
        parts.phases.follow_heal(op, has_recovery_ended=parts.recovery.healer.healed_s is not None)
        self._record.observe(op)

    def _note_lifted(self, fault: ActiveFault) -> None:
        system, application = self._parts.system, self._inputs.application
        system.pending_failovers.note_lifted(fault)
        system.health.note_lifted(fault)
        self._parts.restart.note_lifted(fault)
        if application is not None:
            application.recovery.note_fault()
        if system.may_probe:
            system.rejoins.begin(fault)
            system.catch_up.note_lifted(fault)
            self._parts.sampler.request()

    def start(self) -> None:
        """Start the watchers in the background."""
        self._tasks = [asyncio.create_task(watch()) for watch in self._list_watchers()]
        self._parts.final.start()

    def close(self) -> None:
        """Stop all that runs in the background."""
        for task in self._tasks:
            task.cancel()
        self._impatient_clients.close()
        self._parts.final.close()
        self._parts.system.rejoins.close()
        self._parts.node_changes.follower.close()

    def _list_watchers(self) -> list[Watcher]:
        inputs, parts, faults, interpreter = self._inputs, self._parts, self._faults, self._interpreter
        plan, system, clients = inputs.setup.plan, parts.system, parts.clients
        facts = FactWatchers(faults.driver, system, inputs.folder / "logs", interpreter.notify, self._episodes.note_new_primary)
        watchers = facts.list_watchers(is_single_url=bool(plan.urls) and len(clients.serving) == 1)
        if (ROW_DECIDED, "") in faults.driver.facts():
            watchers.append(ManagerWatcher(plan, system, inputs.events, interpreter.notify).watch)
        if plan.failure and system.may_probe:
            watchers.append(partial(watch_confirmation, system, parts.phases, inputs.events))
        watchers.append(parts.settling.watch)
        watchers.append(partial(parts.load_stop.stop_on_interrupt, inputs.interrupted))
        if isinstance(inputs.workload, Workload) and inputs.workload.may_reconnect:
            restarts = ClientRestarts(clients.workers, clients.serving, system.primaries.claims.is_deposed)
            watchers.append(partial(restarts.watch, lambda: parts.phases.is_loading))
        if system.may_probe:
            watchers.append(partial(system.health.watch, self._episodes.report_broken_node, parts.load_stop.end_faults))
        if self._should_check_catch_up():
            watchers.append(partial(system.catch_up.watch, plan.healthy, interpreter.notify, self._episodes.report_lagging_node))
        if faults.may_cut_power:
            watchers.append(partial(parts.first_write.watch, faults.settle_disks, plan.healthy, interpreter.wake.set))
        watchers.append(parts.early_end.announce_crashes)
        watchers.append(partial(watch_stalls, inputs.events))
        if plan.compose_files:
            watchers.append(partial(watch_overload, inputs.events))
        watchers.append(partial(faults.find_backends, plan.healthy / 2))
        return watchers + self._list_reading_watchers() + self._list_load_guards()

    def _should_check_catch_up(self) -> bool:
        """Return whether returning followers are awaited. A row has no later fault that could repair one."""
        system, driver = self._parts.system, self._faults.driver
        if self._inputs.setup.plan.failure or not (system.may_probe and system.primaries.has_hook and system.running.target.elections):
            return False
        return bool(driver.episodes) or (CAUGHT_UP, "") in driver.facts()

    def _list_reading_watchers(self) -> list[Watcher]:
        """Return the side readers' watchers. In a split they use both primaries, as the load's clients do."""
        readers, parts = self._side_readers, self._parts
        if readers is None:
            return []
        restarts = ClientRestarts(readers.workers, parts.clients.serving, parts.system.primaries.claims.is_deposed)
        return [partial(watch, lambda: parts.phases.is_loading) for watch in (readers.watch, restarts.watch)]

    def _list_load_guards(self) -> list[Watcher]:
        """Return the watchers that end a load which must not go on, or need not."""
        parts, plan, application = self._parts, self._inputs.setup.plan, self._inputs.application
        stop_load = parts.load_stop.event
        guards: list[Watcher] = []
        if plan.urls:
            guards.append(partial(parts.load_stop.stop_at_cap, parts.plane.cap_reached, plan.max_traffic))
        if parts.failures is not None:
            first_fault_s = plan.healthy if self._faults.driver.lines else None
            guards.append(partial(parts.failures.stop_if_hopeless, stop_load, first_fault_s))
        if application is not None and not has_step_load(application.running.target) and self._can_sample:
            guards.append(partial(parts.read_back.watch, parts.clients.make_sampling_workers, plan.healthy, stop_load))
        if plan.stop_on_anomaly:
            guards.append(partial(parts.early_end.stop_on_violation, stop_load))
        return guards
