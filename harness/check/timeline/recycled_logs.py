"""Reads from a run's faults which primaries recycled their logs, and which kept them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING, OUTCOMES_FIELD, Recycling
from splitbrain.harness.core.verdicts.verdict import Reason

LOG_HELD = "log-held"


class PrimaryLog(NamedTuple):
    """What became of one primary's log, in the injection that began at `time`."""

    node: str
    time: int
    outcome: Recycling


def list_primary_logs(faults: Iterable[FaultInterval]) -> Iterator[PrimaryLog]:
    """Yield the outcome of each verified `log_recycling` on each of its nodes."""
    for fault in faults:
        if fault.kind == LOG_RECYCLING and fault.in_place:
            outcomes = msgspec.convert(fault.evidence.get(OUTCOMES_FIELD, {}), dict[str, Recycling])
            yield from (PrimaryLog(node, fault.start, outcome) for node, outcome in outcomes.items())


def describe_held_logs(faults: Iterable[FaultInterval]) -> list[Reason]:
    """Return a limit of the verdict for each thing that kept a log from being recycled."""
    holders = dict.fromkeys(log.outcome.held_by for log in list_primary_logs(faults) if log.outcome.held_by)
    return [Reason(LOG_HELD, f"the primary's log was held by {holder}, so catching up without it was not tested") for holder in holders]
