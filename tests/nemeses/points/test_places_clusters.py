"""Tests whole runs that crash a server at its rare file operations."""

import json
import shutil
from pathlib import Path

import pytest

from tests.harness.runs import splitbrain

pytestmark = pytest.mark.cluster

STORE = Path(__file__).parents[1] / "compacting_store"
REFUSE_FILTER = """
if {filters!r} not in open("/proc/self/status").read():
    sys.exit("this server cannot run under a filter")
"""


def run(folder, *arguments):
    return json.loads(splitbrain("run", *arguments, "--store", folder / "store", "--json").stdout)


def list_places(results):
    ops = map(json.loads, Path(results["path"], "history.jsonl").read_text().splitlines()[1:])
    return [op["value"]["point"]["place"] for op in ops if (op["f"], op["type"]) == ("kill", "ok") and "point" in op["value"]]


@pytest.mark.slow
def test_the_default_finds_the_gap_between_an_unlink_and_a_rename_and_its_replay_does_too(tmp_path):
    results = run(tmp_path, STORE / "target.py", "--nodes", 1, "--nemesis", "default", "--healthy", 1, "-o", "T=0.5")
    assert results["valid"] is False and "after unlink ./log" in list_places(results)
    assert "after unlink of log" in " ".join(splitbrain("show", results["path"]).stdout.split())
    replay = run(tmp_path, results["path"])
    assert replay["valid"] is False and "after unlink ./log" in list_places(replay)


def test_a_server_that_does_not_start_under_the_tracer_is_tested_without_it(tmp_path):
    shutil.copy(STORE / "target.py", tmp_path)
    (filters,) = [line for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("Seccomp_filters")]
    server = (STORE / "server.py").read_text().replace("import sys\n", "import sys\n" + REFUSE_FILTER.format(filters=filters))
    (tmp_path / "server.py").write_text(server)
    (tmp_path / "schedule.toml").write_text('[[episode]]\nschedule = "rare-places-alone"\n')
    arguments = ["--schedule", tmp_path / "schedule.toml", "--time-limit", 3, "--healthy", 1, "-o", "T=0.5"]
    results = run(tmp_path, tmp_path / "target.py", "--nodes", 1, *arguments)
    assert results["valid"] is True, results["reason"]
    (step,) = [each["step"] for each in results["unreached"] if each["code"] == "places"]
    assert "cannot run under a filter" in step
