"""Which faults a run chooses on a copy, and which of the copy's folders get disks. No container is started."""

import contextlib
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.disks import disks
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import guess_data_folders
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.copies import Copy, DiskRequest
from splitbrain.harness.run.planning.disk_needs import build_disk_request
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.etcd import Etcd
from tests.harness.gated_project import IN_MEMORY, MECHANISMS, SYSTEM_FILE, imitate_project

COPY = {"compose": "./compose.yaml", "time_limit": 60.0}


@pytest.fixture
def project(tmp_path, monkeypatch):
    project = imitate_project(tmp_path, monkeypatch)
    project.survey = IN_MEMORY._replace(faults=("partition",), risk="a slot passes the rows on")
    Path("compose.yaml").touch()
    monkeypatch.setattr(lifecycle, "open_copy", lambda *_: contextlib.nullcontext(Copy("1", "sb-1", "compose.json")))
    for effect in ("disk:power", "disk:eio", "disk:full"):
        monkeypatch.setitem(MECHANISMS, effect, Mechanism(effect))
    return project


def get_first_fault(project):
    first = min((line for line in project.driver.lines if line.at), key=lambda line: line.at)
    return first.fault, first.target


@pytest.mark.costly
@pytest.mark.parametrize("schedule", ["", "abandoned-primary", "split-in-two"])
def test_a_bare_run_adds_kills_and_power_cuts_and_has_an_early_blackout(project, schedule):
    project.survey = project.survey._replace(schedule=schedule)
    project.run("", **COPY)
    assert project.injected >= {"partition", "kill", "power"}
    assert project.driver.episodes[:2] == ["isolate-primary", "uneven-blackout"]


def test_the_blackout_comes_first_if_a_failover_could_take_all_the_time(project):
    project.survey = project.survey._replace(failover_s=30.0)
    project.run("", **COPY)
    assert project.driver.episodes[0] == "uneven-blackout"


@pytest.mark.costly
@pytest.mark.parametrize("elections", [False, True])
def test_the_default_has_an_early_blackout_and_damages_nothing(project, elections, monkeypatch):
    monkeypatch.setattr(Etcd, "elections", elections)
    project.run(nemesis=["default"], **COPY)
    assert project.driver.episodes[1] == "uneven-blackout" if elections else get_first_fault(project) == ("power", "all")
    assert project.injected.isdisjoint({"bit_flip", "chunks", "truncate", "disk_full", "disk_eio"})


@pytest.mark.costly
@pytest.mark.parametrize("reason", ["unpromised", "unsuitable", "no disks"])
def test_without_power_cuts_the_blackout_is_a_kill(project, reason, monkeypatch):
    if reason == "unpromised":
        monkeypatch.setattr(Etcd, "unpromised", lambda self: {"disk:power": "it never syncs"})
    elif reason == "unsuitable":
        project.survey = project.survey._replace(unsuitable={"power": "it never syncs"})
    else:
        monkeypatch.setitem(MECHANISMS, "disk:power", Mechanism("disk:power", works=False))
    project.run("", **COPY)
    assert project.injected & {"kill", "power"} == {"kill"}
    assert project.driver.episodes[1] == "uneven-blackout"


def test_a_copy_is_refused_only_if_the_run_could_not_work(project):
    project.survey = Survey(unsafe="subscribers would stop", safe_on_copy=True)
    project.run("", **COPY)
    with pytest.raises(SplitbrainError, match="subscribers"):
        project.run("")
    project.survey = Survey(unsafe="over its quota")
    with pytest.raises(SplitbrainError, match="quota"):
        project.run("", **COPY)


def test_traced_nodes_are_not_replaced(project):
    with pytest.raises(UsageError, match="traced"):
        project.run(nemesis=["io_error", "membership"], **COPY)


def write_system(folder, settings):
    (folder / "db.toml").write_text(f"{settings}\n{SYSTEM_FILE}")
    return Plan(str(folder / "db.toml"))


@pytest.mark.parametrize("fault", ["power", "kill"])
def test_a_system_file_names_its_data_and_what_it_need_not_survive(fault, tmp_path):
    plan = write_system(tmp_path, f'data = "/srv/db/"\nservices = "db*"\nunpromised = ["{fault}"]')
    effects = make_target(plan).unpromised().keys()
    assert effects >= {"disk:power", "disk:eio"}
    assert ("process" in effects) is (fault == "kill")
    assert build_disk_request(plan) == DiskRequest(("/srv/db",), ("db*",))


@pytest.mark.parametrize("setting", ['data = "db"', 'data = "/"', "data = [1]", 'unpromised = "powr"', "unpromised = true"])
def test_a_mistake_in_those_keys_is_reported(setting, tmp_path):
    with pytest.raises(UsageError, match=setting.split()[0]):
        make_target(write_system(tmp_path, setting))


@pytest.mark.parametrize(
    ("service", "folders"),
    [
        ({"command": "etcd --data-dir=/a --wal-dir /b --cert-dir /c"}, ["/a", "/b"]),
        ({"command": ["sh", "-c", "etcd --data-dir /a/$$NAME"]}, []),
        ({"environment": {"PGDATA": "/a/", "HOME": "/b", "MY_DATA_DIR": None}}, ["/a"]),
        ({"command": ["/bin/mongod"]}, ["/data/db"]),
        ({"command": "redis-server /etc/redis.conf", "working_dir": "/a"}, ["/a"]),
        ({"command": "redis-server /etc/redis.conf --sentinel", "working_dir": "/a"}, []),
        ({"command": "etcd --name one"}, ["/one.etcd"]),
        ({"environment": {"BITNAMI_APP_NAME": "redis-cluster"}}, ["/bitnami/redis"]),
        ({"environment": {"BITNAMI_APP_NAME": "redis-exporter"}}, []),
    ],
)
def test_data_folders_are_read_from_the_command_and_the_variables(service, folders):
    assert guess_data_folders(service, {}) == folders


@pytest.mark.parametrize("devices", [{}, {"0": "loop"}])
def test_a_shortage_of_devices_is_noted_and_data_is_served_first(devices, monkeypatch):
    report = {
        "works": bool(devices),
        "devices": devices,
        "links": dict.fromkeys(devices, "link"),
        "why": "all are in use",
        "mend": "free some",
    }
    monkeypatch.setattr(disks, "create_disks", lambda *_, whole: report)
    names = ("logs", "data")
    service = {"image": "db", "volumes": [{"type": "volume", "source": name, "target": f"/{name}"} for name in names]}
    blueprint = Blueprint("1", {"services": {"db": service}, "volumes": {name: {"name": name} for name in names}})
    engine = MagicMock(translate_errors=contextlib.nullcontext)
    engine.api.inspect_image.return_value = {}
    provided = disks.provide_disks(engine, blueprint, False, DiskRequest())
    assert provided.get("devices") == ({"data": "loop"} if devices else None)
    assert report["why"] in blueprint.notes[0]
    assert [call.kwargs["driver_opts"]["device"] for call in engine.api.create_volume.call_args_list] == ["link"] * len(devices)


def test_a_borrowed_volume_is_not_reported_as_that_of_the_image(monkeypatch):
    monkeypatch.setattr(disks, "create_disks", lambda *_, whole: {"works": False, "why": "all are in use", "mend": "free some"})
    files = {"image": "db", "volumes": [{"type": "volume", "source": "data", "target": "/data"}]}
    services = {"queue": {"image": "db", "volumes_from": ["files"]}, "files": files}
    engine = MagicMock(translate_errors=contextlib.nullcontext)
    engine.api.inspect_image.return_value = {"Config": {"Volumes": {"/data": {}}}}
    blueprint = Blueprint("1", {"services": services, "volumes": {"data": {"name": "data"}}})
    assert disks.provide_disks(engine, blueprint, False, DiskRequest())["backings"]["queue"]["/data"] == "named-volume"
