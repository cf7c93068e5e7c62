"""How long a replica gets to reach its primary. After a failed attempt, it does nothing for the interval that its settings give."""

from __future__ import annotations

RETRY_MARGIN_S = 15.0  # to connect, and for a busy machine
MAX_RETRY_WAIT_S = 300.0  # only the user's `ready_timeout` waits for longer


def compute_retry_wait_s(retry_s: float) -> float:
    """Return the time in which a replica with this interval tries again; 0 if there is no such replica."""
    return min(retry_s + RETRY_MARGIN_S, MAX_RETRY_WAIT_S) if retry_s else 0.0


def format_retry_hint(retry_s: float, cause: str) -> str:
    """Return the hint for a replica that has not reached its primary. `cause` says where its error is."""
    longer_s = 2 * retry_s + RETRY_MARGIN_S
    return f"the replica tries again every {retry_s:g} s: correct {cause}; if it only needs more time, add -o ready_timeout={longer_s:g}"
