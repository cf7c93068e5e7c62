"""Tests whole runs whose schedules wait for crash points."""

import json
import subprocess
from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.store.events import read_events
from testkit.nemeses.disk_lab import needs_disks
from tests.harness.runs import splitbrain, start_command, wait_for_phase, wait_until_false
from tests.nemeses.docker_marks import DOCKER

pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.slow]

CHAIN = """
record = true
line = [
    { name = "crash", when = "after write log #3", times = 1, fault = "kill", target = "n2", for = "0.1s" },
    { name = "again", when = "before sync since crash begins", times = 1, fault = "power", target = "n2", for = "0.1s" },
    { name = "error", when = "before sync log since again done", times = 1, fault = "io_error", target = "n3", for = "0.3s" },
    { name = "pause", when = "before send since error done", times = 1, fault = "pause", target = "n1", for = "0.2s" },
]
"""
ONE_MISSES = """
line = [
    { name = "typo", when = "before sync *.wal within 0.5s", times = 1, fault = "kill" },
    { when = "before sync since typo done", times = 1, fault = "kill", for = "0.1s" },
]
"""


def run_schedule(text, folder, *arguments):
    (folder / "schedule.toml").write_text(text)
    return ["run", "quorum_store", "--schedule", folder / "schedule.toml", "--healthy", 1, "--store", folder / "store", *arguments]


def read_lines(run, name):
    return [json.loads(line) for line in Path(run, name).read_text().splitlines()]


def list_points(run):
    values = [op["value"] for op in read_lines(run, "history.jsonl")[1:] if op["type"] == "ok" and isinstance(op["value"], dict)]
    return [(value["point"]["says"], value["point"]["start"]) for value in values if "point" in value]


@needs_disks
def test_faults_land_on_their_points_and_the_replay_hits_the_same(tmp_path):
    results = json.loads(splitbrain(*run_schedule(CHAIN, tmp_path, "--time-limit", 12, "--json")).stdout)
    assert results["valid"] is True, results["reason"]
    points = list_points(results["path"])
    assert points[0] == ("after write of log on n2", 1) and points[1][1] == 2
    assert points[2:] == [("before fdatasync of log on n3", 1), ("before send on n1", 1)]
    calls = read_lines(results["path"], "calls.jsonl")
    assert {call["start"] for call in calls if call["node"] == "n2"} == {1, 2, 3}
    replay = json.loads(splitbrain("run", results["path"], "--store", tmp_path / "store", "--json").stdout)
    assert list_points(replay["path"]) == points


def test_partition_isolates_the_node_that_reaches_the_point(tmp_path):
    line = 'line = [{ when = "after sync log #3 on n2", times = 1, fault = "partition", target = "n2", for = "1s" }]'
    results = json.loads(splitbrain(*run_schedule(line, tmp_path, "--time-limit", 3, "--json")).stdout)
    assert results["valid"] is True, results["reason"]
    assert list_points(results["path"]) == [("after fdatasync of log on n2", 1)]
    assert results["coverage"]["faults"]["partition"]["exercised"] == 1


def test_pattern_that_matches_nothing_is_unknown_although_another_line_fired(tmp_path):
    results = json.loads(splitbrain(*run_schedule(ONE_MISSES, tmp_path, "--time-limit", 4, "--json")).stdout)
    assert results["valid"] == "unknown" and len(list_points(results["path"])) == 1
    assert "line 1 (kill, typo) waited in vain" in results["reason"] and "fdatasync of log" in results["reason"]


@pytest.mark.parametrize("cluster", [pytest.param("docker", marks=DOCKER)])
def test_no_container_stays_held_when_the_harness_is_killed(cluster, tmp_path):
    held = 'line = [{ when = "before sync", after = "5m", fault = "kill", target = "n1" }]'
    harness = start_command(*run_schedule(held, tmp_path, "--cluster", cluster, "--time-limit", 600, "--quiet"))
    network = ""
    try:
        folder = wait_for_phase(tmp_path / "store", "fault", 400)
        network = next(
            event["networks"][0]["name"] for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "cluster"
        )

        def docker(*arguments):
            return subprocess.run(["docker", *arguments], capture_output=True, text=True, check=True).stdout

        assert wait_until_false(lambda: "t" not in docker("top", f"{network}-n1", "-eLo", "pid,state").split(), 30)
        harness.kill()
        assert wait_until_false(lambda: docker("ps", "-q", "--filter", f"name={network}"), 60)
    finally:
        harness.kill()
        harness.communicate()
        if network:
            DockerCluster.heal_run(network.removeprefix("sb-"), print)
