"""Only a project's own storage is overwritten, never under a running server, and its application forgets the trials."""

import contextlib
import os
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.apps.recording.state import files, files_agent, files_helper, files_servers, journal, sqlite
from splitbrain.harness.apps.recording.state.files_helper import Helper
from splitbrain.harness.apps.recording.state.files_roots import Root, choose_roots, find_source, list_changes, list_servers, list_unrestored
from splitbrain.harness.apps.recording.state.journal import Journal, Manifest, Part
from splitbrain.harness.apps.recording.state.last_restore import LastRestore, restore_and_restart
from splitbrain.harness.apps.recording.state.ownership import ANONYMOUS
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.scenarios.stores.discovery import Unseen
from splitbrain.harness.clusters.docker.engine.host_paths import find_host_path
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, PROJECT
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.steps.templates import StepError
from tests.harness.apps.recording.state.memory_docker import LABELS, bind, tmpfs, volume
from tests.harness.apps.recording.state.project_restore_fixtures import (
    ADDED,
    KAFKA,
    MODIFIED,
    UNTOUCHED,
    build_tree,
    dead_run,
    docker,
    halt,
    shop,
)
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["dead_run", "docker", "halt", "shop"]  # fixtures


def other_user(name, labels=None):
    return {"volume": "data", "Id": f"id-{name}", "Names": [f"/{name}"], "Labels": labels}


@pytest.mark.parametrize(
    ("described", "users", "foreign"),
    [
        ({}, [other_user("db"), other_user("sb-a1-files"), other_user("job", LABELS)], ""),
        ({"Labels": {ANONYMOUS: ""}}, [], ""),
        ({"Options": {"device": "tmpfs", "type": "tmpfs"}}, [], ""),
        ({"Labels": None}, [], "the external volume data"),
        ({"Labels": {PROJECT: "blog"}}, [], "the external volume data"),
        ({"Driver": "nfs"}, [], "the volume data, a mount of the driver nfs"),
        ({"Options": {"device": "/srv", "o": "bind"}}, [], "the volume data, a mount of /srv"),
        ({}, [other_user("sb-a1-files"), other_user("sb-b2-files")], "the volume data, shared with sb-b2-files"),
        ({}, [other_user("blog", {PROJECT: "blog", NUMBER: "1"})], "the volume data, shared with blog"),
    ],
)
def test_a_volume_is_overwritten_only_if_it_is_the_projects_own_or_was_named(docker, described, users, foreign):
    docker.add("db", volume("data", "/data"))
    docker.volumes["data"], docker.others = described, users
    assert docker.open().owns_volume("data") == (not foreign)
    if foreign:
        error = catch(docker.open().check_paths, "db", ["/data"], kind=SetupError)
        assert (error.seen, error.left) == (f"db keeps its data on {foreign}, which is not the project's own", UNTOUCHED)
        assert error.way_out == "if that data may be overwritten, add --restore data"
    docker.open(*(["data"] if foreign else [])).check_paths("db", ["/data"])


@pytest.mark.parametrize(
    ("path", "mount"), [("/srv/own/db", ""), ("/srv/ram", ""), ("/conf", ""), ("/srvx", ""), ("/srv/db", "/a"), ("/var", "/b"), ("/", "/a")]
)
def test_the_nearest_mount_above_the_data_counts_and_every_one_below(docker, path, mount):
    mounts = bind("/a", "/srv"), volume("own", "/srv/own"), tmpfs("/srv/ram"), bind("/b", "/var/wal"), bind("/c", "/conf") | {"RW": False}
    docker.add("db", *mounts)
    with pytest.raises(SetupError, match=f"on the bind mount {mount},") if mount else contextlib.nullcontext():
        docker.open().check_paths("db", [path])


def test_a_named_mount_must_exist_and_is_recorded_as_docker_has_it(docker, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    docker.add("web", bind(tmp_path / "data", "/data"), bind("/other", "/other"), volume("own", "/own"))
    named = docker.open("./data", "web://app/../uploads/")
    named.check_named()
    assert (named.list_named_sources(), named.folders) == ((str(tmp_path / "data"), "web://app/../uploads/"), [("web", "/uploads")])
    error = catch(docker.open("dta").check_named, kind=SetupError)
    assert (error.seen, error.left) == ("no container of the project writes to a mount dta", UNTOUCHED)
    assert error.way_out == f"those to name are: /other, {tmp_path}/data"


def test_only_the_projects_containers_are_inside(docker):
    docker.add("web")
    shop = docker.open()
    inside = ["", "localhost", "127.0.0.2", "::1", "web", "web.net", "host-web", "10.0.0.2", "::ffff:10.0.0.2", "fd00:0::2"]
    assert all(map(shop.is_inside, inside))
    assert not any(map(shop.is_inside, ["10.0.0.1", "10.0.0.3", "web.example"]))
    docker.add("web")  # with another address
    assert shop.is_inside("10.0.0.3")
    assert shop.compose_projects == ("shop",)


def test_a_database_on_the_hosts_network_is_refused(docker):
    docker.add("db-1")
    shop = docker.open()
    site = shop.build_site("db-1", print)
    assert (site.service, site.container, site.locate, site.list_hosts()) == ("db", "db-1", print, ["127.0.0.1", "10.0.0.2"])
    assert site.is_inside("10.0.0.2") and site.run_program.args == (docker, "db-1") and list_servers(shop) == {"db-1"}
    docker.inspected["db-1"]["HostConfig"]["NetworkMode"] = "host"
    error = catch(docker.open().build_site, "db-1", print, kind=SetupError)
    assert error.seen.startswith("db uses the host's network") and (error.left, error.way_out) == (
        UNTOUCHED,
        "remove its `network_mode: host`",
    )


def test_the_application_is_halted_during_the_last_restore_and_servers_and_proxies_are_not(docker, halt):
    halt.choose_containers()
    assert halt.describe() == [
        "After the last restore, these services are killed and started again, and lose their memory: web, worker",
        "  it loses /tmp",
    ]
    part = LastRestore("db", lambda: docker.steps.append(("restore", halt.site.is_application_halted())) or ["a gap"], lambda: False)
    assert not halt.site.is_application_halted()
    assert restore_and_restart(halt, [part], lambda: docker.steps.append("before restart")) == ([], ["a gap"])
    assert docker.steps == [
        *(("record", "web-1"), ("halt", "web-1", True), ("record", "worker-1"), ("halt", "worker-1", True)),
        *(("restore", True), "before restart", ("start", "worker-1"), ("start", "web-1")),
    ]
    assert not halt.site.is_application_halted()
    (wait,) = docker.application.wait_until_listening.call_args_list
    assert sorted(wait.args[0]) == ["web-1", "worker-1"]


@pytest.mark.parametrize("is_known_early", [True, False])
def test_a_service_that_would_not_survive_a_restart_keeps_running_and_is_named(docker, halt, is_known_early):
    sentence = "web is not restarted, since it has --rm; what it keeps in memory can undo the restore"
    docker.no_reboot = {"web-1": "it has --rm"} if is_known_early else {}
    halt.choose_containers()
    assert (f"{sentence}." in halt.describe()) == is_known_early
    docker.no_reboot = {"web-1": "it has --rm"}
    with halt.hold():
        assert not halt.site.is_application_halted()
    assert ([step[1] for step in docker.steps], docker.application.notes) == (["worker-1"] * 3, [sentence])


def test_a_stopped_service_stays_stopped(docker, halt):
    halt.choose_containers()
    docker.stopped = {"web-1"}
    with halt.hold():
        assert halt.site.is_application_halted()
    assert [step[1] for step in docker.steps] == ["worker-1"] * 3


def test_a_failed_halt_or_restart_is_named_and_the_data_is_still_restored(docker, halt):
    @contextlib.contextmanager
    def reboot(name, keep_mounted):
        if name == "worker-1":
            yield
        raise SetupError("Docker refused")

    halt.choose_containers()
    docker.application.reboot, docker.application.wait_until_listening.return_value = reboot, ["worker does not listen"]
    assert restore_and_restart(halt, [LastRestore("db", lambda: [halt.site.is_application_halted()], lambda: False)]).remarks == [
        False,
        "web-1 could not be halted, so its memory may undo the restore: Docker refused",
        "worker-1 did not start again: Docker refused",
        "worker does not listen",
    ]


def test_data_that_the_application_erases_when_it_starts_is_put_back_once_more(docker, halt):
    restore = MagicMock(side_effect=[["a gap"], ["a gap", "another"], [], RestoreError("it broke", way_out="mend it")])
    assert restore_and_restart(halt, [LastRestore("db", restore, lambda: True)]) == ([], ["a gap", "another"])
    assert docker.application.notes == ["the application removed data from db when it started, so that was put back once more"]
    assert restore_and_restart(halt, [LastRestore("db", restore, lambda: True)]).losses == ["it broke (hint: mend it)"]


def choose(shop):
    changes = {name: list_changes(shop, name) for name in shop.ids if name not in list_servers(shop)}
    roots = choose_roots(shop, changes)
    return [(root.kind, root.source, root.top, root.title) for root in roots], list_unrestored(shop, changes, roots)


def test_the_roots_are_own_volumes_and_new_folders_and_the_rest_is_named(docker):
    docker.add("web-1", volume("media", "/media"), bind("/src", "/app/src"), bind("/a.conf", "/a.conf"), tmpfs("/ram"))
    docker.add("worker", volume("media", "/shared"), bind("/src", "/src"))
    added = ["/up", "/up/2026", "/opt/db", "/note.txt", "/tmp", "/app", "/media/a"]
    docker.changes["web-1"] = dict.fromkeys(added, ADDED) | {"/opt": MODIFIED}
    assert choose(docker.open()) == (
        [("volume", "media", "", "web:/media"), ("container", "web-1", "opt/db", "web:/opt/db"), ("container", "web-1", "up", "web:/up")],
        ["files on the bind mount /src are not restored; if requests write there, add --restore web:/app/src/FOLDER"],
    )


@pytest.mark.parametrize(("created", "roots"), [(20, 20), (21, 0)])
def test_many_new_folders_are_an_installation(docker, created, roots):
    docker.add("web")
    docker.changes["web"] = {f"/folder{number}": ADDED for number in range(created)}
    assert len(choose(docker.open())[0]) == roots


@pytest.mark.parametrize(
    ("named", "root"),
    [
        ("web:/app/up", ("bind", "/src", "up", "web:/app/up")),
        ("web:/app", ("bind", "/src", "", "web:/app")),
        ("web:/srv/up", ("container", "web-1", "srv/up", "web:/srv/up")),
        *((f"web:{path}", f"web:{path} is not a folder that can be restored") for path in ("/", "/app/ram/a", "/app/conf/a", "/a.txt")),
        ("bus:/data", "bus is no service whose files can be restored"),
    ],
)
def test_a_named_folder_must_be_writable_and_belong_to_the_application(docker, named, root):
    docker.add("web-1", bind("/src", "/app"), tmpfs("/app/ram"), bind("/conf", "/app/conf") | {"RW": False})
    docker.add("bus", command=KAFKA)
    if isinstance(root, str):
        error = catch(choose, docker.open(named), kind=SetupError)
        assert (error.seen, error.left) == (root, UNTOUCHED)
        assert error.way_out == "those that are: web" or error.way_out.startswith("name a writable folder")
    else:
        assert choose(docker.open(named))[0] == [root]


@pytest.mark.parametrize(("path", "excluded"), [("/import/db/dump.rdb", ("db",)), ("relative", None)])
def test_the_folder_of_a_servers_file_is_left_to_the_server(docker, path, excluded):
    docker.add("web", volume("shared", "/shared"))
    docker.add("db", volume("shared", "/import"), volume("config", "/data/configdb"))
    shop = docker.open()
    shop.build_site("db", print).check_paths([path])
    roots = choose_roots(shop, {"web": {}})
    assert [root.excluded for root in roots] == ([excluded] if excluded else [])
    assert len(list_unrestored(shop, ["web"], roots)) == (0 if excluded else 1)


def test_a_root_follows_a_new_anonymous_volume_and_is_never_an_abandoned_or_foreign_one(docker):
    old, new = "a" * 64, "b" * 64
    docker.add("web", volume(new, "/data"))
    docker.volumes |= {"gone": None, "external": {"Labels": {}}, new: {"Labels": {}}}
    shop = docker.open()
    assert find_source(shop, Root("volume", old, "", "web:/data", container="web")) == new
    assert find_source(shop, Root("volume", old, "", "web:/other", container="web")) == ""
    assert find_source(shop, Root("volume", old, "", "job:/data", container="job")) == old  # its container is only stopped
    assert [find_source(shop, Root("volume", name, "", "")) for name in (new, "own", "gone", "external", old)] == [new, "own", "", "", ""]
    assert [find_source(shop, Root(kind, "/src", "", "")) for kind in ("bind", "container")] == ["", ""]


def test_docker_desktop_names_the_source_of_a_bind_mount_in_its_labels():
    source = f"/run/desktop/mnt/host/wsl/docker-desktop-bind-mounts/Ubuntu/{'0' * 64}"
    labels = {"desktop.docker.io/binds/1/Target": "/data", "desktop.docker.io/binds/1/Source": "/home/data"}
    assert [find_host_path(source, path, labels, []) for path in ("/data", "/other")] == ["/home/data", source]
    assert find_host_path("/run/desktop/mnt/host/c/data", "/data", {}, []) == "/mnt/c/data"


ROOTS = [Root("volume", "media", "up", "web:/media"), Root("volume", "gone", "", "web:/old"), Root("container", "web-1", "srv", "web:/srv")]


@pytest.fixture
def helper(docker, monkeypatch):
    docker.add("web-1", volume("media", "/media"))
    docker.add("worker")
    docker.add("bus", command=KAFKA)
    docker.volumes["gone"], docker.remove_container = None, MagicMock()
    monkeypatch.setattr(files_helper, "attach_stdio", MagicMock())
    monkeypatch.setattr(files_helper, "helper_tag", lambda: "helper")
    monkeypatch.setattr(files_helper, "remove_container", docker.remove_container)
    return Helper(docker.open(), ROOTS, capabilities=["SYS_CHROOT"])


def test_the_helper_reaches_only_the_roots_and_its_removal_spares_them(docker, helper):
    helper.connect()
    (image, command), options = docker.create_container.call_args
    assert (image, command[:2], options["stdin_open"], options["labels"]["splitbrain.run"]) == ("helper", ["python3", "-I"], True, "a1")
    host = options["host_config"]
    assert host["mounts"] == [{"Type": "volume", "Source": "media", "Target": "/roots/0"}]
    confined = {"network_mode": "none", "read_only": True, "auto_remove": True, "cap_drop": ["ALL"], "log_config": {"type": "none"}}
    assert host.items() >= (confined | {"pid_mode": "host", "userns_mode": None}).items()
    assert host["cap_add"] == ["CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP", "SYS_PTRACE", "SYS_CHROOT"]
    assert options["name"].startswith("sb-a1-") and docker.start.mock_calls == [call(options["name"])]
    assert helper.locate() == [["/roots/0", "", "up"], ["", "", ""], ["/proc/2/root", "id-web-1", "srv"]]
    helper.close()
    helper.close()
    docker.remove_container.assert_called_once_with(docker, options["name"], volumes=False)


def test_the_helper_starts_anew_when_the_mounts_have_changed(docker, helper):
    helper.connect()
    del docker.inspected["web-1"]
    docker.volumes["media"] = None
    catch(helper.locate, kind=ConnectionError)
    assert helper.locate() == [["", "", "up"], ["", "", ""], ["", "", "srv"]]


def test_the_helper_halts_only_running_holders_and_no_server(docker, helper):
    docker.no_reboot["worker"] = "it has --rm"
    assert [helper.explain_no_restart(identity) for identity in helper.containers] == ["", "it has --rm", "it is a server"]
    docker.inspected["bus"]["State"]["Pid"] = 0
    with helper.halt(["id-bus", "id-web-1", "id-worker", "id-worker"]):
        assert [step for step in docker.steps if step[0] != "record"] == [("halt", "web-1", True), ("halt", "worker", False)]


def test_changes_outside_the_roots_are_named_at_the_end(docker, monkeypatch):
    docker.add("web-1")
    docker.changes["web-1"] = {"/up": ADDED, "/old.txt": ADDED}
    monkeypatch.setattr(files, "FilesState", lambda helper, notes, list_left, shop: list_left)
    list_left = files.open_state(docker.open())
    docker.changes["web-1"] |= {"/up/a.png": ADDED}
    assert list_left() == []
    docker.changes["web-1"] |= {"/upper": MODIFIED, "/upper/b.txt": ADDED, "/upper/c.txt": ADDED}
    hint = "to restore a folder, add --restore web:/FOLDER"
    assert list_left() == [f"changes to 2 paths outside the restored folders of web remain, such as /upper/b.txt; {hint}"]


@pytest.mark.parametrize(
    ("links", "has_ports", "named", "writes_when_idle", "is_server"),
    [
        ([("web", "store")], ("web", "store"), [], False, True),
        ([], ("web", "store"), [], True, True),
        ([], ("web", "store"), [], False, False),
        ([("web", "store")], ("web",), [], True, False),
        ([("web", "store")], ("store",), [], True, False),  # nothing else could receive the requests
        ([("web", "store")], ("web", "store"), ["store:/data"], True, False),
        ([("web", "store"), ("store", "mail")], ("web", "store"), [], True, False),
    ],
)
def test_the_files_of_what_behaves_like_a_server_are_left_alone(docker, monkeypatch, links, has_ports, named, writes_when_idle, is_server):
    docker.add("web", ports=(80,) if "web" in has_ports else ())
    docker.add("store", volume("data", "/data"), ports=(90,) if "store" in has_ports else ())
    kind = next(iter(files_servers.APPLICATION_KINDS))
    services = [SimpleNamespace(name=name, kind=kind, ports=facts.ports) for name, facts in docker.application.containers.items()]
    monkeypatch.setattr(files_servers, "map_services", lambda *facts: (services, [SimpleNamespace(source=a, to=b) for a, b in links]))
    monkeypatch.setattr(files_servers, "IDLE_S", 0)
    tree, shop = build_tree(open_files={"id-store": {"0/log"}}), docker.open(*named)
    tree.look.side_effect = [["0/log"], ["0/log" if writes_when_idle else "0/other"]]
    assert files_servers.set_servers_apart(shop, tree) == []
    clause = "store runs a server that was not recognized, so store:/data is neither observed nor restored"
    assert shop.unrecognized == (
        {"store": f"{clause}; if it is a part of the application, add --restore store:/FOLDER"} if is_server else {}
    )
    assert tree.ignore.mock_calls == ([call("0")] if is_server else [])


def test_the_folder_in_which_a_known_server_writes_is_left_alone(docker):
    docker.add("web")
    docker.add("bus", volume("data", "/data"), command=KAFKA)
    tree = build_tree(open_files={"id-bus": {"0/wal/a/1"}})
    assert files_servers.set_servers_apart(docker.open(), tree) == [
        "files in data/0/wal/a are not restored, since the server bus writes there"
    ]
    tree.ignore.assert_called_once_with("0/wal/a")


@pytest.mark.parametrize(
    ("observed", "left_out", "written", "env", "place"),
    [
        (["0/a.sqlite3"], {}, "/data/a.sqlite3", {"DB": "sqlite:///a"}, ""),
        ([], {"0/a.db": ("it is large", "shrink it")}, "", {}, "the SQLite file data/0/a.db, which is not observed, since it is large"),
        (["0/a.sqlite3"], {}, "/b.sqlite", {}, "the SQLite file /b.sqlite, which is not observed"),
        ([], {}, "/b.txt", {"DB": "sqlite:///a"}, "SQLite (DB), which is not observed"),
    ],
)
def test_an_sqlite_database_that_is_not_observed_is_named(docker, observed, left_out, written, env, place):
    docker.add("web-1", volume("data", "/data"), env=env)
    docker.add("worker")
    docker.changes["web-1"] = {written: ADDED} if written else {}
    project = docker.open()
    changes = {name: list_changes(project, name) for name in project.ids}
    unseen = sqlite.explain_unobserved(project, build_tree(), SimpleNamespace(stores=observed, left_out=left_out), changes)
    assert {service: each.reason for service, each in unseen.items()} == ({"web": f"web keeps data in {place}"} if place else {})
    assert all(each.hint for each in unseen.values())


def test_an_sqlite_file_that_a_container_wrote_outside_the_roots_is_named(shop, monkeypatch):
    shop.add("worker")
    shop.changes["worker"] = {"/jobs.sqlite": ADDED}
    monkeypatch.setattr(files, "FilesState", lambda *_: shop.parts.files)
    files.open_state(shop.open())
    assert "/jobs.sqlite" in shop.open_state().opened.unseen["worker"].reason


def test_the_user_learns_about_files_and_sqlite_before_agreeing(shop):
    shop.parts.db.explain_no_copy.return_value = "it has no pg_dump"
    state = shop.open_state()
    assert (state.describe(), state.notes) == (["db", "files", "sqlite"], ["logs are not restored"])
    no_copy, restart = state.describe_ending()
    assert no_copy == "No complete copy is possible: it has no pg_dump." and restart.endswith("their memory: web")
    reason = "web keeps data in the SQLite file data/0/b.db, which is not observed, since it is large"
    assert (state.unrestored, state.opened.unseen) == (
        {"web": reason},
        {"web": Unseen(reason, "shrink it")},
    )
    assert shop.application.embedded_stores == {"SQLite": {"web"}} and state.opened.stores[1].service == "SQLite"
    weaker, advice = (limit.args[0] for limit in shop.application.add_limit.mock_calls)
    assert weaker.startswith("data/0/a.db is SQLite, which has no message") and advice.startswith("to have the SQLite data of web tested")


def test_sqlite_is_read_only_after_the_copy_and_is_closed_before_its_files_are_put_back(shop):
    state, manifests = shop.open_state(), []
    shop.parts.sqlite.save.side_effect = lambda checkpoint: manifests.extend(map(journal.read_manifest, journal.list_journals()))
    shop.parts.reset_mock()
    state.begin()
    (manifest,) = manifests
    assert (manifest.containers, manifest.mounts) == ({"web-1": "id-web-1", "db-1": "id-db-1"}, ("web:/data",))
    assert (manifest.parts, manifest.projects) == ([Part("postgres", "db-1"), Part("files")], ("shop",))
    assert manifest.storage == {"web-1": ["data"], "db-1": []}
    state.restore(state.save())
    state.block_writes("SQLite", 2)
    assert state.close() == ([], [])
    assert shop.parts.method_calls[2:13] == [
        *(call.sqlite.save(0), call.db.save(1), call.files.save(1), call.sqlite.save(1)),
        *(call.db.restore(1), call.files.restore(1), call.sqlite.restore(1), call.sqlite.block_writes("SQLite", 2)),
        *(call.sqlite.close(), call.db.finish(), call.files.finish()),
    ]
    assert shop.application.follow_recreated.called and shop.close.called and not list(journal.list_journals())


def test_a_database_that_cannot_be_restored_is_named_and_one_that_cannot_be_opened_is_refused(shop):
    shop.target = "etcd"
    assert shop.open_state().unrestored["db"] == "db is observed, but its data is not restored"
    shop.target = "postgres"
    shop.open_database.side_effect = [StepError("cannot log in", "set the password"), ConnectionError("refused"), shop.parts.db]
    shop.parts.open_sqlite.side_effect = OSError("no helper")
    shop.application.describe_logs = "docker logs {}".format
    errors = [catch(shop.open_state, kind=SetupError) for _ in range(3)]
    assert [(error.seen, error.left, error.way_out) for error in errors[:2]] == [
        ("Splitbrain cannot log in", UNTOUCHED, "set the password"),
        ("db does not answer: refused", UNTOUCHED, "read `docker logs db`"),
    ]
    assert (errors[2].seen, errors[2].left) == ("the project's files cannot be read: no helper", UNTOUCHED)


def test_heal_puts_back_each_part_from_its_own_folder_while_the_application_is_halted(dead_run):
    dead_run.ensure_images.side_effect = SetupError("the helper cannot be built")
    counts, said = dead_run.heal()
    assert (counts, said[0], said[2:4]) == ((1, 0), "the helper cannot be built", ["  postgres changed", "  files changed"])
    assert said[-3:] == ["  postgres has a gap", "  files has a gap", "put back the data as it was before run a1"]
    assert dead_run.steps[1:] == [("halt", "web-1", True), ("restore", "postgres"), ("restore", "files"), ("start", "web-1")]
    engine, attach, run_id = dead_run.attach.call_args.args
    assert (engine, attach.containers) == (dead_run, ("db-1", "web-1")) and run_id not in ("a1", None)
    (site, first), (owner, second) = (kind.recover.call_args.args for kind in dead_run.kinds.values())
    assert (site.container, first, owner.named, second) == ("db-1", dead_run.folder / "0", ("web:/data",), dead_run.folder / "1")
    dead_run.locate.assert_called_once_with(dead_run.application, dead_run.systems[0], "db-1")
    assert site.locate() is dead_run.locate.return_value
    assert [recovery.save_current.call_args.args[0].name for recovery in dead_run.recoveries.values()] == ["db-1", "files"]
    assert all(recovery.close.called for recovery in dead_run.recoveries.values()) and dead_run.application.close_routes.called


@pytest.mark.parametrize(
    ("change", "problem", "remedy"),
    [
        (lambda run: run.stopped.add("db-1"), "db-1 is not running", "start it"),
        (lambda run: run.systems.clear(), "the database in db-1 has not started", "wait until it has"),
        (lambda run: run.add("db-1", identity="new"), "--yes does not cover the new container db-1", "use a terminal"),
        (lambda run: run.add("web-1", identity="new"), "--yes does not cover the new container web-1", "use a terminal"),
        (
            lambda run: run.locate.configure_mock(side_effect=StepError("has no route", "publish it")),
            "Splitbrain has no route",
            "publish it",
        ),
    ],
)
def test_heal_writes_nothing_and_keeps_the_copy_unless_the_same_servers_are_running(dead_run, change, problem, remedy):
    change(dead_run)
    counts, said = dead_run.heal()
    assert (counts, dead_run.steps, dead_run.folder.exists()) == ((0, 1), [], True)
    assert said[-3:] == [
        f"the data that run a1 has overwritten was not put back: {problem}",
        f"  to put it back: {remedy}; then run `splitbrain heal a1` in a terminal, or `splitbrain heal a1 --yes`",
        f"  to keep the data as it is now: delete {dead_run.folder}",
    ]


def test_heal_keeps_the_copy_after_a_loss_and_counts_many_changes(dead_run):
    dead_run.recoveries["postgres"].restore.side_effect = RestoreError("orders is gone")
    dead_run.recoveries["files"].describe_changes.return_value = ["a file"] * 31
    counts, said = dead_run.heal()
    assert (counts, dead_run.folder.exists(), said[30:32]) == ((0, 1), True, ["  a file", "  and 2 more"])
    assert ("restore", "files") in dead_run.steps and said[-3].endswith("was not put back: orders is gone")


@pytest.mark.parametrize(("name", "is_own"), [("a" * 64, True), ("a" * 63, False), ("z" * 64, False)])
def test_only_a_name_that_docker_has_generated_marks_an_anonymous_volume(docker, name, is_own):
    docker.add("web")
    docker.volumes[name] = {"Labels": {}}
    assert docker.open().owns_volume(name) == is_own


def test_a_holder_that_has_just_been_removed_is_not_halted(docker, helper):
    del docker.inspected["worker"]
    with helper.halt(["id-worker"]):
        assert docker.steps == []


def test_the_end_of_the_helper_is_an_error_that_quotes_its_last_words():
    stream = MagicMock(**{"recv.side_effect": [b"frame", b""]})
    channel = files_helper.Channel(stream, SimpleNamespace(feed=lambda data: [(files_helper.STDERR, b"no \xff file\n")]))
    assert str(catch(channel.receive, kind=ConnectionError)) == "the helper for files exited: no \ufffd file"


def test_heal_keeps_the_copy_of_files_while_no_container_runs(dead_run):
    with contextlib.closing(Journal(dead_run.folder)) as left:
        left.commit(Manifest({"gone": "id-gone"}, (), [Part("files")], 0.0))
    counts, said = dead_run.heal()
    assert counts == (0, 1) and said[0].endswith("none of its containers is running") and "start them" in said[1]


@pytest.mark.skipif(not hasattr(os, "setxattr"), reason="the agent runs on Linux")
def test_a_file_gets_back_exactly_its_extended_attributes(tmp_path):
    (path := tmp_path / "file").touch()
    os.setxattr(path, "user.new", b"1")
    entry = SimpleNamespace(owner=os.getuid(), group=os.getgid(), attributes=["YQ== user.old name"], mode=0o640, modified=10**9)
    with path.open() as file:
        files_agent.set_status(file.fileno(), entry)
    assert {name: os.getxattr(path, name) for name in os.listxattr(path) if name.startswith("user.")} == {"user.old name": b"a"}
    assert (path.stat().st_mode & 0o777, path.stat().st_mtime) == (0o640, 1)
