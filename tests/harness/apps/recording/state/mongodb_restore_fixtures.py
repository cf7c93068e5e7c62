"""A MongoDB server in memory and changes to it, for quick tests of saving and restoring it."""

import contextlib
from unittest.mock import MagicMock

import pytest
from pymongo.errors import OperationFailure

from splitbrain.harness.apps.recording.state import mongodb
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.scenarios.queries import Server
from tests.harness.apps.recording.state.memory_mongodb import ID_INDEX, MemoryMongo, Stored

BY_N = {"name": "by_n", "key": {"n": 1}, "unique": True}
UNAUTHORIZED = OperationFailure("no", 13)
LOGIN = [{"user": "root", "db": "admin"}]


def number(*values):
    return {identity: {"_id": identity, "n": value} for identity, value in enumerate(values, 1)}


@pytest.fixture
def db(tmp_path, monkeypatch):
    db = MemoryMongo(
        {
            "shop.item": Stored(number(10, 20, 30), indexes={"_id_": ID_INDEX, "by_n": BY_N}),
            "shop.log.recent": Stored(number(1, 2), {"capped": True}),
            "shop.cheap": Stored(options={"viewOn": "item"}, indexes={}),
            "shop.system.js": Stored(number(1)),
            "shop.system.profile": Stored(),
            "admin.system.users": Stored(number(1)),
            "local.startup_log": Stored(),
            "config.settings": Stored(),
        }
    )
    db.before, db.check_paths, db.observer = db.dump(), MagicMock(), MagicMock()
    monkeypatch.setattr(mongodb.mongodb, "connect", db.connect)
    monkeypatch.setattr(mongodb, "Top", lambda client: client)
    monkeypatch.setattr(mongodb, "MongoStore", lambda address: db.observer)
    site = Site("db", lambda: Server("mongodb", "db", "127.0.0.1", 1, {}), "10.0.0.2".__eq__, db.check_paths, container="shop-db-1")
    with contextlib.ExitStack() as stack:

        def begin():
            (state := db.open()).begin(tmp_path)
            return state

        db.open = lambda: stack.enter_context(contextlib.closing(mongodb.open_state(site)))
        db.recover = lambda: stack.enter_context(contextlib.closing(mongodb.recover(site, tmp_path)))
        db.begin = begin
        yield db
    assert db.open_clients == 0


def log_in(actions, resource=None):
    privileges = [{"resource": resource or {"db": "", "collection": ""}, "actions": actions}]
    return {"connectionStatus": {"authInfo": {"authenticatedUsers": LOGIN, "authenticatedUserPrivileges": privileges}}}


def join_set(*hosts):
    members = [{"host": host} for host in ("me.example:1", *hosts)]
    return {"isMaster": {"ismaster": True, "setName": "rs", "me": "me.example:1"}, "replSetGetConfig": {"config": {"members": members}}}


CHANGES = {
    "documents": lambda db: [db.put("shop.item", *each) for each in ((1, None), (2, {"n": 21}), (4, {"n": 40}))],
    "swapped unique values": lambda db: [db.put("shop.item", *each) for each in ((1, {"n": 20}), (2, {"n": 10}))],
    "capped": lambda db: [db.put("shop.log.recent", *each) for each in ((1, None), (3, {}))],
    "function": lambda db: db.put("shop.system.js", 1, None),
    "new collection": lambda db: [db.put("crm.lead", 1, {}), db.note_command()],
    "dropped collection": lambda db: db.get_database("shop", None).drop_collection("item"),
    "dropped view": lambda db: db.get_database("shop", None).drop_collection("cheap"),
    "dropped index": lambda db: [db.get_database("shop", None)["item"].drop_index("by_n"), db.put("shop.item", 4, {"n": 10})],
    "other index": lambda db: [db.collections["shop.item"].indexes.update(by_n=BY_N | {"unique": False}), db.note_command()],
    "options": lambda db: [db.collections["shop.item"].options.update(validator={}), db.note_command()],
}


def read_dump(folder):
    return sorted(str(path.relative_to(folder)) for path in folder.glob("*/*.bson"))
