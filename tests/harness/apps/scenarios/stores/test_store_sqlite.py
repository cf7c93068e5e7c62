"""SQLite's rows are compared and restored while the application has the file open. The real agent runs as a process of this machine."""

import contextlib
import random
import socket
import sqlite3
import subprocess
import time
from collections import Counter
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.state import sqlite, sqlite_agent
from splitbrain.harness.apps.recording.state.files_agent import FILE
from splitbrain.harness.apps.recording.state.files_helper import Channel, build_command
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from testkit.sql_changes import apply_changes, count_rows

SCHEMA = """CREATE TABLE item (id INTEGER PRIMARY KEY AUTOINCREMENT, n int, note text COLLATE NOCASE);
CREATE TABLE line (id int REFERENCES item, n int, note blob, PRIMARY KEY (n, id)) WITHOUT ROWID;
CREATE TABLE "odd ""bag" (id int, n int, note text);
CREATE VIEW Totals AS SELECT sum(n) FROM item"""
TABLES = ["item", "line", '"odd ""bag"']


class LocalHelper:
    def __init__(self, folder):
        self.folder, self.process = folder, None

    def locate(self):
        return [[str(self.folder), "", ""]]

    def connect(self):
        ours, theirs = socket.socketpair()
        with theirs:
            self.process = subprocess.Popen(build_command(script=sqlite_agent.__file__), stdin=theirs, stdout=theirs)
        return Channel(ours, SimpleNamespace(feed=lambda data: [(1, data)]))

    def close(self):
        if self.process:
            self.process.wait(30)


def open_state(folder):
    present = {f"0/{path.name}": SimpleNamespace(kind=FILE, size=path.stat().st_size) for path in folder.iterdir()}
    tree = SimpleNamespace(versions=SimpleNamespace(present=present), name=str, is_ignored=lambda _: False, leave_to_sqlite=lambda _: None)
    return contextlib.closing(sqlite.SqliteState(tree, LocalHelper(folder)))


@pytest.fixture(params=["DELETE", "WAL"])
def shop(request, tmp_path):
    """The application's open connection, the state at checkpoint 0, and its store."""
    (tmp_path / "picture").write_bytes(bytes(1024))
    with contextlib.closing(sqlite3.connect(tmp_path / "a #1?.db", isolation_level=None, timeout=0)) as connection:
        connection.executescript(f"PRAGMA journal_mode = {request.param}; PRAGMA synchronous = OFF; {SCHEMA}")
        with open_state(tmp_path) as state:
            [store] = state.stores.values()
            state.save(0)
            assert store.take_changes() == []
            yield connection, state, store
        assert connection.execute("PRAGMA journal_mode").fetchone() == (request.param.lower(),)


@pytest.mark.costly
def test_changes_and_jumps_equal_the_tables(shop):
    (connection, state, store), rng = shop, random.Random(1)

    def run(sql):
        cursor = connection.execute(sql)
        return [dict(zip([column[0] for column in cursor.description], row, strict=True)) for row in cursor]

    def read_rows():
        return Counter({(table.strip('"').replace('""', '"'), row): count for (table, row), count in count_rows(run, TABLES).items()})

    dumps, rows, restores = [list(connection.iterdump())], read_rows(), 0
    for _ in range(250):
        table, key, note = rng.choice(TABLES), rng.randrange(6), rng.choice(["a", "A", "é" * 9000])
        if (draw := rng.random()) < 0.06:
            state.save(len(dumps))
            dumps.append(list(connection.iterdump()))
        elif draw < 0.12:
            state.restore(checkpoint := rng.randrange(len(dumps)))
            assert list(connection.iterdump()) == dumps[checkpoint] and store.take_changes() == []
            rows, restores = read_rows(), restores + 1
        elif draw < 0.4:
            apply_changes(rows, store.take_changes())
            assert +rows == read_rows()
        else:
            writes = [f"INSERT OR IGNORE INTO {table} VALUES ({key}, 1, '{note}')", f"UPDATE {table} SET note = '{note}' WHERE id = {key}"]
            connection.execute(rng.choice([*writes, *writes, f"DELETE FROM {table} WHERE id = {key}"]))
    assert restores > 5 and not store.unseen and store.views == {"totals"}
    assert (store.describe_table("line").key, store.describe_table("line").references) == (("n", "id"), {"id": "item"})


@pytest.mark.costly
def test_only_what_is_committed_is_seen_and_an_open_transaction_stops_a_restore(shop, monkeypatch):
    connection, _, store = shop
    connection.executescript("BEGIN; INSERT INTO item VALUES (1, 1, 'a')")
    assert store.take_changes() == []
    connection.execute("COMMIT")
    assert [change.after for change in store.take_changes()] == [{"id": 1, "n": 1, "note": "a"}]
    path = connection.execute("PRAGMA database_list").fetchone()[2]
    image = sqlite_agent.read_image(path)
    monkeypatch.setattr(sqlite_agent, "BUSY_S", 0.01)
    connection.execute("BEGIN IMMEDIATE")
    with pytest.raises(TimeoutError):
        sqlite_agent.write_image(path, image)
    connection.execute("ROLLBACK")


@pytest.mark.costly
def test_the_write_lock_lets_reads_pass_and_ends_by_itself(shop):
    connection, state, store = shop
    begun = time.monotonic()
    state.block_writes(store.service, 0.3)
    assert connection.execute("SELECT count(*) FROM item").fetchall() == [(0,)]
    connection.execute("PRAGMA busy_timeout = 30000")
    connection.execute("INSERT INTO item VALUES (1, 1, 'a')")
    assert time.monotonic() - begun >= 0.3


@pytest.mark.costly_after(1)
def test_changes_of_the_schema_are_named_and_undone(shop):
    connection, state, store = shop
    before = list(connection.iterdump())
    connection.executescript("DROP TABLE line; ALTER TABLE item ADD extra; CREATE VIRTUAL TABLE words USING fts5(text)")
    connection.execute("INSERT INTO words VALUES ('tea')")
    assert [change.table for change in store.take_changes()] == ["words_content"] and store.unseen.keys() == {"line", "item"}
    state.restore(0)
    assert list(connection.iterdump()) == before


@pytest.mark.costly
def test_the_rows_of_a_spatial_index_are_compared(shop):
    connection, _, store = shop
    connection.execute("CREATE VIRTUAL TABLE booked USING rtree(id, first_day, last_day)")
    connection.execute("INSERT INTO booked VALUES (1, 3, 5)")
    assert [(change.table, change.after) for change in store.take_changes()] == [("booked", {"id": 1, "first_day": 3, "last_day": 5})]
    connection.execute("DELETE FROM booked")
    assert [(change.table, change.after) for change in store.take_changes()] == [("booked", None)]
    assert not store.unseen


@pytest.mark.costly
def test_a_large_file_is_left_out_and_a_removed_one_is_not_created(tmp_path, monkeypatch):
    with contextlib.closing(sqlite3.connect(tmp_path / "app.db")) as connection:
        connection.executescript(SCHEMA)
    with open_state(tmp_path) as state:
        state.save(0)
        (tmp_path / "app.db").rename(tmp_path / "moved.db")
        with pytest.raises(RestoreError, match=r"the SQLite database 0/app\.db cannot be saved or restored: No such file"):
            state.restore(0)
    monkeypatch.setattr(sqlite, "MAX_BYTES", 1)
    with open_state(tmp_path) as state:
        assert not state.stores and list(state.left_out) == ["0/moved.db"]


@pytest.mark.costly
def test_a_change_of_letter_case_is_seen_whatever_the_collation(shop):
    connection, _, store = shop
    connection.execute("INSERT INTO item VALUES (1, 1, 'a')")
    store.take_changes()
    connection.execute("UPDATE item SET note = 'A'")
    assert [change.after["note"] for change in store.take_changes()] == ["A"]


@pytest.mark.costly
@pytest.mark.parametrize(
    "schema",
    [
        "CREATE TABLE notes (body text CHECK (JSON_VALID(body) OR body IS NULL))",
        "CREATE TABLE notes (body text); CREATE INDEX by_kind ON notes (json_extract(body, '$.kind'))",
        "CREATE TABLE notes (body text, kind AS (json_extract(body, '$.kind')), size AS (own(body)) STORED)",
        "CREATE TABLE notes (body text COLLATE own CHECK (own(body))); CREATE INDEX by_own ON notes (own(body), body)",
        "CREATE TABLE notes (body text COLLATE own UNIQUE)",
        "CREATE TABLE notes (body text COLLATE own PRIMARY KEY) WITHOUT ROWID",
        "CREATE VIRTUAL TABLE notes USING fts5(body)",
    ],
)
def test_a_schema_with_functions_and_collations_is_read(tmp_path, schema):
    with contextlib.closing(sqlite3.connect(tmp_path / "a.db", isolation_level=None)) as connection:
        connection.create_function("own", 1, len, deterministic=True)
        connection.create_collation("own", lambda first, second: (first < second) - (first > second))
        connection.executescript(f"{schema}; INSERT INTO notes (body) VALUES ('1'), ('3')")
        with open_state(tmp_path) as state:
            [store] = state.stores.values()
            state.save(0)
            store.take_changes()
            connection.execute("INSERT INTO notes (body) VALUES ('2')")
            assert (len(store.take_changes()), store.unseen) == (1, {})
            state.restore(0)
        assert connection.execute("SELECT count(*) FROM notes").fetchone() == (2,)


def test_a_database_that_cannot_be_read_is_named_beforehand(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "a.db")) as connection:
        connection.executescript("CREATE TABLE t (a); PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = sql || ' FUTURE'")
    with open_state(tmp_path) as state:
        assert not state.stores and "malformed" in state.left_out["0/a.db"].why
        assert "less data" not in state.left_out["0/a.db"].hint
        assert "Python" not in state.left_out["0/a.db"].hint, "it was the helper's SQLite that failed"


def test_a_newer_python_is_advised_if_only_the_helper_can_read_a_database(tmp_path, monkeypatch):
    with contextlib.closing(sqlite3.connect(tmp_path / "a.db")) as connection:
        connection.execute("CREATE TABLE t (a)")
    monkeypatch.setattr("splitbrain.harness.apps.recording.state.sqlite.explain_unreadable", lambda image: "malformed database schema")
    with open_state(tmp_path) as state:
        assert not state.stores and "Python" in state.left_out["0/a.db"].hint
