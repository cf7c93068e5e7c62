"""The agent for SQLite reads only committed states, writes whole databases, and says whether an error may pass."""

import contextlib
import io
import os
import sqlite3
import sys
import time
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.apps.recording.state import sqlite_agent
from splitbrain.harness.apps.recording.state.sqlite_agent import apply_patch, make_patch, split_blocks
from tests.harness.apps.recording.state.threaded_agent import replace_module, serve_in_thread

BLOCK = 16_384
NAME = "a %41?#.db"  # each of these means something in a URI
NOT_RUNNING = "its container is not running"


@pytest.fixture
def database(tmp_path):
    """The application's connection."""
    with contextlib.closing(sqlite3.connect(tmp_path / NAME, isolation_level=None, timeout=0, check_same_thread=False)) as database:
        database.executescript("PRAGMA synchronous = OFF; CREATE TABLE t (n); INSERT INTO t VALUES (1)")
        yield database


@pytest.fixture
def ask(monkeypatch, tmp_path):
    """Return a function that sends a request to an agent, and returns the answer without its size, and its data."""
    monkeypatch.setattr(sqlite_agent, "BUSY_S", 0.001)
    with serve_in_thread(monkeypatch, sqlite_agent) as channel:

        def ask(do, data=b"", key=f"1/{NAME}", **fields):
            channel.send({"do": do, "key": key, "roots": [["", "", ""], [str(tmp_path), "", ""]], **fields}, data)
            answer, data = channel.receive()
            del answer["size"]
            return answer, data

        yield ask


def read_rows(image):
    with contextlib.closing(sqlite3.connect(":memory:")) as copy:
        copy.deserialize(image)
        return copy.execute("SELECT n FROM t").fetchall()


@pytest.mark.parametrize(("size", "sizes"), [(0, []), (1, [1]), (BLOCK, [BLOCK]), (2 * BLOCK + 1, [BLOCK, BLOCK, 1])])
def test_an_image_is_split_into_blocks_of_16_kib(size, sizes):
    assert [len(block) for block in split_blocks(bytes(size))] == sizes


@pytest.mark.parametrize(("old", "new", "changed"), [("", "ab", [0, 1]), ("ab", "ab", []), ("ab", "axc", [1, 2]), ("abc", "x", [0])])
def test_a_patch_has_only_the_changed_blocks(old, new, changed):
    old, new = ([letter.encode() * BLOCK for letter in image] for image in (old, new))
    patch = make_patch(old, new)
    assert patch == ({"blocks": len(new), "changed": changed}, b"".join(new[number] for number in changed))
    assert apply_patch(old, *patch) == new


def test_a_patch_that_lacks_a_block_is_refused():
    with pytest.raises(ValueError, match="shorter"):
        apply_patch([b"a", b"b"], {"blocks": 2, "changed": [0, 1]}, b"x")


def test_a_database_is_told_by_its_header_and_a_link_is_not_followed(ask, database, tmp_path):
    (tmp_path / "text").write_bytes(b"SQLite format 3 is text")
    (tmp_path / "link").symlink_to(NAME)
    os.mkfifo(tmp_path / "pipe")
    assert [ask("identify", key=f"1/{name}")[0] for name in (NAME, "text", "pipe")] == [{"is_database": is_so} for is_so in (1, 0, 0)]
    assert ask("identify", key="1/link")[0]["may_pass"] is False


@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_an_open_database_is_read_without_uncommitted_rows_and_written_in_its_journal_mode(ask, database, mode):
    database.executescript(f"PRAGMA journal_mode = {mode}; INSERT INTO t VALUES (2); BEGIN; INSERT INTO t VALUES (3)")
    first = apply_patch([], *ask("read"))
    assert read_rows(b"".join(first)) == [(1,), (2,)] and first[0][18:21] == b"\1\1\0"
    assert ask("read") == ({"blocks": 1, "changed": []}, b"")
    database.execute("COMMIT")
    second = apply_patch(first, *ask("read"))
    assert read_rows(b"".join(second)) == [(1,), (2,), (3,)]
    patch, data = make_patch(second, first)
    assert ask("write", data, **patch) == ({}, b"")
    assert database.execute("SELECT n FROM t").fetchall() == [(1,), (2,)]
    assert database.execute("PRAGMA journal_mode").fetchone() == (mode,)
    assert read_rows(b"".join(apply_patch(first, *ask("read")))) == [(1,), (2,)]


def test_a_write_builds_on_the_image_that_was_last_sent_in_either_direction(ask, database):
    first = apply_patch([], *ask("read"))
    database.execute("INSERT INTO t VALUES (2)")
    patch, data = make_patch(apply_patch(first, *ask("read")), first)
    ask("write", data, **patch)
    database.execute("INSERT INTO t VALUES (3)")
    assert ask("write", blocks=1, changed=[]) == ({}, b"")
    assert database.execute("SELECT n FROM t").fetchall() == [(1,)]


@pytest.mark.parametrize(("age_ns", "reads"), [(2 * 10**9, 1), (2 * 10**9 - 1, 3)])
def test_a_database_with_the_same_status_is_read_again_only_while_it_is_recent(ask, database, tmp_path, monkeypatch, age_ns, reads):
    replace_module(monkeypatch, sqlite_agent, time, time_ns=lambda: (tmp_path / NAME).stat().st_ctime_ns + age_ns)
    monkeypatch.setattr(sqlite_agent, "read_image", read_image := MagicMock(wraps=sqlite_agent.read_image))
    assert [ask("read")[0]["changed"] for _ in range(3)] == [[0], [], []]
    assert read_image.call_count == reads


def test_a_commit_that_changes_only_the_write_ahead_log_is_seen(ask, database, monkeypatch):
    replace_module(monkeypatch, sqlite_agent, time, time_ns=lambda: time.time_ns() + 60 * 10**9)
    database.executescript("PRAGMA journal_mode = wal; INSERT INTO t VALUES (2)")
    first = apply_patch([], *ask("read"))
    database.execute("INSERT INTO t VALUES (3)")
    assert read_rows(b"".join(apply_patch(first, *ask("read")))) == [(1,), (2,), (3,)]


def test_a_lock_blocks_writes_but_not_reads_for_the_given_time(ask, database, monkeypatch):
    seen = []

    def try_during_the_lock(seconds):
        seen.extend([seconds, database.execute("SELECT n FROM t").fetchall()])
        try:
            database.execute("INSERT INTO t VALUES (2)")
        except sqlite3.OperationalError as error:
            seen.append(str(error))

    replace_module(monkeypatch, sqlite_agent, time, sleep=try_during_the_lock)
    assert ask("lock", seconds=7) == ({}, b"")
    ask("identify")  # it is answered only after the lock has ended
    assert seen == [7, [(1,)], "database is locked"]
    assert database.execute("INSERT INTO t VALUES (2)").rowcount == 1


def test_a_lock_of_the_application_may_pass(ask, database):
    ask("read")
    database.execute("BEGIN IMMEDIATE")
    assert ask("write", blocks=1, changed=[])[0] == {"error": "a transaction of the application keeps it locked", "may_pass": True}
    database.executescript("BEGIN EXCLUSIVE")
    assert ask("read")[0] == {"error": "database is locked", "may_pass": True}


@pytest.mark.parametrize(
    ("do", "key", "error", "may_pass"),
    [
        ("read", "0/a.db", NOT_RUNNING, True),
        ("read", "1/sub/missing", "No such file or directory", False),
        ("lock", "1/missing", "unable to open database file", False),
        ("read", "1/sub/text", "file is not a database", False),
    ],
)
def test_only_a_stopped_container_may_pass_and_no_database_is_created(ask, tmp_path, do, key, error, may_pass):
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub/text").write_text("text" * 200)
    assert ask(do, key=key) == ({"error": error, "may_pass": may_pass}, b"")
    assert os.listdir(tmp_path) == ["sub"]


@pytest.mark.parametrize("data", [b"", b'{"size": 0}', b'{"size": 2}\nx'])
def test_a_request_that_was_cut_off_is_not_carried_out(monkeypatch, data):
    streams = replace_module(monkeypatch, sqlite_agent, sys, stdin=SimpleNamespace(buffer=io.BytesIO(data)), stdout=MagicMock())
    sqlite_agent.serve()
    assert streams.stdout.mock_calls == []


@pytest.fixture
def calls(monkeypatch, tmp_path):
    """The system calls with which the agent changes its root. The process in `tmp_path` belongs to the container id-web."""
    calls = MagicMock(**{"open.return_value": 9})
    replace_module(monkeypatch, sqlite_agent, os, open=calls.open, chroot=calls.chroot, fchdir=calls.fchdir, close=calls.close)
    (tmp_path / "cgroup").write_text("0::/docker/id-web\n")
    return calls


def test_a_containers_root_is_entered_for_one_request(calls, tmp_path):
    with sqlite_agent.enter([[f"{tmp_path}/root", "id-web", "srv"]], "0/srv/a.db") as path:
        calls.use(path)
    entering = [call.open("/", os.O_RDONLY), call.chroot(f"{tmp_path}/root")]
    assert calls.mock_calls == [*entering, call.use("/srv/a.db"), call.fchdir(9), call.chroot("."), call.close(9)]


def test_a_process_that_has_taken_over_a_containers_pid_is_not_entered(calls, tmp_path):
    with pytest.raises(ConnectionError, match=f"^{NOT_RUNNING}$"), sqlite_agent.enter([[f"{tmp_path}/root", "id-db", ""]], "0/a.db"):
        pass
    assert calls.mock_calls == []
