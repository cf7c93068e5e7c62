"""Row reads: how stale the reads in a row of an assessment were, and whether that breaks a promise.

A read is stale if it misses a write that was acknowledged before it began, and that is not lost for good. That is the anomaly `stale-read`
only if the system promises current reads, or if --consistency demands them. Only the rows of an assessment have this checker.
"""

from __future__ import annotations

from typing import ClassVar

import msgspec

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.missed_writes import Miss, find_misses
from splitbrain.harness.core.events.load import SideReadersBegan
from splitbrain.harness.core.records.row_events import ROW_READS
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Staleness, Verdict
from splitbrain.harness.history.history import History

STALE = "stale-read"


class RowReads:
    """Measures all reads under load, and judges those beside it. `demanded` is the model that the user gave, or ""."""

    name: ClassVar[str] = ROW_READS

    def __init__(self, demanded: str = "") -> None:
        self._demanded = demanded

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the stalest read as its anomaly. Its facts are those of `Staleness`; none if nothing was read."""
        count, misses = find_misses(history, context.log)
        if not count:
            return Verdict(True)
        longest_s = max((miss.age_s for miss in misses), default=0.0)
        facts = msgspec.structs.asdict(Staleness(count, len(misses), round(longest_s, 3)))
        unjudged = [miss for miss in misses if miss.is_beside]  # the workload's checker judges the reads in the history
        if not unjudged or not self._must_be_current(context):
            return Verdict(True, facts=facts)
        anomaly = _describe_miss(max(unjudged, key=lambda miss: miss.age_s))
        reason = Reason(STALE, f"{len(unjudged):,} of {count:,} reads were stale", anomaly.message)
        counts = {STALE: len(unjudged)}
        return Verdict(False, anomalies=[anomaly], counts=counts, not_models=anomaly.rules_out, facts=facts, reasons=[reason])

    def _must_be_current(self, context: CheckContext) -> bool:
        from splitbrain.checkers.set_full.checker import promises_linearizability  # every command reads this module's declarations

        if self._demanded:
            return promises_linearizability(self._demanded)
        return any(event.is_promised for event in context.log.select(SideReadersBegan))


def _describe_miss(miss: Miss) -> Anomaly:
    began_s = miss.began / 1e9
    message = (
        f"a read that a client of {miss.node} began at {began_s:.2f} s missed the add #{miss.ack.index}, "
        f"which had been acknowledged {miss.age_s:.3f} s before, and was not lost"
    )
    witness = {"node": miss.node, "began_s": round(began_s, 3), "age_s": round(miss.age_s, 3), "is_beside": True}
    return Anomaly(STALE, message, ops=[miss.ack.index], rules_out=["linearizable"], witness=witness)
