"""Checkpoints of a plain folder through the real agent, compared with a walk of the whole folder."""

import contextlib
import fcntl
import itertools
import os
import random
import shutil
import socket
import sqlite3
import stat
import subprocess
import sys
import tarfile

import pytest

from splitbrain.harness.apps.recording.state.files import FilesRecovery, FilesState
from splitbrain.harness.apps.recording.state.files_helper import Channel, build_command
from splitbrain.harness.apps.recording.state.files_roots import NOT_DATA, Root
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.clusters.docker.engine.streams import FrameParser
from splitbrain.harness.core.errors import SetupError
from testkit.url_servers import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the agent runs on Linux")
NAMES = ["a", "b", "a b\n", os.fsdecode(b"\xff")]


class LocalHelper:
    """Runs the agent as a child process. Every process counts as the service web, since "/" is in each one's control group."""

    def __init__(self, base, excluded=()):
        self.base, self.roots, self.containers = base, [Root("volume", "data", "", "web:/data", excluded)], {"/": "web"}
        self.process, self.halted, self.on_halt, self.max_watches, self.no_restart = None, [], lambda: None, 30_000, ""

    def connect(self):
        ours, theirs = socket.socketpair()
        command = [each.replace("30_000", str(self.max_watches)) for each in build_command(sys.executable)]
        with theirs:
            self.process = subprocess.Popen(command, stdin=theirs, stdout=theirs)
        return Channel(ours, FrameParser(terminal=True))

    def locate(self):
        return [[str(self.base), "", ""]]

    def explain_no_restart(self, container):
        return self.no_restart

    @contextlib.contextmanager
    def halt(self, containers):
        self.halted += containers
        self.on_halt()
        yield

    def close(self):
        if self.process:
            self.process.wait()


@pytest.fixture
def data(tmp_path):
    for name in ("data", "journal", "outside"):
        (tmp_path / name).mkdir()
    (tmp_path / "outside" / "a").write_text("not ours")
    return tmp_path / "data"


@contextlib.contextmanager
def begin(helper):
    with contextlib.closing(FilesState(helper)) as state:
        state.begin(helper.base.parent / "journal")
        yield state


def read_all(base):
    found, names = {}, {}
    for path in [base, *(base / parent / name for parent, folders, files in os.walk(base) for name in folders + files)]:
        status = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.read_bytes() if path.is_file() else None
        attributes = {name: os.getxattr(path, name, follow_symlinks=False) for name in os.listxattr(path, follow_symlinks=False)}
        (same := names.setdefault(status.st_ino, set())).add(path)
        found[path] = status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, content, attributes, same
    return found


def write_randomly(base, rng, save):
    def choose():
        path = base / rng.choice(NAMES)
        while path.is_dir() and not path.is_symlink() and rng.random() < 0.75:
            path /= rng.choice(NAMES)
        return path

    def overwrite():  # with the same size and time
        status = path.stat()
        path.write_bytes(rng.randbytes(status.st_size))
        os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))

    path, other = choose(), choose()
    changes = [path.unlink, lambda: path.rename(other), lambda: rng.random() < 0.3 and shutil.rmtree(path)]
    changes += [lambda: os.chown(path, 0, 7, follow_symlinks=False)] * (os.geteuid() == 0)
    if not path.is_symlink():
        changes += [path.mkdir] * 3 + [lambda: path.write_bytes(rng.randbytes(rng.choice([0, 9, 9, 9, 99, 1_100_000])))] * 2
        changes += [overwrite, lambda: os.truncate(path, rng.choice([3, 1 << 20])), lambda: os.setxattr(path, "user.a b", rng.randbytes(3))]
        changes += [lambda: path.chmod(rng.choice([0o700, 0o4755, 0o2770])), lambda: (os.link(path, other), save())]
        changes += [lambda: path.symlink_to(rng.choice([base.parent / "outside", base.parent / "outside" / "a", "..", "none"]))]
    with contextlib.suppress(OSError):
        rng.choice(changes)()


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "max_watches"), [(0, 999), (1, 999), (2, 2)])
def test_random_jumps(data, seed, max_watches):
    rng, helper, outside = random.Random(seed), LocalHelper(data), read_all(data.parent / "outside")
    helper.max_watches = max_watches
    for _ in range(60):
        write_randomly(data, rng, lambda: None)
    copies = [read_all(data)]

    def save():
        state.save(len(copies))
        copies.append(read_all(data))

    with begin(helper) as state:
        for _ in range(40):
            for _ in range(rng.choice([0, 1, 3, 30])):
                write_randomly(data, rng, save)
            if rng.random() < 0.5:
                save()
            else:
                state.restore(at := rng.randrange(len(copies)))
                assert read_all(data) == copies[at]
        assert state.finish() == [] and read_all(data) == copies[0] and read_all(data.parent / "outside") == outside


@pytest.mark.costly
def test_a_folder_that_becomes_a_link_during_a_restore_is_not_followed(data):
    (data / "folder").mkdir()
    (data / "folder" / "a").write_text("ours")
    os.link(data.parent / "outside" / "a", data / "shared")
    with begin(LocalHelper(data)) as state:
        (data / "folder" / "a").write_text("changed")
        (data / "shared").write_text("written by the application")
        write = state._tree.write

        def swap_and_write(*arguments):
            shutil.rmtree(data / "folder")
            (data / "folder").symlink_to(data.parent / "outside")
            write(*arguments)

        state._tree.write = swap_and_write
        with pytest.raises(RestoreError, match="web:/data/folder/a cannot be saved or restored"):
            state.restore(0)
        state._tree.write = write
        state.restore(0)
    assert [(data / name).read_text() for name in ("folder/a", "shared")] == ["ours", "not ours"]
    assert (data.parent / "outside" / "a").read_text() == "written by the application"


@pytest.mark.costly
def test_unchanged_files_are_neither_read_nor_written(data):
    for number in range(300):
        (data / str(number)).write_bytes(os.urandom(10_000))
    with begin(helper := LocalHelper(data)) as state:

        def count_reads():
            with open(f"/proc/{helper.process.pid}/io") as file:
                return int(file.readline().split()[1])

        before, inode = count_reads(), (data / "2").stat().st_ino
        (data / "1").write_text("changed")
        state.save(1)
        state.restore(0)
        assert count_reads() - before < 1_000_000 and (data / "2").stat().st_ino == inode


@pytest.mark.costly
def test_open_databases_are_restored_only_at_the_end_and_logs_never(data):
    for name in ("index/segments", "server"):
        (data / name).mkdir(parents=True)
    helper = LocalHelper(data, excluded=("server",))
    with contextlib.ExitStack() as running:
        database = running.enter_context(contextlib.closing(sqlite3.connect(data / "shop.db", isolation_level=None)))
        database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (n); INSERT INTO t VALUES (1)")
        log = running.enter_context(open(data / "web.log", "ab", buffering=0))
        fcntl.flock(running.enter_context(open(data / "index" / "LOCK", "w")), fcntl.LOCK_EX)
        with begin(helper) as state:
            assert state.notes == ["these logs are open, and are not restored: web:/data/web.log"]
            assert "the SQLite file web:/data/shop.db, only at the end and with a restart of web" in state.describe()
            log.write(b"line")
            for name in ("upload", "server/table"):
                (data / name).write_text("new")
            database.execute("SELECT * FROM t").fetchall()
            state.save(1)
            database.execute("INSERT INTO t VALUES (2)")
            state.save(2)
            (data / "index" / "segments" / "1").write_text("new")
            state.save(3)
            assert state.explain_unrestorable(0, 1) == ""
            assert "the SQLite file web:/data/shop.db, which web keeps open" in state.explain_unrestorable(1, 2)
            assert "the locked folder web:/data/index," in state.explain_unrestorable(2, 3)
            state.restore(0)
            assert not (data / "upload").exists() and (data / "index" / "segments" / "1").exists() and not helper.halted
            assert database.execute("SELECT * FROM t").fetchall() == [(1,), (2,)]
            helper.on_halt = running.close
            assert state.finish() == [] and helper.halted == ["/"]
    with contextlib.closing(sqlite3.connect(data / "shop.db")) as database:
        assert database.execute("SELECT * FROM t").fetchall() == [(1,)]
    assert not os.listdir(data / "index" / "segments") and (data / "web.log").read_text() == "line" and (data / "server" / "table").exists()


@pytest.mark.costly
def test_a_holder_that_cannot_be_restarted_is_refused(data):
    helper = LocalHelper(data)
    with open(data / "ledger", "w"):
        helper.no_restart = "it removes itself"
        with pytest.raises(SetupError, match="the file web:/data/ledger can be restored only with a restart of web, but it removes itself"):
            FilesState(helper)
        helper.containers = {}
        with pytest.raises(SetupError, match="a process outside the project has the file web:/data/ledger open"):
            FilesState(helper)


@pytest.mark.slow
def test_heal_after_a_kill_in_the_middle_of_a_restore(data):
    for name in "abc":
        (data / name).write_bytes(os.urandom(3 << 20))
    original, journal, saved = read_all(data), data.parent / "journal", data.parent / "saved"
    with begin(helper := LocalHelper(data)) as state:
        for name in "abc":
            (data / name).unlink()
        state.save(1)
        send, chunks = state._tree._channel.send, itertools.count(1)

        def send_or_kill(message, chunk=b""):
            send(message, chunk)
            if chunk and next(chunks) == 4:  # the first one of b
                wait_until(lambda: (data / "a").exists() and (data / ".splitbrain-restoring").exists())
                helper.process.kill()

        state._tree._channel.send = send_or_kill
        with pytest.raises(ConnectionError):
            state.restore(0)
    (data / "later").write_text("kept")
    (data / "later").chmod(0o640)
    with contextlib.closing(FilesRecovery(journal, lambda roots: LocalHelper(data))) as recovery:
        assert recovery.describe_changes() == ["web:/data: paths: 2 added, 1 changed, 2 removed"]
        saved.mkdir()
        recovery.save_current(saved)
        assert recovery.restore() == [] and read_all(data) == original and recovery.describe_changes() == []
    with tarfile.open(saved / "files.tar") as tar:
        assert tar.extractfile("web/data/later").read() == b"kept" and stat.S_IMODE(tar.getmember("web/data/later").mode) == 0o640
    (data / "a").write_text("changed")
    (data / "later").touch()
    os.truncate(journal / "contents", 99)
    with contextlib.closing(FilesRecovery(journal, lambda roots: LocalHelper(data))) as recovery:
        with pytest.raises(RestoreError, match="is damaged"):
            recovery.restore()
        assert (data / "later").exists()


def test_what_is_data_in_a_containers_own_file_system():
    data = ["/home/git/data", "/app/media", "/usr/share/redmine/files/2026", "/usr/src/app/storage", "/var/lib/gitea", "/library"]
    other = ["/tmp/a", "/app/__pycache__", "/usr/local/lib/python3", "/home/git/.ssh", "/app/var/cache/x", "/var/log", "/app/puma.pid"]
    assert list(filter(NOT_DATA.match, data + other)) == other


@pytest.mark.costly
def test_tar_loads_the_complete_copy(data):
    rng = random.Random(0)
    for _ in range(200):
        write_randomly(data, rng, lambda: None)
    original = read_all(data)
    with begin(LocalHelper(data)):
        shutil.rmtree(data)
    subprocess.run(["tar", "--xattrs", "--delay-directory-restore", "-xpf", "journal/0.tar"], cwd=data.parent, check=True)
    assert read_all(data) == original


@pytest.mark.costly
@pytest.mark.parametrize("way", ["finish", "heal"])
def test_a_new_container_takes_the_place_of_a_holder(data, way):
    helper = LocalHelper(data)
    with open(data / "ledger", "wb", buffering=0) as ledger, begin(helper) as state:
        ledger.write(b"new")
        helper.containers = {":/": "web"}
        if way == "finish":
            assert state.finish() == []
        else:
            state.close()
            with contextlib.closing(FilesRecovery(data.parent / "journal", lambda roots: helper)) as recovery:
                assert recovery.restore() == []
    assert helper.halted == [":/"] and (data / "ledger").read_bytes() == b""


@pytest.mark.slow
@pytest.mark.parametrize("marker", ["PG_VERSION", "ibdata1", "WiredTiger", "meta.properties"])
def test_the_folder_of_a_server_is_never_written(data, marker):
    (data / "db").mkdir()
    (data / "db" / marker).touch()
    with begin(LocalHelper(data)) as state:
        (data / "db" / "table").touch()
        (data / "upload").touch()
        state.restore(0)
        assert state.finish() == [] and (data / "db" / "table").exists() and not (data / "upload").exists()
        assert state.notes == [f"files in web:/data/db are not restored, since {marker} marks it as the folder of a server"]


@pytest.mark.costly
def test_a_server_that_starts_during_the_run_must_be_stopped_first(data):
    with begin(helper := LocalHelper(data)) as state:
        (data / "db").mkdir()
        (data / "db" / "PG_VERSION").touch()
        with open(data / "db" / "table", "w"):
            state.restore(0)
            (data / "upload").touch()
            with pytest.raises(RestoreError, match="web:/data/db is the folder of a running server"):
                state.finish()
            assert (data / "db" / "PG_VERSION").exists() and not (data / "upload").exists() and not helper.halted
        assert state.finish() == [] and not os.listdir(data)


@pytest.mark.costly
def test_a_file_that_cannot_come_back_costs_only_itself(data):
    contents = data.parent / "journal" / "contents"
    for name in "abc":
        (data / name).write_text(f"text of {name}")
    with begin(LocalHelper(data)) as state:
        for name in "abc":
            (data / name).unlink()
        contents.write_bytes(contents.read_bytes().replace(b"text of b", b"text of x"))
        with pytest.raises(RestoreError, match="1 path could not be put back, such as web:/data/b"):
            state.finish()
    assert sorted(os.listdir(data)) == ["a", "c"]


@pytest.mark.costly
def test_a_new_log_is_named_and_is_no_loss(data):
    with begin(LocalHelper(data)) as state:
        (data / "new").mkdir()
        with open(data / "new" / "web.log", "w"):
            folder, log = state.finish()
    assert "the new folder web:/data/new remains" in folder and "web:/data/new/web.log" in log
