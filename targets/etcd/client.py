"""The etcd client: registers, transactions and sets, through the JSON gateway of one member.

A register is a key, and compare-and-set is a txn that compares the value. A transaction reads its keys, then commits only if none of them
has changed. A set has one key for each element.

An error is definite only if the request was refused before it was proposed to Raft (see DEFINITE_ERRORS). A proposal that timed out, or
whose leader was lost, may still be committed.
"""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, ClassVar

import msgspec

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext, MicroOp, RegisterTransactions
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.http_json import JsonConnection
from splitbrain.targets.tls import build_context

CLIENT_PORT = 2379
QUOTA_METRIC = "etcd_server_quota_backend_bytes"
PAGE_SIZE = 5000  # keys per page: in some versions the gateway refuses answers of more than 4 MB
MAX_TXN_ATTEMPTS = 3  # a transaction whose keys have changed has no effect, so a retry is safe

DEFINITE_ERRORS: Mapping[str, str] = {
    "etcdserver: no leader": "checked before the request is handled",
    "etcdserver: too many requests": "refused before it is proposed: the member is too far behind",
    "etcdserver: request is too large": "refused before it is proposed",
    "raft proposal dropped": "Raft did not append it",
    "etcdserver: not capable": "checked before the request is handled",
    "etcdserver: duplicate key given in txn request": "refused before it is proposed",
    "etcdserver: too many operations in txn request": "refused before it is proposed",
    "etcdserver: key is not provided": "refused before it is proposed",
    "etcdserver: user name is empty": "checked before the request is handled",
    "etcdserver: invalid auth token": "checked before the request is handled",
    "etcdserver: permission denied": "checked before the request is handled",
    "etcdserver: authentication failed, invalid user ID or password": "authentication failed",
    "etcdserver: unhealthy cluster": "membership changes require all members to have been connected for 5 s; checked before it is proposed",
    "etcdserver: re-configuration failed due to not enough started members": "checked before it is proposed",
}
"""Errors that prove a request had no effect. Deliberately missing: "request timed out" in all forms, "leader changed", "server stopped" and
"mvcc: database space exceeded" (also returned after the put was applied). Sources: etcd's server/etcdserver/api/v3rpc, key.go for
malformed requests and interceptor.go for leader and capability."""


class EtcdClient:
    """A client of one member, over one connection."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {RegisterTransactions: {"rw_txn": "txn"}}
    before_put: Callable[[int], Awaitable[None]] | None = None  # gets the request's size, and raises Definite to keep it from being sent

    def __init__(self, access: Access) -> None:
        self.serializable = access.options["reads"] == "serializable"
        host, port = access.endpoint(access.node.port("client", CLIENT_PORT))
        self.http = JsonConnection(host, port, access.timeout_s, build_context(access.options))
        self.login = {"name": access.options.get("user", ""), "password": access.options.get("password", "")}

    async def open(self) -> None:
        """Connect, and log in if there is a user."""
        await self.http.open()
        if self.login["name"]:
            await self._log_in()

    def close(self) -> None:
        """Close the connection at once."""
        self.http.close()

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        answer = await self.call("kv/range", self._range_request(key))
        return decode_value(answer["kvs"][0]) if answer.get("kvs") else None

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self.call("kv/put", put_request(key, value))

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set, comparing values as JSON text. An old value of None means that the key must not exist."""
        condition = {"target": "VALUE", "value": _encode_value(old)} if old is not None else {"target": "VERSION", "version": 0}
        compare = {"key": encode_key(key), "result": "EQUAL", **condition}
        answer = await self.call("kv/txn", {"compare": [compare], "success": [{"requestPut": put_request(key, new)}]})
        return bool(answer.get("succeeded"))

    async def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]]:
        """Read all keys in one txn; if there are writes, commit them in a second one if no key has changed in between."""
        keys = list(dict.fromkeys(key for _, key, _ in micro_ops))
        for _ in range(MAX_TXN_ATTEMPTS):
            values, revisions = await self._read_snapshot(keys)
            completed, written = _apply_micro_ops(micro_ops, values)
            # A read-only transaction is complete: all its reads come from one revision.
            if not written:
                return completed
            # Guard every key, also those that were only read, so that the whole transaction takes effect at the commit. A
            # missing key has mod_revision 0.
            compare = [
                {"key": encode_key(key), "result": "EQUAL", "target": "MOD", "mod_revision": revisions.get(key, "0")} for key in keys
            ]
            puts = [{"requestPut": put_request(key, values[key])} for key in written]
            if (await self.call("kv/txn", {"compare": compare, "success": puts})).get("succeeded"):
                return completed
        raise Definite(f"a key changed during each of the transaction's {MAX_TXN_ATTEMPTS} attempts")

    async def _read_snapshot(self, keys: Sequence[str]) -> tuple[dict[str, Any], dict[str, str]]:
        """Return the values and mod_revisions of the keys at one revision. Missing keys are left out."""
        answer = await self.call("kv/txn", {"success": [{"requestRange": self._range_request(key)} for key in keys]})
        values, revisions = {}, {}
        for key, response in zip(keys, answer["responses"], strict=True):
            for pair in response["response_range"].get("kvs", ()):
                values[key], revisions[key] = decode_value(pair), pair["mod_revision"]
        return values, revisions

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element to a set by writing its key."""
        await self.call("kv/put", put_request(f"{name}/{_to_json(element)}", element))

    async def remove(self, name: str, element: Any, ext: Ext = None) -> None:
        """Remove an element from a set by deleting its key."""
        await self.call("kv/deleterange", {"key": encode_key(f"{name}/{_to_json(element)}")})

    async def elements(self, name: str, ext: Ext = None) -> Sequence[Any]:
        """Return all elements of a set, decoded from the key names at one revision."""
        start = f"{name}/"
        return [
            msgspec.json.decode(b64decode(pair["key"])[len(start.encode()) :]) for pair in await self._read_prefix(start, keys_only=True)
        ]

    async def dump(self, prefix: str = "", ext: Ext = None) -> Mapping[str, Any]:
        """Return this member's local copy of the data."""
        return {b64decode(pair["key"]).decode(): decode_value(pair) for pair in await self._read_prefix(prefix, serializable=True)}

    async def _read_prefix(self, prefix: str, keys_only: bool = False, serializable: bool = False) -> list[dict[str, Any]]:
        """Return all key-value pairs with a prefix. Later pages are read at the revision of the first."""
        start = prefix.encode() or b"\0"
        # The range's end is exclusive: the prefix with its last byte increased by one.
        end = start[:-1] + bytes((start[-1] + 1,)) if prefix else b"\0"  # from \0 to \0: all keys
        query = {"range_end": b64encode(end).decode(), "limit": PAGE_SIZE, "serializable": serializable or self.serializable}
        pairs: list[dict[str, Any]] = []
        more = True
        while more:
            answer = await self.call("kv/range", {"key": b64encode(start).decode(), "keys_only": keys_only, **query})
            pairs += answer.get("kvs", ())
            more = bool(answer.get("more"))
            query.setdefault("revision", answer["header"]["revision"])
            # The next page begins at the smallest key after the last one, which is that key plus a zero byte.
            start = b64decode(pairs[-1]["key"]) + b"\0" if more else start
        return pairs

    async def status(self) -> Mapping[str, Any]:
        """Return the member's status, including `header.member_id`, `leader` and `raftTerm`."""
        status_fields: Mapping[str, Any] = await self.call("maintenance/status", {})
        return status_fields

    async def read_metrics(self) -> dict[str, int]:
        """Return those of the member's metrics that have no labels and count something; {} if it does not serve them."""
        _, text = await self.http.exchange("/metrics", {})
        return {name.decode(): int(float(value)) for name, value in re.findall(rb"^(\w+) (-?[0-9][0-9.e+]*)$", text, re.MULTILINE)}

    async def read_quota(self) -> int:
        """Return the database size in bytes at which this member refuses writes, or 0 if its metrics do not report it."""
        return (await self.read_metrics()).get(QUOTA_METRIC, 0)

    async def count(self, prefix: str = "") -> int:
        """Return the number of keys with a prefix, by default of all."""
        keys = prefix_range(prefix) if prefix else {"key": encode_key("\0"), "range_end": encode_key("\0")}
        return int((await self.call("kv/range", {**keys, "count_only": True, "serializable": True})).get("count", 0))

    async def may_write(self, key: str) -> bool:
        """Return whether this user may write the key. Nothing is written: etcd checks permissions before the always-false condition.

        The request is a deletion, since even a put that is not applied counts against the quota, and can raise the alarm.
        """
        impossible = {"key": encode_key(key), "result": "LESS", "target": "VERSION", "version": 0}
        try:
            await self.call("kv/txn", {"compare": [impossible], "success": [{"requestDeleteRange": {"key": encode_key(key)}}]})
        except Definite as error:
            if "permission denied" in str(error):
                return False
            raise
        return True

    async def remove_prefix(self, prefix: str) -> int:
        """Delete all keys with a prefix, and return how many there were."""
        answer = await self.call("kv/deleterange", prefix_range(prefix))
        return int(answer.get("deleted", 0))

    async def _log_in(self) -> None:
        self.http.authorization = ""
        self.http.authorization = str((await self.call("auth/authenticate", self.login))["token"])

    async def call(self, method: str, body: Mapping[str, Any]) -> Any:
        """Call a method of the gateway and return its response. Raise Definite or Indefinite for an error."""
        if self.before_put and (method == "kv/put" or any("requestPut" in each for each in body.get("success", ()))):
            await self.before_put(len(repr(body)))
        if self.login["name"] and not self.http.authorization and method != "auth/authenticate":
            await self._log_in()
        status, answer = await self.http.post(f"/v3/{method}", body)
        if status == 200 and isinstance(answer, dict):
            return answer
        message = str(answer.get("message") or answer.get("error")) if isinstance(answer, dict) else "not an etcd response"
        if message == "etcdserver: invalid auth token":  # a member forgets its tokens when it restarts
            self.http.authorization = ""
        raise (Definite if message in DEFINITE_ERRORS else Indefinite)(f"{status} {message}")

    def _range_request(self, key: str) -> dict[str, Any]:
        return {"key": encode_key(key), "serializable": self.serializable}


def _apply_micro_ops(micro_ops: Sequence[MicroOp], values: dict[str, Any]) -> tuple[list[list[Any]], list[str]]:
    """Apply micro-ops to `values` in place. Return the completed micro-ops and the keys that were written."""
    completed: list[list[Any]] = []
    written: dict[str, None] = {}
    for f, key, value in micro_ops:
        if f == "r":
            completed.append([f, key, values.get(key)])
            continue
        values[key] = [*(values.get(key) or ()), value] if f == "append" else value
        written[key] = None
        completed.append([f, key, value])
    return completed, list(written)


def prefix_range(prefix: str) -> dict[str, str]:
    """Return the key range that covers all keys with a prefix."""
    raw = prefix.encode()
    return {"key": encode_key(prefix), "range_end": b64encode(raw[:-1] + bytes((raw[-1] + 1,))).decode()}


def put_request(key: str, value: Any) -> dict[str, str]:
    """Return the request that writes a key."""
    return {"key": encode_key(key), "value": _encode_value(value)}


def encode_key(key: str) -> str:
    """Encode a key as base64, as the gateway requires."""
    return b64encode(key.encode()).decode()


def _to_json(value: Any) -> str:
    return msgspec.json.encode(value).decode()


def _encode_value(value: Any) -> str:
    return b64encode(msgspec.json.encode(value)).decode()


def decode_value(pair: Mapping[str, Any]) -> Any:
    """Decode the value of a key-value pair in a response."""
    return msgspec.json.decode(b64decode(pair["value"]))
