"""Consistency levels: how many replicas (N) hold a key, and how many a read (R) or write (W) waits for, per cluster or per request.

Each request can trade consistency for latency and availability. With R + W > N, every read reaches a replica that has each acknowledged
write; with less it may be stale. The named levels are Cassandra's:

    LOCAL            only this node if it holds the key, else the first that does: the cheapest and weakest level
    ONE, TWO, THREE  any one, two or three replicas
    QUORUM, ALL      a majority of N; all N

Source: Gifford: Weighted voting for replicated data, SOSP 1979.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .quorum import Failure, majority
from .ring import Ring

NUMBERS = {"ONE": 1, "TWO": 2, "THREE": 3}
LEVELS = ("LOCAL", *NUMBERS, "QUORUM", "ALL")


class Plan:
    """The replicas of one request, and how many of them it waits for.

    `names` are the N nodes that hold the key. `rest` are the other nodes in ring order, which can stand in for them (hints.py). A read
    waits for `r` answers, and a write for `w`.
    """

    def __init__(self, names: list[str], rest: list[str], r: int, w: int) -> None:
        self.names, self.rest, self.r, self.w = names, rest, r, w


class Levels:
    """The cluster's N, R and W, which a request may override. `me` is this node's name, and `refusal` is `Node.refusal`."""

    def __init__(self, me: str, ring: Ring, n: int, r: int, w: int, refusal: Callable[[str], Failure]) -> None:
        self.me, self.ring, self.n, self.r, self.w, self.refusal = me, ring, n, r, w, refusal

    def plan(self, key: str, message: dict[str, Any]) -> Plan:
        """Return the plan for a request, from its own n, r, w or level, or else the cluster's. Raise a definite Failure if invalid."""
        order = self.ring.order(partition_key(key))
        n = message.get("n", self.n)
        if not (_is_integer(n) and 1 <= n <= len(order)):
            raise self.refusal(f"n={n!r:.20} with {len(order)} nodes")
        names, rest = order[:n], order[n:]
        level = message.get("level")
        if level == "LOCAL":
            names = [self.me] if self.me in names else names[:1]
            return Plan(names, [], 1, 1)
        if level is not None:
            r = w = replicas_for_level(level, n)
            if not 1 <= r <= n:
                raise self.refusal(f"level {level!r:.20} with {n} replicas; levels are {', '.join(LEVELS)}")
            return Plan(names, rest, r, w)
        r, w = message.get("r", self.r), message.get("w", self.w)
        if not (_is_integer(r) and _is_integer(w) and 1 <= r <= n and 1 <= w <= n):
            raise self.refusal(f"n={n}, r={r!r:.20}, w={w!r:.20} with {len(order)} nodes")
        return Plan(names, rest, r, w)


def replicas_for_level(level: str, n: int) -> int:
    """Return how many of n replicas a level waits for, or 0 for LOCAL or an unknown level."""
    return NUMBERS.get(level) or {"QUORUM": majority(n), "ALL": n}.get(level, 0)


def partition_key(key: str) -> str:
    """Return the part of a key that selects its nodes. The elements of one set (name, NUL, element) are thus stored together."""
    return key.split("\0", 1)[0]


def nodes_for_key(ring: Ring, key: str, n: int) -> list[str]:
    """Return the n nodes that hold a key."""
    return ring.order(partition_key(key))[:n]


def _is_integer(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)
