"""What an attached run starts, and what it does to a container that takes a stopped node's address, on a real Engine."""

import asyncio
import contextlib
import os
import socket
import subprocess
import sys

import docker
import pytest

from splitbrain.harness.clusters.clients.backend import ClientFaultBackend
from splitbrain.harness.clusters.clients.connect_gate import ConnectGate
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.cluster import Attach
from testkit.harness.docker_clusters import docker_unavailable_reason, leftovers_of, make_cluster, until
from testkit.harness.docker_target import PORT, Echo

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
# Connects to the host in its argument, if there is one. Then it prints what it receives, and exits at the word "exit".
SERVER = f"""
import socket, sys
server = socket.create_server(("", {PORT}))
for host in sys.argv[1:]:
    socket.create_connection((host, {PORT}), 0.9).close()
print("ready", flush=True)
while (word := server.accept()[0].recv(99)) != b"exit":
    if word:
        print(word.decode(), flush=True)
sys.exit(3)
"""


@pytest.fixture(scope="module")
def client():
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    with contextlib.closing(docker.from_env()) as client:
        yield client


@pytest.fixture
def start(client):
    """Return a function that starts a server on one network, and waits for it."""
    network, started = client.networks.create(f"starts-test{os.getpid()}"), []

    async def start_server(*peers, **settings):
        name, command = f"{network.name}-{len(started)}", ["python3", "-c", SERVER, *peers]
        container = client.containers.run(helper_tag(), entrypoint=command, name=name, network=network.name, detach=True, **settings)
        started.append(container)
        await until(container.logs, 30)
        return container

    yield start_server
    for container in started:
        container.remove(force=True)
    network.remove()


@contextlib.asynccontextmanager
async def attach(tmp_path, *containers):
    cluster = make_cluster(tmp_path, f"b{os.getpid()}", attach=Attach(containers=tuple(each.name for each in containers)))
    try:
        await cluster.up()
        yield cluster
    finally:
        await cluster.down()


def get_status(container):
    container.reload()
    return container.status


def get_address(container):
    container.reload()
    return next(iter(container.attrs["NetworkSettings"]["Networks"].values()))["IPAddress"]


def send(address, word):
    with contextlib.suppress(OSError), socket.create_connection(address, 20) as connection:
        connection.sendall(word)
        connection.recv(1)  # the relay serves only callers that are still there


async def test_a_container_that_exits_by_itself_stays_down_and_is_named(tmp_path, client, start):
    killed, limited, own = [await start() for _ in range(3)]
    async with attach(tmp_path, killed, limited, own) as cluster:
        await cluster.plane.kill("1", ["n1"])
        await cluster.allow_exits("2", ["n2"])
        for container in (limited, own):
            send((get_address(container), PORT), b"exit")
            await asyncio.to_thread(container.wait)
        await cluster.plane.undo("2")
        await cluster.plane.kill("3", ["n3"])
        assert (await cluster.plane.heal())["healed"]
    assert [get_status(each) for each in (killed, limited, own)] == ["running", "running", "exited"]
    reported = {kind: fields for kind, fields in cluster.events if kind in ("left-behind", "left-broken")}
    assert reported["left-broken"]["container"] == own.name and f"docker start {own.name}" in reported["left-behind"]["says"]
    assert leftovers_of(client, cluster.run_id) == []


async def test_a_swarm_task_gets_no_fault_that_would_end_it(tmp_path, start):
    task = await start(labels={"com.docker.swarm.task.id": "x"}, healthcheck={"test": ["CMD", "true"]})
    async with attach(tmp_path, task) as cluster:
        for fault in (cluster.plane.kill, cluster.plane.pause, lambda token, nodes: cluster.kill(nodes)):
            with pytest.raises(Unsupported, match="Swarm"):
                await fault("1", ["n1"])
        assert get_status(task) == "running"


async def test_a_container_at_a_stopped_nodes_address_is_neither_written_to_nor_cut_off(tmp_path, start):
    node, peer = await start(), await start()
    address = get_address(node)
    async with attach(tmp_path, node, peer) as cluster:
        clients = ClientFaultBackend(cluster.plane, lambda *_: None)
        await clients.start_relay()
        try:
            relayed = clients.site(cluster, "n1").endpoint(cluster.nodes[0], PORT)
            await asyncio.to_thread(send, relayed, b"relayed")
            await until(lambda: b"relayed" in node.logs(), 30)
            pairs = [("n1", "n2"), ("n2", "n1")]
            await cluster.plane.shape("1", pairs, delay_ms=5)
            await cluster.plane.cut("2", pairs)
            await cluster.plane.kill("3", ["n1"])
            stranger = await start(get_address(peer))
            assert get_address(stranger) == address
            await asyncio.to_thread(send, relayed, b"relayed")
            send((address, PORT), b"own client")
            program = [sys.executable, "-S", "-c", f"import socket; socket.create_connection({address, PORT}).send(b'program')"]
            with contextlib.closing(ConnectGate(cluster.divert)) as gate:
                await asyncio.to_thread(subprocess.run, program, preexec_fn=gate.enter, capture_output=True, timeout=60)
            await cluster.plane.undo("3")
            await until(lambda: node.logs().count(b"ready") == 2, 30)
            probe = ["python3", "-c", f"import socket; socket.create_connection({get_address(peer), PORT}, 1)"]
            assert b"timed out" in (await asyncio.to_thread(node.exec_run, probe)).output  # the partition has followed the node
            assert (await cluster.plane.heal())["healed"]
        finally:
            await clients.stop_relay()
    assert stranger.logs() == b"ready\n"
