"""The end of a run, after its load: wait for lagging replicas, compare them, and do the final reads."""

from __future__ import annotations

import asyncio
import logging

import msgspec

from splitbrain.harness.check.final_wait import IN_SYNC, FinalWaitResult
from splitbrain.harness.clusters.replicas.convergence import ConvergenceMonitor
from splitbrain.harness.clusters.replicas.differences import can_dump_replicas
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.doubled_writes import DOUBLES_COUNTED_EVENT, MayDoubleWrites
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.node_roles import list_controllers, list_data_nodes, list_serving_nodes
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.fault import Running
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.system_files import FileTarget
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.final_wait import FinalAnswers, Say, repeat_final_reads, wait_until_in_sync, wait_until_replicas_equal
from splitbrain.harness.run.interpreter import Interpreter
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

log = logging.getLogger(__name__)
FINAL_LIMIT_S = 60.0
LARGE_READ_TIMEOUT_S = 15.0  # for reading all that a run wrote, even on a busy machine; FINAL_LIMIT_S still allows three attempts


class FinalPhase:
    """Call `start` before the load and `observe` with each op; then `await_replicas`, `read` and `close`."""

    def __init__(self, plan: Plan, running: Running, workload: Workload, events: EventLog, say: Say, stop: asyncio.Event) -> None:
        self._plan, self._running, self._workload = plan, running, workload
        self._events, self._say, self._stop = events, say, stop
        self.extended_timeout_s = 0.0  # client timeout, if longer than --op-timeout
        self._answers: FinalAnswers | None = None  # of the final reads, if they may have to be repeated
        self._wait: FinalWaitResult | None = None  # None while it is unknown whether the replicas have caught up
        self._convergence: ConvergenceMonitor | None = None
        self._new_nodes: list[str] = []  # all that serve, if some were added or removed
        self._watcher: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin comparing the replicas in the background, if the target can dump them."""
        target, cluster, access = self._running
        if target.identical_replicas:
            self._events.emit("identical-replicas", {})
        if can_dump_replicas(target) and not self._plan.urls:  # a dump may scan all keys, which a production system must be spared
            data_nodes = [access(name) for name in list_data_nodes(cluster)]
            self._convergence = ConvergenceMonitor(target, data_nodes, self._workload.context.prefix, self._events.now)
            self._convergence.controllers = list_controllers(target, cluster)
            self._report_assumed_controllers(self._convergence)
            self._watcher = asyncio.create_task(self._convergence.watch())

    def _report_assumed_controllers(self, convergence: ConvergenceMonitor) -> None:
        """Say which nodes are not compared only because they serve no clients. They might be storage nodes behind a proxy."""
        left_out = [node for node in convergence.nodes if node.name in convergence.controllers]
        if assumed := [node.name for node in left_out if self._running.target.holds_data(node) is None]:
            says = f"nodes without clients ({', '.join(assumed)}) were not compared as replicas: `holds_data` can say if they have data"
            self._events.emit("untested", {"says": says})

    def follow_nodes(self) -> None:
        """Compare and read the nodes that the cluster has now."""
        target, cluster, access = self._running
        self._new_nodes = list_serving_nodes(target, cluster)
        if self._convergence is not None:
            self._convergence.accesses = [access(name) for name in list_data_nodes(cluster)]
            self._convergence.nodes = [each.node for each in self._convergence.accesses]

    def close(self) -> None:
        """Stop comparing the replicas."""
        if self._watcher is not None:
            self._watcher.cancel()

    def observe(self, op: Op) -> None:
        """Take note of a recorded op."""
        observer = self._answers if op.is_client else self._convergence
        if observer is not None:
            observer.observe(op)

    async def await_replicas(self, unrecovered: frozenset[str], database: Running | None = None) -> None:
        """Wait for lagging replicas. Then compare them, before the final reads can repair any difference.

        If the reads go to an application, the replicas are those of the `database` behind it.
        """
        if self._new_nodes:  # not earlier, since the load's generators rely on their number
            self._workload.context = self._workload.context._replace(nodes=self._new_nodes)
        if self._plan.final_wait:
            await self._await_in_sync(unrecovered, database)
        if database is not None and self._wait is not None and self._wait.ended == IN_SYNC:
            self._wait = None  # that says nothing about the application, whose nodes may have caches
        if self._convergence is None:
            return
        if self._needs_further_wait():
            self._add_wait(await wait_until_replicas_equal(self._convergence, self._get_time_left_s(), self._is_patient, self._say))
        self.close()
        try:
            self._events.emit("convergence", await self._convergence.conclude())
        except Exception:  # the target's code may fail, which must not end the run
            log.exception("the replicas could not be compared")

    async def read(self, interpreter: Interpreter) -> None:
        """Do the final reads. If the replicas may not have caught up, repeat those on which nodes disagree."""
        workload, final = self._workload, self._workload.final()
        if final is None:
            return
        if self._needs_further_wait():
            self._answers = FinalAnswers(workload.read_only - getattr(workload, "streams", frozenset()))
        if getattr(workload, "grows", False):
            self.extended_timeout_s = scale_limit(LARGE_READ_TIMEOUT_S)
            interpreter.extend_timeout(self.extended_timeout_s)

        async def run_reads(reads: gen.Generator, limit_s: float) -> None:
            await interpreter.run(gen.clients(reads), limit_s)

        if isinstance(self._running.target, FileTarget):
            await self._running.target.prepare_final_reads([self._running.access(node) for node in workload.context.nodes])
        extra_s = workload.estimate_final_s() if isinstance(workload, Workload) else 0.0
        await run_reads(final, scale_limit(FINAL_LIMIT_S + extra_s))
        if self._answers is not None and self._answers.find_disagreements():
            threads, left_s = workload.context.concurrency, self._get_time_left_s()
            if self._is_patient():
                self._say(f"nodes disagree, so the final reads are repeated for up to {left_s:.0f} s")
            self._add_wait(await repeat_final_reads(self._answers, run_reads, threads, left_s, self._is_patient))
        if self._wait is not None:
            self._events.emit("final-reads", msgspec.to_builtins(self._wait))
        self._report_doubles_coverage()

    def _report_doubles_coverage(self) -> None:
        """Record whether the final reads would have shown a doubled write."""
        target = self._running.target
        reason = target.explain_unseen_doubles(self._workload.name) if isinstance(target, MayDoubleWrites) else None
        if reason:
            self._events.emit("untested", {"says": f"doubled writes could not be counted: {reason}"})
        elif reason is not None:
            self._events.emit(DOUBLES_COUNTED_EVENT, {})

    async def _await_in_sync(self, unrecovered: frozenset[str], database: Running | None) -> None:
        target, cluster, access = database or self._running
        if type(target).in_sync is Target.in_sync:
            return
        nodes = self._workload.context.nodes if database is None else list_serving_nodes(target, cluster)
        # A node that does not serve is reported separately.
        alive = [access(name) for name in nodes if name not in unrecovered]
        try:
            self._wait = await wait_until_in_sync(target, alive, self._plan.final_wait, self._say)
        except UsageError as error:  # a bug in the target's in_sync: the other ways to wait remain
            self._events.emit("hook-failed", {"says": f"{error.seen}; the final reads did not use it"})

    def _is_patient(self) -> bool:
        """Return whether to wait on although nothing changes. A replica that reconnects on a timer shows no progress until then."""
        # Under eventual consistency, giving up early would turn late data into a violation.
        return self._is_thorough() or self._workload.context.consistency.startswith("eventual")

    def _is_thorough(self) -> bool:
        return (self._plan.full_final_wait or self._running.target.identical_replicas) and not self._stop.is_set()

    def _needs_further_wait(self) -> bool:
        """Return whether to use the next way of waiting. A thorough run does so even if the previous one saw no lag."""
        if self._get_time_left_s() <= 0:
            return False
        return self._wait is None or (self._wait.ended == IN_SYNC and self._is_thorough())

    def _get_time_left_s(self) -> float:
        return self._plan.final_wait - (self._wait.waited_s if self._wait is not None else 0.0)

    def _add_wait(self, wait: FinalWaitResult | None) -> None:
        """Record a wait as the continuation of the previous one."""
        if wait is None:
            return
        if self._wait is not None:
            wait.waited_s, wait.limit_s = round(self._wait.waited_s + wait.waited_s, 2), self._plan.final_wait
            if wait.ended == IN_SYNC:
                wait.behind = self._wait.behind
        self._wait = wait
