"""The protocol of workers, which execute the operations of one client or nemesis thread for the interpreter.

`invoke` returns the completion, or an awaitable of it, with the same process and f. It must not raise.
"""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Protocol, runtime_checkable

from splitbrain.harness.core.op import Op


@runtime_checkable
class HasLongOperations(Protocol):
    """A nemesis worker whose operations may need more than the usual timeout."""

    def count_extra_seconds(self, op: Op) -> float:
        """Return how much longer this operation may take."""
        ...


@runtime_checkable
class HasSessions(Protocol):
    """A client's worker, which may be moved to another server."""

    def begins_session(self, op: Op) -> bool:
        """Return True, but only once, if this operation may go to another server than the one before it."""
        ...


class Worker(Protocol):
    """Executes the operations of one thread, one at a time.

    blocking   `invoke` blocks, so it needs its own OS thread
    read_only  the values of f that change nothing: on a timeout they fail, and their process continues
    """

    blocking: bool
    read_only: frozenset[str]
    node: str | None

    def invoke(self, op: Op) -> Op | Awaitable[Op]:
        """Execute an operation and return its completion. After its deadline the call is cancelled if possible, but not waited for."""
        ...

    def retire(self) -> bool | None:
        """Close the client in the background after an unknown outcome, so that the next operation opens a new one.

        Return True only if the call in progress, if any, has certainly not sent its operation and never will.
        """
        ...

    async def close(self) -> None:
        """Release the worker's resources at the end of the run."""
        ...
