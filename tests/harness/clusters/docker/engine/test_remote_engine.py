"""Commands against an Engine that looks remote (testkit/remote_engine.py). A bystander has the containers' addresses, and gets nothing."""

import json
import os
import secrets
import subprocess
import sys
import time
from types import SimpleNamespace

import docker
import pytest

from splitbrain.harness.check.safeguards.dead_answers import ANSWERED_WHILE_DOWN
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from splitbrain.targets.redis import Redis
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.remote_engine import imitate_remote_engine, remote_engine_unavailable_reason
from tests.harness.runs import build_command, find_only_run

UNAVAILABLE = docker_unavailable_reason() or remote_engine_unavailable_reason()
pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timing, pytest.mark.skipif(bool(UNAVAILABLE), reason=UNAVAILABLE)]
PORT = 6379
SCHEDULE = '[[line]]\nat = "500ms"\nfault = "{}"\ntarget = "all"\nfor = "1s"\n'


@pytest.fixture
def project():
    """A Compose project with one Redis that keeps nothing on disk, and whose port is published on the loopback of the Engine's host."""
    target = Redis({name: option.default for name, option in Redis.options.items()})
    DockerCluster.prepare(target, False, print)
    client, name = docker.from_env(), f"remote{secrets.token_hex(3)}"
    labels = {f"com.docker.compose.{key}": value for key, value in {"project": name, "service": "db", "container-number": "1"}.items()}
    network = client.networks.create(name)
    settings = {"name": f"{name}-db-1", "labels": labels, "network": name, "ports": {PORT: ("127.0.0.1", None)}}
    db = client.containers.create(recipe_tag(target, target.recipe()), ["redis-server", "--save", "", "--protected-mode", "no"], **settings)
    try:
        db.start()
        db.reload()
        yield SimpleNamespace(name=name, db=db, client=client, host_port=int(db.ports[f"{PORT}/tcp"][0]["HostPort"]))
    finally:
        db.remove(force=True)
        network.remove()
        client.close()


@pytest.fixture
def laptop(project):
    with imitate_remote_engine() as laptop:
        called = laptop.start_bystander(PORT, project.host_port)
        yield laptop
    assert called == []


def run(laptop, command, **options):
    done = laptop.run(*command, capture_output=True, text=True, timeout=300, **options)
    assert "Traceback" not in done.stdout + done.stderr, done.stderr
    return done


def list_run_arguments(project, folder, fault):
    (folder / "faults.toml").write_text(SCHEDULE.format(fault))
    load = ["--workload", "set", "--healthy", 1, "--time-limit", 3]
    return ["run", "--compose", project.name, *load, "--schedule", folder / "faults.toml", "--store", folder / "store", "--json"]


@pytest.mark.smoke
def test_a_compose_run_tests_the_remote_container(project, laptop, tmp_path):
    done = run(laptop, build_command(*list_run_arguments(project, tmp_path, "kill")))
    assert done.returncode == 1, done.stdout + done.stderr
    assert laptop.tcp_url in done.stderr.splitlines()[0]
    assert any("lost" in anomaly["type"] for anomaly in json.loads(done.stdout)["anomalies"])
    assert project.db.exec_run("redis-cli dbsize").output.strip() == b"0"


def test_look_is_not_misled_by_a_forwarded_socket_and_needs_one_helper(project, laptop):
    began = time.time()
    script = (
        "import sys; from splitbrain.harness.run.preparation.survey import Attach, inspect_project\n"
        "report = inspect_project(Attach(compose=sys.argv[1]), {})\n"
        "print(report.systems[0].answered and not report.containers['n1'].hides_files)"
    )
    assert run(laptop, [sys.executable, "-P", "-c", script, project.name], url=laptop.unix_url).stdout == "True\n"
    filters = {"type": "container", "event": "create", "label": "splitbrain=1"}
    assert len(list(project.client.events(since=f"{began:.6f}", until=f"{time.time():.6f}", filters=filters))) == 1


CLOCK_BEHIND = """
import runpy, time
real_time = time.time
time.time = lambda: real_time() - 3600
runpy.run_module("splitbrain", run_name="__main__")
"""


def test_an_exit_before_the_run_does_not_count_if_the_engines_clock_is_ahead(project, laptop, tmp_path):
    project.db.kill()
    project.db.wait()
    project.db.start()
    done = run(laptop, [sys.executable, "-P", "-c", CLOCK_BEHIND, *list_run_arguments(project, tmp_path, "pause")])
    assert done.returncode == 0, done.stdout + done.stderr


MISDIRECTED = """
import os, runpy
from splitbrain.harness.core.protocols.target import Access
Access.endpoint = lambda access, port: (os.environ["OTHER_REDIS"], port)
runpy.run_module("splitbrain", run_name="__main__")
"""


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_client_that_talks_to_another_server_gets_no_valid(project, tmp_path, fault):
    other = project.client.containers.run(project.db.image, project.db.attrs["Config"]["Cmd"], network=project.name, detach=True)
    try:
        other.reload()
        env = {**os.environ, "OTHER_REDIS": other.attrs["NetworkSettings"]["Networks"][project.name]["IPAddress"]}
        command = [sys.executable, "-P", "-c", MISDIRECTED, *map(str, list_run_arguments(project, tmp_path, fault))]
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=300)
    finally:
        other.remove(force=True)
    assert done.returncode == 2 and ANSWERED_WHILE_DOWN in json.loads(done.stdout)["checkers"], done.stdout + done.stderr
    assert "role-answer" in (find_only_run(tmp_path / "store") / "events.jsonl").read_text()
