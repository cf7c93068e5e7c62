"""Tests on a real Engine that lasting changes to attached containers are reported, and that closed ports are not taken for open."""

import json
import secrets
import subprocess
import sys
import threading

import docker
import pytest

from splitbrain.harness.cli.diagnostics.draft import render_draft
from splitbrain.harness.clusters.docker.attached.non_members import find_non_members
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.core.protocols.containers import Container
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.docker_target import Echo

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
SERVE = """exec python3 -uc 'import socket
server, clients = socket.create_server(("", 4100)), []; print("listening")
while True: clients.append(server.accept())'"""
ONLY_ONCE = f"until mkdir /seeded; do sleep 1; done; {SERVE}"


@pytest.fixture
def start():
    """Return a function that starts a container with a shell script, and waits for its first output."""
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    client, made = docker.from_env(), []

    def run(script, **more):
        made.append(client.containers.run(helper_tag(), ["sh", "-c", script], name=f"left{secrets.token_hex(3)}", detach=True, **more))
        next(made[-1].logs(stream=True))
        made[-1].reload()
        return made[-1]

    yield run
    for container in made:
        container.remove(force=True)
    client.close()


def splitbrain(folder, *words):
    return subprocess.run([sys.executable, "-P", "-m", "splitbrain", *words], cwd=folder, capture_output=True, text=True, timeout=300)


def host_port(container):
    container.reload()
    return container.ports["4100/tcp"][0]["HostPort"]


def test_a_run_says_that_a_node_is_still_down_and_why(start, tmp_path):
    good, broken = start(SERVE), start(ONLY_ONCE)
    (tmp_path / "seeds.py").write_text(render_draft([Container(name="seeds", processes=(("python3",),), ports=(4100,))]))
    (tmp_path / "kill.toml").write_text('[[line]]\nat = 0\nfault = "kill"\ntarget = "n2"\nfor = "0.5s"\n')
    words = ["--containers", f"{good.name},{broken.name}", "--schedule", "kill.toml", "--healthy", "0", "--time-limit", "2"]
    done = splitbrain(tmp_path, "run", "seeds.py", *words, "-o", "ready_timeout=3", "--final-wait", "0", "--no-html")
    events = [json.loads(line) for line in (tmp_path / "store/latest/events.jsonl").read_text().splitlines()]
    says, data = [event["says"] for event in events if event["event"] == "left-behind"]
    assert "tidy must remove" in data  # the draft's tidy is not filled in
    assert says.startswith(f"{broken.name} is running, but not ready") and "File exists" in says and f"docker restart {broken.name}" in says
    assert done.returncode == 1 and f"{broken.name} is running, but not ready" in done.stdout, done.stdout + done.stderr


def test_manual_kill_warns_about_a_host_port_and_reports_the_new_one(start, tmp_path):
    container = start(SERVE, ports={"4100/tcp": ("127.0.0.1", None)})
    before = host_port(container)
    done = splitbrain(tmp_path, "fault", "kill", "--containers", container.name, "--for", "100ms")
    assert f"warning: a restart of {container.name} changes the host port" in done.stdout
    assert f"is now published on {host_port(container)}, not {before}" in done.stdout
    assert done.returncode == 0 and "nothing is left" not in done.stdout


def test_a_container_that_a_kill_would_delete_is_not_killed(start, tmp_path):
    container = start(SERVE, auto_remove=True)
    done = splitbrain(tmp_path, "fault", "kill", "--containers", container.name, "--for", "100ms")
    container.reload()
    assert container.status == "running" and done.returncode == 2 and "start it without --rm" in done.stdout


async def test_a_slow_forwarder_does_not_make_a_closed_port_look_open(start):
    containers = {"n1": start(SERVE), "n2": start("echo idle; exec sleep 300")}
    engine, run_id = Engine(), secrets.token_hex(3)
    endpoints = Endpoints(engine, run_id, 0)
    seen = {node: Inspector(engine).inspect(each.name)._replace(addresses=()) for node, each in containers.items()}  # as on Docker Desktop
    try:
        await endpoints.choose(seen, [4100])
        (forwarder,) = engine.api.containers(filters={"label": [f"{RUN}={run_id}"]})
        engine.api.pause(forwarder["Id"])
        resume = threading.Timer(1.0, engine.api.unpause, [forwarder["Id"]])
        resume.start()
        apart = await find_non_members(endpoints, dict.fromkeys(seen, 0.0), str, [4100], 0.0, print)
        resume.join()
    finally:
        endpoints.close()
    assert list(apart) == ["n2"] and engine.api.containers(all=True, filters={"label": [f"{RUN}={run_id}"]}) == []


@pytest.mark.smoke
def test_helper_command_returns_output_and_code_and_is_removed(start):
    engine, run_id = Engine(), secrets.token_hex(3)
    done = run_once(engine, ["sh", "-c", "echo out; printf err >&2; exit 7"], run_labels(run_id, 0, "once"))
    assert done == (7, "out\n", "err") and engine.api.containers(all=True, filters={"label": [f"{RUN}={run_id}"]}) == []
