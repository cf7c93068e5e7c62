"""Makes the row of a group of faults: its longest outages, the failover and the rejoin. The harness adds the lost writes later."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from splitbrain.checkers.availability.groups import Group, get_end, get_onset, group_overlapping
from splitbrain.checkers.availability.majority import find_victims
from splitbrain.checkers.availability.outages import MAX_PAUSE_NS, Measured, Service
from splitbrain.checkers.availability.probes import Probes
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import NEVER, SECOND, Span, join_spans, measure_within, to_seconds
from splitbrain.harness.check.timeline.episodes import get_episode
from splitbrain.harness.check.timeline.idle_faults import explain_untested
from splitbrain.harness.check.timeline.intervals import FaultInterval, describe_fault_clause, get_line_name, name_fault
from splitbrain.harness.core.events.faults import EpisodeBegan
from splitbrain.harness.core.events.load import Via
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fault_costs import NO_FAULT, NO_FAULT_OCCASION, FaultCost, Outage

MAX_NAMED_FAULTS, MAX_NAMED_KEYS = 2, 3
MAX_POLL_DELAY_NS = 3 * SECOND  # a poll may show a new primary this much later than the clients found it


def make_cost(run: Run, services: Mapping[str, Service], probes: Probes, group: Group) -> FaultCost:
    """Return what this group of faults cost."""
    lifted = max(map(get_end, group.faults), default=group.window.end)
    cost = FaultCost(
        fault=NO_FAULT,
        occasion=NO_FAULT_OCCASION,
        ops=list(dict.fromkeys(fault.invoked for fault in group.faults)),
        from_s=to_seconds(group.window.start),
        to_s=None if lifted == NEVER else to_seconds(lifted),
        writes=summarize_outages(services["writes"], group),
        reads=summarize_outages(services["reads"], group),
        database=probes.summarize(group.window),
    )
    if group.faults and lifted != NEVER:
        cost.healing_s = to_seconds(max(fault.certain[1] or get_end(fault) for fault in group.faults))
    if group.faults:
        _add_names(cost, run, group)
        _name_later_crash(cost, run, group, lifted)
        _add_failover(cost, run, services["writes"], probes, group)
        _add_rejoin(cost, run, group, lifted)
    return cost


def has_ended(service: Service, outage: Measured) -> bool:
    """Return whether clients were served again. An outage of keys that the workload has left is over when nothing fails any more."""
    if outage.after is not None:
        return True
    if not outage.keys:
        return False
    starts = service.requests.start
    longest_pause = int(np.diff(starts[outage.unserved]).max(initial=0))  # while the workload was on healthy keys
    return int(starts[service.members[-1]]) - outage.gap.end > max(MAX_PAUSE_NS, 2 * longest_pause)


def measure_longest_gap(service: Service, group: Group) -> int:
    """Return the longest time without a success in a group's window. No outage there was longer, seen or not."""
    window = group.window
    if not group.faults:  # until the first success, the clients may have been connecting
        window = Span(max(window.start, int(service.served_at[0])), window.end)
    lifted = max((fault.certain[1] or 0 for fault in group.faults), default=0)
    return service.measure_longest_gap(window, lifted)


def summarize_outages(service: Service, group: Group) -> Outage | None:
    """Return a group's longest outage of one kind, or None if that was not measured."""
    if not len(service.served) or not len(service.select_pending(group.window)):
        return None
    outages = [outage for outage in group.outages if outage.kind == service.kind]
    if not outages:
        start_s = to_seconds(group.window.start)
        return Outage(start_s, start_s, 0.0, to_seconds(measure_longest_gap(service, group)))
    longest = max(outages, key=lambda outage: outage.length)
    total = measure_within(join_spans(span for outage in outages for span in outage.down))
    at_most = longest.at_most
    if service.observation.shard_keys:  # one shard may have been down for longer than its failed requests prove
        at_most = max(at_most, measure_longest_gap(service, group))
    return Outage(
        from_s=to_seconds(longest.gap.start),
        to_s=to_seconds(longest.gap.end),
        down_s=to_seconds(longest.length),
        precision_s=to_seconds(max(longest.length - longest.at_least, at_most - longest.length)),
        ended=has_ended(service, longest),
        keys=[service.requests.name_key(key) for key in longest.keys[:MAX_NAMED_KEYS]],
        error=service.requests.find_commonest_error(longest.unserved),
        others_s=to_seconds(total - longest.length),
        others_at_s=[(to_seconds(each.gap.start), to_seconds(each.gap.end)) for each in outages if each is not longest and not each.keys],
        at_most_s=to_seconds(max(at_most, longest.length)),
    )


def _add_names(cost: FaultCost, run: Run, group: Group) -> None:
    """Name the faults. Of many, name the last one before the longest outage."""
    named = group.faults
    if len(named) > MAX_NAMED_FAULTS:
        onset = get_onset(max(group.outages, key=lambda outage: outage.length)) if group.outages else 0
        named = [fault for fault in group.faults if fault.start <= onset][-1:] or group.faults[:1]
    cost.fault = _join_phrases([name_fault(fault, run.node_count) for fault in named], " + ")
    cost.occasion = _describe_occasion(run, group.faults)
    if unnamed := len(group.faults) - len(named):
        cost.fault += f" + {unnamed} more"
        cost.steps = [name_fault(fault, run.node_count) for fault in group.faults]
    _name_after_episode(cost, run, group)
    if not any(map(get_episode, group.faults)):
        _add_lines(cost, run, group.faults)
    hit = (find_victims(fault, run.context.servers).intersection(run.list_primaries(fault.start)) for fault in group.faults)
    cost.primaries = sorted(set[str]().union(*hit))


def _add_lines(cost: FaultCost, run: Run, faults: Sequence[FaultInterval]) -> None:
    """Add the names that the schedule has given to the faults, and whether a single one tested nothing."""
    names = [get_line_name(run.history.ops[fault.invoked].value) for fault in faults]
    if any(names):
        cost.names = [name or name_fault(fault, run.node_count) for name, fault in zip(names, faults, strict=True)]
    if len(faults) == 1:
        cost.untested = explain_untested(faults[0])


def _name_later_crash(cost: FaultCost, run: Run, group: Group, lifted: int) -> None:
    """Name the crash with which the longest outage began, if the clients had been served again after the faults."""
    longest = max(group.outages, key=lambda outage: outage.length, default=None)
    if longest is None or longest.gap.start <= lifted:
        return
    for time, node in run.crashes:
        if max(lifted, longest.gap.start - MAX_POLL_DELAY_NS) <= time <= longest.gap.end:
            cost.fault += f" + {node} crashed"
            cost.occasion += f" and, {to_seconds(time - lifted):.1f} s after that had ended, {node} crashed"
            return


def _describe_occasion(run: Run, faults: Sequence[FaultInterval]) -> str:
    """Return a clause that can follow "when". Faults that share only an outage did not overlap."""
    period_count = sum(bool(group.faults) for group in group_overlapping(faults))
    if len(faults) > MAX_NAMED_FAULTS:
        subject = format_count(len(faults), "fault")
        if period_count == 1:
            return f"{subject} overlapped"
        return f"{subject} came in a row" if period_count == len(faults) else f"{subject} overlapped or came in a row"
    clauses = [describe_fault_clause(fault, run.node_count, run.list_primaries(fault.start)) for fault in faults]
    without_roles = [describe_fault_clause(fault, run.node_count, ()) for fault in faults]
    if len(set(without_roles)) < len(set(clauses)):  # a node's role changed between like faults, so no role is true of both
        clauses = without_roles
    return _join_phrases(clauses, " and " if period_count == 1 else " and then ")


def _missed_primary(run: Run, faults: Sequence[FaultInterval]) -> bool:
    """Return whether one of these faults was meant for the primary, in a run in which no node ever claimed that role."""
    if run.terms or run.node_count == 1:
        return False
    selectors = [str(fault.value.get("target")) for fault in faults if isinstance(fault.value, dict)]
    return any("primary-or-one" in selector.split() for selector in selectors)


def _name_after_episode(cost: FaultCost, run: Run, group: Group) -> None:
    """Rename a row whose faults all belong to one play of an episode. That name says more than one of many faults."""
    injections = set(cost.ops)
    plays = [play for play in run.plays if any(fault.invoked in injections for fault in play.faults)]
    if len(plays) != 1:
        return
    (play,) = plays
    if any(get_episode(fault) != play.name for fault in group.faults):
        return
    share = "" if all(fault.invoked in injections for fault in play.faults) else "part of "
    cost.says = next((event.says for event in run.events.select(EpisodeBegan) if event.name == play.name), "")
    if cost.says and _missed_primary(run, play.faults):
        cost.says += " (no primary was known, so a random node stood in for it)"
    if not cost.steps:  # its few faults say more, but the rows of one episode must be recognisable as such
        if share:
            cost.fault += f" in episode {play.name}"
        return
    kinds = ", ".join(dict.fromkeys(fault.kind for fault in group.faults))
    cost.fault, cost.occasion = f"{share}episode {play.name}", f"{share}the episode {play.name} ({kinds}) ran"


def _join_phrases(phrases: list[str], separator: str) -> str:
    if len(phrases) == 2 and phrases[0] == phrases[1]:
        return f"{phrases[0]} twice"
    return separator.join(phrases)


def _add_failover(cost: FaultCost, run: Run, writes: Service, probes: Probes, group: Group) -> None:
    """Add the first node that became primary within the window, and when it first served a write."""
    window = group.window
    earlier = [term for term in run.terms if term.start <= window.start]
    if not earlier:  # the first primary that a poll shows is no new one
        return
    # A deposed primary may have kept its claim until then. If it is elected again, it takes over like any other node.
    incumbents = set(run.list_primaries(window.start)) - run.timeline.find_deposed(window.start)
    former = incumbents or {max(earlier, key=lambda term: term.end or 0).node}
    successors = [term for term in run.terms if window.start < term.start < window.end and term.node not in former]
    if not successors:
        return
    term = min(successors, key=lambda term: term.start)
    cost.new_primary = term.node
    if cost.database is None:
        served_at = _find_first_service(run, writes, group, term.node, term.start)
    else:  # the application may find the new primary much later, or never
        served_at = _find_first_probe(probes, cost.database, term.start)
    if served_at is not None and (term.end is None or served_at <= term.end + MAX_POLL_DELAY_NS):
        cost.new_primary_s = to_seconds(served_at - window.start)


def _find_first_probe(probes: Probes, outage: Outage, seen_at: int) -> int | None:
    """Return when a primary that a poll first showed at `seen_at` served its first probe, or None if it never did."""
    if outage.down_s and outage.from_s * SECOND <= seen_at <= outage.to_s * SECOND + MAX_POLL_DELAY_NS:
        return round(outage.to_s * SECOND) if outage.ended else None
    later = probes.served_at[np.searchsorted(probes.served_at, seen_at) :]
    return int(later[0]) if len(later) else None


def _find_first_service(run: Run, writes: Service, group: Group, node: str, seen_at: int) -> int | None:
    """Return when a node that a poll first showed as primary at `seen_at` served its first write, or None if it never did."""
    outages = [each for each in (*group.outages, *group.others) if each.kind == writes.kind]
    outages = [each for each in outages if each.gap.start <= seen_at <= each.gap.end + MAX_POLL_DELAY_NS]
    outages = [each for each in outages if not _may_predate_takeover(run, each, node, seen_at)]
    if outages:
        outage = max(outages, key=lambda outage: outage.length)
        return outage.gap.end if has_ended(writes, outage) else None
    # There was no outage, since the old primary went on. A node that no client talks to directly serves through the others.
    requests = writes.requests
    served = writes.served[slice(*np.searchsorted(writes.served_at, (seen_at, group.window.end)))]
    if node in run.context.nodes and node in requests.names and not run.events.has(Via):
        served = served[requests.node[served] == requests.names.index(node)]
    return int(requests.end[served[0]]) if len(served) else None


def _may_predate_takeover(run: Run, outage: Measured, node: str, seen_at: int) -> bool:
    """Return whether another primary may have ended an outage before the poll showed this one."""
    if seen_at <= outage.gap.end:
        return False
    if not outage.at_least:  # perhaps the old one never stopped serving
        return True
    has_returned = any(term.node != node and outage.gap.start < term.start < seen_at for term in run.terms)
    # An outage of all keys ends as soon as any shard serves again.
    other_shards = set(run.list_primaries(seen_at)) - run.timeline.find_deposed(seen_at) - {node}
    return has_returned or (bool(other_shards) and not outage.keys)


def _add_rejoin(cost: FaultCost, run: Run, group: Group, lifted: int) -> None:
    latest: dict[str, int] = {}
    for fault in sorted(group.faults, key=get_end):
        times = run.find_own_rejoin_times(fault) if get_end(fault) == lifted else run.find_rejoin_times(fault)
        if fault not in run.faults:  # a turn of a rolling restart lasts until its node is back, unless it never is
            times = {node: time for node, time in times.items() if time == NEVER and node in fault.value["nodes"]}
        latest |= times
    cost.not_rejoined = sorted(node for node, time in latest.items() if time == NEVER)
    if latest and not cost.not_rejoined and lifted != NEVER:
        cost.rejoined_s = to_seconds(max(0, max(latest.values()) - lifted))
