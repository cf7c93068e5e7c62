"""A MongoDB server gets back its documents, indexes, views and accounts, and is refused if it is not the project's alone."""

import json

import bson
import pytest
from pymongo.errors import OperationFailure

from splitbrain.harness.apps.recording.state import mongodb
from splitbrain.harness.apps.recording.state.mongodb_dump import write_collection
from splitbrain.harness.apps.recording.state.mongodb_server import ACTIONS
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS
from splitbrain.harness.core.errors import SetupError
from tests.harness.apps.recording.state.memory_mongodb import Stored
from tests.harness.apps.recording.state.mongodb_restore_fixtures import CHANGES, UNAUTHORIZED, db, join_set, log_in, number, read_dump
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["db"]  # a fixture


LACKS = "the login of db lacks a privilege that is needed to restore it"


@pytest.mark.parametrize(
    ("answers", "problem"),
    [
        ({"isMaster": {"ismaster": False}}, "db is a router, or is not a primary"),
        ({"isMaster": {"ismaster": True, "msg": "isdbgrid"}}, "db is a router, or is not a primary"),
        (log_in(ACTIONS), ""),
        (log_in(["anyAction"], {"anyResource": True}), ""),
        (log_in(ACTIONS - {"remove"}), f"{LACKS}: remove on every database"),
        (log_in(ACTIONS, {"db": "shop", "collection": ""}), f"{LACKS}: bypassDocumentValidation on every database"),
        ({"getCmdLineOpts": UNAUTHORIZED}, LACKS),
        (join_set("10.0.0.2:1", "db2:1"), ""),
        (join_set("192.0.2.1:1"), "db has a replica outside the project, at 192.0.2.1"),
        (join_set("[2001:db8::1]:1"), "db has a replica outside the project, at 2001:db8::1"),
    ],
)
def test_a_server_that_must_not_or_cannot_be_restored_is_refused(db, answers, problem):
    db.answers |= answers
    if problem:
        error = catch(db.open, kind=SetupError)
        assert (error.seen, error.left, bool(error.way_out)) == (problem, "nothing was touched", True)
    else:
        assert db.open().describe() == ["all MongoDB databases in db (shop; 4 collections)"]


@pytest.mark.parametrize(
    ("options", "path"), [({}, "/data/db"), ({"storage": {"dbPath": "/srv"}}, "/srv"), ({"storage": {"dbPath": "a"}}, "/")]
)
def test_the_data_folder_is_checked(db, options, path):
    db.answers["getCmdLineOpts"] = {"parsed": options}
    db.open()
    db.check_paths.assert_called_once_with([path])


def test_a_client_from_outside_is_refused_and_stops_a_restore_that_would_write(db):
    db.clients = [{}, {"client": "10.0.0.2:1"}, {"client": "192.0.2.1:1", "appName": "splitbrain"}, {"client": "anonymous unix socket:0"}]
    state, problem = db.begin(), "db has a replica or a client that may write outside the project, at 192.0.2.1"
    db.clients.append({"client": "192.0.2.1:1"})
    assert catch(db.open, kind=SetupError).seen == problem
    state.restore(0)
    db.put("shop.item", 4, {"n": 40})
    assert catch(state.restore, 0).seen == problem
    assert 4 in db.collections["shop.item"].documents


def test_too_many_documents_are_refused(db, monkeypatch):
    monkeypatch.setattr(mongodb, "MAX_DOCUMENTS", 6)
    db.open()
    db.put("shop.item", 4, {})
    assert catch(db.open, kind=SetupError).seen == "db has more than 6 documents, too many to copy"


def test_a_time_series_is_refused_and_a_new_one_is_only_removed(db):
    state, problem = db.begin(), "shop.ticks in db is a time series collection, which cannot be restored"
    db.collections["shop.ticks"] = Stored(options={"timeseries": {}})
    db.note_command()
    assert catch(db.open, kind=SetupError).seen == problem
    state.save(1)
    assert (state.explain_unrestorable(0, 0), state.explain_unrestorable(0, 1)) == ("", problem)
    state.restore(0)
    assert db.dump() == db.before
    assert catch(state.restore, 1).seen == problem


@pytest.mark.parametrize("change", CHANGES)
def test_every_checkpoint_comes_back(db, change):
    state = db.begin()
    CHANGES[change](db)
    state.save(1)
    later = db.dump()
    for checkpoint, dump in ((0, db.before), (1, later)):
        state.restore(checkpoint)
        assert db.dump() == dump
    assert db.observer.take_changes.call_count == 2  # so the observer does not report the restores
    assert state.finish() == []
    assert db.dump() == db.before and not state.is_erased()
    assert list(db.collections["shop.log.recent"].documents) == [1, 2]


def test_an_updated_document_keeps_its_place_and_the_servers_own_collections_are_left_alone(db):
    state = db.begin()
    for name in ("shop.item", "shop.system.profile", "shop.tmp.agg_out.1", "local.startup_log", "config.settings"):
        db.put(name, 1, {"n": 11})
    db.note_command()
    changed = db.dump()
    state.restore(0)
    assert db.dump() == changed | {"shop.item": db.before["shop.item"]}
    assert list(db.collections["shop.item"].documents) == [1, 2, 3]


@pytest.mark.parametrize("cause", ["end", "restart", "passing error"])
def test_everything_is_compared_when_the_log_cannot_be_trusted(db, cause):
    state = db.begin()
    db.collections["shop.item"].documents.clear()
    if cause == "end":
        state.finish()
    else:
        hello = db.answers["isMaster"]
        if cause == "passing error":
            db.answers["isMaster"] = OperationFailure("shutting down", 91)
            catch(state.save, 1, kind=ConnectionError)
        db.answers["isMaster"] = hello | {"connectionId": 2} if cause == "restart" else hello
        state.restore(0)
    assert db.dump() == db.before


def test_a_refused_document_costs_only_itself_and_is_not_quoted(db):
    state = db.begin()
    for change in ("function", "dropped collection"):
        CHANGES[change](db)
    db.refused_ids = {2}
    assert catch(state.restore, 0).seen == "db refused a command: error 11000"
    assert catch(state.finish).seen == "1 collection of db could not be put back, such as shop.item: the server answered error 11000"
    del db.before["shop.item"].documents[2]
    assert db.dump() == db.before


@pytest.mark.parametrize(("identity", "document", "is_erased"), [(1, None, True), (1, {"n": 11}, False), (4, {}, False)])
def test_only_a_removed_document_counts_as_erased(db, identity, document, is_erased):
    state = db.begin()
    db.put("shop.item", identity, document)
    assert (state.is_erased(), db.recover().is_erased()) == (is_erased, is_erased)


def test_the_complete_copy_loads_without_splitbrain(db, tmp_path):
    db.answers |= log_in(ACTIONS) | {"getCmdLineOpts": {"parsed": {"net": {"port": 27018}}}}
    assert db.begin().explain_no_copy() == ""
    dump, accounts = tmp_path / "dump", [f"admin/system.{name}.bson" for name in ("roles", "users", "version")]
    assert read_dump(dump) == [*accounts, "shop/item.bson", "shop/log.recent.bson", "shop/system.js.bson"]
    assert bson.decode_all((dump / "shop/item.bson").read_bytes()) == list(number(10, 20, 30).values())
    assert bson.decode((dump / accounts[2]).read_bytes()) == {"_id": "authSchema", "currentVersion": 5}
    assert [index["name"] for index in json.loads((dump / "shop/item.metadata.json").read_text())["indexes"]] == ["_id_", "by_n"]
    view = json.loads((dump / "shop/cheap.metadata.json").read_text())
    assert view == {"collectionName": "cheap", "options": {"viewOn": "item"}, "indexes": []}
    options = "--port 27018 --drop --bypassDocumentValidation --username root --authenticationDatabase admin"
    instructions = (tmp_path / INSTRUCTIONS).read_text()
    assert f"shop-db-1 mongorestore {options} /tmp" in instructions and "docker cp dump/. " in instructions


@pytest.mark.parametrize(("name", "is_cut"), [("a/b", False), ("a" * 238, False), ("a" * 239, True)])
def test_a_file_is_named_as_mongodump_would(tmp_path, name, is_cut):
    write_collection(tmp_path, f"shop.{name}", {}, (), ())
    (path,) = tmp_path.glob("shop/*.bson")
    assert (path.stem.startswith("a" * 208 + "%24") and len(path.stem) == 238) if is_cut else path.stem == name.replace("/", "%2F")


def test_heal_shows_and_saves_what_it_overwrites(db, tmp_path_factory):
    db.begin().close()
    assert db.recover().describe_changes() == []
    for change in ("documents", "other index", "capped"):
        CHANGES[change](db)
    db.put("admin.system.users", 2, {})
    recovery, saved, changed = db.recover(), tmp_path_factory.mktemp("saved"), db.dump()
    assert recovery.describe_changes() == [
        "db: shop.item: 1 documents added, 1 documents changed, 1 documents removed, indexes changed",
        "db: shop.log.recent: whole changed",
        "db: users or roles changed",
    ]
    recovery.save_current(saved)
    assert read_dump(saved)[1:] == ["admin/system.users.bson", "admin/system.version.bson", "shop/item.bson", "shop/log.recent.bson"]
    assert bson.decode_all((saved / "shop/item.bson").read_bytes()) == list(changed["shop.item"].documents.values())
    assert db.dump() == changed
    assert recovery.restore() == []
    assert db.collections == db.before


def test_accounts_that_cannot_come_back_are_a_loss(db):
    state = db.begin()
    db.put("admin.system.roles", 1, {})
    db.answers["merge"] = OperationFailure("a secret", 2, {"codeName": "BadValue"})
    assert catch(state.finish).seen == "the users and roles of db could not be put back: db refused a command: BadValue"
    del db.answers["merge"]
    state.finish()
    assert db.collections["admin.system.roles"].documents == {}


def test_accounts_that_cannot_be_read_are_announced_and_left_alone(db):
    db.answers["find system.users"] = UNAUTHORIZED
    state = db.begin()
    assert state.explain_no_copy() == "the users and roles of db cannot be copied, since its login lacks the role root"
    db.put("admin.system.users", 2, {})
    assert state.finish() == []
    assert 2 in db.collections["admin.system.users"].documents
