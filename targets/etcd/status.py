"""What a member reports about itself, and the invariants that etcd keeps over that.

The fields mean less than their names suggest (server/etcdserver/server.go and api/v3rpc/maintenance.go, in 3.4 and 3.5):

- `raftTerm` is the term of the last entry that the member applied, not its current term. A new leader reports an earlier leader's term
  until it has applied an entry of its own, so "one leader per term" cannot be checked. Votes are not reported.
- The term and both indexes are kept in memory, and begin again at a snapshot after a restart. Each is read by itself, so the applied index
  may even exceed the commit index.
- HashKV hashes the history of all keys up to a revision. etcd's own corruption check compares two hashes if they have the same revision and
  the same compacted revision (corrupt.go). It reads the whole database while writes wait, and a client needs the role root for it,
  so an attached cluster is never asked.
- In 3.4.23 and 3.5.1, the JSON gateway gives HashKV the same path as Hash, which differs between members and forces a commit to disk. So
  the hash is read from the peer port, as the corruption check does.
"""

from __future__ import annotations

import contextlib
import itertools
import time
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.status import NeverDecreases, SameStateAtIndex, StatusInvariant
from splitbrain.targets.etcd.client import EtcdClient, encode_key
from splitbrain.targets.http_json import JsonConnection

PEER_PORT, HASH_PATH = 2380, "/members/hashkv"
COUNTERS = {"applied_term": "raftTerm", "commit": "raftIndex", "applied": "raftAppliedIndex"}
HASHES_PER_DOUBLING = 16  # of the revision; a power of two
MIN_HASH_STEP = 32  # revisions
PAUSE_FACTOR = 20  # after a hash, wait this many times as long as it took
MAX_COUNTED_HASH_S = 0.25  # one that took longer was probably held up by a fault
_connection_numbers = itertools.count(1)


def list_invariants(is_attached: bool) -> list[StatusInvariant]:
    """Return the invariants of a cluster."""
    invariants: list[StatusInvariant] = [NeverDecreases(field) for field in COUNTERS]
    return invariants if is_attached else [*invariants, SameStateAtIndex("revision_and_compaction", "hash", atomic=True)]


class StatusReader:
    """Reads one member's status again and again, over connections that stay open."""

    def __init__(self, access: Access, is_attached: bool) -> None:
        self._client = EtcdClient(access)
        self._peer = None if is_attached else JsonConnection(*access.endpoint(PEER_PORT), access.timeout_s, method=b"GET")
        self._connection: object = None
        self._boot = 0
        self._last_revision = self._hashed_revision = 0
        self._next_hash_s = 0.0

    def close(self) -> None:
        """Close the connections."""
        self._client.close()
        if self._peer is not None:
            self._peer.close()

    async def read(self) -> dict[str, Any]:
        """Return the status. The gateway sends numbers as text, and leaves out zeros."""
        answer = await self._client.status()
        # etcd does not say when it started, but no connection outlasts its process.
        if self._client.http.streams is None or self._client.http.streams is not self._connection:
            self._connection, self._boot, self._hashed_revision = self._client.http.streams, next(_connection_numbers), 0
        status: dict[str, Any] = {"boot": self._boot} | {field: int(answer.get(name, 0)) for field, name in COUNTERS.items()}
        if self._peer is not None and (revision := self._choose_revision(int(answer["header"].get("revision", 0)))):
            began_s = time.monotonic()
            with contextlib.suppress(Definite, Indefinite):  # the revision may be compacted already
                status |= await self._read_hash(self._peer, revision)
            self._hashed_revision = revision
            self._next_hash_s = time.monotonic() + PAUSE_FACTOR * min(time.monotonic() - began_s, MAX_COUNTED_HASH_S)
        return status

    def _choose_revision(self, current: int) -> int:
        """Return the revision to hash now, or 0. While writes go on, it is a round one that the other members choose too."""
        is_quiet, self._last_revision = current == self._last_revision, current
        step = max(MIN_HASH_STEP, 2 ** current.bit_length() // (2 * HASHES_PER_DOUBLING))
        revision = current if is_quiet else current - current % step
        return revision if revision > self._hashed_revision and time.monotonic() >= self._next_hash_s else 0

    async def _read_hash(self, peer: JsonConnection, revision: int) -> dict[str, Any]:
        """Return the fields for the hash at a revision, or none if it cannot be compared."""
        code, answer = await peer.post(HASH_PATH, {"revision": revision})
        if code != 200:
            return {}
        compaction = answer.get("compact_revision", 0)
        # If no key exists at the revision, the hash includes whatever a compaction in progress has not removed yet.
        if compaction > 0 and not await self._has_keys(revision):
            return {}
        return {"revision_and_compaction": [revision, compaction], "hash": answer.get("hash", 0)}

    async def _has_keys(self, revision: int) -> bool:
        every_key = {"key": encode_key("\0"), "range_end": encode_key("\0")}
        answer = await self._client.call("kv/range", {**every_key, "revision": revision, "count_only": True, "serializable": True})
        return int(answer.get("count", 0)) > 0
