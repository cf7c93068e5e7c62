"""Observes a MongoDB server, without changing its configuration or its data.

MongoDB keeps no old documents unless it is configured to, so the collections are copied once, as undecoded BSON. After that, only the
places that were written (mongodb_writes.py) are read again and compared with the copy. Reads take no lock that a write waits for.
"""

from __future__ import annotations

import contextlib
import datetime
import struct
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import bson
import pymongo
from pymongo.errors import OperationFailure, PyMongoError

from splitbrain.harness.apps.scenarios.queries import TIMEOUT_S, Server, convert_value
from splitbrain.harness.apps.scenarios.stores.changes import MAX_CHANGED_ROWS, Role, Row, RowChange, Table
from splitbrain.harness.apps.scenarios.stores.mongodb_writes import CODEC, NoLog, Oplog, Top, WriteLog, Writes, encode_id
from splitbrain.harness.steps.templates import StepError

BATCH = 1000
# Beyond either limit, only the newest documents of each collection are copied.
MAX_COPY_S = 30.0
MAX_COPY_BYTES = 256 << 20
MAX_UNLOGGED_DOCUMENTS = 20_000  # without a log of the writes, all are compared at each call
OVERLAP = 500  # inserts may commit out of order, so the search for new documents goes on past this many known ones
INTERNAL_DATABASES = ("admin", "config", "local")
UNAUTHORIZED = 13
AUTHENTICATION_FAILED = 18
ID_SIZES = {0x07: 12, 0x10: 4, 0x12: 8}  # by BSON type: ObjectId and the integers
SEE_HINT = "read it in a Python `see` function, and write a `rule` for it"
LOGIN_HINT = "the login comes from the container's MONGO_INITDB_ROOT_USERNAME and MONGO_INITDB_ROOT_PASSWORD"
read_int32 = struct.Struct("<i").unpack_from

Documents = dict[bytes, bytes]  # id (mongodb_writes.encode_id) -> BSON


@dataclass
class Copy:
    """A collection's documents: all of them, or else the newest and those that were written since."""

    documents: Documents = field(default_factory=dict)
    is_whole: bool = True
    removed: set[bytes] = field(default_factory=set)

    def replace(self, key: bytes, document: bytes | None) -> bytes | None:
        """Store a document, or remove it for None. Return the earlier one."""
        earlier = self.documents.pop(key, None)
        if document is not None:
            self.documents[key] = document
        elif not self.is_whole:  # a partial copy cannot otherwise tell a removed document from one that it never had
            self.removed.add(key)
        return earlier


@dataclass
class Update:
    """What was read of a collection. `documents` has None for one that is gone; `lifetimes` has the fields of its TTL indexes."""

    documents: Mapping[bytes, bytes | None]
    is_whole: bool
    lifetimes: dict[str, float] = field(default_factory=dict)
    unseen: str = ""


def connect(server: Server) -> Any:
    """Return a client of this server alone. It would otherwise follow the members' names, which resolve only inside the project."""
    options = server.options
    if options.get("tls"):
        raise StepError(f"has no certificates for {server.service}, which accepts only TLS", SEE_HINT)
    login = {"username": options["user"], "password": options.get("password", "")} if options.get("user") else {}
    limits = dict.fromkeys(("serverSelectionTimeoutMS", "connectTimeoutMS", "socketTimeoutMS"), int(1000 * TIMEOUT_S))
    settings: dict[str, Any] = {**login, **limits, "authSource": options.get("auth_database") or "admin", "serverMonitoringMode": "poll"}
    host = f"[{server.host}]" if ":" in server.host else server.host
    return pymongo.MongoClient(host, server.port, directConnection=True, retryReads=False, appname="splitbrain", **settings)


@contextlib.contextmanager
def explain_errors(server: Server) -> Iterator[None]:
    """Raise StepError if the server will never answer us, and OSError if it is unavailable now."""
    try:
        yield
    except (PyMongoError, bson.errors.BSONError) as error:
        if isinstance(error, OperationFailure) and error.code in (UNAUTHORIZED, AUTHENTICATION_FAILED):
            who = f"as {server.options['user']}" if server.options.get("user") else "without a user"
            raise StepError(f"cannot read {server.service} {who}", LOGIN_HINT) from error
        raise ConnectionError(str(error).partition(" (configured timeouts")[0].partition(", full error")[0][:300]) from error


def read_role(server: Server) -> Role:
    """Ask a server whether it is a primary."""
    with explain_errors(server), connect(server) as client:
        return Role(bool(client.admin.command("isMaster")["ismaster"]))


class MongoStore:
    """The `Store` for one server, with all the databases that its login may read."""

    def __init__(self, server: Server) -> None:
        self.service = server.service
        self._server = server
        self.unseen: dict[str, str] = {}
        self.views: set[str] = set()
        self._copies: dict[str, Copy] = {}  # by `database.collection`
        self._usual_database = str(server.options.get("database", ""))
        with explain_errors(server), contextlib.ExitStack() as on_error:
            self._client = on_error.enter_context(connect(server))
            hello = self._client.admin.command("isMaster")
            if hello.get("msg") == "isdbgrid":
                raise StepError(f"does not read through {self.service}, the router of a sharded cluster", "test with one replica set")
            self._process = identify_process(hello)
            self._log: WriteLog = (Oplog if "setName" in hello else Top)(self._client)
            try:
                self._position = self._log.read(None)[1]
            except OperationFailure as error:
                if error.code != UNAUTHORIZED:
                    raise
                self._log = NoLog()
                self._position = None
            self._catalog = self._list_collections()
            self._copy_all()
            on_error.pop_all()

    def take_changes(self) -> list[RowChange]:
        """Return the net changes since the previous call. A document that has only expired is none."""
        try:
            with explain_errors(self._server):
                hello = self._client.admin.command("isMaster")
                was_reset = isinstance(self._log, Top) and identify_process(hello) != self._process  # by a restart
                writes, position = self._log.read(None if was_reset else self._position)
                catalog = self._list_collections() if writes.has_renamed or writes.is_all else self._catalog
                updates = self._read_updates(writes, catalog)
        except StepError as error:
            raise ConnectionError(str(error)) from error
        # Nothing can fail from here on, so the copy and the returned changes stay in step.
        self._process = identify_process(hello)
        self._position = position
        self._catalog = catalog
        return [change for name, update in sorted(updates.items()) for change in self._apply(name, update, hello["localTime"])]

    def describe_table(self, table: str) -> Table:
        """Return the key of every collection."""
        return Table(("_id",), kind="collection")

    def close(self) -> None:
        """Close the connections, and end their session."""
        self._client.close()

    def move(self, server: Server) -> None:
        """Follow the server to another address."""
        if server != self._server:
            self.close()
            self._client = connect(server)
            self._server = server
            self._log = self._log if isinstance(self._log, NoLog) else (Oplog if isinstance(self._log, Oplog) else Top)(self._client)

    def _get_collection(self, name: str) -> Any:
        database, _, collection = name.partition(".")
        return self._client.get_database(database, CODEC)[collection]

    def _list_collections(self) -> dict[str, dict[str, Any]]:
        """Return name -> description for the application's collections, without views."""
        listed = self._client.admin.command("listDatabases", nameOnly=True, authorizedDatabases=True)["databases"]
        found = {
            f"{database}.{each['name']}": each
            for database in sorted({each["name"] for each in listed}.difference(INTERNAL_DATABASES))
            for each in self._client[database].list_collections()
            if not each["name"].startswith(("system.", "tmp.agg_out."))
        }
        self.views |= {each["name"].lower() for each in found.values() if each["type"] == "view"}
        return {name: each for name, each in found.items() if each["type"] != "view"}

    def _copy_all(self) -> None:
        names = [name for name, each in self._catalog.items() if each["type"] == "collection"]
        counts = {name: self._get_collection(name).estimated_document_count() for name in names}
        if isinstance(self._log, NoLog) and sum(counts.values()) > MAX_UNLOGGED_DOCUMENTS:
            problem = f"may read neither the oplog nor `top` of {self.service}, which has more than {MAX_UNLOGGED_DOCUMENTS} documents"
            raise StepError(problem, LOGIN_HINT)
        end = time.monotonic() + MAX_COPY_S
        room = MAX_COPY_BYTES
        for name in sorted(names, key=counts.__getitem__):  # so that a large one does not use up the limits
            copy = self._copies[name] = self._scan(name, end, room)
            room -= sum(map(len, copy.documents.values()))
        databases = [name.partition(".")[0] for name in self._catalog]
        self._usual_database = self._usual_database or max(databases, key=databases.count, default="")

    def _read_batches(self, name: str, query: dict[str, Any], **options: Any) -> Iterator[Documents]:
        with self._get_collection(name).find_raw_batches(query, batch_size=BATCH, **options) as batches:
            yield from map(split_batch, batches)

    def _scan(self, name: str, end: float, room: int) -> Copy:
        """Read a collection, newest first, until a time or a number of bytes."""
        copy = Copy()
        for batch in self._read_batches(name, {}, hint=[("$natural", -1)]):
            if copy.documents and (room <= 0 or time.monotonic() > end):
                return Copy(copy.documents, is_whole=False)
            copy.documents |= batch
            room -= sum(map(len, batch.values()))
        return copy

    def _read_updates(self, writes: Writes, catalog: dict[str, dict[str, Any]]) -> dict[str, Update]:
        """Read each collection that may have changed. `catalog` has the present collections."""
        updates = {}
        for name in {*catalog, *self._catalog}:
            update = self._read_update(name, writes, self._catalog.get(name), catalog.get(name))
            if update is None:
                continue
            if update.documents:
                update.lifetimes = self._read_lifetimes(name)
            updates[name] = update
        return updates

    def _read_update(self, name: str, writes: Writes, old: dict[str, Any] | None, new: dict[str, Any] | None) -> Update | None:
        """Read as little of a collection as shows its changes, or return None if it has none. `old` and `new` are its descriptions."""
        if (new or old or {})["type"] == "timeseries":
            return Update({}, True, unseen="it is a time series collection") if _has_written_series(name, writes) else None
        copy = self._copies.get(name) or Copy()
        if not old or not new or old["info"].get("uuid") != new["info"].get("uuid"):  # it was created, dropped or replaced
            return self._compare_all(name, copy)
        if writes.is_all or name in writes.rewritten:
            return self._compare_all(name, copy)
        if name in writes.appended:
            # A capped collection also loses documents by an insert, and a clustered one is not in the order of insertion.
            if {"capped", "clusteredIndex"} & new["options"].keys():
                return self._compare_all(name, copy)
            return self._find_appended(name, copy)
        if name in writes.documents:
            return self._read_written(name, copy, writes.documents[name])
        return None

    def _read_lifetimes(self, name: str) -> dict[str, float]:
        """Return the field and the seconds of each TTL index of a collection."""
        indexes = [index for index in self._get_collection(name).list_indexes() if "expireAfterSeconds" in index]
        return {next(iter(index["key"])): index["expireAfterSeconds"] for index in indexes}

    def _compare_all(self, name: str, copy: Copy) -> Update:
        current = self._scan(name, time.monotonic() + MAX_COPY_S, MAX_COPY_BYTES if copy.is_whole else 0)
        old, new = copy.documents, current.documents
        changed = dict.fromkeys(old.keys() - new.keys()) | {key: each for key, each in new.items() if old.get(key) != each}
        if copy.is_whole and current.is_whole:
            return Update(changed, True)
        return Update(changed, current.is_whole, unseen="it is too large to be copied, and no oplog names the documents that changed")

    def _find_appended(self, name: str, copy: Copy) -> Update:
        new: Documents = {}
        # Of a partial copy, documents that are older than all of it are unknown too, but not new.
        left = OVERLAP if copy.is_whole else min(OVERLAP, len(copy.documents))
        for batch in self._read_batches(name, {}, hint=[("$natural", -1)]):
            for key, document in batch.items():
                if copy.documents.get(key) != document:
                    new[key] = document
                elif not (left := left - 1):
                    return Update(new, copy.is_whole)
        return Update(new, copy.is_whole)

    def _read_written(self, name: str, copy: Copy, written: dict[bytes, bool]) -> Update:
        keys = list(written)
        found: dict[bytes, bytes | None] = dict.fromkeys(keys)
        for start in range(0, len(keys), BATCH):
            for batch in self._read_batches(name, {"_id": {"$in": [decode_id(key) for key in keys[start : start + BATCH]]}}):
                found |= batch
        if copy.is_whole or all(key in copy.documents or key in copy.removed or written.get(key) for key in found):
            return Update(found, copy.is_whole)
        return Update(found, False, unseen="a document's earlier value is not known, because there was too much to copy")

    def _apply(self, name: str, update: Update, now: datetime.datetime) -> list[RowChange]:
        """Update the copy of a collection, and return the differences."""
        database, _, collection = name.partition(".")
        self._usual_database = self._usual_database or database
        table = collection if database == self._usual_database else name
        copy = self._copies.setdefault(name, Copy())
        changes: list[RowChange] = []
        copy.is_whole = update.is_whole
        why = update.unseen
        for key, new in update.documents.items():
            old = copy.replace(key, new)
            if old == new or why:  # once changes are missed, only the copy is kept up to date
                continue
            if change := _compare_document(table, key, old, new, update.lifetimes, now):
                changes.append(change)
            if len(changes) > MAX_CHANGED_ROWS:
                why = f"more than {MAX_CHANGED_ROWS} of its documents changed at once"
        if why:
            self.unseen.setdefault(table, why)
        return changes[:MAX_CHANGED_ROWS]


def identify_process(hello: Mapping[str, Any]) -> Any:
    """Return what differs after a restart. Before MongoDB 4.4, only the number of our connection does."""
    return hello.get("topologyVersion", {}).get("processId") or hello.get("connectionId")


def split_batch(batch: bytes) -> Documents:
    """Split concatenated BSON without decoding it. The server puts `_id` first, and its usual types have a size that is easy to find."""
    documents = {}
    start = 0
    while start < len(batch):
        document = batch[start : start + read_int32(batch, start)[0]]
        start += len(document)
        size = ID_SIZES.get(document[4]) or (4 + read_int32(document, 9)[0] if document[4] == 0x02 else 0)
        is_easy = size and document[5:9] == b"_id\0"
        documents[document[4 : 9 + size] if is_easy else encode_id(bson.decode(document, CODEC).get("_id", document))] = document
    return documents


def decode_id(key: bytes) -> Any:
    """Return the `_id` that `encode_id` was given."""
    return bson.decode(struct.pack("<i", len(key) + 5) + key + b"\0", CODEC)["_id"]


def _has_written_series(name: str, writes: Writes) -> bool:
    """Return True if a time series collection may have changed. Its documents are stored in another collection, its buckets."""
    buckets = name.replace(".", ".system.buckets.", 1)
    return writes.is_all or not {name, buckets}.isdisjoint({*writes.documents, *writes.appended, *writes.rewritten})


def _compare_document(
    table: str, key: bytes, old: bytes | None, new: bytes | None, lifetimes: Mapping[str, float], now: datetime.datetime
) -> RowChange | None:
    """Return the change between two versions of a document, or None if their values are equal or it has only expired."""
    before, after = (bson.decode(version, CODEC) if version else None for version in (old, new))
    old_row, new_row = (dict(_flatten(document)) if document else None for document in (before, after))
    if old_row == new_row:
        return None
    expiry = _find_expiry(after or before or {}, lifetimes)
    is_due = expiry is not None and expiry <= now.replace(tzinfo=datetime.UTC).timestamp()
    if after is None and is_due:
        return None
    identity = _convert(decode_id(key))
    if isinstance(identity, dict):
        identity = str(identity)
    return RowChange(table, (identity,), old_row, new_row, expires=expiry is not None)


def _find_expiry(document: Mapping[str, Any], lifetimes: Mapping[str, float]) -> float | None:
    """Return the Unix time from which a TTL index may remove a document, or None."""
    times = []
    for path, seconds in lifetimes.items():
        value: Any = document
        for name in path.split("."):
            value = value.get(name) if isinstance(value, dict) else None
        dates = [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, datetime.datetime)]
        times += [each.replace(tzinfo=datetime.UTC).timestamp() + seconds for each in dates]
    return min(times, default=None)


def _flatten(document: Row, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield a document's fields, and those of its nested documents as `address.city`."""
    for name, value in document.items():
        if isinstance(value, dict) and value:
            yield from _flatten(value, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", _convert(value)


def _convert(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _convert(each) for name, each in value.items()}
    if isinstance(value, list):
        return [_convert(each) for each in value]
    if isinstance(value, bson.Binary) and value.subtype == bson.UUID_SUBTYPE and len(value) == 16:
        return str(value.as_uuid())
    value = convert_value(value.to_decimal() if isinstance(value, bson.Decimal128) else value)
    return "NaN" if value != value else int(value) if isinstance(value, bson.Int64) else value
