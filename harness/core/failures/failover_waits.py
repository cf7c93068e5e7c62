"""How long a row keeps a primary or its coordinators away. The row's steps and the run that watches them must agree on this."""

from __future__ import annotations

TAKEOVER_T, TAKEOVER_MARGIN_S = 3.0, 10.0  # together, the usual wait for a new primary
MAX_TAKEOVER_S = 150.0  # if a manager's timers ask for more; it covers a second vote of Sentinels whose failover-timeout is a minute
LEASE_MARGIN_S = 5.0  # after the failover time, by which every lease has expired


def compute_usual_wait_s(failover_s: float) -> float:
    """Return how long a primary stays away if nobody replaces it, and no manager asks for more time."""
    return TAKEOVER_T * failover_s + TAKEOVER_MARGIN_S


def compute_longest_wait_s(failover_s: float) -> float:
    """Return how long it stays away at most, on a copy whose manager can be asked."""
    return max(compute_usual_wait_s(failover_s), MAX_TAKEOVER_S)
