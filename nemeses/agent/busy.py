"""Scaling of the agent's timeouts and leases on a busy machine.

A lease is the time for which faults stay in effect without a sign of life from the agent. A helper program that gets little CPU must not
count as failed, nor a slow agent as hung. The harness measures the load and sends the slowdown factor with the `open` command. Timeouts and
leases grow by the same factor, so timeouts stay shorter than a lease.
"""

from __future__ import annotations

MAX_SLOWDOWN = 3.0  # lower than the harness's, because faults outlive a hung harness by one lease
_slowdown = 1.0


def set_slowdown(factor: float) -> None:
    """Set the slowdown factor for this process, clamped to the range from 1 to MAX_SLOWDOWN."""
    global _slowdown
    _slowdown = min(MAX_SLOWDOWN, max(1.0, factor))


def scale_timeout(timeout_s: float) -> float:
    """Return the timeout multiplied by the slowdown factor."""
    return timeout_s * _slowdown
