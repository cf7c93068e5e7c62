"""Tests of disk faults on whole clusters, and that no disk is left behind however a run ends."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.nemeses.agent.disks import loops, volumes
from testkit.nemeses.disk_lab import skip_reason
from tests.harness.runs import find_only_run, splitbrain, start_command, wait_for_phase, wait_until_false
from tests.nemeses.docker_marks import DOCKER, TOP, no_docker

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

needs_disks = pytest.mark.skipif(bool(skip_reason()), reason=skip_reason() or "disks")


CLUSTERS = ["local", pytest.param("docker", marks=DOCKER), pytest.param("ssh", marks=DOCKER)]


@needs_disks
@pytest.mark.slow
@pytest.mark.parametrize("cluster", CLUSTERS)
def test_every_disk_fault_takes_effect_and_is_healed(cluster, tmp_path):
    argv = [sys.executable, "-P", "-m", "testkit.nemeses.disk_clusters", cluster, str(tmp_path)]
    done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, capture_output=True, text=True, timeout=150)
    assert done.returncode == 0, done.stderr
    rows = {row["fault"]: row for row in map(json.loads, done.stdout.splitlines())}
    power = rows["power"]["measured"]
    assert power["acknowledged"] <= power["synced_kept"] <= power["acknowledged"] + 1
    assert power["unsynced_kept"] < power["acknowledged"] - 30
    assert power["apart_ms"] < 100
    assert rows["disk_full"]["measured"]["errors"] == ["ENOSPC"] and rows["disk_eio"]["measured"]["errors"] == ["EIO"]
    slow = rows["disk_slow"]
    assert slow["measured"]["sync_ms"] > 2 * max(slow["measured"]["sync_ms_before"], slow["after_heal"]["sync_ms"])
    assert all(rows[fault]["after_heal"]["errors"] == [] for fault in ("power", "disk_full", "disk_eio", "disk_slow"))
    assert rows["bit_flip"]["measured"] == {"bits_differ": 5, "bytes_missing": 0}
    assert 1 <= rows["truncate"]["measured"]["bytes_missing"] <= 1000
    assert rows["chunks"]["measured"]["bits_differ"] > 0
    assert all(rows[fault]["after_heal"]["damage_stays"] for fault in ("bit_flip", "truncate", "chunks"))


SANDBOX_SCRIPT = """
import sys
from splitbrain.harness.clusters.local.sandbox import run_in_sandbox
def main():
    print("made", flush=True)
    sys.stdin.readline()
    return 0
sys.exit(run_in_sandbox(main))
"""


@needs_disks
def test_local_sandbox_does_not_hold_another_runs_disk(tmp_path):
    """The sandbox copies the host's mounts. If it kept them, another run could not remount its disk after a power loss."""
    run, mount = f"held{os.getpid()}", tmp_path / "disk"
    plan = {"run": run, "nodes": {"n1": {"image": str(tmp_path / loops.image_name(run, "n1")), "mount": str(mount)}}, "autoclear": False}
    (device,) = volumes.create_volumes(plan)["devices"].values()
    try:
        sandbox = subprocess.Popen(
            [sys.executable, "-c", SANDBOX_SCRIPT], cwd=TOP, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert sandbox.stdout.readline() == "made\n"
        assert volumes.is_in_use(device) and (mount / "data").is_dir()  # outside nothing was unmounted
        volumes.unmount(str(mount))
        assert wait_until_false(lambda: volumes.is_in_use(device), 3)
        sandbox.communicate("\n")
        assert sandbox.returncode == 0
    finally:
        volumes.remove_volumes(run)


SCHEDULE = """
[[line]]
at = "1s"
fault = "power"
target = "all"
for = "0.5s"

[[line]]
at = "2.3s"
fault = "disk_eio"
target = "n1"
for = "0.7s"
"""


@needs_disks
@pytest.mark.slow
@pytest.mark.parametrize(("fsync", "valid"), [("always", True), ("never", False)])
def test_power_loss_on_all_nodes_loses_only_unsynced_writes(fsync, valid, tmp_path):
    schedule = tmp_path / "schedule.toml"
    schedule.write_text(SCHEDULE)
    done = splitbrain("run", "quorum_store", "-o", f"fsync={fsync}", "--schedule", schedule, "--healthy", 1, "--time-limit", 4,
                      "--seed", 5, "--store", tmp_path / "store", "--json")  # fmt: skip
    results = json.loads(done.stdout)
    assert results["valid"] is valid, results["reason"]
    assert all(facts["exercised"] for facts in results["coverage"]["faults"].values())
    images = "".join(map(_text, Path("/sys/block").glob("loop*/loop/backing_file")))
    assert _mark_of(find_only_run(tmp_path / "store")) not in images


@needs_disks
@pytest.mark.slow
def test_kill_9_of_the_harness_leaves_no_disk_behind(tmp_path):
    run = start_command("run", "quorum_store", "--nemesis", "power,disk_full,disk_eio,disk_slow", "--time-limit", 60, "--healthy", 1,
                "--interval", 2, "--store", tmp_path, "--quiet")  # fmt: skip
    folder = wait_for_phase(tmp_path, "fault")
    mark = _mark_of(folder)
    wait_until_false(lambda: b'"result"' not in (folder / "history.jsonl").read_bytes(), 20)

    def disks():
        found = [file for file in Path("/sys/block").glob("loop*/loop/backing_file") if mark in _text(file)]
        return [*found, *(line for line in Path("/proc/mounts").read_text().splitlines() if mark in line)]

    assert len(disks()) >= 3
    run.kill()
    run.communicate(timeout=10)
    assert wait_until_false(disks, 10), disks()


@needs_disks
@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.skipif(bool(no_docker()), reason=no_docker() or "Docker")
def test_heal_frees_the_disks_of_a_docker_run_that_was_killed(tmp_path):
    argv = [sys.executable, "-P", "-m", "testkit.nemeses.disk_clusters", "docker", str(tmp_path)]
    run = subprocess.Popen(
        argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert '"power"' in run.stdout.readline(), run.stderr.read()
    run.kill()
    run.communicate(timeout=10)
    (mark,) = (tmp_path / "run").read_text().split()

    def disks():
        return [file for file in Path("/sys/block").glob("loop*/loop/backing_file") if f"splitbrain-{mark}-" in _text(file)]

    assert len(disks()) == 3  # like the run's containers, they remain until a command removes them
    healed = splitbrain("heal")
    assert mark in healed.stdout and disks() == [], healed.stdout


def _mark_of(folder):
    """Return the part that the paths of a run's images and mounts have in common."""
    return f"-{folder.resolve().name.rpartition('-')[2]}-"


def _text(file):
    try:
        return file.read_text()
    except OSError:
        return ""


@pytest.mark.slow
def test_without_root_or_loop_devices_the_faults_are_skipped_with_the_reason(tmp_path):
    schedule = tmp_path / "schedule.toml"
    schedule.write_text('[[line]]\nat = "0.5s"\nfault = "power"\nfor = "1s"\n')
    done = splitbrain("run", "quorum_store", "--schedule", schedule, "--healthy", 1, "--time-limit", 2, "--seed", 5,
                      "--store", tmp_path / "store", "--json", env={"SPLITBRAIN_LOCAL": "relay"})  # fmt: skip
    results = json.loads(done.stdout)
    assert done.returncode == 2 and results["valid"] == "unknown"
    assert not results["coverage"]["faults"]["power"]["possible"]
    assert "relay mode" in results["coverage"]["faults"]["power"]["why"]
