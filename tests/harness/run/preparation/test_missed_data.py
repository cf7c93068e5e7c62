"""A copy whose disks miss the data is started again, once."""

import contextlib
from copy import deepcopy
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from splitbrain import Container
from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.disks import disks_folders
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.run.preparation import copies, missed_data
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.run.preparation.survey import NodeRow, ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan

FOUND = {"db": ("/srv/db",)}


@pytest.fixture
def world(tmp_path, monkeypatch):
    (tmp_path / "compose.yaml").touch()
    plan = Plan("", "docker", compose_files=[str(tmp_path / "compose.yaml")])
    world = SimpleNamespace(plan=plan, starts=[], mounts={"/": ""}, disks={"works": True}, fails_on_mount=False)

    def open_copy(source, say, settings):
        world.starts.append(settings.disks.found)
        if settings.disks.found and world.fails_on_mount:
            raise SetupError("db has exited")
        return contextlib.nullcontext(Copy("1", "sb-1", "compose.json", disks=world.disks))

    system = SystemReport("redis", "Redis", [NodeRow("n1", "db-1", "", service="db", data_folders=FOUND["db"])], answered=True)
    project = ProjectReport([system], {}, containers={"n1": Container(name="db-1", mounts=world.mounts)})
    monkeypatch.setattr(lifecycle, "open_copy", open_copy)
    monkeypatch.setattr(missed_data, "inspect_project", lambda *_: project)
    monkeypatch.setattr(disks_folders, "select_mountable", lambda copy, missed: missed)
    return world


def list_starts(world):
    world.starts = []
    given = deepcopy(world.plan)
    with provide_copy(world.plan) as world.attached:
        assert world.attached.copy and world.plan == given
    return world.starts


def test_only_the_first_copy_of_a_series_starts_twice(world):
    assert list_starts(world) == [{}, FOUND]
    world.plan = replace(world.attached, copy=None, reuse_images=True)
    assert list_starts(world) == [FOUND]


def test_data_in_a_mount_needs_no_second_start(world):
    world.mounts["/srv"] = ""
    assert list_starts(world) == [{}]


def test_an_engine_without_disks_gets_no_second_start(world):
    world.disks = {"works": False, "why": "it is rootless"}
    assert list_starts(world) == [{}]


def test_a_project_that_fails_on_the_new_mount_is_tested_without_it(world):
    world.fails_on_mount = True
    assert list_starts(world) == [{}, FOUND, {}]


@pytest.mark.parametrize(("options", "starts"), [({}, [{}, FOUND]), ({"database": "db"}, [{}, FOUND]), ({"database": "none"}, [{}])])
def test_the_database_behind_an_application_gets_its_disks(world, tmp_path, monkeypatch, options, starts):
    file = tmp_path / "api.toml"
    file.write_text("services = 'api'\nport = 80\nwrite.http = 'PUT /notes/{key}'\nwrite.ok = 200\nlist = 'GET /notes'\n")
    containers = {
        "n1": Container(name="db-1", service="db", processes=(("redis-server",),)),
        "n2": Container(name="api-1", service="api", processes=(("api",),), ports=(80,), calls=("db-1",)),
    }
    application = SystemReport(str(file), "api", [NodeRow("n2", "api-1", "", service="api")], answered=True)
    surveys = {"redis": missed_data.inspect_project(), str(file): ProjectReport([application], {}, containers=containers)}
    monkeypatch.setattr(missed_data, "inspect_project", lambda attach, options, target: surveys[target])
    world.plan.target, world.plan.target_options = str(file), options
    assert list_starts(world) == starts


def test_the_clients_of_the_second_copy_are_confined_too(world, monkeypatch):
    confined = []

    @contextlib.contextmanager
    def confine(plan, copy):
        confined.append(copy)
        yield

    monkeypatch.setattr(copies, "_confine_clients", confine)
    assert len(list_starts(world)) == len(confined) == 2
