"""Watches for the evidence that ends a wait before its time limit, which is usually a multiple of the failover time.

Evidence counts only from the last *change*: a step of any fault, or a new primary.

    served     The primary has acknowledged enough writes, and every node has had requests that could show its ignorance of them.
    recovered  Writes succeed, and every node is ready and has caught up.

Neither holds while a deposed primary keeps its claim: it may be the one that acknowledges, and it has yet to roll back. So `served` needs
the target's `primaries`, and `recovered` needs its `in_sync`. Without them, waits take their full time.

A target whose `ready` already shows that a node has caught up sets `is_current_when_ready` instead. Unlike `in_sync`, that does
not replace the comparison of replicas before the final reads.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from splitbrain.harness.check.final_reads.final_wait import IN_SYNC
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes
from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.nemesis.schedule import SERVED
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.entry_point import FLOATING_NODE
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.verdicts.service import is_read_only_txn
from splitbrain.harness.run.recovery.final_wait import wait_until_in_sync
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.primary_watcher import PrimaryWatcher
from splitbrain.harness.run.watchers.rejoin_watcher import probe_node
from splitbrain.harness.run.workers.interpreter import SECOND

SERVED_WRITES, RECOVERED_WRITES = 50, 10
REQUESTS_PER_NODE = 4
MIN_SERVED_S = 0.5  # at a high rate, the writes alone would leave no time for a heartbeat
POLL_S, PROBE_EVERY_S = 0.05, 0.5


@dataclass
class _Period:
    """What clients have done since a change. `asked` and `answered` count, by node, the requests sent after its first write."""

    began_ns: int
    writes: int = 0
    asked: Counter[str] = field(default_factory=Counter)
    answered: Counter[str] = field(default_factory=Counter)
    pending: dict[int | str, str | None] = field(default_factory=dict)  # process -> the node for which its request counts
    announced: set[str] = field(default_factory=set)


class ProgressWatcher:
    """Collects the evidence. `now` returns ns since the start of the run."""

    def __init__(
        self, running: Running, active: ActiveFaults, primaries: PrimaryWatcher, read_only: Collection[str], now: Callable[[], int]
    ) -> None:
        self._running, self._active, self._primaries, self._read_only, self._now = running, active, primaries, read_only, now
        self._period = _Period(now())
        self._loaded_nodes: set[str] = set()
        self._changing: set[int | str] = set()  # the processes that are injecting or healing
        self._partitions: set[int] = set()  # the indexes of their invocations

    def note_change(self) -> None:
        """Discard the evidence so far."""
        self._period = _Period(self._now())

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        if op.is_client:
            self._observe_client(op)
            return
        self.note_change()
        if op.type != INVOKE:
            self._changing.discard(op.process)
            return
        self._changing.add(op.process)
        if op.f == "partition":
            self._partitions.add(op.index)

    def _observe_client(self, op: Op) -> None:
        period = self._period
        if op.type == INVOKE:
            period.pending[op.process] = op.node if period.writes else None
            if op.node is not None:
                self._loaded_nodes.add(op.node)
                period.asked[op.node] += bool(period.writes)
        elif op.process in period.pending:
            if (node := period.pending.pop(op.process)) is not None:
                period.answered[node] += 1
            is_read = op.f in self._read_only or (op.f == "txn" and is_read_only_txn(op.value))
            if op.type == OK and not is_read and not self._has_deposed_primary():
                period.writes += 1

    def _has_deposed_primary(self) -> bool:
        return any(rank < 0 for rank in self._primaries.claims.get_ranks().values())

    def has_served(self) -> bool:
        """Return whether `served` holds."""
        period = self._period
        if self._changing or period.writes < SERVED_WRITES or self._now() - period.began_ns < MIN_SERVED_S * SECOND:
            return False
        if not self._primaries.claims.get_ranks() or self._has_deposed_primary():
            return False
        down = self._active.down  # a paused node answers its requests when it resumes
        nodes = self._loaded_nodes.intersection([*self._running.names, FLOATING_NODE])
        return all((period.asked if node in down else period.answered)[node] >= REQUESTS_PER_NODE for node in nodes)

    async def check_recovered(self, needs_writes: bool = True) -> bool:
        """Return whether `recovered` holds. The nodes are asked only if all else suggests so."""
        target, cluster, access = self._running
        period = self._period
        if needs_writes and period.writes < RECOVERED_WRITES:
            return False
        if not _can_show_catch_up(target) or not self._may_have_recovered():
            return False

        async def has_caught_up(node: str) -> bool:
            try:  # under load, a healthy replica is often a moment behind
                return (await wait_until_in_sync(target, [access(node)], PROBE_EVERY_S, lambda _: None)).ended == IN_SYNC
            except UsageError:  # the final phase reports this bug in the hook
                return False

        # A former primary may look current just because it has more data than its successor. It is not ready, though.
        nodes = list_serving_nodes(target, cluster)
        problems = await asyncio.gather(*(probe_node(self._running, node, PROBE_TIMEOUT_S) for node in nodes))
        if any(problem is not None for problem in problems):
            return False
        answers = await asyncio.gather(*map(has_caught_up, nodes))  # all at once, so that they can share the search for the primary
        return all(answers) and period is self._period and self._may_have_recovered()

    def _may_have_recovered(self) -> bool:
        is_divided = not self._partitions.isdisjoint(self._active.faults)
        return not (self._changing or is_divided or self._active.down or self._has_deposed_primary())

    async def watch(self, evidence: str, notify: Callable[[str], None]) -> None:
        """Announce this evidence whenever it holds for the first time since a change, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S if evidence == SERVED else PROBE_EVERY_S)
            if evidence in self._period.announced:
                continue
            if await (self._confirm_served() if evidence == SERVED else self.check_recovered()):
                self._period.announced.add(evidence)
                notify(evidence)

    async def _confirm_served(self) -> bool:
        if self.has_served() and self._active.returning - self._active.down:
            await self._primaries.poll()  # a node may have come back with its old claim
        return self.has_served()


def _can_show_catch_up(target: Target) -> bool:
    return type(target).in_sync is not Target.in_sync or target.is_current_when_ready
