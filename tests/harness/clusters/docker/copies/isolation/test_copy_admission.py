"""A project in use is admitted: large folders start empty, and side services that cannot be copied are left out."""

import contextlib
import json
import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from docker.errors import APIError

from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.isolation import filling, host_files
from splitbrain.harness.clusters.docker.copies.isolation.images import REPOSITORY, ImageSupply
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.project.long_syntax import normalize_model
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import Copy, CopySource
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.store.plan import Plan
from tests.harness.gated_project import SYSTEM_FILE

DB = {"image": "postgres:17"}
SOCKET = "/var/run/docker.sock:/var/run/docker.sock:ro"


def admit(services, required=(), folder="/shop", without=()):
    model = json.loads(json.dumps({"name": "shop", "services": services, "volumes": {"data": {}}}))
    normalize_model(model, Path(folder))
    return isolate_model(model, CopySource((f"{folder}/compose.yaml",), without=without), "abc123", required=required)


def write_file(path, size=1):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    os.truncate(path, size)


def write_large(path):
    write_file(path, host_files.MAX_BYTES + 1)


def fill(blueprint, folder, monkeypatch, locate=str):
    """Make the private copies, with a folder in place of the helper container. Return where each service's mounts then lead.

    `locate` gives the place that the Engine mounts for the path of a volume.
    """
    stage = Path(f"{folder}{filling.STAGE}")
    stage.mkdir(parents=True)

    def run_helper(engine, copy_id, action, request, mounts):
        sources = {mount["Target"]: mount["Source"] for mount in mounts}
        assert all(mount["ReadOnly"] for mount in mounts if mount["Type"] == "bind")
        local = {kind: [(sources[source], f"{folder}{copy}") for source, copy in request[kind]] for kind in ("empty", "copies")}
        local |= {"needed": [f"{folder}{path}" for path in request["needed"]], "stage": f"{folder}{request['stage']}"}
        local["stage_by_path"] = locate(sources.get(request["stage_by_path"], ""))
        host_files._main(action, json.dumps(local))

    engine = MagicMock(translate_errors=contextlib.nullcontext)
    engine.api.create_volume.return_value = {"Name": "files", "Mountpoint": str(stage)}
    monkeypatch.setattr(filling, "_run_helper", run_helper)
    filling.fill_private_copies(engine, blueprint)
    mounts = [mount for service in blueprint.model["services"].values() for mount in service.get("volumes", ())]
    return {mount["target"]: Path(folder, "volume", mount["source"]) for mount in mounts}


@pytest.mark.parametrize(("size", "is_copied"), [(host_files.MAX_BYTES, True), (host_files.MAX_BYTES + 1, False)])
def test_a_large_file_starts_empty(size, is_copied, tmp_path, monkeypatch):
    write_file(tmp_path / "shop.db", size)
    blueprint = admit({"db": DB | {"volumes": [f"{tmp_path}/shop.db:/x:rw"]}})
    assert fill(blueprint, tmp_path / "copy", monkeypatch)["/x"].stat().st_size == (size if is_copied else 0)
    assert ("shop.db" in str(blueprint.notes)) is not is_copied


@pytest.mark.parametrize("creates_missing_source", [True, False])
def test_a_file_is_never_replaced_by_an_empty_folder(creates_missing_source, tmp_path, monkeypatch):
    """Under WSL 2, Docker Desktop looks for /var/lib/docker in the user's distribution: docker/for-win issues 4812 and 11958."""

    def locate(path):
        if creates_missing_source:
            return str(tmp_path)
        raise APIError("refused", explanation=f"bind source path does not exist: {path}")

    write_file(tmp_path / "redis.conf", 1)
    blueprint = admit({"db": DB | {"volumes": [f"{tmp_path}/redis.conf:/x:rw"]}})
    with pytest.raises(SystemExit if creates_missing_source else SetupError, match=r"redis\.conf"):
        fill(blueprint, tmp_path / "copy", monkeypatch, locate)


@pytest.mark.parametrize("is_by_count", [False, True])
def test_a_large_folder_starts_empty_with_its_owner_and_mode(is_by_count, tmp_path, monkeypatch):
    folder = tmp_path / "files"
    write_file(folder / "base", 1 if is_by_count else host_files.MAX_BYTES + 1)
    if is_by_count:
        monkeypatch.setattr(host_files, "MAX_COPIED_FILES", 0)
    folder.chmod(0o750)
    with contextlib.suppress(PermissionError):
        os.chown(folder, 999, 998)
    before = folder.stat()
    blueprint = admit({"db": DB | {"volumes": [f"{folder}:/x:rw"]}})
    copy = fill(blueprint, tmp_path / "copy", monkeypatch)["/x"]
    assert not list(copy.iterdir())
    assert (copy.stat().st_uid, copy.stat().st_gid, copy.stat().st_mode) == (before.st_uid, before.st_gid, before.st_mode)
    assert str(folder) in blueprint.notes[0]
    assert str(folder) not in json.dumps(blueprint.model)
    assert (os.listdir(folder), folder.stat().st_ctime_ns) == (["base"], before.st_ctime_ns)


def test_a_large_folder_that_nobody_writes_is_shared(tmp_path):
    write_large(tmp_path / "big")
    assert not admit({"db": DB | {"volumes": [f"{tmp_path}:/x:ro"]}}).notes


def test_the_small_mounted_parts_of_a_large_folder_are_kept(tmp_path, monkeypatch):
    root = tmp_path / "volumes"
    write_large(root / "pg/data/base")
    for name in ("pg/data/pg_hba.conf", "init/sql/01.sql", "uploads/one"):
        write_file(root / name)
    (root / "pg").chmod(0o711)
    parts = ["pg/data:/data:rw", "pg/data/pg_hba.conf:/hba:ro", "init:/init:ro", "init/sql:/sql:ro", "new:/new:rw"]
    services = {"db": DB | {"volumes": [f"{root}/{part}" for part in parts]}, "backup": {"volumes": [f"{root}:/all:rw"]}}
    mounted = fill(admit(services), tmp_path / "copy", monkeypatch)
    files = {str(path.relative_to(mounted["/all"])) for path in mounted["/all"].rglob("*") if path.is_file()}
    assert files == {"pg/data/pg_hba.conf", "init/sql/01.sql"}
    assert all(path.exists() and path.is_relative_to(mounted["/all"]) for path in mounted.values())
    assert (mounted["/all"] / "pg").stat().st_mode & 0o777 == 0o711


def test_a_replica_starts_empty_with_its_primary(tmp_path):
    write_large(tmp_path / "primary/base")
    for name in ("replica/base", "scripts/start", "cache/dump"):
        write_file(tmp_path / name)
    services = {
        "primary": DB | {"volumes": [f"{tmp_path}/primary:/data:rw"]},
        "replica": DB | {"volumes": [f"{tmp_path}/replica:/data:rw", f"{tmp_path}/scripts:/scripts:rw"]},
        "cache": {"image": "redis", "volumes": [f"{tmp_path}/cache:/data:rw"]},
    }
    assert admit(services).emptied == {f"{tmp_path}/primary", f"{tmp_path}/replica"}


def test_a_side_service_is_left_out_rather_than_started_without_its_code(tmp_path):
    write_large(tmp_path / "pg/base")
    write_file(tmp_path / "pg.conf")
    mounts = [f"{tmp_path}/pg:/data:rw", f"{tmp_path}/pg.conf:/conf:ro"]
    services = {"db": DB | {"volumes": mounts}, "web": {"volumes": [f"{tmp_path}:/app:rw"]}}
    blueprint = admit(services, folder=tmp_path)
    assert (list(blueprint.model["services"]), blueprint.emptied, blueprint.staged) == (["db"], {f"{tmp_path}/pg"}, {})
    assert "web" in admit(services, ["*"], tmp_path).model["services"]


@pytest.mark.parametrize(
    "settings",
    [{"volumes": [SOCKET]}, {"network_mode": "host"}, {"privileged": True}, {"devices": ["/dev/dri"]}, {"key_of_the_future": 1}],
)
def test_a_side_service_that_could_reach_outside_is_left_out(settings):
    services = {"db": DB | {"depends_on": {"agent": {}}}, "agent": settings, "guest": {"pid": "service:agent"}, "web": {}}
    blueprint = admit(services)
    assert list(blueprint.model["services"]) == ["db", "web"]
    assert not blueprint.model["services"]["db"]["depends_on"]
    assert [note.split()[0] for note in blueprint.notes] == ["agent", "guest", "db"]
    assert ("restarts" in blueprint.notes[0]) is ("volumes" in settings)


def test_what_only_an_omitted_service_could_write_is_examined_before_it_is_shared(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    services = {"db": DB | {"volumes": [f"{tmp_path}:/x:ro"]}, "agent": {"privileged": True, "volumes": [f"{tmp_path}:/x:rw"]}}
    with pytest.raises(UsageError, match="pipe"):
        admit(services)


@pytest.mark.parametrize("required", [(), ["*"]])
@pytest.mark.parametrize(
    ("name", "service"),
    [
        ("main", {"image": "registry.example:5000/team/bitnami-postgresql:17@sha256:00"}),
        ("main", {"image": "own", "command": ["/usr/bin/redis-server", "--port", "1"]}),
        ("main", {"image": "own", "volumes": ["data:/var/lib/mysql:rw"]}),
        ("orders-db", {"build": {"context": "/shop/db"}}),
        ("main", {"image": "mcr.microsoft.com/mssql/server:2022-latest"}),
        ("main", {"image": "surrealdb/surrealdb"}),
        ("admin-db", {"image": "own", "volumes": ["data:/var/lib/postgresql/data:rw"]}),
        ("sentinel2", {"image": "own"}),
        ("manager", {"image": "openarkcode/orchestrator:latest"}),
    ],
)
def test_a_data_service_is_never_left_out_nor_is_that_advised(name, service, required):
    with pytest.raises(UsageError, match=f"in {name},") as refusal:
        admit({name: service | {"privileged": True}, "cache": {"image": "redis"}, "web": {}}, required)
    assert "--without" not in refusal.value.way_out


@pytest.mark.parametrize(
    "services",
    [
        {"ledger": {"image": "own", "privileged": True, "volumes": ["data:/data:rw"]}, "web": {}},
        {"node1": {"image": "own"}, "node2": {"image": "own", "privileged": True}},
        {"vpn": {"privileged": True}, "db": DB | {"network_mode": "service:vpn"}, "web": {}},
        {"files": {"privileged": True}, "db": DB | {"volumes_from": ["files"]}, "web": {}},
        {"one": {"privileged": True}, "other": {"pid": "host"}},
    ],
)
def test_nothing_is_left_out_that_the_store_may_need(services):
    with pytest.raises(UsageError) as refusal:
        admit(services)
    assert "--without" not in refusal.value.way_out


@pytest.mark.parametrize("image", ["prometheuscommunity/postgres-exporter", "mongo-express", "offen/docker-volume-backup"])
def test_a_tool_is_no_data_service(image):
    assert list(admit({"db": DB, "db-tool": {"image": image, "pid": "host"}}).model["services"]) == ["db"]


def test_a_tool_with_the_folder_of_a_database_is_no_data_service():
    mounts = {"volumes": ["data:/var/lib/postgresql/data:rw"]}
    assert list(admit({"db": DB | mounts, "backup": {"image": "own", "pid": "host", **mounts}}).model["services"]) == ["db"]


def test_not_every_orchestrator_is_a_failover_manager():
    assert list(admit({"db": DB, "orchestrator": {"image": "shop/orchestrator", "volumes": [SOCKET]}}).model["services"]) == ["db"]


def test_a_selected_service_is_refused():
    with pytest.raises(UsageError) as refusal:
        admit({"db": DB, "agent": {"pid": "host"}}, ["agent"])
    assert "--without" not in refusal.value.way_out


def test_an_omitted_service_with_data_is_reported():
    services = {"db": DB, "cache": {"image": "redis"}, "ui": {"volumes": [SOCKET, "data:/data:rw"]}, "agent": {"pid": "host"}}
    assert set(admit(services, without=("cache",)).absent_stores) == {"cache", "ui"}


@pytest.mark.parametrize(
    ("fields", "is_application", "required"),
    [
        ({}, False, []),
        ({"target": "redis", "service": ["queue"]}, False, ["queue"]),
        ({"via": "haproxy"}, False, ["*"]),
        ({"target": "shop.toml"}, True, ["*"]),
        ({"target": "shop.toml"}, False, ["*"]),
    ],
)
def test_only_a_load_on_databases_can_do_without_side_services(fields, is_application, required, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").touch()
    Path("shop.toml").write_text(SYSTEM_FILE)
    open_copy = MagicMock(return_value=contextlib.nullcontext(Copy("1", "sb-1", "compose.json")))
    monkeypatch.setattr(lifecycle, "open_copy", open_copy)
    with provide_copy(Plan(**{"target": ""} | fields, compose_files=["compose.yaml"], reuse_images=True), is_application):
        assert list(open_copy.call_args.args[2].required) == required


@pytest.fixture
def start(monkeypatch, tmp_path):
    """Start a copy offline on an imitated Engine, which has the `images`. Its containers fail if `error` is set."""
    start = SimpleNamespace(images={"postgres:17"}, said=[], error=None)
    engine = MagicMock(image_id=lambda tag: tag if tag in start.images else "", translate_errors=lambda _: contextlib.nullcontext())

    def run(services):
        start.blueprint = admit(services)
        with lifecycle.open_copy(CopySource(("/shop/compose.yaml",)), start.said.append, lifecycle.CopySettings(offline=True)) as copy:
            return copy

    def start_copy(*_):
        if start.error:
            raise start.error
        return []

    for name in ("Compose", "ensure_images", "check_subnets_are_free", "check_host_is_outside", "fill_private_copies"):
        monkeypatch.setattr(lifecycle, name, MagicMock())
    monkeypatch.setattr(lifecycle, "start_resolver", lambda *_: {})
    monkeypatch.setattr(lifecycle, "install_firewall", lambda *_: "/run/guard:/dev/null:rwm")
    monkeypatch.setattr(lifecycle, "Engine", lambda: engine)
    monkeypatch.setattr(lifecycle, "_design_copy", lambda *_: (start.blueprint, None))
    monkeypatch.setattr(lifecycle, "mark_copy", lambda *_: tmp_path)
    monkeypatch.setattr(lifecycle, "provide_disks", lambda *_: {})
    monkeypatch.setattr(lifecycle, "_start_copy", start_copy)
    monkeypatch.setattr(lifecycle, "_remove_objects", lambda *_: [])
    start.run = run
    return start


@pytest.mark.promise(name="stays-down")
def test_no_container_of_a_copy_starts_without_the_firewall(start):
    start.run({"db": DB, "job": DB | {"network_mode": "none"}})
    services = start.blueprint.model["services"]
    assert [service["devices"] for service in services.values()] == [["/run/guard:/dev/null:rwm"]] * 2


def test_a_failed_start_names_what_the_copy_lacks(start, tmp_path):
    write_large(tmp_path / "files/base")
    start.error = SetupError("db has exited", way_out="see its logs")
    with pytest.raises(SetupError) as failure:
        start.run({"db": DB | {"volumes": [f"{tmp_path}/files:/x:rw"]}, "agent": {"pid": "host"}})
    assert all(word in failure.value.way_out for word in (f"{tmp_path}/files", "agent", "see its logs"))


@pytest.mark.parametrize(("settings", "tag"), [({"image": "mine:1"}, "mine:1"), ({}, "shop-web"), ({}, "shop_web")])
def test_offline_uses_the_image_that_compose_has_built(start, settings, tag):
    start.images.add(tag)
    copy = start.run({"db": DB, "web": {"build": {"context": "/shop/web"}, **settings}})
    web = start.blueprint.model["services"]["web"]
    assert (web["image"], "build" in web) == (tag, False)
    assert tag in str(copy.notes)


def test_offline_prefers_a_build_of_our_own(tmp_path):
    blueprint = admit({"web": {"build": {"context": "/shop/web"}, "image": "mine:1"}})
    supply = ImageSupply(MagicMock(), MagicMock(), tmp_path, print)
    assert not supply.adopt_original_builds(blueprint.model["services"], blueprint.original_tags)
    supply.provide(blueprint.model, offline=True, reuse=False)
    assert blueprint.model["services"]["web"]["image"].startswith(REPOSITORY)


def test_offline_uses_no_image_whose_labels_could_attract_requests(start):
    start.images.add("mine:1")
    with pytest.raises(SetupError, match="web"):
        start.run({"db": DB, "web": {"build": {"context": "/shop/web", "labels": {"caddy": "shop.example"}}, "image": "mine:1"}})
    assert not start.said  # nothing was started, so no removal is announced


@pytest.mark.parametrize(("name", "is_advised"), [("db", False), ("web", True)])
def test_a_missing_image_is_no_reason_to_leave_out_the_database(name, is_advised, tmp_path):
    compose = MagicMock(run=lambda *_: Completed(1, "", "not found"))
    supply = ImageSupply(MagicMock(image_id=lambda _: ""), compose, tmp_path, print, ["db"])
    with pytest.raises(SetupError) as failure:
        supply.provide({"services": {name: {"image": "absent"}}}, offline=False, reuse=False)
    assert ("--without" in failure.value.way_out) is is_advised


def test_a_side_service_is_left_out_if_what_it_is_built_from_would_start_empty(tmp_path):
    write_large(tmp_path / "web/node_modules/big")
    web = {"build": {"context": f"{tmp_path}/web"}, "volumes": [f"{tmp_path}/web:/app:rw"]}
    assert list(admit({"db": DB, "web": web}).model["services"]) == ["db"]


def test_a_side_service_keeps_its_files_although_a_similar_one_starts_empty(tmp_path):
    write_large(tmp_path / "shop/video")
    write_file(tmp_path / "blog/index.html")
    sites = {name: {"image": "nginx", "volumes": [f"{tmp_path}/{name}:/srv:rw"]} for name in ("shop", "blog")}
    assert admit({"db": DB, **sites}).emptied == {f"{tmp_path}/shop"}
