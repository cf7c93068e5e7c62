"""The part of PyMongo's client that saving and restoring use, on a MongoDB server in memory. test_restore_mongodb.py has real servers."""

import contextlib
import copy
from dataclasses import dataclass, field

import bson
from pymongo import DeleteOne, InsertOne
from pymongo.errors import BulkWriteError

from splitbrain.harness.apps.scenarios.stores.mongodb_writes import Writes, encode_id

ID_INDEX = {"name": "_id_", "key": {"_id": 1}}


@dataclass
class Stored:
    """A collection or a view."""

    documents: dict = field(default_factory=dict)  # by _id
    options: dict = field(default_factory=dict)
    indexes: dict = field(default_factory=lambda: {"_id_": ID_INDEX})

    @property
    def kind(self):
        return "view" if "viewOn" in self.options else "timeseries" if "timeseries" in self.options else "collection"


class MemoryMongo:
    """The server, its client and its oplog. `answers` has the reply to each command of an administrator, or its error."""

    def __init__(self, collections):
        self.collections, self.admin = collections, Database(self, "admin")
        self.answers = {
            "isMaster": {"ismaster": True, "connectionId": 1},
            "connectionStatus": {"authInfo": {"authenticatedUsers": [], "authenticatedUserPrivileges": []}},
            "getCmdLineOpts": {"parsed": {}},
        }
        self.clients, self.refused_ids, self.oplog, self.open_clients = [], set(), [], 0

    def connect(self, address):
        assert address.service == "db"
        self.open_clients += 1
        return self

    def close(self):
        self.open_clients -= 1

    def list_database_names(self):
        return [name.partition(".")[0] for name in self.collections]

    def get_database(self, name, codec, write_concern=None):
        return Database(self, name)

    def put(self, name, identity, document):
        """Write or, with None, delete a document."""
        documents = self.collections.setdefault(name, Stored()).documents
        if document is None:
            documents.pop(identity, None)
        else:
            documents[identity] = {"_id": identity, **document}
        self.oplog.append((name, identity))

    def note_command(self):
        self.oplog.append(None)

    def read(self, position):
        """As a `WriteLog`."""
        entries = self.oplog[position or 0 :]
        writes = Writes(is_all=position is None, has_renamed=None in entries)
        for name, identity in filter(None, entries):
            writes.documents.setdefault(name, {})[encode_id(identity)] = False
        return writes, len(self.oplog)

    def dump(self):
        return copy.deepcopy({name: stored for name, stored in self.collections.items() if name != "admin.splitbrain_accounts"})


class Database:
    def __init__(self, server, name):
        self.server, self.name = server, name

    def __getitem__(self, name):
        return Collection(self, name)

    def list_collections(self):
        for name, stored in self.server.collections.items():
            if name.startswith(f"{self.name}."):
                yield {"name": name.partition(".")[2], "type": stored.kind, "options": dict(stored.options)}

    def drop_collection(self, name):
        self[name].drop()

    def aggregate(self, pipeline):
        assert pipeline[0] == {"$currentOp": {"allUsers": True, "idleConnections": True}}
        return self.server.clients

    def command(self, command, value=None, **options):
        collections = self.server.collections
        match command:
            case {"create": name, **given}:
                collections[f"{self.name}.{name}"] = Stored(options=given, **({"indexes": {}} if "viewOn" in given else {}))
            case "createIndexes":
                for index in options["indexes"]:
                    assert index.pop("collation") == {"locale": "simple"}
                    self[value].stored.indexes[index["name"]] = index
            case {"_mergeAuthzCollections": 1, "db": "", "drop": True, **source}:
                ((option, name),) = source.items()
                target = {"tempUsersCollection": "admin.system.users", "tempRolesCollection": "admin.system.roles"}[option]
                self._answer("merge", None)
                collections[target] = copy.deepcopy(collections.get(name, Stored()))
            case _:
                return self._answer(command, self.server.answers[command])
        return self.server.note_command()

    def _answer(self, command, answer):
        if isinstance(error := self.server.answers.get(command), Exception):
            raise error
        return answer


class Batches(list, contextlib.AbstractContextManager):
    def __exit__(self, *error):
        pass


class Collection:
    def __init__(self, database, name):
        self.database, self.name, self.server, self.full_name = database, name, database.server, f"{database.name}.{name}"

    @property
    def stored(self):
        return self.server.collections.get(self.full_name, Stored())

    def estimated_document_count(self):
        assert self.stored.kind == "collection"
        return len(self.stored.documents)

    def find_one(self):
        self.database._answer(f"find {self.name}", None)

    def find_raw_batches(self, query=None, batch_size=0, sort=None):
        documents = self.stored.documents
        return Batches(bson.encode(documents[identity]) for identity in documents if not query or identity in query["_id"]["$in"])

    def list_indexes(self):
        assert self.stored.kind == "collection"
        return list(self.stored.indexes.values())

    def drop_index(self, name):
        del self.stored.indexes[name]
        self.server.note_command()

    def drop(self):
        self.server.collections.pop(self.full_name, None)
        self.server.note_command()

    def insert_many(self, documents):
        self.bulk_write(list(map(InsertOne, documents)), True)

    def bulk_write(self, operations, bypass_document_validation):
        assert bypass_document_validation
        for place, operation in enumerate(operations):
            if isinstance(operation, DeleteOne):
                self.server.put(self.full_name, operation._filter["_id"]["$eq"], None)
                continue
            document = bson.decode(operation._doc.raw)
            is_duplicate = isinstance(operation, InsertOne) and document["_id"] in self.stored.documents
            if is_duplicate or document["_id"] in self.server.refused_ids or self._breaks_unique_index(document):
                raise BulkWriteError({"writeErrors": [{"index": place, "code": 11000, "errmsg": "a secret"}]})
            self.server.put(self.full_name, document["_id"], document)

    def _breaks_unique_index(self, document):
        others = [other for other in self.stored.documents.values() if other["_id"] != document["_id"]]
        fields = [name for index in self.stored.indexes.values() if index.get("unique") for name in index["key"]]
        return any(other.get(name) == document.get(name) for name in fields for other in others)
