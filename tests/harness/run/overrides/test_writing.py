"""An override changes how each kind of project starts its server, repeats no secret, or says why it cannot."""

import os
import re
import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import msgspec
import pytest
import yaml

from splitbrain.harness.cli.commands.run_command import run_and_report
from splitbrain.harness.core.secrets.written_secrets import has_written_secret
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.experiments import single_run
from splitbrain.harness.run.overrides.writing import write_override
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.postgres import fixes as postgres
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import (
    OFFICIAL,
    SYNC,
    go_without_compose,
    make_part,
    read_changed,
    read_fix,
    run_preludes,
    write,
)

SYNCHRONOUS = Change("patroni", ("bootstrap.dcs.synchronous_mode=true",))
FLAGS = ["--appendfsync", "always"]
BITNAMI = {"entrypoint": ["/opt/bitnami/scripts/redis/entrypoint.sh"], "command": ["/opt/bitnami/scripts/redis/run.sh"]}
PROGRAMS = {
    "docker-entrypoint.sh": 'case "$1" in -*) set -- redis-server "$@";; esac; exec "$@"',
    "redis-server": 'printf "%s\\n" "$@" > arguments',
    "start-redis": 'exec "$@"',
    "tini": 'while [ "$1" != -- ]; do shift; done; shift; exec "$@"',
    "pg_basebackup": 'case "$*" in *-W*) read word;; esac; mkdir data data/global && echo "x$word" > data/global/pg_control',
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for name, script in PROGRAMS.items():
        Path(name).write_text(f"#!/bin/sh\n{script}\n")
        Path(name).chmod(0o755)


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


@pytest.mark.costly_after(9)
@pytest.mark.parametrize(
    "service",
    [
        {},
        {"command": "--appendfsync no\n"},
        {"command": ["redis-server", "/etc/redis.conf"]},
        {"command": "redis-server --requirepass hunter2"},
        {"entrypoint": "redis-server --port 1"},
        {"entrypoint": ["start-redis"], "command": "redis-server --port 1"},
        {"entrypoint": ["sh", "start-redis"], "command": "redis-server --requirepass hunter2"},
        {"entrypoint": ["start-redis"], "command": "sh -c 'redis-server --port 1'"},
        {"entrypoint": "tini -g --", "command": "redis-server"},
        {"command": "sh -c 'exec tini -p SIGKILL -- redis-server --port 1'"},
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


def test_an_assessments_fix_is_rehearsed_after_all_earlier_overrides():
    write_compose(Path(), {"db": {"image": "redis"}})
    earlier = [write_compose(Path.cwd(), {"db": {"environment": {name: "1"}}}, f"{name}.yaml") for name in ("ci", "change")]
    plan = Plan("", compose_files=[os.path.abspath("compose.yaml"), str(earlier[0])], apply=str(earlier[1]))
    override = write_override(Path("run"), plan, [make_part()], is_assessment=True)
    assert override.command == "splitbrain run --compose compose.yaml,ci.yaml,change.yaml --apply run/fix.yaml"


def test_a_fix_of_the_clients_alone_is_tried_on_the_changed_project():
    plan = Plan("", compose_files=["compose.yaml"], apply="change.yaml", nemesis=["assess", "apply", "power-cut"])
    part = make_part()
    part.fixes = [Fix("they do not wait", "Wait", client=True, options=["wait=1"])]
    override = write_override(Path("run"), plan, [part], is_assessment=True)
    assert override.command == "splitbrain run --compose compose.yaml,change.yaml --nemesis assess,power-cut -o wait=1"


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


def test_bitnamis_repmgr_is_told_where_its_setting_belongs():
    folder = "/opt/bitnami/scripts/postgresql-repmgr"
    write_compose(Path(), {"db": {}})
    override = write(make_part(postgres.NO_FSYNC.change, {"entrypoint": [f"{folder}/entrypoint.sh"], "command": [f"{folder}/run.sh"]}))
    assert not override.file and "postgresql.conf" in override.unapplied["Fix it"]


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
        ({"entrypoint": "/start.sh", "command": "--port 1"}, OFFICIAL),
        ({"command": "sh -c 'chown -- redis-server /data; /start.sh'"}, OFFICIAL),
        ({"entrypoint": "su", "command": "redis-server -c start"}, OFFICIAL),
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
    assert (override.applied, override.cautions[-1]) == (["Fix it", "Also"], "Care")
    assert start(read_changed()) == [*FLAGS, "--a", "b"]


def test_a_setting_that_tears_pages_is_fixed_with_one_that_loses_writes():
    write_compose(Path(), {"db": {"command": "postgres -c fsync=off -c full_page_writes=off"}})
    risks = {"event": "risks", "found": [{"risk": msgspec.to_builtins(postgres.NO_FULL_PAGES), "client": False, "nodes": ["n1"]}]}
    write(make_part(postgres.NO_FSYNC.change, events=[risks]))
    assert read_changed()["command"].endswith("-c fsync=on -c full_page_writes=on")


def test_the_fix_for_a_running_project_is_tried_on_a_copy_with_all_options():
    write_compose(Path(), {"db": {"scale": 2}})
    part = make_part(events=[{"event": "compose-files", "files": ["compose.yaml"], "env_files": ["prod.env"], "project_directory": ""}])
    part.fixes.append(Fix("clients do not wait", "Wait", "failover", True, ["wait=2"]))
    plan = Plan("", compose="shop", max_outage="9s", target_options={"wait": 1, "password": "hunter2"})
    override = write_override(Path("run"), plan, [part], ["--rate", "5"])
    options = "--env-file prod.env --max-outage 9s -o wait=2 -o password=env:NAME --rate 5"
    assert override.command == f"splitbrain run --compose compose.yaml,run/fix.yaml {options}"
    assert list(override.unapplied) == ["Wait"]


@pytest.mark.parametrize(
    ("loop", "received"),
    [
        ("until A=1 pg_basebackup --pgdata=data\ndo exit 1; done", "x"),
        ("while ! pg_basebackup -D data; do exit 1; done", "x"),
        ("pg_basebackup -Ddata >log 2>&1 || exit 1", "x"),
        ("pg_basebackup -RD data | cat", "x"),
        ("set -eo pipefail; until (sleep 0.05; true) && echo word | cat | pg_basebackup -W -D data; do exit 1; done", "xword"),
        ("{ echo word; } | pg_basebackup -W -D data", "xword"),
    ],
)
def test_a_replica_takes_its_base_backup_only_once(loop, received):
    changed = change_service({"command": f'bash -c "\n{loop}\nredis-server up"'}, Change("pg_basebackup"))
    assert start(changed) == start(changed) == ["up"]
    assert Path("data/global/pg_control").read_text().strip() == received


def test_a_base_backup_still_depends_on_the_command_before_it():
    start(change_service({"command": "sh -c 'false && pg_basebackup -D data; redis-server'"}, Change("pg_basebackup")))
    assert not Path("data").exists()


def test_a_base_backup_that_cannot_be_guarded_is_not_said_to_be_elsewhere():
    write_compose(Path(), {"db": {"command": ["sh", "-c", "su postgres -c 'pg_basebackup -D data'"]}})
    assert "outside" not in write(make_part(Change("pg_basebackup"))).unapplied["Fix it"]


@pytest.mark.parametrize(
    "text",
    [
        "services: {db: {command: redis-server --port 2}}\n---\nservices: {db: {command: redis-server --port 1}}",
        "x-a: &a redis-server --port 1\n---\nservices: {db: {command: *a}}",
        "services:\n  db:\t# the store\n    command: redis-server --port 1\t\n",
        "x-a: &a redis-server --port 2\nx-b: &a redis-server --port 1\nservices: {db: {command: *a}}",
        "services:\n  db:\n    command: redis-server --port 1\n    environment:\n      SEPARATOR: =\n",
        "include: [oci://registry.invalid/other]\nservices: {db: {command: redis-server --port 1}}",
    ],
)
def test_a_file_that_compose_accepts_is_read(text):
    Path("compose.yaml").write_text(text)
    assert write(make_part()).unapplied == {}
    assert start(read_changed()) == ["--port", "1", *FLAGS]


def test_a_damaged_file_is_named_with_its_line_but_not_quoted():
    Path("compose.yaml").write_text("services:\n  db:\n    command: hunter2: a\n")
    why = write(make_part()).unapplied["Fix it"]
    assert "line 3 of compose.yaml" in why and "hunter2" not in why


def test_an_images_own_script_of_any_name_gets_a_command_of_flags():
    changed = change_service({"command": "--port 1"}, launch={"entrypoint": ["/start"], "command": ["redis-server"]})
    assert changed == {"command": "--port 1 --appendfsync always"}


@pytest.mark.parametrize("command", ["redis-server", "redis-server --appendfsync always"])
@pytest.mark.parametrize("extra", ["--appendfsync no", "--port 1 --APPENDFSYNC everysec"])
def test_valkeys_variable_does_not_override_the_fix(command, extra):
    Path("docker-entrypoint.sh").write_text('#!/bin/sh\nexec "$@" $VALKEY_EXTRA_FLAGS\n')
    service = {"command": command, "environment": {"VALKEY_EXTRA_FLAGS": extra}}
    service |= change_service(service, launch=OFFICIAL | {"variables": ["VALKEY_EXTRA_FLAGS"]})
    with mock.patch.dict(os.environ, service["environment"]):
        assert start(service)[-2:] == FLAGS


def test_valkeys_variable_is_left_alone_if_it_sets_other_things():
    service = {"environment": {"VALKEY_EXTRA_FLAGS": "--requirepass hunter2"}}
    assert change_service(service, launch=OFFICIAL | {"variables": ["VALKEY_EXTRA_FLAGS"]}) == {"command": ["redis-server", *FLAGS]}


def test_an_included_script_with_variables_is_not_repeated_even_if_they_are_unset_here():
    Path("part").mkdir()
    write_compose(Path("part"), {"db": {"command": "sh -c 'redis-server --appendfilename ${NAME:-a.aof}'"}})
    Path("compose.yaml").write_text("include: [part/compose.yaml]")
    override = write(make_part())
    assert not override.file and "included" in override.unapplied["Fix it"]


@pytest.mark.promise(name="self-contained")
def test_patronis_file_is_replaced_by_a_changed_copy_inside_the_override():
    launch = {"config_path": "/home/postgres0.yml", "config_text": "bootstrap: {dcs: {ttl: 5}}"}
    (use,) = change_service({}, SYNCHRONOUS, launch)["configs"]
    assert use["target"] == "/home/postgres0.yml"
    assert yaml.safe_load(read_fix()["configs"][use["source"]]["content"]) == {"bootstrap": {"dcs": {"ttl": 5, "synchronous_mode": True}}}
    assert sorted(os.listdir("run")) == ["events.jsonl", "fix.yaml"]


@pytest.mark.parametrize(
    ("version", "service"), [((1, 29, 2), {}), ((5, 0, 0), {"read_only": True}), ((5, 0, 0), {"volumes": ["./own:/home"]})]
)
def test_no_file_is_promised_that_compose_cannot_put_into_the_container(monkeypatch, version, service):
    go_without_compose(monkeypatch, version)
    write_compose(Path(), {"db": service})
    assert not write(make_part(SYNCHRONOUS, {"config_path": "/home/p.yml", "config_text": "scope: a"})).file


def test_patroni_merges_the_users_file_with_one_that_the_override_writes(monkeypatch):
    go_without_compose(monkeypatch, (1, 29, 2))
    changed = change_service({"command": "patroni /conf/p.yml"}, SYNCHRONOUS, {"config_path": "/conf/p.yml"})
    for _ in range(2):  # at each start
        assert run_preludes(changed, Path.cwd()) == 0
    own, added = sorted(Path(changed["command"].removeprefix("patroni /tmp/")).iterdir())
    assert own.readlink() == Path("/conf/p.yml")
    assert yaml.safe_load(added.read_text()) == {"bootstrap": {"dcs": {"synchronous_mode": True}}}
    assert sorted(os.listdir("run")) == ["events.jsonl", "fix.yaml"]


def test_a_second_override_adds_its_flags_behind_a_prelude():
    changed = change_service({"command": "--port 1"}, Change("redis", ("appendonly=yes",)))
    assert write(make_part(folder="next"), "run/fix.yaml").unapplied == {}
    assert start(changed | read_changed("next")) == ["--port", "1", "--appendonly", "yes", *FLAGS]


def test_patronis_password_is_never_copied():
    write_compose(Path(), {"db": {}})
    launch = {"config_path": "/patroni.yml", "config_text": "superuser: {password: hunter2}"}
    assert not write(make_part(SYNCHRONOUS, launch)).file
    assert os.listdir("run") == ["events.jsonl"]


@pytest.mark.parametrize("has_shell", [False, True])
@pytest.mark.parametrize("path", ["", "/etc/nats/own.conf"])
def test_nats_keeps_the_file_that_may_name_its_data_folder(path, has_shell):
    launch = {"entrypoint": ["/nats-server"], "command": ["-c", path] if path else ["-js"], "config_path": path, "has_shell": has_shell}
    changed = change_service({}, Change("nats", ("sync_interval=always",)), launch)
    *command, target = changed["command"]
    assert command == [*launch["command"], "--config"] and "volumes" not in changed
    if has_shell:
        assert run_preludes(changed, Path.cwd()) == 0
        text = Path(target.removeprefix("/tmp/")).read_text()
    else:
        (use,) = changed["configs"]
        assert use["target"] == target
        text = read_fix()["configs"][use["source"]]["content"]
    included = [f"{os.path.dirname(target).rstrip('/')}/{name}" for name in re.findall(r'^include "(.*)"', text, re.MULTILINE)]
    assert list(map(os.path.normpath, included)) == ([path] if path else [])
    assert "sync_interval: always" in text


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
    assert {name: read_changed(name=name) for name in read_fix()["services"]} == {"db": changed, "controller": changed}


@pytest.mark.parametrize("launch", [{"variables": []}, {"config_path": "/my.properties"}, {"config_obstacle": "is mounted"}])
def test_a_kafka_that_is_not_configured_by_variables_gets_none(launch):
    write_compose(Path(), {"db": {}})
    override = write(make_part(MIN_IN_SYNC, KAFKA | launch))
    assert override.unapplied and not override.file


def test_a_server_that_cannot_write_its_folder_is_not_told_to_write_more():
    write_compose(Path(), {"db": {"image": "redis"}})
    part = make_part(events=[{"event": "nodes", "nodes": ["n1", "n2"], "roles": {"n1": "db", "n2": "db"}}])
    part.fixes.append(Fix("it cannot save", "Let it write", "failed-save", nodes=["n1"], change=Change(obstacle="it is yours")))
    override = write(part)
    assert (override.file, set(override.unapplied)) == ("", {"Fix it", "Let it write"})


def test_a_restart_policy_needs_no_node_and_joins_the_other_changes():
    limited = {"deploy": {"restart_policy": {"condition": "on-failure", "max_attempts": 3}}}
    write_compose(Path(), {"db": {"image": "redis"}, "app": limited})
    part = make_part()
    part.fixes.append(Fix("they stay down", "Restart them", change=Change("restart", ("app=any", "db=unless-stopped"))))
    assert write(part).unapplied == {}
    services = {name: read_changed(name=name) for name in ("app", "db")}
    assert services["app"] == {"deploy": {"restart_policy": {"condition": "any", "max_attempts": 0}}}
    assert (services["db"]["restart"], start(services["db"])) == ("unless-stopped", FLAGS)
