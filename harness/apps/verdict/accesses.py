"""Says whether two messages use the same data, by the tables that the relay has read from them."""

from __future__ import annotations

import re
from collections.abc import Collection
from fnmatch import fnmatchcase

from splitbrain.harness.store.trials import Message

WRITING = frozenset({"write", "commit", "set", "invalidate", "publish"})
# The relay's names for SQL that only takes or releases a lock. The application's own `block_seat()` is none of these.
BARE_LOCK = re.compile(r"LOCK .*|SELECT (pg_(try_)?advisory_\w+|get_lock|release_lock|release_all_locks)\(\)")
LOCKED_READ_ENDINGS = (" FOR UPDATE", " FOR SHARE")


def share_table(some: Collection[str], others: Collection[str]) -> bool:
    """Return True if two lists may name the same table. A name can be a pattern, such as `*` or `cart:*`."""
    return any(one == other or _matches(one, other) or _matches(other, one) for one in some for other in others)


def _matches(name: str, pattern: str) -> bool:
    return "*" in pattern and fnmatchcase(name, pattern)


def is_write(message: Message) -> bool:
    """Return True unless a message certainly changes nothing."""
    if message.writes or "effect" in message.traits or "opaque" in message.traits:
        return True
    return not WRITING.isdisjoint(message.list_meanings())


def takes_lock(message: Message) -> bool:
    """Return True for a statement that only locks, or reads under a lock."""
    return is_bare_lock(message) or message.point.name.endswith(LOCKED_READ_ENDINGS)


def is_bare_lock(message: Message) -> bool:
    """Return True for a statement that takes or releases a lock, and reads no row."""
    return bool(BARE_LOCK.fullmatch(message.point.name))
