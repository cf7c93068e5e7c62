"""What the fixes of all SQL databases say about commits that wait for one replica."""

from __future__ import annotations

PROMOTE_MOST_ADVANCED = "At a failover, compare all replicas and promote the most advanced"


def describe_waiting_cost(replicas: int) -> str:
    """Say what it costs if a primary with so many replicas never commits alone."""
    if replicas == 1:
        return "commits wait for the only replica, so writes stop while either server is down, also after a failover"
    return f"commits wait for one of the {replicas} replicas, and writes stop while none is connected"
