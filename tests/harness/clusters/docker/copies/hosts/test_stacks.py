"""A stack file is told from a Compose file, and its copy gets what Swarm would give it."""

from unittest.mock import Mock

import pytest

from splitbrain.harness.clusters.docker.copies.hosts.reading import choose_reading
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.isolation.original import survey_original
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, ONEOFF, PROJECT, WORKING_DIR
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.records.hosts import Update
from splitbrain.harness.core.records.restarts import read_restart_policy
from tests.harness.clusters.docker.copies.hosts.translated_stacks import SOURCE, make_model, translate

DB = {"image": "redis", "volumes": ["data:/data:rw"]}


def constrain(*constraints, **deploy):
    return {**DB, "deploy": {"placement": {"constraints": list(constraints)}, **deploy}}


def list_volumes(model):
    return [model["volumes"][service["volumes"][0]["source"]]["name"] for service in model["services"].values()]


@pytest.mark.parametrize(
    ("service", "sections", "is_stack"),
    [
        (constrain("node.role == worker"), {}, True),
        ({**DB, "deploy": {"mode": "global"}}, {}, True),
        ({**DB, "networks": {"back": {}}}, {"networks": {"back": {"driver": "overlay"}}}, True),
        ({**DB, "secrets": [{"source": "key"}]}, {"secrets": {"key": {"external": True}}}, True),
        ({**DB, "hostname": "db{{.Task.Slot}}"}, {}, True),
        ({**DB, "deploy": {"replicas": 2, "mode": "replicated", "placement": {}, "restart_policy": {"condition": "any"}}}, {}, False),
        ({**DB, "environment": {"FORMAT": "{{.Name}}"}}, {"secrets": {"unused": {"external": True}}}, False),
    ],
)
def test_only_what_compose_does_not_read_makes_a_stack(service, sections, is_stack):
    model = make_model({"db": service}, **sections)
    reading = choose_reading(model, SOURCE, lambda: False)
    assert (reading.is_stack, bool(reading.says)) == (is_stack, is_stack)
    assert not choose_reading(model, SOURCE, lambda: True).is_stack
    assert not choose_reading(model, CopySource(SOURCE.files, read_as="compose"), lambda: False).is_stack
    assert choose_reading(model, CopySource(SOURCE.files, read_as="stack"), lambda: True).is_stack


@pytest.mark.parametrize(
    ("name", "is_stack"), [("docker-stack.yml", True), ("stack.yaml", True), ("docker-compose.swarm.yml", True), ("elk-stack.yml", False)]
)
def test_a_stack_without_such_settings_is_told_by_its_name(name, is_stack):
    assert choose_reading(make_model({"db": DB}), CopySource((f"/swarm/{name}",)), lambda: False).is_stack == is_stack


@pytest.mark.parametrize(("file", "is_run_by_compose"), [("compose.yaml", True), ("compose.dev.yaml", False)])
def test_a_project_from_another_file_in_its_folder_does_not_make_it_a_compose_file(file, is_run_by_compose):
    labels = {PROJECT: "shop", ONEOFF: "False", WORKING_DIR: "/shop", CONFIG_FILES: f"/shop/{file}"}
    engine = Mock()
    engine.api.containers.return_value = [{"Id": "1", "Names": ["/shop-db-1"], "State": "exited", "Labels": labels}]
    engine.api.networks.return_value, engine.api.volumes.return_value = [], {"Volumes": []}
    assert survey_original(engine, make_model({"db": DB}), SOURCE).is_started_from_files == is_run_by_compose
    assert not survey_original(engine, make_model({"db": DB}), CopySource((*SOURCE.files, "/shop/stack.yml"))).is_started_from_files


def test_a_plain_file_stays_as_it_is_and_the_engine_is_not_asked():
    model = make_model({"db": DB})
    assert not choose_reading(model, SOURCE, lambda: pytest.fail("asked")).adapt(model)
    assert model == make_model({"db": DB})


@pytest.mark.parametrize(
    ("settings", "policy"),
    [
        ({}, {"condition": "any"}),
        ({"restart": "no"}, {"condition": "any"}),
        ({"restart": "on-failure:3"}, {"condition": "on-failure", "max_attempts": 7}),  # 12.7 s, for 15 s
        ({"restart": "always", "deploy": {"restart_policy": {"condition": "none"}}}, {"condition": "none"}),
        ({"deploy": {"restart_policy": {"condition": "none", "max_attempts": 3}}}, {"condition": "none"}),
        ({"deploy": {"restart_policy": {"delay": "10s", "window": "20s", "max_attempts": 3}}}, {"condition": "any"}),
        ({"deploy": {"restart_policy": {"condition": "on-failure", "window": "15s", "max_attempts": 3}}}, {"condition": "on-failure"}),
        ({"deploy": {"restart_policy": {"condition": "on-failure", "max_attempts": -1}}}, {"condition": "on-failure"}),
        ({"deploy": {"mode": "replicated-job"}}, {"condition": "on-failure"}),
    ],
)
def test_swarm_restarts_by_default_and_in_no_order(settings, policy):
    model, _ = translate({"db": DB, "app": {"image": "app", "depends_on": {"db": {}}, "container_name": "app", **settings}})
    app = model["services"]["app"]
    assert app["deploy"]["restart_policy"] == policy
    assert app.keys().isdisjoint(["restart", "depends_on", "container_name"])


@pytest.mark.parametrize(
    ("policy", "restarts_after_0", "max_restarts"),
    [({}, True, 3), ({"condition": "any", "window": "2m"}, True, 0), ({"condition": "on-failure"}, False, 3)],
)
def test_attempts_run_out_under_every_condition(policy, restarts_after_0, max_restarts):
    model, hosting = translate({"db": {**DB, "deploy": {"restart_policy": {"max_attempts": 3, **policy}}}})
    db = isolate_model(model, SOURCE, "abc123").model["services"]["db"]
    assert db["deploy"]["restart_policy"] == {"condition": "on-failure", "max_attempts": 7}
    container = {"Config": {"Labels": db["labels"]}, "HostConfig": {"RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 7}}}
    fresh, spent = (read_restart_policy(container | {"RestartCount": count}) for count in (0, 7))
    assert (fresh.restarts_after(0), fresh.restarts_after(1)) == (restarts_after_0, True)
    assert not spent.restarts_after(0) and not spent.restarts_after(1)
    assert hosting.placements["db"].max_restarts == max_restarts


@pytest.mark.parametrize(
    ("first", "second", "hosts", "is_one_host"),
    [
        ("node.hostname == Node1", "Node.Hostname == node1", 0, True),
        ("node.labels.zone == A", "NODE.labels.zone == a", 0, True),
        ("node.labels.zone == a", "node.labels.Zone == a", 0, False),
        ("node.hostname != Node1", "node.hostname != node1", 2, True),
    ],
)
def test_only_the_name_of_a_label_is_case_sensitive(first, second, hosts, is_one_host):
    a, b = (each.host for each in translate({"a": constrain(first), "b": constrain(second)}, hosts)[1].placements.values())
    assert a and b and (a == b) == is_one_host


def test_replicas_get_their_own_volumes_templates_and_swarms_names():
    db = {**DB, "hostname": "db{{.Task.Slot}}", "environment": {"OF": "{{ .Service.Name }}"}, "deploy": {"replicas": 2}}
    model, hosting = translate({"db": db, "app": {"image": "app", "command": ["serve", "tasks.prod_db"], "deploy": {"replicas": 3}}})
    first, second, app = model["services"].values()
    assert (first["hostname"], second["hostname"], second["environment"]) == ("db1", "db2", {"OF": "prod_db"})
    assert first["volumes"][0]["source"] != second["volumes"][0]["source"]
    assert {"db", "tasks.db", "prod_db", "tasks.prod_db", "db2"} <= set(second["networks"]["default"]["aliases"])
    assert ("replicas" in first["deploy"], app["deploy"]["replicas"]) == (False, 3)
    assert hosting.expand(["db", "app", "typo"]) == ("db-1", "db-2", "app", "typo")
    assert hosting.placements["db-1"].may_share_volume


@pytest.mark.parametrize(
    ("services", "hosts", "volumes"),
    [
        ({"a": constrain("node.hostname == h1"), "b": constrain("node.hostname == h2")}, 0, 2),
        ({"a": constrain("node.hostname == h1"), "b": constrain("node.hostname==h1")}, 0, 1),
        ({"db": constrain("node.hostname == h1", replicas=2)}, 0, 1),
        ({"db": constrain("node.labels.db == true", replicas=2)}, 0, 2),
        ({"db": constrain(replicas=2)}, 1, 1),
        ({"db1": constrain("node.labels.db == true"), "db2": constrain("node.labels.db == true")}, 0, 2),
        ({"db": constrain("node.labels.db == true"), "backup": constrain("node.labels.db == true")}, 0, 1),
        ({"db1": constrain(mode="global"), "db2": constrain(mode="global")}, 0, 3),
        ({"db": constrain("node.hostname != web", replicas=2)}, 2, 1),
        ({"db": constrain("node.role == worker", replicas=2)}, 2, 1),
        ({"a": constrain("node.hostname == h2"), "b": constrain("node.hostname != h1")}, 2, 1),
        ({"db1": DB, "db2": DB}, 0, 2),
        ({"db1": DB, "db2": DB}, 1, 1),
        ({"db": constrain(mode="global")}, 0, 3),
        ({"db": constrain(mode="global")}, 2, 2),
    ],
)
def test_each_host_has_its_own_instance_of_a_local_volume(services, hosts, volumes):
    assert len(set(list_volumes(translate(services, hosts)[0]))) == volumes


def test_replicas_share_no_volume_that_is_named_after_a_task():
    model, _ = translate({"db": constrain(replicas=2)}, 1, volumes={"data": {"name": "{{.Task.ID}}"}})
    assert len(set(list_volumes(model))) == 2


def test_a_template_in_its_name_gives_each_replica_a_volume_even_on_one_host():
    model, hosting = translate({"db": constrain(replicas=2)}, 1, volumes={"data": {"name": "data-{{.Task.Slot}}"}})
    assert list_volumes(model) == ["data-1", "data-2"]
    assert not hosting.placements["db-1"].may_share_volume


@pytest.mark.parametrize(
    ("constraint", "hosts", "is_tied"),
    [
        ("node.hostname == h1", 0, True),
        ("node.labels.disk == ssd", 0, True),
        ("node.hostname != h1", 0, False),
        ("node.platform.os == linux", 0, False),
        ("node.role == manager", 0, False),
        ("node.role == manager", 2, True),
        ("node.role == worker", 3, False),
        ("node.hostname != h1", 1, True),
        ("node.hostname != h1", 2, True),
        ("node.role != manager", 2, True),
        ("node.ip == 10.0.0.5", 0, True),
        ("node.ip == 10.0.0.0/24", 0, False),
    ],
)
def test_which_constraints_tie_a_service_to_a_host(constraint, hosts, is_tied):
    assert bool(translate({"db": constrain(constraint)}, hosts)[1].placements["db"].host) == is_tied


@pytest.mark.parametrize(
    ("volume", "storage"),
    [
        ({}, "local"),
        ({"external": True}, "unknown"),
        ({"driver": "local-persist"}, "unknown"),
        ({"driver_opts": {"type": "ext4", "device": "/dev/sdb1"}}, "unknown"),
        ({"name": "{{.Task.Name}}-data"}, "new"),
        ({"name": "data-{{.Task.Slot}}"}, "local"),
        ({"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/db"}}, "shared"),
        ({"driver_opts": {"type": "none", "o": "bind", "device": "/mnt/db"}}, "unknown"),
    ],
)
def test_what_a_task_finds_on_another_host(volume, storage):
    _, hosting = translate({"db": {"image": "redis", "volumes": ["data:/data/:rw", "/tmp", "/srv:/srv:rw"]}}, volumes={"data": volume})
    assert hosting.placements["db"].mounts == {"/data": storage, "/tmp": "new", "/srv": "unknown"}


def test_the_settings_of_an_update():
    _, hosting = translate({"db": constrain(update_config={"order": "start-first", "parallelism": 0, "delay": "1m30s"})})
    assert hosting.placements["db"].update == Update("start-first", 0, 90.0)


def test_the_names_of_a_task_and_of_its_stack_are_filled_in():
    variables = {"SELF": "{{.Task.Name}}", "STACK": '{{ index .Service.Labels "com.docker.stack.namespace" }}'}
    db = translate({"db": {**DB, "environment": variables}})[0]["services"]["db"]
    assert db["environment"]["STACK"] == "shop"
    assert db["environment"]["SELF"] in db["networks"]["default"]["aliases"]


@pytest.mark.parametrize(
    ("db", "command", "has_task_address"),
    [
        ({}, "db:6379", False),
        ({"hostname": "db"}, "db", False),
        ({}, "tasks.shop_db", True),
        ({"hostname": "db{{.Task.Slot}}"}, "db1", True),
    ],
)
def test_whether_a_service_is_known_by_its_tasks(db, command, has_task_address):
    _, hosting = translate({"db": {**DB, **db}, "app": {"image": "app", "command": ["serve", command]}})
    assert hosting.placements["db"].has_task_address == has_task_address


def test_labels_name_the_hosts_of_a_compose_file():
    services = {name: {**DB, "labels": {"splitbrain.host": name}} for name in "abc"}
    model, hosting = translate(services, read_as="")
    assert (hosting.is_stack, [each.host for each in hosting.placements.values()]) == (False, ["a", "b", "c"])
    assert model == make_model(services)
    with pytest.raises(UsageError, match="3 hosts"):
        translate(services, 2, read_as="")
    with pytest.raises(UsageError, match="--hosts"):
        translate({"db": DB}, 2, read_as="")


def test_the_file_of_one_host_is_refused_with_the_way_by_labels():
    with pytest.raises(UsageError) as refusal:
        isolate_model(make_model({"db": {**DB, "network_mode": "host"}}), SOURCE, "abc123")
    assert "splitbrain.host" in refusal.value.way_out
