"""Compute message counts and latencies, and compare them with their limits. The package docstring describes the rules."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import FixedLoad
from splitbrain.harness.core.events.messages import BadMessage, MessagesCounted
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import Call, History

PROTOCOL, LIMIT = "protocol", "limit"
QUANTILES = {"median": 0.5, "p95": 0.95, "p99": 0.99, "max": 1.0}
METRIC_DESCRIPTIONS = {
    "availability": "the fraction of operations that succeeded",
    "messages_per_op": "messages between nodes per operation",
    "latency_ms.median": "the median latency in ms",
    "latency_ms.max": "the highest latency in ms",
    "spread_ms.median": "the median time in ms until all nodes had a value",
    "spread_ms.max": "the longest time in ms until all nodes had a value",
}


class Messages:
    """Checks the protocol and the limits. `limits` maps a metric to its limit: a minimum for availability, a maximum for the rest."""

    name: ClassVar[str] = "messages"

    def __init__(self, limits: dict[str, float] | None = None) -> None:
        self.limits = limits or {}

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict.

        The facts are "asked", "ok", "limits" and, if observed, "messages_per_op", "servers", "clients", "lost", "latency_ms" and
        "spread_ms".
        """
        calls = list(history.calls())
        done = [(call.invoke, call.completion) for call in calls if call.completion is not None and call.outcome == OK]
        traffic = context.log.first(MessagesCounted)
        requests = _availability_calls(calls, context)
        facts: dict[str, Any] = {"asked": len(requests), "ok": sum(call.outcome == OK for call in requests), "limits": self.limits}
        if traffic is not None and calls:
            facts |= {"servers": traffic.servers, "clients": traffic.clients, "lost": traffic.lost}
            facts["messages_per_op"] = round(traffic.servers / len(calls), 3)
        if done:
            facts["latency_ms"] = quantiles([(completion.time - invoke.time) / 1e6 for invoke, completion in done])
        if spread := propagation_delays(done):
            facts["spread_ms"] = quantiles(spread)
        anomalies = _protocol_anomalies(context.log, traffic)
        missing = []
        for name, limit in self.limits.items():
            value = self._metric_value(name, facts)
            if value is None:
                missing.append(f"{METRIC_DESCRIPTIONS.get(name, name)} has a limit, but was not measured")
            elif value < limit if name == "availability" else value > limit:
                side = "at least" if name == "availability" else "at most"
                anomalies.append(
                    Anomaly(LIMIT, f"{METRIC_DESCRIPTIONS.get(name, name)}: {value:g}, but {side} {limit:g} is required", kind=name)
                )
        counts = Counter(anomaly.type for anomaly in anomalies)
        if anomalies:
            return Verdict(False, anomalies=anomalies, counts=dict(counts), facts=facts)
        if not missing and traffic is not None and not traffic.nodes and "partition" in context.faults:
            caveat = Reason("not-exercised", "the nodes sent each other no message, so a partition could not separate them")
            return Verdict(True, reasons=[caveat], facts=facts)
        return Verdict("unknown" if missing else True, reasons=[Reason("not-checked", text) for text in missing], facts=facts)

    def _metric_value(self, name: str, facts: dict[str, Any]) -> float | None:
        if name == "availability":
            return facts["ok"] / facts["asked"] if facts["asked"] else None
        metric, _, quantile = name.partition(".")
        measured = facts.get(metric)
        return measured[quantile] if quantile and measured else measured


def _availability_calls(calls: list[Call], context: CheckContext) -> list[Call]:
    """Return the requests that count for availability. With Maelstrom's timing our final reads are left out, as they would raise it."""
    final = [phase.start for phase in context.phases if phase.name == "final"]
    if not final or not context.log.has(FixedLoad):
        return calls
    return [call for call in calls if call.invoke.time < final[0]]


def _protocol_anomalies(events: Events, traffic: MessagesCounted | None) -> list[Anomaly]:
    """Return one anomaly for each node and kind of protocol error."""
    counts = {(node, kind): count for node, kind, count in traffic.problems} if traffic else {}
    anomalies = []
    for event in events.select(BadMessage):
        count = counts.get((event.node, event.kind), 1)
        more = f" ({count:,} times in all)" if count > 1 else ""
        anomalies.append(Anomaly(PROTOCOL, f"{event.says}{more}", kind=event.kind, witness={"node": event.node}))
    return anomalies


def quantiles(values: Sequence[float]) -> dict[str, float]:
    """Return the median, p95, p99 and maximum."""
    ordered = sorted(values)
    return {name: round(ordered[min(len(ordered) - 1, int(share * len(ordered)))], 3) for name, share in QUANTILES.items()}


def propagation_delays(done: Sequence[tuple[Op, Op]]) -> list[float]:
    """Return, for each acknowledged set element, the ms from its acknowledgement to the start of the last read that missed it, or 0.

    An element that a node's last read lacks is left out: it is lost, not late.
    """
    adds = sorted((completion.time, to_hashable(invoke.value)) for invoke, completion in done if invoke.f == "add")
    reads = sorted(((invoke.time, completion) for invoke, completion in done if invoke.f == "read"), key=lambda read: read[0])
    if not adds or not reads or not all(isinstance(completion.value, list) for _, completion in reads):
        return []
    delay_ms: dict[Hashable, float] = {}
    acknowledged_at: dict[Hashable, int] = {}
    last_read_by_node: dict[str | None, frozenset[Hashable]] = {}
    next_add = 0
    # Sweep over the reads in order of invocation. A read that misses an element acknowledged before it began overwrites
    # that element's delay, so the last such read decides.
    for began, completion in reads:
        while next_add < len(adds) and adds[next_add][0] < began:
            acknowledged_at[adds[next_add][1]] = adds[next_add][0]
            next_add += 1
        last_read_by_node[completion.node] = frozenset(map(to_hashable, completion.value))
        for element in acknowledged_at.keys() - last_read_by_node[completion.node]:
            delay_ms[element] = (began - acknowledged_at[element]) / 1e6
    return [
        delay_ms.get(element, 0.0) for element in acknowledged_at if all(element in elements for elements in last_read_by_node.values())
    ]
