"""More data types on Redis: stacks, priority queues, expiring locks, accounts and counters.

Each is a documented use of a few commands, and a failover that loses acknowledged writes breaks each in another way. Redis does not roll
back a script that fails.
"""

from __future__ import annotations

import abc
import asyncio
import json
import secrets
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext
from splitbrain.targets.redis.topology import KEY_PREFIX

LEASE_MS = 2000
CRITICAL_SECTION_S = 0.005  # between reading what a lock protects and writing it
RELEASE_SCRIPT = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
TRANSFER_SCRIPT = "redis.call('DECRBY', KEYS[1], ARGV[1]) return redis.call('INCRBY', KEYS[2], ARGV[1])"
ERRORS_BEFORE_WRITING = (
    "not sent",
    "ReadOnlyError",
    "OutOfMemoryError",
    "BusyLoadingError",
    "MasterDownError",
    "NOREPLICAS",
    "MISCONF",
    "BUSY",
)


class RedisObjects(abc.ABC):
    """A mixin with the capabilities ElementSet, Stack, PriorityQueue, Increments, Bank and GuardedLock."""

    def __init__(self) -> None:
        self._tokens: dict[str, str] = {}  # lock that this client holds -> the random token stored in it

    @abc.abstractmethod
    async def ask_read(self, command: str, name: str, *words: Any) -> Any:
        """Execute a read-only command on one key."""

    @abc.abstractmethod
    async def ask_write(self, command: str, *words: Any) -> Any:
        """Execute a write command."""

    async def remove(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Take an element out of a set; False if it was not there."""
        return bool(await self.ask_write("SREM", KEY_PREFIX + name, json.dumps(element)))

    async def contains(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Return whether the element is in the set."""
        return bool(await self.ask_read("SISMEMBER", name, json.dumps(element)))

    async def push(self, name: str, value: Any, ext: Ext = None) -> None:
        """Put a value on a stack."""
        await self.ask_write("RPUSH", KEY_PREFIX + name, json.dumps(value))

    async def pop(self, name: str, ext: Ext = None) -> Any:
        """Remove and return the newest value, or None if there is none."""
        text = await self.ask_write("RPOP", KEY_PREFIX + name)
        return None if text is None else json.loads(text)

    async def insert(self, name: str, value: int, ext: Ext = None) -> None:
        """Put a number into a sorted set."""
        await self.ask_write("ZADD", KEY_PREFIX + name, value, value)

    async def take_largest(self, name: str, ext: Ext = None) -> int | None:
        """Remove and return the largest number, or None if there is none."""
        popped = await self.ask_write("ZPOPMAX", KEY_PREFIX + name)
        return int(popped[0]) if popped else None

    async def increment(self, name: str, ext: Ext = None) -> int:
        """Add one to a counter, and return the new value."""
        return int(await self.ask_write("INCR", KEY_PREFIX + name))

    async def current(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value."""
        return int(await self.ask_read("GET", name) or 0)

    async def transfer(self, source: str, target: str, amount: int, ext: Ext = None) -> None:
        """Move an amount between accounts in a script. Only ERRORS_BEFORE_WRITING are definite: others may come between its writes."""
        try:
            await self.ask_write("EVAL", TRANSFER_SCRIPT, 2, KEY_PREFIX + source, KEY_PREFIX + target, amount)
        except Definite as error:
            if str(error).startswith(ERRORS_BEFORE_WRITING):
                raise
            raise Indefinite(str(error)) from error

    async def balances(self, accounts: Sequence[str], ext: Ext = None) -> dict[str, int]:
        """Return the accounts' balances, read atomically."""
        first, *others = accounts
        # `ask_read` adds the prefix to its first key only.
        values = await self.ask_read("MGET", first, *(KEY_PREFIX + account for account in others))
        return {account: int(value or 0) for account, value in zip(accounts, values, strict=True)}

    async def acquire(self, name: str, ext: Ext = None) -> bool:
        """Try to take a lock by SET with NX and an expiry, as Redis's documentation describes."""
        token = secrets.token_hex(8)
        if not await self.ask_write("SET", KEY_PREFIX + name, token, "NX", "PX", LEASE_MS):
            return False
        self._tokens[name] = token
        return True

    async def holds(self, name: str, ext: Ext = None) -> bool:
        """Return whether this client still holds the lock."""
        return name in self._tokens and await self.ask_read("GET", name) == self._tokens[name]

    async def release(self, name: str, ext: Ext = None) -> None:
        """Release a lock. If the command is refused, the lock is still held, so the token is forgotten only after success."""
        if name not in self._tokens or not await self.ask_write("EVAL", RELEASE_SCRIPT, 1, KEY_PREFIX + name, self._tokens[name]):
            raise Definite("not released: this client does not have the lock any more")
        del self._tokens[name]

    async def use(self, name: str, ext: Ext = None) -> int:
        """Read the number that the lock protects, pause briefly, write the next one, and return it."""
        if not await self.holds(name):
            raise Definite("the lock is not held any more")
        number = await self.current(f"{name}-guarded") + 1
        await asyncio.sleep(CRITICAL_SECTION_S)
        await self.ask_write("SET", f"{KEY_PREFIX}{name}-guarded", number)
        return number
