"""Ranks the messages of a request as places to hold it while its rivals run.

A race differs from every serial order only if the rivals come after one thing that the request does, and before another. So a hold is a
serial order until the request has read what a rival writes, or has written or locked what a rival uses.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import IntEnum

from splitbrain.harness.apps.verdict.accesses import is_write, share_table, takes_lock
from splitbrain.harness.store.trials import Message

MAX_LIKELY = 4  # holds of one request


class Hold(IntEnum):
    """What a race at a message is worth, the most first."""

    LIKELY = 0  # the first write or lock after a read that a rival can make stale, or a write that the request's own worker can overtake
    WRITE = 1
    READ = 2
    EQUIVALENT = 3  # it is a serial order, or the same race as that at a later message


class Rivals:
    """What the other requests of a race use. `changed` has the tables in which the requests were seen to change rows."""

    def __init__(self, messages: Sequence[Message], changed: Collection[str]) -> None:
        self._changed = changed
        self._read: dict[str, set[str]] = {}  # by server, like the next two
        self._written: dict[str, set[str]] = {}
        self._locked: dict[str, set[str]] = {}
        for message in messages:
            server = message.point.receiver
            self._read.setdefault(server, set()).update(message.reads)
            if message.writes:  # a trigger or a cascade changes tables that no message names
                self._written.setdefault(server, set()).update(message.writes, changed)
            if takes_lock(message):
                self._locked.setdefault(server, set()).update(message.reads)

    def can_outdate(self, message: Message) -> bool:
        """Return True if a rival writes what this message reads."""
        return share_table(message.reads, self._written.get(message.point.receiver, ()))

    def come_after(self, message: Message) -> bool:
        """Return True if rivals that run after this message may do something else than before it, or make it stale."""
        server = message.point.receiver
        if self.can_outdate(message) or "opaque" in message.traits:
            return True
        claimed = message.reads if takes_lock(message) else message.writes
        if share_table(claimed, self._written.get(server, set()) | self._locked.get(server, set())):
            return True
        if "effect" not in message.traits:  # a plain read does not see a write before its commit
            return False
        return share_table([*message.writes, *self._changed], self._read.get(server, ()))


def rank_holds(trace: Sequence[Message], rivals: Rivals, changed: Collection[str], proxies: Collection[str]) -> list[Hold]:
    """Return what a race at each of a request's messages is worth."""
    ranks = [Hold.EQUIVALENT] * len(trace)
    own = [position for position, message in enumerate(trace) if message.point.sender not in proxies]
    after_reads: list[int] = []
    is_serial = True
    has_new_read = False
    has_unlocked_read = False
    for position in own:
        message = trace[position]
        if is_write(message):
            # The first shared write may depend on what no message shows: memory, or a read that looks like a health check.
            if not is_serial or rivals.come_after(message):
                ranks[position] = Hold.WRITE
            if has_new_read:
                after_reads.append(position)
            has_new_read = has_unlocked_read = False
        elif rivals.can_outdate(message):
            # A transaction's snapshot may be older than its first lock.
            if not is_serial or (takes_lock(message) and position != own[0]):
                ranks[position] = Hold.READ
            # At a later hold, the rivals would meet this lock, and may then fail in a deadlock instead of showing the stale read.
            if takes_lock(message) and has_unlocked_read:
                after_reads.append(position)
            has_new_read = True
            has_unlocked_read = not takes_lock(message)
        is_serial = is_serial and not rivals.come_after(message)
    after_reads.sort(key=lambda position: _changes_nothing(trace[position], changed))
    for position in [*after_reads[:MAX_LIKELY], *list_overtaken(trace, proxies)[-1:]]:
        ranks[position] = Hold.LIKELY
    return ranks


def choose_fallback(trace: Sequence[Message], ranks: Sequence[Hold], changed: Collection[str]) -> int:
    """Return the best hold of a request that has no likely one. If what the requests share cannot be seen, that is its last message."""
    if min(ranks) is Hold.EQUIVALENT:
        return len(trace) - 1
    return min(range(len(trace)), key=lambda position: (ranks[position], _changes_nothing(trace[position], changed)))


def _changes_nothing(message: Message, changed: Collection[str]) -> bool:
    """Return True for a statement outside a transaction that left its table as it was, such as an update of a token's last use."""
    return "effect" in message.traits and not share_table(message.writes, changed)


def list_overtaken(trace: Sequence[Message], proxies: Collection[str]) -> list[int]:
    """Return the positions of the effects that come after a request has started a worker, although that worker reads them."""
    own = [(position, message) for position, message in enumerate(trace) if message.point.sender not in proxies]
    effects = [(position, message) for position, message in own if "effect" in message.traits and message.point.on == "request"]
    if not effects:
        return []
    first_position, first = effects[0]
    workers = [message for position, message in own if position > first_position and _is_workers(message, first)]

    def is_read_by(effect: Message, reader: Message) -> bool:
        return effect.point.receiver == reader.point.receiver and share_table(effect.writes, reader.reads)

    return [
        position
        for position, effect in effects[1:]
        if not _is_workers(effect, first)
        and any(is_read_by(effect, reader) for reader in workers[1:])
        and not is_read_by(effect, workers[0])  # that is the job itself
    ]


def _is_workers(message: Message, first_effect: Message) -> bool:
    """Return True for a message of another service than the one that handles the request, or for one after the answer."""
    if message.point.sender != first_effect.point.sender:
        return True
    return "late" in message.traits and "late" not in first_effect.traits


def find_unlocking(trace: Sequence[Message], position: int) -> int:
    """Return the position of the next message, from this one on, that may release a lock: a commit, or a call of a function."""
    for later in range(position, len(trace)):
        if "effect" in trace[later].traits or trace[later].point.name.endswith("()"):
            return later
    return len(trace)
