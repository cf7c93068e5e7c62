"""What becomes of each setting in a copy, and which ones are refused. Nothing here needs Docker or Compose."""

import json
import os
import re
import socket

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.binds import STAGE
from splitbrain.harness.clusters.docker.copies.isolation.networks import has_fixed_subnet
from splitbrain.harness.core.errors import UsageError
from tests.harness.clusters.docker.copies.isolated import POOL, isolate

OUTSIDE = {
    "networks": {"lan": {"driver": "macvlan", **POOL}, "net": {"external": True, "name": "host"}},
    "secrets": {"key": {"external": True}},
}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        *((key, "host") for key in ("network_mode", "pid", "ipc", "uts", "cgroup", "userns_mode")),
        *((key, "container:other") for key in ("network_mode", "pid", "ipc")),
        *((key, True) for key in ("privileged", "use_api_socket", "key_of_the_future")),
        *(("cap_add", [name]) for name in ("ALL", "cap_sys_admin", "SYS_TIME", "DAC_READ_SEARCH")),
        *(("volumes", [f"{path}:/x:ro"]) for path in ("/", "/var/run/", "//var/run/docker.sock", "/proc/1", "/dev/shm")),
        ("network_mode", "shop_default"),
        ("devices", ["/dev/x"]),
        ("external_links", ["other"]),
        ("volumes_from", ["container:other:ro"]),
        ("volumes", ["undeclared:/x:rw"]),
        ("volumes", [{"type": "cluster", "source": "x", "target": "/x"}]),
        ("provider", {"type": "cloud"}),
        ("post_start", [{"command": "x", "privileged": True}]),
        ("pre_start", [{"command": "x", "privileged": True}]),
        ("isolation", "hyperv"),
        ("security_opt", ["systempaths=unconfined"]),
        ("deploy", {"resources": {"reservations": {"devices": [{"count": 1}]}}}),
        ("secrets", [{"source": "key"}]),
        ("networks", {"net": None}),
        ("networks", {"lan": {"ipv4_address": "192.0.2.5"}}),
    ],
)
@pytest.mark.promise(name="shares-nothing")
def test_a_way_out_is_refused_until_its_services_are_left_out(key, value):
    services = {
        "db": {"depends_on": {"one": {}}, "links": ["one:1"]},
        "one": {key: value},
        "two": {key: value},
        "guest": {"pid": "service:two"},
    }
    with pytest.raises(UsageError, match=f"one, two.*{key}") as refusal:
        isolate(services, survey=pytest.fail, **OUTSIDE)
    (db,) = isolate(services, re.findall(r"--without (\w+)", refusal.value.way_out), **OUTSIDE).model["services"].values()
    assert (db["depends_on"], db["links"]) == ({}, [])


def test_settings_that_stay_within_the_container_are_kept():
    settings = {"privileged": False, "cap_add": ["IPC_LOCK"], "ipc": "shareable", "post_start": [{"command": "x"}], "network_mode": "none"}
    blueprint = isolate({"db": settings})
    assert settings.items() <= blueprint.model["services"]["db"].items()
    assert not blueprint.notes


@pytest.mark.parametrize("without", [["bd"], ["db", "guest"], ["db"]])
def test_without_must_leave_a_working_project(without):
    with pytest.raises(UsageError):
        isolate({"db": {}, "guest": {"volumes_from": ["db"]}}, without)


def test_programs_outside_learn_nothing_of_the_copy():
    settings = {"labels": {"traefik.http.routers.a.rule": "real"}, "logging": {"driver": "gelf", "options": {"gelf-address": "real"}}}
    db = isolate({"db": settings | {"ports": ["127.0.0.1:80:8080/tcp"], "network_mode": "bridge"}}).model["services"]["db"]
    assert "real" not in json.dumps(db)
    assert not {"ports", "network_mode"} & set(db)
    assert db["expose"] == ["8080"]
    assert db["dns"][0].startswith("127.")


def test_a_container_of_the_project_means_that_of_the_copy():
    guest = {"network_mode": "container:main", "volumes_from": ["container:main:ro"]}
    blueprint = isolate({"db": {"container_name": "main"}, "guest": guest, "app": {"external_links": ["main:sql"]}})
    services = blueprint.model["services"]
    assert (services["guest"]["network_mode"], services["guest"]["volumes_from"]) == ("service:db", ["db:ro"])
    assert {"main", "sql"} <= set(services["db"]["networks"]["default"]["aliases"])
    assert not services["app"].get("external_links")
    assert blueprint.original[:2] == ("shop", "main")


def test_only_a_volume_in_memory_keeps_its_options_and_namesakes_stay_one():
    memory = {"type": "tmpfs", "device": "tmpfs"}
    volumes = {"a": {"name": "x"}, "b": {"name": "x"}, "nfs": {"driver_opts": {"type": "nfs"}}, "ram": {"driver_opts": memory}}
    model = isolate({"db": {"volumes": [f"{key}:/{key}:rw" for key in volumes]}}, volumes=volumes).model
    assert [volume.get("driver_opts") for volume in model["volumes"].values()] == [None, None, memory]
    assert all(volume["name"].startswith("sb-abc123") for volume in model["volumes"].values())


def test_volumes_that_stand_for_one_host_folder_stay_one():
    folders = {"a": "/srv/data", "b": "/srv/data/", "c": "/srv/other"}
    volumes = {key: {"driver_opts": {"type": "none", "o": "bind", "device": folder}} for key, folder in folders.items()}
    model = isolate({key: {"volumes": [f"{key}:/data:rw"]} for key in volumes}, volumes=volumes).model
    a, b, c = (model["services"][key]["volumes"][0]["source"] for key in volumes)
    assert a == b != c


@pytest.mark.parametrize(("network", "is_fixed"), [({}, False), (POOL, True), ({"driver": "macvlan", **POOL}, False)])
def test_only_the_subnet_of_a_bridge_is_kept(network, is_fixed):
    model = isolate({"db": {}}, networks={"default": network}).model
    assert has_fixed_subnet(model) == is_fixed
    assert model["networks"]["default"]["internal"]


@pytest.mark.promise(name="shares-nothing")
def test_only_what_nobody_writes_is_shared(tmp_path):
    for name in ("data", "conf"):
        (tmp_path / name).mkdir()
    (tmp_path / "file").touch()
    mounts = ["data:/a:rw", "data:/b:ro", "conf:/c:ro,z", "file:/d:rw", "absent:/e:ro"]
    blueprint = isolate({"db": {"volumes": [f"{tmp_path}/{mount}" for mount in mounts]}})
    data, reader, conf, file, absent = blueprint.model["services"]["db"]["volumes"]
    assert blueprint.seeds == {data["source"]: f"{tmp_path}/data"}
    assert (reader["source"], reader["read_only"]) == (data["source"], True)
    assert conf == {"type": "bind", "source": f"{tmp_path}/conf", "target": "/c", "read_only": True}
    assert file["source"].startswith(STAGE)
    assert absent["type"] == "volume"


@pytest.mark.parametrize("mount", ["run/db.sock:/x:rw", "run/db.sock:/x:ro", "run:/x:ro", "link:/x:ro", "pipes:/x:ro"])
def test_sockets_and_pipes_are_not_shared(mount, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("run", "pipes"):
        os.mkdir(name)
    os.mkfifo("pipes/one")
    os.symlink("run", "link")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("run/db.sock")
    with pytest.raises(UsageError):
        isolate({"db": {"volumes": [f"{tmp_path}/{mount}"]}})


def test_a_bridge_to_a_real_network_gets_other_addresses():
    blueprint = isolate({"db": {}}, networks={"default": {"driver_opts": {"com.docker.network.bridge.inhibit_ipv4": "true"}, **POOL}})
    assert not has_fixed_subnet(blueprint.model) and blueprint.notes


def test_a_proxy_finds_neither_a_variable_nor_a_label_of_the_build():
    app = {"environment": {"VIRTUAL_HOST": "real.example"}, "build": {"labels": {"caddy": "real.example"}}}
    blueprint = isolate({"app": app, "worker": {"environment": {"VIRTUAL_HOST": "/orders"}}})
    assert "real.example" not in str(blueprint.model) and "/orders" in str(blueprint.model)
    assert "VIRTUAL_HOST" in blueprint.notes[0]


@pytest.mark.parametrize(
    ("variable", "value", "is_outside"),
    [
        ("DATABASE_URL", "postgres://me:sesame@db.example/shop", True),
        ("SOURCE", "jdbc:mysql://198.51.100.7:3306/shop", True),
        ("KAFKA_BROKERS", "db:9092,kafka.example:9092", True),
        ("S3_ENDPOINT", "https://files.example", True),
        ("DATABASE_URL", "postgres://me:ses/ame@shop-db-1/shop", False),
        ("DATABASE_URL", "sqlite://shop.db", False),
        ("DB_HOST", "192.0.2.5", False),
        ("DB_HOST", None, False),
        ("ETCD_LISTEN_PEER_URLS", "http://0.0.0.0:2380,http://[::]:2380,http://etcd-$$N:2380", False),
        ("PUBLIC_URL", "https://shop.example", False),
    ],
)
def test_a_variable_with_an_outside_server_is_named(variable, value, is_outside):
    notes = str(isolate({"db": {}, "app": {"environment": {variable: value}}}, networks={"default": POOL}).notes)
    assert (variable in notes) is is_outside
    assert "sesame" not in notes
