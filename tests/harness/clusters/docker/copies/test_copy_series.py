"""`search`, `shrink`, the Python API and the GitHub Action on real copies of a Compose file."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import time

import pytest

from splitbrain.harness.clusters.docker.engine.engine import OWNER, Engine
from splitbrain.harness.core.events.node_names import read_node_labels
from splitbrain.harness.store.events import read_events
from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, use_compose, write_compose
from tests.tools.action_runner import Runner

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
SEARCH = ["search", "--compose", "compose.yaml", "--rate", "50", "--workload", "set"]


@pytest.fixture
def redis(monkeypatch):
    use_compose("current", monkeypatch)
    service = {"image": prepare_image(), "command": REDIS, "volumes": ["/data"]}
    with assert_nothing_remains():
        yield service


def await_copies(folder, count, process):
    """Wait until this many runs have reached their faults, and return the pids of their copies' owners."""
    while True:
        assert process.poll() is None
        runs = [read_events(path) for path in folder.glob("**/2*/events.jsonl")]
        names = [read_node_labels(events)["n1"] for events in runs if "fault" in events.phase_starts]
        if len(names) >= count:
            with contextlib.closing(Engine()) as engine:
                return [int(engine.api.inspect_container(name)["Config"]["Labels"][OWNER]) for name in names]
        time.sleep(0.2)


def test_a_search_finds_resumes_and_shrinks_without_storing_a_password(tmp_path, redis):
    # It claims to sync every write, but each start deletes the data.
    forgetful = {
        **redis,
        "command": ["sh", "-c", f"rm -rf /data/*; exec {' '.join(REDIS)}"],
        "environment": {"APP_PASSWORD": "s3cr3t-word"},
    }
    write_compose(tmp_path, {"db": forgetful})
    set_up = ["--set-up", "echo $COMPOSE_PROJECT_NAME >> projects; true s3cr3t-word"]
    words = [*SEARCH, *set_up, "--nemesis", "kill", "--time-limit", "3", "--stop-on-anomaly", "--no-shrink", "--for", "1s"]
    found = run_splitbrain(tmp_path, *words)
    resumed = run_splitbrain(tmp_path, *words)
    assert found.returncode == resumed.returncode == 1 and "resuming" in resumed.stdout
    shrunk = run_splitbrain(tmp_path, "shrink", re.search(r"splitbrain explain (\S+)", found.stdout)[1], "--for", "1s", *set_up)
    assert shrunk.returncode == 0
    replay = re.search(r"replay  splitbrain (.*)", shrunk.stdout)[1].split()
    assert run_splitbrain(tmp_path, *replay, *set_up, "--no-html").returncode == 1
    projects = (tmp_path / "projects").read_text().split()
    assert len(set(projects)) == len(projects) >= 6
    assert not [path for path in (tmp_path / "store").rglob("*") if path.is_file() and b"s3cr3t" in path.read_bytes()]


def test_a_killed_run_and_an_interrupted_search_leave_nothing(tmp_path, redis):
    write_compose(tmp_path, {"db": redis})
    command = [sys.executable, "-m", "splitbrain", *SEARCH, "--jobs", "2", "--time-limit", "200"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as search:
        try:
            os.kill(await_copies(tmp_path, 2, search)[0], signal.SIGKILL)
            assert "signal 9" in next(line for line in search.stdout if "no verdict" in line)
            time.sleep(3)  # the next copy is starting
        finally:
            search.terminate()
            search.communicate()
    assert search.returncode == 130


def test_copies_with_a_fixed_subnet_cannot_run_at_once(tmp_path, redis):
    write_compose(tmp_path, {"db": redis}, networks={"default": {"ipam": {"config": [{"subnet": "198.19.251.0/24"}]}}})
    refused = run_splitbrain(tmp_path, *SEARCH, "--jobs", "2")
    assert refused.returncode == 254 and "--jobs" in refused.stderr


@pytest.mark.smoke
def test_the_fixture_merges_files_and_selects_services(tmp_path, redis, splitbrain_run):
    base = write_compose(tmp_path, {"agent": {**redis, "network_mode": "host", "command": ["true"]}})
    more = write_compose(tmp_path, {"db": {**redis, "profiles": ["data"]}}, "more.yaml")
    settings = {"nemesis": "pause", "interval": 1, "healthy": 1, "time_limit": 4, "rate": 50, "no_html": True}
    assert splitbrain_run(compose=[base, more], profile="data", without=["agent"], set_up=f"touch {tmp_path}/formed", **settings).valid
    assert (tmp_path / "formed").exists()


def test_the_action_removes_the_copy_of_a_cancelled_job(tmp_path, redis):
    runner = Runner(tmp_path, arguments="--compose compose.yaml --healthy 1 --rate 50 --time-limit 200")
    write_compose(tmp_path / "workspace", {"db": redis})
    with runner.start("test") as step:
        (owner,) = await_copies(tmp_path, 1, step)
        step.kill()
        os.kill(owner, signal.SIGKILL)
    runner.read_outputs("test")
    code, log = runner.run("clean-up")
    assert code == 0, log
