"""A restore of MongoDB reads only what was written, writes each document as it was, and says exactly what is not back."""

import base64
import hashlib
import json
import stat
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import bson
import pytest
from pymongo import ReplaceOne, WriteConcern
from pymongo.errors import BulkWriteError, OperationFailure

from splitbrain.harness.apps.recording.state import mongodb, mongodb_accounts
from splitbrain.harness.apps.recording.state.mongodb_dump import write_collection
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS
from splitbrain.harness.apps.scenarios.stores.mongodb import BATCH, LOGIN_HINT
from splitbrain.harness.apps.scenarios.stores.mongodb_writes import CODEC, Writes
from splitbrain.harness.core.errors import SetupError
from tests.harness.apps.recording.state.memory_mongodb import Collection, Database, Stored
from tests.harness.apps.recording.state.mongodb_restore_fixtures import BY_N, CHANGES, UNAUTHORIZED, db, join_set, log_in, number, read_dump
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["db"]  # a fixture
AS_ROOT = f"it needs the role root; {LOGIN_HINT}"
NEEDED = "find insert update remove bypassDocumentValidation listCollections listIndexes"
NEEDED += " createCollection dropCollection createIndex dropIndex"


@pytest.fixture
def spy(monkeypatch):
    """Return a function that notes the calls of a method of the server, each with its collection's or database's name."""

    def spy(kind, name):
        calls, method = [], getattr(kind, name)

        def note(self, *arguments, **options):
            calls.append(call(self.name, *arguments, **options))
            return method(self, *arguments, **options)

        monkeypatch.setattr(kind, name, note)
        return calls

    return spy


@pytest.mark.parametrize("action", NEEDED.split())
def test_a_login_needs_each_action_of_a_restore(db, action):
    db.answers |= log_in(set(NEEDED.split()))
    db.open()
    db.answers |= log_in(set(NEEDED.split()) - {action})
    error = catch(db.open, kind=SetupError)
    assert error.seen.endswith(f": {action} on every database") and error.way_out == AS_ROOT


@pytest.mark.parametrize(
    ("answers", "hint"),
    [
        ({"isMaster": {"ismaster": False}}, "run one server or replica set in the project"),
        ({"getCmdLineOpts": UNAUTHORIZED}, AS_ROOT),
        (join_set("X.exampleX:1"), "disconnect it, or run it as a service of the project"),
    ],
)
def test_each_refusal_has_its_remedy(db, answers, hint):
    db.answers |= answers
    assert catch(db.open, kind=SetupError).way_out == hint


def test_what_cannot_be_copied_is_refused_with_a_remedy(db, monkeypatch):
    monkeypatch.setattr(mongodb, "MAX_DOCUMENTS", 5)
    errors = [catch(db.open, kind=SetupError)]
    db.collections["shop.ticks"] = Stored(options={"timeseries": {}})
    errors.append(catch(db.open, kind=SetupError))
    hints = ("test with fewer", "test with an ordinary collection")
    assert [(error.left, error.way_out) for error in errors] == [("nothing was touched", hint) for hint in hints]


def test_privileges_and_the_addresses_of_all_clients_are_asked_for(db, spy):
    commands, pipelines = spy(Database, "command"), spy(Database, "aggregate")
    db.clients = [{"client": "[2001:db8::1]:5"}]
    assert catch(db.open, kind=SetupError).seen.endswith(" at 2001:db8::1")
    assert call("admin", "connectionStatus", showPrivileges=True) in commands
    assert pipelines[0].args[1][1:] == [{"$match": {"clientMetadata": {"$exists": True}}}, {"$project": {"client": 1, "appName": 1}}]


def test_the_databases_are_named(db):
    db.put("crm.lead.2026", 1, {})
    assert db.open().describe() == ["all MongoDB databases in db (crm, shop; 5 collections)"]
    db.collections.clear()
    assert db.open().describe() == ["all MongoDB databases in db (none yet; 0 collections)"]


@pytest.mark.parametrize("code", [26, 43, 91, 175, 11600, 11602])
def test_a_collection_that_has_just_gone_or_a_shutdown_may_pass(db, code):
    state = db.begin()
    db.answers["isMaster"] = OperationFailure("gone", code)
    catch(state.save, 1, kind=ConnectionError)


def test_another_refusal_is_named_by_its_code(db):
    state = db.begin()
    db.answers["isMaster"] = OperationFailure("a secret", 2, {"code": 2})
    assert catch(state.save, 1).seen == "db refused a command: error 2"


def test_the_observer_gets_the_servers_address_and_a_replica_set_is_read_through_its_oplog(db, monkeypatch):
    db.answers |= join_set()
    monkeypatch.setattr(mongodb, "Oplog", oplog := MagicMock(side_effect=lambda client: client))
    monkeypatch.setattr(mongodb, "MongoStore", open_store := MagicMock())
    db.begin()
    assert oplog.call_args == call(db) and open_store.call_args.args[0].service == "db"


def test_only_the_written_documents_are_read_and_they_are_replaced_by_their_exact_id(db, spy, monkeypatch):
    state = db.begin()
    reads, writes, listings = spy(Collection, "find_raw_batches"), spy(Collection, "bulk_write"), spy(Database, "list_collections")
    db.get_database = MagicMock(wraps=db.get_database)
    monkeypatch.setattr(mongodb, "WRITE_BATCH", 2)
    for identity in (1, 2, 3):
        db.put("shop.item", identity, {"n": identity})
    state.restore(0)
    assert (reads, listings) == ([call("item", {"_id": {"$in": ids}}, batch_size=BATCH) for ids in ([1, 2], [3])], [])
    documents = {identity: bson.raw_bson.RawBSONDocument(bson.encode(each)) for identity, each in number(10, 20, 30).items()}
    batches = [[ReplaceOne({"_id": {"$eq": each}}, documents[each], upsert=True) for each in ids] for ids in ([1, 2], [3])]
    assert writes == [call("item", batch, bypass_document_validation=True) for batch in batches]
    assert db.get_database.call_args == call("shop", CODEC, write_concern=WriteConcern(w=1))


@pytest.mark.parametrize("writes", [Writes(rewritten={"shop.item"}), Writes(appended={"shop.item"})])
def test_a_collection_is_read_whole_if_the_log_names_no_documents(db, writes):
    state = db.begin()
    db.collections["shop.item"].documents.clear()
    db.read = lambda position: (writes, position)
    state.restore(0)
    assert db.dump() == db.before


def test_a_view_is_noticed_through_the_collection_of_views(db):
    state = db.begin()
    del db.collections["shop.cheap"]
    db.oplog.append(("shop.system.views", "shop.cheap"))
    state.restore(0)
    assert db.dump() == db.before


def test_an_unchanged_index_is_kept_and_the_stored_functions_are_never_dropped(db, spy):
    state = db.begin()
    dropped = [spy(Collection, "drop_index"), spy(Collection, "drop")]
    db.collections["shop.item"].indexes["new"] = BY_N | {"name": "new"}
    del db.collections["shop.system.js"]
    db.note_command()
    state.restore(0)
    assert (dropped, db.dump()) == ([[call("item", "new")], []], db.before)


def test_an_error_that_names_no_document_is_not_skipped(db, monkeypatch):
    state = db.begin()
    db.put("shop.item", 1, None)
    monkeypatch.setattr(Collection, "bulk_write", MagicMock(side_effect=BulkWriteError({"writeErrors": [], "codeName": "Timeout"})))
    assert catch(state.restore, 0).seen == "db refused a command: Timeout"


def test_a_damaged_copy_stops_a_trials_restore_and_costs_only_its_collection_at_the_end(db, tmp_path):
    state = db.begin()
    (tmp_path / "contents").write_bytes((tmp_path / "contents").read_bytes().replace(b"viewOn", b"viewOX"))
    for change in ("documents", "dropped view"):
        CHANGES[change](db)
    changed, problem = db.dump(), f"the copy {tmp_path}/contents is damaged"
    assert (catch(state.restore, 0).seen, db.dump()) == (problem, changed)
    assert catch(state.finish).seen == f"1 collection of db could not be put back, such as shop.cheap: {problem}"
    assert db.collections["shop.item"] == db.before["shop.item"]


def test_what_still_differs_after_three_rounds_is_a_loss(db, monkeypatch):
    state = db.begin()
    for name in ("shop.item", "shop.system.js", "admin.system.roles"):
        db.put(name, 4, {})
    monkeypatch.setattr(Collection, "bulk_write", write := MagicMock())
    monkeypatch.setattr(mongodb_accounts, "restore_accounts", MagicMock())
    assert catch(state.finish).seen.split("; ") == [
        "2 collections of db could not be put back, such as shop.item: it still differs after it was written",
        "the users and roles of db could not be put back: they still differ after they were written",
    ]
    assert write.call_count == 2 * 3


def test_heal_leaves_alone_what_an_earlier_version_did_not_copy(db, tmp_path):
    del db.collections["shop.system.js"]
    db.begin().close()
    (tmp_path / "dump").rename(tmp_path / "moved")
    for name in ("shop.system.js", "admin.settings", "admin.system.users"):
        db.put(name, 9, {})
    assert db.recover().describe_changes() == []


def test_heal_saves_a_changed_view_and_the_indexes_of_a_changed_collection(db, tmp_path_factory):
    db.begin().close()
    db.collections["shop.cheap"].options["pipeline"] = []
    db.put("shop.item", 4, {})
    recovery, saved = db.recover(), tmp_path_factory.mktemp("saved")
    assert recovery.describe_changes() == ["db: shop.cheap: options changed", "db: shop.item: 1 documents added"]
    recovery.save_current(saved)
    view, item = (json.loads((saved / f"shop/{name}.metadata.json").read_text()) for name in ("cheap", "item"))
    assert (read_dump(saved), view["options"], view["indexes"]) == (["shop/item.bson"], {"viewOn": "item", "pipeline": []}, [])
    assert item["indexes"][1] == BY_N | {"key": {"n": {"$numberInt": "1"}}}


def test_the_copy_is_private_and_names_its_server_and_the_usual_port(db, tmp_path):
    db.begin()
    instructions = (tmp_path / INSTRUCTIONS).read_text()
    assert instructions.startswith("This is a complete copy of db. ") and "mongorestore --port 27017 --drop " in instructions
    assert [stat.S_IMODE((tmp_path / name).stat().st_mode) for name in ("dump", "dump/shop", "dump/shop/item.bson")] == [
        0o700,
        0o700,
        0o600,
    ]
    for name in ("users", "version"):
        described = json.loads((tmp_path / f"dump/admin/system.{name}.metadata.json").read_text())
        assert described == {"collectionName": f"system.{name}", "options": {}, "indexes": []}


def test_a_long_name_ends_in_its_sha1_as_in_mongodump(tmp_path):
    name = "X" * 239
    write_collection(tmp_path / "new", f"shop.{name}", {}, (), ())
    digest = base64.urlsafe_b64encode(hashlib.sha1(name.encode()).digest()).decode()[:27]
    assert read_dump(tmp_path / "new") == [f"shop/{name[:208]}%24{digest}.bson"]


def test_accounts_are_copied_in_the_order_of_their_ids_and_merged_from_an_empty_collection(tmp_path):
    documents = [bson.encode({"_id": identity}) for identity in (1, 2)]
    admin = MagicMock(**{"__getitem__.return_value.find_raw_batches.return_value": documents})
    mongodb_accounts.dump_accounts(SimpleNamespace(admin=admin), tmp_path)
    assert (tmp_path / "admin/system.users.bson").read_bytes() == b"".join(documents)
    assert admin["any"].find_raw_batches.mock_calls == [call(sort=[("_id", 1)])] * 2
    mongodb_accounts.restore_accounts(SimpleNamespace(admin=admin), "system.roles", b"")
    merge = {"_mergeAuthzCollections": 1, "tempRolesCollection": "admin.splitbrain_accounts", "db": "", "drop": True}
    assert admin.method_calls == [call.drop_collection("splitbrain_accounts"), call.command(merge)]
