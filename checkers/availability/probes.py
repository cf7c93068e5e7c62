"""Measures the outages of the database behind an application, from the writes with which the run probed it.

Probes begin at a steady pace, whether or not earlier ones hang. An outage lasts from the first probe after a success until the next
success. If no probe failed in it, and the probes on one side of it were about as slow, the database was only slow.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from splitbrain.checkers.availability.outages import MIN_OUTAGE_NS, is_only_slow
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import Span, measure_within, subtract_spans, to_seconds
from splitbrain.harness.core.events.load import DatabaseProbed
from splitbrain.harness.core.verdicts.fault_costs import Outage


class Probes:
    """The probes of a run, which may have none. `served_at` has the sorted ends of the successful ones."""

    def __init__(self, run: Run) -> None:
        rows = sorted(probe for event in run.events.select(DatabaseProbed) for probe in event.probes)
        self._starts, self._ends, succeeded = np.array(rows, np.int64).reshape(-1, 3).T
        self._is_served = succeeded.astype(np.bool_)
        order = np.argsort(self._ends[self._is_served])
        self.served_at = self._ends[self._is_served][order]
        self._sent_at = self._starts[self._is_served][order]
        self._blind = run.observation.blind
        self._spacing = int(np.median(np.diff(self._starts))) if len(rows) > 1 else 0
        self._outages = list(self._find_outages())

    def _find_outages(self) -> Iterator[Outage]:
        edges = np.append(self.served_at, self._ends.max(initial=0))
        for position in np.flatnonzero(np.diff(edges) >= self._spacing + MIN_OUTAGE_NS).tolist():
            gap = Span(int(edges[position]), int(edges[position + 1]))
            asked = slice(*np.searchsorted(self._starts, gap))
            if asked.start == asked.stop:
                continue
            if self._is_served[asked].all() and is_only_slow(gap, self._sent_at, self.served_at):
                continue
            down = measure_within(subtract_spans([Span(int(self._starts[asked.start]), gap.end)], self._blind))
            if down >= MIN_OUTAGE_NS:
                precision = max(self._spacing, gap.end - gap.start - down)
                has_ended = position + 1 < len(self.served_at)
                yield Outage(to_seconds(gap.start), to_seconds(gap.end), to_seconds(down), to_seconds(precision), has_ended)

    def summarize(self, window: Span) -> Outage | None:
        """Return the longest outage within a window, or None if no probe was sent then, or none ever succeeded."""
        first, last = np.searchsorted(self._starts, window)
        if first == last or not len(self.served_at):
            return None
        start_s, end_s = map(to_seconds, window)
        # The last success comes a little before the fault, and so in the previous window.
        lead_s = to_seconds(self._spacing + MIN_OUTAGE_NS)
        outages = [outage for outage in self._outages if outage.from_s + lead_s < end_s and outage.to_s > start_s]
        if not outages:
            return Outage(start_s, start_s, 0.0, lead_s)
        longest = max(outages, key=lambda outage: outage.down_s)
        others_s = round(sum(outage.down_s for outage in outages) - longest.down_s, 3)
        return Outage(longest.from_s, longest.to_s, longest.down_s, longest.precision_s, longest.ended, others_s=others_s)
