"""Measures how long an outage lasted although a majority of the nodes was healthy.

A node is healthy if no fault affects it, it has rejoined after the last one, and it reaches all other healthy nodes. Whenever a fault
begins or ends, the system may need another election, so the time is counted anew. Nothing is claimed while a service without clients,
such as a proxy or a coordinator, is affected: the run does not know how many of those the system needs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from itertools import pairwise
from typing import NamedTuple

from splitbrain.checkers.availability.groups import get_end
from splitbrain.checkers.availability.outages import Measured
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import NEVER, Span, measure_within
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.exits import ExitByOthers, MayExit, UnexpectedExit

MIN_NODES = 3
UNKNOWN_NODE = "?"  # what a fault affects if it names no node, as a command may


class _Impairment(NamedTuple):
    node: str
    span: Span


class MajorityOutage(NamedTuple):
    """The longest part of an outage with a healthy majority: as the clients saw it, and at least."""

    length: int = 0
    at_least: int = 0


class Majority:
    """Knows when which nodes of a run were not healthy."""

    def __init__(self, run: Run) -> None:
        self._nodes = set(run.context.servers)
        has_fixed_size = len(run.events.select(Nodes)) <= 1  # otherwise only the system knows who counts towards a majority
        self._is_known = len(self._nodes) >= MIN_NODES and has_fixed_size and not run.is_by_url
        self._shards = [set(shard.nodes) for shard in run.shards]
        self._has_unknown_shards = not self._shards and len(run.list_primaries(run.observation.first_fault)) > 1
        self._impairments = _list_impairments(run)

    def measure(self, outage: Measured) -> MajorityOutage:
        """Return the part of the outage in which a majority was healthy."""
        if not self._is_known:
            return MajorityOutage()
        gap = outage.gap
        relevant = [each for each in self._impairments if each.span.start < gap.end and each.span.end > gap.start]
        changes = {time for each in relevant for time in each.span if gap.start < time < gap.end}
        longest = MajorityOutage()
        for start, end in pairwise(sorted({*gap, *changes})):
            impaired = {each.node for each in relevant if each.span.start <= start < each.span.end}
            if not self._is_majority_left(impaired):
                continue
            length = measure_within(outage.down, start, end)
            excess = max(0, outage.excess - measure_within(outage.down, start=end))  # it lies at the end of the outage
            unproven = max(0, outage.unproven - measure_within(outage.down, end=start))
            longest = max(longest, MajorityOutage(length, max(0, length - excess - unproven)))
        return longest

    def _is_majority_left(self, impaired: set[str]) -> bool:
        if not impaired <= self._nodes:
            return False
        if self._has_unknown_shards:  # any two nodes may be most of one shard
            return len(impaired) <= 1
        return all(2 * len(members - impaired) > len(members) for members in self._shards or [self._nodes])


def _list_impairments(run: Run) -> list[_Impairment]:
    impairments = []
    for fault in run.faults:
        rejoined = run.find_rejoin_times(fault)
        for node in find_victims(fault, run.context.servers) or {UNKNOWN_NODE}:
            impairments.append(_Impairment(node, Span(fault.start, get_end(fault))))
            if node in rejoined:
                impairments.append(_Impairment(node, Span(get_end(fault), rejoined[node])))
    for event in run.events.select(UnexpectedExit, ExitByOthers):
        impairments.append(_Impairment(event.node, Span(event.time, NEVER)))
    for allowance in run.events.select(MayExit):
        if allowance.for_good:  # their files are damaged
            impairments += [_Impairment(node, Span(allowance.time, NEVER)) for node in allowance.nodes]
    return impairments


def find_victims(fault: FaultInterval, servers: Collection[str]) -> set[str]:
    """Return the nodes that a fault hit. For links, these are a few nodes without which no affected link remains."""
    pairs = fault.value.get("pairs") if isinstance(fault.value, dict) else None
    if not pairs:
        return set(get_affected_nodes(fault.value))
    links = {frozenset((pair["src"], pair["dst"]) if isinstance(pair, dict) else pair) for pair in pairs}
    victims = set()
    while links:
        degrees = Counter(node for link in links for node in link)
        _, _, victim = max((degree, node in servers, node) for node, degree in degrees.items())
        victims.add(victim)
        links = {link for link in links if victim not in link}
    return victims
