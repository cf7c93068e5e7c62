"""The copy for a restart trial is like the containers that run, or there is none."""

from unittest.mock import Mock

import pytest

from splitbrain.harness.clusters.docker.restart_trial import original
from splitbrain.harness.clusters.docker.restart_trial.likeness import match_running_project
from splitbrain.harness.core.errors import SetupError
from tests.harness.running_projects import inspect_service, make_project

SCRIPT = {"type": "bind", "source": "/shop/start.sh", "target": "/start.sh"}
MOUNTED = {"Type": "bind", "Source": "/shop/start.sh", "Destination": "/start.sh"}


def test_the_copy_runs_what_the_containers_run_and_not_what_the_files_say_now():
    project = make_project(["db"])
    project.containers["shop_db"] |= {"Args": ["-c", "echo $HOME"], "Mounts": [MOUNTED]}
    project.containers["shop_db"]["Config"] |= {"Env": ["MODE=old$1"]}
    project.containers["second"] = project.containers["shop_db"]
    edited = {"build": {}, "image": "store:2", "command": ["new"], "environment": {"MODE": "new"}, "depends_on": {"debug": {}}}
    model = {"services": {"db": edited | {"volumes": [SCRIPT], "restart": "always"}, "debug": {"image": "tools"}}}
    match_running_project(model, project)
    expected = {"image": "sha256:1", "entrypoint": ["serve", "-c", "echo $$HOME"], "environment": {"MODE": "old$$1"}, "restart": "no"}
    assert model["services"] == {"db": expected | {"scale": 2, "volumes": [SCRIPT], "depends_on": {}}}


@pytest.mark.parametrize(
    ("services", "mounts"),
    [
        ({"renamed": {}}, []),
        ({"db": {}}, [MOUNTED]),
        ({"db": {"volumes": [SCRIPT]}}, []),
        ({"db": {"volumes": [SCRIPT | {"source": "/shop/mended.sh"}]}}, [MOUNTED]),
    ],
)
def test_files_that_no_longer_describe_the_containers_give_no_copy(services, mounts):
    with pytest.raises(SetupError, match="shop_db"):
        match_running_project({"services": services}, make_project(["db"], Mounts=mounts))


def test_an_image_whose_labels_would_attract_the_originals_proxy_gives_no_copy():
    with pytest.raises(SetupError, match="shop_db"):
        match_running_project({"services": {"db": {"build": {"labels": {"caddy": "shop.example"}}}}}, make_project(["db"]))


def test_a_secret_is_no_changed_mount():
    secret = {"Type": "bind", "Source": "/shop/key", "Destination": "/run/secrets/key"}
    match_running_project({"services": {"db": {"secrets": [{"source": "key"}]}}}, make_project(["db"], Mounts=[secret]))


def test_only_a_whole_project_with_its_files_can_be_copied():
    assert not make_project(["db"], ["app"]).explain_no_copy()
    mixed = make_project(["db", "replica"])
    mixed.containers["shop_replica"] = inspect_service("replica", "other")
    for project in (
        make_project(["db"], file="/gone.yaml"),
        make_project(["db"], outsiders=["worker"]),
        make_project(["db"], project=""),
        mixed,
    ):
        assert project.explain_no_copy()


@pytest.mark.parametrize("mode", ["NetworkMode", "PidMode"])
def test_a_foreign_container_in_a_servers_namespace_is_an_outsider(monkeypatch, mode):
    guest = inspect_service("exporter", "metrics", HostConfig={mode: "container:shop_db"})
    inspections = {"shop_db": inspect_service("db"), "metrics_exporter": guest}
    engine = Mock()
    engine.api.inspect_container = inspections.get
    engine.api.containers.return_value = listed = [
        {"Id": name, "State": "running", "Labels": each["Config"]["Labels"]} for name, each in inspections.items()
    ]
    monkeypatch.setattr(original, "list_all_containers", lambda _: listed)
    monkeypatch.setattr(original, "read_listening_ports", lambda _, names: dict.fromkeys(names, ()))
    project = original.read_running_project(engine, ["shop_db"])
    assert project.bystanders == ["metrics_exporter"] and "metrics_exporter" in project.explain_no_copy()
