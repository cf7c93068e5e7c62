"""Excuses what a log may delete by design: its beginning under retention, and any record before its last one under compaction."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from math import inf

from splitbrain.checkers.log.final_polls import Pass
from splitbrain.checkers.log.final_state import choose_last_passes
from splitbrain.checkers.log.logs import KeyValue, Logs
from splitbrain.checkers.log.rules import INT_POLL_SKIP, LOST, POLL_SKIP, Finding


class Expiry:
    """`records` are those that may have been deleted, and that some final pass lacks or, without one, that nobody polled."""

    def __init__(self, logs: Logs, passes: Sequence[Pass], retention: bool, compaction: bool) -> None:
        self._logs, self._retention, self._compaction = logs, retention, compaction
        self._passes = choose_last_passes(passes)
        self._kept_from = {key: self._find_kept_from(key) for key in logs.at}
        self.records = {
            record for record in logs.places if logs.places[record][-1] < self._kept_from[record[0]] and self._is_missed(record)
        }

    def _find_kept_from(self, key: Hashable) -> float:
        """Return the offset from which no record may be missing."""
        passes = self._passes.get(key, ())
        kept_from = -inf
        if self._retention:
            offsets = ([offset for offset in each.records[key].values() if offset is not None] for each in passes)
            kept_from = max((min(polled) for polled in offsets if polled), default=inf)
        if self._compaction:
            last = max((each.highest.get(key, -inf) for each in passes), default=max(self._logs.at[key]))
            kept_from = max(kept_from, last)
        return kept_from

    def _is_missed(self, record: KeyValue) -> bool:
        key, value = record
        if key not in self._passes:
            return record not in self._logs.read
        return any(value not in each.records[key] for each in self._passes[key])

    def excuses(self, finding: Finding) -> bool:
        """Return whether deleted records may explain a finding."""
        if finding.type == LOST:
            return (finding.key, finding.values[0]) in self.records
        # Retention leaves no hole, so it explains no skip within a poll.
        if finding.type == POLL_SKIP or (finding.type == INT_POLL_SKIP and self._compaction):
            return self._logs.places[finding.key, finding.values[1]][0] <= self._kept_from[finding.key]
        return False
