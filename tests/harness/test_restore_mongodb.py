"""Checkpoints of real MongoDB servers on loopback, compared with all their documents as BSON."""

import contextlib
import random

import bson
import pymongo
import pytest

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.recording.state import mongodb as restoring
from splitbrain.harness.recording.state.restorable import Site
from splitbrain.harness.scenarios.queries import Server
from tests.harness.mongod import ROOT, running  # noqa: F401
from tests.targets.loopback_nodes import needs_micromamba

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_micromamba]

DATABASES = ("shop", "other")


@pytest.fixture
def mongod(running):  # noqa: F811
    for name in DATABASES:
        running.client.drop_database(name)
    return running


def build_site(mongod, is_inside=True, **login):
    return Site("db", lambda: Server("mongodb", "db", "127.0.0.1", mongod.port, ROOT | login), lambda host: is_inside, lambda paths: None)


def read_all(mongod):
    found = {}
    for database in map(mongod.client.get_database, DATABASES):
        for each in database.list_collections(filter={"name": {"$not": {"$regex": "^system"}}}):
            collection = database.get_collection(each["name"], bson.raw_bson.DEFAULT_RAW_BSON_OPTIONS)
            documents = [document.raw for document in collection.find()]
            indexes = database[each["name"]].index_information() if each["type"] != "view" else {}
            found[collection.full_name] = each["options"], indexes, documents if each["options"].get("capped") else sorted(documents)
    return found


def write_randomly(mongod, rng):
    shop = mongod.client.shop
    others = [
        lambda: shop.users.update_one({"_id": rng.randrange(4)}, {"$set": {"name": rng.choice("abcdA")}}, upsert=True),
        lambda: shop.users.insert_one({"_id": {"a": rng.random()}, "name": str(rng.random()), "n": bson.Int64(1), "$x.y": -0.0}),
        lambda: shop.users.create_index("name", unique=True, collation={"locale": "simple"}),
        lambda: shop.users.drop_indexes(),
        lambda: shop.log.insert_one({"n": rng.random()}),
        lambda: shop.create_collection("view", viewOn="users") if rng.random() < 0.5 else shop.view.drop(),
    ]
    with contextlib.suppress(pymongo.errors.PyMongoError):
        rng.choice(others)() if rng.random() < 0.4 else mongod.write_randomly(rng)


def test_random_jumps(mongod, tmp_path):
    rng = random.Random(1)
    mongod.client.shop.create_collection("log", capped=True, size=4096, max=3)
    mongod.client.shop.create_collection("users", collation={"locale": "en", "strength": 2}, validator={"name": {"$type": "string"}})
    mongod.client.shop.users.insert_one({"_id": 0, "name": 7}, bypass_document_validation=True)
    for _ in range(30):
        write_randomly(mongod, rng)
    copies = [read_all(mongod)]
    with contextlib.closing(restoring.open_state(build_site(mongod))) as state:
        state.begin(tmp_path)
        for _ in range(40):
            for _ in range(rng.choice([0, 1, 3, 20])):
                write_randomly(mongod, rng)
            if rng.random() < 0.5:
                state.save(len(copies))
                copies.append(read_all(mongod))
            else:
                state.restore(at := rng.randrange(len(copies)))
                assert read_all(mongod) == copies[at] and state.take_changes() == []
        mongod.client.shop.users.drop()
        assert state.finish() == [] and read_all(mongod) == copies[0]


def test_heal_after_a_restore_has_ended_in_the_middle(mongod, tmp_path, monkeypatch):
    users, run = mongod.client.shop.users, restoring._run
    users.create_index("name", unique=True)
    users.insert_many([{"_id": 1, "name": "a"}, {"_id": 2, "name": "b"}, {"_id": 3, "name": "c"}])
    original = read_all(mongod)

    def die_before_inserting(collection, operations):
        operations = list(operations)
        if any(isinstance(each, pymongo.InsertOne) for each in operations):
            raise SystemExit
        run(collection, operations)

    with contextlib.closing(restoring.open_state(build_site(mongod))) as state, monkeypatch.context() as patch:
        state.begin(tmp_path)
        for key, name in ((1, "x"), (2, "a"), (1, "b")):
            users.update_one({"_id": key}, {"$set": {"name": name}})
        patch.setattr(restoring, "_run", die_before_inserting)
        with pytest.raises(SystemExit):
            state.restore(0)
    users.insert_one({"_id": 4, "name": "a"})
    with contextlib.closing(restoring.recover(build_site(mongod), tmp_path)) as recovery:
        assert recovery.describe_changes() == ["db: shop.users: 1 documents added, 2 documents removed"]
        recovery.save_current(tmp_path)
        assert recovery.restore() == [] and read_all(mongod) == original
    assert bson.decode_all((tmp_path / "shop" / "users.bson").read_bytes()) == [{"_id": 3, "name": "c"}, {"_id": 4, "name": "a"}]


def test_refusals(mongod):
    with pytest.raises(SetupError, match=r"a client that may write outside the project, at 127\.0\.0\.1"):
        restoring.open_state(build_site(mongod, is_inside=False))
    mongod.client.admin.command("createUser", "watcher", pwd=ROOT["password"], roles=["readAnyDatabase"])
    with pytest.raises(SetupError, match="lacks a privilege"):
        restoring.open_state(build_site(mongod, user="watcher"))
    mongod.client.shop.create_collection("series", timeseries={"timeField": "at"})
    with pytest.raises(SetupError, match=r"shop\.series in db is a time series"):
        restoring.open_state(build_site(mongod))
