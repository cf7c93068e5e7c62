"""On real brokers, unsafe settings lose as many records as Kafka's own consumer misses, and the verdict's fixes prevent that."""

import json
import re

import pytest

from testkit.harness.copies import run_splitbrain
from tests.targets.kafka.kafka_release import SEPARATE, consume_topic, needs_release, write_cluster

pytestmark = [pytest.mark.docker, pytest.mark.long, needs_release]

LOAD = ("--workload", "set", "--rate", 30, "--healthy", 2, "--no-html")
# The leader acknowledges alone, and fails before its followers return.
LONE_LEADER = """
[[line]]
name = "followers"
at = "0s"
fault = "pause"
target = ["kafka2", "kafka3"]
for = "20s"
until = "leader begins"

[[line]]
name = "leader"
when = "followers begins"
after = "9s"
fault = "{fault}"
target = "kafka1"
for = "{down_s}s"
"""


def run_and_count(folder, files, *words):
    """Run on a copy. Return its results, and how many acknowledged records Kafka's own consumer does not find afterwards."""
    compose = ",".join(map(str, files))
    try:
        done = run_splitbrain(folder, "run", "--compose", compose, *LOAD, *words, "--keep", "--keep-data", "--json")
        results = json.loads(done.stdout)
        project = re.search(r"the copy is kept: .* -p (\S+)", done.stderr)[1]
        run = folder / results["path"]
        run_id = run.name.rpartition("-")[2]
        stored = set(map(json.loads, consume_topic(project, f"{run_id}-set")))
    finally:
        run_splitbrain(folder, "heal", "--compose", compose)
    _, *operations = map(json.loads, (run / "history.jsonl").read_text().splitlines())
    acknowledged = {op["value"] for op in operations if op["type"] == "ok" and op["f"] == "add"}
    missing = len(acknowledged - stored)
    print(f"Kafka's consumer misses {missing} of {len(acknowledged)} acknowledged records")
    assert acknowledged
    return results, missing


def count_lost(results):
    return sum(counts["on_no_node"] for counts in results["at_end"])


def test_isolated_leader_loses_records_only_with_acks_1(tmp_path):
    file = write_cluster(tmp_path, SEPARATE, {})
    faults = ("--nemesis", "partition", "--time-limit", 24, "--seed", 1)

    results, missing = run_and_count(tmp_path, [file], *faults, "-o", "acks=1")
    assert results["valid"] is False
    assert count_lost(results) == missing > 0
    assert [fix["options"] for fix in results["fixes"]] == [["acks=all"]]

    results, missing = run_and_count(tmp_path, [file], *faults, "-o", "acks=all")
    assert results["valid"] is True
    assert missing == 0


@pytest.mark.parametrize(("is_unclean", "fault", "down_s"), [("true", "kill", 8), ("false", "power", 1)], ids=["unclean", "power"])
def test_lone_leader_loses_records_until_fixed(tmp_path, is_unclean, fault, down_s):
    file = write_cluster(tmp_path, SEPARATE, {"min.insync.replicas": 1, "unclean.leader.election.enable": is_unclean})
    (tmp_path / "faults.toml").write_text(LONE_LEADER.format(fault=fault, down_s=down_s))
    faults = ("--schedule", "faults.toml", "--time-limit", 30 + down_s)  # once fixed, it serves only after the leader is back

    results, missing = run_and_count(tmp_path, [file], *faults)
    assert results["valid"] is False
    assert count_lost(results) == missing > 0

    results, missing = run_and_count(tmp_path, [file, tmp_path / results["path"] / "fix.yaml"], *faults)
    assert results["valid"] is True
    assert missing == 0
