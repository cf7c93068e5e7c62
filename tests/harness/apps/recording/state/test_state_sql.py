"""Checkpoints of a real PostgreSQL, MariaDB and MySQL, compared with the dumps of pg_dump and mariadb-dump."""

import contextlib
import multiprocessing
import os
import random
import signal
import threading
from functools import partial

import pytest

from splitbrain.harness.apps.recording.state import sql
from splitbrain.harness.apps.recording.state.project import call_patiently
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.scenarios.stores import ledger, mysql_table, postgres_database
from splitbrain.harness.core.errors import SetupError
from testkit import servers
from testkit.sql_changes import connect, count_rows, kill_mysql_sessions
from testkit.sql_states import build_site, check_jumps, run_client
from tests.harness.apps.recording.state import restored_servers
from tests.harness.apps.recording.state.restored_servers import MODULES, TABLES, VALUES

pytestmark = [pytest.mark.slow, pytest.mark.cluster]
address, server = restored_servers.address, restored_servers.server
OBSTACLES = {  # what creates one, what removes it, and the refusal
    "postgres": [
        ("SELECT lo_create(7)", "SELECT lo_unlink(7)", "has large objects in the database shop"),
        ("ALTER TABLE item ADD CONSTRAINT c CHECK (n > 1) NOT VALID", "ALTER TABLE item DROP CONSTRAINT c", "NOT VALID constraint c"),
        ("SELECT pg_create_physical_replication_slot('far')::text", "SELECT pg_drop_replication_slot('far')::text", "replication slot far"),
    ],
    "mariadb": [
        ("CREATE TABLE past (id int) WITH SYSTEM VERSIONING", "DROP TABLE past", "shop.past with system versioning"),
        ("CREATE TABLE merged (id int) ENGINE MERGE", "DROP TABLE merged", "shop.merged with the engine MRG_MyISAM"),
        ("CHANGE MASTER TO master_host = '127.0.0.1'", "RESET REPLICA ALL", "receive rows from another server"),
    ],
    "mysql": [
        ("CREATE TABLE merged (id int) ENGINE MERGE", "DROP TABLE merged", "shop.merged with the engine MRG_MYISAM"),
        ("CHANGE REPLICATION SOURCE TO source_host = '127.0.0.1'", "RESET REPLICA ALL", "receive rows from another server"),
    ],
}


@pytest.mark.parametrize(("seed", "max_changed_rows"), [(1, 10_000), (2, 2)])
def test_random_jumps_equal_the_dumps(server, monkeypatch, seed, max_changed_rows):
    chores = ["TRUNCATE bag", "TRUNCATE line", "TRUNCATE flat", "TRUNCATE parted"]
    chores += ["VACUUM FULL item", "TRUNCATE item RESTART IDENTITY CASCADE"] if server.target == "postgres" else ["ALTER TABLE item FORCE"]
    state = server.begin()
    if max_changed_rows == 2:  # the observer misses most changes, and reports none of those
        for module in (ledger, mysql_table, postgres_database):
            monkeypatch.setattr(module, "MAX_CHANGED_ROWS", max_changed_rows)
    assert check_jumps(random.Random(seed), state, server.run, server.dump, TABLES, 250, chores, max_changed_rows > 2) > 5


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_values_come_back_exactly(server, key):
    values, table = VALUES[server.product], '"Odd ""%s"' if server.target == "postgres" else "`Odd ``%s`"
    server.run(f"CREATE TABLE {table} (id int {key}, {', '.join(f'c{place} {kind}' for place, kind in enumerate(values))})")
    cells = [(place, value) for place, listed in enumerate(values.values()) for value in listed]
    inserts = [f"INSERT INTO {table} (id, c{place}) VALUES ({row}, {value})" for row, (place, value) in enumerate(cells)]
    floats = f"SELECT id, c1 * 1e0 AS exact FROM {table} WHERE c1 < 1e30 ORDER BY id"  # MariaDB's dump has six digits of them
    server.run(*inserts)
    before, state = (server.dump(), server.run(floats)), server.begin()
    server.run(f"TRUNCATE {table}")
    state.restore(0)  # from the copy
    assert (server.dump(), server.run(floats)) == before
    server.run(f"UPDATE {table} SET id = id + 100")
    state.save(1)
    moved = server.dump(), server.run(floats)
    for checkpoint, expected in ((0, before), (1, moved), (0, before)):  # from the observer's images
        state.restore(checkpoint)
        assert (server.dump(), server.run(floats)) == expected


def test_a_restore_is_not_reported_and_a_checkpoint_hides_nothing(server, monkeypatch):
    state = server.begin()
    server.run("INSERT INTO item (id) VALUES (7), (8), (9)")
    state.save(1)
    assert sorted(change.key for change in state.take_changes()) == [(7,), (8,), (9,)]
    for module in (ledger, mysql_table, postgres_database):
        monkeypatch.setattr(module, "MAX_CHANGED_ROWS", 1)
    state.restore(0)
    server.run("UPDATE item SET n = 5 WHERE id = 3")
    assert ([(change.before["n"], change.after["n"]) for change in state.take_changes()], state.unseen) == ([(3, 5)], {})


def test_an_open_transaction_is_awaited_and_a_stuck_one_ended(server, monkeypatch):
    before, state, late, reader = server.dump(), server.begin(), server.connect(), server.connect()
    late("BEGIN", "INSERT INTO bag VALUES (7, 7, 'late')")
    (timer := threading.Timer(0.4, late, ["COMMIT"])).start()
    state.restore(0)
    timer.join()
    assert server.dump() == before
    monkeypatch.setattr(sql, "TRANSACTION_WAIT_S", 1.0)
    late("BEGIN", "DELETE FROM item")
    state.restore(0)
    with pytest.raises(Exception, match=r"(?i)terminating|lost|gone|killed"):
        late("COMMIT")
    reader("BEGIN", "SELECT * FROM bag")  # a transaction that only reads is left alone
    server.run("DELETE FROM bag")
    state.restore(0)
    reader("COMMIT")
    assert server.dump() == before


def test_changes_while_the_connections_were_lost(server):
    before, state = server.dump(), server.begin()
    if server.target == "postgres":
        server.run("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'splitbrain'")
    else:
        kill_mysql_sessions(server.run, "app")
    server.run("DELETE FROM item WHERE id = 1")
    changed = server.dump()
    call_patiently("db", partial(state.save, 1))
    for checkpoint, expected in ((0, before), (1, changed)):
        state.restore(checkpoint)
        assert server.dump() == expected


def test_changes_of_the_schema_are_named_and_nothing_is_written_without_its_table(server):
    before, state = server.dump(), server.begin()
    server.run("CREATE INDEX quick ON item (n)")
    state.save(1)
    assert "the index" in state.explain_unrestorable(0, 1) and "was created, which is not undone" in state.explain_unrestorable(0, 1)
    server.run("DROP INDEX quick" + " ON item" * (server.target == "mariadb"), "DELETE FROM item WHERE id = 1", "ALTER TABLE bag ADD x int")
    state.save(2)
    altered = server.dump()
    assert state.explain_unrestorable(0, 2) == "the table bag in db/shop was changed, which is not undone"
    with pytest.raises(RestoreError, match="the table bag in db/shop has other columns now"):
        state.restore(0)
    assert server.dump() == altered
    server.run("DROP TABLE bag")
    with pytest.raises(RestoreError, match="the table bag in db/shop was dropped or renamed"):
        state.restore(0)
    server.run("CREATE TABLE bag (id int, n int, note text)", "CREATE TABLE extra (id int)", "INSERT INTO extra VALUES (1)")
    assert state.finish() == []
    assert server.dump() == before


def test_a_database_that_was_not_asked_about_is_left_alone(server):
    server.site_changes["run_program"] = None  # with a complete copy, the user is asked about new databases too
    state = server.begin()
    name, tables = {"postgres": ("PostgreSQL", 7), "mariadb": ("MariaDB", 5), "mysql": ("MySQL", 5)}[server.product]
    assert state.describe()[-1].startswith(f"the {name} database shop in db ({tables} tables)")
    server.run("CREATE DATABASE young")
    with contextlib.closing(connect(server.target, server.port, "young")) as run:
        run("CREATE TABLE kept (id int)", "INSERT INTO kept VALUES (1)")
        state.save(1)
        assert state.finish() == ["the database young in db was created, which is not undone"]
        assert run("SELECT * FROM kept") == [{"id": 1}]


def die_in_a_restore(target, port, folder):
    state, run = MODULES[target].open_state(build_site(target, port)), connect(target, port)
    state.begin(folder)
    run("DELETE FROM item WHERE id = 1", "INSERT INTO item (id) VALUES (9)", "INSERT INTO line (id) VALUES (9)", "TRUNCATE bag")
    builder = "_build_insert" if target == "postgres" else "build_inserts"  # after rows were deleted, and triggers dropped
    setattr(MODULES[target], builder, lambda *_: os.kill(os.getpid(), signal.SIGKILL))
    state.restore(0)


def test_recovery_after_a_kill_in_the_middle_of_a_restore(server, tmp_path_factory):
    before, saved = server.dump(), tmp_path_factory.mktemp("saved")
    process = multiprocessing.get_context("fork").Process(target=die_in_a_restore, args=(server.target, server.port, server.folder))
    process.start()
    process.join()
    assert process.exitcode == -signal.SIGKILL
    server.run("UPDATE item SET note = 'after the kill' WHERE id = 2", "INSERT INTO flat (id) VALUES (1)")
    recovery, found, rows = server.recover(), server.dump(), count_rows(server.run, TABLES)
    lines = recovery.describe_changes()
    assert "the table item in db/shop: 2 rows new or changed, 2 gone or changed" in lines
    assert any("dropped by an interrupted restore" in line for line in lines) == (server.target == "mariadb")
    recovery.save_current(saved)
    assert server.dump() == found
    assert recovery.restore() == [] and server.dump() == before
    client = ["psql", "-v", "ON_ERROR_STOP=1", "shop"] if server.target == "postgres" else ["mariadb", "--comments"]
    run_client(server.target, server.port, *client, script=(saved / "shop.sql").read_bytes())
    assert count_rows(server.connect(), TABLES) == rows  # loading a table has ended the first session
    assert server.recover().restore() == [] and server.dump() == before


def test_a_damaged_copy_overwrites_nothing(server):
    server.site_changes["run_program"] = None
    server.begin().close()
    (server.folder / sql.ROWS).write_bytes((server.folder / sql.ROWS).read_bytes()[:-3])
    server.run("DELETE FROM item", "DELETE FROM bag")
    found = server.dump()
    with pytest.raises(RestoreError, match="is damaged"):
        server.recover().restore()
    assert server.dump() == found


def test_refusals(server, monkeypatch):
    with pytest.raises(SetupError, match=r"db has a client outside the project \(\w+ at 127.0.0.1\). Nothing was touched"):
        server.open(is_inside=lambda host: host == "localhost")  # MySQL's event scheduler
    if server.target == "postgres":
        server.run("DROP USER IF EXISTS clerk", f"CREATE USER clerk PASSWORD '{servers.PASSWORD}' IN ROLE pg_read_all_data")
    else:
        server.run(f"CREATE USER IF NOT EXISTS clerk IDENTIFIED BY '{servers.PASSWORD}'", "GRANT ALL ON shop.* TO clerk")
    with pytest.raises(SetupError, match=r"db cannot be restored by clerk, who (is not a superuser|lacks the global privilege SELECT)"):
        server.open(user="clerk")
    monkeypatch.setattr(sql, "MAX_COPIED_ROWS", 4)
    with pytest.raises(RestoreError, match="db holds more than 4 rows"):
        server.begin()
    for create, drop, problem in OBSTACLES[server.product]:
        server.run(create)
        with pytest.raises(SetupError, match=problem):
            server.open()
        server.run(drop)


def test_a_client_from_outside_that_comes_later_stops_a_restore(server):
    inside = {"127.0.0.1", "localhost", ""}
    (state := server.open(is_inside=inside.__contains__)).begin(server.folder)
    server.run("DELETE FROM line")
    inside.remove("127.0.0.1")
    with pytest.raises(RestoreError, match="a client outside the project"):
        state.finish()
    assert server.run("SELECT * FROM line") == []


@pytest.mark.parametrize("address", MODULES, indirect=True)  # MySQL has no sequences
def test_sequences_with_blocks_and_caches(server):
    is_postgres = server.target == "postgres"
    server.run("CREATE SEQUENCE cached CACHE 20", *["CREATE SEQUENCE blocks INCREMENT 50"] * is_postgres)
    draw = "SELECT nextval('{}') AS id" if is_postgres else "SELECT nextval({}) AS id"
    state = server.begin()
    assert server.run(draw.format("cached")) == [{"id": 1}]
    state.restore(0)
    assert server.run(draw.format("cached")) == [{"id": 1}]
    if is_postgres:
        server.run(draw.format("blocks"))
        assert state.finish() == ["the counter of blocks in db/shop has advanced, which only leaves a gap in its ids"]
        assert server.run(draw.format("blocks")) == [{"id": 51}]


def test_a_copy_with_only_the_files_of_an_earlier_release(server):
    server.site_changes["run_program"] = None
    before = server.dump()
    server.begin().close()
    for path in server.folder.iterdir():
        if path.name not in ("rows", "index"):
            path.unlink()
    server.run("DELETE FROM item")
    assert server.recover().restore() == [] and server.dump() == before
