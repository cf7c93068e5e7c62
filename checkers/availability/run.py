"""What the availability checker needs to know about a run besides its requests: the faults, the nodes, and how it observed them."""

from __future__ import annotations

from functools import cached_property

from splitbrain.checkers.availability.outages import Observation
from splitbrain.checkers.availability.silences import list_silences
from splitbrain.checkers.availability.spans import NEVER, SECOND, Span, join_spans
from splitbrain.checkers.crashes import list_crashes
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_struck_nodes
from splitbrain.harness.core.events.cluster import ClusterDescribed, Nodes
from splitbrain.harness.core.events.load import Backoff, ClientsPaused, Shards, SparseKeys, WritesHeld
from splitbrain.harness.core.events.primaries import FailoverTimes
from splitbrain.harness.core.events.run import EngineStalled, Stalled
from splitbrain.harness.core.op import FAIL
from splitbrain.harness.core.settings.urls import URL_CLUSTER
from splitbrain.harness.history.history import History

DEFAULT_BACKOFF_S = DEFAULT_FAILOVER_S = 1.0  # of a run that does not record its own


class Run:
    """A recorded run. `faults` are the injections that took effect or may have."""

    def __init__(self, history: History, context: CheckContext) -> None:
        self.history, self.context = history, context
        self.events = events = context.log
        self.timeline = context.get_timeline(history)
        intervals = self.timeline.faults
        failed = {call.invoke.index for call in history.calls(nemesis=True) if call.outcome == FAIL}
        without_effect = failed - {fault.invoked for fault in intervals if fault.evidence.get("ran") or fault.is_forced_stop}
        self.faults = [fault for fault in intervals if not fault.skipped and fault.invoked not in without_effect]
        self.plays = self.timeline.plays
        self.terms = self.timeline.terms
        nodes, failover, cluster = events.first(Nodes), events.first(FailoverTimes), events.first(ClusterDescribed)
        self.node_count = len(nodes.nodes if nodes else context.nodes)
        self.failover_s = failover.failover_s if failover else DEFAULT_FAILOVER_S
        self.promised_s = failover.promised_s if failover else None
        self.is_by_url = cluster is not None and cluster.cluster == URL_CLUSTER
        backoff, sparse_keys, sharding = events.first(Backoff), events.first(SparseKeys), events.first(Shards)
        self.shards = sharding.shards if sharding else []
        self.observation = Observation(
            first_fault=self.faults[0].start if self.faults else NEVER,
            load_end=next((phase.start for phase in context.phases if phase.name == "final"), NEVER),
            blind=self._list_blind_spans(),
            max_backoff=round((backoff.max_s if backoff else DEFAULT_BACKOFF_S) * SECOND),
            sparse_prefix=sparse_keys.prefix if sparse_keys else "",
            silences=list_silences(self.timeline.states),
            shard_keys=frozenset(shard.key for shard in self.shards),
        )

    @cached_property
    def crashes(self) -> list[tuple[int, str]]:
        """The time and the node of each crash that no fault excuses. Finding them takes a pass over the logs."""
        return [(crash.time, crash.node) for crash in list_crashes(self.history, self.context)]

    def get_limit(self, fault: FaultInterval, name: str, default_s: float | None) -> float | None:
        """Return a limit of the line that injected a fault, such as `max_outage_s`, or else the default."""
        value = self.history.ops[fault.invoked].value
        return float(value[name]) if isinstance(value, dict) and name in value else default_s

    def list_primaries(self, time: int) -> list[str]:
        """Return the nodes that were primary at this time."""
        return self.timeline.list_primaries_at(time)

    def find_rejoin_times(self, fault: FaultInterval) -> dict[str, int]:
        """Return, for each node that was watched after the fault, when it was ready again, or NEVER."""
        absences = self.timeline.absences.get(fault.invoked, {})
        return {node: NEVER if absence.rejoined is None else absence.rejoined for node, absence in absences.items()}

    def find_own_rejoin_times(self, fault: FaultInterval) -> dict[str, int]:
        """Return the same, without the nodes that another fault still kept away when this one ended."""
        end = NEVER if fault.end is None else fault.end
        lasting = (other for other in self.faults if other.impact.state and other.start < end < (NEVER if other.end is None else other.end))
        away = {node for other in lasting for node in get_struck_nodes(other.value)}
        return {node: time for node, time in self.find_rejoin_times(fault).items() if node not in away}

    def _list_blind_spans(self) -> list[Span]:
        spans = [Span(event.since, event.time) for event in self.events.select(Stalled)]
        spans += [Span(event.time - round(event.lasted_s * SECOND), event.time) for event in self.events.select(EngineStalled)]
        spans += [Span(event.since, event.until) for event in self.events.select(WritesHeld)]
        for event in self.events.select(ClientsPaused):
            if event.paused:
                spans.append(Span(event.time, NEVER))
            else:
                spans[-1] = Span(spans[-1].start, event.time)
        return join_spans(spans)
