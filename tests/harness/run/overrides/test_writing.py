"""An override changes how each kind of project starts its server, repeats no secret, or says why it cannot."""

import os
import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from splitbrain.harness.cli.commands.run_command import run_and_report
from splitbrain.harness.core.fixes import Change, Fix
from splitbrain.harness.core.written_secrets import has_written_secret
from splitbrain.harness.experiments import single_run
from splitbrain.harness.run.overrides.writing import write_override
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import OFFICIAL, SYNC, make_part, write

SYNCHRONOUS = Change("patroni", ("bootstrap.dcs.synchronous_mode=true",))
FLAGS = ["--appendfsync", "always"]
BITNAMI = {"entrypoint": ["/opt/bitnami/scripts/redis/entrypoint.sh"], "command": ["/opt/bitnami/scripts/redis/run.sh"]}
PROGRAMS = {
    "docker-entrypoint.sh": 'case "$1" in -*) set -- redis-server "$@";; esac; exec "$@"',
    "redis-server": 'printf "%s\\n" "$@" > arguments',
    "pg_basebackup": "mkdir data data/global && echo x > data/global/pg_control",
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for name, script in PROGRAMS.items():
        Path(name).write_text(f"#!/bin/sh\n{script}\n")
        Path(name).chmod(0o755)


def read_changed(folder="run"):
    return yaml.safe_load(Path(folder, "fix.yaml").read_text())["services"]["db"]


def test_the_cure_of_a_valid_row_is_written_too():
    write_compose(Path(), {"db": {"image": "redis"}})
    part = make_part()
    part.valid, part.cures, part.fixes = True, part.fixes, []
    assert write(part).applied == ["Fix it"]
    assert read_changed()["command"][-2:] == FLAGS


def change_service(service, change=SYNC, launch=OFFICIAL):
    write_compose(Path(), {"db": service})
    assert write(make_part(change, launch)).unapplied == {}
    return read_changed()


def start(service):
    """Run the service's command as Docker would, and return the arguments that the server gets."""
    service = ({"command": []} if "entrypoint" in service else OFFICIAL) | service
    parts = [shlex.split(part) if isinstance(part, str) else part for part in (service["entrypoint"], service["command"])]
    subprocess.run([word.replace("$$", "$") for part in parts for word in part], check=True, timeout=20)
    return Path("arguments").read_text().split()


@pytest.mark.parametrize(
    "service",
    [
        {},
        {"command": "--appendfsync no\n"},
        {"command": ["redis-server", "/etc/redis.conf"]},
        {"command": "redis-server --requirepass hunter2"},
        {"entrypoint": "redis-server --port 1"},
        {"command": """sh -c 'echo redis-server; exec redis-server --dir "$$HOME"'"""},
        {"command": 'sh -c "redis-server --dir \\"a b\\""'},
        {"command": 'bash -ec "\n# it\'s redis-server\nA=1 redis-server \\\n --port $$(echo 1; true) >log 2>&1 &\nwait\n"\n'},
        {"entrypoint": ["sh", "-c"], "command": ["if false; then redis-server a; else redis-server b; fi # end"]},
        {"entrypoint": ["sh", "-c", "cat > a.conf <<EOF\nit's\nEOF\nredis-server 'a.conf'"]},
    ],
)
def test_the_server_gets_its_old_arguments_and_those_of_two_overrides(service):
    before = start(service)
    changed = change_service(service)
    assert "hunter2" not in str(changed)
    assert start(service | changed) == [*before, *FLAGS]
    second = write(make_part(Change("redis", ("a=b",)), folder="next"), "run/fix.yaml")
    assert second.command == "splitbrain run --compose compose.yaml,run/fix.yaml,next/fix.yaml"
    assert start(service | changed | read_changed("next")) == [*before, *FLAGS, "--a", "b"]


def test_a_run_without_an_assessment_gets_an_override(monkeypatch, capsys):
    plan = Plan("", compose_files=[str(write_compose(Path.cwd(), {"db": {}}))], nemesis=["power"])
    monkeypatch.setattr(single_run, "run_plan", lambda *_: single_run.RunEnd(Path("run"), make_part(), 1))
    decision = SimpleNamespace(request=Request(plan, frozenset()))
    assert run_and_report(plan, as_json=True, html=False, decision=decision) == 1
    assert read_changed()["command"][-2:] == FLAGS
    assert "--compose compose.yaml,run/fix.yaml --nemesis power" in capsys.readouterr().err


def test_variables_stay_unexpanded_through_anchors_extends_and_include(monkeypatch):
    monkeypatch.setenv("PASSWORD", "hunter2")
    Path("base.yaml").write_text("x-a: &a {command: [--requirepass, '${PASSWORD}', --appendfsync, no]}\nservices: {base: {<<: *a}}")
    Path("db.yaml").write_text("services: {db: {extends: {file: base.yaml, service: base}, ports: !reset []}}")
    Path("compose.yaml").write_text("include: [db.yaml]")
    write(make_part())
    assert read_changed() == {"command": ["--requirepass", "${PASSWORD}", "--appendfsync", "no", *FLAGS]}


def test_a_value_that_begins_like_the_safe_one_is_overridden():
    changed = change_service({"command": "--sync_binlog=1000"}, Change("mysql", ("sync_binlog=1",)))
    assert changed["command"].split()[-1] == "--sync_binlog=1"


def test_bitnamis_variable_keeps_its_flags():
    changed = change_service({"environment": ["REDIS_EXTRA_FLAGS=--port ${PORT}", "REDIS_PASSWORD=hunter2"]}, launch=BITNAMI)
    assert changed == {"environment": {"REDIS_EXTRA_FLAGS": "--port ${PORT} --appendfsync always"}}


@pytest.mark.parametrize(
    ("odd", "launch"),
    [
        ({"command": "/start.sh"}, OFFICIAL),
        ({"command": "sh -c 'redis-server --requirepass hunter2'"}, OFFICIAL),
        ({"command": "redis-server --appendfsync always"}, OFFICIAL),
        ({"command": "redis-server 'a"}, OFFICIAL),
        ({"command": {"a": 1}}, OFFICIAL),
        ({"extends": "odd"}, OFFICIAL),
        ("text", OFFICIAL),
        (None, OFFICIAL),
        ({}, {"command": None}),
        ({"env_file": "flags.env"}, BITNAMI | {"variables": ["REDIS_EXTRA_FLAGS"]}),
    ],
)
def test_a_fix_that_one_service_cannot_take_is_written_for_none(odd, launch):
    write_compose(Path(), {"db": {"command": "redis-server"}, "odd": odd})
    override = write(make_part(launch=launch, services=["db", "odd"]))
    assert (override.file, override.command, override.applied) == ("", "", [])
    assert "hunter2" not in override.unapplied["Fix it"]
    assert os.listdir("run") == ["events.jsonl"]


def test_a_risk_that_would_lose_the_same_writes_is_fixed_too():
    write_compose(Path(), {"db": {}})
    risk = {"mechanisms": ["crash"], "says": "", "action": "Also", "change": {"program": "redis", "settings": ["a=b"], "caution": "Care"}}
    override = write(make_part(events=[{"event": "risks", "found": [{"risk": risk, "client": False, "nodes": ["n2"]}]}]))
    assert (override.applied, override.cautions) == (["Fix it", "Also"], ["Care"])
    assert start(read_changed()) == [*FLAGS, "--a", "b"]


def test_the_fix_for_a_running_project_is_tried_on_a_copy_with_all_options():
    write_compose(Path(), {"db": {}})
    part = make_part(events=[{"event": "compose-files", "files": ["compose.yaml"], "env_files": ["prod.env"], "project_directory": ""}])
    part.fixes.append(Fix("clients do not wait", "Wait", "failover", True, ["wait=2"]))
    plan = Plan("", compose="shop", max_outage="9s", target_options={"wait": 1, "password": "hunter2"})
    override = write_override(Path("run"), plan, [part], ["--rate", "5"])
    options = "--env-file prod.env --max-outage 9s -o wait=2 -o password=env:NAME --rate 5"
    assert override.command == f"splitbrain run --compose compose.yaml,run/fix.yaml {options}"
    assert list(override.unapplied) == ["Wait"]


@pytest.mark.parametrize(
    "loop", ["until A=1 pg_basebackup --pgdata=data\ndo exit 1; done", "while ! pg_basebackup -D data; do exit 1; done"]
)
def test_a_replica_takes_its_base_backup_only_once(loop):
    changed = change_service({"command": f'bash -c "\n{loop}\nredis-server up"'}, Change("pg_basebackup"))
    assert start(changed) == start(changed) == ["up"]
    assert Path("data").exists()


def test_patronis_file_is_replaced_by_a_changed_copy():
    launch = {"config_path": "/home/postgres0.yml", "config_text": "bootstrap: {dcs: {ttl: 5}}"}
    (mount,) = change_service({}, SYNCHRONOUS, launch)["volumes"]
    assert mount["target"] == "/home/postgres0.yml"
    assert yaml.safe_load(Path(mount["source"]).read_text()) == {"bootstrap": {"dcs": {"ttl": 5, "synchronous_mode": True}}}


def test_spilo_is_configured_by_its_variable():
    changed = change_service({}, SYNCHRONOUS, {"image": "zalando/spilo-15", "config_path": "/run/postgres.yml"})
    assert yaml.safe_load(changed["environment"]["SPILO_CONFIGURATION"]) == {"bootstrap": {"dcs": {"synchronous_mode": True}}}


@pytest.mark.parametrize(
    "form",
    [
        "redis-server --masterauth {} --port 1",
        'redis-server --requirepass "{}" --port 1',
        "redis-server --user app on >{} +@all",
        "redis-cli -h a -a {} ping",
        "mysql -uroot -p{} db",
        "PGPASSWORD={} pg_basebackup",
        "echo '*:*:*:copier:{}' > ~/.pgpass",
        "--routes nats://user:{}@a:6222",
        "superuser:\n  password: {}\n",
    ],
)
def test_a_secret_is_told_from_a_reference_to_it(form):
    for secret in ("pw", "${PASSWORD:-pw}", "${PREFIX}pw"):
        assert has_written_secret(form.format(secret)), secret
    for reference in ("${PASSWORD}", "$$PASSWORD", "${PASSWORD:?set it}"):
        assert not has_written_secret(form.format(reference)), reference


KAFKA = {"program": "kafka", "config_path": "/opt/kafka/config/server.properties", "variables": ["KAFKA_PROCESS_ROLES"]}
MIN_IN_SYNC = Change("kafka", ("min.insync.replicas=2",))


@pytest.mark.parametrize(
    ("path", "prefix"),
    [
        (KAFKA["config_path"], "KAFKA"),
        ("/etc/kafka/kafka.properties", "KAFKA"),
        ("/opt/bitnami/kafka/config/server.properties", "KAFKA_CFG"),
    ],
)
def test_kafkas_brokers_and_controllers_get_their_images_variable(path, prefix):
    write_compose(Path(), {"db": {}, "controller": {}})
    part = make_part(MIN_IN_SYNC, KAFKA | {"config_path": path}, ("db", "controller"))
    part.fixes[0].nodes = ["n1"]
    write(part)
    changed = {"environment": {f"{prefix}_MIN_INSYNC_REPLICAS": "2"}}
    assert yaml.safe_load(Path("run/fix.yaml").read_text())["services"] == {"db": changed, "controller": changed}


@pytest.mark.parametrize("launch", [{"variables": []}, {"config_path": "/my.properties"}, {"config_obstacle": "is mounted"}])
def test_a_kafka_that_is_not_configured_by_variables_gets_none(launch):
    write_compose(Path(), {"db": {}})
    override = write(make_part(MIN_IN_SYNC, KAFKA | launch))
    assert override.unapplied and not override.file


def test_a_restart_policy_needs_no_node_and_joins_the_other_changes():
    limited = {"deploy": {"restart_policy": {"condition": "on-failure", "max_attempts": 3}}}
    write_compose(Path(), {"db": {"image": "redis"}, "app": limited})
    part = make_part()
    part.fixes.append(Fix("they stay down", "Restart them", change=Change("restart", ("app=any", "db=unless-stopped"))))
    assert write(part).unapplied == {}
    services = yaml.safe_load(Path("run/fix.yaml").read_text())["services"]
    assert services["app"] == {"deploy": {"restart_policy": {"condition": "any", "max_attempts": 0}}}
    assert (services["db"]["restart"], start(services["db"])) == ("unless-stopped", FLAGS)
