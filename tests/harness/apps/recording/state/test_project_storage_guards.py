"""Mounts, roots and copies are described exactly, since a wrong description overwrites what is not the project's."""

import errno
import hashlib
import os
import re
import stat
import time
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.apps.recording.state import files_helper, files_roots, healing, journal, ownership, sqlite_agent, versions
from splitbrain.harness.apps.recording.state.files_helper import Helper, build_command
from splitbrain.harness.apps.recording.state.files_roots import NOT_DATA, Root, choose_roots, is_used_by, list_changes, list_unrestored
from splitbrain.harness.apps.recording.state.last_restore import LastRestore, restore_and_restart
from splitbrain.harness.apps.recording.state.ownership import Mount, has_generated_name
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.state.versions import Archive, Versions
from splitbrain.harness.clusters.docker.engine.engine import run_labels
from splitbrain.harness.clusters.docker.engine.helper import UNCONFINED
from splitbrain.harness.clusters.docker.engine.labels import PROJECT
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy
from tests.harness.apps.recording.state.memory_docker import bind, tmpfs, volume
from tests.harness.apps.recording.state.project_restore_fixtures import ADDED, KAFKA, UNTOUCHED, dead_run, docker, halt
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["dead_run", "docker", "halt"]  # fixtures


def test_each_writable_mount_is_described_with_its_place_and_owner(docker):
    mounts = volume("own", "/own", Source="/var/lib/own"), volume("bound", "/bound"), tmpfs("/ram"), bind("/named", "/named")
    docker.add("web", *mounts, {"Source": "/src", "Destination": "/app"}, bind("/conf", "/conf") | {"RW": False})
    docker.volumes["bound"] = {"Options": {"o": "rw,bind", "device": "/srv"}}
    docker.inspected["web"]["HostConfig"]["Mounts"] = [{"Target": "/bound"}, {"Target": "/own/", "VolumeOptions": {"Subpath": "./X/up/"}}]
    assert docker.open("/named").mounts["web"] == [
        Mount("/own", "volume", "own", "", "X/up", ""),
        Mount("/bound", "volume", "bound", "the volume bound, a mount of /srv", "", "/srv"),
        Mount("/ram", "tmpfs", "", "", "", ""),
        Mount("/named", "bind", "/named", "", "", "/named"),
        Mount("/app", "bind", "/src", "the bind mount /src", "", "/src"),
    ]


def test_all_mounts_of_a_copy_are_its_own(docker):
    docker.add("web", volume("disk", "/data"), bind("/staged", "/app"))
    docker.volumes["disk"] = {"Options": {"device": "/dev/loop7", "type": "ext4"}}
    docker.application.copy = Copy("1", "sb-1", "compose.json")
    assert [mount.foreign for mount in docker.open().mounts["web"]] == ["", ""]


@pytest.mark.parametrize(("named", "foreign"), [((), ["/home/a", "bound"]), (("/home/a", "/home/b"), ["bound"])])
def test_a_bind_mount_is_named_by_its_folder_on_this_machine_and_a_volume_only_by_its_name(docker, monkeypatch, named, foreign):
    docker.add("web", bind("/desktop/a", "/a"), volume("bound", "/b"))
    docker.volumes["bound"] = {"Options": {"o": "bind", "device": "/desktop/b"}}
    monkeypatch.setattr(ownership, "find_host_path", find := MagicMock(side_effect=lambda source, path, *rest: f"/home{path}"))
    mounts = docker.open(*named).mounts["web"]
    assert [mount.host_path if mount.kind == "bind" else mount.source for mount in mounts if mount.foreign] == foreign
    labels = docker.inspected["web"]["Config"]["Labels"]
    assert find.mock_calls == [call("/desktop/a", "/a", labels, named), call("/desktop/b", "/b", labels, named)]


@pytest.mark.parametrize(
    ("name", "is_generated"), [("0123456789abcdef" * 4, True), ("a" * 65, False), ("A" * 64, False), ("X" * 64, False)]
)
def test_a_generated_name_has_64_hexadecimal_digits(name, is_generated):
    assert has_generated_name(name) == is_generated


def test_containers_without_a_project_share_nothing_with_other_such_containers(docker, monkeypatch):
    monkeypatch.setattr(ownership, "read_own_labels", read := MagicMock(return_value={}))
    docker.add("web")
    docker.inspected["web"]["Image"] = "image-web"
    docker.volumes |= {"a" * 64: {"Labels": {}}, "data": {"Labels": {PROJECT: ""}}}
    docker.others = [{"volume": "a" * 64, "Id": "id-X", "Names": ["/X"], "Labels": {"a": "b"}, "ImageID": "image-X"}]
    shop = docker.open()
    assert (shop.compose_projects, shop.owns_volume("a" * 64), shop.owns_volume("data")) == (("",), False, False)
    assert read.mock_calls == [call(docker, docker.inspected["web"]["Config"]["Labels"], "image-web"), call(docker, {"a": "b"}, "image-X")]


def test_containers_are_inspected_again_only_after_one_was_recreated(docker):
    docker.add("web")
    docker.add("job")
    shop, docker.stopped = docker.open(), {"job"}
    docker.containers, docker.inspect_container = MagicMock(wraps=docker.containers), MagicMock(wraps=docker.inspect_container)
    shop.follow_recreated()
    assert (docker.containers.mock_calls, docker.inspect_container.called) == ([call(all=True, filters={"name": ["web", "job"]})], False)
    docker.add("web", identity="new")
    shop.follow_recreated()
    assert shop.ids == {"web": "new", "job": "id-job"}


def test_an_error_of_docker_says_what_was_being_done(docker, monkeypatch):
    actions, translate = [], docker.translate_errors
    docker.translate_errors = lambda action: actions.append(action) or translate(action)
    for name in ("attach_stdio", "helper_tag", "remove_container"):
        monkeypatch.setattr(files_helper, name, MagicMock())
    docker.add("web")
    shop = docker.open("web:/up")
    shop.owns_volume("data")
    helper = Helper(shop, choose_roots(shop, {"web": list_changes(shop, "web")}))
    helper.connect()
    helper.locate()
    helper.close()
    shop.build_site("web", print).list_hosts()
    assert actions == [
        *("inspecting the containers", "inspecting the volume data", "listing the files of web", "inspecting web", "inspecting /up in web"),
        *("listing the containers", "starting the helper for files", "listing the containers", "inspecting the containers"),
        *("removing the helper for files", "inspecting web"),
    ]


def test_the_helper_runs_its_script_isolated_and_as_the_hosts_root(docker, monkeypatch):
    docker.add("web")
    docker.remaps_users = True
    monkeypatch.setattr(files_helper, "attach_stdio", attach := MagicMock())
    monkeypatch.setattr(files_helper, "helper_tag", lambda: "helper")
    monkeypatch.setattr(files_helper, "run_labels", MagicMock(wraps=run_labels))
    Helper(docker.open(), [], sqlite_agent.__file__).connect()
    (_, command), options = docker.create_container.call_args
    assert command[:5] == ["python3", "-I", "-X", "utf8", "-c"] and sqlite_agent.__doc__ in command[5]
    assert build_command("python")[0] == "python" and re.fullmatch("sb-a1-files-[0-9a-f]{4}", options["name"])
    assert (options["host_config"]["userns_mode"], options["host_config"]["security_opt"]) == ("host", [UNCONFINED])
    assert (attach.call_args, files_helper.run_labels.call_args) == (call(docker, options["name"]), call("a1", 0, "once"))


def test_a_name_that_no_mount_has_is_refused_also_if_there_is_nothing_to_name(docker):
    docker.add("web", tmpfs("/ram"))
    error = catch(docker.open("", "other").check_named, kind=SetupError)
    assert (error.seen, error.way_out) == ("no container of the project writes to a mount ", "those to name are: none")


@pytest.mark.parametrize(
    ("root", "users"),
    [
        (Root("container", "job", "srv", ""), ["job"]),
        (Root("bind", "/src", "", ""), ["web", "job"]),
        (Root("bind", "/src", "up/2026", ""), ["web", "job"]),
        (Root("bind", "/src", "other", ""), ["web"]),
        (Root("bind", "/src2", "", ""), []),
        (Root("volume", "data", "", ""), []),
    ],
)
def test_a_container_uses_a_root_if_it_mounts_a_folder_above_or_below(docker, root, users):
    docker.add("web", bind("/src", "/app"), tmpfs("/ram"))
    docker.add("job", bind("/src/up", "/up"))
    shop = docker.open()
    assert [name for name in ("web", "job") if is_used_by(shop, root, name)] == users


def test_each_root_knows_its_container_and_a_folder_within_another_is_none(docker):
    docker.add("web-1", volume("data", "/data"), bind("/src", "/app"), bind("/inner", "/app/inner"))
    docker.add("job")
    shop = docker.open("web:/data/sub", "web:/app/inner/X", "job:/srv")
    assert choose_roots(shop, {"web-1": {"/up": ADDED}, "job": {"/up": ADDED, "/srv/new": ADDED}}) == [
        Root("bind", "/inner", "X", "web:/app/inner/X", (), "web-1"),
        Root("volume", "data", "", "web:/data", (), "web-1"),
        Root("container", "job", "srv", "job:/srv", (), "job"),
        Root("container", "job", "up", "job:/up", (), "job"),
        Root("container", "web-1", "up", "web:/up", (), "web-1"),
    ]


@pytest.mark.parametrize(("changes", "names"), [({}, "none"), ({"web-1": {}, "job": {}}, "job, web")])
def test_a_wrong_service_is_answered_with_the_right_ones(docker, changes, names):
    for name in ("web-1", "job"):
        docker.add(name)
    assert catch(choose_roots, docker.open("db:/data"), changes, kind=SetupError).way_out == f"those that are: {names}"


@pytest.mark.parametrize(("folder", "is_refused"), [("", True), ("/work", True), ("/uploads", False)])
def test_a_root_that_contains_splitbrains_own_files_is_refused(docker, monkeypatch, tmp_path, folder, is_refused):
    docker.add("web", volume("data", "/data"), bind(tmp_path, "/app"))
    monkeypatch.setattr(files_roots, "list_protected_folders", lambda: [tmp_path / "work"])
    shop = docker.open(f"web:/app{folder}")
    if not is_refused:
        assert [root.title for root in choose_roots(shop, {"web": {}})] == ["web:/app/uploads", "web:/data"]
        return
    error = catch(choose_roots, shop, {"web": {}}, kind=SetupError)
    assert (error.seen, error.left) == (f"{tmp_path}{folder} contains {tmp_path}/work, where Splitbrain keeps its own files", UNTOUCHED)
    assert error.way_out == f"name only the folder with the data, such as --restore web:/app{folder}/uploads"


def test_every_mount_of_a_server_that_is_not_restored_through_it_is_named(docker):
    docker.add("web", tmpfs("/ram"), volume("topics", "/topics"))
    docker.add("bus-1", volume("topics", "/data"), command=KAFKA)
    docker.add("db-1", volume("rows", "/rows"), volume("config", "/data/configdb"), volume("backups", "/backups"))
    shop = docker.open()
    shop.build_site("db-1", print).check_paths(["/rows/main"])
    assert choose_roots(shop, {"web": {}}) == []
    assert list_unrestored(shop, ["web"], []) == [
        "files in web:/topics are not restored, since that folder belongs to the server bus",
        "files in db:/backups are not restored, since that folder belongs to the server db",
    ]


def test_the_parents_of_mounts_are_no_changes_of_a_container(docker):
    docker.add("web", volume("data", "/srv/data"))
    docker.changes["web"] = dict.fromkeys(["/srv", "/srv/data", "/srv/data/a", "/srv/database"], ADDED)
    assert list_changes(docker.open(), "web") == {"/srv/database": ADDED}


@pytest.mark.parametrize("path", ["/dev", "/etc/a", "/usr/local/bundle", "/var/lib/dpkg/a", "/app/temp", "/app/vendor/a", "/app/a.sock"])
def test_the_systems_and_the_programs_folders_are_no_data(path):
    assert NOT_DATA.match(path)


def test_heal_shows_30_changes_in_full_and_saves_the_present_state_privately(dead_run):
    dead_run.recoveries["files"].describe_changes.return_value = ["a file"] * 29
    counts, said = dead_run.heal()
    saved = dead_run.recoveries["files"].save_current.call_args.args[0]
    assert re.fullmatch(r"overwritten/a1-\d{8}-\d{6}/files", "/".join(saved.parts[-3:])) and stat.S_IMODE(saved.stat().st_mode) == 0o700
    assert said[:33] == [
        f"run a1 has not put back the data of {time.strftime('%Y-%m-%d %H:%M', time.localtime(0))}. This has changed since:",
        *("  postgres changed", *["  a file"] * 29),
        "After the last restore, these services are killed and started again, and lose their memory: web",
        f"saved the present state in {saved.parent}; it is not masked, so delete it when you no longer need it",
    ]
    assert dead_run.ensure_images.call_args.args[:3] == (dead_run, None, False) and callable(dead_run.ensure_images.call_args.args[3])
    run_id = dead_run.attach.call_args.args[2]
    assert counts == (1, 0) and re.fullmatch("[0-9a-f]{6}", run_id) and dead_run.kinds["files"].recover.call_args.args[0].run_id == run_id


@pytest.mark.parametrize(
    ("has_terminal", "problem", "questions"),
    [
        (False, "there is no terminal to ask at", []),
        (True, "you have not agreed, so the saved state was deleted again", [call("Put back the data of that time?")]),
    ],
)
def test_heal_without_consent_says_why_and_how_to_go_on(dead_run, monkeypatch, has_terminal, problem, questions):
    monkeypatch.setattr(healing, "can_ask", lambda: has_terminal)
    monkeypatch.setattr(healing, "is_agreed", ask := MagicMock(return_value=False))
    said = []
    assert (healing.heal_data(False, said.append), ask.mock_calls) == ((0, 1), questions)
    assert said[-3:-1] == [
        f"the data that run a1 has overwritten was not put back: {problem}",
        "  to put it back: run `splitbrain heal a1` in a terminal, or `splitbrain heal a1 --yes`",
    ]


def test_heal_names_the_first_new_container(dead_run):
    dead_run.add("web-1", identity="new")
    dead_run.add("db-1", identity="newer")
    assert "  db-1 was created anew since, and may hold other data" in dead_run.heal()[1]


@pytest.mark.parametrize(("method", "name"), [("recover", "db-1"), ("describe_changes", "files"), ("save_current", "files")])
def test_heal_names_the_part_whose_copy_cannot_be_used(dead_run, method, name):
    part = dead_run.kinds["postgres"] if method == "recover" else dead_run.recoveries["files"]
    getattr(part, method).side_effect = error = OSError(errno.EIO, "the disk failed")
    assert dead_run.heal()[1][-3].endswith(f"was not put back: the copy of {name} cannot be used: {error}")


def test_heal_names_every_loss_and_restores_again_what_the_application_erases(dead_run):
    for kind, recovery in dead_run.recoveries.items():
        recovery.is_erased.return_value, recovery.restore.side_effect = True, [[], RestoreError(f"{kind} is gone")]
    assert dead_run.heal()[1][-3].endswith("was not put back: postgres is gone; files is gone")


def test_a_bug_in_a_restore_is_named_by_its_part_and_its_innermost_function(halt):
    def fail_inside():
        raise KeyError("the user's data")

    restore = MagicMock(side_effect=[[], KeyError()])
    first = restore_and_restart(halt, [LastRestore("db", lambda: fail_inside(), bool)]).losses
    assert first == [f"Splitbrain failed to restore db: KeyError in fail_inside, line {fail_inside.__code__.co_firstlineno + 1}"]
    (second,) = restore_and_restart(halt, [LastRestore("db", restore, lambda: True)]).losses
    assert second.startswith("Splitbrain failed to restore db: KeyError in ")


def test_the_folders_of_a_copy_are_private_and_have_the_names_that_other_versions_read(tmp_path, monkeypatch):
    root = tmp_path / "new/state"
    monkeypatch.setattr(journal, "list_state_folders", lambda: [root])
    held = journal.Journal(journal.create_folder(journal.FOLDER, "a1"))
    part = held.add_folder(2)
    held.close()
    assert (part, journal.MANIFEST) == (root / "snapshots/a1/2", "manifest.json")
    assert [stat.S_IMODE(folder.stat().st_mode) for folder in (part, *part.parents[:3])] == [0o700] * 4
    error = catch(journal.create_folder, journal.FOLDER, "a1", kind=SetupError)
    assert (error.seen, error.left) == ("there is no private folder for a copy of the data", UNTOUCHED)
    assert error.way_out == "set XDG_STATE_HOME to a folder that you can write"


def test_only_differences_between_two_checkpoints_are_listed_in_either_order():
    history = Versions()
    for checkpoint, values in enumerate([{"a": 0, "b": 0}, {"a": 1, "c": 1}, {"a": 0, "b": None}, {"d": 1}]):
        for key, value in values.items():
            history.put(key, value)
        history.save(checkpoint)
    assert [history.list_changed(*pair) for pair in ((0, 1), (2, 0), (2, 2), (2, 3))] == [["a", "c"], ["c", "b"], [], ["d"]]
    assert history.compare(1) == {"a": 1, "b": 0, "d": None}
    assert catch(history.compare, 4).seen == "checkpoint 4 was not saved completely"


def make_record(content):
    return len(content).to_bytes(8, "big") + hashlib.sha256(content).digest()[:20] + content


def test_an_archive_stores_each_content_once_also_with_short_writes(tmp_path, monkeypatch):
    system = SimpleNamespace(**vars(os) | {"pwrite": lambda descriptor, data, start: os.pwrite(descriptor, data[:1], start)})
    monkeypatch.setattr(versions, "os", system)
    (tmp_path / "contents").write_bytes(make_record(b"of an earlier attempt" * 9))
    archive = Archive(tmp_path, is_new=True)
    digests = [archive.add(content) for content in (b"one", b"", b"one")]
    assert list(map(archive.read, digests)) == [b"one", b"", b"one"]
    archive.close()
    archive.close()
    assert (tmp_path / "contents").read_bytes() == make_record(b"one") + make_record(b"")


def test_an_old_archive_is_never_written_and_lacks_only_its_unfinished_content(tmp_path):
    (tmp_path / "contents").write_bytes(stored := make_record(b"one") + make_record(b"two")[:-1])
    archive = Archive(tmp_path, is_new=False)
    assert [archive.add(content) in archive for content in (b"one", b"two")] == [True, False]
    archive.close()
    assert (tmp_path / "contents").read_bytes() == stored


def test_an_archive_is_private_and_names_its_file_in_an_error(tmp_path, monkeypatch):
    archive = Archive(tmp_path, is_new=True)
    archive.write_index([1, 2])
    assert archive.read_index(tuple[int, int]) == (1, 2)
    assert {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.iterdir()} == {"contents": 0o600, "index": 0o600}
    (tmp_path / "index").write_bytes((tmp_path / "index").read_bytes()[:-1] + b"\3")
    assert catch(archive.read_index, list).seen == f"the copy {tmp_path}/index is damaged"
    with monkeypatch.context() as patch:
        patch.setattr(versions, "os", SimpleNamespace(pwrite=MagicMock(side_effect=OSError(errno.ENOSPC, "full"))))
        error = catch(archive.add, b"one", kind=OSError)
    archive.close()
    assert (error.errno, error.strerror, error.filename) == (errno.ENOSPC, "full", f"{tmp_path}/contents")
