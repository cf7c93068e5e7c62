"""Notices that a run's writes go to something else than its nodes, as when a client follows an advertised address.

A sampled write is *stray* if all this happens between its invocation and its acknowledgement:

1. No packet arrives at any node. So no proxy, tunnel or forwarder has passed it on.
2. The run's processes send data to an address that is not a node's. So it has not gone through a Unix socket or a file either.

This needs no fault, and also finds a client that strays for only one of several nodes. Other traffic can hide a stray write, but cannot
make one. The second fact is expensive to read, so that is done only after a write that showed the first. Likewise, the nodes' own
counters are read only after a write that this machine has not sent into their networks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from typing import NamedTuple, Protocol, runtime_checkable

from splitbrain.harness.check.safeguards.dead_answers import ROUND_TRIPS
from splitbrain.harness.clusters.clients.sent_data import list_onward_peers, list_outgoing_connections
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.util.procfs import SocketAddress

MIN_STRAY_WRITES, STRAYS_PER_UNEXPLAINED = 5, 5
CLOSE_LOOKS = 10  # the samples that also read the connections, after a write that no node has received
MAX_UNEXPLAINED_WRITES = 20  # after so many that used no connection at all, the client is taken to have another way to the nodes
SAMPLE_EVERY_NS = 20_000_000


@runtime_checkable
class CountsArrivals(Protocol):
    """A cluster that can see the traffic to its nodes."""

    def count_arrivals(self, is_complete: bool) -> int | None:
        """Return a number that changes with each packet for a node, or None if it is unknown. Unless `is_complete`, it may miss some."""

    def may_lead_to_nodes(self, host: str, port: int) -> bool:
        """Return whether an address belongs to the nodes or their networks."""


class Sample(NamedTuple):
    """A write in flight, and the counters before it was sent. `segments` is by socket, and None if they were not read."""

    process: int | str
    arrivals: int
    segments: dict[int, int] | None


class StrayLoadWatch:
    """Samples one write at a time. Calls `report(address, writes)` once, when enough of them went to one address."""

    def __init__(self, cluster: object, read_only: Collection[str], report: Callable[[str, int], None]) -> None:
        self._cluster = cluster if isinstance(cluster, CountsArrivals) else None  # None also once the watch has ended
        self._writes = set(ROUND_TRIPS) - set(read_only)
        self._report = report
        self._sample: Sample | None = None
        self._next_sample_ns = 0
        self._counts_all = False
        self._close_looks_left = 0
        self._unexplained = 0
        self.is_found = False
        self._strays: Counter[SocketAddress] = Counter()

    def observe(self, op: Op) -> None:
        """Take note of an invocation before it is sent, or of a completion."""
        if self._cluster is None or not op.is_client or op.f not in self._writes:
            return
        if self._sample is None:
            if op.type == INVOKE and op.time >= self._next_sample_ns:
                self._begin_sample(self._cluster, op)
        elif op.process == self._sample.process:
            sample, self._sample = self._sample, None
            if op.type != OK or self._cluster.count_arrivals(self._counts_all) != sample.arrivals:
                return
            if self._counts_all:
                self._find_destination(self._cluster, sample)
            self._counts_all = True

    def _begin_sample(self, cluster: CountsArrivals, op: Op) -> None:
        self._next_sample_ns = op.time + SAMPLE_EVERY_NS
        segments = None
        if self._close_looks_left:
            self._close_looks_left -= 1
            segments = {each.inode: each.segments for each in list_outgoing_connections()}
        if (arrivals := cluster.count_arrivals(self._counts_all)) is not None:
            self._sample = Sample(op.process, arrivals, segments)

    def _find_destination(self, cluster: CountsArrivals, sample: Sample) -> None:
        """Count a write that no node has received for each outside address that got data meanwhile."""
        self._close_looks_left = CLOSE_LOOKS
        if sample.segments is None:
            return
        peers = {each.peer for each in list_outgoing_connections() if each.segments > sample.segments.get(each.inode, 0)}
        outside = [peer for peer in peers if not cluster.may_lead_to_nodes(*peer)]
        if not outside:
            self._unexplained += 1
            if self._unexplained >= MAX_UNEXPLAINED_WRITES:
                self._cluster = None
            return
        self._strays.update(outside)
        (host, port), writes = self._strays.most_common(1)[0]
        # An unrelated connection, such as one for metrics, sends during only a few of the writes.
        if writes < MIN_STRAY_WRITES + self._unexplained * STRAYS_PER_UNEXPLAINED:
            return
        self._cluster = None
        # A proxy or an application on this machine may pass a write on after its acknowledgement.
        self.is_found = not any(cluster.may_lead_to_nodes(*peer) for peer in list_onward_peers((host, port)))
        if self.is_found:
            self._report(f"[{host}]:{port}" if ":" in host else f"{host}:{port}", writes)
