"""A real container gets another address, its clients follow, and the placeholder ends with the harness."""

import json
import os
import signal
import subprocess
import sys
import time

import pytest

from splitbrain.harness.clusters.docker.copies.orphans import remove_orphans_afterwards
from splitbrain.harness.clusters.docker.engine.engine import ROLE, RUN
from splitbrain.harness.core.util.deadlines import Deadline
from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, write_compose

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(300)]
# It calls the address that the name had at its start.
REMEMBERS = "until a=$$(getent hosts db); do sleep 0.2; done; while :; do redis-cli -h $${a%% *} ping; sleep 0.5; done"


def write_project(folder, seconds):
    """Return the words of a run that moves the server once."""
    image = prepare_image()
    db = {"image": image, "command": REDIS, "volumes": ["/data"]}
    app = {"image": image, "init": True, "command": ["sh", "-c", REMEMBERS], "healthcheck": {"test": ["CMD", "true"], "interval": "1s"}}
    write_compose(folder, {"db": db, "app": app})
    (folder / "move.toml").write_text('[[line]]\nat = "1s"\nfault = "address_change"\ntarget = "db"\nfor = "1s"\n')
    return ["run", "--schedule", "move.toml", "--time-limit", str(seconds), "--rate", "50", "--healthy", "1"]


def test_a_server_moves_and_whoever_remembers_its_address_is_named(tmp_path):
    words = write_project(tmp_path, 10)
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, *words)
    assert done.returncode == 0, "the run's own clients follow the server"
    events = map(json.loads, (tmp_path / "store/latest/events.jsonl").read_text().splitlines())
    (move,) = [event for event in events if event["event"] == "moved"]
    assert move["new"] not in ([], move["old"])
    assert [caller["kind"] for caller in move["callers"]] == ["service"]


def list_placeholders(folder):
    run_id = (folder / "store/latest").resolve().name.rpartition("-")[2]
    filters = ["--filter", f"label={ROLE}=holds", "--filter", f"label={RUN}={run_id}"]
    return subprocess.check_output(["docker", "ps", "--quiet", "--all", *filters]).split()


def test_a_placeholder_ends_with_the_harness(tmp_path):
    command = [sys.executable, "-m", "splitbrain", *write_project(tmp_path, 20)]
    with (
        assert_nothing_remains(),
        subprocess.Popen(command, cwd=tmp_path, start_new_session=True) as process,
        remove_orphans_afterwards(process.pid, print),
    ):
        try:
            while not any("old_addresses" in file.read_text() for file in tmp_path.glob("store/latest/history.jsonl")):
                assert process.poll() is None
                time.sleep(0.1)
            assert len(list_placeholders(tmp_path)) == 1
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        deadline = Deadline(10)
        while list_placeholders(tmp_path):
            assert deadline.left()
            time.sleep(0.1)
