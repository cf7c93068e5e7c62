"""A MongoDB server on loopback, with random writes, for the tests of observing and restoring it."""

import contextlib
import signal
import time

import bson
import pymongo
import pytest

from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.mongodb import MongoStore
from splitbrain.harness.clusters.install.recipes import local_programs
from testkit import servers
from tests.targets.tls_servers import make_target

ROOT = {"user": "root", "password": servers.PASSWORD}

IDS = [1, 2, bson.Int64(2**40), 2.5, "a", "größer", bson.ObjectId("0123456789abcdef01234567")]


def serve(folder, port, is_replica_set):
    command = [
        local_programs(make_target("mongodb").recipe(), False, print)["mongod"],
        "--dbpath",
        folder,
        "--port",
        str(port),
        "--bind_ip",
        "127.0.0.1",
        "--nounixsocket",
        "--auth",
    ]
    command += ["--wiredTigerCacheSizeGB", "0.25", "--setParameter", "ttlMonitorSleepSecs=1"]
    command += ["--replSet", "rs", "--keyFile", f"{folder}/key"] if is_replica_set else []
    return servers.serve(command, folder, "aiting for connections", signal.SIGKILL)


def connect(port, **login):
    return pymongo.MongoClient("127.0.0.1", port, directConnection=True, **login)


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


class Mongod:
    def __init__(self, stack, folder, is_replica_set):
        self.folder, self.port, self.is_replica_set, self._stack = folder, servers.find_free_port(), is_replica_set, stack
        (folder / "key").touch(0o600)
        (folder / "key").write_text("0123456789")
        stack.enter_context(serve(folder, self.port, is_replica_set))
        with connect(self.port) as first:
            if is_replica_set:
                first.admin.command("replSetInitiate", {"_id": "rs", "members": [{"_id": 0, "host": f"127.0.0.1:{self.port}"}]})
            wait_until(lambda: first.admin.command("isMaster")["ismaster"])
            first.admin.command("createUser", "root", pwd=servers.PASSWORD, roles=["root"])
        self.client = connect(self.port, username="root", password=servers.PASSWORD)

    def restart(self):
        self._stack.close()
        self._stack.enter_context(serve(self.folder, self.port, self.is_replica_set))
        with connect(self.port) as first:
            wait_until(lambda: first.admin.command("isMaster")["ismaster"])

    def open_store(self, **options):
        return contextlib.closing(MongoStore(Server("mongodb", "db", "127.0.0.1", self.port, {**ROOT, "database": "shop", **options})))

    def read_rows(self):
        rows = {}
        for database in ("shop", "other"):
            for name in self.client[database].list_collection_names():
                for document in self.client[database][name].find():
                    key = str(document["_id"]) if isinstance(document["_id"], bson.ObjectId) else document["_id"]
                    nested = {f"in.{field}": value for field, value in document.pop("in", {}).items()}
                    rows[f"{database}.{name}".removeprefix("shop."), (key,)] = {**document, **nested, "_id": key}
        return rows

    def write_randomly(self, rng):
        collection = self.client[rng.choice(["shop", "shop", "other"])][rng.choice("ab")]
        one, other = {"_id": rng.choice(IDS)}, rng.choice("ab")

        def transact():
            with self.client.start_session() as session, session.start_transaction():
                collection.update_one(one, {"$inc": {"n": 1}}, upsert=True, session=session)
                collection.database[other].delete_one({"_id": rng.choice(IDS)}, session=session)
                if rng.random() < 0.3:
                    session.abort_transaction()

        writes = [
            lambda: collection.insert_one({**one, "n": 0}),
            lambda: collection.insert_many([{"n": number} for number in range(3)]),
            lambda: collection.update_one(one, {"$inc": {"in.n": 1}, "$push": {"list": 1}}, upsert=True),
            lambda: collection.update_many({"n": 0}, {"$inc": {"n": 1}}),
            lambda: collection.replace_one(one, {"n": 0}),
            lambda: collection.find_one_and_update(one, {"$unset": {"n": 1}}),
            lambda: collection.find_one_and_delete(one),
            lambda: collection.delete_many({"n": 2}),
            lambda: collection.aggregate([{"$match": one}, {"$merge": other}]),
            *[transact] * self.is_replica_set,
        ]
        rare = [collection.drop, lambda: collection.rename(other, dropTarget=True), lambda: collection.aggregate([{"$out": other}])]
        with contextlib.suppress(pymongo.errors.OperationFailure):  # a duplicate id, or a missing collection
            rng.choice(rare if rng.random() < 0.04 else writes)()


@pytest.fixture(scope="module", params=["standalone", "replica set"])
def running(request, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        mongod = Mongod(stack, tmp_path_factory.mktemp("mongod"), request.param == "replica set")
        with mongod.client:
            yield mongod
