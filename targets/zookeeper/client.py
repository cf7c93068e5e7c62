"""The ZooKeeper client: registers, and transactions that commit only if nothing that they read has changed.

A register is a versioned znode (a node of ZooKeeper's tree). A transaction is a multi, an atomic batch of requests, that checks the
versions of everything that was read. So it is strictly serializable even if the reads were stale. A process that moves to another server
never sees older data there than it has already seen, as with the libraries that applications use: it passes on its latest zxid, the number
by which ZooKeeper orders all writes.

With reads=quorum a write precedes each read: once it is acknowledged, the server has all earlier writes. With reads=sync the server only
catches up with the node that it believes to be the leader, which may have been replaced.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Answer, ErrorTable, Ext, LeasedLock, MicroOp, OpenTransaction
from splitbrain.harness.core.protocols.entry_point import get_entry_point
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.zookeeper.connection import Refused, ZookeeperConnection
from splitbrain.targets.zookeeper.objects import ZookeeperObjects
from splitbrain.targets.zookeeper.topology import (
    CONFIG_ZNODE,
    decode_name,
    encode_name,
    list_children,
    map_in_batches,
    new_connection,
    run_root,
    walk_tree,
)

MAX_TXN_ATTEMPTS = 3  # a transaction whose reads are outdated has no effect, so a retry is safe
UNWRITTEN = b"null"


class ZookeeperClient(ZookeeperObjects):
    """The client of one process, bound to one node."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {LeasedLock: {"acquire": "lease"}}

    def __init__(self, access: Access) -> None:
        super().__init__()
        self.access, self.timeout_s = access, access.timeout_s
        self._root = run_root(access.site.run_id) if access.site.run_id else ""
        self._connection: ZookeeperConnection | None = None
        self._process_state = access.session if access.session is not None else {}  # shared by the process's clients on all nodes
        self._process_state.setdefault("zxid", 0)

    async def open(self) -> None:
        """Open a session, and create the run's root znode. Outside a run (`splitbrain diff`) nothing is written."""
        await self._ensure_session()
        if get_entry_point(self.access.options):  # the root exists by then, unless the proxy leads to another cluster
            return
        if self._root and await self.ask("exists", self._root) is None:
            try:
                await self.ask("create", self._root)
            except Refused as error:
                if error.kind != "NodeExistsError":
                    raise

    async def close(self) -> None:
        """End the session."""
        if self._connection is not None:
            await self._connection.close()

    async def _ensure_session(self) -> ZookeeperConnection:
        """Return the current session, or open a new one if it has ended."""
        if self._connection is None or self._connection.ended:
            await self.close()
            self._connection = new_connection(self.access, self._process_state["zxid"])
            await self._connection.open()
        return self._connection

    def path(self, name: str) -> str:
        """Return the path of an object below the run's root znode."""
        return f"{self._root}/{encode_name(name)}"

    async def ask(self, request: str, *words: Any, **named_words: Any) -> Any:
        """Send a request to this node's server, and remember the latest zxid seen."""
        connection = await self._ensure_session()
        try:
            return await connection.ask(request, *words, **named_words)
        finally:
            self._process_state["zxid"] = max(connection.last_zxid, self._process_state["zxid"])

    async def multi(self, requests: Sequence[tuple[Any, ...]]) -> list[Any]:
        """Execute requests atomically in a multi, and remember the latest zxid seen."""
        connection = await self._ensure_session()
        try:
            return await connection.multi(requests)
        finally:
            self._process_state["zxid"] = max(connection.last_zxid, self._process_state["zxid"])

    async def catch_up(self, on_project: str = "plain") -> None:
        """Bring the server up to date before a read: by a write to the run's root znode or by a sync, as the option `reads` says."""
        mode = self.access.options["reads"] or on_project
        if mode == "quorum" and self._root:
            try:
                await self.ask("set", self._root, b"")
            except Indefinite as error:  # the operation itself was not sent
                raise Definite(f"not sent: {error}") from error
        elif mode != "plain":
            await self.ask("sync", self._root)

    async def read_versioned(self, key: str) -> tuple[Any, int]:
        """Return a register's value and version as this server knows them, or (None, -1) if it does not exist."""
        try:
            data, stat = await self.ask("get", self.path(key))
        except Refused as error:
            if error.kind != "NoNodeError":
                raise
            return None, -1
        return json.loads(data), stat.version

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        await self.catch_up()
        return (await self.read_versioned(key))[0]

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register regardless of its version."""
        data = json.dumps(value).encode()
        # Set the znode, or create it if it is missing. If another client creates it in between, start again.
        while True:
            for request, expected_error in (("set", "NoNodeError"), ("create", "NodeExistsError")):
                try:
                    await self.ask(request, self.path(key), data)
                except Refused as error:
                    if error.kind != expected_error:
                        raise
                else:
                    return

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set: read the register, and write it only if its version is unchanged."""
        await self.catch_up()
        value, version = await self.read_versioned(key)
        if value != old:
            return False
        data = json.dumps(new).encode()
        try:
            await (self.ask("create", self.path(key), data) if version < 0 else self.ask("set", self.path(key), data, version))
        except Refused as error:
            if error.kind not in ("BadVersionError", "NodeExistsError", "NoNodeError"):
                raise
            return False
        return True

    async def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]]:
        """Run a transaction of list appends, register writes and reads. Retry it if a version has changed."""

        async def body(txn: OpenTransaction) -> list[list[Any]]:
            transaction: Any = txn
            done = []
            for f, key, value in micro_ops:
                if f == "r":
                    done.append([f, key, await transaction.get(key)])
                else:
                    await (transaction.append if f == "append" else transaction.put)(key, value)
                    done.append([f, key, value])
            return done

        for attempts_left in range(MAX_TXN_ATTEMPTS - 1, -1, -1):
            try:
                return list(await self.transaction(body))
            except Refused as error:
                if error.kind != "BadVersionError" or not attempts_left:
                    raise
            await self.ask("sync", self._root)  # else this server may give the same old values again
        raise AssertionError("the last try raises or returns")

    rw_txn = txn

    async def transaction(self, body: Callable[[OpenTransaction], Answer[Any]], ext: Ext = None) -> Any:
        """Run an interactive transaction. Its writes are sent at the commit, with the versions of everything that it read."""
        transaction = _OptimisticTransaction(self)
        try:
            result = body(transaction)
            answer = await result if inspect.isawaitable(result) else result
            requests = await transaction.build_commit_requests()
        except Indefinite as error:  # at most empty placeholder znodes were created
            raise Definite(str(error)) from error
        if requests:
            await self.multi(requests)
        return answer

    async def transfer(self, source: str, target: str, amount: int, ext: Ext = None) -> None:
        """Move an amount between two accounts by reading both balances and writing the new ones."""

        async def body(txn: OpenTransaction) -> None:
            transaction: Any = txn
            balances = {account: await transaction.get(account) or 0 for account in (source, target)}
            await transaction.put(source, balances[source] - amount)
            await transaction.put(target, balances[target] + amount)

        await self.transaction(body)

    async def balances(self, accounts: Sequence[str], ext: Ext = None) -> dict[str, int]:
        """Return the accounts' balances, read in one transaction."""
        return {account: int(value or 0) for _, account, value in await self.txn([["r", account, None] for account in accounts])}

    async def dump(self, prefix: str = "", ext: Ext = None) -> dict[str, Any]:
        """Return this server's local data: the run's objects by name or, outside a run (`splitbrain diff`), all znodes by path."""
        connection = await self._ensure_session()
        if self._root:
            paths = {decode_name(child): f"{self._root}/{child}" for child in await list_children(connection, self._root)}
        else:
            paths = {path: path for path in await walk_tree(connection, "/") if path != CONFIG_ZNODE}
        wanted = {name: path for name, path in paths.items() if name.startswith(prefix)}
        contents = await map_in_batches(self._read_contents, list(wanted.values()))
        return {name: value for name, value in zip(wanted, contents, strict=True) if value is not None}

    async def _read_contents(self, path: str) -> Any:
        """Return the names of a run object's children if it has any, else the znode's text; None if it has been deleted."""
        try:
            data, stat = await self.ask("get", path)
        except Refused:
            return None
        child_names = (
            sorted(map(decode_name, await list_children(await self._ensure_session(), path))) if self._root and stat.numChildren else []
        )
        return child_names or (data or b"").decode(errors="backslashreplace")


class _OptimisticTransaction:
    """An open transaction. It reads its own writes."""

    def __init__(self, client: ZookeeperClient) -> None:
        self._client = client
        self._versions: dict[str, int] = {}
        self._writes: dict[str, Any] = {}

    async def get(self, key: str) -> Any:
        """Return a register's value. A missing register is created empty, because only an existing znode has a version to check."""
        if key in self._writes:
            return self._writes[key]
        while True:
            value, version = await self._client.read_versioned(key)
            if version >= 0:
                # Keep the version of the first read: if a second one sees a newer value, the commit must fail.
                self._versions.setdefault(key, version)
                return value
            await self._client.ensure_exists(key, UNWRITTEN)

    async def put(self, key: str, value: Any) -> None:
        """Buffer a write until the commit."""
        self._writes[key] = value

    async def append(self, key: str, value: Any) -> None:
        """Append an element to a list."""
        self._writes[key] = [*(await self.get(key) or ()), value]

    async def build_commit_requests(self) -> list[tuple[Any, ...]]:
        """Return the requests of the commit: a version check for each key that was only read, and the writes."""
        # A key that is written without being read needs a znode too. Its write uses version -1, which matches any.
        for key in self._writes.keys() - self._versions.keys() - self._client.created:
            await self._client.ensure_exists(key, UNWRITTEN)
        path = self._client.path
        checks = [("check", path(key), version) for key, version in self._versions.items() if key not in self._writes]
        writes = [("set_data", path(key), json.dumps(value).encode(), self._versions.get(key, -1)) for key, value in self._writes.items()]
        return [*checks, *writes]
