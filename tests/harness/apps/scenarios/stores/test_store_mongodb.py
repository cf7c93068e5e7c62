"""What changes in MongoDB, against real servers on loopback and a brute-force comparison of all their documents."""

import contextlib
import datetime
import random
import threading
import uuid
from collections import Counter

import bson
import pymongo
import pytest

from splitbrain.harness.apps.scenarios.stores import mongodb as observing
from splitbrain.harness.apps.scenarios.stores.changes import RowChange
from splitbrain.harness.steps.templates import StepError
from testkit.harness.row_changes import apply_changes
from tests.harness.apps.mongod import IDS, running, wait_until  # noqa: F401
from tests.targets.loopback_nodes import needs_micromamba

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_micromamba]


@pytest.fixture
def mongod(running):  # noqa: F811
    for database in ("shop", "other"):
        running.client.drop_database(database)
    return running


def test_random_writes(mongod):
    rng, actions = random.Random(1), Counter()
    for _ in range(20):
        mongod.write_randomly(rng)
    with mongod.open_store() as store:
        rows = mongod.read_rows()
        for _ in range(80):
            for _ in range(rng.choice([0, 1, 1, 8])):
                mongod.write_randomly(rng)
            actions += apply_changes(rows, store.take_changes())
            assert rows == mongod.read_rows()
        assert not store.unseen and min(actions[each] for each in ("add", "update", "remove")) > 0


def test_writes_while_it_reads(mongod):
    def write(rng):
        for _ in range(150):
            mongod.write_randomly(rng)

    with mongod.open_store() as store:
        rows, writers = {}, [threading.Thread(target=write, args=[random.Random(seed)]) for seed in (1, 2)]
        for writer in writers:
            writer.start()
        while any(writer.is_alive() for writer in writers):
            with contextlib.suppress(OSError):  # a collection was dropped under its cursor
                apply_changes(rows, store.take_changes())
        apply_changes(rows, store.take_changes())
        assert rows == mongod.read_rows() and not store.unseen


def test_values(mongod):
    key = uuid.uuid4()
    document = {"_id": bson.Binary.from_uuid(key), "price": bson.Decimal128("1.50"), "at": datetime.datetime(2024, 1, 31), "e": {}}
    document |= {"never": bson.DatetimeMS(2**62), "nan": float("nan"), "lines": [{"id": IDS[-1]}], "a": {"b": {"c": b"\xff"}}}
    with mongod.open_store(database="") as store:
        mongod.client.shop.orders.insert_many([document, {"_id": {"day": 1}}])
        changes = {each.key: (each.table, each.after) for each in store.take_changes()}
    row = {"_id": str(key), "price": 1.5, "at": "2024-01-31T00:00:00", "e": {}, "never": f"DatetimeMS({2**62})", "nan": "NaN"}
    row |= {"lines": [{"id": str(IDS[-1])}], "a.b.c": "ff"}
    assert changes == {(str(key),): ("orders", row), ("{'day': 1}",): ("orders", {"_id.day": 1})}


def test_an_expiry_is_no_change(mongod):
    sessions, now = mongod.client.shop.sessions, datetime.datetime.now(datetime.UTC)
    sessions.insert_many([{"_id": 1, "at": now - datetime.timedelta(hours=2)}, {"_id": 2, "at": now}, {"_id": 3}])
    with mongod.open_store() as store:
        sessions.create_index("at", expireAfterSeconds=3600)
        wait_until(lambda: not sessions.find_one(1))
        sessions.delete_many({})
        assert {(each.key, each.expires) for each in store.take_changes()} == {((2,), True), ((3,), False)}


def test_only_written_places_are_read(mongod):
    def count_returned():
        return mongod.client.admin.command("serverStatus")["metrics"]["document"]["returned"]

    for name in ("idle", "log"):
        mongod.client.shop[name].insert_many([{"_id": number} for number in range(5000)])
    with mongod.open_store() as store:
        before = count_returned()
        mongod.client.shop.log.insert_one({"_id": -1})
        assert store.take_changes() == [RowChange("log", (-1,), None, {"_id": -1})] and store.take_changes() == []
        assert count_returned() - before < 1100


def test_a_document_that_was_not_copied_is_not_taken_for_new(mongod, monkeypatch):
    monkeypatch.setattr(observing, "MAX_COPY_BYTES", 0)
    stock = mongod.client.shop.stock
    stock.insert_many([{"_id": number, "n": 5} for number in range(1500)])
    with mongod.open_store() as store:
        stock.insert_one({"_id": -1})
        assert store.take_changes() == [RowChange("stock", (-1,), None, {"_id": -1})] and not store.unseen
        stock.update_one({"_id": 0}, {"$inc": {"n": -1}})
        assert store.take_changes() == [] and list(store.unseen) == ["stock"]


def test_special_collections(mongod):
    shop = mongod.client.shop
    shop.create_collection("recent", capped=True, size=4096, max=1).insert_one({"_id": 1})
    shop.create_collection("series", timeseries={"timeField": "at"})
    shop.create_collection("view", viewOn="recent")
    with mongod.open_store() as store:
        shop.recent.insert_one({"_id": 2})
        assert {(each.table, each.key, each.after is None) for each in store.take_changes()} == {
            ("recent", (1,), True),
            ("recent", (2,), False),
        }
        assert not store.unseen and store.views == {"view"}
        shop.series.insert_one({"at": datetime.datetime(2024, 1, 31)})
        assert store.take_changes() == [] and store.unseen == {"series": "it is a time series collection"}


def test_logins(mongod):
    for login, who in (({"password": "wrong"}, "as root"), ({"user": ""}, "without a user")):
        with pytest.raises(StepError, match=f"cannot read db {who}"):
            mongod.open_store(**login)
    mongod.client.shop.command("createUser", "app", pwd="secret", roles=["readWrite"])
    with mongod.open_store(user="app", password="secret", auth_database="shop") as store:
        mongod.client.shop.a.insert_one({"_id": 1})
        assert store.take_changes() == [RowChange("a", (1,), None, {"_id": 1})] and store.take_changes() == []


def test_a_crash(mongod):
    durable = mongod.client.shop.get_collection("a", write_concern=pymongo.WriteConcern(j=True))
    with mongod.open_store() as store:
        durable.insert_one({"_id": 1})
        rows = {}
        apply_changes(rows, store.take_changes())
        durable.update_one({"_id": 1}, {"$set": {"n": 1}})
        mongod.restart()
        with contextlib.suppress(OSError):  # its connection was reset
            apply_changes(rows, store.take_changes())
        apply_changes(rows, store.take_changes())
        assert rows == mongod.read_rows() == {("a", (1,)): {"_id": 1, "n": 1}} and not store.unseen
