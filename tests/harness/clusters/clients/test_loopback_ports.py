"""The local end of a forwarder serves the run's processes and nobody else, also behind the relay of the `clients` fault."""

import asyncio
import contextlib
import socket
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.clients import own_callers
from splitbrain.harness.clusters.clients.holding_relay import HoldingRelay
from splitbrain.harness.clusters.clients.loopback_ports import LoopbackPorts
from splitbrain.harness.clusters.clients.relay_control import ClientRelay
from testkit.programs import needs_programs

pytestmark = pytest.mark.cluster
# A stranger is an orphan: a process of the same user that does not descend from this one, like root in a container.
CALL = """
import os, socket, sys
if sys.argv[3] == "stranger" and os.fork():
    os._exit(0)
sys.stdin.read()
try:
    print(socket.create_connection((sys.argv[1], int(sys.argv[2])), 60).recv(9).decode(), end="")
except ConnectionResetError:
    pass
"""


@pytest.fixture
def ports():
    async def greet(client, node, port):
        with client:
            client.send(node.encode())

    with contextlib.closing(LoopbackPorts(greet)) as ports:
        yield ports


def call(address, caller="self"):
    if caller == "self":
        with socket.create_connection(address, 60) as connection:
            return connection.recv(9).decode()
    argv = [sys.executable, "-IS", "-c", CALL, *map(str, address), caller]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        if caller == "stranger":
            process.wait()
        return process.communicate()[0]


def list_admitted(address):
    return [caller for caller in ("self", "child", "stranger") if call(address, caller)]


@pytest.mark.parametrize("lacking", ["", "inode_from_inet_diag", pytest.param("is_linux", marks=needs_programs("lsof", "ps"))])
def test_only_the_runs_processes_are_admitted(ports, monkeypatch, lacking):
    if lacking:
        monkeypatch.setattr(own_callers, lacking, lambda *_: 0)
    assert list_admitted(ports.endpoint("n1", 1)) == ["self", "child"]


@pytest.mark.parametrize("make_relay", [HoldingRelay, lambda: ClientRelay(print)])
async def test_the_clients_relay_is_no_way_around_that(ports, make_relay):
    relay = make_relay()
    await relay.open()
    try:
        address = relay.endpoint("n1", "n1", 1, ports.endpoint("n1", 1))
        assert await asyncio.to_thread(list_admitted, address) == ["self", "child"]
    finally:
        await relay.close()


def test_a_dead_nodes_port_refuses_and_cannot_be_taken(ports):
    def refuse(refusing):
        ports.refuse("n1", refusing)
        asyncio.run_coroutine_threadsafe(asyncio.sleep(0), ports.loop).result()

    used = ports.endpoint("n1", 1)
    assert call(used) == "n1"
    refuse(True)
    addresses = [used, ports.endpoint("n1", 2)]
    for address in addresses:
        with pytest.raises(ConnectionRefusedError):
            call(address)
        with pytest.raises(OSError, match="in use"):
            socket.create_server(address)
    refuse(False)
    assert list(map(call, addresses)) == ["n1", "n1"]
