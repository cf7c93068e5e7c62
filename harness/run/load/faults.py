"""Fits a run's schedule to the running cluster, gives it its workers, and records what it has done in schedule.toml."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from pathlib import Path
from random import Random
from typing import Any

from splitbrain.harness.core.decisions.aliases import list_node_aliases
from splitbrain.harness.core.decisions.node_roles import (
    find_other_services,
    get_non_target_nodes,
    list_controllers,
    list_data_nodes,
    make_target_site,
)
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.cluster import Backends
from splitbrain.harness.core.events.faults import FaultsRequested, IdleLine, Mechanism, OverlapMissed
from splitbrain.harness.core.events.primaries import FailoverTimes
from splitbrain.harness.core.generators import Thread
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preflight.intentions import record_intentions
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.files import write_schedule

STORE_EVERY_NS = 2 * SECOND


class Faults:
    """The faults of one run. `driver` is the schedule driver, built for the fault `mechanisms` that this cluster really has."""

    def __init__(self, setup: Setup, running: Running, mechanisms: Mapping[str, Mechanism], events: EventLog) -> None:
        self._setup, self._cluster, self._events = setup, running.cluster, events
        self._elections = setup.has_elections(len(list_data_nodes(running.cluster)))
        self._member_count = len(make_target_site(running.cluster).nodes)
        self._backends: list[str] = []  # nodes without clients that the clients' nodes connect to
        controllers = list_controllers(running.target, running.cluster)
        # --service selected nothing but what it names. An application is still spared, since a restart would hide its broken pool.
        services = find_other_services(running.cluster) if setup.plan.service and setup.application is None else {}
        self.driver = setup.schedule(
            running.names,
            mechanisms=mechanisms,
            known=list_node_aliases(running.cluster.nodes),
            members=self._member_count,
            elections=self._elections,
            services=services,
            has_controllers=bool(controllers),
            data_nodes=self._member_count - len(controllers),
        )
        self._possible = self.driver.possible(mechanisms)
        self.may_cut_power = "power" in self._possible and self._possible["power"].possible

    def record_intentions(self, workload: Workload, settle_s: float) -> None:
        """Record what the run is meant to exercise. The checkers later compare that with what happened."""
        setup, events = self._setup, self._events
        events.emit(FaultsRequested(self._possible))
        events.emit(FailoverTimes(setup.failover_s, settle_s, promised_s=setup.load_target.majority_outage_s))
        record_intentions(events, setup, workload, self.driver, self._elections, self._member_count)

    def make_workers(self, plane: Any, system: SystemState, logs: Path) -> dict[Thread, Any]:
        """Return the worker of each line of the schedule."""
        running, primaries = system.running, system.primaries
        rng = Random(self._setup.plan.seed)
        view = View(running.names, running.roles, primaries.ask, rng, system.failover_s, running=running, logs=logs).of(running.cluster)
        view = view._replace(backends=lambda: self._backends, stopped=system.active_faults.list_stopped)
        view = view._replace(claim_ranks=primaries.claims.get_ranks, poll_problem=lambda: primaries.problem)
        workers: dict[Thread, Any] = self.driver.workers(plane, view)
        return workers

    async def find_backends(self, after_s: float) -> None:
        """Once the load has made its connections, find the services behind the clients' nodes, so that faults choose them too."""
        if not get_non_target_nodes(self._cluster) or not self.driver.lines:
            return
        await asyncio.sleep(after_s)
        with contextlib.suppress(SplitbrainError):  # on failure they stay listed as left out
            self._backends = list(await self._cluster.backends())
        if self._backends:
            self._events.emit(Backends(self._backends))

    async def settle_disks(self) -> None:
        """Sync the disks, so that a power cut does not lose what the set-up wrote."""
        with contextlib.suppress(SplitbrainError):
            await self._cluster.plane.settle_disks()


class ScheduleRecord:
    """The nemesis ops so far, as a schedule that replays them. Set `start_ns` to the beginning of the fault phase."""

    def __init__(self, driver: Any, path: Path, now: Callable[[], int]) -> None:
        self._driver, self._path, self._now = driver, path, now
        self._ops: list[Op] = []
        self._stored_ns = 0
        self.start_ns = 0

    def observe(self, op: Op) -> None:
        """Note a nemesis op. Store the schedule now and then, so that a run that is killed has one too."""
        self._ops.append(op)
        if op.type != INVOKE and self._now() - self._stored_ns > STORE_EVERY_NS:
            self.store()

    def store(self) -> None:
        """Write the schedule."""
        self._stored_ns = self._now()
        with contextlib.suppress(OSError):  # full disk; the history has the same data
            write_schedule(self._path, self._driver.recorded(self._ops, self.start_ns))

    def list_missed_overlaps(self) -> list[OverlapMissed]:
        """Return the lines that came after the fault which they were to overlap."""
        missed: list[OverlapMissed] = self._driver.list_missed_overlaps(self._ops)
        return missed

    def list_idle_lines(self, has_ended_early: bool) -> list[IdleLine]:
        """Return the requested faults that were never tried, but not those that an early end of the load explains."""
        return [line for line in self._driver.idle(self._ops) if not has_ended_early or line.point or line.skipped]
