"""A client that follows an advertised localhost port neither writes to the original of a copy, nor gets VALID for other nodes."""

import contextlib
import json
import secrets
import socket
import subprocess
import sys

import pytest
import redis

from splitbrain.harness.clusters.docker.compose.program import Compose
from testkit.harness.copies import prepare_image, run_splitbrain, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.slow]
SHORT = ["--healthy", "2", "--time-limit", "3", "--rate", "50", "--no-html", "--workload", "set", "--concurrency", "2", "-o", "T=0.3"]
PROGRAM = ["--client", "./client.py", "-o", "port=6379", *SHORT]
# Like a Kafka client, it asks its node only for the address to use.
CLIENT = r"""
import json, socket, sys

def read():
    line = server.readline().strip()
    if line[0] == "*":
        return [read() for _ in range(int(line[1:]))]
    assert line[0] != "-", line
    return server.readline().strip() if line[0] == "$" else line

def ask(*words):
    print(*words, file=server, flush=True)
    return read()

for request in map(json.loads, sys.stdin):
    try:
        answer = {"ok": None}
        if request["do"] == "describe":
            answer = {"ok": ["Set"]}
        elif request["do"] == "open":
            server = socket.create_connection((request["host"], request["port"]), 2).makefile("rw")
            server = socket.create_connection(("localhost", ask("CONFIG GET cluster-announce-port")[1]), 2).makefile("rw")
        elif request["do"] == "Set.add":
            ask("SADD", request["name"], request["element"])
        else:
            answer = {"ok": list(map(int, ask("SMEMBERS", request["name"])))}
    except Exception as error:
        answer = {"info": repr(error)}
    print(json.dumps({"id": request["id"], **answer}), flush=True)
"""
TARGET = """
import subprocess
import splitbrain as sb

class Client:
    def __init__(self, access): pass
    def open(self): pass
    def close(self): pass
    def add(self, name, element, ext=None): self.ask("SADD", name, str(element))
    def elements(self, name, ext=None): return list(map(int, self.ask("SMEMBERS", name)))
    def ask(self, *words): return subprocess.check_output(["redis-cli", "-p", "PORT", *words]).split()

class Own(sb.Target):
    name, workloads, ports = "own", ("set",), {"client": 6379}
    def client_class(self): return Client
    async def ready(self, access): return None
"""


def find_free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def make_service(advertised, published=None):
    command = ["redis-server", "--protected-mode", "no", "--cluster-announce-ip", "127.0.0.1", "--cluster-announce-port", str(advertised)]
    return {"image": prepare_image(), "command": command, "ports": [f"127.0.0.1:{published}:6379"] if published else []}


@contextlib.contextmanager
def start_project(file):
    name = f"advertised{secrets.token_hex(3)}"
    compose = [*Compose().program, "-p", name, "-f", file]
    try:
        subprocess.run([*compose, "up", "-d"], check=True)
        yield name
    finally:
        subprocess.run([*compose, "down", "-v", "-t", "0"], check=True)


@pytest.fixture(scope="module")
def running_original(tmp_path_factory):
    if reason := docker_unavailable_reason():
        pytest.skip(reason)
    port = find_free_port()
    file = write_compose(tmp_path_factory.mktemp("original"), {"db": make_service(port, port)})
    with start_project(file) as project:
        yield file, project, port


@pytest.fixture
def original(running_original, tmp_path):
    (tmp_path / "client.py").write_text(f"#!{sys.executable} -S\n{CLIENT}")
    (tmp_path / "client.py").chmod(0o755)
    yield running_original
    with redis.Redis("127.0.0.1", running_original[2]) as server:
        server.flushall()


def count_keys(port):
    with redis.Redis("127.0.0.1", port) as server:
        return server.dbsize()


@pytest.mark.smoke
def test_program_is_led_to_the_copy(original, tmp_path):
    file, _, port = original
    done = run_splitbrain(tmp_path, "run", "--compose", file, *PROGRAM, "--nemesis", "none")
    assert count_keys(port) == 0
    assert done.returncode == 0


def test_target_that_cannot_be_confined_is_refused(original, tmp_path):
    file, _, port = original
    (tmp_path / "own.py").write_text(TARGET.replace("PORT", str(port)))
    done = run_splitbrain(tmp_path, "run", "own.py", "--compose", file, *SHORT, "--nemesis", "none")
    assert count_keys(port) == 0
    assert done.returncode and f"127.0.0.1:{port}" in done.stderr


def test_running_project_may_be_reached_at_its_published_port(original, tmp_path):
    assert run_splitbrain(tmp_path, "run", "--compose", original[1], *PROGRAM, "--nemesis", "none").returncode == 0


@pytest.mark.parametrize("strays", ["all", "one"])
def test_load_that_goes_to_another_project_is_unknown(original, tmp_path, strays):
    port, own_port = original[2], find_free_port()
    services = {"a": make_service(port), "b": make_service(port if strays == "all" else own_port, own_port)}
    (tmp_path / "pause.toml").write_text('[[line]]\nat = "0s"\nfault = "pause"\ntarget = "n1"\nfor = "2s"\n')
    with start_project(write_compose(tmp_path, services)) as project:
        run_splitbrain(tmp_path, "run", "--compose", project, *PROGRAM, "--schedule", "pause.toml", "--yes")
    results = next(tmp_path.rglob("results.json")).read_text()
    assert json.loads(results)["valid"] == "unknown"
    assert "stray-load" in results and f"127.0.0.1:{port}" in results
