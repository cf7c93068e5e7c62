"""Compose projects in memory, for quick tests of halting, restoring and healing them."""

import contextlib
import os
from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import MagicMock, create_autospec

import pytest

from splitbrain.harness.apps.recording.state import healing, journal, ownership, project
from splitbrain.harness.apps.recording.state.files_roots import Root
from splitbrain.harness.apps.recording.state.halting import ApplicationHalt
from splitbrain.harness.apps.recording.state.journal import Journal, Manifest, Part
from splitbrain.harness.apps.recording.state.ownership import Project
from splitbrain.harness.apps.recording.state.restorable import Recovery, Restorable
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from tests.harness.apps.recording.state.memory_docker import MemoryDocker, volume

UNTOUCHED = "nothing was touched"
KAFKA = "java kafka.Kafka"
ADDED, MODIFIED = 1, 0


@pytest.fixture
def docker(monkeypatch, tmp_path):
    docker = MemoryDocker()

    @contextlib.contextmanager
    def record_halt(engine, run_id, pid, name):
        assert (engine, pid) == (docker, os.getpid()) and run_id
        docker.steps.append(("record", name))
        yield

    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)  # it can take seconds on a busy disk
    monkeypatch.setattr(ownership, "Engine", lambda: docker)
    monkeypatch.setattr(ownership, "record_halt", record_halt)
    docker.open = lambda *named: Project(docker.application, "a1", named)
    return docker


@pytest.fixture
def halt(docker):
    """The halt of a project with a database, a proxy and two services. `site` is the database's."""
    for name in ("web-1", "worker-1", "db", "proxy"):
        docker.add(name, on_restart=("it loses /tmp",) if name == "web-1" else ())
    docker.proxies = {"proxy"}
    halt = ApplicationHalt(docker.open(), docker.application.notes.append)
    halt.site = halt.build_site("db", print)
    return halt


def build_tree(**members):
    """Return the files of the volume `data`."""
    tree = MagicMock(find_hold=str, **{"helper.roots": [Root("volume", "data", "", "store:/data")], "find_server_folder.return_value": ""})
    tree.configure_mock(name=lambda key: f"data/{key}", **members)
    return tree


@pytest.fixture
def shop(docker, monkeypatch):
    """A project with files, an SQLite database among them, and the database db. `parts` records the calls of all three."""
    docker.add("web-1", volume("data", "/data"))
    docker.add("db-1")
    parts = MagicMock()
    for name in ("files", "db"):
        parts.attach_mock(part := MagicMock(Restorable), name)
        part.finish.return_value, part.is_erased.return_value, part.describe.return_value = [], False, [name]
        part.explain_no_copy.return_value = ""
    parts.files.tree, parts.files.notes = build_tree(), ["logs are not restored"]
    parts.files.initial_changes = defaultdict(dict)
    parts.sqlite.configure_mock(stores={"0/a.db": MagicMock(service="SQLite")}, left_out={"0/b.db": ("it is large", "shrink it")})
    parts.sqlite.describe.return_value = ["sqlite"]
    docker.parts, docker.target, docker.open_database = parts, "postgres", MagicMock(return_value=parts.db)
    kinds = {"files": SimpleNamespace(open_state=lambda owner: parts.files), "postgres": SimpleNamespace(open_state=docker.open_database)}

    def open_stores(application, open_database, reports_sqlite):
        assert application is docker.application and not reports_sqlite
        return Opened(list(filter(None, [open_database(docker.target, "db-1", print)])), {})

    monkeypatch.setattr(project, "import_kind", kinds.get)
    monkeypatch.setattr(project, "open_stores", open_stores)
    monkeypatch.setattr(project, "SqliteState", parts.open_sqlite)
    parts.open_sqlite.return_value = parts.sqlite
    docker.open_state = lambda: project.ProjectState(docker.application, "a1", ["web:/data"])
    return docker


@pytest.fixture
def dead_run(docker, monkeypatch):
    """A project whose run a1 has died. `heal` returns the counts and what was said, and `recoveries` has a mock for each kind."""
    docker.add("web-1", volume("data", "/data"))
    docker.add("db-1", volume("rows", "/rows"))
    parts, ids = [Part("postgres", "db-1"), Part("files")], {"web-1": "id-web-1", "db-1": "id-db-1", "gone": "id-gone"}
    with contextlib.closing(Journal(journal.create_folder(journal.FOLDER, "a1"))) as left:
        left.commit(Manifest(ids, ("web:/data",), parts, 0.0, storage={"web-1": ["data"], "db-1": ["rows"]}))
    docker.folder, docker.recoveries = left.folder, {part.kind: create_autospec(Recovery, instance=True) for part in parts}
    for kind, recovery in docker.recoveries.items():
        recovery.describe_changes.return_value, recovery.is_erased.return_value = [f"{kind} changed"], False
        recovery.restore.side_effect = lambda kind=kind: docker.steps.append(("restore", kind)) or [f"{kind} has a gap"]
    docker.kinds = {kind: MagicMock(**{"recover.return_value": recovery}) for kind, recovery in docker.recoveries.items()}
    docker.systems = [SimpleNamespace(target="postgres", instances=["db-1"])]
    docker.attach, docker.locate, docker.ensure_images = MagicMock(return_value=docker.application), MagicMock(), MagicMock()
    replaced = {"Engine": lambda: docker, "ensure_images": docker.ensure_images, "ContainerApplication": docker.attach}
    replaced |= {"detect_systems": lambda containers: docker.systems, "locate_server": docker.locate, "import_kind": docker.kinds.get}
    for name, value in (replaced | {"can_ask": lambda: False}).items():
        monkeypatch.setattr(healing, name, value)

    def heal():
        said = []
        return healing.heal_data(True, said.append), said

    docker.heal = heal
    return docker
