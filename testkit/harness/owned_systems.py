"""Compose projects that hold their owner's data: a Redis without persistence, etcd with fixed addresses, and Alertmanager."""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable
from typing import NamedTuple

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness import copies
from testkit.harness.docker_target import Echo

SUBNET = "198.19.231"
MEMBERS = (1, 2, 3)
ALERTMANAGER_FILE = """port = 9093
ready = "GET /-/ready"
read = { http = 'GET /api/v2/silences?filter=k="{key}"', ok = 200, value = "0.comment", missing = { status = 200, text = '^\\[\\]' } }

[write]
ok = 200
http = '''POST /api/v2/silences {"matchers": [{"name": "k", "value": "{key}", "isRegex": false}], "comment": "{value}",
    "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z", "createdBy": "test"}'''
"""


class OwnedSystem(NamedTuple):
    """A system. The shell command `write` stores the word "precious", and `read` prints it along with the members."""

    prepare_image: Callable[[], str]
    commands: list[str]
    write: str
    read: str
    file: str = ""


def _build_image(name, packages):
    image = f"splitbrain-test-owned-{name}"
    DockerCluster.prepare(Echo({}), False, print)  # this makes the base image
    recipe = f"FROM debian:bookworm-slim\nRUN apt-get update && apt-get install -y --no-install-recommends {packages}"
    subprocess.run(["docker", "build", "-q", "-t", image, "-"], input=recipe, text=True, check=True, capture_output=True)
    return image


def _format_etcd_command(number):
    peers = ",".join(f"e{each}=http://{SUBNET}.1{each}:2380" for each in MEMBERS)
    own = f"http://{SUBNET}.1{number}"
    listening = "--listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380"
    advertising = f"--advertise-client-urls {own}:2379 --initial-advertise-peer-urls {own}:2380"
    return f"etcd --name e{number} --data-dir /data/etcd --initial-cluster {peers} {listening} {advertising}"


_PEERS = " ".join(f"--cluster.peer=db{each}:9094" for each in MEMBERS)
_PEERS += " --cluster.pushpull-interval=3s"  # by default, a node needs a minute to learn what it has missed
_AMTOOL = "amtool --alertmanager.url=http://127.0.0.1:9093"
SYSTEMS = {
    "redis": OwnedSystem(
        copies.prepare_image, ["redis-server --protected-mode no --save ''"], "redis-cli set cart precious", "redis-cli get cart"
    ),
    "etcd": OwnedSystem(
        lambda: _build_image("etcd", "etcd-server etcd-client"),
        [_format_etcd_command(each) for each in MEMBERS],
        "etcdctl endpoint health --cluster && ! etcdctl member list | grep ', ,' && etcdctl put cart precious",
        "etcdctl get cart && etcdctl member list",
    ),
    "alertmanager": OwnedSystem(
        lambda: _build_image("alertmanager", "prometheus-alertmanager"),
        [f"prometheus-alertmanager --storage.path=/data --cluster.listen-address=0.0.0.0:9094 {_PEERS}"] * len(MEMBERS),
        f"{_AMTOOL} -o extended cluster show | grep -c :9094 | grep 3 && {_AMTOOL} silence add cart=1 -a owner -c precious -d 24h",
        f"{_AMTOOL} silence query cart=1 && {_AMTOOL} -o extended cluster show | grep :9094 | sort",
        ALERTMANAGER_FILE,
    ),
}


class OwnedProject(NamedTuple):
    """A running system. `arguments` select it on Splitbrain's command line."""

    system: OwnedSystem
    containers: list[str]
    arguments: list[str]

    def read_state(self):
        """Return what each node has of the owner's data and of the members, once it has the data; "" for a node that has lost it."""
        return [_retry(container, self.system.read, "precious") for container in self.containers]


def _retry(container, command, expected="", limit_s=20):
    deadline = time.monotonic() + limit_s
    while time.monotonic() < deadline:
        done = subprocess.run(["docker", "exec", container, "sh", "-c", command], capture_output=True, text=True)
        if done.returncode == 0 and expected in done.stdout:
            return done.stdout
        time.sleep(0.2)
    return ""


@contextlib.contextmanager
def start_owned_system(name, folder):
    """Start one of SYSTEMS with its owner's data, and yield it."""
    system, projects = SYSTEMS[name], ComposeProjects()
    image = system.prepare_image()
    services = {}
    for number, command in enumerate(system.commands, 1):
        address = {"default": {"ipv4_address": f"{SUBNET}.1{number}"}}
        services[f"db{number}"] = {"image": image, "command": command, "volumes": ["/data"], "networks": address}
    networks = {"default": {"ipam": {"config": [{"subnet": f"{SUBNET}.0/24"}]}}}
    (folder / "compose.json").write_text(json.dumps({"services": services, "networks": networks}))
    try:
        project = projects.up(folder / "compose.json")
        listing = ["docker", "ps", "-q", "--filter", f"label=com.docker.compose.project={project}"]
        containers = subprocess.check_output(listing, text=True).split()
        assert _retry(containers[0], system.write), "the owner's data was not written"
        arguments = ["--compose", project]
        if system.file:
            (folder / "system.toml").write_text(system.file)
            arguments.insert(0, str(folder / "system.toml"))
        yield OwnedProject(system, containers, arguments)
    finally:
        projects.down()
