"""A SQL server gets back exactly what it held. What cannot come back is named and saved, and costs nothing else."""

import pickle
from collections import Counter
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.apps.recording.state import sql, sql_dump, sql_recovery, sql_rows_recovery
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS
from splitbrain.harness.apps.recording.state.sql_dump import DumpError
from splitbrain.harness.apps.recording.state.sql_recovery import SqlRecovery
from splitbrain.harness.apps.recording.state.sql_server import Blocked, Conflict, Refusal
from splitbrain.harness.apps.recording.state.timeline import TableId
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.steps.templates import StepError
from tests.harness.apps.recording.state.memory_sql import Database
from tests.harness.apps.recording.state.scripted_sql import catch
from tests.harness.apps.recording.state.sql_restore_fixtures import ITEM, SHOP, clock, db

__all__ = ["clock", "db"]  # fixtures
OUTSIDER = Refusal("has a client outside the project", "disconnect it")


@pytest.mark.parametrize("cause", ["obstacle", "outsider"])
def test_a_server_that_must_not_be_overwritten_is_refused_and_closed(db, cause):
    setattr(db.server, cause, OUTSIDER)
    error = catch(db.open, kind=SetupError)
    assert (error.seen, error.way_out) == ("db has a client outside the project", "disconnect it")
    assert "Nothing was touched" in str(error)
    assert db.server.connections[0].is_closed


def test_the_data_folder_is_checked_before_a_run_and_before_each_recovery(db):
    recovery = db.leave_run()
    assert db.check_paths.mock_calls == [call(["/data"])]
    db.server.change("shop", "item", {b"new": 1})
    db.check_paths.side_effect = SetupError("it is a bind mount")
    for action in (db.open, recovery.describe_changes, recovery.restore):
        catch(action, kind=SetupError)
    assert db.check_paths.mock_calls == [call(["/data"])] * 4
    assert b"new" in db.shop.rows["item"]


def test_an_outsider_that_comes_later_stops_every_restore(db):
    state = db.begin()
    db.server.change("shop", "item", {b"theirs": 1})
    db.server.outsider = OUTSIDER
    for action in (state.restore, state.finish, db.recover().restore):
        error = catch(action)
        assert (error.seen, error.way_out) == ("db has a client outside the project", "disconnect it")
    assert b"theirs" in db.shop.rows["item"]


def test_an_outsider_that_leaves_in_time_is_no_obstacle(monkeypatch, clock):
    monkeypatch.setattr(sql, "OUTSIDER_WAIT_S", 600)
    find_outsider = MagicMock(side_effect=[OUTSIDER, None])
    sql.refuse_outsiders("db", find_outsider)
    assert find_outsider.call_count == 2


def test_the_user_is_told_all_that_will_be_overwritten(db):
    state = db.open()
    assert state.explain_no_copy() == ""
    assert state.describe() == [
        "the MemorySQL database crm in db (1 table)",
        "the MemorySQL database shop in db (2 tables); a session that blocks a restore of db is ended after 5 s",
        "only at the end, the schemas and accounts of db; databases that are new by then are dropped",
    ]
    db.server.databases, db.server.accounts = {}, sql_dump.NO_ACCOUNTS
    empty, ending = db.open().describe()
    assert empty.startswith("MemorySQL in db (no tables yet); ")
    assert ending.startswith("only at the end, the schemas, but not the accounts, of db;")


def test_the_user_is_told_if_there_is_no_complete_copy(db):
    db.dumper.missing = "dump"
    state = db.begin()
    assert state.explain_no_copy().startswith("the container of db has no dump, so only its rows are copied")
    assert not any("schemas" in phrase for phrase in state.describe())
    assert not (db.folder / sql_dump.FOLDER).exists()


def test_a_database_that_cannot_be_dumped_is_known_before_the_user_agrees(db):
    db.shop.objects["the view broken"], db.dumper.dump_error = "1", DumpError("dump failed")
    assert db.open().explain_no_copy().startswith("dump failed, so only its rows")


@pytest.mark.parametrize(("max_rows", "max_bytes", "problem"), [(6, 1 << 20, ""), (5, 1 << 20, "5 rows"), (6, 1, "0 MiB")])
def test_a_server_is_copied_only_within_the_limits(db, monkeypatch, max_rows, max_bytes, problem):
    monkeypatch.setattr(sql, "MAX_COPIED_ROWS", max_rows)
    monkeypatch.setattr(sql, "MAX_COPIED_BYTES", max_bytes)
    if problem:
        error = catch(db.begin)
        assert (error.seen, error.way_out) == (f"db holds more than {problem}, which is too much to copy", "test with less data")
    else:
        db.begin()
    assert (db.folder / sql_dump.FOLDER).exists() == (not problem)


def test_the_complete_copy_loads_without_splitbrain(db):
    db.begin()
    folder = db.folder / sql_dump.FOLDER
    lines = (folder / INSTRUCTIONS).read_text().split("\n")
    assert (lines[0], lines[2:]) == ("# A complete copy of db. It is not masked.", ["load shop < 1-shop.sql", "load crm < 2-crm.sql", ""])
    assert pickle.loads((folder / "1-shop.sql").read_bytes()) == db.shop
    assert (folder / "accounts.sql").read_bytes() == db.server.accounts
    assert folder.stat().st_mode & 0o777 == 0o700


def test_every_checkpoint_comes_back_in_any_order(db):
    state, dumps = db.begin(), [db.before]
    for checkpoint, counts in enumerate([{b"a": -1, b"d": 1}, {b"d": -1, b"e": 2}], 1):
        db.server.change("shop", "item", counts)
        db.shop.counters["item"] += 1
        state.save(checkpoint)
        dumps.append(db.server.dump())
    for checkpoint in (0, 2, 1, 1, 0, 2):
        db.server.change("crm", "lead", {b"trial": 1})
        assert state.restore(checkpoint) == []
        assert db.server.dump() == dumps[checkpoint]
    assert state.finish() == []
    assert db.is_back() and not state.is_erased()
    assert all(connection.is_closed for connection in db.server.connections)
    assert db.dumper.loads == []


def test_a_restore_is_not_reported_as_a_change_of_the_application(db):
    state = db.begin()
    (connection,) = db.server.connections
    state.unseen["item"] = "too many rows"
    state.save(1)
    assert not connection.ledger.discard.called
    state.restore(0)
    connection.ledger.discard.assert_called_once_with({"item": "too many rows"})
    assert state.take_changes() is connection.store.take_changes.return_value


@pytest.mark.parametrize("doubt", [{"missed": {("shop", "item")}}, {"is_interrupted": True}])
def test_a_change_that_the_observer_has_missed_is_restored_too(db, doubt):
    state = db.begin()
    db.server.change("shop", "item", {b"seen": 1})
    db.shop.rows["item"] = Counter([b"a", b"unseen"])
    vars(db.server.connections[0].images).update(doubt)
    state.restore(0)
    assert db.is_back()


def test_the_end_does_not_rely_on_the_observer(db):
    state = db.begin()
    db.shop.rows["line"] = Counter([b"x", b"unseen"])
    assert state.finish() == []
    assert db.is_back()


def test_a_row_that_vanishes_unseen_during_a_restore_is_found_by_comparing(db):
    state = db.begin()
    db.server.change("shop", "item", {b"new": 1})
    db.shop.rows["item"] = Counter([b"a"])
    state.restore(0)
    assert db.is_back()


def test_a_checkpoint_that_was_not_saved_is_not_restored(db):
    state = db.begin()
    assert catch(state.restore, 1).seen == "this state of db could not be saved"
    assert state.explain_unrestorable(0, 1) == state.explain_unrestorable(1, 0) == "this state of db could not be saved"
    state.save(1)
    assert state.explain_unrestorable(0, 1) == ""


MIGRATIONS = {
    f"{ITEM} was changed": lambda databases: databases["shop"].columns.update(item="id, n"),
    f"{ITEM} was dropped": lambda databases: databases["shop"].columns.pop("item"),
    "the index by_id in db/shop was changed": lambda databases: databases["shop"].objects.update({"the index by_id": "2"}),
    "the index by_id in db/shop was dropped": lambda databases: databases["shop"].objects.clear(),
    "the view v in db/shop was created": lambda databases: databases["shop"].objects.update({"the view v": "1"}),
    f"{SHOP} was dropped": lambda databases: databases.pop("shop"),
}


@pytest.mark.parametrize("change", MIGRATIONS)
def test_a_migration_is_named_between_trials_and_undone_at_the_end(db, change):
    state = db.begin()
    MIGRATIONS[change](db.server.databases)
    state.save(1)
    assert state.explain_unrestorable(0, 1) == f"{change}, which is not undone"
    assert db.recover().describe_changes()[0] == f"{SHOP} is gone, or has another schema"
    assert state.finish() == []
    assert db.is_back()
    assert db.dumper.loads == [("shop", [], False)]
    (note,) = db.notes
    assert SHOP in note and "schema" in note


@pytest.mark.parametrize(("change", "problem"), [("changed", "has other columns now"), ("dropped", "was dropped or renamed")])
def test_no_trial_starts_without_all_of_its_tables(db, change, problem):
    state = db.begin()
    db.server.change("crm", "lead", {b"new": 1})
    MIGRATIONS[f"{ITEM} was {change}"](db.server.databases)
    migrated = db.server.dump()
    assert catch(state.restore, 0).seen == f"{ITEM} {problem}, and no change of a schema is undone between trials"
    assert db.server.dump() == migrated


def test_a_new_database_is_left_alone_between_trials_and_dropped_at_the_end(db):
    state = db.begin()
    young = db.server.databases["young"] = Database({"t": Counter([b"r"])}, {"t": "id"}, {"the view v": "1"}, {"t": 1})
    state.save(1)
    db.server.change("young", "t", {b"s": 1})
    young.counters["t"] = 2
    assert state.restore(1) == []
    assert state.restore(0) == ["the database young in db was created, which is not undone"]
    assert (young.rows["t"], young.counters) == (Counter([b"r", b"s"]), {"t": 2})
    assert db.recover().describe_changes() == ["the database young in db is new, and will be dropped"]
    state.finish()
    assert db.is_back()
    assert db.notes == ["the database young in db was created during the run, and has been dropped"]


@pytest.mark.parametrize(("conflicts", "is_back"), [(4, True), (5, False)])
def test_a_table_that_keeps_changing_is_given_up(db, conflicts, is_back):
    state = db.begin()
    db.server.change("shop", "item", {b"new": 1})
    db.server.write_errors = [Conflict(TableId("shop", "item", "id"))] * conflicts
    if is_back:
        state.restore(0)
    else:
        assert catch(state.restore, 0).seen == f"{ITEM} keeps changing while it is restored"
    assert db.is_back() == is_back


@pytest.mark.parametrize(("blocked", "ended"), [(6, 0), (7, 1), (16, 10)])
def test_an_open_transaction_is_ended_only_after_a_wait(db, clock, blocked, ended):
    state = db.begin()
    db.server.change("shop", "item", {b"new": 1})
    db.server.write_errors = [Blocked()] * blocked
    state.restore(0)
    assert db.is_back()
    assert db.server.ended_transactions == [5.0] * ended


def test_a_transaction_that_cannot_be_ended_fails_the_restore(db, clock):
    state = db.begin()
    db.server.write_errors = [Blocked()] * 17
    error = catch(state.restore, 0)
    assert error.seen == "open transactions have kept db from being restored for 16 s"
    assert "prepared transactions" in error.way_out


@pytest.mark.parametrize("has_dump", [True, False])
def test_heal_shows_and_saves_what_it_overwrites(db, tmp_path_factory, has_dump):
    recovery, saved = db.leave_run(has_dump), tmp_path_factory.mktemp("saved")
    assert recovery.describe_changes() == []
    db.server.change("shop", "item", {b"a": -1, b"new": 2})
    db.server.databases["crm"].counters["lead"] = 9
    changed = db.server.dump()
    assert recovery.describe_changes() == [f"{ITEM}: 2 rows new or changed, 1 gone or changed", "db: 1 counter of ids moved"]
    recovery.save_current(saved)
    assert db.server.dump() == changed
    assert (saved / "shop.sql").read_text() == "use shop\ndelete 1 item a\ninsert 2 item new\n"
    assert (saved / "crm.sql").read_text() == "use crm\ncount lead from 9\n"
    assert (saved / sql_dump.FOLDER / "1-shop.sql").exists() == has_dump
    assert recovery.restore() == []
    assert db.is_back()


def test_a_broken_view_keeps_neither_the_present_from_being_saved_nor_the_past_from_coming_back(db, tmp_path_factory):
    recovery, saved = db.leave_run(), tmp_path_factory.mktemp("saved")
    db.shop.objects["the view broken"], db.dumper.dump_error = "1", DumpError("dump failed")
    recovery.save_current(saved)
    assert pickle.loads((saved / sql_dump.FOLDER / "1-shop.sql").read_bytes()) == db.shop
    recovery.restore()
    assert db.is_back()


@pytest.mark.parametrize("is_halted", [False, True])
def test_sessions_are_ended_only_if_the_application_is_halted(db, is_halted):
    db.is_halted = is_halted
    db.leave_run().restore()
    assert db.dumper.has_ended_sessions == is_halted


def test_a_rejected_row_costs_only_itself_and_is_saved(db):
    recovery = db.leave_run(has_dump=False)
    db.server.change("shop", "item", {b"a": -1, b"b": -1, b"c": -1, b"new": 1})
    db.server.change("shop", "line", {b"x": -1})
    db.shop.counters["item"], db.server.rejected_rows = 9, {b"b"}
    error, saved = catch(recovery.restore), db.folder / "missing-rows" / "0-item.csv"
    assert error.seen == f"{ITEM} has other rows (a constraint forbids it); those that it lacks are in {saved}"
    assert error.way_out == "correct that by hand"
    assert (saved.read_text(), saved.parent.stat().st_mode & 0o777) == ("b\n", 0o700)
    assert (db.shop.rows, db.shop.counters) == ({"item": Counter([b"a", b"c"]), "line": Counter([b"x", b"x"])}, {"item": 4})


def test_with_a_dump_a_table_that_rejects_a_row_is_loaded(db):
    recovery = db.leave_run()
    db.server.change("shop", "item", {b"b": -1})
    db.server.rejected_rows = {b"b"}
    assert recovery.restore() == []
    assert db.is_back()
    assert db.dumper.loads == [("shop", ["item"], False)]
    (note,) = db.notes
    assert SHOP in note and "rows" in note


@pytest.mark.parametrize(("writes", "is_back"), [(2, True), (3, False)])
def test_the_rows_are_verified_after_they_are_written(db, writes, is_back):
    recovery, late = db.leave_run(has_dump=False), [b"late"] * writes
    db.server.change("shop", "item", {b"new": 1})
    db.server.after_write = lambda: late and db.shop.rows["item"].update([late.pop()])
    if is_back:
        recovery.restore()
    else:
        assert f"{ITEM} has other rows (something keeps writing to it)" in catch(recovery.restore).seen
    assert db.is_back() == is_back


def test_without_a_dump_a_table_with_other_columns_keeps_its_rows_and_the_earlier_ones_are_saved(db):
    recovery = db.leave_run(has_dump=False)
    db.shop.columns["line"], db.shop.rows["line"] = "n, note", Counter([b"x,1"])
    db.server.change("shop", "item", {b"new": 1})
    line, saved = "the table line in db/shop", db.folder / "missing-rows" / "1-line.csv"
    assert recovery.describe_changes()[1:] == [f"{line} is gone, or has other columns", f"{line} was changed, which is not undone"]
    seen = catch(recovery.restore).seen
    assert seen == f"{line} is gone or has other columns; its earlier rows are in {saved}; {line} was changed, which is not undone"
    assert (saved.read_text(), saved.with_suffix(".columns.txt").read_text()) == ("x\nx\n", "n\n")
    assert db.shop.rows == {"item": Counter([b"a", b"b", b"c"]), "line": Counter([b"x,1"])}


def test_without_a_dump_a_new_database_is_kept_and_is_no_loss(db):
    recovery = db.leave_run(has_dump=False)
    db.server.databases["young"] = Database({"t": Counter()}, {"t": "id"}, {"the view v": "1"})
    assert recovery.restore() == ["the database young in db was created, which is not undone"]
    assert "young" in db.server.databases


def test_a_counter_that_stays_ahead_is_harmless_and_one_that_stays_behind_is_a_loss(db):
    recovery = db.leave_run(has_dump=False)
    db.server.has_fixed_counters, db.shop.counters["item"] = True, 5
    assert recovery.restore() == ["the counter of item in db/shop has advanced, which only leaves a gap in its ids"]
    db.shop.counters["item"] = 3
    assert catch(recovery.restore).seen == "the counter of item in db/shop is behind 4, so it may repeat ids"
    db.dumper.missing = None
    db.shop.counters["item"] = 4
    recovery = db.leave_run()
    db.shop.counters["item"] = 3
    assert recovery.restore() == []
    assert db.dumper.loads == [("shop", ["item"], False)]


def test_a_schema_that_cannot_be_verified_is_a_loss_but_the_rows_come_back(db):
    recovery = db.leave_run()
    db.server.change("shop", "item", {b"new": 1})
    db.dumper.missing = "dump"
    assert recovery.describe_changes()[1:] == ["the schemas of db cannot be compared"]
    error = catch(recovery.restore)
    assert error.seen == "its schema cannot be verified, since the container of db has no dump"
    assert str(db.folder / sql_dump.FOLDER / INSTRUCTIONS) in error.way_out
    assert db.is_back()


def test_a_load_is_tried_again_after_the_others(db):
    recovery = db.leave_run()
    db.server.databases.clear()
    db.dumper.load_errors = ["crm does not exist"]
    assert recovery.restore() == []
    assert db.is_back()
    assert db.dumper.loads == [("shop", [], False), ("crm", [], False), ("shop", [], True)]


def test_after_a_failed_load_no_database_is_dropped_and_the_errors_stay_private(db):
    recovery = db.leave_run()
    db.server.databases["renamed"] = db.server.databases.pop("shop")
    db.dumper.load_errors = ["first", "a secret row"]
    seen = catch(recovery.restore).seen
    (errors,) = (db.folder / sql_dump.FOLDER).glob("*-load-errors.txt")
    assert seen.startswith(f"{SHOP} could not be loaded from its complete copy (see {errors}); ")
    assert "secret" not in seen and errors.read_text() == "a secret row"
    assert "renamed" in db.server.databases
    assert (len(db.dumper.loads), db.notes) == (2, [])


@pytest.mark.parametrize("damage", [lambda path: path.write_bytes(b"cut"), lambda path: path.unlink()])
def test_a_damaged_script_is_never_loaded(db, damage):
    recovery = db.leave_run()
    db.shop.objects.clear()
    damage(db.folder / sql_dump.FOLDER / "1-shop.sql")
    assert catch(recovery.restore).seen.startswith(f"{SHOP} could not be loaded")
    assert db.dumper.loads == []


def test_a_damaged_index_of_the_dump_is_refused(db):
    db.leave_run()
    (index := db.folder / sql_dump.FOLDER / "index.json").write_text("{")
    assert catch(db.recover).seen == f"the copy {index} is damaged"


def test_a_damaged_copy_of_the_rows_is_made_up_for_by_the_dump_but_cannot_verify_it(db):
    recovery = db.leave_run()
    db.server.change("shop", "item", {b"new": 1})
    (db.folder / "index").unlink()
    assert recovery.describe_changes() == [f"the rows of db cannot be compared: the copy in {db.folder} is damaged"]
    assert catch(recovery.restore).seen == f"the copy in {db.folder} is damaged"
    assert db.is_back()
    assert db.dumper.loads == [("shop", [""], False), ("crm", [""], False)]
    assert all(connection.is_closed for connection in db.server.connections)


def test_a_login_that_fails_is_a_restore_error_with_its_hint(db):
    db.leave_run()
    connect = MagicMock(side_effect=StepError("cannot log in", hint="set the password"))
    error = catch(SqlRecovery(db.site, connect, db.dumper, db.folder).is_erased)
    assert (error.seen, error.way_out) == ("Splitbrain cannot log in", "set the password")


def test_the_accounts_come_back_or_are_a_loss(db):
    recovery = db.leave_run()
    db.server.accounts = b"root\napp\n"
    assert recovery.describe_changes() == []
    db.server.accounts, db.dumper.has_fixed_accounts = b"root\n", True
    assert recovery.describe_changes() == ["the accounts of db have changed"]
    assert catch(recovery.restore).seen == f"the accounts of db differ from {db.folder / sql_dump.FOLDER / 'accounts.sql'}"
    db.dumper.has_fixed_accounts = False
    assert recovery.restore() == []
    assert db.is_back()


def test_accounts_that_were_not_copied_are_not_dropped(db):
    db.server.accounts = sql_dump.NO_ACCOUNTS
    recovery = db.leave_run()
    db.server.accounts = b"root\n"
    assert recovery.restore() == []
    assert db.server.accounts == b"root\n"


def test_a_definition_that_the_dump_spoils_is_announced_and_is_a_loss_once_spoiled(db):
    db.dumper.inexact = ["shop.item.mood"]
    state = db.begin()
    assert "spoils the emoji that define shop.item.mood" in state.explain_no_copy()
    assert state.finish() == []
    db.dumper.inexact = []
    assert catch(state.finish).seen.startswith("shop.item.mood in db has `?` for the emoji")


@pytest.mark.parametrize(("limit", "last"), [(3, "the index c in db/shop was created, which is not undone"), (2, "and 1 more")])
def test_many_losses_are_counted(db, monkeypatch, limit, last):
    monkeypatch.setattr(sql_recovery, "MAX_NAMED_LOSSES", limit)
    recovery = db.leave_run(has_dump=False)
    db.shop.objects.update({f"the index {name}": "1" for name in "abc"})
    assert catch(recovery.restore).seen.split("; ")[2:] == [last]


@pytest.mark.parametrize(("limit", "restored"), [(3, [b"b", b"c"]), (1, [])])
def test_the_search_for_rejected_rows_is_bounded(db, monkeypatch, limit, restored):
    monkeypatch.setattr(sql_rows_recovery, "MAX_REJECTED_WRITES", limit)
    recovery = db.leave_run(has_dump=False)
    db.shop.rows["item"].clear()
    db.server.rejected_rows = {b"a"}
    catch(recovery.restore)
    assert sorted(db.shop.rows["item"]) == restored


@pytest.mark.parametrize(
    ("database", "table", "columns", "rows", "is_erased"),
    [
        ("shop", "item", "id", "abcd", False),
        ("shop", "item", "id", "ab", True),
        ("shop", "item", "id", "aBC", False),  # updates
        ("shop", "item", "id", "ABC", True),  # emptied and seeded again
        ("shop", "line", "n", "yy", True),
        ("crm", "lead", "id", "L", False),  # its only row may have been updated
        ("shop", "item", "id, n", "ABC", False),  # a migration
        ("shop", "item", "id, n", "AB", True),
        ("shop", "item", None, "", True),
    ],
)
def test_only_removed_rows_count_as_erased(db, database, table, columns, rows, is_erased):
    recovery, changed = db.leave_run(), db.server.databases[database]
    changed.rows[table], changed.columns[table] = Counter(row.encode() for row in rows), columns
    if columns is None:
        del changed.columns[table]
    assert recovery.is_erased() == is_erased
