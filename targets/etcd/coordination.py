"""Coordination primitives on etcd: locks, with and without a lease, and watched keys.

A lock is a key that only one client can create, and its creation revision is the fencing token. A lease may expire while its holder's write
is in flight, so only a write that compares the token is safe (option `fencing`). Leases are never renewed, so they expire by themselves
after a run.
"""

from __future__ import annotations

import contextlib
import time
from base64 import b64decode
from collections.abc import AsyncIterator, Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.errors import Compacted, Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext, LeasedLock, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.etcd.client import EtcdClient, decode_value, encode_key, prefix_range, put_request

LEASE_S = 2  # the shortest that etcd grants with its default timeouts
LOCK_LOST_MESSAGE = "the lock is not held any more"


class _HeldLock(NamedTuple):
    """A lock that this client has taken: its fencing token, and the monotonic time until which it is certainly held."""

    token: int
    until: float  # the lease lasts at least until then, because it began after it was requested


class CoordinatingClient(EtcdClient):
    """Adds the capabilities Lock, GuardedLock and WatchedKeys."""

    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {**EtcdClient.capability_methods, LeasedLock: {"acquire": "lease"}}

    def __init__(self, access: Access) -> None:
        super().__init__(access)
        self.fencing = bool(access.options.get("fencing", True))
        self.progress, self.multiplexed = access.options.get("progress", "none"), int(access.options.get("multiplexed", 0))
        self._held: dict[str, _HeldLock] = {}

    async def acquire(self, name: str, ext: Ext = None) -> Any:
        """Try to take a lock that is held until it is released."""
        return await self._try_lock(name, "0", float("inf"))

    async def lease(self, name: str, ext: Ext = None) -> Any:
        """Try to take a lock that is held until it is released or its lease expires."""
        try:
            # Look first, so that no lease is granted for a lock that is taken. Neither of these requests can take the lock,
            # so any failure is definite.
            if await self._read_holder_token(name):
                return False
            until = time.monotonic() + LEASE_S
            granted = await self.call("lease/grant", {"TTL": LEASE_S})
        except Indefinite as error:
            raise Definite(f"the lock was not requested: {error}") from error
        return await self._try_lock(name, granted["ID"], until)

    async def _try_lock(self, name: str, lease_id: str, until: float) -> Any:
        """Create the lock's key under the lease with this ID ("0": none). Return True with the fencing token, or False if it exists."""
        token = await self._request_if_created_at(name, 0, {"requestPut": {**put_request(name, True), "lease": lease_id}})
        if not token:
            return False
        self._held[name] = _HeldLock(token, until)
        return Result(True, {"token": token})

    async def release(self, name: str, ext: Ext = None) -> None:
        """Delete the lock's key. Raise Definite if this client no longer holds the lock."""
        held = self._held.get(name)
        if held is None or not await self._request_if_created_at(name, held.token, {"requestDeleteRange": {"key": encode_key(name)}}):
            raise Definite(LOCK_LOST_MESSAGE)
        del self._held[name]

    async def holds(self, name: str, ext: Ext = None) -> bool:
        """Return whether this client holds the lock: with fencing by asking etcd, else by the client's own clock."""
        if (held := self._held.get(name)) is None:
            return False
        return await self._read_holder_token(name) == held.token if self.fencing else time.monotonic() < held.until

    async def use(self, name: str, ext: Ext = None) -> int:
        """Read the number that the lock protects, write the next one, and return it."""
        if not await self.holds(name):
            raise Definite(LOCK_LOST_MESSAGE)
        key = f"{name}/number"
        number = int(await self.read(key) or 0) + 1
        if not self.fencing:
            await self.write(key, number)
        elif not await self._request_if_created_at(name, self._held[name].token, {"requestPut": put_request(key, number)}):
            raise Definite(LOCK_LOST_MESSAGE)
        return number

    async def _read_holder_token(self, name: str) -> int:
        """Return the fencing token of the lock's holder, or 0 if the lock is free."""
        return next((int(pair["create_revision"]) for pair in (await self.call("kv/range", {"key": encode_key(name)})).get("kvs", ())), 0)

    async def _request_if_created_at(self, key: str, revision: int, request: Mapping[str, Any]) -> int:
        """Execute a request only if the key was created at this revision (0: it does not exist). Return the new revision, else 0."""
        compare = {"key": encode_key(key), "result": "EQUAL", "target": "CREATE", "create_revision": revision}
        answer = await self.call("kv/txn", {"compare": [compare], "success": [request]})
        return _get_revision(answer) if answer.get("succeeded") else 0

    async def put(self, key: str, value: Any, ext: Ext = None) -> Result:
        """Write a watched key."""
        return Result(None, {"revision": _get_revision(await self.call("kv/put", put_request(key, value)))})

    async def delete(self, key: str, ext: Ext = None) -> Result:
        """Delete a watched key. Deleting a missing key creates no revision."""
        answer = await self.call("kv/deleterange", {"key": encode_key(key)})
        return Result(None, {"revision": _get_revision(answer) if int(answer.get("deleted", 0)) else None})

    async def watch(self, prefix: str, from_revision: int, ext: Ext = None) -> AsyncIterator[Any]:
        """Yield all changes to keys with this prefix after a revision, batched as etcd delivers them, and progress notifications."""
        start = {"start_revision": from_revision + 1}
        requests: list[Any] = [
            {"create_request": {**prefix_range(prefix), **start, "prev_kv": True, "progress_notify": self.progress == "periodic"}}
        ]
        requests += [{"create_request": {"key": encode_key(f"{prefix}/unwritten"), **start}}] * self.multiplexed
        requests += [{"progress_request": {}}] * (self.progress == "requested")
        async with contextlib.aclosing(self.http.stream("/v3/watch", *requests)) as answers:
            async for answer in answers:
                result = answer.get("result")
                if result and int(result.get("watch_id", 0)) > 0:  # skip the idle watches: ours has id 0, and -1 addresses all
                    continue
                if result and (oldest := int(result.get("compact_revision", 0))) > 0:
                    raise Compacted(oldest - 1)
                if not result or result.get("canceled"):
                    raise Indefinite(f"the watch ended: {answer}")
                if result.get("events"):
                    yield [_convert_event(each) for each in result["events"]]
                elif self.progress != "none" and not result.get("created"):
                    yield {"progress": _get_revision(result)}


def _get_revision(answer: Mapping[str, Any]) -> int:
    return int(answer["header"]["revision"])


def _convert_event(event: Mapping[str, Any]) -> dict[str, Any]:
    pair, deleted = event["kv"], event.get("type") == "DELETE"
    return {
        "revision": int(pair["mod_revision"]),
        "key": b64decode(pair["key"]).decode(),
        "kind": "delete" if deleted else "put",
        "value": None if deleted else decode_value(pair),
        "create": not deleted and pair["create_revision"] == pair["mod_revision"],
        **({"prev": decode_value(event["prev_kv"])} if "prev_kv" in event else {}),  # a compaction may have removed it
    }
