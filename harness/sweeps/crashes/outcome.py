"""What became of one crash, and why it may not count."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.protocols.points import Call
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.crashes import NOT_INJECTED, NOT_PRODUCED, Crash
from splitbrain.harness.store.results import Results


@dataclass
class CrashOutcome:
    """What became of a crash.

    missed          why its fault was not injected, or None
    results         the verdict after it
    unwritable      why that is unknown although the data is intact, or ""
    state           the fault's evidence about the node's disk
    went_on         whether the node still served after its call had failed
    calls           each node's calls during the activity, if there was no fault
    recovery_calls  the crashed node's calls from its restart until its first writes
    beginnings      when the operations and activities began, on the clock of the calls; `kinds` has their kinds
    loaded_ns       when the load went on after the activity or the recovery
    """

    missed: Reason | None = None
    results: Results | None = None
    unwritable: str = ""
    state: dict[str, Any] = field(default_factory=dict)
    went_on: bool = False
    calls: dict[str, list[Call]] = field(default_factory=dict)
    recovery_calls: list[Call] = field(default_factory=list)
    beginnings: list[int] = field(default_factory=list)
    kinds: list[str] = field(default_factory=list)
    loaded_ns: int = 0

    @property
    def has_passed(self) -> bool:
        """Whether the crash took place, and all was well afterwards."""
        return not self.missed and self.results is not None and self.results.valid is True


def is_missed_as(missed: Reason | None, *kinds: Reason) -> bool:
    """Return whether a crash was missed for one of these kinds of reason."""
    return missed is not None and any(missed.code == kind.code for kind in kinds)


def explain_unreached(problem: str) -> Reason | None:
    """Return the problem that kept a node from its point as a record, or None for ""."""
    return Reason("not-reached", problem) if problem else None


def explain_miss(result: Outcome) -> Reason | None:
    """Return why a fault is not in effect, or None."""
    return None if result.result == "injected" else NOT_INJECTED.with_detail(result.why)


def explain_other_state(crash: Crash, state: Mapping[str, Any]) -> Reason | None:
    """Return why a fault that was injected did not leave the state that the crash names, or None."""
    if crash.aim is not None and crash.fault in ("torn", "reordered") and not state.get("partial"):
        return NOT_PRODUCED.with_detail("other writes were unsynced this time")
    return NOT_PRODUCED.with_detail("the file had no unsynced data") if state.get("dropped_bytes") == 0 else None
