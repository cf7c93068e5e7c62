"""Compares the writes that a run's samples missed with what its final reads showed.

A sample is no part of the history, so no witness can quote it, and it never makes a run invalid. But what it saw is not dropped.
"""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import WritesSampled
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.records.write_samples import WriteSample
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.core.verdicts.write_doubts import CONFLICT
from splitbrain.harness.history.history import History

SAMPLED_LOSS, SAMPLED_DELAY = "sampled-loss", "sampled-delay"


class SampledMisses:
    """The writes that some sample missed, by their acknowledgements. Each counts as back at the end, unless the account says otherwise."""

    def __init__(self, history: History, events: Events) -> None:
        self._missed_by: dict[int, WriteSample] = {}  # the first complete sample, or else the last one
        self._still_missing: set[int] = set()  # no later sample showed them
        self._open: set[int] = set()
        for event in events.select(WritesSampled):
            self._add(event.sample, history)

    def _add(self, sample: WriteSample, history: History) -> None:
        self._still_missing.difference_update(sample.present)
        for write in sample.missing:
            # The history may have been cut short, or an accepted loss erased from it.
            if not 0 <= write < len(history) or history.ops[write].type != OK:
                continue
            self._still_missing.add(write)
            if write not in self._missed_by or not self._missed_by[write].is_complete:
                self._missed_by[write] = sample

    def forget(self, writes: Iterable[int]) -> None:
        """Drop writes that are known to be gone."""
        for write in writes if self._missed_by else ():
            self._missed_by.pop(write, None)

    def leave_open(self, writes: Iterable[int]) -> None:
        """Take note of writes that no final read decides."""
        self._open |= self._still_missing.intersection(writes)

    def leave_all_open(self) -> None:
        """Take note that there was no final read."""
        self._open |= self._still_missing

    def describe_open(self) -> Reason | None:
        """Describe the writes that were missing when they were last sampled, and are undecided."""
        if not (writes := self._missed_by.keys() & self._open):
            return None
        return Reason(SAMPLED_LOSS, f"{self._describe(writes)}, and may be lost", "no final read decides that")

    def describe_returned(self, is_strict: bool) -> Reason | None:
        """Describe the writes that were back later. That is a conflict if all nodes missed them, and no read may be stale."""
        if not (writes := self._missed_by.keys() - self._open):
            return None
        on_no_node = {write for write in writes if self._missed_by[write].is_complete}
        if not is_strict or not on_no_node:
            return Reason(SAMPLED_DELAY, f"{self._describe(writes)}, but appeared later")
        return Reason(
            CONFLICT,
            f"{self._describe(on_no_node)} on every node, but appeared later",
            "either those reads were stale, or a cache hides a loss",
            "if data may appear late, give --consistency eventual",
        )

    def _describe(self, writes: set[int]) -> str:
        first_s = min(self._missed_by[write].ended for write in writes) / 1e9
        subject = f"{format_count(len(writes), 'acknowledged write')} {'was' if len(writes) == 1 else 'were'}"
        return f"{subject} missing from samples (first at {first_s:.1f} s)"
