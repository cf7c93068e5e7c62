"""The final polls of a log. An empty poll need not mean the end, so they go on while an acknowledged offset has not been reached."""

from __future__ import annotations

from collections import defaultdict
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.generators import Context, Generator, lift
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.expected_writes import ExpectedDeliveries
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.workloads.final_reads import MAX_TRIES, on_every_node

FROM_START = {"seek_to_beginning": True}
FINAL = {"final": True}  # lets a client make sure that an empty poll is at the end, which may be too costly under load


class PollToEnd(Generator):
    """Polls until nothing more arrives. After a failure it starts over, because the next client has no topics assigned."""

    __slots__ = ("assigned", "node", "topics", "tries")

    def __init__(self, topics: tuple[str, ...], node: str, tries: int = MAX_TRIES, assigned: bool = False) -> None:
        self.topics, self.node, self.tries, self.assigned = topics, node, tries, assigned

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not self.tries:
            return None, None
        assign = {"f": "assign", "value": list(self.topics), "node": self.node, "ext": FROM_START}
        poll = {"f": "poll", "value": [["poll"]], "node": self.node, "ext": FINAL}
        op, _ = lift(poll if self.assigned else assign).op(ctx)
        return op, self

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE or event.node != self.node:
            return self
        if event.type != OK:
            return PollToEnd(self.topics, self.node, self.tries - 1)
        # An empty poll ends this pass; setting `tries` to 0 stops the generator.
        return PollToEnd(self.topics, self.node, self.tries if event.f == "assign" or event.value[0][1] else 0, assigned=True)


class _Send(NamedTuple):
    """An acknowledged send. Times are indexes of ops. Some clients do not learn the offset."""

    offset: int | None
    value: Any
    invoked_at: int
    acknowledged_at: int


class ExpectedRecords(ExpectedDeliveries):
    """Knows which acknowledged records lie beyond each node's final polls. One that they have passed over cannot come any more."""

    may_always_lag: ClassVar[bool] = True

    def __init__(self, workload: Workload) -> None:
        self._workload = workload
        self._invoked_at: dict[Any, int] = {}  # by process
        self._sends: defaultdict[str, list[_Send]] = defaultdict(list)  # by topic
        self._unsettled_topics: set[str] = set()  # a transaction of unknown outcome has sent to them
        self._polled: dict[str, dict[str, dict[Any, int]]] = {}  # node that has answered -> topic -> value -> offset
        self._assigned: dict[str, tuple[str, ...]] = {}  # node -> the topics of its final consumer, while that works

    def observe(self, op: Op) -> None:
        """Note the sends of an op."""
        if op.f not in ("send", "txn"):
            return
        if op.type == INVOKE:
            self._invoked_at[op.process] = op.index
            return
        invoked_at = self._invoked_at.pop(op.process)
        for _, topic, sent in (mop for mop in op.value if mop[0] == "send"):
            if op.type == OK:
                offset, value = sent if isinstance(sent, list | tuple) else (None, sent)
                self._sends[topic].append(_Send(offset, value, invoked_at, op.index))
            elif op.type == INFO and op.f == "txn":
                self._unsettled_topics.add(topic)

    def observe_final(self, op: Op) -> None:
        """Follow the position of each node's consumer."""
        if op.type == INVOKE or op.node is None:
            return
        if op.type != OK:
            self._assigned.pop(op.node, None)
        elif op.f == "assign":
            self._assigned[op.node] = tuple(op.value)
            for topic in op.value:
                self._polled.get(op.node, {}).pop(topic, None)
        elif op.f == "poll":
            polled = self._polled.setdefault(op.node, {})
            for topic, records in op.value[0][1].items():
                polled.setdefault(topic, {}).update((value, offset) for offset, value in records)

    def count_missing(self) -> int:
        """Count the records that some node has yet to deliver."""
        return sum(max((self._count_ahead(node, topic) for node in self._polled), default=0) for topic in self._sends)

    def consume_further(self) -> Generator:
        """Poll on. A consumer is kept if possible, since a new one may again return nothing while it connects."""
        nodes, threads = self._workload.context.nodes, self._workload.context.concurrency

        def list_polls(node: str) -> list[Generator]:
            topics = self._list_unfinished_topics(node)
            if not topics:
                return []
            assigned = self._assigned.get(node, ())
            if threads >= len(nodes) and set(topics) <= set(assigned):
                return [PollToEnd(assigned, node, assigned=True)]
            return [PollToEnd(tuple(topics), node)]

        return on_every_node(nodes, threads, list_polls)

    def list_blocked_keys(self) -> list[str]:
        """Return the unfinished topics in which a transaction may be open."""
        unfinished = {topic for node in self._polled for topic in self._list_unfinished_topics(node)}
        return sorted(unfinished & self._unsettled_topics)

    def _list_unfinished_topics(self, node: str) -> list[str]:
        return [topic for topic in self._sends if node in self._polled and self._count_ahead(node, topic)]

    def _count_ahead(self, node: str, topic: str) -> int:
        polled = self._polled[node].get(topic, {})
        position = max((offset for offset in polled.values() if isinstance(offset, int)), default=-1)
        # A send precedes each that began after it, even if the log was truncated and its offsets were used again.
        passed_at = max((send.invoked_at for send in self._sends[topic] if send.value in polled), default=-1)
        unseen = [send for send in self._sends[topic] if send.value not in polled and send.acknowledged_at > passed_at]
        return sum(not isinstance(send.offset, int) or send.offset > position for send in unseen)
