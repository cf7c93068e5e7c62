"""The rule that relates a violation to faults: only those that could act within its window are candidates.

A violation's *window* lasts from the last evidence that all was well to the first wrong observation. A fault can act from its injection
until its nodes have rejoined or were removed. The headline, the table of costs and the likely cause all rest on the candidates; what else
is known only orders them. Times are in ns since the start of the run.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes, get_struck_nodes
from splitbrain.harness.check.timeline.node_states import Absence
from splitbrain.harness.check.timeline.primary_polls import Term
from splitbrain.harness.check.timeline.primary_terms import list_primaries_at
from splitbrain.harness.core.op import INFO
from splitbrain.harness.core.verdicts.verdict import Downtime
from splitbrain.harness.history.history import History


class Suspect(NamedTuple):
    """A fault, and the time `until` which it could act. `primaries` are those at its injection."""

    fault: FaultInterval
    until: float
    struck: frozenset[str]
    primaries: frozenset[str]
    took_all_down: bool

    def can_act(self, begin: float, end: float) -> bool:
        """Return whether it could act at some moment between two times."""
        return self.fault.start <= end and self.until >= begin

    def interrupts(self, nodes: Collection[str]) -> bool:
        """Return whether it stopped or cut off the primary or, if none is known, one of these nodes."""
        return self.disrupts(self.primaries or nodes)

    def disrupts(self, nodes: Collection[str]) -> bool:
        """Return whether it stopped or cut off one of these nodes."""
        is_disruptive = self.fault.impact.may_lose_data or self.fault.impact.disconnects
        return self.took_all_down or (is_disruptive and not self.struck.isdisjoint(nodes))

    def rank(self, nodes: Collection[str]) -> tuple[bool, ...]:
        """Return a key that sorts the likelier cause of a violation on these nodes first."""
        impact = self.fault.impact
        is_near = not get_affected_nodes(self.fault.value).isdisjoint(nodes)
        signs = (self.took_all_down, self.interrupts(nodes), impact.may_lose_data, impact.disconnects, is_near)
        return tuple(not sign for sign in signs)

    def spares(self, nodes: Collection[str], node_count: int) -> bool:
        """Return whether it affected only a minority without a primary, and touched neither these nodes nor their links."""
        if not get_affected_nodes(self.fault.value).isdisjoint(nodes):
            return False
        return 0 < 2 * len(self.struck) < node_count and self.struck.isdisjoint(self.primaries)


def list_suspects(
    history: History,
    faults: Sequence[FaultInterval],
    terms: Sequence[Term],
    all_down: Sequence[Downtime],
    absences: Mapping[int, Mapping[str, Absence]],
) -> list[Suspect]:
    """Return a run's faults in order, each with the time until which it could act. One of unknown outcome may have acted too."""
    took_all_down = {index for downtime in all_down for index in downtime.faults}
    unknown = {call.invoke.index for call in history.calls(nemesis=True) if call.outcome == INFO}
    suspects = []
    for fault in faults:
        if not fault.in_place and fault.invoked not in unknown and not fault.is_forced_stop:
            continue
        is_latent = fault.impact.disk == "damaged"  # a damaged file does its harm whenever it is read
        lifted = inf if fault.end is None or is_latent else fault.end
        until = max([lifted, *(absence.end for absence in absences.get(fault.invoked, {}).values())])
        primaries = frozenset(list_primaries_at(terms, fault.start))
        suspects.append(Suspect(fault, until, get_struck_nodes(fault.value), primaries, fault.invoked in took_all_down))
    return suspects


def select_candidates(suspects: Iterable[Suspect], begin: float, end: float, nodes: Collection[str]) -> list[Suspect]:
    """Return the candidates for a violation on these nodes with this window, the likeliest first."""
    return sorted((suspect for suspect in suspects if suspect.can_act(begin, end)), key=lambda suspect: suspect.rank(nodes))
