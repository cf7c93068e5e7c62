"""How a run records that a follower has refused a request. Workloads, the run and the checkers must agree on it."""

from __future__ import annotations

NOT_LEADER = "NotLeader"  # begins the operation's error


def is_not_leader(error: object) -> bool:
    """Return whether a recorded error says that the node refused the request, or the connection, because it is a follower."""
    return isinstance(error, str) and error.removeprefix("no-client: ").partition(":")[0] == NOT_LEADER
