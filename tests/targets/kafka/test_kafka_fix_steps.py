"""The step that gives an existing cluster's topics three replicas. Its script runs in a real shell, with imitations of Kafka's tools."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from splitbrain.harness.core.verdicts.fixes import Change
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import go_without_compose, make_part, write

REPLICATE = Change("kafka", ("default.replication.factor=3", "min.insync.replicas=2"))
CONFLUENT = {"program": "kafka", "config_path": "/etc/kafka/kafka.properties", "variables": ["KAFKA_PROCESS_ROLES"]}
# It reports a move in progress once.
REASSIGN = """
case $3 in
--execute) cat "$5" > plan.json;;
--list) if [ -e asked ]; then touch done; echo "No partition reassignments found."; else touch asked; echo "Current:"; fi;;
esac
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)


def list_steps(ids, launch=CONFLUENT):
    shared = {"KAFKA_LISTENERS": "PLAINTEXT://:9092", "KAFKA_PROCESS_ROLES": "broker"}
    services = {f"kafka{index}": {"environment": shared | {"KAFKA_NODE_ID": id_}} for index, id_ in enumerate(ids)}
    services["controller"] = {"environment": {"KAFKA_NODE_ID": "9", "KAFKA_PROCESS_ROLES": "controller"}}
    write_compose(Path(), services)
    return write(make_part(REPLICATE, launch, list(services))).steps


def extend_topics(ids, partitions, reassign=REASSIGN):
    """Run the first step on a topic whose partitions have these replicas, and return its exit code."""
    lines = [f"\tTopic: a.b\tPartition: {at}\tLeader: 1\tReplicas: {has}\tIsr: {has}\tElr: " for at, has in enumerate(partitions)]
    Path("topics.txt").write_text("\n".join(["Topic: a.b\tTopicId: x\tPartitionCount: 1\tReplicationFactor: 1\tConfigs: ", *lines]))
    for name, script in (("kafka-topics", "cat topics.txt"), ("kafka-reassign-partitions", reassign)):
        Path(name).write_text(f"#!/bin/sh\n{script}\n")
        Path(name).chmod(0o755)
    environment = {"PATH": f"{Path.cwd()}:{os.environ['PATH']}"}
    return subprocess.run(list_steps(ids)[0].arguments, env=environment, check=False, timeout=60).returncode


def test_each_partition_keeps_its_brokers_and_gets_three():
    assert extend_topics(["1", "2", "11", "12"], ["11", "11", "12,1", "2,1,12", "1,2,11,12"]) == 0
    plan = json.loads(Path("plan.json").read_text())["partitions"]
    assert [(each["topic"], each["partition"]) for each in plan] == [("a.b", number) for number in range(5)]
    assert [each["replicas"] for each in plan] == [[11, 1, 2], [11, 2, 12], [12, 1, 11], [2, 1, 12], [1, 2, 11, 12]]
    assert Path("done").exists()


def test_a_cluster_without_topics_needs_no_move():
    assert extend_topics("123", []) == 0
    assert not Path("plan.json").exists()


@pytest.mark.parametrize("failing", ["--execute", "--list"])
def test_a_failing_tool_ends_the_steps(failing):
    assert extend_topics("123", ["1"], f'[ "$3" != {failing} ] || exit 1\n{REASSIGN}') != 0


def test_the_minimum_is_raised_only_after_the_topics_have_their_replicas():
    assert [step.arguments[-1] for step in list_steps("123")[1:2]] == ["min.insync.replicas=2"]


def test_ids_that_are_no_numbers_reach_no_shell():
    steps = list_steps(["1", "2", "3;reboot"])
    assert steps[0].kind == "confirm" and not any(step.arguments for step in steps)


def test_an_image_without_tools_leaves_the_topics_to_the_user_before_the_lock_opens():
    steps = list_steps("123", CONFLUENT | {"has_tools": False})
    assert steps[0].kind == "confirm" and not any(step.arguments for step in steps)


def test_no_tool_opens_the_port_of_the_servers_monitor():
    assert {"JMX_PORT=", "KAFKA_OPTS=", "KAFKA_JMX_OPTS="} <= set(list_steps("123")[0].arguments)
