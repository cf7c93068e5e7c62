"""What the Engine says about an original decides which commands are refused, and which names the copy has. The Engine is imitated."""

from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.isolation.filling import survey_engine_host
from splitbrain.harness.clusters.docker.copies.isolation.host_files import MISSING
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource


def make_labels(**labels):
    return {f"com.docker.compose.{key}": value for key, value in labels.items()}


def make_container(name, project, folder, number="1", **fields):
    origin = {"project.working_dir": folder, "project.config_files": "app/compose.yaml", "container-number": number}
    labels = make_labels(project=project, service="db", oneoff="False", **origin)
    return {"Id": name.encode().hex() * 8, "Names": ["/web/link", f"/{name}"], "State": "running", "Labels": labels, **fields}


@pytest.fixture
def design(monkeypatch):
    details = {
        "Ports": [{"PublicPort": 7001, "PrivatePort": 6379, "Type": "tcp"}, {"PrivatePort": 80, "Type": "tcp"}],
        "Mounts": [{"Type": "bind", "Source": "/srv/live", "RW": True}],
        "NetworkSettings": {"Networks": {"shop_default": {"IPAddress": "192.0.2.2"}}},
    }
    engine = MagicMock()
    engine.api.containers.return_value = [
        make_container("main", "shop", "/srv/app", **details),
        make_container("shop-db-2", "shop", "/srv/app", "2"),
        make_container("redis", "elsewhere", "/opt/app"),
    ]
    engine.api.volumes.return_value = {
        "Volumes": [{"Name": "old_data", "Labels": make_labels(project="old")}, {"Name": "cache", "Labels": None}]
    }
    engine.api.networks.return_value = [{"Name": "shop_default", "Labels": make_labels(project="shop", network="default")}]
    db = {"networks": {"default": {}}, "ports": [{"published": "8000-8002", "target": 80, "protocol": "tcp"}]}
    model = {"name": "app", "services": {"db": db, "guest": {}}, "networks": {"default": {"name": "app_default"}}}
    monkeypatch.setattr(lifecycle, "Engine", lambda: engine)
    monkeypatch.setattr(lifecycle, "resolve_model", lambda *_: model)

    def design_copy(set_up="", **guest):
        model["services"]["guest"] = guest
        source = CopySource(("/srv/app/compose.yaml",), set_up=set_up)
        blueprint, _ = lifecycle._design_copy(MagicMock(), source, lifecycle.CopySettings(), print)
        return blueprint

    return design_copy


@pytest.mark.parametrize(
    "command",
    [
        "docker exec main true",
        f"docker kill {b'mainma'.hex()}",
        "docker exec shop_db_$i true",
        "COMPOSE_PROJECT_NAME=shop docker compose down",
        "docker run --network shop_default x",
        "redis-cli -p 7001 ping",
        "curl localhost:8001",
        "redis-cli -h 192.0.2.2 ping",
        "rm -r /srv/live/*",
        "docker exec -i -u root -e A=b 'redis' true",
        "docker container restart redis",
        "docker run -v old_data:/data x",
    ],
)
def test_a_command_on_what_exists_already_is_refused(design, command):
    with pytest.raises(UsageError):
        design(command)


@pytest.mark.parametrize(
    "command",
    [
        "docker compose exec -T redis redis-cli -h main -p 7001",
        "docker run -v cache:/c --network ${COMPOSE_PROJECT_NAME}_default redis redis-cli -h redis",
        "docker exec -u redis $SPLITBRAIN_CONTAINER redis-cli -h redis",
        "docker pull redis:7",
    ],
)
def test_an_image_user_or_host_may_be_called_like_another_container(design, command):
    design(command)


def test_the_copy_answers_to_the_real_names_and_notes_another_scale(design):
    blueprint = design(pid="container:main")
    db, guest = blueprint.model["services"].values()
    aliases = set(db["networks"]["default"]["aliases"])
    assert {"main", "shop-db-1", "app-db-1", "db.shop_default"} <= aliases
    assert not {"redis", "shop-db-2"} & aliases
    assert guest["pid"] == "service:db"
    assert len(blueprint.notes) == 1 and "scale" in blueprint.notes[0]


def test_docker_desktop_is_not_asked_to_mount_a_missing_folder(tmp_path):
    engine, path = MagicMock(), str(tmp_path / "data")
    engine.api.info.return_value = {"OperatingSystem": "Docker Desktop"}
    engine.api.create_container.side_effect = AssertionError
    assert survey_engine_host(engine, "abc123", {path: True}, str(tmp_path))[path].kind == MISSING
