"""Tests of the upgrade and membership faults on a real etcd: versions, members, and that written data survives."""

import json
import os
import subprocess
import sys

import pytest

from tests.nemeses.docker_marks import DOCKER, TOP

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.mark.slow
@pytest.mark.parametrize("cluster", ["local", pytest.param("docker", marks=DOCKER), pytest.param("ssh", marks=DOCKER)])
def test_etcd_is_upgraded_and_a_member_leaves_and_rejoins(cluster, tmp_path):
    argv = [sys.executable, "-P", "-m", "testkit.nemeses.change_clusters", cluster, str(tmp_path)]
    done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, capture_output=True, text=True, timeout=150)
    assert done.returncode == 0, done.stderr
    upgrade, membership = map(json.loads, done.stdout.splitlines())
    assert upgrade["measured"] == {"before": ["3.4.23"] * 3, "during": ["3.5.1"] * 3}
    assert upgrade["after_heal"] == {"versions": ["3.5.1"] * 3, "kept": [True] * 3}
    assert membership["measured"] == {"before": ["n1", "n2", "n3"], "during": ["n1", "n2"], "answers": False}
    assert membership["after_heal"] == {"members": ["n1", "n2", "n3"], "kept": True}
