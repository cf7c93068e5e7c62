"""Tests whole runs on the local cluster in both modes: verdict, interruption, kill -9, and errors at the start."""

import json
import os
import signal
import subprocess

import pytest

from splitbrain.harness.clusters.local.sandbox import sandbox_unavailable_reason
from splitbrain.harness.store.events import read_events
from tests.harness.runs import (
    SHORT_RUN_ARGS,
    find_marked_pids,
    find_only_run,
    read_phases,
    splitbrain,
    start_command,
    wait_for_phase,
    wait_until_false,
)

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timing]

MODES = [
    pytest.param(
        "namespaces", marks=pytest.mark.skipif(bool(sandbox_unavailable_reason()), reason=f"no namespaces: {sandbox_unavailable_reason()}")
    ),
    "relay",
]
LAX = ["-o", "mode=lww", "-o", "r=1", "-o", "w=1"]


def mode_env(mode):
    return {"SPLITBRAIN_LOCAL": mode}


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_partition_shows_the_anomaly_and_the_run_is_stored(mode, tmp_path):
    done = splitbrain(
        "run",
        "quorum_store",
        *LAX,
        "--nemesis",
        "partition",
        "--interval",
        2,
        *SHORT_RUN_ARGS,
        "--store",
        tmp_path,
        "--json",
        env=mode_env(mode),
    )
    results = json.loads(done.stdout)
    assert (done.returncode, results["valid"]) == (1, False), done.stderr
    assert {anomaly["type"] for anomaly in results["anomalies"]} == {"nonlinearizable"}
    fault = results["coverage"]["faults"]["partition"]
    assert fault["possible"] and fault["in_place"] >= 1 and fault["exercised"] >= 1
    folder = find_only_run(tmp_path)
    assert read_phases(folder) == ["cluster-up", "target-up", "healthy", "fault", "heal", "recover", "settle", "final", "down", "end"]
    there = {
        "plan.toml",
        "history.jsonl",
        "events.jsonl",
        "schedule.toml",
        "results.json",
        "report.md",
        "clocks.svg",
        "merged.log",
        "logs",
        "harness.log",
    }
    assert there <= {path.name for path in folder.iterdir()}
    assert not (folder / "work").exists()
    assert "recovered" in (folder / "logs" / "n1" / "service.log").read_text()
    cluster = next(event for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "cluster")
    assert cluster["mode"] == mode
    offsets = [event["nodes"] for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "offset"]
    assert len(offsets) >= 4 and all(
        set(seen) == {"n1", "n2", "n3"} and all(low <= 1 and high >= -1 for low, high in seen.values()) for seen in offsets
    )
    again = splitbrain("check", folder, "--json")
    assert (again.returncode, json.loads(again.stdout)["counts"]) == (1, results["counts"])
    assert find_marked_pids(f"SPLITBRAIN_RUN={run_id(folder)}") == []


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_atomic_register_is_valid_under_all_faults(mode, tmp_path):
    plan = ["quorum_store", "--interval", 1.5, "--healthy", 1, "--time-limit", 5, "--seed", 3, "--store", tmp_path, "--json"]
    done = splitbrain("run", *plan, "--nemesis", "partition,kill,pause", env=mode_env(mode))
    results = json.loads(done.stdout)
    assert (done.returncode, results["valid"]) == (0, True), results["reason"]
    faults = results["coverage"]["faults"]
    assert set(faults) == {"partition", "kill", "pause"} and all(facts["exercised"] for facts in faults.values())


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_ctrl_c_ends_the_run_cleanly_with_a_verdict(mode, tmp_path):
    run = start_command("run", "quorum_store", *LAX, "--nemesis", "partition,pause", "--time-limit", 60, "--healthy", 1, "--interval", 2,
                "--store", tmp_path, "--quiet", env=mode_env(mode))  # fmt: skip
    folder = wait_for_phase(tmp_path, "fault")
    wait_until_false(lambda: b'"partition"' not in (folder / "history.jsonl").read_bytes(), 20)
    run.send_signal(signal.SIGINT)
    out, err = run.communicate(timeout=60)
    assert run.returncode == 130, err
    assert "Traceback" not in out + err
    assert read_phases(folder)[-6:] == ["heal", "recover", "settle", "final", "down", "end"]
    assert json.loads((folder / "results.json").read_text())["valid"] in (False, "unknown", True)
    assert find_marked_pids(f"SPLITBRAIN_RUN={run_id(folder)}") == []


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_kill_9_leaves_nothing_and_the_history_can_be_checked(mode, tmp_path):
    run = start_command("run", "quorum_store", "--nemesis", "partition,pause,clock,kill", "--time-limit", 60, "--healthy", 1,
                        "--interval", 1, "--store", tmp_path, "--quiet", env=mode_env(mode))  # fmt: skip
    folder = wait_for_phase(tmp_path, "fault")
    wait_until_false(lambda: b'"pause"' not in (folder / "history.jsonl").read_bytes(), 20)
    mark = f"SPLITBRAIN_RUN={run_id(folder)}"
    assert wait_until_false(lambda: not find_marked_pids(mark), 20)  # a kill of all nodes may be active just now
    run.kill()
    run.communicate(timeout=10)
    assert wait_until_false(lambda: find_marked_pids(mark), 10), find_marked_pids(mark)
    done = splitbrain("check", folder, "--json")
    assert done.returncode == 2  # nothing was found, and nobody asked the nodes whether they come back
    assert json.loads(done.stdout)["valid"] == "unknown"
    healed = splitbrain("heal").stdout.splitlines()  # other dead runs may have left something; this one only root's temporary folder
    assert "nothing is left" in healed[-1] and all("splitbrain-work-" in line for line in healed if run_id(folder) in line)


def test_port_in_use_is_reported(tmp_path):
    """In relay mode all nodes share one network, so the relay's address may be taken."""
    import socket

    with socket.create_server(("0.0.0.0", 7070)):
        done = splitbrain("run", "quorum_store", *SHORT_RUN_ARGS, "--store", tmp_path, "--quiet", env=mode_env("relay"))
    assert done.returncode == 254
    assert "hint:" in done.stderr and ("in use" in done.stderr or "7070" in done.stderr)


UNREADY = """
import splitbrain as sb

class Deaf(sb.Target):
    name = "deaf"
    workloads = ("register",)
    ports = {"client": 7070}

    def recipe(self):
        return sb.Recipe(python=True)

    def service(self, node, site):
        return sb.Service([site.program("python3"), "-c", CODE])

    def client_class(self):
        return Client

    async def ready(self, access):
        return "it says nothing"

class Client:
    errors = sb.ErrorTable()
    def __init__(self, access): pass
    async def open(self): pass
    async def close(self): pass
    async def read(self, key, ext=None): return None
    async def write(self, key, value, ext=None): return None
"""


def write_unready_target(tmp_path, code):
    file = tmp_path / "deaf.py"
    file.write_text(f"CODE = {code!r}\n" + UNREADY)
    return file


def test_node_that_never_gets_ready_gives_a_clear_error(tmp_path):
    target = write_unready_target(tmp_path, "import time; time.sleep(60)")
    done = splitbrain("run", target, "-o", "ready_timeout=1", *SHORT_RUN_ARGS, "--store", tmp_path / "store", "--quiet")
    assert done.returncode == 254
    assert "n1 was not ready within 1 s" in done.stderr and "it says nothing" in done.stderr and "hint:" in done.stderr
    assert find_marked_pids(str(tmp_path)) == []


def test_service_that_exits_at_once_is_reported_with_its_log(tmp_path):
    target = write_unready_target(tmp_path, "import sys; sys.exit('no such option')")
    done = splitbrain("run", target, *SHORT_RUN_ARGS, "--store", tmp_path / "store", "--quiet")
    assert done.returncode == 254
    assert "exited with code 1" in done.stderr
    log = find_only_run(tmp_path / "store") / "logs" / "n1" / "service.log"
    assert "no such option" in log.read_text()


@pytest.mark.slow
def test_full_disk_under_the_store_gives_a_clear_error(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root: it mounts a small file system")
    small = tmp_path / "small"
    small.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200k", "none", small], capture_output=True).returncode:
        pytest.skip("mounts are not allowed here")
    try:
        done = splitbrain("run", "quorum_store", "--healthy", 1, "--time-limit", 30, "--rate", 500, "--store", small, "--quiet")
        assert done.returncode in (2, 254), done.stderr
        assert "cannot be written" in done.stderr and "hint:" in done.stderr
    finally:
        subprocess.run(["umount", small], check=True)


def run_id(folder):
    return folder.name.rpartition("-")[2]
