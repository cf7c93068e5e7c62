"""Data types built from znodes: sets, ids, locks and watched keys.

ZooKeeper has none of these itself. They follow the recipes in its documentation, using sequential and ephemeral znodes, watches and multi.
The number of a sequential znode is larger than all before it, and without deletions there are no gaps.

A lock belongs to the client with the lowest znode, and each other client waits for the znode before its own. For the workload `lock` these
znodes are ephemeral: they vanish with their owner's session, so another client may get the lock while the owner still believes that it
holds it. For `mutex` they stay until the lock is released, because a mutex must not be lost.

Each change of a watched key is logged as a sequential child of CHANGES_ZNODE, in the same multi. Its revision is that child's number plus
one. A watch reads this log, or the copy in SUMMARY_ZNODE if it is far behind.
"""

from __future__ import annotations

import abc
import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext, Result
from splitbrain.targets.zookeeper.connection import Refused, call_soon
from splitbrain.targets.zookeeper.topology import decode_name, encode_name

LOCK_WAIT_SHARE = 0.5  # of an operation's timeout, spent waiting for a lock that another client holds
MAX_READ_AHEAD = 32  # a watch that is this many changes behind reads the summary instead
CRITICAL_SECTION_S = 0.005  # between reading what a lock protects and writing it
SEQUENTIAL_PREFIX = "n"  # the server appends ten digits
CHANGES_ZNODE = "changes"  # has one sequential child for each change, with the change as its data
SUMMARY_ZNODE = "summary"  # has the same changes encoded in its children's names, so that one request reads them all


class HeldLock(NamedTuple):
    """A lock that this client holds: the path of its znode, and the zxid that created it, which is the fencing token."""

    path: str
    token: int


class ZookeeperObjects(abc.ABC):
    """A mixin with the capabilities RemovableSet, ElementSet, UniqueIds, Lock, GuardedLock and WatchedKeys."""

    timeout_s: float

    def __init__(self) -> None:
        self._held: dict[str, HeldLock] = {}  # lock -> its znode
        self.created: set[str] = set()  # objects that are known to exist

    @abc.abstractmethod
    def path(self, name: str) -> str:
        """Return the path of one of the run's objects."""

    @abc.abstractmethod
    async def ask(self, request: str, *words: Any, **named_words: Any) -> Any:
        """Send a request and return the response."""

    @abc.abstractmethod
    async def multi(self, requests: Sequence[tuple[Any, ...]]) -> list[Any]:
        """Execute requests atomically."""

    @abc.abstractmethod
    async def catch_up(self, on_project: str = "plain") -> None:
        """Wait until this server has caught up, as the option `reads` says, or `on_project` if that follows the project."""

    @abc.abstractmethod
    async def read_versioned(self, key: str) -> tuple[Any, int]:
        """Return a register's value and version, or (None, -1) if it does not exist."""

    async def create_child(self, name: str, znode: str, **named_words: Any) -> Any:
        """Create a child znode of an object, and the object itself if it is missing."""
        while True:
            try:
                return await self.ask("create", f"{self.path(name)}/{znode}", **named_words)
            except Refused as error:
                if error.kind != "NoNodeError":
                    raise
            await self.ensure_exists(name)

    async def ensure_exists(self, name: str, value: bytes = b"") -> None:
        """Create an object's znode unless it exists."""
        try:
            await self.ask("create", self.path(name), value)
        except Refused as error:
            if error.kind != "NodeExistsError":
                raise
        self.created.add(name)

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element to a set, as a child znode named after it."""
        try:
            await self.create_child(name, encode_name(json.dumps(element)))
        except Refused as error:
            if error.kind != "NodeExistsError":
                raise

    async def remove(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Take an element out of a set; False if it was not there."""
        try:
            await self.ask("delete", f"{self.path(name)}/{encode_name(json.dumps(element))}")
        except Refused as error:
            if error.kind != "NoNodeError":
                raise
            return False
        return True

    async def contains(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Return whether the element is in the set."""
        await self.catch_up()
        return await self.ask("exists", f"{self.path(name)}/{encode_name(json.dumps(element))}") is not None

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements of a set."""
        await self.catch_up()
        return [json.loads(decode_name(child)) for child in await self._list_children(name)]

    async def _list_children(self, name: str) -> list[str]:
        try:
            return list(await self.ask("get_children", self.path(name)))
        except Refused as error:
            if error.kind != "NoNodeError":
                raise
            return []

    async def next_id(self, ext: Ext = None) -> int:
        """Create a sequential znode, and return its number."""
        return sequence_number(await self.create_child("ids", SEQUENTIAL_PREFIX, sequence=True))

    async def acquire(self, name: str, ext: Ext = None) -> Result:
        """Take a lock that is held until it is released. Its fencing token is the zxid that created the znode."""
        return await self._acquire(name, ephemeral=False)

    async def lease(self, name: str, ext: Ext = None) -> Result:
        """Take a lock that ends with the session."""
        return await self._acquire(name, ephemeral=True)

    async def _acquire(self, name: str, ephemeral: bool) -> Result:
        path, stat = await self.create_child(name, SEQUENTIAL_PREFIX, sequence=True, ephemeral=ephemeral, include_data=True)
        try:
            acquired = await self._wait_for_turn(name, path)
            if not acquired:
                await self.ask("delete", path)
        except (Definite, Indefinite) as error:  # our znode may be there, and whoever comes later waits for it
            raise Indefinite(str(error)) from error
        if not acquired:
            raise Definite("another client holds it")
        self._held[name] = HeldLock(path, stat.czxid)
        return Result(True, {"token": stat.czxid})

    async def _wait_for_turn(self, name: str, path: str) -> bool:
        """Wait until no znode precedes ours. Return False if that takes too long."""
        own_number, deadline = sequence_number(path), asyncio.get_running_loop().time() + LOCK_WAIT_SHARE * self.timeout_s
        while predecessors := [child for child in await self._list_children(name) if sequence_number(child) < own_number]:
            # Watch only the nearest predecessor. Once it is gone, list again: it may have given up while an earlier one still
            # holds the lock.
            changed = asyncio.Event()
            if (
                await self.ask("exists", f"{self.path(name)}/{max(predecessors, key=sequence_number)}", watch=make_event_watcher(changed))
                is None
            ):
                continue
            try:
                async with asyncio.timeout_at(deadline):
                    await changed.wait()
            except TimeoutError:
                return False
        return True

    async def release(self, name: str, ext: Ext = None) -> None:
        """Delete our lock znode. If that is refused for any reason but a missing znode, the lock is still held."""
        try:
            if name in self._held:
                await self.ask("delete", self._held[name].path)
                del self._held[name]
                return
        except Refused as error:
            if error.kind != "NoNodeError":
                raise
            del self._held[name]
        raise Definite("not released: this client does not have the lock any more")

    async def holds(self, name: str, ext: Ext = None) -> bool:
        """Return whether our lock znode still exists, as far as this server knows."""
        if name not in self._held:
            return False
        await self.catch_up(on_project="quorum")  # an application learns of a lost lock from its session, and not by such a read
        return await self.ask("exists", self._held[name].path) is not None

    async def use(self, name: str, ext: Ext = None) -> int:
        """Read the number that the lock protects, pause briefly, and write the next one, unless our lock znode is gone by then."""
        if name not in self._held:
            raise Definite("the lock is not held any more")
        guarded = f"{name}-guarded"
        value, version = await self.read_versioned(guarded)
        if version < 0:
            await self.ensure_exists(guarded, b"0")
            value, version = await self.read_versioned(guarded)
        await asyncio.sleep(CRITICAL_SECTION_S)
        next_value = int(value) + 1
        # The check fences the write: it fails if our lock znode is gone. The version makes a stale read fail too.
        await self.multi([("check", self._held[name].path, 0), ("set_data", self.path(guarded), str(next_value).encode(), version)])
        return next_value

    async def put(self, key: str, value: Any, ext: Ext = None) -> Result:
        """Write a key and log the change, in one multi."""
        data = json.dumps(value).encode()
        # Set the znode, or create it if it is missing. If another client changes that in between, start again.
        while True:
            for request in (("set_data", self.path(key), data), ("create", self.path(key), data)):
                revision = await self._apply_and_log(request, {"key": key, "kind": "put", "value": value})
                if revision is not None:
                    return Result(None, {"revision": revision})

    async def delete(self, key: str, ext: Ext = None) -> Result:
        """Delete a key and log the change, in one multi."""
        return Result(None, {"revision": await self._apply_and_log(("delete", self.path(key)), {"key": key, "kind": "delete"})})

    async def _apply_and_log(self, request: tuple[Any, ...], event: dict[str, Any]) -> int | None:
        """Execute a request and log its event atomically. Return the revision, or None if the key is missing (for create: exists)."""
        text = json.dumps(event)
        for name in {CHANGES_ZNODE, SUMMARY_ZNODE} - self.created:
            await self.ensure_exists(name)
        # The arguments are path, data, ACL, ephemeral and sequential.
        log_entry = ("create", f"{self.path(CHANGES_ZNODE)}/{SEQUENTIAL_PREFIX}", text.encode(), None, False, True)
        summary_entry = ("create", f"{self.path(SUMMARY_ZNODE)}/{encode_name(text)}", b"", None, False, True)
        try:
            _, entry_path, _ = await self.multi([request, log_entry, summary_entry])
        except Refused as error:
            if error.kind not in ("NoNodeError", "NodeExistsError"):
                raise
            return None
        return sequence_number(entry_path) + 1

    async def watch(self, prefix: str, from_revision: int, ext: Ext = None) -> AsyncIterator[Any]:
        """Yield all changes to keys with this prefix after a revision: first the logged ones, then each new one as it appears."""
        revision, read_ahead = from_revision + 1, 1
        while True:
            events = await (self._read_changes(revision, read_ahead) if read_ahead < MAX_READ_AHEAD else self._read_summary(revision))
            for event in events:
                if event["key"].startswith(prefix):
                    yield {"revision": revision, **event}
                revision += 1
            # While every requested change exists, the watch is behind, so it doubles the number that it reads at once.
            read_ahead = 2 * read_ahead if len(events) == read_ahead else 1
            appeared = asyncio.Event()
            # `exists` checks and sets the watch in one step, so a change that appears just now is not missed.
            if not events and await self.ask("exists", self._change_path(revision), watch=make_event_watcher(appeared)) is None:
                await appeared.wait()

    def _change_path(self, revision: int) -> str:
        return f"{self.path(CHANGES_ZNODE)}/{SEQUENTIAL_PREFIX}{revision - 1:010}"

    async def _read_changes(self, revision: int, limit: int) -> list[Any]:
        """Return up to `limit` changes from this revision on. Stop at the first missing one, even if a later one has just appeared."""
        paths = [self._change_path(revision + i) for i in range(limit)]
        answers = await asyncio.gather(*(self.ask("get", path) for path in paths), return_exceptions=True)
        events = []
        for answer in answers:
            if isinstance(answer, Refused) and answer.kind == "NoNodeError":
                break
            if isinstance(answer, BaseException):
                raise answer
            events.append(json.loads(answer[0]))
        return events

    async def _read_summary(self, revision: int) -> list[Any]:
        """Return all changes from this revision on, in one request."""
        names = sorted(
            (name for name in await self._list_children(SUMMARY_ZNODE) if sequence_number(name) + 1 >= revision), key=sequence_number
        )
        return [json.loads(decode_name(name[:-10])) for name in names]


def sequence_number(path: str) -> int:
    """Return the number of a sequential znode."""
    return int(path[-10:])


def make_event_watcher(event: asyncio.Event) -> Any:
    """Return a watch callback that sets the event. The library calls it in its own thread, also when the connection is lost."""
    loop = asyncio.get_running_loop()
    return lambda watched_event: call_soon(loop, event.set)
