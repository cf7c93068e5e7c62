"""Whether a run could see a write that was sent once and stored twice, as by an application's own retry."""

from __future__ import annotations

from typing import Protocol, runtime_checkable


@runtime_checkable
class MayDoubleWrites(Protocol):
    """A target that may stand for an application."""

    def explain_unseen_doubles(self, workload: str) -> str | None:
        """Return why the final reads could not count doubled writes, "" if they could, or None if the question does not arise."""
        ...
