"""Checkpoints of real MongoDB servers on loopback, compared with all their documents as BSON."""

import contextlib
import random
import re
import shutil
import subprocess

import bson
import pymongo
import pytest

from splitbrain.harness.apps.recording.state import mongodb as restoring
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.recipe import Recipe
from tests.harness.apps.mongod import ROOT, running  # noqa: F401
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


def add_schema(mongod):
    shop = mongod.client.shop
    shop.create_collection("users", collation={"locale": "en"}, validator={"name": {"$type": "string"}})
    shop.users.insert_one({"name": 7}, bypass_document_validation=True)
    shop.users.create_index([("name", 1), ("age", -1)], unique=True, collation={"locale": "simple"})
    shop.create_collection("log", capped=True, size=4096).insert_many([{"_id": 2}, {"_id": 1}])
    shop.create_collection("view", viewOn="users")
    for name in ("a b+c/d%", "ü" * 100):
        shop[name].insert_one({})
    shop["system.js"].insert_one({"_id": "twice", "value": bson.Code("function (n) { return 2 * n }")})
    mongod.client.admin.notes.insert_one({})
    drop_accounts(mongod)
    shop.command("createRole", "clerk", privileges=[], roles=["read"])
    shop.command("createUser", "ann", pwd=ROOT["password"], roles=["clerk"])


def drop_accounts(mongod):
    mongod.client.shop.command("dropAllUsersFromDatabase")
    mongod.client.shop.command("dropAllRolesFromDatabase")


def drop_schema(mongod):
    drop_accounts(mongod)
    mongod.client.drop_database("shop")
    mongod.client.admin.notes.drop()


def read_with_system(mongod):
    client = mongod.client
    others = [client.shop["system.js"], client.other["system.js"], client.admin.notes, client.admin.system.users, client.admin.system.roles]
    return read_all(mongod), [list(collection.find().sort("_id")) for collection in others], sorted(client.admin.list_collection_names())


def test_functions_accounts_and_the_admin_database_come_back(mongod, tmp_path):
    add_schema(mongod)
    original = read_with_system(mongod)
    with contextlib.closing(restoring.open_state(build_site(mongod))) as state:
        state.begin(tmp_path)
        drop_schema(mongod)
        mongod.client.other["system.js"].insert_one({"_id": "new"})
        mongod.client.shop.command("createUser", "tester", pwd=ROOT["password"], roles=[])
        assert state.finish() == []
    assert read_with_system(mongod) == original


def test_mongorestore_loads_the_copy(mongod, tmp_path):
    program = local_programs(Recipe(conda=("mongo-tools=100.13.0",), binaries=("mongorestore",)), False, print)["mongorestore"]
    add_schema(mongod)
    original = read_with_system(mongod)
    with contextlib.closing(restoring.open_state(build_site(mongod))) as state:
        assert state.explain_no_copy() == ""
        state.begin(tmp_path)
    drop_schema(mongod)
    options = re.search("mongorestore (.*) /tmp", (tmp_path / "HOW-TO-LOAD.txt").read_text())[1].split()
    for _ in range(2):  # into an empty server, and over the data
        subprocess.run([program, *options, "--password", ROOT["password"], tmp_path / "dump"], check=True)
        assert read_with_system(mongod) == original


def test_a_collection_that_cannot_come_back_costs_only_itself(mongod, tmp_path):
    for name in "abc":
        mongod.client.shop[name].insert_one({"_id": f"document of {name}"})
    with contextlib.closing(restoring.open_state(build_site(mongod))) as state:
        state.begin(tmp_path)
        mongod.client.drop_database("shop")
        (tmp_path / "contents").write_bytes((tmp_path / "contents").read_bytes().replace(b"document of b", b"document of x"))
        with pytest.raises(RestoreError, match=r"1 collection of db could not be put back, such as shop\.b"):
            state.finish()
    assert sorted(read_all(mongod)) == ["shop.a", "shop.c"]


def test_an_earlier_copy_leaves_alone_what_it_lacks(mongod, tmp_path):
    mongod.client.admin.notes.drop()
    with contextlib.closing(restoring.open_state(build_site(mongod))) as state:
        state.begin(tmp_path)
    shutil.rmtree(tmp_path / "dump")
    add_schema(mongod)
    with contextlib.closing(restoring.recover(build_site(mongod), tmp_path)) as recovery:
        assert recovery.restore() == []
    assert read_all(mongod) == {}
    assert mongod.client.shop["system.js"].find_one() and mongod.client.admin.notes.find_one()


def test_only_a_removed_document_counts_as_erased(mongod, tmp_path):
    users = mongod.client.shop.users
    users.insert_one({"_id": 1})
    with contextlib.closing(restoring.open_state(build_site(mongod))) as state:
        state.begin(tmp_path)
        users.insert_one({"_id": 2})
        users.update_one({"_id": 1}, {"$set": {"seen": True}})
        assert not state.is_erased()
        users.delete_one({"_id": 1})
        assert state.is_erased()
