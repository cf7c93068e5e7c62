"""Tests `look`, and faults on an application's containers, on a real Engine: Redis, an HTTP service and a worker that exits with Redis."""

import json
import secrets
import subprocess
import sys

import docker
import pytest

from splitbrain.harness.apps.scenarios.file import load_suite
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, PROJECT, SERVICE
from testkit.harness.docker_clusters import TOP, docker_unavailable_reason
from testkit.harness.docker_target import Echo

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
DOCUMENT = {"openapi": "3.0.3", "paths": {"/carts": {"post": {}}, "/carts/{id}": {"get": {}, "put": {}}}}
API = f"cd /tmp; echo '{json.dumps(DOCUMENT)}' > openapi.json; exec python3 -um http.server 8000"
WORKER = "import socket; s = socket.create_connection(('redis', 6379)); print('connected'); s.recv(1); raise SystemExit(3)"


@pytest.fixture(scope="module")
def project():
    """Yield the project's name and service -> container."""
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    client, name, made = docker.from_env(), f"app{secrets.token_hex(3)}", {}
    redis_image = client.images.build(path=str(TOP / "examples/market/redis"), rm=True)[0].id
    network = client.networks.create(name)

    def start(service, image, command, ready, **more):
        labels = {PROJECT: name, SERVICE: service, NUMBER: "1"}
        container = made[service] = client.containers.create(image, command, name=f"{name}_{service}_1", labels=labels, **more)
        network.connect(container, aliases=[service])
        container.start()
        assert any(ready in line for line in container.logs(stream=True))

    try:
        start("redis", redis_image, None, b"Ready to accept")
        start("api", helper_tag(), ["sh", "-c", API], b"Serving", environment={"REDIS_URL": "redis://redis"})
        start("worker", helper_tag(), ["python3", "-uc", WORKER], b"connected")
        yield name, made
    finally:
        for container in made.values():
            container.remove(force=True, v=True)
        network.remove()
        client.close()


def splitbrain(folder, *words):
    return subprocess.run([sys.executable, "-P", "-m", "splitbrain", *words], cwd=folder, capture_output=True, text=True, timeout=300)


def read_start(container):
    container.reload()
    return container.attrs["State"]["StartedAt"]


def test_look_finds_the_application_and_drafts_scenarios(project, tmp_path):
    name, containers = project
    application = json.loads(splitbrain(tmp_path, "look", "--compose", name, "--json").stdout)["application"]
    assert {each["name"]: each["kind"] for each in application["services"]} == {"api": "http", "redis": "database", "worker": "worker"}
    assert application["entry"] == "api:8000" and application["links"] == [
        {"source": "api", "to": "redis", "observed": False, "named_in": ["REDIS_URL"]},
        {"source": "worker", "to": "redis", "observed": True, "named_in": []},
    ]
    assert splitbrain(tmp_path, *application["command"].split()[1:]).returncode == 0
    assert load_suite(tmp_path / f"{name}.toml").scenarios[0].do["first"] == "PUT /carts/{cart.id}"
    assert b"SECURITY ATTACK" not in containers["redis"].logs()  # what Redis logs when it gets HTTP


def test_random_faults_hit_the_application_only_when_it_is_named(project, tmp_path):
    name, containers = project
    words = ["run", "--compose", name, "--nemesis", "kill", "--healthy", "1", "--time-limit", "8", "--no-html"]
    for services, hits_api in (([], False), (["--service", "redis,api,worker"], True)):
        started = read_start(containers["api"])
        done = splitbrain(tmp_path, *words, *services)
        assert (read_start(containers["api"]) != started) == hits_api and containers["api"].status == "running"
        assert done.returncode == 0, done.stdout + done.stderr  # although the worker exits whenever Redis is killed
        assert "exit-apart" in (tmp_path / "store/latest/events.jsonl").read_text()
        assert "the application (api, worker) got no requests and was not tested" in " ".join(done.stdout.split())
