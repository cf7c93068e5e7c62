"""The state of a project and of a SQL server hands each part what it needs, and every refusal says what is wrong and what to do."""

import contextlib
import errno
import hashlib
import importlib
import json
import re
import time
from collections import Counter
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.apps.recording.state import journal, project, retrying, sql, sql_dump, sqlite_agent
from splitbrain.harness.apps.recording.state.journal import Journal, Manifest
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, RestoreError
from splitbrain.harness.apps.recording.state.sql_dump import DumpError
from splitbrain.harness.apps.recording.state.sql_server import Blocked
from splitbrain.harness.apps.scenarios.stores.discovery import OUTSIDE, Opened, Unseen
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.steps.templates import StepError
from tests.harness.apps.recording.state.memory_sql import Connection, Database
from tests.harness.apps.recording.state.project_restore_fixtures import UNTOUCHED, docker, shop
from tests.harness.apps.recording.state.scripted_sql import catch
from tests.harness.apps.recording.state.sql_restore_fixtures import ITEM, clock, db

__all__ = ["clock", "db", "docker", "shop"]  # fixtures
DISK_FAILURE = OSError(errno.EIO, "the disk failed")


def read_refusal(function, *arguments):
    error = catch(function, *arguments, kind=SetupError)
    assert error.left == UNTOUCHED
    return error.seen, error.way_out


@pytest.mark.parametrize(
    ("kind", "module"), [("postgres", "postgres"), ("mariadb", "mysql"), ("redis", "redis"), ("mongodb", "mongodb"), ("files", "files")]
)
def test_each_kind_in_a_manifest_has_its_module(kind, module):
    assert project.import_kind(kind) is importlib.import_module(f"splitbrain.harness.apps.recording.state.{module}")


def test_only_containers_are_restored():
    refusal = ("data is restored only in Docker containers", "run the application with Docker Compose")
    assert read_refusal(project.ProjectState, object(), "a1") == refusal


def test_a_database_outside_the_project_is_to_be_moved_into_it(shop, monkeypatch):
    monkeypatch.setattr(project, "open_stores", lambda *given, **options: Opened([], {"web": Unseen(f"web uses {OUTSIDE}", "")}))
    hint = "run that database as a service of the project, so that it can be restored"
    assert read_refusal(shop.open_state) == (f"web uses {OUTSIDE}", hint)


def test_an_earlier_copy_is_found_behind_a_damaged_one(shop):
    (journal.create_folder(journal.FOLDER, "a0") / journal.MANIFEST).write_text("{")
    with contextlib.closing(Journal(journal.create_folder(journal.FOLDER, "b2"))) as left:
        left.commit(Manifest({"web-1": "old", "db-1": "old"}, (), [], 0.0))
    hint = f"run `splitbrain heal b2`, or delete {left.folder} to keep the data as it is now"
    assert read_refusal(shop.open_state) == ("the run b2 has not put back the data of db-1", hint)


def test_each_part_is_opened_on_the_project_and_sqlite_gets_a_helper_of_its_own(shop, monkeypatch):
    def open_files(owner):
        owner.unrecognized["web-1"] = "it runs an unknown server"
        shop.owner = owner
        return shop.parts.files

    kinds = {"files": SimpleNamespace(open_state=open_files), "postgres": SimpleNamespace(open_state=shop.open_database)}
    monkeypatch.setattr(project, "import_kind", kinds.get)
    monkeypatch.setattr(project, "Helper", lambda *arguments: arguments)
    monkeypatch.setattr(project, "describe_limits", lambda *arguments: arguments)
    state, tree = shop.open_state(), shop.parts.files.tree
    shop.parts.open_sqlite.assert_called_once_with(tree, (shop.owner, tree.helper.roots, sqlite_agent.__file__, ["SYS_CHROOT"]))
    (site,) = shop.open_database.call_args.args
    assert (site.container, site.locate, shop.owner.run_id, state.opened.stores[0]) == ("db-1", print, "a1", shop.parts.db)
    assert (state.unrestored, state.describe_limits()) == ({"web": "it runs an unknown server"}, (shop.application, state.opened))
    limit = "data/0/a.db is SQLite, which has no message to hold or lose: requests that write there are only sent at once, several times, "
    shop.application.add_limit.assert_called_once_with(limit + "which finds fewer races and tries no crash")


def test_a_copy_that_fails_is_refused_with_a_remedy(shop, monkeypatch):
    state = shop.open_state()
    shop.parts.db.begin.side_effect = [RestoreError("it is too large", way_out="use less"), None]
    assert read_refusal(state.begin) == ("it is too large", "use less")
    monkeypatch.setattr(Journal, "commit", MagicMock(side_effect=DISK_FAILURE))
    problem, hint = read_refusal(state.begin)
    assert re.fullmatch("the data cannot be copied to /.*/snapshots/a1: the disk failed", problem)
    assert hint == "set XDG_STATE_HOME to a folder with enough space"


def test_the_manifest_has_the_time_of_the_copy_and_only_saved_checkpoints_are_restored(shop):
    state, before = shop.open_state(), time.time()
    assert str(catch(state.save, kind=AssertionError)).splitlines()[0] == "begin() comes first"
    state.begin()
    (manifest,) = map(journal.read_manifest, journal.list_journals())
    assert before <= manifest.started <= time.time()
    state.restore(0)
    for checkpoint in (-1, 1):
        assert str(catch(state.restore, checkpoint, kind=AssertionError)).splitlines()[0] == "no such checkpoint"
    shop.parts.db.explain_unrestorable.side_effect = lambda *checkpoints: f"between {checkpoints}"
    assert state.explain_unrestorable(2, 3) == "between (2, 3)"
    state.close()


@pytest.mark.parametrize(
    ("part", "method", "name"),
    [
        *(("db", method, "db") for method in ("describe", "explain_no_copy", "save", "restore")),
        ("files", "save", "a volume"),
        ("sqlite", "restore", "SQLite"),
    ],
)
def test_an_error_names_its_part(shop, part, method, name):
    state = shop.open_state()
    state.begin()
    getattr(getattr(shop.parts, part), method).side_effect = DISK_FAILURE
    actions = {
        "describe": state.describe,
        "explain_no_copy": state.describe_ending,
        "save": state.save,
        "restore": lambda: state.restore(0),
    }
    error = catch(actions[method])
    assert (error.seen, error.way_out) == (f"the copy of {name} cannot be used: {DISK_FAILURE}", "make room in the state folder")
    state.close()


def test_the_end_restores_every_part_also_if_the_containers_cannot_be_listed(shop):
    state, before_restart = shop.open_state(), MagicMock()
    state.begin()
    shop.application.follow_recreated.side_effect = SetupError("Docker is busy")
    shop.parts.db.finish.side_effect = DISK_FAILURE
    assert state.close(before_restart) == ([f"the copy of db cannot be used: {DISK_FAILURE} (hint: make room in the state folder)"], [])
    assert before_restart.called and shop.parts.files.finish.called and state.opened.stores[1].close.called


def test_a_server_is_waited_for_30_seconds_from_its_first_failure(monkeypatch):
    pauses = []
    deadline = MagicMock(**{"return_value.left.side_effect": [2, 1, 0], "return_value.limit_s": 30.0})
    monkeypatch.setattr(retrying, "Deadline", deadline)
    monkeypatch.setattr(retrying, "time", SimpleNamespace(sleep=pauses.append))
    assert (
        catch(retrying.call_patiently, "db", MagicMock(side_effect=ConnectionError("refused"))).seen
        == "db was unavailable for 30 s: refused"
    )
    assert (deadline.call_args_list, pauses) == ([call(30)], [0.2, 0.2])
    error = catch(retrying.call_patiently, "db", MagicMock(side_effect=StepError("cannot log in", "set the password")))
    assert (error.seen, error.way_out) == ("Splitbrain cannot log in", "set the password")


def test_an_outsider_of_a_sql_server_gets_six_seconds_whatever_the_load(monkeypatch):
    pauses = []
    monkeypatch.setattr(sql, "Deadline", deadline := MagicMock())
    monkeypatch.setattr(sql, "time", SimpleNamespace(sleep=pauses.append))
    sql.refuse_outsiders("db", MagicMock(side_effect=["an outsider", None]))
    assert (deadline.call_args_list, pauses) == ([call(6, fixed=True)], [0.1])


def test_the_state_of_a_sql_server_speaks_for_its_observer(db):
    state = db.open()
    store = db.server.connections[0].store
    assert (state.views, state.describe_table("item")) == (store.views, store.describe_table.return_value)
    store.describe_table.assert_called_once_with("item")
    db.server.connections[0].store = SimpleNamespace(has_lock_waiter=MagicMock(side_effect=[True, False]))
    assert [state.has_lock_waiter(), state.has_lock_waiter()] == [True, False]
    db.server.connections[0].store = SimpleNamespace()
    assert state.has_lock_waiter() is False


def test_the_rows_of_all_tables_count_towards_the_limit_and_its_bytes_are_allowed_in_full(db, monkeypatch):
    db.begin()
    size = (db.folder / "rows").stat().st_size
    monkeypatch.setattr(sql, "MAX_COPIED_BYTES", size)
    db.begin()
    monkeypatch.setattr(sql, "MAX_COPIED_ROWS", 5)
    assert catch(db.begin).seen == "db holds more than 5 rows, which is too much to copy"


def test_only_a_doubted_table_is_compared_and_only_once(db, monkeypatch):
    state, summed, sum_rows = db.begin(), [], Connection.sum_rows
    monkeypatch.setattr(Connection, "sum_rows", lambda self, table: summed.append(table.name) or sum_rows(self, table))
    db.server.connections[0].images.missed = {("shop", "item")}
    state.save(1)
    state.save(2)
    assert summed == ["item"]
    db.server.change("shop", "item", {b"new": 1})
    state.restore()
    assert db.is_back() and summed == ["item"]


def test_a_restore_between_trials_says_how_to_get_rid_of_its_obstacle(db, clock):
    state = db.begin()
    db.server.write_errors = [Blocked()] * 17
    assert catch(state.restore).way_out == "stop the services that use it, and end its prepared transactions"
    del db.shop.columns["item"]
    assert catch(state.restore).way_out == "let the tests apply their migrations before their first request"


def test_a_new_table_is_named_and_emptied_between_trials(db):
    state = db.begin()
    db.shop.columns["new"], db.shop.rows["new"] = "id", Counter([b"r"])
    assert state.restore() == ["the table new in db/shop was created, which is not undone"]
    assert db.shop.rows["new"] == Counter()


def test_the_end_first_undoes_what_the_observer_knows_unless_the_folder_has_become_foreign(db, monkeypatch):
    state = db.begin()
    db.server.change("shop", "item", {b"new": 1})
    db.check_paths.side_effect = SetupError("it is a bind mount")
    catch(state.finish, kind=SetupError)
    assert (db.check_paths.call_args, db.is_back()) == (call(["/data"]), False)
    db.check_paths.side_effect = None
    state = db.begin()
    db.server.change("shop", "item", {b"newer": 1})
    monkeypatch.setattr(
        Connection, "write", lambda self, surplus, *rest, write=Connection.write: db.notes.append(self) or write(self, surplus, *rest)
    )
    observer = db.server.connections[-1]
    state.finish()
    assert db.notes[0] is observer


def test_the_accounts_come_back_before_a_database_that_names_them(db):
    recovery, accounts, load = db.leave_run(), [], db.dumper.load
    db.server.accounts = b"root\n"
    db.shop.objects.clear()
    db.dumper.load = lambda given: accounts.append(db.server.accounts) or load(given)
    assert (recovery.restore(), accounts) == ([], [b"app\nroot\n"])


@pytest.mark.parametrize("errors", ["", "a harmless error"])
def test_a_load_is_judged_by_its_errors_and_its_result_together(db, errors):
    recovery = db.leave_run()
    db.shop.objects["the index by_id"] = "in other words"
    db.dumper.load = lambda given: errors and (db.shop.objects.update({"the index by_id": "1"}) or errors)
    assert recovery.restore() == []
    topics = [] if errors else ["complete copy", "definitions"]
    assert all(topic in note for topic, note in zip(topics, db.notes, strict=True))


def test_the_errors_of_a_damaged_script_are_kept_with_the_copy(db):
    recovery = db.leave_run()
    db.shop.objects.clear()
    (script := db.folder / "dump/1-shop.sql").write_text("cut")
    error = catch(recovery.restore)
    (errors,) = db.folder.glob("dump/????-load-errors.txt")
    assert errors.read_text() == f"the copy {script} is damaged"
    assert error.way_out == f"remove the cause, or load the complete copy as {db.folder / 'dump' / INSTRUCTIONS} says"


def test_what_heal_saves_has_one_script_for_each_database_with_only_its_own_changes(db, tmp_path_factory):
    db.server.databases["a/b"] = Database({"t": Counter()}, {"t": "id"})
    recovery, saved = db.leave_run(has_dump=False), tmp_path_factory.mktemp("saved")
    db.server.change("a/b", "t", {b"r": 1})
    db.server.change("shop", "item", {b"new": 1})
    assert recovery.describe_changes()[1] == f"{ITEM}: 1 row new or changed, 0 gone or changed"
    recovery.save_current(saved)
    scripts = {"a%2Fb.sql": "use a/b\ninsert 1 t r\n", "shop.sql": "use shop\ninsert 1 item new\n"}
    assert {path.name: path.read_text() for path in saved.iterdir()} == scripts


def test_long_or_odd_names_become_safe_file_names(db):
    name = "a/" + "b" * 200
    db.server.databases[name] = Database({name: Counter([b"r"])}, {name: "id"})
    recovery, safe = db.leave_run(), "a%2F" + "b" * 96
    script = db.folder / f"dump/3-{safe}.sql"
    described = json.loads((db.folder / "dump/index.json").read_text())["files"][name]
    assert described == {"name": script.name, "checksum": hashlib.sha256(script.read_bytes()).hexdigest()}
    second_line = (db.folder / "dump" / INSTRUCTIONS).read_text().splitlines()[1]
    assert second_line == "# To load it, stop the application, and run these commands in this folder. They replace the databases."
    db.dumper.missing, db.server.databases[name].columns[name] = "dump", "other"
    catch(recovery.restore)
    assert (db.folder / f"missing-rows/3-{safe}.csv").read_text() == "r\n"


def test_a_dump_for_the_complete_copy_leaves_nothing_out(db):
    db.shop.objects["the view broken"], db.dumper.dump_error = "1", DumpError("dump failed")
    catch(sql_dump.write_scripts, db.dumper, db.folder / "scripts", kind=DumpError)
    assert sql_dump.read_definitions(db.dumper, ["shop"], may_fail=True) == {"shop": b""}


def test_a_program_that_is_missing_or_fails_is_named_briefly(db):
    db.dumper.missing = "dump"
    assert catch(db.dumper.find_programs, kind=DumpError).way_out == "use an image that has it"
    assert catch(db.dumper._check, "dump", Exit(1, "x" * 301), kind=DumpError).seen == "dump failed in db: " + "x" * 300
    assert db.dumper._run(["dump"], {}) == Exit(126)  # its site cannot run programs
