"""Which folders are restored, for containers as other versions of Docker describe them."""

import contextlib
import hashlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.state import files_roots, ownership
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, PROJECT
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.containers import Container


def describe_container(*mounts, command="web", asked=()):
    config = {"Labels": {PROJECT: "shop", NUMBER: "1"}, "Hostname": "host", "Cmd": tuple(command.split())}
    return {"Id": command, "Config": config, "Mounts": mounts, "HostConfig": {"Mounts": asked}, "NetworkSettings": {}}


def volume(name, path):
    return {"Type": "volume", "Name": name, "Destination": path}


@pytest.fixture
def build_project(monkeypatch):
    def inspect_volume(name):
        return {"Driver": "local", "Labels": {} if name == "external" else {PROJECT: "shop"}}

    def build(*named, **inspected):
        api = SimpleNamespace(inspect_container=inspected.get, inspect_volume=inspect_volume, containers=lambda **_: [])
        monkeypatch.setattr(ownership, "Engine", lambda: SimpleNamespace(api=api, translate_errors=contextlib.nullcontext))
        monkeypatch.setattr(files_roots, "_is_folder", lambda *_: True)
        containers = {name: Container(name=name, processes=(each["Config"]["Cmd"],)) for name, each in inspected.items()}
        return ownership.Project(SimpleNamespace(containers=containers, get_service=str, copy=None), "run", named)

    return build


def choose(project):
    changes = {name: {} for name in project.ids.keys() - files_roots.list_servers(project)}
    roots = files_roots.choose_roots(project, changes)
    return [(root.source, root.top, root.excluded) for root in roots], files_roots.list_unrestored(project, changes, roots)


@pytest.mark.parametrize(
    ("data_path", "roots", "notes"),
    [
        ("/elsewhere", [("shared", "", ())], []),
        ("/import/pg", [("shared", "", ("pg",))], []),
        ("/import", [], ["files in web:/shared are not restored, since that folder belongs to the server db"]),
    ],
)
def test_a_volume_that_a_database_also_mounts(build_project, data_path, roots, notes):
    project = build_project(web=describe_container(volume("shared", "/shared")), db=describe_container(volume("shared", "/import")))
    project.build_site("db", None).check_paths([data_path])
    assert choose(project) == (roots, notes)


def test_the_volume_of_kafka_is_named_and_left_alone(build_project):
    project = build_project(bus=describe_container(volume("log", "/data"), command="java -Xmx1G kafka.Kafka server.properties"))
    assert choose(project) == ([], ["files in bus:/data are not restored, since that folder belongs to the server bus"])


@pytest.mark.parametrize(("named", "top"), [("external", "ours"), ("web:/data", "ours"), ("web:/data/uploads", "ours/uploads")])
def test_only_the_subpath_of_a_volume_is_restored(build_project, named, top):
    web = describe_container(volume("external", "/data"), asked=[{"Target": "/data/", "VolumeOptions": {"Subpath": "./ours/"}}])
    assert choose(build_project(named, web=web)) == ([("external", top, ())], [])


@pytest.mark.parametrize("form", ["/host_mnt{path}", "/run/desktop/mnt/host/wsl/docker-desktop-bind-mounts/Ubuntu/{digest}"])
def test_the_paths_of_docker_desktop(build_project, tmp_path, monkeypatch, form):
    def bind(path, destination):
        return {"Source": form.format(path=path, digest=hashlib.sha256(bytes(path)).hexdigest()), "Destination": destination}

    monkeypatch.chdir(tmp_path)
    data = bind(tmp_path / "data", "/data")
    web = describe_container(bind(tmp_path, "/app"), data)
    project = build_project("./data", web=web)
    project.check_named()
    roots, [note] = choose(project)
    assert roots == [(data["Source"], "", ())] and f"the bind mount {tmp_path} are not restored" in note
    with pytest.raises(SetupError, match="where Splitbrain keeps its own files"):
        choose(build_project("web:/app", web=web))
