"""The end of a run, after its load: wait for lagging replicas, compare them, do the final reads, and look for late writes."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Sequence

from splitbrain.harness.check.final_reads.final_wait import IN_SYNC, SUGGESTED_WAIT_S
from splitbrain.harness.clusters.replicas.convergence import ConvergenceMonitor
from splitbrain.harness.clusters.replicas.differences import can_dump_replicas
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.decisions.node_roles import list_controllers, list_data_nodes, list_serving_nodes
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.recovery import (
    DoublesCounted,
    FinalReadsCut,
    FinalWaitEnded,
    FinalWaitResult,
    LateWritesAwaited,
    WritesInDoubt,
)
from splitbrain.harness.core.events.replicas import IdenticalReplicasPromised, ReplicasCompared
from splitbrain.harness.core.events.run import HookFailed, Untested
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.expected_writes import ExpectsWrites
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.doubled_writes import MayDoubleWrites
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.verdicts.write_doubts import ARRIVING, INCOMPLETE, WriteDoubt
from splitbrain.harness.run.recovery.final_outages import FinalOutages
from splitbrain.harness.run.recovery.final_wait import (
    MAX_PAUSE_S,
    PAUSE_S,
    READS_STALL_S,
    FinalAnswers,
    IsFutile,
    Say,
    repeat_final_reads,
    wait_until_in_sync,
    wait_until_replicas_equal,
)
from splitbrain.harness.run.recovery.late_writes import LateWrites
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

log = logging.getLogger(__name__)
STRICT_MODELS = ("linearizable", "strict-serializable")  # a read must show every write that was acknowledged before it
BACKLOG_MARGIN = 1.5  # for the --final-wait that is suggested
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
        self._unrecovered: frozenset[str] = frozenset()
        self._has_all_data = False  # by the target's `in_sync`
        self._outages: FinalOutages | None = None  # of the latest pass of the final reads
        self._late_writes = LateWrites(workload.expect_writes() if isinstance(workload, ExpectsWrites) else None)
        if not self._allows_late_writes():
            self._late_writes = LateWrites()

    def _allows_late_writes(self) -> bool:
        """Return whether a write that every node lacks may still arrive. If not, a loss costs no wait."""
        context = self._workload.context
        if not self._plan.final_wait:
            return False
        if self._late_writes.may_always_lag:
            return True
        if not context.consistency or context.consistency in STRICT_MODELS:
            return self._plan.full_final_wait and not context.is_promised
        return self._plan.full_final_wait or not self._has_all_data

    def start(self) -> None:
        """Begin comparing the replicas in the background, if the target can dump them."""
        target, cluster, access = self._running
        if target.identical_replicas:
            self._events.emit(IdenticalReplicasPromised())
        if can_dump_replicas(target) and not self._plan.urls:  # a dump may scan all keys, which a production system must be spared
            data_nodes = [access(name) for name in list_data_nodes(cluster)]
            self._convergence = ConvergenceMonitor(target, data_nodes, self._workload.context.prefix, self._events.now)
            controllers = list_controllers(target, cluster)
            arbiters = [node.name for node in cluster.nodes if node.label in self._plan.admission.without_data]
            self._convergence.controllers = [*controllers, *arbiters]
            self._report_assumed_controllers([node for node in self._convergence.nodes if node.name in controllers])
            self._watcher = asyncio.create_task(self._convergence.watch())

    def _report_assumed_controllers(self, left_out: Sequence[Node]) -> None:
        """Say which nodes are not compared only because they serve no clients. They might be storage nodes behind a proxy."""
        if assumed := [node.name for node in left_out if self._running.target.holds_data(node) is None]:
            says = f"nodes without clients ({', '.join(assumed)}) were not compared as replicas: `holds_data` can say if they have data"
            self._events.emit(Untested(says=says))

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

    def record_interruption(self) -> None:
        """Record that the final reads were skipped or cut short, so that no verdict rests on them."""
        self._events.emit(FinalReadsCut())
        if self._outages is not None or self._late_writes.count_undelivered():
            self._events.emit(WritesInDoubt(WriteDoubt(INCOMPLETE, "the run was interrupted")))

    def observe(self, op: Op) -> None:
        """Take note of a recorded op."""
        if not op.is_client:
            if self._convergence is not None:
                self._convergence.observe(op)
        elif self._outages is None:
            self._late_writes.observe(op)
        else:
            self._outages.observe(op)
            if self._answers is not None:
                self._answers.observe(op)

    async def await_replicas(self, unrecovered: frozenset[str], database: Running | None = None, is_futile: IsFutile | None = None) -> None:
        """Wait for lagging replicas. Then compare them, before the final reads can repair any difference.

        If the reads go to an application, the replicas are those of the `database` behind it. `is_futile` may end the wait early.
        """
        if self._new_nodes:  # not earlier, since the load's generators rely on their number
            self._workload.context = self._workload.context._replace(nodes=self._new_nodes)
        await self.await_lagging(unrecovered, database, is_futile)
        if self._convergence is None:
            return
        if self._needs_further_wait():
            self._add_wait(await wait_until_replicas_equal(self._convergence, self._get_time_left_s(), self._is_patient, self._say))
        self.close()
        try:
            self._events.emit(ReplicasCompared(await self._convergence.conclude()))
        except Exception:  # the target's code may fail, which must not end the run
            log.exception("the replicas could not be compared")

    async def await_lagging(self, unrecovered: frozenset[str], database: Running | None, is_futile: IsFutile | None = None) -> None:
        """Wait until the target says that the nodes have caught up. After a restart, this must be repeated."""
        self._unrecovered = unrecovered
        if self._plan.final_wait:
            await self._await_in_sync(unrecovered, database, is_futile)
        if database is not None and self._wait is not None and self._wait.ended == IN_SYNC:
            self._wait = None  # that says nothing about the application, whose nodes may have caches
        self._has_all_data = self._wait is not None and self._wait.ended == IN_SYNC

    async def read(self, interpreter: Interpreter, outage_s: float = 0.0) -> None:
        """Do the final reads, and repeat those that may have come too early. They outlast an outage of `outage_s`."""
        workload, final = self._workload, self._workload.final()
        if final is None:
            return
        late_writes = self._late_writes if self._allows_late_writes() else None
        if late_writes is not None or self._needs_further_wait():
            repeatable = workload.read_only - getattr(workload, "streams", frozenset())
            self._answers = FinalAnswers(repeatable, late_writes, self._unrecovered)
        if getattr(workload, "grows", False):
            self.extended_timeout_s = scale_limit(LARGE_READ_TIMEOUT_S)
            interpreter.extend_timeout(self.extended_timeout_s)
        if late_writes is not None:  # if the run is killed from here on, what its reads lack is not lost
            self._events.emit(LateWritesAwaited(is_over=False))
        await self._prepare_reads()
        outages = await self._read_all(interpreter, final)
        if late_writes is not None and late_writes.is_expecting and outages.has_answers:
            outage_s = max(outage_s, self._get_time_left_s())  # a list that lags cannot yet tell whether it has a key
        if outage_s and outages.needs_another_pass():
            await self._outlast_outage(interpreter, outage_s)
        if self._answers is not None:
            await self._repeat_reads(interpreter, self._answers)
        if late_writes is not None:
            self._events.emit(LateWritesAwaited(is_over=True))
        if self._wait is not None:
            self._events.emit(FinalWaitEnded(self._wait))

    async def read_again(self, interpreter: Interpreter) -> None:
        """Do all final reads once more, without waiting for anything."""
        if (final := self._workload.final()) is not None:
            await self._prepare_reads()
            await self._read_all(interpreter, final)

    async def _prepare_reads(self) -> None:
        if isinstance(self._running.target, FileTarget):
            await self._running.target.prepare_final_reads([self._running.access(node) for node in self._workload.context.nodes])

    async def _read_all(self, interpreter: Interpreter, final: gen.Generator) -> FinalOutages:
        """Do one pass of the workload's final reads."""
        workload = self._workload
        outages = self._outages = FinalOutages(workload.context.nodes, self._unrecovered, workload.read_only)
        extra_s = workload.estimate_final_s() if isinstance(workload, Workload) else 0.0
        await interpreter.run(gen.clients(final), scale_limit(FINAL_LIMIT_S + extra_s), outages.is_futile)
        return outages

    async def _outlast_outage(self, interpreter: Interpreter, limit_s: float) -> None:
        """Start the final reads over until every node answers. A fault can set off a failover long after it was healed."""
        self._say(f"final reads failed, so they are tried again for up to {limit_s:.0f} s")
        deadline, pause_s = clock.monotonic() + limit_s, PAUSE_S
        while clock.monotonic() < deadline and not self._stop.is_set():
            await asyncio.sleep(pause_s)
            interpreter.extend_timeout(self.extended_timeout_s)  # new clients look for the primary again
            outages = await self._read_all(interpreter, self._workload.final())
            if not outages.needs_another_pass():
                return
            pause_s = min(2 * pause_s, MAX_PAUSE_S)

    async def _repeat_reads(self, interpreter: Interpreter, answers: FinalAnswers) -> None:
        """Read again while acknowledged writes are missing, or while nodes disagree that may not have caught up."""

        async def run_reads(reads: gen.Generator, limit_s: float) -> None:
            await interpreter.run(gen.clients(reads), limit_s)

        left_s = self._get_time_left_s()
        if answers.count_missing():
            # Even if the replicas have used up the time, only a second look shows whether data is arriving.
            left_s = max(left_s, min(READS_STALL_S, self._plan.final_wait))
            self._say(f"acknowledged writes are missing, so the final reads look for them for up to {left_s:.0f} s (--final-wait)")
        elif not self._needs_further_wait() or not answers.find_disagreements():
            return
        elif self._is_patient():
            self._say(f"nodes disagree, so the final reads are repeated for up to {left_s:.0f} s")
        wait = await repeat_final_reads(answers, run_reads, self._workload.context.concurrency, left_s, self._is_patient)
        self._add_wait(wait)
        if (doubt := self._find_doubt(wait)) is not None:
            self._events.emit(WritesInDoubt(doubt))

    def _find_doubt(self, wait: FinalWaitResult) -> WriteDoubt | None:
        """Return why the writes that are missing after this wait may not be lost."""
        if wait.arriving:
            needed_s = BACKLOG_MARGIN * wait.waited_s * (wait.arrived + wait.missing) / wait.arrived
            hint = f"lower --rate, or try --final-wait {10 * math.ceil(needed_s / 10)}"
            return WriteDoubt(ARRIVING, f"writes were still arriving after {wait.waited_s:.0f} s", hint)
        # Kafka aborts an abandoned transaction after about a minute. One that blocks a log for much longer is the system's failure.
        if wait.missing and wait.waited_s < SUGGESTED_WAIT_S and (keys := self._late_writes.list_blocked_keys()):
            says = f"transactions of unknown outcome may still have hidden them after {wait.waited_s:.0f} s"
            return WriteDoubt(INCOMPLETE, says, f"outlast the transaction timeout, as with --final-wait {SUGGESTED_WAIT_S:g}", keys)
        return None

    def report_doubles_coverage(self) -> None:
        """Record whether the final reads would have shown a doubled write. Call this after the last of them."""
        if self._outages is None:  # there were none
            return
        target = self._running.target
        reason = target.explain_unseen_doubles(self._workload.name) if isinstance(target, MayDoubleWrites) else None
        if reason:
            self._events.emit(Untested(says=f"doubled writes could not be counted: {reason}"))
        elif reason is not None:
            self._events.emit(DoublesCounted())

    async def _await_in_sync(self, unrecovered: frozenset[str], database: Running | None, is_futile: IsFutile | None) -> None:
        target, cluster, access = database or self._running
        if type(target).in_sync is Target.in_sync:
            return
        nodes = self._workload.context.nodes if database is None else list_serving_nodes(target, cluster)
        # A node that does not serve is reported separately.
        alive = [access(name) for name in nodes if name not in unrecovered]
        try:
            self._wait = await wait_until_in_sync(target, alive, self._plan.final_wait, self._say, is_futile)
        except UsageError as error:  # a bug in the target's in_sync: the other ways to wait remain
            self._events.emit(HookFailed(f"{error.seen}; the final reads did not use it"))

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
