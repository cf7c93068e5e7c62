"""How an override is applied to a running copy, and what a cluster and its run record about that.

A cluster emits the event `change-applied`, with the fields of `AppliedChange`, and `not-recovered` for each service that did not come
back. `change-doubt` (`says`) means that the run itself may be why the changed project did not work. `login-removed` (`node`) means that a
server, which had refused clients without a login, now serves them. `change-pending` means that the run has begun on a
copy that has yet to get its override.
"""

from __future__ import annotations

from typing import Protocol

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import AppliedChange, ChangeApplied
from splitbrain.harness.core.protocols.fault_backend import Evidence

APPLY = "apply"  # the row of an assessment
LOGIN_REMOVED, STEP_FAILED = "login-removed", "step-failed"  # types of anomalies


class ChangeFollower(Protocol):
    """The part of a run that keeps its clients working through the change."""

    async def prepare(self) -> None:
        """Look at the system while it is still unchanged."""
        ...

    async def follow(self, change: AppliedChange) -> None:
        """Adapt to the new containers. This is not called if a node of the tested system is down."""
        ...


class Applier(Protocol):
    """Applies the override for which a copy was prepared, once."""

    follower: ChangeFollower | None

    async def begin(self, token: str) -> Evidence:
        """Run the override's steps up to `up`. Undoing this fault id does the rest. Raise Unsupported before any change."""
        ...


def read_applied_change(events: Events) -> AppliedChange | None:
    """Return what a run's override has done, or None if it has applied none."""
    event = events.first(ChangeApplied)
    return event.change if event else None
