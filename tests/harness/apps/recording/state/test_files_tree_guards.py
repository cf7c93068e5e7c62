"""Files that are in use are set apart, and the others are written in an order that a file system accepts."""

import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.state import files_tree
from splitbrain.harness.apps.recording.state.files_roots import Root
from splitbrain.harness.apps.recording.state.files_tree import Hold, Tree
from splitbrain.harness.apps.recording.state.versions import Archive
from tests.harness.apps.recording.state.memory_files import FOLDER, VOLUME, MemoryFiles
from tests.harness.apps.recording.state.scripted_sql import catch

UPLOADS = Root("container", "job-1", "srv/up", "job:/srv/up", excluded=("srv/up/d.b",))


@pytest.fixture
def disk(monkeypatch):
    disk = MemoryFiles(VOLUME, UPLOADS)
    disk.pauses = []
    monkeypatch.setattr(files_tree, "time", SimpleNamespace(sleep=disk.pauses.append))
    return disk


@pytest.fixture
def tree(disk, tmp_path):
    tree = Tree(disk)
    with contextlib.closing(Archive(tmp_path, is_new=True)) as tree.archive:
        yield tree


def open_file(tree, key, **options):
    tree.helper.put(key)
    tree.helper.hold(key, **options)
    tree.look()
    tree.note_holders()


def save(tree):
    tree.contents = "send"
    tree.look()
    tree.versions.save(0)


@pytest.mark.parametrize(
    ("key", "name"),
    [
        ("0", "web:/data"),
        ("0/X/aX", "web:/data/X/aX"),
        ("1/srv/up", "job:/srv/up"),
        ("1/srv/up/a", "job:/srv/up/a"),
        ("0/\udcff", "web:/data/?"),
    ],
)
def test_a_key_is_named_by_its_service_and_its_path_there(tree, key, name):
    assert tree.name(key) == name


def test_what_belongs_to_others_is_ignored_with_all_below_it(tree):
    keys = ["1/srv/up/d.b", "1/srv/up/d.b/a\nb", "1/srv/up/dxb", "1/srv/up/d.b2", "0/srv/up/d.b"]
    assert list(filter(tree.is_ignored, keys)) == keys[:2]


def test_only_the_first_look_and_a_thorough_one_ask_for_everything(tree, disk):
    tree.ignored, tree.held = {"0/x"}, dict.fromkeys(["0/a", "0/b"], Hold("a file", ()))
    assert [tree.look(), tree.look(), tree.look(is_thorough=True)] == [{"0", "1/srv/up"}, set(), set()]
    look = {"do": "look", "contents": "", "ignored": "0/x"}
    unread = {"unread": "0/a|0/b"}
    assert disk.requests == [look | unread | {"all": True}, look | unread | {"all": False}, look | {"all": True, "unread": ""}]


def test_what_was_removed_while_no_agent_ran_is_noticed(tree, disk):
    disk.put("0/a")
    tree.look()
    tree.close()
    assert not disk.is_open
    del disk.entries["0/a"]
    assert (tree.look(), tree.versions.present) == ({"0/a"}, disk.entries)


@pytest.mark.parametrize(
    ("key", "options", "title", "covered", "free"),
    [
        ("0/d/a.b", {}, "the file web:/data/d/a.b", [], ["0/d/axb", "0/d/a.b-wal", "0/d/a.b/c"]),
        ("0/d/a.b", {"is_locked": True}, "the locked folder web:/data/d", ["0/d/x/y\nz"], ["0/d", "0/d2/a"]),
        *(
            (f"0/a.log{end}", {"is_sqlite": True, "is_locked": True}, "the SQLite file web:/data/a.log", None, ["0/a.log2", "0/axlog"])
            for end in ("", "-wal", "-shm", "-journal")
        ),
    ],
)
def test_a_hold_covers_the_files_that_belong_together(tree, key, options, title, covered, free):
    open_file(tree, key, **options)
    covered = ["0/a.log", "0/a.log-wal", "0/a.log-shm", "0/a.log-journal"] if covered is None else [key, *covered]
    assert [tree.find_hold(each) for each in covered] == [Hold(title, ("id-web",))] * len(covered)
    assert not any(map(tree.find_hold, free))
    assert tree.open_files == ({} if "is_sqlite" in options else {"id-web": {key}})


def test_a_lock_on_a_folder_covers_the_files_that_others_have_open_in_it(tree, disk):
    disk.entries["0/d"] = FOLDER
    disk.hold("0/d/a.log", "id-web")
    disk.hold("0/d", "id-job", is_locked=True)
    disk.put("0/d/a.log")
    open_file(tree, "0/other")
    assert tree.list_holds(["0/other", "0/d/a.log", "0/d/b", "0/free"]) == [
        Hold("the file web:/data/other", ("id-web",)),
        Hold("the locked folder web:/data/d", ("id-job", "id-web")),
    ]
    assert (tree.logs, tree.open_files) == (set(), {"id-job": {"0/d"}, "id-web": {"0/d/a.log", "0/other"}})


@pytest.mark.parametrize("name", ["a.log", "a_log", "a-log", "log", "a.out", "a.pid", "logs/a", "log/a", "a\n.log"])
def test_an_open_log_is_ignored_with_its_rotations(tree, name):
    open_file(tree, f"0/{name}")
    assert (tree.held, tree.logs) == ({}, {f"web:/data/{name}"})
    endings = ["", ".1", "-2026-01-02", ".2.gz", ".bak", "1"]
    assert [ending for ending in endings if tree.is_ignored(f"0/{name}{ending}")] == endings[:4]


@pytest.mark.parametrize("name", ["catalog", "a.logs", "logs/a/b", "a.LOG"])
def test_a_file_that_only_resembles_a_log_is_held(tree, name):
    open_file(tree, f"0/{name}")
    assert (list(tree.held.values()), tree.logs) == ([Hold(f"the file web:/data/{name}", ("id-web",))], set())


def test_a_file_is_held_only_if_it_is_open_before_and_after_a_pause(tree, disk):
    def change_holders(request):
        if disk.pauses:
            disk.holders.pop(0)
            disk.hold("0/late")

    for name in ("brief", "lasting", "late"):
        disk.put(f"0/{name}")
    disk.hold("0/brief")
    disk.hold("0/lasting")
    tree.look()
    disk.on_request = change_holders
    tree.note_holders()
    assert (list(tree.held), disk.pauses) == (["0/lasting"], [0.3])
    assert disk.requests[1:] == [{"do": "holders", "containers": ["id-web", "id-job"], "all": False}] * 2


def test_known_holders_cost_no_pause(tree, disk):
    open_file(tree, "0/a")
    open_file(tree, "0/a.log")
    disk.pauses.clear()
    tree.note_holders()
    assert disk.pauses == []


@pytest.mark.parametrize(("is_everyone", "kept"), [(False, ("", "id-job", "id-web")), (True, ("id-web",))])
def test_a_former_holder_is_forgotten_if_it_cannot_be_halted(tree, disk, is_everyone, kept):
    tree.held["0/a"] = Hold("a file", ("", "id-gone", "id-job", "id-web"))
    disk.no_restart["id-job"] = "it has --rm"
    tree.note_holders(is_everyone)
    assert tree.held == {"0/a": Hold("a file", kept)}


def test_a_change_of_sqlites_shared_memory_is_no_change(tree):
    open_file(tree, "0/db", is_sqlite=True)
    assert (tree.list_holds(["0/db-shm"]), tree.list_holds(["0/db-wal"])) == ([], [Hold("the SQLite file web:/data/db", ("id-web",))])


def test_a_database_that_sqlite_restores_is_held_whether_it_is_open_or_not(tree):
    open_file(tree, "0/open.db", is_sqlite=True)
    tree.leave_to_sqlite("0/open.db")
    tree.leave_to_sqlite("0/closed.db")
    assert list(tree.held.values()) == [
        Hold("the SQLite file web:/data/open.db", ("id-web",)),
        Hold("the SQLite file web:/data/closed.db", ()),
    ]
    keys = ["0/open.db", "0/closed.db-wal", "0/closedxdb", "0/closed.db2"]
    assert list(filter(tree.is_left_to_sqlite, keys)) == keys[:2]


def test_ignoring_a_folder_drops_only_its_own_holds_and_logs(tree):
    for key in ("0/d.b/a", "0/d.b/a.log", "0/d.b2/a", "0/d.b2/a.log"):
        open_file(tree, key)
    tree.ignore("0/d.b")
    assert ([hold.title for hold in tree.held.values()], tree.logs) == (["the file web:/data/d.b2/a"], {"web:/data/d.b2/a.log"})
    assert list(filter(tree.is_ignored, ["0/d.b", "0/d.b/a", "0/d.b2", "0/dxb"])) == ["0/d.b", "0/d.b/a"]


MARKERS = "PG_VERSION ibdata1 aria_log_control WiredTiger meta.properties replication-offset-checkpoint appendonlydir appendonly.aof"


@pytest.mark.parametrize("marker", [*MARKERS.split(), "master.mdf", "neostore", ".minio.sys"])
def test_a_marked_folder_belongs_to_a_server_as_long_as_a_file_in_it_is_open(tree, disk, marker):
    disk.put(f"0/db/{marker}")
    open_file(tree, "0/db/base/1/table")
    assert [tree.find_server_folder(key) for key in ("0/db", "0/db/a", "0/db2", "0")] == ["0/db", "0/db", "", ""]
    disk.holders.clear()
    tree.note_holders()
    assert tree.find_server_folder("0/db") == "0/db"  # its process may be one that was not examined
    tree.note_holders(is_everyone=True)
    assert tree.find_server_folder("0/db") == ""


def test_steps_remove_from_the_bottom_create_from_the_top_and_set_the_folders_status_last(tree, disk):
    disk.entries |= {"0/d": FOLDER, "0/d/e": FOLDER, "0/link": FOLDER._replace(kind="link", content=("d",))}
    disk.put("0/d/e/a", b"one", b"two")
    disk.put("0/f", b"file")
    save(tree)
    original = dict(disk.entries)
    del disk.entries["0/d/e"], disk.entries["0/d/e/a"]
    disk.entries["0/f"] = FOLDER
    for key in ("0/d", "0/f/new", "0/link"):
        disk.put(key, b"other")
    tree.look()
    tree.write(tree.compare(0), 0)
    assert disk.steps == [
        *(("remove", "0/f/new"), ("remove", "0/f"), ("remove", "0/d")),
        *(("make", "0"), ("make", "0/d"), ("make", "0/d/e"), ("replace", "0/d/e/a", 2), b"one", b"two"),
        *(("replace", "0/f", 1), b"file", ("replace", "0/link")),
        *(("status", "0/d/e"), ("status", "0/d"), ("status", "0")),
    ]
    assert (disk.entries, disk.requests[-1]) == (original, {"do": "write", "steps": 12, "is_lasting": False})


def test_the_other_names_of_a_replaced_file_are_linked_anew(tree, disk):
    disk.put("0/a", b"A")
    disk.put("0/b", b"A", same_as="0/a")
    disk.put("0/c", b"C")
    disk.put("0/d", b"C", same_as="0/c")
    save(tree)
    disk.put("0/later", b"A", same_as="0/a")
    tree.look()
    tree.write({"0/a": disk.entries["0/a"]}, 0, is_lasting=True)
    assert disk.steps == [("make", "0"), ("replace", "0/a", 1), b"A", ("replace", "0/b"), ("status", "0")]
    assert disk.requests[-1]["is_lasting"] is True


def test_nothing_is_written_if_a_file_has_no_copy(tree, disk):
    save(tree)
    error = catch(tree.write, {"0/a": disk.put("0/a", content=("unread (1, 2)",))}, 0)
    assert (error.seen, disk.steps, len(disk.requests)) == ("a file was in use at that time, so there is no copy of it", [], 1)


@pytest.mark.parametrize(
    ("key", "place"), [("0/a", "web:/data/a"), ("0", "web:/data"), ("/roots/0", "a mount"), ("0a", "a mount"), (None, "a mount")]
)
def test_an_error_of_the_agent_names_its_place_and_ends_the_agent(tree, disk, key, place):
    disk.on_request = lambda request: {"error": "no space", "key": key}
    assert (catch(tree.look).seen, disk.is_open) == (f"{place} cannot be saved or restored: no space", False)


def test_a_stopped_container_is_waited_for_with_the_same_agent_until_its_root_is_given_up(tree, disk):
    disk.on_request = lambda request: {"down": "it has just stopped"}
    assert (str(catch(tree.look, kind=ConnectionRefusedError)), disk.is_open) == ("it has just stopped", True)
    disk.on_request, disk.down = lambda request: None, {1}
    assert str(catch(tree.look, kind=ConnectionRefusedError)) == "the container of job:/srv/up is not running"
    tree.give_up_unreachable()
    tree.give_up_unreachable()
    assert (tree.look(is_thorough=True), tree.unreachable) == ({"0"}, ["job:/srv/up"])
