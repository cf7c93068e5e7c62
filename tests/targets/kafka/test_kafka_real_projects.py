"""On a running project with real brokers and safe settings, runs are valid, remove their topics, and leave the owner's topic alone."""

import json
import secrets
import subprocess
import time

import pytest

from testkit.harness.copies import run_splitbrain
from testkit.url_servers import wait_until
from tests.targets.kafka.kafka_release import BROKERS, COMBINED, ZOOKEEPER, consume_topic, needs_release, run_tool, write_cluster

pytestmark = [pytest.mark.docker, pytest.mark.long, needs_release]

ORDERS = ["first", "second", "third"]
LOAD = ("--time-limit", 30, "--healthy", 2, "--rate", 30, "--no-html")
GROUPS, TRANSACTIONS = ("-w", "subscribe=true"), ("-w", "txn=true")
RUNS = {
    "plain": ("--nemesis", "partition,pause"),
    "groups": ("--nemesis", "partition,pause", *GROUPS),
    "transactions": ("--nemesis", "pause", *TRANSACTIONS),
    "both-partitioned": ("--nemesis", "partition", *GROUPS, *TRANSACTIONS),
    "both-killed": ("--nemesis", "kill", *GROUPS, *TRANSACTIONS),
}


@pytest.fixture(scope="module", params=[COMBINED, ZOOKEEPER])
def project(request, tmp_path_factory):
    """Start a project whose owner has a topic, and has used groups and transactions. Yield its name."""
    name = f"kafka-{secrets.token_hex(3)}"
    file = write_cluster(tmp_path_factory.mktemp("project"), request.param, {})
    compose = ["docker-compose", "--project-name", name, "--file", file]

    def have_brokers_started():
        time.sleep(1)  # asking Compose is expensive
        logs = subprocess.check_output([*compose, "logs"], text=True)
        return logs.count("Kafka startTimeMs") >= len(BROKERS)

    try:
        subprocess.run([*compose, "up", "--detach"], check=True)
        wait_until(have_brokers_started, 180)
        run_tool(name, "console-producer", "--topic", "orders", stdin="\n".join(ORDERS))
        for internal in ("__consumer_offsets", "__transaction_state"):
            run_tool(name, "topics", "--create", "--topic", internal, "--partitions", "3", "--config", "cleanup.policy=compact")
        yield name
        assert run_tool(name, "topics", "--list", "--exclude-internal") == ["orders"]
        assert consume_topic(name, "orders") == ORDERS
    finally:
        subprocess.run([*compose, "down", "--volumes", "--timeout", "0"], check=True)


@pytest.mark.parametrize("words", RUNS.values(), ids=RUNS)
def test_safe_settings_are_valid(project, tmp_path, words):
    done = run_splitbrain(tmp_path, "run", "--compose", project, *words, *LOAD, "--yes", "--json")
    results = json.loads(done.stdout)
    assert results["valid"] is True
    assert not results.get("left_behind")
    assert not results.get("broken_containers")
