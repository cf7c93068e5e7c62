"""Divides the client threads into readers and writers, so that some clients keep reading while the others wait in writes.

A deposed primary blocks its writers and may still answer reads. Only a thread that does not write can show that such a read is stale, and
only if a write has succeeded elsewhere. But the writers of the healthy nodes often wait too: their requests were forwarded to the old
primary, and take the whole timeout to fail. So a reader *stands in* for the writers of its node, and writes between its reads, if they have
been waiting since before its own reads resumed. Reads on an isolated primary do not resume: they either go on without a break, or fail.
Those on a paused one do, so a reader first makes a few more reads, which are the ones that may be stale.

Example: n1 is isolated at 5.0 s, and all three writers wait until 7.0 s. The reader of n2 is answered again at 5.6 s, and writes from then
on. The reader of n1 was never interrupted, and reads what that one writes.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.verdicts.service import is_read_only_txn

STRICT_MODELS = ("linearizable", "strict-serializable")  # those that forbid a stale read
READS_BEFORE_STANDING_IN = 5
MIN_OVERDUE_NS = 125_000_000
OVERDUE_LATENCIES = 4  # a request is overdue only after this many times the fastest one, which matters for slow clients


class Activity(NamedTuple):
    """What a thread did last. Times are in nanoseconds.

    invoked    when its pending operation began, or None if it is free
    has_read   its last operation was a read
    has_failed its last operation did not succeed
    resumed    when an operation last succeeded late, or after a failure
    successes  how many have succeeded since then
    """

    invoked: int | None = None
    has_read: bool = False
    has_failed: bool = False
    resumed: int = -1
    successes: int = 0


@dataclass(frozen=True, slots=True)
class Roles:
    """Decides whether a thread reads or writes next. Thread i is on node i modulo the number of nodes.

    Without `readers`, every thread reads and writes in turn.
    """

    nodes: Sequence[str]
    threads: int
    readers: Collection[int]
    activities: Mapping[int, Activity] = field(default_factory=dict)
    fastest_ns: int | None = None

    @property
    def overdue_ns(self) -> int:
        """The time after which a pending request is taken to be stuck."""
        return max(MIN_OVERDUE_NS, OVERDUE_LATENCIES * (self.fastest_ns or 0))

    def get_activity(self, thread: int) -> Activity:
        """Return what a thread did last."""
        return self.activities.get(thread, Activity())

    def should_write(self, thread: int, now: int) -> bool:
        """Return whether this free thread writes next."""
        if not self.readers:
            return thread not in self.activities or self.activities[thread].has_read
        return thread not in self.readers or self._should_stand_in(thread, now)

    def _should_stand_in(self, reader: int, now: int) -> bool:
        own = self.get_activity(reader)
        if own.has_failed or not own.has_read or own.successes < READS_BEFORE_STANDING_IN:
            return False
        neighbors = range(reader % len(self.nodes), self.threads, len(self.nodes))
        writes_began = [self.get_activity(thread).invoked for thread in neighbors if thread not in self.readers]
        stuck_before = min(own.resumed, now - self.overdue_ns)
        return bool(writes_began) and all(began is not None and began < stuck_before for began in writes_began)

    def choose_read_node(self, turn: int) -> str | None:
        """Return the node for a read: None for the thread's own, or each in turn if the readers are too few to cover all."""
        covered = {thread % len(self.nodes) for thread in self.readers or range(self.threads)}
        return None if len(covered) == len(self.nodes) else self.nodes[turn % len(self.nodes)]

    def observe(self, thread: int, event: Op) -> Roles:
        """Return the roles after an invocation or completion on this thread. A transaction is a read if it changes nothing."""
        before, fastest_ns = self.get_activity(thread), self.fastest_ns
        if event.type == INVOKE:
            is_read = is_read_only_txn(event.value) if event.f == "txn" else event.f == "read"
            after = before._replace(invoked=event.time, has_read=is_read)
        elif event.type != OK or before.invoked is None:
            after = before._replace(invoked=None, has_failed=True)
        else:
            latency_ns = event.time - before.invoked
            fastest_ns = latency_ns if fastest_ns is None else min(fastest_ns, latency_ns)
            was_interrupted = before.has_failed or latency_ns >= self.overdue_ns
            if was_interrupted:
                after = Activity(None, before.has_read, resumed=event.time)
            else:
                after = Activity(None, before.has_read, resumed=before.resumed, successes=before.successes + 1)
        return replace(self, activities={**self.activities, thread: after}, fastest_ns=fastest_ns)


def reserve_readers(context: WorkloadContext) -> Roles | None:
    """Return roles with one reader on each node; None if stale reads are allowed, there is one node, or some would have no writer."""
    nodes = len(context.nodes)
    if context.consistency not in STRICT_MODELS or nodes == 1 or context.concurrency < 2 * nodes:
        return None
    return Roles(context.nodes, context.concurrency, range(nodes))
