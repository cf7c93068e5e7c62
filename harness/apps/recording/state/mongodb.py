"""Saves and restores a MongoDB server: its documents as undecoded BSON, its collections, views, indexes and stored functions.

All documents are copied once. After that, only the places that were written are read (scenarios/stores/mongodb_writes.py): the documents
that the oplog names, or on a standalone server their collections. A capped collection is one value, since its order matters.
"""

from __future__ import annotations

import contextlib
import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import bson
from bson.raw_bson import RawBSONDocument
from pymongo import DeleteOne, InsertOne, ReplaceOne, WriteConcern
from pymongo.errors import BulkWriteError, OperationFailure

from splitbrain.harness.apps.recording.state import mongodb_accounts
from splitbrain.harness.apps.recording.state.mongodb_dump import DUMP_FOLDER, write_collection, write_instructions
from splitbrain.harness.apps.recording.state.mongodb_server import check_server, find_outsider
from splitbrain.harness.apps.recording.state.observed import ObservedState
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, RestoreError, Site
from splitbrain.harness.apps.recording.state.versions import Archive, Versions
from splitbrain.harness.apps.scenarios.stores import mongodb
from splitbrain.harness.apps.scenarios.stores.mongodb import BATCH, INTERNAL_DATABASES, MongoStore, decode_id, identify_process, split_batch
from splitbrain.harness.apps.scenarios.stores.mongodb_writes import CODEC, Oplog, Top, Writes
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.formatting import format_count

MAX_DOCUMENTS = 2_000_000
WRITE_BATCH = 200
PASSING_ERRORS = (26, 43, 91, 175, 11600, 11602)  # a collection or a cursor has just gone, or the server is shutting down
OPTIONS, INDEXES, WHOLE = b"options", b"indexes", b"whole"  # no id looks like these
FUNCTIONS = "system.js"  # only its documents are restored, since some versions refuse to drop it
MAX_ROUNDS = 3  # of the last restore: a client may write meanwhile, and one view may be in the way of another

Key = tuple[str, bytes]  # `database.collection`, and a document's id or one of the above
Plan = dict[str, dict[bytes, bytes | None]]  # collection -> the second part of a key -> the digest that it is to have


class Collections:
    """The contents of one server, now and at each checkpoint. Its methods other than `close` are called within `connect`."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.server = site.locate()
        self.versions = Versions[Key, bytes]()
        self.archive: Archive
        self.client: Any = None
        self.is_complete = True  # the copies of earlier versions lack system.js and the database admin, which must then be left alone
        self._parts: dict[str, set[bytes]] = {}  # the keys that each collection has now
        self._catalog: dict[str, dict[str, Any]] = {}
        self._position = self._process = None
        with self.connect():
            check_server(site, self.client)

    @contextlib.contextmanager
    def connect(self) -> Iterator[None]:
        """Connect if necessary, and translate errors. After any error, everything is compared again."""
        try:
            with mongodb.explain_errors(self.server):
                if self.client is None:
                    self.server = self.site.locate()  # another container may have the old address
                    self.client = mongodb.connect(self.server)
                    self._position = None
                try:
                    yield
                except OperationFailure as error:
                    if error.code in (*PASSING_ERRORS, mongodb.AUTHENTICATION_FAILED):
                        raise
                    raise RestoreError(f"{self.site.service} refused a command: {_name_error(error)}") from error
        except BaseException:
            self.close()
            raise

    def put(self, key: Key, digest: bytes | None) -> None:
        """Record a present value."""
        self.versions.put(key, digest)
        parts = self._parts.setdefault(key[0], set())
        if digest:
            parts.add(key[1])
        else:
            parts.discard(key[1])

    def list_collections(self) -> dict[str, dict[str, Any]]:
        """Return name -> description for the application's collections and views."""
        skipped = ("config", "local") if self.is_complete else INTERNAL_DATABASES
        found = {}
        for database in sorted(set(self.client.list_database_names()).difference(skipped)):
            for listed in self.client.get_database(database, CODEC).list_collections():
                is_internal = listed["name"].startswith(("system.", "tmp.agg_out."))
                if not is_internal or (listed["name"] == FUNCTIONS and self.is_complete):
                    found[f"{database}.{listed['name']}"] = listed
        return found

    def get_collection(self, name: str) -> Any:
        """Return the driver's object for `database.collection`."""
        database, _, collection = name.partition(".")
        return self.client.get_database(database, CODEC, write_concern=WriteConcern(w=1))[collection]

    def refresh(self, is_thorough: bool = False) -> None:
        """Read what may have changed, or everything."""
        hello = self.client.admin.command("isMaster")
        is_thorough |= identify_process(hello) != self._process
        writes, position = (Oplog if "setName" in hello else Top)(self.client).read(None if is_thorough else self._position)
        is_listed = writes.has_renamed or writes.is_all or any(name.endswith(".system.views") for name in writes.documents)
        catalog = self.list_collections() if is_listed else self._catalog
        for name in {*catalog, *self._parts}:
            description = catalog.get(name)
            found = self._read_changed_parts(name, description, writes)
            # `found` has OPTIONS, as gone, if the whole collection was read again.
            if description and description["name"] != FUNCTIONS and (is_listed or OPTIONS in found):
                found |= self._read_definition(name, description)
            for part, digest in found.items():
                self.put((name, part), digest)
        self._process = identify_process(hello)
        self._catalog = catalog
        self._position = position

    def plan(self, checkpoint: int) -> Plan:
        """Return what differs from a checkpoint."""
        plan: Plan = {}
        for (name, part), digest in self.versions.compare(checkpoint).items():
            plan.setdefault(name, {})[part] = digest
        return plan

    def write(self, plan: Plan, checkpoint: int) -> None:
        """Carry out a plan. A collection with other options, or a capped one, is made anew."""
        plan = {name: dict(parts) for name, parts in plan.items()}
        for name, parts in plan.items():
            if parts.keys() & {OPTIONS, WHOLE}:
                parts |= {part: self.versions.get((name, part), checkpoint) for part in self._parts.get(name, ())}
            for digest in filter(None, parts.values()):
                self.archive.read(digest)  # damage is found before anything is written
            if why := self.explain_unrestorable(name, parts.get(OPTIONS)):
                raise RestoreError(why)
        for name, parts in plan.items():
            self._write_collection(name, parts)

    def dump(self, folder: Path) -> None:
        """Write all that was last read, for mongorestore."""
        folder.mkdir(mode=0o700, exist_ok=True)
        collections: dict[str, dict[bytes, bytes]] = {}
        for (name, part), digest in self.versions.present.items():
            collections.setdefault(name, {})[part] = digest
        for name, parts in collections.items():
            options = self._decode(parts.pop(OPTIONS, None))
            indexes = self._decode(parts.pop(INDEXES, None))
            write_collection(folder, name, options, indexes.values(), map(self.archive.read, parts.values()))

    def explain_unrestorable(self, name: str, options: bytes | None) -> str:
        """Return why a collection with these options cannot be restored, or ""."""
        is_series = "timeseries" in self._decode(options)
        return f"{name} in {self.site.service} is a time series collection, which cannot be restored" if is_series else ""

    def close(self) -> None:
        """Close the connections."""
        if self.client is not None:
            self.client.close()
            self.client = None

    def _add(self, document: Mapping[str, Any]) -> bytes:
        return self.archive.add(bson.encode(document, codec_options=CODEC))

    def _decode(self, digest: bytes | None) -> dict[str, Any]:
        return bson.decode(self.archive.read(digest), CODEC) if digest else {}

    def _read_changed_parts(self, name: str, description: dict[str, Any] | None, writes: Writes) -> dict[bytes, bytes | None]:
        """Return the digest of each document of a collection that may have changed, and None for each part that may be gone."""
        if description != self._catalog.get(name) or _needs_whole_read(name, description, writes):
            return dict.fromkeys(self._parts.get(name, ())) | self._read_whole(name, description)
        found: dict[bytes, bytes | None] = {}
        if description:
            for ids in _split(writes.documents.get(name, ())):
                found |= dict.fromkeys(ids) | self._read(name, {"_id": {"$in": list(map(decode_id, ids))}})
        return found

    def _read_whole(self, name: str, description: dict[str, Any] | None) -> dict[bytes, bytes | None]:
        """Return all documents of a collection. Those of a capped one are a single part, since their order matters."""
        if _is_capped(description):
            return {WHOLE: self.archive.add(b"".join(self.get_collection(name).find_raw_batches()))}
        if description and description["type"] == "collection":
            return self._read(name, {})
        return {}  # it was dropped, or has no documents of its own

    def _read_definition(self, name: str, description: dict[str, Any]) -> dict[bytes, bytes | None]:
        """Return the options and the indexes of a collection or a view."""
        indexes = self.get_collection(name).list_indexes() if description["type"] == "collection" else ()
        by_name = {index["name"]: index for index in sorted(indexes, key=lambda index: index["name"])}
        return {OPTIONS: self._add(description["options"]), INDEXES: self._add(by_name)}

    def _read(self, name: str, query: dict[str, Any]) -> dict[bytes, bytes | None]:
        with self.get_collection(name).find_raw_batches(query, batch_size=BATCH) as batches:
            return {key: self.archive.add(document) for batch in batches for key, document in split_batch(batch).items()}

    def _write_collection(self, name: str, parts: dict[bytes, bytes | None]) -> None:
        collection = self.get_collection(name)
        is_new = OPTIONS in parts
        if is_new:
            collection.drop()
            if not parts[OPTIONS]:
                return
            collection.database.command({"create": collection.name, **self._decode(parts[OPTIONS])})
        # Indexes that are to go might refuse the old documents, and those that are to come the present ones.
        has_indexes = INDEXES in parts and "viewOn" not in self._decode(parts.get(OPTIONS))
        wanted = self._decode(parts.get(INDEXES))
        present = {each["name"]: dict(each) for each in collection.list_indexes()} if has_indexes else {}
        for index in [index for index, each in present.items() if not _is_same_index(each, wanted.get(index))]:
            collection.drop_index(index)
        documents = {part: digest for part, digest in parts.items() if part not in (OPTIONS, INDEXES, WHOLE)}
        if whole := parts.get(WHOLE):
            _run(collection, (InsertOne(RawBSONDocument(each)) for each in _split_documents(self.archive.read(whole))))
        try:
            self._write_documents(collection, documents, set() if is_new else self._parts[name])
        finally:  # a refused document does not cost the indexes
            if missing := [each for index, each in wanted.items() if not _is_same_index(each, present.get(index))]:
                simple = {"collation": {"locale": "simple"}}  # without one of its own, an index would get the collection's
                collection.database.command("createIndexes", collection.name, indexes=[simple | each for each in missing])

    def _write_documents(self, collection: Any, documents: Mapping[bytes, bytes | None], present: set[bytes]) -> None:
        """Replace documents where they are, which keeps their order, unless a unique index is in the way."""

        def select(key: bytes) -> dict[str, Any]:
            return {"_id": {"$eq": decode_id(key)}}

        def load(key: bytes) -> RawBSONDocument:
            return RawBSONDocument(self.archive.read(documents[key] or b""))

        _run(collection, (DeleteOne(select(key)) for key, digest in documents.items() if not digest and key in present))
        refused: list[bytes] = []
        for keys in _split(key for key, digest in documents.items() if digest and key in present):
            try:
                _run(collection, (ReplaceOne(select(key), load(key), upsert=True) for key in keys))
            except (BulkWriteError, ValueError):  # the driver refuses a field that begins with $
                refused += keys
        _run(collection, (DeleteOne(select(key)) for key in refused))
        _run(
            collection,
            (InsertOne(load(key)) for key in (*refused, *(key for key, each in documents.items() if each and key not in present))),
        )


class MongoState(ObservedState):
    """The `Restorable` and `Store` for one server."""

    def __init__(self, site: Site) -> None:
        with contextlib.ExitStack() as on_error:
            data = self._data = on_error.enter_context(contextlib.closing(Collections(site)))
            with data.connect():
                self._kinds = {name: each["type"] for name, each in data.list_collections().items()}
                count = sum(
                    data.get_collection(name).estimated_document_count() for name, kind in self._kinds.items() if kind == "collection"
                )
            if series := next((name for name, kind in self._kinds.items() if kind == "timeseries"), ""):
                problem = f"{series} in {site.service} is a time series collection, which cannot be restored"
                raise SetupError(problem, UNTOUCHED, "test with an ordinary collection")
            if count > MAX_DOCUMENTS:
                raise SetupError(f"{site.service} has more than {MAX_DOCUMENTS} documents, too many to copy", UNTOUCHED, "test with fewer")
            super().__init__(site, on_error.enter_context(contextlib.closing(MongoStore(data.server))))
            self._stack = on_error.pop_all()

    def describe(self) -> list[str]:
        databases = ", ".join(sorted({name.partition(".")[0] for name in self._kinds})) or "none yet"
        return [f"all MongoDB databases in {self.service} ({databases}; {len(self._kinds)} collections)"]

    def explain_no_copy(self) -> str:
        with self._data.connect():
            if not mongodb_accounts.can_read_accounts(self._data.client):
                return f"the users and roles of {self.service} cannot be copied, since its login lacks the role root"
        return ""

    def begin(self, folder: Path) -> None:
        data = self._data
        data.archive = self._stack.enter_context(contextlib.closing(Archive(folder, is_new=True)))
        with data.connect():
            data.refresh(is_thorough=True)
            data.refresh()  # what has changed during the copy
            self._dump = folder / DUMP_FOLDER
            data.dump(self._dump)
            if mongodb_accounts.can_read_accounts(data.client):
                mongodb_accounts.dump_accounts(data.client, self._dump)
            write_instructions(self._site, data.client, folder)
        data.archive.write_index(list(data.versions.present.items()))
        data.versions.save(0)

    def save(self, checkpoint: int) -> None:
        with self._data.connect():
            self._data.refresh()
        self._data.versions.save(checkpoint)

    def restore(self, checkpoint: int) -> None:
        data = self._data
        with data.connect():
            data.refresh()
            if (plan := data.plan(checkpoint)) and (outsider := find_outsider(self._site, data.client)):
                raise RestoreError(outsider)
            data.write(plan, checkpoint)
        self.take_changes()

    def explain_unrestorable(self, first: int, last: int) -> str:
        created = (key for key in self._data.versions.list_changed(0, last) if key[1] == OPTIONS)
        return next(filter(None, (self._data.explain_unrestorable(key[0], self._data.versions.get(key, last)) for key in created)), "")

    def finish(self) -> list[str]:
        _put_back(self._data, self._dump)
        return []

    def is_erased(self) -> bool:
        return _is_erased(self._data)

    def close(self) -> None:
        self._stack.close()


class MongoRecovery:
    """The `Recovery` for one server."""

    def __init__(self, site: Site, folder: Path) -> None:
        with contextlib.ExitStack() as on_error:
            data = self._data = on_error.enter_context(contextlib.closing(Collections(site)))
            data.archive = on_error.enter_context(contextlib.closing(Archive(folder, is_new=False)))
            self._dump = folder / DUMP_FOLDER
            data.is_complete = self._dump.exists()
            for key, digest in data.archive.read_index(list[tuple[Key, bytes]]):
                data.put(key, digest)
            data.versions.save(0)
            self._stack = on_error.pop_all()

    def describe_changes(self) -> list[str]:
        lines = []
        present = self._data.versions.present
        for name, parts in sorted(self._plan().items()):
            changes = {part: "added" if not old else "changed" if (name, part) in present else "removed" for part, old in parts.items()}
            other = [f"{part.decode()} {changes.pop(part)}" for part in (OPTIONS, INDEXES, WHOLE) if part in changes]
            counts = [f"{count} documents {change}" for change, count in sorted(Counter(changes.values()).items())]
            lines.append(f"{self._data.site.service}: {name}: {', '.join(counts + other)}")
        with self._data.connect():
            if mongodb_accounts.compare_accounts(self._data.client, self._dump):
                lines.append(f"{self._data.site.service}: users or roles changed")
        return lines

    def save_current(self, folder: Path) -> None:
        """Write each collection that differs, as a dump for mongorestore."""
        names = self._plan().keys()
        with self._data.connect():
            for name, listed in self._data.list_collections().items():
                if name in names:
                    collection = self._data.get_collection(name)
                    indexes = () if listed["type"] == "view" else collection.list_indexes()
                    write_collection(folder, name, listed["options"], indexes, collection.find_raw_batches())
            if mongodb_accounts.compare_accounts(self._data.client, self._dump):
                mongodb_accounts.dump_accounts(self._data.client, folder)

    def restore(self) -> list[str]:
        _put_back(self._data, self._dump)
        return []

    def is_erased(self) -> bool:
        return _is_erased(self._data)

    def close(self) -> None:
        self._stack.close()

    def _plan(self) -> Plan:
        with self._data.connect():
            self._data.refresh()
        return self._data.plan(0)


open_state = MongoState
recover = MongoRecovery


def _is_erased(data: Collections) -> bool:
    """Return True if a document or a collection is missing."""
    with data.connect():
        data.refresh()
    return any(digest and key not in data.versions.present for key, digest in data.versions.compare(0).items())


def _put_back(data: Collections, dump: Path) -> None:
    """Restore as much of checkpoint 0 as possible, and raise RestoreError if that is not all."""
    problems = [_put_back_collections(data), _put_back_accounts(data, dump)]
    if any(problems):
        raise RestoreError("; ".join(filter(None, problems)))


def _put_back_collections(data: Collections) -> str:
    """Compare everything, and restore each collection by itself. Return a clause if some are not back, or ""."""
    reasons: dict[str, str] = {}
    with data.connect():
        data.refresh(is_thorough=True)
        for _ in range(MAX_ROUNDS):
            for name, parts in data.plan(0).items():
                try:
                    data.write({name: parts}, 0)
                except RestoreError as error:
                    reasons[name] = error.seen
                except OperationFailure as error:
                    reasons[name] = f"the server answered {_name_error(error)}"
            data.refresh()
            if not (left := sorted(data.plan(0))):
                return ""
    why = reasons.get(left[0], "it still differs after it was written")
    return f"{format_count(len(left), 'collection')} of {data.site.service} could not be put back, such as {left[0]}: {why}"


def _put_back_accounts(data: Collections, dump: Path) -> str:
    """Restore the users and roles. Return a clause if they are not back, or ""."""
    with data.connect():
        changed = mongodb_accounts.compare_accounts(data.client, dump)
    if not changed:
        return ""
    why = "they still differ after they were written"
    for name, documents in changed.items():
        try:
            with data.connect():
                mongodb_accounts.restore_accounts(data.client, name, documents)
        except RestoreError as error:
            why = error.seen
        data.close()
    with data.connect():
        data.client.admin.drop_collection(mongodb_accounts.SCRATCH)
        if not mongodb_accounts.compare_accounts(data.client, dump):
            return ""
    return f"the users and roles of {data.site.service} could not be put back: {why}"


def _name_error(error: OperationFailure) -> str:
    """Return an error's name or number. Its text may quote a document."""
    details = error.details or {}
    [first, *_] = details.get("writeErrors") or [details]
    return str(details.get("codeName") or f"error {first.get('code')}")


def _is_capped(description: dict[str, Any] | None) -> bool:
    return bool(description and description["options"].get("capped"))


def _needs_whole_read(name: str, description: dict[str, Any] | None, writes: Writes) -> bool:
    """Return True if the log of writes does not name all the documents of a collection that have changed."""
    if writes.is_all or name in writes.rewritten or name in writes.appended:
        return True
    return _is_capped(description) and name in writes.documents  # an insert also removes the oldest


def _is_same_index(first: Mapping[str, Any], second: Mapping[str, Any] | None) -> bool:
    return second is not None and bson.encode(first, codec_options=CODEC) == bson.encode(second, codec_options=CODEC)


def _run(collection: Any, operations: Iterable[Any]) -> None:
    """Run all operations, also those after one that is refused, and then raise the first error."""
    errors = []
    for batch in _split(operations):
        while batch:
            try:
                collection.bulk_write(batch, bypass_document_validation=True)
                break
            except BulkWriteError as error:
                if not error.details["writeErrors"]:
                    raise
                errors.append(error)
                batch = batch[error.details["writeErrors"][0]["index"] + 1 :]
    if errors:
        raise errors[0]


def _split(items: Iterable[Any]) -> Iterator[list[Any]]:
    rest = iter(items)
    while batch := list(itertools.islice(rest, WRITE_BATCH)):
        yield batch


def _split_documents(data: bytes) -> Iterator[bytes]:
    start = 0
    while start < len(data):
        yield data[start : (start := start + mongodb.read_int32(data, start)[0])]
