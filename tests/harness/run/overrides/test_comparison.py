"""Compose resolves the project with each fix, and a fix that changes anything else is not offered."""

import os
import subprocess
from itertools import product
from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.verdicts.fix_steps import format_unlock
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.run.overrides import definitions
from testkit.harness.copies import COMPOSE_VERSIONS, use_compose, write_compose
from tests.harness.run.overrides.made_up_parts import make_part, write

pytestmark = pytest.mark.external
PASSWORD = "walnut-4-lantern"
FLAGS = "--appendfsync always"
BITNAMI = {"entrypoint": ["/opt/bitnami/scripts/redis/entrypoint.sh"], "command": ["/opt/bitnami/scripts/redis/run.sh"]}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=COMPOSE_VERSIONS)
def any_compose(request, monkeypatch):
    use_compose(request.param, monkeypatch)


@pytest.fixture
def current_compose(monkeypatch):
    use_compose("current", monkeypatch)


def resolve_words():
    """Return what the fixed service runs."""
    source = CopySource((os.path.abspath("compose.yaml"), os.path.abspath("run/fix.yaml")))
    service = resolve_model(Compose(), source)["services"]["db"]
    return " ".join([*service.get("entrypoint", ()), *service["command"]])


def assert_no_secret(override):
    assert PASSWORD not in str(override) + "".join(file.read_text() for file in Path("run").iterdir())


def include(service, name="part"):
    Path(name).mkdir()
    Path(name, ".env").write_text(f"WORD={PASSWORD}\n")
    write_compose(Path(name), {"db": {"image": "redis", **service}})
    Path("compose.yaml").write_text(f"include: [{name}/compose.yaml]")


def test_every_kind_of_change_passes(any_compose):
    Path(".env").write_text(f"WORD={PASSWORD}\nFOLDER=/pg\n")
    services = {
        "db": {"command": "redis-server --requirepass ${WORD} --save ''", "volumes": ["/data/", "./conf:/conf"]},
        "hidden": {"command": ["redis-server", "--requirepass", PASSWORD], "profiles": ["extra"]},
        "app": {"deploy": {"restart_policy": {"condition": "on-failure", "max_attempts": 3}}},
        "standby": {"entrypoint": ["sh", "-c"], "command": ["echo $$A | pg_basebackup -D${FOLDER}; exec postgres"]},
        "bitnami": {"environment": ["REDIS_EXTRA_FLAGS=--requirepass ${WORD}"]},
        "bus": {"command": "nats-server -js"},
        "spilo": {"environment": {"SPILO_CONFIGURATION": "bootstrap: {}"}},
        "patroni": {"command": "patroni /conf/p.yml", "volumes": ["./conf:/conf:ro"]},
    }
    write_compose(Path(), {name: {"image": "any", **keys} for name, keys in services.items()})
    Path("conf").mkdir()
    Path("conf/p.yml").write_text(f"password: {PASSWORD}")
    launches = {
        "bitnami": BITNAMI,
        "spilo": {"image": "spilo"},
        "patroni": {"config_path": "/conf/p.yml", "config_obstacle": "has a password"},
    }
    nodes = {name: {"service": name, **launches.get(name, {"entrypoint": ["docker-entrypoint.sh"]})} for name in services}
    part = make_part(events=[{"event": "launches", "nodes": nodes}])
    changes = [
        (Change("redis", ("appendonly=yes",)), ["db", "hidden", "bitnami"]),
        (Change("volume", ("/data",)), ["db"]),
        (Change("restart", ("app=any", "db=unless-stopped")), []),
        (Change("pg_basebackup"), ["standby"]),
        (Change("nats", ("sync_interval=always",)), ["bus"]),
        (Change("patroni", ("bootstrap.dcs.synchronous_mode=true",)), ["spilo", "patroni"]),
    ]
    part.fixes = [Fix("", change.program, nodes=names, change=change) for change, names in changes]
    override = write(part)
    assert (override.unapplied, len(override.applied)) == ({}, len(changes))
    assert "--profile extra" in override.command
    assert_no_secret(override)


@pytest.mark.parametrize("flags", ["--requirepass ${WORD}", "--appendfilename ${WORD:-appendonly.aof}"])
def test_an_included_service_keeps_its_own_variables(current_compose, flags):
    include({"command": f"redis-server {flags}"})
    override = write(make_part())
    assert PASSWORD in resolve_words() and FLAGS in resolve_words()
    assert_no_secret(override)


def test_the_flags_arrive_although_compose_cuts_the_command(current_compose):
    write_compose(Path(), {"db": {"image": "redis", "command": "redis-server --appendonly yes && echo done"}})
    write(make_part())
    assert FLAGS in resolve_words()


def test_a_fix_whose_flags_compose_would_drop_is_not_offered(current_compose):
    write_compose(Path(), {"db": {"image": "nats", "entrypoint": [], "command": "nats-server -js > log"}})
    override = write(make_part(Change("nats", ("sync_interval=always",)), {"has_shell": False}))
    assert "drop" in override.unapplied["Fix it"]
    assert os.listdir("run") == ["events.jsonl"]


@pytest.mark.parametrize(
    ("service", "launch", "key"),
    [
        ({"command": "redis-server --requirepass ${WORD}"}, {}, "command"),
        ({"environment": {"REDIS_EXTRA_FLAGS": "--requirepass ${WORD}"}}, BITNAMI, "REDIS_EXTRA_FLAGS"),
    ],
)
def test_the_comparison_catches_what_the_reader_has_missed(current_compose, monkeypatch, service, launch, key):
    misread = definitions.Definition
    monkeypatch.setattr(definitions, "Definition", lambda keys, _: misread(keys, False))
    include(service)
    part = make_part(launch=launch)
    part.fixes.append(Fix("it stays down", "Restart it", change=Change("restart", ("db=always",))))
    override = write(part)
    assert key in override.unapplied["Fix it"]
    assert override.applied == ["Restart it"]
    assert_no_secret(override)


@pytest.mark.parametrize(
    ("any_compose", "name"),
    [*product(COMPOSE_VERSIONS, ["", "staging"]), ("legacy", "My.Shop")],  # only Compose 1 accepts the last name
    indirect=["any_compose"],
)
def test_the_steps_create_the_very_volume_that_compose_asks_for(any_compose, monkeypatch, name):
    write_compose(Path(), {"db": {"image": "redis"}})
    override = write(make_part())
    if name:
        monkeypatch.setenv("COMPOSE_PROJECT_NAME", name)
    model = resolve_model(Compose(), CopySource((os.path.abspath("compose.yaml"), os.path.abspath("run/fix.yaml"))))
    (unlock,) = (step for step in override.steps if step.kind == "unlock")
    command = format_unlock(unlock, override.compose).replace("docker volume create", "printf %s")
    created = subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=60).stdout
    assert list(model["volumes"].values()) == [{"name": created, "external": True}]
    assert created.startswith(name or model["name"])


def test_a_new_volume_never_replaces_a_named_one(any_compose):
    write_compose(Path(), {"db": {"image": "redis", "volumes": ["old:/data"]}}, volumes={"old": {}})
    assert not write(make_part(Change("volume", ("/data",)))).file


def test_a_project_that_compose_rejects_gets_no_unchecked_fix(any_compose):
    write_compose(Path(), {"db": {"image": "${MISSING_IMAGE:?set it}"}})
    override = write(make_part())
    assert not override.file and "set it" in override.unapplied["Fix it"]


def test_a_variable_may_be_in_the_path_of_extends(any_compose):
    Path(".env").write_text("STAGE=live\n")
    write_compose(Path(), {"base": {"image": "redis", "command": ["redis-server", "--port", "1"]}}, "live.yaml")
    write_compose(Path(), {"db": {"extends": {"file": "${STAGE:-test}.yaml", "service": "base"}}})
    assert write(make_part()).unapplied == {}
    assert resolve_words() == f"redis-server --port 1 {FLAGS}"


def test_a_variable_may_be_in_the_path_of_include_in_a_file_that_only_compose_accepts(current_compose):
    include({"command": "redis-server --port 1"}, "live")
    first = "include: ['${STAGE:-live}/compose.yaml']\t# a tab\nx-a: &a 1\nx-b: &a =\n"
    Path("compose.yaml").write_text(first + "---\nservices: {app: {image: app, environment: {A: *a}}}")
    assert write(make_part()).unapplied == {}
    assert resolve_words() == f"redis-server --port 1 {FLAGS}"


def test_the_order_in_which_compose_lists_ports_and_mounts_withholds_no_fix(any_compose):
    unsorted = {"image": "redis", "ports": ["9000:9000", "80:80"], "volumes": ["./b:/b", "./a:/a"], "cap_add": ["KILL", "CHOWN"]}
    write_compose(Path(), {"db": unsorted | {"command": ["redis-server"]}, "web": unsorted})
    write(make_part())
    assert FLAGS in resolve_words()
