"""If a plain `up` with an override could erase data, the override has a lock, which its steps open once they have the data."""

import json
import os
import subprocess
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
import yaml

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.records.shared_data import SharedData
from splitbrain.harness.core.verdicts.fix_steps import CONFIRMATION, STEPS_KEY, Step, format_steps
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.run.overrides.writing import write_override
from splitbrain.harness.run.preparation.subject import record_subject
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.kafka import fixes as kafka
from splitbrain.targets.postgres import fixes as postgres
from splitbrain.targets.redis import Redis
from splitbrain.targets.redis import fixes as redis
from testkit.harness.copies import write_compose
from testkit.harness.described_containers import describe, survey
from testkit.harness.stored_events import to_pair
from tests.harness.run.overrides.made_up_parts import OFFICIAL, go_without_compose, install, is_locked, make_part, read_fix, write

CAREFUL = Change("postgres", ("full_page_writes=on",), "Another caution")
POSTGRES = OFFICIAL | {"command": ["postgres"]}
MOVE = ["stop", "save", "unlock", "create", "restore", "up"]
KAFKA = {"program": "kafka", "config_path": "/opt/kafka/config/server.properties", "variables": ["KAFKA_PROCESS_ROLES"]}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    write_compose(Path(), {"db": {}})


def make_stored_part(change=CAREFUL, folder="/data", mounts=(), added=None, cache="", containers=1, tmpfs=(), launch=POSTGRES):
    """Return a row whose server has named its data folder. With `added`, it ran on a copy that has a volume there."""
    points = dict.fromkeys([*mounts, *filter(None, [added])], False) | dict.fromkeys(tmpfs, True)
    events = [{"event": "subject", "with_data": ["db"], "data_folders": {"db": [folder]}, "cache": cache}]
    if added:
        events.append({"event": "copy", "id": "abc123", "added_volumes": {"db": {added: [folder]}}})
    return make_part(change, launch | {"mounts": points}, ["db"] * containers, events=events)


def list_kinds(override):
    return [step.kind for step in override.steps]


@pytest.mark.parametrize(
    ("storage", "saved"),
    [
        ({"added": "/data"}, "/data"),
        ({"mounts": ["/config"]}, "/data"),
        ({"folder": "/tmp/nats/jetstream", "added": "/tmp"}, "/tmp"),
        ({"folder": "/tmp/nats/jetstream"}, "/tmp/nats"),
        ({"folder": "/opt/kafka/logs/own", "mounts": ["/opt/kafka/config"]}, "/opt/kafka/logs"),
    ],
)
@pytest.mark.promise(name="plain-up")
def test_data_in_no_volume_locks_the_override_and_is_moved(storage, saved):
    override = write(make_stored_part(**storage))
    first, second = override.cautions
    assert is_locked() and second == CAREFUL.caution
    assert list_kinds(override) == MOVE
    assert {step.folder for step in override.steps} == {"", saved}
    assert Path("run/fix.yaml").read_text().splitlines()[1] == f"# Caution: {first}."


@pytest.mark.parametrize("storage", [{"mounts": ["/data"]}, {"folder": "/data/inner", "mounts": ["/data"], "tmpfs": ["/tmp"]}])
def test_data_in_any_volume_needs_no_steps(storage):
    override = write(make_stored_part(**storage))
    assert (override.cautions, override.steps, is_locked()) == ([CAREFUL.caution], [], False)


@pytest.mark.parametrize(
    "storage", [{"tmpfs": ["/data"]}, {"containers": 2}, {"mounts": ["/data/redis.conf"]}, {"folder": "/"}, {"cache": 'save ""'}]
)
def test_data_that_no_step_keeps_stops_the_steps_until_the_user_has_saved_it(monkeypatch, storage):
    install(monkeypatch, "docker", 'echo "$*" >> calls; echo services:')
    command = write(make_stored_part(**storage)).steps_command
    assert is_locked()
    assert subprocess.run(["sh", "-c", command], timeout=20).returncode and not Path("calls").exists()
    assert not Path("compose.override.yaml").exists()
    subprocess.run(["sh", "-c", command], env=os.environ | {CONFIRMATION: "yes"}, check=True, timeout=20)
    assert Path("calls").read_text().endswith(" up -d\n")


@pytest.mark.parametrize(("server", "first"), [("redis-server", "exec"), ("nats-server", "confirm")])
def test_even_a_restart_policy_is_locked_for_a_server_that_has_state_in_memory(server, first):
    override = write(make_stored_part(Change("restart", ("db=always",)), mounts=["/data"], launch={"server": server}))
    assert is_locked() and list_kinds(override) == [first, "unlock", "up"]


@pytest.mark.parametrize(("app", "kept"), [({}, [1]), ({"deploy": {"replicas": 2}}, [1, 2]), ({"read_only": True}, [])])
def test_the_files_of_an_application_are_kept_before_its_container_is_replaced(app, kept):
    write_compose(Path(), {"db": {}, "App_": app})
    override = write(make_stored_part(Change("restart", ("App_=always",))))
    assert [(step.file, step.index) for step in override.steps if step.kind == "commit"] == [("app-before-fix", index) for index in kept]
    assert is_locked() is bool(kept)


@pytest.mark.promise(name="no-shared-folder")
def test_servers_that_share_a_data_folder_get_no_fix():
    shared = msgspec.to_builtins([SharedData({"db": "/data", "other": "/data"}, ["dump.rdb"])])
    override = write(make_part(events=[{"event": "subject", "shared_data": shared}]))
    assert not override.file and override.unapplied


@pytest.mark.parametrize(("command", "is_written"), [("redis-server", True), ("/start.sh", False)])
def test_a_restart_policy_is_written_only_with_the_fix_that_keeps_a_crash_from_emptying_the_replicas(command, is_written):
    write_compose(Path(), {"redis": {"command": command}})
    durable, roles = redis.NO_APPEND_ONLY_FILE, {"n1": "redis", "n2": "redis"}
    nodes = {"event": "nodes", "nodes": list(roles), "roles": roles, "serving": list(roles)}
    risks = {"event": "risks", "found": [{"risk": msgspec.to_builtins(durable), "client": False, "nodes": list(roles)}]}
    part = make_part(services=roles.values(), events=[nodes, risks])
    policy = Fix("it stays down", "Restart it", change=Change("restart", ("redis=always",)))
    part.fixes = [policy, Fix(durable.says, durable.action, nodes=["n1", "n2"], change=durable.change)]
    assert ("Restart it" in write(part).applied) is is_written


def test_the_lock_of_one_override_does_not_open_another():
    for folder in ("run", "next"):
        write(make_part(folder=folder))
    assert len({volume["name"] for folder in ("run", "next") for volume in read_fix(folder)["volumes"].values()}) == 2


def test_the_lock_is_named_after_the_project_and_not_after_its_copy(monkeypatch):
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "sb-abc123")
    write(make_part())
    (lock,) = read_fix("run")["volumes"].values()
    assert f":-{Path.cwd().name.lower()}}}" in lock["name"]


def test_no_folder_is_restored_over_a_file_that_the_override_adds():
    launch = {"config_path": "/home/postgres/postgres0.yml", "config_text": "scope: a"}
    override = write(make_stored_part(postgres.PATRONI_ASYNCHRONOUS.change, "/home/postgres/data", added="/home/postgres", launch=launch))
    assert {step.folder for step in override.steps} == {"", "/home/postgres/data"}


@pytest.mark.parametrize(
    ("point", "storage", "saved"),
    [
        ("/data", {"mounts": ["/data"]}, "/data"),
        ("/data", {"added": "/data"}, "/data"),
        ("/pg", {"folder": "/pg/18/docker", "mounts": ["/pg", "/pg/data"]}, "/pg/18"),
    ],
)
def test_a_new_volume_is_filled_before_the_server_starts(point, storage, saved):
    override = write(make_stored_part(Change("volume", (point,)), **storage))
    assert is_locked()
    assert list_kinds(override) == ["stop", "save", "unlock", "remove", "create", "restore", "up"]
    assert override.steps[1].folder == saved


@pytest.mark.parametrize("cache", ["", 'save ""'])
@pytest.mark.parametrize(("storage", "rest"), [({"mounts": ["/data"]}, ["unlock", "up"]), ({"added": "/data"}, MOVE)])
def test_redis_writes_its_append_only_file_before_it_stops(cache, storage, rest):
    launch = OFFICIAL | {"server": "valkey-server", "port": 7000}
    override = write(make_stored_part(redis.NO_APPEND_ONLY_FILE.change, cache=cache, launch=launch, **storage))
    assert is_locked()
    assert list_kinds(override) == ["exec", "exec", *rest]
    assert override.steps[1].arguments[-2:] == ("valkey-cli", "7000")


def test_a_restart_policy_also_endangers_the_services_that_passed_and_those_that_share_a_namespace():
    write_compose(Path(), {"db": {"network_mode": "service:vpn"}, "vpn": {}})
    passed = make_stored_part()
    failed = make_part(services=["vpn"], folder="failed")
    failed.fixes = [Fix("it stays down", "Restart it", change=Change("restart", ("vpn=unless-stopped",)))]
    override = write_override(Path("run"), Plan("", compose_files=[os.path.abspath("compose.yaml")]), [failed], (), [passed, failed])
    services = {step.kind: step.services for step in override.steps}
    assert (services["save"], services["create"]) == (("db",), ("vpn", "db"))


def test_the_innermost_mount_holds_the_data():
    override = write(make_stored_part(folder="/data/inner", mounts=["/data"], tmpfs=["/data/inner"]))
    assert "tmpfs" in override.cautions[1]


def test_a_row_that_has_seen_no_folder_does_not_hide_that_of_another_row():
    silent = {"event": "subject", "with_data": ["db"], "data_folders": {"db": []}}
    parts = [make_stored_part(), make_part(CAREFUL, POSTGRES, ["db"], folder="later", events=[silent])]
    override = write_override(Path("run"), Plan("", compose_files=[os.path.abspath("compose.yaml")]), parts)
    assert list_kinds(override) == MOVE


def test_a_service_is_also_replaced_through_a_chain_of_others():
    write_compose(Path(), {"db": {"volumes_from": ["agent"]}, "agent": {"network_mode": "service:vpn"}, "vpn": {}})
    override = write(make_stored_part(Change("restart", ("vpn=always",))))
    assert override.steps[0].services == ("vpn", "agent", "db")


def test_the_steps_enable_the_profile_of_the_copy():
    plan = Plan("", compose_files=[os.path.abspath("compose.yaml")], profile=["stores"])
    assert write_override(Path("run"), plan, [make_stored_part()]).compose[-2:] == ["--profile", "stores"]


@pytest.mark.parametrize(
    ("version", "service", "is_replaced"),
    [
        ((1, 29, 2), {"depends_on": {"web": {}}}, False),
        ((1, 29, 2), {"links": ["web:alias"]}, True),
        ((2, 26, 1), {"depends_on": {"web": {}}}, True),
        ((2, 26, 1), {"depends_on": {"other": {}}}, False),
        ((2, 29, 4), {"depends_on": {"web": {}}, "links": ["web"]}, False),
        ((), {"depends_on": {"web": {}}}, False),
    ],
)
def test_some_versions_of_compose_also_erase_a_dependent_service(monkeypatch, version, service, is_replaced):
    go_without_compose(monkeypatch, version)
    write_compose(Path(), {"db": service, "web": {"read_only": True}, "other": {}})
    override = write(make_stored_part(Change("restart", ("web=always",))))
    assert list_kinds(override) == (MOVE if is_replaced else [])
    assert is_locked() is is_replaced


def test_the_steps_also_move_the_anonymous_volumes_that_removing_the_container_leaves_behind():
    mounts = [{"type": "volume", "target": "/own/"}, {"type": "volume", "source": "named", "target": "/named"}]
    write_compose(Path(), {"db": {"volumes": mounts, "tmpfs": ["/memory"]}})
    points = ["/data", "/image", "/named", "/memory"]
    launch = OFFICIAL | {"image_volumes": points}
    override = write(make_stored_part(Change("volume", ("/data",)), mounts=points, launch=launch))
    for kind in ("save", "restore"):
        assert [step.folder for step in override.steps if step.kind == kind] == ["/data", "/image", "/own"]


@pytest.mark.parametrize(
    ("version", "service", "kinds"), [((1, 29, 2), {}, MOVE), ((1, 29, 2), {"volumes": ["/data"]}, []), ((2, 40, 0), {}, [])]
)
def test_the_steps_move_an_images_volume_that_compose_1_would_leave_behind(monkeypatch, version, service, kinds):
    go_without_compose(monkeypatch, version)
    write_compose(Path(), {"db": service})
    launch = POSTGRES | {"image_volumes": ["/data"], "unlisted_volumes": ["/data"]}
    assert list_kinds(write(make_stored_part(mounts=["/data"], launch=launch))) == kinds


def test_an_anonymous_volume_that_cannot_be_moved_is_named():
    launch = OFFICIAL | {"image_volumes": ["/other"]}
    override = write(make_stored_part(Change("volume", ("/data",)), mounts=["/other", "/other/my.conf"], launch=launch))
    assert "/other" in override.cautions[1] and list_kinds(override)[0] == "confirm"


@pytest.mark.parametrize(("folder", "saved"), [("/data", []), ("/data/inner", ["/data/inner"])])
def test_nothing_is_unpacked_in_a_read_only_root(folder, saved):
    write_compose(Path(), {"db": {"read_only": True}})
    override = write(make_stored_part(Change("volume", ("/data",)), folder, mounts=["/data"]))
    assert [step.folder for step in override.steps if step.kind == "restore"] == saved
    assert ("confirm" in list_kinds(override)) is not bool(saved)


def test_the_mounts_of_a_service_that_is_no_node_are_not_written_into():
    write_compose(Path(), {"db": {}, "app": {"volumes": [{"type": "bind", "source": "/host", "target": "/app/code"}]}})
    copy = {"event": "copy", "id": "abc123", "added_volumes": {"app": {"/app": ["/app/data"]}}}
    override = write(make_part(Change("restart", ("app=always",)), events=[copy]))
    assert {step.folder for step in override.steps} == {"", "/app/data"}


def test_a_new_volume_is_one_that_nobody_else_uses():
    write_compose(Path(), {"db": {}, "db-a": {}}, volumes={"db-a-data-fix": {}})
    part = make_part(services=["db", "db-a"])
    part.fixes = [Fix("", point, nodes=[node], change=Change("volume", (point,))) for node, point in (("n1", "/a/data"), ("n2", "/data"))]
    write(part)
    keys = {key for key, volume in read_fix()["volumes"].items() if not volume}
    assert len(keys - {"db-a-data", "db-a-data-fix"}) == 2


@pytest.mark.parametrize("service", [{}, {"hostname": "0123456789ab"}])
async def test_no_container_is_replaced_whose_data_is_named_after_its_generated_host_name(monkeypatch, service):
    write_compose(Path(), {"db": service})
    monkeypatch.setattr(Redis, "survey", AsyncMock(return_value=Survey()))

    async def make_surveyed_part(service, folder):
        facts = {"service": service, "data_folders": ("/data",), "names_data_by_host": True}
        (system,) = await survey(msgspec.structs.replace(describe("redis-server *:6379"), **facts))
        log = Mock()
        record_subject(Mock(system=system, facts=Mock(absent_members=[], project=Mock(containers={}))), "", log)
        name, fields = to_pair(*log.emit.call_args.args)
        return make_part(services=[service], folder=folder, events=[{"event": name, **fields}])

    part, other = await make_surveyed_part("db", "run"), await make_surveyed_part("untouched", "other")
    override = write_override(Path("run"), Plan("", compose_files=[os.path.abspath("compose.yaml")]), [part], (), [other])
    assert bool(override.file) is bool(service)
    assert ("{{.Config.Hostname}}" in override.unapplied.get("Fix it", "")) is not bool(service)


@pytest.mark.parametrize(("service", "is_written"), [({}, False), ({"deploy": {"replicas": 2}}, True)])
def test_no_override_is_offered_whose_up_would_scale_a_running_service_down(service, is_written):
    write_compose(Path(), {"db": service})
    part = make_part(events=[{"event": "compose-files", "files": ["compose.yaml"], "env_files": [], "project_directory": ""}])
    override = write_override(Path("run"), Plan("", compose="shop"), [part])
    assert bool(override.file) is is_written
    assert ("deploy.replicas" in override.unapplied.get("Fix it", "")) is not is_written


# An interactive zsh, as on macOS, knows no comments. Bash can imitate that.
@pytest.fixture(params=[["sh"], ["bash", "--norc", "--noediting", "+O", "interactive_comments", "-i"]], ids=["script", "no-comments"])
def paste_steps(request, monkeypatch):
    """Return a function that gives a shell the steps. `docker cp` prints its `content`, and exits with its `code`."""
    install(monkeypatch, "docker", 'echo "$*" >> calls; case $* in cp*) echo "$CONTENT"; exit $CODE ;; *"ps -a"*|*config) echo id ;; esac')
    override = write(make_stored_part())
    script = "\n".join([*format_steps(override.steps, override.compose), ""])

    def paste(content, code):
        Path("calls").write_text("")
        variables = os.environ | {"CONTENT": content, "CODE": str(code), "HISTFILE": ""}
        subprocess.run(request.param, input=script, text=True, env=variables, start_new_session=True, timeout=20)
        return Path("calls").read_text().splitlines()

    return paste


def test_a_failed_save_ends_the_steps_and_can_be_repeated(paste_steps):
    assert not any(" up " in call for call in paste_steps("half of it", 1))
    assert paste_steps("the data", 0)[-1].endswith(" up -d --no-recreate")
    assert Path("db-data.tar").read_text() == "the data\n"
    assert Path("db-data.tar").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("code", [0, 1])
def test_a_second_attempt_keeps_the_first_file(paste_steps, code):
    paste_steps("the data", 0)
    assert not any(" up " in call for call in paste_steps("an empty folder", code))
    assert Path("db-data.tar").read_text() == "the data\n"


def test_no_override_is_written_for_a_folder_whose_path_was_masked():
    override = write(make_stored_part(folder="/srv/***"))
    assert not override.file and "secret" in override.unapplied["Fix it"]


def test_without_a_move_up_may_recreate():
    override = write(make_stored_part(redis.NO_APPEND_ONLY_FILE.change, mounts=["/data"], launch=OFFICIAL))
    assert format_steps(override.steps, override.compose)[-1].endswith(" up -d")


def test_the_file_has_its_steps_as_data_and_those_of_a_running_project_name_it():
    part = make_stored_part(folder="/a b$c")
    with Path("run/events.jsonl").open("a") as events:
        events.write('{"time": 0, "event": "compose-files", "files": ["compose.yaml"], "env_files": ["a.env"], "project_directory": ""}\n')
    override = write_override(Path("run"), Plan("", compose="shop"), [part])
    assert override.compose == ["docker", "compose", "-p", "shop", "-f", "compose.yaml", "-f", "run/fix.yaml", "--env-file", "a.env"]
    stored = yaml.safe_load(Path("run/fix.yaml").read_text().replace("$$", "$"))[STEPS_KEY]
    assert msgspec.convert(stored, list[Step]) == override.steps


def test_postgres_syncs_its_old_files_once_fsync_is_on():
    override = write(make_stored_part(postgres.NO_FSYNC.change, mounts=["/data"]))
    assert [(step.kind, step.arguments) for step in override.steps] == [("up", ()), ("exec", ("sync",))]


def test_an_existing_patroni_cluster_gets_the_setting_once():
    write_compose(Path(), {"db": {}, "db2": {}})
    launch = {"config_path": "/patroni.yml", "config_text": "scope: a"}
    (edit,) = (step for step in write(make_part(postgres.PATRONI_ASYNCHRONOUS.change, launch, ["db", "db2"])).steps if step.arguments)
    assert " ".join(edit.arguments) == "patronictl -c /patroni.yml edit-config --force --set synchronous_mode=true"


@pytest.mark.parametrize(("protocol", "has_step"), [("PLAINTEXT", True), ("SASL_SSL", False)])
def test_an_existing_kafka_cluster_gets_its_minimum(protocol, has_step):
    environment = {
        "KAFKA_ADVERTISED_LISTENERS": "HOST://localhost:29092, INNER://db:19092",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "INNER",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"HOST:PLAINTEXT,INNER:{protocol}",
    }
    write_compose(Path(), {"controller": {}, "db": {"environment": environment}})
    override = write(make_part(kafka.LONE_LEADER.change, KAFKA, ["controller", "db"]))
    assert is_locked() and ("confirm" in list_kinds(override)) is not has_step
    command = "--bootstrap-server db:19092 --entity-type brokers --entity-default --alter --add-config min.insync.replicas=2"
    assert [step.services for step in override.steps if " ".join(step.arguments).endswith(command)] == ([("db",)] if has_step else [])


def write_for_stack(part):
    hosts = {"time": 0, "event": "hosts", "layout": {"tasks": [{"container": "db", "placement": {"service": "db"}, "storage": "new"}]}}
    with Path(part.path, "events.jsonl").open("a") as events:
        print(json.dumps(hosts), file=events)
    return write(part)


def test_a_stack_gets_no_fix_whose_steps_and_lock_swarm_would_ignore():
    override = write_for_stack(make_stored_part(added="/data"))
    assert (override.file, list(override.unapplied)) == ("", ["Fix it"])


def test_the_fix_of_a_stack_has_a_caution_in_place_of_commands_of_compose():
    override = write_for_stack(make_stored_part(mounts=["/data"]))
    assert override.file and not override.list_step_lines() and "stack file" in override.cautions[0]


def test_a_fix_for_tasks_with_their_own_data_is_left_out():
    part = make_stored_part()
    with Path(part.path, "events.jsonl").open("a") as events:
        print(json.dumps({"time": 0, "event": "hosts", "layout": {"origins": {"db": "store"}}}), file=events)
    override = write(part)
    assert not override.file and "store" in override.unapplied["Fix it"]
