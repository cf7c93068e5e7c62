"""The `Recreator` of a copy. It tells the run what `down_up.py` does to the nodes."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from functools import partial

from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster
from splitbrain.harness.clusters.docker.copies.faults.down_up import CopyProject
from splitbrain.harness.clusters.docker.copies.faults.limited_calls import LimitedCalls
from splitbrain.harness.clusters.docker.copies.faults.subnets import CopySubnets
from splitbrain.harness.clusters.docker.copies.start.waiting import ReadinessWait
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.events.cluster import LeftBroken
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.projects import ProjectDown, RecreationDoubt
from splitbrain.harness.core.events.run import Untested, Warned
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.fault_backend import Evidence, UndoEvidence
from splitbrain.harness.core.protocols.recreation import RECREATION_EFFECT, STEP_LIMIT_S
from splitbrain.harness.core.util.formatting import format_name_list

RECREATION = Mechanism(RECREATION_EFFECT, "Compose stops and starts all containers, which are replaced in between")
MIN_UP_LIMIT_S = 120.0
JOB_PATIENCE, JOB_MARGIN_S = 2, 5.0  # the wait for a job, from its first time: one may retry for ever what can be done only once
GAVE_UP = "`up` gave up on a health check, so Splitbrain waited longer, and then started the remaining services"


class CopyRecreator:
    """Takes one copy down, and brings it up. `leave_down` is given each node that no heal may start afterwards."""

    def __init__(
        self, engine: Engine, copy: Copy, cluster: ChangingCluster, containers: NodeContainers, leave_down: Callable[[str], None]
    ) -> None:
        self._engine, self._copy, self._cluster, self._containers, self._leave_down = engine, copy, cluster, containers, leave_down
        self._project = CopyProject(engine, copy, cluster.spec.owner_pid)
        self._subnets = CopySubnets(engine, copy, cluster.spec.owner_pid)
        self._emit = cluster.spec.emit
        self._calls = LimitedCalls(engine, lambda: cluster.is_hurried)
        self._lock = asyncio.Lock()  # the final heal may begin during the `down`
        self._is_removed = False
        self._jobs_s = 0.0
        self.after_up: Callable[[], Awaitable[None]] | None = None

    def describe_mechanism(self) -> Mechanism:
        """Return whether `up` would bring back the same containers. This blocks, and Docker's exceptions propagate."""
        why = self._project.explain_other_containers()
        return Mechanism(RECREATION_EFFECT, works=False, why=why) if why else RECREATION

    async def take_down(self, token: str) -> Evidence:
        """Stop and remove all containers, and replace the networks."""
        async with self._lock:
            storage = await self._calls.call("inspecting the copy", self._project.describe_storage)
            self._jobs_s = await self._calls.call("inspecting the copy", self._project.measure_jobs_s)
            # A server may exit until what it needs has started. To try again is the job of its policy.
            retrying = [node.name for node in self._cluster.nodes if storage.services[node.role].has_restart_policy]
            self._cluster.plane.owe(token, self._bring_up, leaving=retrying)
            self._is_removed = False
            try:
                await self._calls.call_with_limit("stopping the copy", self._stop, STEP_LIMIT_S)
                await self._calls.call("removing the copy's containers", self._project.remove)
                await self._renew_subnets()
            except SplitbrainError as error:
                self._emit(RecreationDoubt(error.seen))
                raise
            self._is_removed = True
            self._emit(ProjectDown(storage))
        nodes = self._cluster.nodes
        return {"mechanism": RECREATION.name, "in_place": True, "nodes": {node.name: {"in_place": True} for node in nodes}}

    async def _renew_subnets(self) -> None:
        renewed = await self._calls.call("replacing the copy's networks", self._subnets.renew)
        if renewed.former:
            self._emit(renewed)
        if kept := sorted(set(renewed.former) & set(renewed.present)):
            self._emit(Untested(says=f"a new subnet is untested: {', '.join(kept)} was still in use, or the Engine had no other"))

    def _stop(self, cancel: threading.Event) -> None:
        events, names = self._containers.events, [node.name for node in self._cluster.nodes]
        for name in names:
            events.expect_exit(name)
        try:
            self._project.stop(cancel)
            events.catch_up()
        finally:
            for name in names:  # one that was down already has not used its allowance
                events.expect_exit(name, -1)

    async def _bring_up(self) -> UndoEvidence:
        """Start the project. What `up` leaves down stays down."""
        async with self._lock:
            if not self._cluster.is_hurried:
                await self._start()
            await self._calls.call("following the new containers", self._containers.events.catch_up)
            await self._finish_start()
            running = await self._calls.call("inspecting the copy", self._project.list_running)
            for node in self._cluster.nodes:
                if node.label in running or node.name in self._cluster.finished:
                    continue
                self._leave_down(node.name)
                if not self._cluster.is_hurried:
                    problem = "is not running after `up`"
                    self._emit(LeftBroken(container=node.label, problem=problem, says=f"{node.label} {problem}"))
        return {"exercised": self._is_removed, "in_place": True}

    async def _start(self) -> None:
        notices: list[str] = []
        limit_s = min(max(MIN_UP_LIMIT_S, float(self._cluster.options["ready_timeout"])), STEP_LIMIT_S)
        problem = await self._calls.call_with_limit("starting the copy", partial(self._project.start, notices.append), limit_s)
        if self._cluster.is_hurried:
            self._emit(RecreationDoubt("the run was interrupted during `up`"))
        elif problem:
            await self._report_failed_start(problem)
        else:
            if notices:
                self._emit(Warned(GAVE_UP))
            await self._await_jobs()

    async def _await_jobs(self) -> None:
        limit_s = min(JOB_PATIENCE * self._jobs_s + JOB_MARGIN_S, MIN_UP_LIMIT_S)
        if running := await self._calls.call_with_limit("waiting for the copy's jobs", self._project.await_jobs, limit_s):
            says = f"`up` after `down` started {format_name_list(running)} again, which did not finish in twice its first time"
            self._emit(Warned(says))

    async def _finish_start(self) -> None:
        """Await `after_up`, but not beyond the limit or an interruption."""
        if self.after_up is None or self._cluster.is_hurried:
            return
        if not await self._calls.await_with_limit(self.after_up(), STEP_LIMIT_S):
            self._emit(RecreationDoubt("the set-up after `up` did not finish"))

    async def _report_failed_start(self, problem: str) -> None:
        """Hold a failure of `up` against the project only if one of its services has failed. Otherwise it may be the Engine's."""
        readiness = ReadinessWait(self._engine, self._copy.project, self._cluster.spec.say, data_services=self._copy.data_services)

        def explain_failure() -> str:
            try:
                readiness.report_failed_service()
            except SetupError as error:
                return error.seen
            return ""

        if failure := await self._calls.call("inspecting the copy", explain_failure):
            self._emit(Warned(f"`up` failed after `down`: {failure}"))
        else:
            self._emit(RecreationDoubt(f"`up` failed, although no service did: {problem}"))
