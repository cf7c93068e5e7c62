"""Why a history took the fast path (arrays) or the general one (an object per op), for `splitbrain check --details`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_reasons: ContextVar[list[str] | None] = ContextVar("why array readers declined", default=None)


class Declined(Exception):
    """An array reader cannot take this history. The message says why, as a clause about the file."""


@contextmanager
def collect_reasons() -> Iterator[list[str]]:
    """Yield a list that gets the reason of each `attempt` in the block that is declined."""
    reasons: list[str] = []
    token = _reasons.set(reasons)
    try:
        yield reasons
    finally:
        _reasons.reset(token)


@contextmanager
def attempt() -> Iterator[None]:
    """Run a block that may raise Declined. Its reason is recorded, and the code after the block runs."""
    try:
        yield
    except Declined as reason:
        if (reasons := _reasons.get()) is not None:
            reasons.append(str(reason))
