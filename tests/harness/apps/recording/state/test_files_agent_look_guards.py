"""The agent for files reports every change below its roots, and reads neither more than it must nor anything outside."""

import ctypes
import errno
import hashlib
import io
import os
import stat
import sys
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.state import files_agent
from splitbrain.harness.apps.recording.state.files_agent import Entry
from splitbrain.harness.apps.recording.state.files_tree import decode_entry
from tests.harness.apps.recording.state.threaded_agent import replace_module, serve_in_thread

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the agent runs on Linux")
MIB = 1 << 20


def digest(data):
    return hashlib.sha256(data).hexdigest()[:40]


class Agent:
    """After a look, `chunks` are the contents that it sent, and `opened` the names that it opened."""

    def __init__(self, channel, base):
        self.channel, self.base, self.roots = channel, base, [[str(base), "", ""]]
        self.chunks, self.opened, self.age_s = [], [], 60

    def call(self, **request):
        self.channel.send({"roots": self.roots, **request})
        answers = []
        while not (answer := self.channel.receive())[0].pop("end", False):
            answers.append(answer)
        del answer[0]["size"]
        return answers, answer[0]

    def try_look(self, **options):
        self.opened.clear()
        return self.call(**{"do": "look", "all": False, "contents": "digests", "ignored": "", "unread": ""} | options)

    def look(self, **options):
        answers, problem = self.try_look(**options)
        assert problem == {}
        self.chunks = [(message["chunk"], data) for message, data in answers if "chunk" in message]
        return {message["key"]: message["entry"] and decode_entry(message["entry"]) for message, _ in answers if "key" in message}

    def look_at_contents(self, **options):
        """Return the content of each reported file or link, and None for what is gone."""
        return {key: entry and entry.content for key, entry in self.look(**options).items() if not entry or entry.kind != "folder"}


@pytest.fixture
def system(monkeypatch):
    """The agent's `os`, on a file system without extended attributes."""

    def refuse(descriptor):
        raise OSError(errno.ENOTSUP, "not supported")

    return replace_module(monkeypatch, files_agent, os, listxattr=refuse)


@pytest.fixture
def libc(monkeypatch):
    """The agent's C library. Its inotify descriptor is closed in the end, since a user may have only a few."""
    real = ctypes.CDLL(None)
    descriptors = []

    def open_inotify(flags):
        descriptors.append(real.inotify_init1(flags))
        return descriptors[-1]

    libc = SimpleNamespace(inotify_init1=open_inotify, inotify_add_watch=real.inotify_add_watch, inotify_rm_watch=real.inotify_rm_watch)
    libc.count_watches = lambda: files_agent.read_text(f"/proc/self/fdinfo/{descriptors[0]}").count("inotify wd")
    monkeypatch.setattr(files_agent, "ctypes", SimpleNamespace(CDLL={None: libc}.get))
    yield libc
    for descriptor in descriptors:
        os.close(descriptor)


@pytest.fixture
def agent(monkeypatch, tmp_path, system, libc):
    """An agent on the folder `data` with the files a and sub/b, to which every file seems `age_s` old."""
    (tmp_path / "data/sub").mkdir(parents=True)
    (tmp_path / "data/a").write_bytes(b"A")
    (tmp_path / "data/sub/b").write_bytes(b"B")
    with serve_in_thread(monkeypatch, files_agent) as channel:
        agent = Agent(channel, tmp_path / "data")
        system.open = lambda name, *rest, **options: agent.opened.append(name) or os.open(name, *rest, **options)
        replace_module(monkeypatch, files_agent, time, time_ns=lambda: time.time_ns() + agent.age_s * 10**9)
        yield agent


def describe(path, kind, size=0, content=()):
    status = path.lstat()
    return Entry(kind, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid, status.st_mtime_ns, size, content, (), "")


def test_files_folders_and_links_are_described_and_nothing_else(agent):
    base = agent.base
    (base / "link").symlink_to("sub")
    os.mkfifo(base / "pipe")
    assert agent.look() == {
        "0": describe(base, "folder"),
        "0/a": describe(base / "a", "file", 1, (digest(b"A"),)),
        "0/link": describe(base / "link", "link", 0, ("sub",)),
        "0/sub": describe(base / "sub", "folder"),
        "0/sub/b": describe(base / "sub/b", "file", 1, (digest(b"B"),)),
    }
    assert agent.chunks == []


def test_extended_attributes_are_described_without_the_one_that_selinux_sets(agent, system):
    system.listxattr = lambda descriptor: ["user.z", "security.selinux", "user.a b"] if os.fstat(descriptor) else []
    system.getxattr = lambda descriptor, name: os.fstat(descriptor) and name[-1].encode()
    assert {entry.attributes for entry in agent.look().values()} == {("Yg== user.a b", "eg== user.z")}


def test_each_content_is_sent_once_in_chunks_of_a_mebibyte(agent):
    agent.look(contents="send")
    assert sorted(agent.chunks) == sorted([(digest(b"A"), b"A"), (digest(b"B"), b"B")])
    large = b"x" * MIB
    (agent.base / "large").write_bytes(large + b"A")
    (agent.base / "empty").touch()
    assert agent.look_at_contents(contents="send") == {"0/large": (digest(large), digest(b"A")), "0/empty": ()}
    assert agent.chunks == [(digest(large), large)]


@pytest.mark.parametrize(("options", "unread"), [({"contents": ""}, {"0/a", "0/sub/b"}), ({"unread": "0/a|0/s"}, {"0/a"})])
def test_an_unread_file_has_its_status_for_a_content(agent, options, unread):
    before = agent.look_at_contents(**options)
    assert {key for key, (content,) in before.items() if content.startswith("unread ")} == unread
    (agent.base / "a").write_bytes(b"longer")
    assert agent.look_at_contents(**options)["0/a"] != before["0/a"]


def test_an_unchanged_unread_file_is_not_opened_again(agent):
    agent.look(unread="0/a")
    agent.look(unread="0/a", all=True)
    assert "b" in agent.opened and "a" not in agent.opened


def test_an_ignored_key_counts_as_absent_also_with_a_line_break_in_its_name(agent):
    (agent.base / "x\ny").touch()
    assert agent.look().keys() == {"0", "0/a", "0/sub", "0/sub/b", "0/x\ny"}
    found = agent.look(ignored="0/sub|0/x.*", all=True)
    assert {key for key, entry in found.items() if entry} == {"0", "0/a"}
    assert {key for key, entry in found.items() if not entry} == {"0/sub", "0/sub/b", "0/x\ny"}


def replace_folder_by_file(base):
    (base / "sub/b").unlink()
    (base / "sub").rmdir()
    (base / "sub").write_bytes(b"C")


def replace_folder_by_link(base):
    (base / "sub/b").write_bytes(b"C")
    (base / "sub").rename(base.parent / "outside")
    (base / "sub").symlink_to("../outside")


def replace_file_by_folder(base):
    (base / "a").unlink()
    (base / "a/deep").mkdir(parents=True)
    (base / "a/deep/c").write_bytes(b"C")


A, B, C = ((digest(data),) for data in (b"A", b"B", b"C"))
CHANGES = {
    "written": (lambda base: (base / "sub/b").write_bytes(b"C"), {"0/sub/b": C}),
    "created": (lambda base: (base / "sub" / ("n" * 16)).write_bytes(b"C"), {"0/sub/" + "n" * 16: C}),
    "removed": (lambda base: (base / "sub/b").unlink(), {"0/sub/b": None}),
    "mode": (lambda base: (base / "sub/b").chmod(0o700), {"0/sub/b": B}),
    "file moved": (lambda base: (base / "a").rename(base / "sub/a"), {"0/a": None, "0/sub/a": A}),
    "folder moved": (lambda base: (base / "sub").rename(base / "new"), {"0/sub": None, "0/sub/b": None, "0/new/b": B}),
    "folder to file": (replace_folder_by_file, {"0/sub": C, "0/sub/b": None}),
    "folder to link": (replace_folder_by_link, {"0/sub": ("../outside",), "0/sub/b": None}),
    "file to folder": (replace_file_by_folder, {"0/a/deep/c": C}),
}


@pytest.mark.parametrize("max_watches", [100, 1, 0])
@pytest.mark.parametrize("name", CHANGES)
def test_exactly_the_change_is_reported_with_and_without_inotify(agent, monkeypatch, name, max_watches):
    monkeypatch.setattr(files_agent, "MAX_WATCHES", max_watches)
    change, expected = CHANGES[name]
    agent.age_s = 0  # or a change within one tick of the clock could keep the status of a file that counts as old
    agent.look()
    change(agent.base)
    assert agent.look_at_contents() == expected
    assert agent.look() == {}


def test_a_folder_is_reported_if_its_time_or_its_mode_has_changed(agent):
    os.utime(agent.base / "sub", (1, 1))
    agent.look()
    (agent.base / "sub/b").unlink()
    assert agent.look() == {"0/sub": describe(agent.base / "sub", "folder"), "0/sub/b": None}
    agent.base.chmod(0o711)
    assert agent.look() == {"0": describe(agent.base, "folder")}


@pytest.mark.parametrize("name", ["new", "zzz"])  # examined before and after its former name
def test_a_moved_folder_is_still_watched_and_one_outside_is_not(agent, libc, name):
    agent.look()
    (agent.base / "sub").rename(agent.base / name)
    agent.look()
    (agent.base / name / "b").write_bytes(b"C")
    assert (agent.look_at_contents(), libc.count_watches()) == ({f"0/{name}/b": C}, 2)
    (agent.base / name).rename(agent.base.parent / "outside")
    assert (agent.look(contents="").keys() - {"0"}, libc.count_watches()) == ({f"0/{name}", f"0/{name}/b"}, 1)


@pytest.mark.parametrize(("max_watches", "is_walked"), [(2, False), (1, True)])
def test_a_watched_tree_is_not_walked(agent, libc, monkeypatch, max_watches, is_walked):
    monkeypatch.setattr(files_agent, "MAX_WATCHES", max_watches)
    for _ in range(3):
        agent.look()
    assert agent.opened == [str(agent.base), ".", *(["sub"] if is_walked else [])]
    assert libc.count_watches() == max_watches


@pytest.mark.parametrize(("age_s", "is_all", "is_read"), [(2, False, False), (0, False, True), (2, True, True)])
def test_a_file_with_the_same_status_is_read_again_only_if_it_is_recent_or_all_are_asked_for(agent, monkeypatch, age_s, is_all, is_read):
    monkeypatch.setattr(files_agent, "MAX_WATCHES", 0)
    changed_ns = (agent.base / "a").stat().st_ctime_ns
    files_agent.time.time_ns = lambda: changed_ns + age_s * 10**9
    agent.look()
    agent.look(all=is_all)
    assert ("a" in agent.opened) == is_read


def test_a_file_that_inotify_names_is_read_although_its_status_is_the_same(agent):
    agent.look()
    open(agent.base / "a", "ab").close()
    assert agent.look() == {} and "a" in agent.opened


@pytest.mark.parametrize(("mask", "found"), [(0x4000, {"0/sub/b": C}), (0x8000, {})])
def test_everything_is_examined_after_events_were_lost(agent, system, mask, found):
    agent.look()
    (agent.base / "sub/b").write_bytes(b"C")
    os.utime(agent.base / "sub/b", (1, 1))
    system.read = lambda descriptor, size: files_agent.struct.pack("iIII", -1, mask, 0, 0)
    assert agent.look_at_contents() == found


def test_a_write_through_one_name_changes_the_others(agent):
    os.link(agent.base / "a", agent.base / "sub/same")
    os.link(agent.base / "sub/b", agent.base / "z")
    assert {key: entry.same_as for key, entry in agent.look().items() if entry.same_as} == {"0/sub/same": "0/a", "0/z": "0/sub/b"}
    (agent.base / "a").write_bytes(b"C")
    os.utime(agent.base / "a", (1, 1))
    assert agent.look_at_contents() == {"0/a": C, "0/sub/same": C}
    (agent.base / "a").unlink()
    found = agent.look()
    assert (found["0/a"], found["0/sub/same"].same_as) == (None, "")


def test_names_in_different_roots_are_not_linked_and_a_root_is_only_its_top(agent):
    os.link(agent.base / "a", agent.base / "sub/same")
    agent.roots = [[str(agent.base), "", "a"], [str(agent.base), "", "sub"]]
    assert {key: entry.same_as for key, entry in agent.look().items()} == dict.fromkeys(["0/a", "1/sub", "1/sub/b", "1/sub/same"], "")


def test_a_root_that_cannot_be_reached_counts_as_absent(agent):
    agent.roots = [[str(agent.base), "", "sub"], [str(agent.base), "", "a"]]
    agent.look()
    agent.roots[0][0] = ""
    assert agent.look() == {"0/sub": None, "0/sub/b": None}


@pytest.mark.parametrize("top", ["missing/b", "a/b", "link/b"])
def test_a_root_is_not_reached_through_a_link_or_a_file(agent, top):
    (agent.base / "link").symlink_to("sub")
    agent.roots = [[str(agent.base), "", top]]
    assert agent.look() == {}


@pytest.mark.parametrize("top", ["../data", "./sub", "sub//b"])
def test_a_path_that_is_not_plain_is_refused(agent, top):
    agent.roots = [[str(agent.base), "", top]]
    assert agent.try_look() == ([], {"error": "not a plain path", "key": f"0/{top}"})


@pytest.mark.parametrize(("top", "keys"), [("", {"0", "0/a"}), ("sub/b", set())])
def test_another_mount_is_not_entered(agent, monkeypatch, top, keys):
    def read_fdinfo(path):
        is_mounted = "/data/sub" in os.readlink(path.replace("fdinfo", "fd"))
        return f"pos:\t0\nmnt_id:\t{31 if is_mounted else 30}\n"

    monkeypatch.setattr(files_agent, "read_text", read_fdinfo)
    agent.roots = [[str(agent.base), "", top]]
    assert agent.look().keys() == keys


@pytest.mark.parametrize(
    ("error", "problem"),
    [
        (OSError(errno.EIO, "the disk failed", "b"), {"error": "the disk failed", "key": "0/sub/b"}),
        (RecursionError(), {"error": "folders are nested too deeply", "key": ""}),
    ],
)
def test_a_file_that_cannot_be_read_is_an_error_and_not_absent(agent, system, error, problem):
    def fail(descriptor):
        if os.readlink(f"/proc/self/fd/{descriptor}").endswith("/b"):
            raise error
        return []

    system.listxattr = fail
    assert agent.try_look() == ([], problem)


@pytest.mark.parametrize(("groups", "problem"), [(b"0::/\xff/id-web", {}), (b"0::/other", None), (None, None)])
def test_a_containers_root_is_entered_only_while_its_pid_belongs_to_it(agent, groups, problem):
    if groups:
        (agent.base.parent / "cgroup").write_bytes(groups)
    agent.roots = [[str(agent.base), "id-web", ""]]
    assert agent.try_look()[1] == ({"down": "its container is not running"} if problem is None else problem)


def test_a_base_that_is_no_folder_is_an_error(agent):
    agent.roots = [[str(agent.base / "a"), "", ""]]
    assert agent.try_look() == ([], {"error": os.strerror(errno.ENOTDIR), "key": str(agent.base / "a")})


@pytest.mark.parametrize("data", [b"", b'{"size": 0}', b'{"size": 2}\nx'])
def test_the_agent_exits_on_a_message_that_was_cut_off(monkeypatch, data):
    replace_module(monkeypatch, files_agent, sys, stdin=SimpleNamespace(buffer=io.BytesIO(data)))
    with pytest.raises(SystemExit):
        files_agent.receive()


@pytest.fixture
def processes(agent, system, monkeypatch):
    """A /proc that exists only here. `add` gives it a process with one open file; `examined` lists those whose status was read."""
    agent.look()
    texts, links, modes = {}, {}, {}
    folders = {"/proc": ["self", "5", "6"], "/proc/6/fd": ["0"]}  # 5 has exited, and 6 has closed its file
    texts["/proc/6/cgroup"] = "0::/id-web"
    processes = SimpleNamespace(examined=[])

    def add(pid, group, target, is_written=True, is_locked=False):
        folders["/proc"].append(str(pid))
        folders[f"/proc/{pid}/fd"] = ["0", "1", "3"]
        links[f"/proc/{pid}/fd/1"], links[f"/proc/{pid}/fd/3"] = "socket:[7]", str(agent.base / target)
        modes[f"/proc/{pid}/fd/3"] = 0o300 if is_written else 0o500
        texts[f"/proc/{pid}/cgroup"], texts[f"/proc/{pid}/fdinfo/3"] = f"0::/{group}", "lock:\t1" if is_locked else "pos:\t0"

    def find(table, path):
        if path not in table:
            raise FileNotFoundError(path)
        return table[path]

    def read_status(link):
        processes.examined.append(link)
        return os.stat(links[link])

    def list_holders(is_everyone):
        system.listdir, system.readlink = lambda path: find(folders, path), lambda path: find(links, path)
        system.stat, system.lstat, system.getpid = read_status, lambda link: SimpleNamespace(st_mode=modes[link]), lambda: 1
        monkeypatch.setattr(files_agent, "read_text", lambda path: "" if path.startswith("/proc/self/") else find(texts, path))
        answers, problem = agent.call(do="holders", containers=["id-db", "id-web"], all=is_everyone)
        assert problem == {}
        return [(each["key"], each["container"], each["is_locked"], each["is_sqlite"]) for each, _ in answers]

    processes.add, processes.list_holders, processes.folders = add, list_holders, folders
    return processes


@pytest.mark.parametrize("is_everyone", [False, True])
def test_a_holder_writes_or_locks_a_file_and_strangers_count_only_if_asked_for(processes, is_everyone):
    processes.add(1, "id-web", "a")  # the agent itself
    processes.add(7, "id-web", "missing")
    processes.add(8, "id-web", "a")
    del processes.folders["/proc/8/fd"]
    processes.add(10, "id-web", "a")
    processes.add(11, "id-web", "a", is_written=False)
    processes.add(12, "id-db", "sub/b", is_written=False, is_locked=True)
    processes.add(13, "user", "sub/b")
    strangers = [("0/sub/b", "", False, False)] if is_everyone else []
    assert processes.list_holders(is_everyone) == [("0/a", "id-web", False, False), ("0/sub/b", "id-db", True, False), *strangers]


def test_a_strangers_file_is_examined_only_if_it_has_a_known_name(processes, agent):
    os.link(agent.base / "a", agent.base.parent / "alias")
    processes.add(10, "user", "../alias")
    processes.add(11, "id-web", "../alias")
    assert processes.list_holders(True) == [("0/a", "id-web", False, False)]
    assert processes.examined == ["/proc/11/fd/3"]


@pytest.mark.parametrize(
    ("name", "is_sqlite"),
    [("db", True), ("db-wal", True), ("db-shm", True), ("db-journal", True), ("db-wal2", False), ("a-wal", False), ("gone-wal", False)],
)
def test_an_sqlite_database_and_its_journals_are_told_by_its_header(processes, agent, name, is_sqlite):
    (agent.base / name).touch()
    (agent.base / "db").write_bytes(b"SQLite format 3\0 and pages")
    agent.look()
    processes.add(10, "id-web", name)
    assert processes.list_holders(False) == [(f"0/{name}", "id-web", False, is_sqlite)]
