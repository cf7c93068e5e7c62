"""The client for Redis Cluster, where keys hash to slots and each slot belongs to one primary.

Each command is sent to the primary that owns its key. A MOVED error means that the command was not executed, so it is resent once to the
new owner. Other errors are classified as for a single Redis, and nothing is resent after them.

Transactions over several keys are not supported, because a cluster allows them only within one slot. A set is spread over several keys, so
that a run tests all primaries, unless its name ends in a hash tag, which places it on one shard.
"""

from __future__ import annotations

import importlib
import itertools
import json
import zlib
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext
from splitbrain.harness.core.protocols.shards import Shard
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.redis.client import RedisClient
from splitbrain.targets.redis.connection import RedisConnection
from splitbrain.targets.redis.topology import PORT, ROLE_TIMEOUT_S, ask, node_aliases, parse_info, read_info

KEYS_PER_SET = 12
Slots = Sequence[tuple[int, int, Node]]  # (first slot, last slot, the primary that owns them)


async def read_slots(access: Access) -> Slots:
    """Return the slot map from the first node whose cluster state is ok, trying the client's own node first."""
    nodes = sorted(serving_nodes(access.site), key=lambda each: each.name != access.node.name)
    reason = ""
    for node in nodes:
        node_access = access._replace(node=node, timeout_s=min(scale_limit(ROLE_TIMEOUT_S), access.timeout_s))
        try:
            if (state := parse_info(await ask(node_access, "CLUSTER", "INFO")).get("cluster_state")) == "ok":
                return [
                    (first, last, _resolve_host(owner[0], node, access))
                    for first, last, owner, *_ in await ask(node_access, "CLUSTER", "SLOTS")
                ]
            reason = f"{node.name} reports the cluster state {state}"
        except (OSError, Definite, Indefinite) as error:
            reason = f"{node.name}: {error}"
    raise Definite(f"not sent: no node returned the slot map; {reason}")


def find_key_owner(slots: Slots, key: str) -> Node:
    """Return the primary that owns a key."""
    slot = _compute_slot(key)
    owner = next((node for first, last, node in slots if first <= slot <= last), None)
    if owner is None:
        raise Definite(f"not sent: no node serves slot {slot}")
    return owner


async def find_shards(access: Access) -> list[Shard]:
    """Return a shard for each primary that owns slots, with a key whose hash tag selects one of them."""
    slots = await read_slots(access)
    members: dict[Node, list[str]] = {primary: [] for _, _, primary in sorted(slots)}
    for node in serving_nodes(access.site):
        # CLUSTER SLOTS omits a replica that has not received a write yet.
        node_access = access._replace(node=node)
        info = await read_info(node_access, "replication")
        primary = node if info["role"] == "master" else find_primary_of(info, node_access)
        if primary in members:
            members[primary].append(node.name)
    return [Shard(tuple(names), _choose_key(slots, primary, access.site.run_id)) for primary, names in members.items()]


def _choose_key(slots: Slots, primary: Node, run_id: str) -> str:
    """Return the first of the keys RUN-set{0}, RUN-set{1}, ... that this primary owns."""
    owned = {slot for first, last, node in slots if node == primary for slot in range(first, last + 1)}
    keys = (f"{run_id}-set{{{tag}}}" for tag in itertools.count())
    return next(key for key in keys if _compute_slot(key) in owned)


def _compute_slot(key: str) -> int:
    return int(importlib.import_module("redis.crc").key_slot(key.encode()))


def _resolve_host(host: str | None, queried_node: Node, access: Access) -> Node:
    """Return the node with this host name or address. An empty host means the node that was queried."""
    matches = [node for node in serving_nodes(access.site) if host in node_aliases(node, access.site)] if host else [queried_node]
    if len(matches) != 1:
        raise Definite(f"not sent: the cluster refers to {host}, which is not one of the nodes")
    return matches[0]


class ClusterClient(RedisClient):
    """The client of one process. It caches the slot map until an error."""

    txn = None  # type: ignore[assignment]
    rw_txn = None  # type: ignore[assignment]
    transaction = None  # type: ignore[assignment]
    transfer = None  # type: ignore[assignment]
    balances = None  # type: ignore[assignment]

    def __init__(self, access: Access) -> None:
        super().__init__(access)
        self._slots: Slots = ()
        self._last_node = ""  # the node of the last command, where WAIT must go

    async def open(self) -> None:
        """Read the slot map. Outside a run (`splitbrain diff`), connect to the client's own node instead."""
        if self.access.site.run_id:
            self._slots = await read_slots(self.access)
        else:
            await self._get_connection("own")

    async def _get_connection(self, route: str) -> RedisConnection:
        """Return the connection for `route`, which is "own" or a node's name, opening it if necessary."""
        if route not in self._connections:
            node = self.access.node if route == "own" else next(node for node in serving_nodes(self.access.site) if node.name == route)
            access = self.access._replace(node=node)
            connection = await RedisConnection(access.endpoint(node.port("client", PORT)), access.options, access.timeout_s).open()
            if route == "own":
                await connection.ask("READONLY")  # else a replica serves no key
            self._connections[route] = connection
        return self._connections[route]

    async def _find_owner(self, key: str) -> str:
        self._slots = self._slots or await read_slots(self.access)
        return find_key_owner(self._slots, key).name

    async def _route_read(self, key: str) -> str:
        return await self._find_owner(key) if self.access.options["reads"] == "primary" else "own"

    async def _route_write(self, words: Sequence[Any]) -> str:
        # A command's key is its first argument, except in EVAL script numkeys key.
        return await self._find_owner(words[3] if words[0] == "EVAL" else words[1])

    async def _guard_memory(self, route: str) -> None:
        try:
            await super()._guard_memory(route)
        except Definite:
            if route not in self._connections:  # it cannot be reached: another node may have its slots by now
                self._slots = ()
            raise

    async def _ask(self, route: str, *words: Any) -> Any:
        if route != "primary":
            return await self._ask_node(route, *words)
        if words[0] == "WAIT":
            return await self._ask_node(self._last_node, *words)
        # An error clears the slot map, so the second attempt is routed by a fresh one.
        for is_last_attempt in (False, True):
            self._last_node = await self._route_write(words)
            try:
                return await self._ask_node(self._last_node, *words)
            except Definite as error:
                if is_last_attempt or "MovedError" not in str(error):
                    raise
        raise AssertionError("the last try returns or raises")

    async def _ask_node(self, route: str, *words: Any) -> Any:
        try:
            return await super()._ask(route, *words)
        except (Definite, Indefinite):
            self._slots = ()
            raise

    async def _multi_exec(self, commands: Sequence[tuple[Any, ...]], writes: bool, route: str = "") -> list[Any]:
        self._last_node = await self._find_owner(commands[0][1])
        return await super()._multi_exec(commands, writes, self._last_node)

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element to the key that it hashes to."""
        await super().add(_element_key(name, element), element)

    async def remove(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Remove an element from the key that it hashes to. Return False if it was not there."""
        return await super().remove(_element_key(name, element), element)

    async def contains(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Return whether the element is in the set."""
        return await super().contains(_element_key(name, element), element)

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements, reading the set's keys one after the other."""
        return [element for key in _list_set_keys(name) for element in await super(ClusterClient, self).elements(key)]


def _list_set_keys(name: str) -> list[str]:
    if name.endswith("}"):  # with a hash tag, all keys would be in one slot anyway
        return [name]
    return [f"{name}:{number}" for number in range(KEYS_PER_SET)]


def _element_key(name: str, element: Any) -> str:
    keys = _list_set_keys(name)
    return keys[zlib.crc32(json.dumps(element).encode()) % len(keys)]


def find_primary_of(replica_info: Mapping[str, str], access: Access) -> Node:
    """Return the primary that a replica follows, given the replica's INFO fields."""
    return _resolve_host(replica_info["master_host"], access.node, access)
