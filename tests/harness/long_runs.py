"""Marks and helpers for the tests that make whole runs of ordinary length. They run only with `./dev test --all`."""

import contextlib
import json
import shlex
from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.docker_target import Echo
from testkit.harness.market import run_docker
from tests.harness.runs import splitbrain

TOP = Path(__file__).resolve().parents[2]
EXIT_CODES = {True: 0, False: 1, "unknown": 2}
DOCKER_PROBLEM = docker_unavailable_reason()
LONG_RUNS = [pytest.mark.cluster, pytest.mark.long, pytest.mark.timing, pytest.mark.timeout(1200)]
IN_DOCKER = [pytest.mark.docker, pytest.mark.skipif(bool(DOCKER_PROBLEM), reason=DOCKER_PROBLEM or "Docker")]
CLUSTERS = ["local", pytest.param("docker", marks=IN_DOCKER)]


def prepare_base_image():
    """Build the examples' base image, where it cannot be pulled."""
    DockerCluster.prepare(Echo({}), False, print)


@contextlib.contextmanager
def start_compose(file):
    """Keep a Compose project up during the block, and yield its name."""
    prepare_base_image()
    projects = ComposeProjects()
    try:
        yield projects.up(file)
    finally:
        projects.down()


def list_running(project):
    return set(run_docker("ps", "--quiet", "--filter=status=running", f"--filter=label=com.docker.compose.project={project}").split())


def run_to_verdict(line, store, *, secrets=(), timeout=900):
    """Run `splitbrain run LINE` in the checkout, and return its results. Assert that it printed and stored none of the secrets."""
    done = splitbrain("run", *shlex.split(line), "--store", store, "--json", cwd=TOP, timeout=timeout)
    assert done.returncode in EXIT_CODES.values(), done.stdout + done.stderr
    results = json.loads(done.stdout)
    assert done.returncode == EXIT_CODES[results["valid"]]
    for secret in secrets:
        assert secret not in done.stdout + done.stderr
        assert not find_files_with(secret, store)
    return results


def find_files_with(text, folder):
    return [path for path in Path(folder).rglob("*") if path.is_file() and text.encode() in path.read_bytes()]


def count_exercised(results):
    """Return how often each kind of fault was exercised, of those that the run got to."""
    return {kind: facts["exercised"] for kind, facts in results["coverage"]["faults"].items() if facts["asked"]}


def get_run_id(folder):
    return Path(folder).name.rpartition("-")[2]
