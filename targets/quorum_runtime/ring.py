"""Consistent hashing: a key is held by the next N different nodes on a hash ring.

With more nodes than replicas, all nodes must place keys identically without a shared table, and when a node joins or leaves only its
neighbours' keys should move. Every node must be configured with the same names. Each has POINTS positions on the ring, which evens out the
shares.

Source: Karger et al.: Consistent hashing and random trees, STOC 1997; DeCandia et al.: Dynamo, SOSP 2007, section 4.2.
"""

from __future__ import annotations

import bisect
import hashlib

POINTS = 64  # positions per node: with three nodes the largest share is then about 1.2 times the smallest


class Ring:
    """A hash ring over the named nodes."""

    def __init__(self, names: list[str], points: int = POINTS) -> None:
        self.names = list(names)
        self._points = sorted((_ring_position(f"{name}/{i}"), name) for name in names for i in range(points))

    def order(self, key: str) -> list[str]:
        """Return all nodes in ring order from the key's position. The first N hold it, and the others can stand in."""
        start = bisect.bisect(self._points, (_ring_position(key), ""))
        around = (self._points[(start + i) % len(self._points)][1] for i in range(len(self._points)))
        return list(dict.fromkeys(around))


def _ring_position(text: str) -> int:
    return int.from_bytes(hashlib.blake2b(text.encode(errors="surrogatepass"), digest_size=8).digest(), "big")  # for lone surrogates
