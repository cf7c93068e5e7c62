"""Judges the failure of a host that has half of the coordinators or more, or all servers: `no-failover`, unless one is seen after all."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_struck_nodes
from splitbrain.harness.check.timeline.sequences import count_successes
from splitbrain.harness.check.timeline.weak_hosts import LOST_HOST, is_on_weak_host
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, is_wait_spoiled
from splitbrain.harness.core.events.projects import HostsAssumed
from splitbrain.harness.core.events.run import Interrupted, RunLost
from splitbrain.harness.core.protocols.failover_managers import FAILOVER_UNDECIDED, NO_FAILOVER
from splitbrain.harness.core.records.hosts import WeakHost
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict

LAST_SHARE = 0.25  # of the fault: if no write succeeds in it, writes have stopped for good


def check_lost_hosts(case: Case) -> dict[str, Verdict]:
    """Return the verdict under its name. A run in which no such host has failed has none."""
    event = case.context.log.first(HostsAssumed)
    if event is None or event.layout.weak_host is None or case.context.log.has(Interrupted, RunLost):
        return {}
    verdict = next(_judge_faults(case, event.layout.weak_host), None)  # a row has one such step
    return {} if verdict is None else {LOST_HOST: verdict}


def _judge_faults(case: Case, weak: WeakHost) -> Iterator[Verdict]:
    timeline = case.timeline
    for fault in timeline.faults:
        began, healed = fault.certain
        if not is_on_weak_host(fault) or not fault.in_place or fault.unverified or healed is None:
            continue
        if any(fault.start <= time <= healed for time in timeline.failover_times):
            yield Verdict(True)
            continue
        last_part = round(healed - LAST_SHARE * (healed - began))
        has_stalled = not count_successes(timeline, last_part, healed, case.context.read_only)
        is_isolated = fault.impact.state == "isolated"
        # That a crash leaves no majority is certain. Members need not vote, and an isolated majority may carry on by itself.
        is_certain = not is_isolated and weak.kind != "members"
        if not is_certain and (not has_stalled or (is_isolated and timeline.list_primaries_at(healed - 1))):
            yield Verdict(True)
        elif not is_certain and is_wait_spoiled(case.context.log, began, healed):
            headline = f"writes stopped while {weak.host.title} was away, but the machine was overloaded"
            yield Verdict.unknown(FAILOVER_UNDECIDED, headline, "", OVERLOAD_HINT)
        else:
            yield _make_finding(fault, weak, has_stalled, (healed - began) / 1e9)


def _make_finding(fault: FaultInterval, weak: WeakHost, has_stalled: bool, away_s: float) -> Verdict:
    absence = f"the {away_s:.0f} s that {weak.host.title} was away"
    if has_stalled:
        message = f"writes stopped, and no node took over in {absence}"
    else:
        message = f"writes went on, but no majority of the coordinators was left to replace the primary in {absence}"
    witness = {"node": min(get_struck_nodes(fault.value)), "host": weak.host.name, "waited_s": round(away_s, 3)}
    anomaly = Anomaly(NO_FAILOVER, message, [fault.invoked], witness=witness)
    return Verdict(False, anomalies=[anomaly], counts={NO_FAILOVER: 1}, reasons=[Reason(NO_FAILOVER, f"{message} ({NO_FAILOVER})")])
