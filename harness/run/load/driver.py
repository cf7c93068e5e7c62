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
from typing import Any

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.events.load import LoadEnded
from splitbrain.harness.core.generators import Thread
from splitbrain.harness.core.op import NEMESIS
from splitbrain.harness.core.protocols.full_disk import DISK_FULL
from splitbrain.harness.core.protocols.private_targets import has_fixed_load
from splitbrain.harness.core.util.deadlines import run_until_stopped
from splitbrain.harness.core.verdicts.service import get_recovery_allowance_s
from splitbrain.harness.run.applications.hidden_losses import Reader
from splitbrain.harness.run.load.assembly import LoadInputs, LoadParts
from splitbrain.harness.run.load.episodes import Episodes
from splitbrain.harness.run.load.faults import Faults, ScheduleRecord
from splitbrain.harness.run.load.observers import Observers
from splitbrain.harness.run.load.pacing import make_load
from splitbrain.harness.run.load.row_end import RowEnd
from splitbrain.harness.run.planning.default_load import accepts_loss
from splitbrain.harness.run.planning.tracing import count_places
from splitbrain.harness.run.preflight.fault_notices import announce_decisions
from splitbrain.harness.run.progress.episode_round import EndWhen, sleep_until
from splitbrain.harness.run.recovery.heal_worker import AWAIT_RECOVERY, HEAL_ALL
from splitbrain.harness.run.watchers.call_log import store_calls
from splitbrain.harness.run.workers.interpreter import SECOND, Interpreter
from splitbrain.harness.store.journal import Journal

MAX_STEP_DOWN_S, AFTER_LOSS_S = 45.0, 1.5  # with an accepted loss: how long the load waits for a deposed primary, and then goes on
HURRIED_HEAL_S = 2.0  # on an interrupted copy; the cluster's tear-down heals whatever takes longer
SLACK_S = 120.0  # grace after healthy + time limit + settle; then everything is stopped, even if something hangs


async def drive_load(inputs: LoadInputs, parts: LoadParts) -> None:
    """Fit the schedule to the cluster, and run all phases. An interruption skips to the heal."""
    faults = Faults(inputs.setup, inputs.running, await parts.plane.mechanisms(), inputs.events)
    announce_decisions(faults.driver, inputs.events)
    if faults.driver.cuts_clients or inputs.setup.plan.urls:
        await parts.clients.start_relay()
    faults.record_intentions(inputs.workload, parts.settle_s)
    await LoadDriver(inputs, parts, faults).run()


class LoadDriver:
    """Takes one load through its phases, from the first operation to the last final read."""

    def __init__(self, inputs: LoadInputs, parts: LoadParts, faults: Faults) -> None:
        self._inputs, self._parts, self._faults = inputs, parts, faults
        self._plan, self._events, self._healer = inputs.setup.plan, inputs.events, parts.recovery.healer
        self._is_fixed_load = has_fixed_load(inputs.running.target)  # the load is the user's choice, and ends at the time limit
        self._record = ScheduleRecord(faults.driver, inputs.folder / "schedule.toml", inputs.events.now)
        self._episodes = Episodes(
            faults.driver,
            self._plan,
            parts.system,
            inputs.application,
            deadline=parts.deadline,
            phases=parts.phases,
            load_stop=parts.load_stop,
            early_end=parts.early_end,
            events=inputs.events,
            say=inputs.view.say,
            read_only=inputs.workload.read_only,
        )
        self._interpreter = self._make_interpreter()
        self._observers = Observers(inputs, parts, faults, self._record, self._episodes, self._interpreter)
        self._interpreter.observe = self._observers.observe

    def _make_interpreter(self) -> Interpreter:
        inputs, parts = self._inputs, self._parts
        header = {"splitbrain": 1, "run": inputs.folder.name, "workload": inputs.workload.name, "target": inputs.setup.load_target.name}
        journal = Journal(inputs.folder / "history.jsonl", header)
        fault_workers = self._faults.make_workers(parts.plane, parts.system, inputs.folder / "logs")
        parts.node_changes.add_fault_workers(fault_workers.values())
        workers: dict[Thread, Any] = dict(enumerate(parts.clients.workers))
        workers.update(fault_workers)
        workers[NEMESIS] = self._healer
        return Interpreter(workers, journal, clock=self._events.now, op_timeout_s=self._plan.op_timeout)

    async def run(self) -> None:
        """Run all phases. Raise LostError if the cluster was lost during the heal."""
        await self._faults.settle_disks()
        self._observers.start()
        try:
            await self._run_phases()
            self._events.emit(LoadEnded(self._interpreter.summary()))
        finally:
            self._observers.close()
            await self._faults.driver.triggers.close()
            await self._interpreter.close()
            await self._parts.plane.stop_relay()
            self._interpreter.journal.close()
            self._record.store()
        for idle_line in self._record.list_idle_lines(has_ended_early=self._parts.load_stop.event.is_set()):
            self._events.emit(idle_line)
        for missed_overlap in self._record.list_missed_overlaps():
            self._events.emit(missed_overlap)
        if self._healer.lost is not None:
            raise self._healer.lost

    async def _run_phases(self) -> None:
        driver, application, folder = self._faults.driver, self._inputs.application, self._inputs.folder
        async with store_calls(self._parts.plane, folder, self._events.now) if driver.recorded_calls else contextlib.nullcontext():
            async with application.probe_database() if application else contextlib.nullcontext():
                async with count_places(driver, self._events):
                    await self._run_load()
                await self._run_unless_hurried(self._settle)
            if not await self._run_unless_hurried(self._run_final_reads):
                self._parts.final.record_interruption()

    def _is_hurried(self) -> bool:
        """Return whether the run was interrupted on a copy. That is about to be removed, so nobody needs it to recover."""
        return self._inputs.interrupted.is_set() and bool(self._plan.compose_files)

    async def _run_unless_hurried(self, step: Callable[[], Awaitable[None]]) -> bool:
        """Run a step, and return whether it came to its end."""
        if not self._plan.compose_files:
            await step()
            return True
        return await run_until_stopped(step, self._inputs.interrupted)

    async def _run_load(self) -> None:
        """Run the load through the healthy, fault, heal and settle phases. An interruption ends it at once."""
        plan, parts, driver, interpreter = self._plan, self._parts, self._faults.driver, self._interpreter
        start_ns = self._record.start_ns = self._events.now() + round(plan.healthy * SECOND)
        end_ns = start_ns + round(driver.time_limit_s * SECOND)
        parts.phases.enter("healthy")
        driver.triggers.start(lambda: (self._events.now() - start_ns) / SECOND, interpreter.notify)
        fault_phase_timer = asyncio.get_running_loop().call_later(plan.healthy, parts.phases.enter, "fault")
        load_and_faults = self._make_generator(start_ns, end_ns)
        limit_s = plan.healthy + driver.time_limit_s + parts.settle_s + self._healer.limit_s + SLACK_S  # in case something hangs
        with self._mark_load(), self._sample_writes(), self._episodes.play(start_ns, end_ns, interpreter.notify):
            await interpreter.run(load_and_faults, limit_s, parts.load_stop.event)
        fault_phase_timer.cancel()
        if self._is_hurried() and HEAL_ALL in self._healer.list_remaining_ops():
            await interpreter.run(_on_nemesis([HEAL_ALL]), HURRIED_HEAL_S, tune_gc=False)

    def _make_generator(self, start_ns: int, end_ns: int) -> gen.Generator:
        """Return the generator for all threads. The times are those of the fault phase."""
        plan, parts, driver = self._plan, self._parts, self._faults.driver
        first_write = parts.first_write if self._faults.may_cut_power else None
        load = make_load(self._inputs.setup, self._inputs.workload, parts.clients.routes, self._events.emit, first_write)
        # The main nemesis thread's script: wait out the faults, heal, and then let the load continue for part of the settling.
        wait_for_faults = gen.sleep(plan.healthy + plan.time_limit)
        schedule = driver.generator(start_ns, end_ns)
        if driver.is_single_round:
            wait_for_faults = sleep_until(self._episodes.is_finished)
            schedule = EndWhen(self._episodes.is_finished, schedule)
        elif driver.ends_when_done:
            end = driver.make_end(start_ns, end_ns, self._inputs.workload.requires())

            def is_done() -> bool:
                return bool(end.is_reached(self._events.now()))

            wait_for_faults, schedule = sleep_until(is_done), EndWhen(end.was_reached, end.follow())
        settle_under_load = gen.sleep(0.0) if self._is_fixed_load else parts.settling.prolong_load
        settled = gen.log("settled")  # a generator ends when its last op is dispatched, so the sleep must not be last
        script = [wait_for_faults, HEAL_ALL, AWAIT_RECOVERY, settle_under_load, *self._outlast_loss(), settled]
        faults = gen.any_of(_on_nemesis(script), schedule)
        if load is None:
            return faults
        # Normally the load is endless, and `shortest_any` ends it with the faults. A fixed load has its own time limit and
        # ends first, which must not cut the heal short.
        return (gen.any_of if self._is_fixed_load else gen.shortest_any)(load, faults)

    def _outlast_loss(self) -> list[Any]:
        """Return the steps that keep up the load until an accepted loss has ended. A deposed primary loses writes until it steps down."""
        if self._is_fixed_load or not accepts_loss(self._plan):
            return []
        stepped_down = sleep_until(lambda: not self._parts.system.has_deposed_primary() or self._parts.deadline.is_missed())
        return [gen.time_limit(MAX_STEP_DOWN_S, stepped_down), gen.sleep(AFTER_LOSS_S)]

    @contextlib.contextmanager
    def _mark_load(self) -> Iterator[None]:
        """Note that the load runs during the block."""
        self._parts.phases.is_loading = True
        with contextlib.nullcontext() if self._plan.urls else self._parts.clients.retry_soon():
            yield
        self._parts.phases.is_loading = False

    @contextlib.contextmanager
    def _sample_writes(self) -> Iterator[None]:
        """Take the samples of writes that the observers request during the block."""
        sampling = asyncio.create_task(self._parts.sampler.watch(self._parts.system.rejoins.is_waiting))
        try:
            yield
        finally:
            sampling.cancel()

    async def _settle(self) -> None:
        """Finish whatever the load has left of healing, recovery and settling."""
        parts, healer = self._parts, self._healer
        if remaining := healer.list_remaining_ops():  # the run was interrupted, perhaps during the heal, or the load ended first
            await self._interpreter.run(_on_nemesis(remaining), healer.limit_s + SLACK_S)
        is_cut_short = self._inputs.interrupted.is_set() or healer.lost is not None
        if parts.failures is not None and not is_cut_short and (error := parts.failures.find_error()) is not None:
            raise error
        if parts.read_back.error is not None:
            raise parts.read_back.error
        await parts.settling.wait_quietly()
        # The wait for the replicas needs a connection too. And old connections may all lead to a primary that never stepped down.
        if parts.clients.was_paused or parts.system.has_deposed_primary():
            parts.clients.retire()

    async def _run_final_reads(self) -> None:
        inputs, parts, final = self._inputs, self._parts, self._parts.final
        if parts.stray_load.is_found:  # they would go there too, and some are destructive, such as a queue's drain
            return
        is_futile = None
        if (row_end := self._make_row_end()) is not None:
            is_futile = row_end.confirm_lasting_split
            # A missed deadline has cut the load short. Record the split now, or a later step-down would pass although no load saw it.
            await row_end.confirm_lasting_split()
        await final.await_replicas(self._healer.unrecovered, inputs.running if inputs.application else None, is_futile)
        ends_with_restart = self._plan.failure == DISK_FULL and parts.recovery.has_succeeded()
        if ends_with_restart:
            await self._end_row()  # first, since the restart may cure what that looks for
            await self._restart_server()
        parts.phases.enter("final")
        outage_s = 0.0
        if self._plan.final_wait and parts.recovery.may_still_fail_over():
            outage_s = max(self._plan.final_wait, get_recovery_allowance_s(inputs.setup.failover_s))
        await final.read(self._interpreter, outage_s)
        reader = Reader(inputs.workload.context.nodes, parts.clients.make_sampling_workers, partial(final.read_again, self._interpreter))
        await parts.hidden_losses.search(reader, inputs.interrupted)
        final.report_doubles_coverage()
        if not inputs.interrupted.is_set():
            if not ends_with_restart:
                await self._end_row()
            await parts.system.rejoins.probe_last_time()

    async def _restart_server(self) -> None:
        inputs, parts = self._inputs, self._parts
        parts.system.primaries.stop_recording()
        parts.clients.retire()
        unrecovered = await parts.restart.play(parts.recovery.wait)
        await parts.final.await_lagging(unrecovered, inputs.running if inputs.application else None)

    def _make_row_end(self) -> RowEnd | None:
        inputs, system, deadline = self._inputs, self._parts.system, self._parts.deadline
        if not deadline.applies:
            return None
        return RowEnd(self._plan, system, deadline, inputs.workload.context.prefix, self._events, inputs.view.say, inputs.interrupted)

    async def _end_row(self) -> None:
        if (row_end := self._make_row_end()) is not None:
            await row_end.wait(self._healer.unrecovered)


def _on_nemesis(script: list[Any]) -> gen.Generator:
    return gen.on_threads(lambda thread: thread == NEMESIS, script)
