"""Runs the matrices of `testkit/nemeses/matrices.py`: pairs of faults on one node, and faults under each way to start a server."""

import os
import subprocess
import sys

import pytest

from testkit.nemeses.disk_lab import needs_disks
from tests.nemeses.docker_marks import DOCKER, TOP

pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.slow, needs_disks]

TIMEOUT_S = 580  # on a fresh machine, the first matrix on Docker builds three images
REMOTE_CLUSTERS = [pytest.param("docker", marks=DOCKER), pytest.param("ssh", marks=DOCKER)]


def run_matrix(*arguments):
    argv = [sys.executable, "-P", "-m", "testkit.nemeses.matrices", *arguments]
    done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, capture_output=True, text=True, timeout=TIMEOUT_S)
    rows = done.stdout.splitlines()
    problems = [row for row in rows if '"problem"' in row]
    assert rows and done.returncode == 0, "\n".join([*problems, done.stderr])


@pytest.mark.parametrize("cluster", ["local", "relays", *REMOTE_CLUSTERS])
def test_each_process_fault_under_each_launcher(cluster, tmp_path):
    run_matrix("launchers", cluster, tmp_path)


@pytest.mark.parametrize("shard", range(1, 7))
def test_every_pair_of_faults_on_a_local_node(shard, tmp_path):
    run_matrix("pairs", "local", tmp_path, "--shard", f"{shard}/6")


@pytest.mark.parametrize("cluster", REMOTE_CLUSTERS)
def test_pairs_of_faults_that_stop_processes(cluster, tmp_path):
    run_matrix("pairs", cluster, tmp_path, "--faults", "pause", "kill", "clock", "power")
