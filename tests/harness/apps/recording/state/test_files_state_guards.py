"""What cannot be put back is refused before a run or named after it, and the copy of the files loads without Splitbrain."""

import contextlib
import itertools
import os
import tarfile
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.state import files, files_tree
from splitbrain.harness.apps.recording.state.files import FilesRecovery, FilesState
from splitbrain.harness.apps.recording.state.files_roots import Root
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS
from splitbrain.harness.core.errors import SetupError
from tests.harness.apps.recording.state.memory_files import FOLDER, VOLUME, MemoryFiles
from tests.harness.apps.recording.state.scripted_sql import catch

BIND = Root("bind", "/src", "up", "web:/app/up", container="web 1")
OWN = Root("container", "job-1", "srv", "job:/srv", container="job-1")


@pytest.fixture
def disk(monkeypatch, tmp_path):
    """Three roots. `begin` starts a run on them, and `recover` opens that run's copy."""
    monkeypatch.setattr(files_tree, "BRIEF_S", 0)
    disk = MemoryFiles(VOLUME, BIND, OWN)
    (tmp_path / "copy").mkdir()
    with contextlib.ExitStack() as stack:

        def begin(*arguments):
            state = stack.enter_context(contextlib.closing(FilesState(disk, *arguments)))
            state.begin(disk.copy)
            return state

        def open_helper(roots):
            assert [root.title for root in roots] == [root.title for root in disk.roots]
            return disk

        disk.begin, disk.copy = begin, tmp_path / "copy"
        disk.recover = lambda: stack.enter_context(contextlib.closing(FilesRecovery(disk.copy, open_helper)))
        yield disk


def read_refusal(disk):
    error = catch(FilesState, disk, kind=SetupError)
    assert error.left == "nothing was touched" and not disk.is_open
    return error.seen, error.way_out


def list_writes(disk):
    """Return the steps without the contents, and without those that only give a folder its time again."""
    return [step[:2] for step in disk.steps if isinstance(step, tuple) and step[0] not in ("make", "status")]


def read_tar(path):
    with tarfile.open(path) as tar:
        return {member.name: tar.extractfile(member).read() if member.isreg() else (member.type, member.linkname) for member in tar}


def test_the_user_learns_what_is_restored_and_when_without_a_file_being_read(disk):
    for key in ("0/a", "0/d/b", "0/db", "1/up/a"):
        disk.put(key)
    disk.entries["0/d"] = FOLDER
    disk.hold("0/a")
    disk.hold("0/a", "id-job")
    state = FilesState(disk, ["a note"])
    state.tree.leave_to_sqlite("0/db")
    assert state.describe() == [
        "3 files in web:/data (the volume data)",
        "1 file in web:/app/up (in /src on Docker's host)",
        "0 files in job:/srv",
        "the file web:/data/a, only at the end and with a restart of job and web",
    ]
    assert (state.notes, state.explain_no_copy(), state.is_erased()) == (["a note"], "", False)
    assert {request.get("contents", "") for request in disk.requests} == {""}


def test_the_folders_of_servers_and_open_logs_are_left_out_and_named_once(disk):
    disk.entries["1/up/inner"] = FOLDER
    for key in ("1/up/PG_VERSION", "1/up/inner/ibdata1", "0/b.log", "0/a.log"):
        disk.put(key)
        disk.hold(key)
    state = disk.begin()
    assert state.notes == [
        "files in web:/app/up are not restored, since PG_VERSION marks it as the folder of a server",
        "these logs are open, and are not restored: web:/data/a.log, web:/data/b.log",
    ]
    assert state.describe() == ["0 files in web:/data (the volume data)", "0 files in job:/srv"]
    assert (state.finish(), sorted(path.name for path in disk.copy.glob("*.tar"))) == ([], ["0.tar", "2.tar"])


@pytest.mark.parametrize("entries", [{}, {"1/up": FOLDER._replace(kind="link")}])
def test_a_root_that_is_no_folder_is_refused(disk, entries):
    del disk.entries["1/up"]
    disk.entries |= entries
    assert read_refusal(disk) == ("web:/app/up is not a folder, or is reached through a link", "name the folder by its real path")


@pytest.mark.parametrize(
    ("size", "max_paths", "problem"), [(8 << 30, 4, ""), ((8 << 30) + 1, 4, "4 files and 8192 MB"), (3 << 20, 3, "4 files and 3 MB")]
)
def test_too_much_data_is_refused(disk, monkeypatch, size, max_paths, problem):
    monkeypatch.setattr(files, "MAX_PATHS", max_paths)
    disk.put("0/a", size=size)
    if problem:
        hint = f"test with at most {max_paths} files and 8 GB, or mount the rest read-only"
        assert read_refusal(disk) == (f"web:/data, web:/app/up, job:/srv hold {problem}, too much to copy", hint)
    else:
        assert FilesState(disk).notes == []


def test_a_file_that_a_stranger_has_open_is_refused(disk):
    disk.put("0/a")
    disk.hold("0/a", "")
    problem = "a process outside the project has the file web:/data/a open for writing"
    assert read_refusal(disk) == (problem, "end that process, or run it as a service that can be restarted")


def test_files_that_cannot_be_read_are_refused(disk):
    disk.on_request = lambda request: {"error": "no access", "key": "0/a"}
    assert read_refusal(disk) == ("web:/data/a cannot be saved or restored: no access", "")
    disk.on_request = lambda request: {"down": "it has stopped"}
    assert read_refusal(disk) == ("the project's files cannot be read: it has stopped", "")


def test_without_roots_no_helper_is_started(disk):
    disk.roots.clear()
    state = disk.begin([], lambda: ["a change remains"])
    state.save(1)
    state.restore(0)
    assert (state.describe(), state.finish(), disk.requests) == ([], ["a change remains"], [])
    assert not (disk.copy / INSTRUCTIONS).exists()


@pytest.mark.parametrize("busy_looks", [9, 10])
def test_a_held_file_is_copied_only_once_two_looks_have_found_the_same(disk, busy_looks):
    disk.put("0/a")
    disk.hold("0/a")
    looks = itertools.count()

    def keep_writing(request):
        if request.get("contents") == "send":
            assert (request["all"], request["unread"]) == (True, "")
            disk.put("0/a", b"%d" % min(next(looks), busy_looks))

    disk.on_request = keep_writing
    if busy_looks < 10:
        disk.begin()
        assert read_tar(disk.copy / "0.tar")["data/a"] == b"9"
    else:
        error = catch(disk.begin)
        assert (error.seen, error.way_out) == (
            "the file web:/data/a is written all the time, so it cannot be copied",
            "run again when it is idle",
        )


def test_the_complete_copy_has_one_archive_for_each_root_and_the_commands_that_load_them(disk):
    disk.put("0/a", b"one", b"two", attributes=("/2E= user.a b",))
    disk.put("0/b", b"one", b"two", same_as="0/a")
    disk.entries["1/up/link"] = FOLDER._replace(kind="link", content=("../a",))
    disk.put("2/srv/db", b"SQLite format 3\0", b"pages")
    disk.put("2/srv/db-wal", b"frames")
    disk.begin()
    folder = (tarfile.DIRTYPE, "")
    assert [read_tar(disk.copy / f"{number}.tar") for number in range(3)] == [
        {"data": folder, "data/a": b"onetwo", "data/b": (tarfile.LNKTYPE, "data/a")},
        {"app/up": folder, "app/up/link": (tarfile.SYMTYPE, "../a")},
        {"srv": folder, "srv/db": b"SQLite format 3\0pages", "srv/db-journal": b"", "srv/db-wal": b"frames"},
    ]
    with tarfile.open(disk.copy / "0.tar") as tar:
        member = tar.getmember("data/a")
    assert (member.mode, member.uid, member.gid, member.pax_headers["mtime"]) == (0o640, 11, 12, "1.000000005")
    assert member.pax_headers["SCHILY.xattr.user.a b"] == os.fsdecode(b"\xffa")
    assert (disk.copy / INSTRUCTIONS).read_text().split("\n\n")[1].splitlines() == [
        *("    # web:/data", "    docker cp - web-1:/ < 0.tar"),
        *("    # web:/app/up", "    docker cp - 'web 1':/ < 1.tar"),
        *("    # job:/srv", "    docker cp - job-1:/ < 2.tar"),
    ]


def test_an_sqlite_file_without_journals_is_copied_with_empty_ones(disk):
    disk.put("0/a", b"SQLite format 3\0")
    disk.put("0/db", b"SQLite format 3\0", same_as="0/a")
    disk.begin()
    copied = read_tar(disk.copy / "0.tar")
    assert (copied["data/db-wal"], copied["data/db-journal"]) == (b"", b"")


def test_a_restore_between_trials_spares_what_is_in_use_and_says_so(disk):
    state = disk.begin()
    state.tree.leave_to_sqlite("0/db")
    for checkpoint, keys in enumerate([("0/upload", "0/db"), ("0/open",), ("0/pg/PG_VERSION", "0/pg/open")], start=1):
        for key in keys:
            disk.put(key, b"new")
        disk.hold(keys[-1], is_sqlite=checkpoint == 1)
        state.save(checkpoint)
    assert [state.explain_unrestorable(first, first + 1) for first in range(3)] == [
        "",
        "it changed the file web:/data/open, which web keeps open, so that cannot be restored in place",
        "it changed web:/data/pg, the folder of a server that was not recognized",
    ]
    disk.put("0/late", b"new")
    disk.hold("0/late")
    state.restore(0)
    assert list_writes(disk) == [("remove", "0/upload")]


def test_a_change_of_held_files_alone_costs_only_a_look(disk):
    disk.put("0/a")
    disk.hold("0/a")
    state = disk.begin()
    disk.requests.clear()
    disk.put("0/a", b"new")
    state.save(1)
    state.restore(0)
    assert [(request["do"], request["all"]) for request in disk.requests] == [("look", False)] * 2


def test_at_the_end_only_the_holders_of_changed_files_are_halted_and_their_last_writes_are_undone(disk):
    for key in ("0/a", "0/db", "0/db-shm"):
        disk.put(key, b"old")
    disk.hold("0/a")
    disk.hold("0/db", "id-job", is_sqlite=True)
    state = disk.begin()
    disk.put("0/a", b"new")
    disk.put("0/db-shm", b"read")
    disk.on_halt = lambda: disk.put("0/last", b"new")
    disk.requests.clear()
    assert state.finish() == []
    assert list_writes(disk) == [("halt", "id-web"), ("remove", "0/last"), ("replace", "0/a"), ("start", "id-web")]
    looks = [request for request in disk.requests if request["do"] == "look"]
    assert [(look["all"], look["contents"]) for look in looks] == [(True, "digests")] * 3
    assert [request["is_lasting"] for request in disk.requests if request["do"] == "write"] == [True]


def test_every_obstacle_at_the_end_is_named_and_the_rest_is_restored(disk):
    state = disk.begin()
    for key in ("0/pg/PG_VERSION", "0/open", "0/stuck", "0/upload"):
        disk.put(key)
    disk.hold("0/pg/PG_VERSION", "")
    disk.hold("0/open", "")
    disk.down, disk.stuck = {2}, {"0/stuck"}
    error = catch(state.finish)
    assert error.seen.split("; ") == [
        "job:/srv is in no running container of the project",
        "web:/data/pg is the folder of a running server",
        "a process outside the project has the file web:/data/open open for writing",
        "1 path could not be put back, such as web:/data/stuck: it still differs after it was written",
    ]
    assert error.way_out == "start its service"
    assert list_writes(disk) == [("remove", "0/upload"), ("remove", "0/stuck"), ("remove", "0/stuck")]


@pytest.mark.parametrize(("key", "hint"), [("0/pg/PG_VERSION", "stop that server"), ("0/open", "end that process")])
def test_a_single_obstacle_comes_with_its_remedy(disk, key, hint):
    state = disk.begin()
    disk.put(key)
    disk.hold(key, "")
    assert catch(state.finish).way_out == hint


def test_a_time_or_a_new_folder_with_logs_is_no_loss_unless_writing_failed(disk):
    disk.put("0/a")
    state = disk.begin()
    disk.put("0/a", modified=7)
    disk.entries["0/new"], disk.stuck = FOLDER, {"0/a", "0/new"}
    for key in ("0/new/b.log", "0/new/a.log"):
        disk.put(key)
        disk.hold(key)
    assert state.finish() == [
        "the new folder web:/data/new remains, since it holds a log, a socket or a mount",
        "these logs were opened during the run, and were not restored: web:/data/new/a.log, web:/data/new/b.log",
    ]
    disk.end_of_write = {"error": "read-only", "key": "0/a"}
    problem = "1 path could not be put back, such as web:/data/new: web:/data/a cannot be saved or restored: read-only"
    assert catch(state.finish).seen == problem


def test_a_damaged_copy_costs_only_the_files_that_belong_together_and_nothing_free_is_removed(disk):
    for key in ("0/db", "0/db-wal", "0/free", "0/other"):
        disk.put(key, f"text of {key}.".encode())
    disk.hold("0/db", is_sqlite=True)
    disk.hold("0/other", is_sqlite=True)
    state = disk.begin()
    for key in ("0/db", "0/db-wal", "0/free", "0/other-wal", "0/renamed"):
        disk.put(key, b"new")
    contents = disk.copy / "contents"
    contents.write_bytes(contents.read_bytes().replace(b"0/db-wal.", b"0/db-xxx."))
    assert catch(state.finish).seen == f"3 paths could not be put back, such as web:/data/db: the copy {contents} is damaged"
    assert list_writes(disk) == [("halt", "id-web"), ("remove", "0/other-wal"), ("replace", "0/free"), ("start", "id-web")]


def test_heal_shows_and_saves_what_has_changed_since_the_run(disk, tmp_path):
    for key in ("0/db", "0/db-wal", "0/same", "0/a.log", "1/up/gone", "1/up/closed"):
        disk.put(key, b"old")
    disk.hold("0/db", is_sqlite=True)
    disk.hold("0/a.log")
    disk.hold("1/up/closed", "id-job")
    original = dict(disk.entries)
    disk.begin().close()
    disk.holders, disk.down, disk.no_restart = [], {2}, {"id-job": "it has --rm"}
    del disk.entries["1/up/gone"]
    for key in ("0/db-wal", "0/a.log", "0/new", "0/new2", "1/up/closed"):
        disk.put(key, b"new")
    recovery = disk.recover()
    assert recovery.describe_changes() == [
        "job:/srv: cannot be compared, since no running container has it",
        "web:/app/up: paths: 1 changed, 1 removed",
        "web:/data: paths: 2 added, 1 changed",
        "the SQLite file web:/data/db has changed, so web will be restarted",
    ]
    (saved := tmp_path / "saved").mkdir()
    recovery.save_current(saved)
    new = dict.fromkeys(["web/data/db-wal", "web/data/new", "web/data/new2", "web/app/up/closed"], b"new")
    assert (os.listdir(saved), read_tar(saved / "files.tar")) == (["files.tar"], {"web/data/db": b"old", **new})
    assert catch(recovery.restore).seen == "job:/srv is in no running container of the project"
    assert disk.entries == original | {"0/a.log": disk.entries["0/a.log"]} and ("replace", "0/a.log") not in list_writes(disk)


def test_heal_saves_and_writes_nothing_if_nothing_has_changed(disk, tmp_path):
    disk.put("0/a", b"old")
    disk.begin().close()
    recovery = disk.recover()
    recovery.save_current(tmp_path)
    assert (recovery.describe_changes(), recovery.restore(), recovery.is_erased()) == ([], [], False)
    assert (disk.steps, os.listdir(tmp_path)) == ([], ["copy"])
    recovery.close()
    assert not disk.is_open


@pytest.mark.parametrize("unrecognized", [{}, {"store": "it runs an unknown server"}])
def test_heal_knows_the_servers_that_the_run_did_not_recognize(disk, monkeypatch, unrecognized):
    run, later = SimpleNamespace(unrecognized=unrecognized), SimpleNamespace(unrecognized={"other": "it does too"})
    monkeypatch.setattr(files, "set_servers_apart", lambda project, tree: [f"{project is run} in {tree.name('0')}"])
    monkeypatch.setattr(files, "Helper", lambda project, roots: project is later and disk)
    assert disk.begin(["a note"], list, run).notes == ["a note", "True in web:/data"]
    with contextlib.closing(files.recover(later, disk.copy)) as recovery:
        assert (recovery.describe_changes(), later.unrecognized) == ([], {"other": "it does too", **unrecognized})
