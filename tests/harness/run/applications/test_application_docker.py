"""A real application on Redis with Sentinel, whose primary is stopped."""

import json
import secrets
import subprocess
from pathlib import Path

import pytest

from testkit.harness import notes_api
from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, write_compose
from testkit.programs import require_program

pytestmark = [pytest.mark.docker, pytest.mark.cluster]

SYSTEM_FILE = """
services = ["api"]
port = 8000
write = { http = 'PUT /{key} {value}', ok = 200 }
read = { http = 'GET /{key}', ok = 200, value = "n", missing = 404 }
cleanup = 'DELETE /{prefix}'
"""
SCHEDULE = '[[line]]\nat = "0s"\nfault = "stop"\ntarget = "primary"\nfor = "4s"\n'
SENTINEL = """
until redis-cli -h a info replication | grep -q state=online; do sleep 0.2; done
echo "sentinel monitor notes $$(getent hosts a | cut -d' ' -f1) 6379 1
sentinel down-after-milliseconds notes 1000
sentinel failover-timeout notes 3000" > /tmp/sentinel.conf
exec redis-server /tmp/sentinel.conf --sentinel
"""
DRILL = ["--schedule", "drill.toml", "--time-limit", "6", "--healthy", "2", "--no-html", "--quiet"]


def write_project(folder, pool):
    redis = {"image": prepare_image(), "volumes": ["/data"]}
    server = [*REDIS, "--repl-diskless-sync-delay", "0"]
    api = {
        "image": prepare_image("quorum_store"),
        "command": ["python3", "/api.py"],
        "volumes": ["./api.py:/api.py:ro"],
        "environment": {"SENTINEL_HOST": "sentinel", "POOL": pool},
    }
    (folder / "api.py").write_text(Path(notes_api.__file__).read_text())
    (folder / "api.toml").write_text(SYSTEM_FILE)
    (folder / "drill.toml").write_text(SCHEDULE)
    sentinel = {**redis, "command": ["sh", "-c", SENTINEL], "healthcheck": {"test": "redis-cli -p 26379 ping", "interval": "1s"}}
    api["depends_on"] = {"sentinel": {"condition": "service_healthy"}}
    # By address: a replica blocks while it looks up the name of a stopped container, and Sentinel then takes it for down.
    replica = ["sh", "-c", f"exec {' '.join(server)} --replicaof $$(getent hosts a | cut -d' ' -f1) 6379"]
    servers = {"a": {**redis, "command": server}, "b": {**redis, "command": replica, "depends_on": ["a"]}}
    return write_compose(folder, {**servers, "sentinel": sentinel, "api": api})


def read_results(folder):
    return json.loads((folder / "store/latest/results.json").read_text())


def test_application_that_follows_the_primary_is_valid_on_a_copy(tmp_path):
    file = write_project(tmp_path, "good")
    with assert_nothing_remains():
        assert run_splitbrain(tmp_path, "run", "api.toml", "--compose", file, *DRILL).returncode == 0
    row = read_results(tmp_path)["availability"][-1]
    assert row["new_primary"]
    assert row["database"]["down_s"] == pytest.approx(row["writes"]["down_s"], abs=1.5)


def test_broken_application_is_invalid_and_heal_removes_its_data_later(tmp_path):
    project = f"notes{secrets.token_hex(3)}"
    program = [require_program("docker-compose"), "-p", project, "-f", write_project(tmp_path, "naive")]

    def compose(*words):
        return subprocess.run([*program, *words], check=True, capture_output=True, text=True, stdin=subprocess.DEVNULL).stdout

    def list_keys():
        return compose("exec", "-T", "b", "redis-cli", "keys", "*").split()

    try:
        compose("up", "-d")
        assert "(primary)" in run_splitbrain(tmp_path, "look", "api.toml", "--compose", project).stderr
        assert (
            run_splitbrain(tmp_path, "run", "api.toml", "--compose", project, "--yes-outside", *DRILL, "--max-outage", "8s").returncode == 1
        )
        results = read_results(tmp_path)
        assert "not-recovered" in results["broken"]
        assert results["availability"][-1]["database"].get("ended", True)
        assert {key.partition(":")[0] for key in list_keys()} == {"note"}  # those of the probe are gone
        compose("restart", "-t", "0", "api")
        run_id = (tmp_path / "store/latest").resolve().name.rpartition("-")[2]
        assert run_splitbrain(tmp_path, "heal", run_id).returncode == 0
        assert not list_keys()
    finally:
        compose("down", "-v", "-t", "0")
