"""Lets a target's `primaries` hook say more than its result does: when each node answered, and which did not.

The hook returns only after its slowest node, and leaves out a silent node just like a follower. Using this module is optional.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field

from splitbrain.harness.core.util import clock

NO_TIMELY_ANSWER = "no node answered in time when asked for its role"


@dataclass
class RolePoll:
    """One call of the hook.

    patience  the factor for its timeouts; above 1 if an earlier call went unanswered
    answered  node -> clock.monotonic_ns() of its answer
    direct    those of them whose answer came from their own endpoint, and not from a user's program or command
    silent    the nodes that gave none
    late      those of them whose time ran out
    """

    patience: float = 1.0
    answered: dict[str, int] = field(default_factory=dict)
    direct: set[str] = field(default_factory=set)
    silent: set[str] = field(default_factory=set)
    late: set[str] = field(default_factory=set)

    def explain_no_primary(self) -> str:
        """Say why this poll found no primary. A node that was too slow may well be one."""
        if not self.late:
            return "no node is the primary"
        if not self.answered:
            return NO_TIMELY_ANSWER
        return f"no node is the primary, unless it is {' or '.join(sorted(self.late))}, which did not answer in time"


CURRENT_POLL: ContextVar[RolePoll | None] = ContextVar("role_poll", default=None)


@contextlib.contextmanager
def record_role_answers() -> Iterator[RolePoll]:
    """Record which nodes tell their role within the block, for a caller that must explain why it found no primary."""
    poll = RolePoll()
    token = CURRENT_POLL.set(poll)
    try:
        yield poll
    finally:
        CURRENT_POLL.reset(token)


def extend_role_timeout(timeout_s: float) -> float:
    """Return how long the current poll should wait for a node, given the usual timeout."""
    poll = CURRENT_POLL.get()
    return timeout_s if poll is None else timeout_s * poll.patience


def note_role_answer(node: str, has_answered: bool, is_late: bool = False, is_direct: bool = False) -> None:
    """Record that a node has just told its role, or failed to."""
    poll = CURRENT_POLL.get()
    if poll is None:
        return
    if has_answered:
        poll.answered[node] = clock.monotonic_ns()
        poll.silent.discard(node)  # this may be a second try
        poll.late.discard(node)
        if is_direct:
            poll.direct.add(node)
    else:
        poll.silent.add(node)
        if is_late:
            poll.late.add(node)
