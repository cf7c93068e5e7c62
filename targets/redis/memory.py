"""A Redis server's memory limit: what a run's writes would do to existing keys, and a guard that stops writing in time.

At `maxmemory`, a policy such as allkeys-lru makes room for the run's keys by evicting the owner's, and evicts the run's too. With
noeviction, the owner's writes are refused. Usage is read from INFO memory. A reserve below the limit covers the writes between two checks,
and the buffers of the run's connections.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.redis.connection import RedisConnection
from splitbrain.targets.redis.topology import parse_info

MIB = 1 << 20
RESERVE_SHARE, MIN_RESERVE, MAX_RESERVE = 0.2, 1 * MIB, 64 * MIB
CHECK_EVERY_S, CHECK_EVERY_WRITES = 0.25, 100
EVICT_HINT = "raise maxmemory or test a copy; -o evict=true accepts that existing keys are evicted, or other clients' writes refused"


class Memory(NamedTuple):
    """A server's memory state: the bytes that count towards the limit, the limit (0: none), and maxmemory-policy."""

    used: int
    limit: int
    policy: str

    @classmethod
    def from_info(cls, info: Mapping[str, str]) -> Memory:
        """Build it from the fields of INFO."""
        used = int(info.get("used_memory", 0)) - int(info.get("mem_not_counted_for_evict", 0))
        return cls(used, int(info.get("maxmemory", 0)), info.get("maxmemory_policy", "noeviction"))

    @property
    def evicts(self) -> bool:
        """True if the server deletes keys at its limit."""
        return self.limit > 0 and self.policy != "noeviction"

    @property
    def evicts_any_key(self) -> bool:
        """True if it also deletes keys to which their writer has given no expiry, which the volatile policies do not."""
        return self.evicts and self.policy.startswith("allkeys-")

    @property
    def nearly_full(self) -> bool:
        """True if less than the reserve is free."""
        return self.limit > 0 and self.limit - self.used < min(max(RESERVE_SHARE * self.limit, MIN_RESERVE), MAX_RESERVE)

    @property
    def harm(self) -> str:
        """What a run does by reaching the limit."""
        return "evict existing keys" if self.evicts else "make it refuse other clients' writes"

    def describe_limit(self) -> str:
        """Return the limit and the policy."""
        return f"{self.limit / MIB:.1f} MiB (maxmemory) with maxmemory-policy {self.policy}"

    def __str__(self) -> str:
        return f"{self.used / MIB:.1f} of {self.describe_limit()}"


def assess_memory(memories: Mapping[str, Memory], may_evict: bool) -> tuple[str, tuple[str, ...]]:
    """Return (why no run may begin or "", warnings). `memories` is keyed by the name of each server that enforces its limit.

    A warning names neither the server nor its usage: they change between the runs of an assessment, which would then repeat it.
    """
    unsafe, warnings = "", []
    for name, memory in memories.items():
        if memory.nearly_full and not may_evict:
            unsafe = unsafe or f"{name} uses {memory}: a run's writes would {memory.harm}"
        elif memory.limit and may_evict:
            warnings.append(f"Redis may use {memory.describe_limit()}: at the limit a run's writes {memory.harm}, and its own")
        elif memory.limit:
            warnings.append(f"Redis may use {memory.describe_limit()}: a run stops writing near the limit, where it would {memory.harm}")
    return unsafe, tuple(dict.fromkeys(warnings))


class EvictionGuard:
    """Monitors the memory of one connection's server. A server without a limit is queried only once."""

    def __init__(self, connection: RedisConnection) -> None:
        self._connection = connection
        self._memory: Memory | None = None
        self._checked_at, self._writes = 0.0, 0

    async def check(self) -> None:
        """Raise Definite if the next write could reach the limit, and Indefinite if the check fails. Call it before allocating writes."""
        self._writes += 1
        due = self._writes >= CHECK_EVERY_WRITES or time.monotonic() - self._checked_at >= CHECK_EVERY_S
        if self._memory is None or (self._memory.limit and due):
            self._memory = await self._read_memory()
            self._checked_at, self._writes = time.monotonic(), 0
        if self._memory.nearly_full:
            raise Definite(f"not sent: the server is near maxmemory, and a write would {self._memory.harm} (-o evict=true allows that)")

    async def _read_memory(self) -> Memory:
        try:
            return Memory.from_info(parse_info(await self._connection.ask("INFO", "memory")))
        except Definite as error:  # Indefinite makes the client reconnect, as after a lost connection
            raise Indefinite(f"INFO is required to check whether a write would evict keys, but was refused: {error}") from error
