"""Held syncs and clean shutdowns find the bugs that plain crashes miss, and a replay finds them again."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.nemeses.disk_lab import needs_disks

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_disks]

TARGET = Path(__file__).parents[3] / "testkit/nemeses/hasty_store/target.py"


def run(folder, *arguments):
    command = [sys.executable, "-m", "splitbrain", "run", *arguments, "--quiet", "--json", "--no-html"]
    return json.loads(subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=False).stdout)


@pytest.mark.parametrize("episode", ["unfinished-syncs", "clean-restarts"])
def test_the_episode_and_its_replay_show_lost_writes(tmp_path, episode):
    found = run(tmp_path, TARGET, "--nodes", "1", "--schedule", episode, "--healthy", "1", "--time-limit", "3")
    assert "lost-write" in found["broken"]
    assert "lost-write" in run(tmp_path, found["path"])["broken"]
