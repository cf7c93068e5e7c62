"""The agent for files replaces a path in one step, with all of its status, and never writes outside its roots."""

import errno
import os
import stat
import sys
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.apps.recording.state import files_agent
from splitbrain.harness.apps.recording.state.files_agent import Entry
from tests.harness.apps.recording.state.threaded_agent import replace_module, serve_in_thread

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the agent runs on Linux")
TIME_NS = 1_500_000_000 * 10**9
FILE = Entry("file", 0o640, 11, 12, TIME_NS, 0, (), ())
FOLDER = FILE._replace(kind="folder", mode=0o750)
END = {"end": True, "size": 0}


@pytest.fixture
def agent(monkeypatch, tmp_path):
    """An agent on the folder `data`, with the files a and sub/b. Owners and extended attributes exist only here, by inode."""
    base = tmp_path / "data"
    for folder in (base / "sub", tmp_path / "outside"):
        folder.mkdir(parents=True)
        (folder / "b").write_bytes(b"old")
    (base / "a").write_bytes(b"old")
    agent = SimpleNamespace(base=base, outside=tmp_path / "outside", owners={}, attributes={}, synced=[])

    def find_attributes(descriptor):
        return agent.attributes.setdefault(os.fstat(descriptor).st_ino, {})

    def chown(path, owner, group, **options):
        agent.owners[os.stat(path, **options).st_ino] = owner, group

    agent.system = replace_module(
        monkeypatch,
        files_agent,
        os,
        chown=chown,
        listxattr=find_attributes,
        removexattr=lambda descriptor, name: find_attributes(descriptor).pop(name),
        setxattr=lambda descriptor, name, value: find_attributes(descriptor).update({name: value}),
    )
    libc = SimpleNamespace(inotify_init1=lambda flags: -1, syncfs=lambda descriptor: agent.synced.append(os.fstat(descriptor).st_ino))
    monkeypatch.setattr(files_agent, "ctypes", SimpleNamespace(CDLL=lambda name: libc))
    with serve_in_thread(monkeypatch, files_agent) as agent.channel:
        yield agent


def write(agent, *steps, is_lasting=False):
    """Send steps of (what to do, path, entry, chunks...), and return the key and the error of the first that failed, or None."""
    agent.channel.send({"do": "write", "roots": [[str(agent.base), "", ""]], "steps": len(steps), "is_lasting": is_lasting})
    assert agent.channel.receive() == (END, b"")
    for do, path, entry, *chunks in steps:
        agent.channel.send({"do": do, "key": f"0/{path}".rstrip("/"), "entry": entry, "chunks": len(chunks)})
        for chunk in chunks:
            agent.channel.send({}, chunk)
    end = agent.channel.receive()[0]
    assert end["end"] is True
    return None if end == END else (end["key"], end["error"])


def read_status(agent, name):
    status = (agent.base / name).lstat()
    return stat.S_IMODE(status.st_mode), agent.owners.get(status.st_ino), status.st_mtime_ns, agent.attributes.get(status.st_ino, {})


def list_paths(agent):
    return sorted(str(path.relative_to(agent.base)) for path in agent.base.rglob("*"))


@pytest.mark.parametrize("chunks", [[], [b"one", b"\0two"], [b"\0\0", b"one", b"\0\0\0", b"two"], [b"one", b"\0\0"], [b"\1\1"]])
def test_a_file_gets_its_content_and_status(agent, chunks):
    assert write(agent, ("replace", "sub/b", FILE._replace(attributes=("AQI= user.a b",)), *chunks)) is None
    assert (agent.base / "sub/b").read_bytes() == b"".join(chunks)
    assert read_status(agent, "sub/b") == (0o640, (11, 12), TIME_NS, {"user.a b": b"\1\2"})
    assert list_paths(agent) == ["a", "sub", "sub/b"]


def test_a_hole_takes_no_space(agent):
    assert write(agent, ("replace", "a", FILE, bytes(1 << 20), b"end")) is None
    status = (agent.base / "a").stat()
    assert status.st_size == (1 << 20) + 3 and status.st_blocks * 512 < 1 << 19


def test_a_new_file_is_private_until_it_has_its_owner(agent):
    modes = []
    agent.system.chown = lambda descriptor, owner, group: modes.append(stat.S_IMODE(os.fstat(descriptor).st_mode))
    assert write(agent, ("replace", "a", FILE, b"secret")) is None
    assert modes == [0o600]


def test_the_other_names_of_a_replaced_file_keep_their_content(agent):
    os.link(agent.outside / "b", agent.base / "shared")
    (agent.base / "link").symlink_to(agent.outside / "b")
    assert write(agent, ("replace", "shared", FILE, b"new"), ("replace", "link", FILE, b"new")) is None
    assert [path.read_bytes() for path in (agent.base / "shared", agent.base / "link", agent.outside / "b")] == [b"new", b"new", b"old"]


@pytest.mark.parametrize("target", ["missing", "../../outside/b"])
def test_a_link_gets_its_own_status_and_its_target_is_untouched(agent, target):
    before = (agent.outside / "b").stat()
    assert write(agent, ("replace", "sub/b", FILE._replace(kind="link", content=(target,)))) is None
    assert os.readlink(agent.base / "sub/b") == target
    assert read_status(agent, "sub/b") == (0o777, (11, 12), TIME_NS, {})
    assert (agent.outside / "b").stat() == before


@pytest.mark.parametrize("is_link", [False, True])
def test_another_name_is_linked_to_the_first_without_following_it(agent, is_link):
    if is_link:
        (agent.base / "a").unlink()
        (agent.base / "a").symlink_to(agent.outside / "b")
    step = ("replace", "sub/b", FILE._replace(same_as="0/a"))
    assert write(agent, step, step) is None  # renaming a file to another name of itself leaves the draft
    assert (agent.base / "sub/b").lstat().st_ino == (agent.base / "a").lstat().st_ino
    assert list_paths(agent) == ["a", "sub", "sub/b"]


def test_the_draft_of_a_killed_agent_is_no_obstacle(agent):
    (agent.base / ".splitbrain-restoring").symlink_to(agent.outside / "b")
    assert write(agent, ("replace", "a", FILE, b"new")) is None
    assert (list_paths(agent), (agent.outside / "b").read_bytes()) == (["a", "sub", "sub/b"], b"old")


def test_a_file_that_cannot_get_its_status_stays_as_it_was(agent):
    agent.system.chown = MagicMock(side_effect=OSError(errno.EPERM, "not permitted"))
    assert write(agent, ("replace", "a", FILE, b"new")) == ("0/a", "not permitted")
    assert (list_paths(agent), (agent.base / "a").read_bytes()) == (["a", "sub", "sub/b"], b"old")


def test_a_new_folder_is_private_and_an_existing_one_is_kept(agent):
    assert write(agent, ("make", "sub/new", FOLDER), ("make", "sub", FOLDER)) is None
    assert (list_paths(agent), read_status(agent, "sub/new")[0]) == (["a", "sub", "sub/b", "sub/new"], 0o700)


@pytest.mark.parametrize("name", ["sub", ""])
def test_a_folder_gets_exactly_its_attributes_and_keeps_its_selinux_label_and_access_time(agent, name):
    os.utime(agent.base / name, (5, 6))
    agent.attributes[(agent.base / name).stat().st_ino] = {"user.kept": b"old", "user.added": b"", "security.selinux": b"label"}
    assert write(agent, ("status", name, FOLDER._replace(attributes=("bmV3 user.kept",)))) is None
    assert read_status(agent, name) == (0o750, (11, 12), TIME_NS, {"user.kept": b"new", "security.selinux": b"label"})
    assert (agent.base / name).stat().st_atime == 5


@pytest.mark.parametrize(
    ("name", "left"),
    [
        ("a", ["empty", "link", "sub", "sub/b"]),
        ("empty", ["a", "link", "sub", "sub/b"]),
        ("link", ["a", "empty", "sub", "sub/b"]),
        *((name, ["a", "empty", "link", "sub", "sub/b"]) for name in ("sub", "missing", "missing/b", "a/b", "link/b")),
    ],
)
def test_only_the_path_itself_is_removed_and_one_that_is_gone_or_full_is_no_error(agent, name, left):
    (agent.base / "empty").mkdir()
    (agent.base / "link").symlink_to(agent.outside)
    assert write(agent, ("remove", name, None)) is None
    assert (list_paths(agent), os.listdir(agent.outside)) == (left, ["b"])


def test_a_removal_that_is_refused_is_an_error(agent):
    agent.system.unlink = MagicMock(side_effect=OSError(errno.EROFS, "read-only"))
    assert write(agent, ("remove", "a", None)) == ("0/a", "read-only")


@pytest.mark.parametrize(
    "step",
    [
        ("replace", "link/b", FILE, b"new"),
        ("replace", "../outside/b", FILE, b"new"),
        ("remove", "../outside/b", None),
        ("make", "link/new", FOLDER),
        ("status", "link", FOLDER),
        ("status", "a", FOLDER),
    ],
)
def test_nothing_is_written_through_a_link_or_above_the_root(agent, step):
    (agent.base / "link").symlink_to(agent.outside)
    assert write(agent, step)[0] == f"0/{step[1]}"
    assert (os.listdir(agent.outside), (agent.outside / "b").read_bytes(), agent.owners) == (["b"], b"old", {})


@pytest.mark.parametrize("step", [("status", "sub", FOLDER), ("replace", "sub/b", FILE, b"new")])
def test_nothing_is_written_on_another_mount(agent, monkeypatch, step):
    def read_fdinfo(path):
        is_mounted = os.readlink(path.replace("fdinfo", "fd")).endswith("/sub")
        return f"mnt_id:\t{31 if is_mounted else 30}\n"

    monkeypatch.setattr(files_agent, "read_text", read_fdinfo)
    assert write(agent, step) == (f"0/{step[1]}", "another file system is mounted there")
    assert agent.owners == {}


def test_the_steps_after_a_failed_one_are_carried_out_and_the_first_error_is_reported(agent):
    steps = [("replace", "missing/a", FILE, b"x", b"y"), ("make", "a/new", FOLDER), ("replace", "a", FILE, b"new")]
    assert write(agent, *steps) == ("0/missing/a", os.strerror(errno.ENOENT))
    assert (agent.base / "a").read_bytes() == b"new"
    assert write(agent) is None


@pytest.mark.parametrize("is_lasting", [False, True])
def test_only_a_lasting_restore_waits_for_the_disk(agent, is_lasting):
    assert write(agent, ("remove", "a", None), is_lasting=is_lasting) is None
    assert agent.synced == ([agent.base.stat().st_ino] if is_lasting else [])
