"""Tests the relay between clients and nodes: what a partition does, how it is verified and counted, and how it ends."""

import asyncio
import contextlib
import os
import signal
import socket
import threading
import time

import pytest

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of
from splitbrain.harness.clusters.clients.backend import ClientFaultBackend
from splitbrain.harness.clusters.clients.relay_control import ClientRelay, can_filter_sockets
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.site import Node
from testkit.harness.stored_events import to_pair

pytestmark = pytest.mark.skipif(not can_filter_sockets(), reason="needs the right to filter TCP sockets")
N1, N2 = Node("n1", 0), Node("n2", 1)
BOTH = [(ALL_CLIENTS, "n1"), ("n1", ALL_CLIENTS)]


class Server:
    """A node that echoes and records what it receives."""

    def __init__(self):
        self.got, self.came = b"", 0

    async def open(self, port=0):
        self.server = await asyncio.start_server(self.serve, "127.0.0.1", port)
        self.port = self.server.sockets[0].getsockname()[1]
        return self

    async def serve(self, reader, writer):
        self.came += 1
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                self.got += data
                writer.write(data)
                await writer.drain()
        writer.close()

    def endpoint(self, node, port):
        return "127.0.0.1", self.port


@pytest.fixture
async def node():
    made = await Server().open()
    yield made
    made.server.close()


@pytest.fixture
async def side():
    events = []
    made = ClientRelay(lambda event: events.append(to_pair(event)))
    made.events = events
    await made.open()
    yield made
    await made.close()


async def connected(side, server, home="n1", node=N1):
    reader, writer = await asyncio.open_connection(*side.site(server, home).endpoint(node, 7))
    writer.write(b"hello ")
    assert await reader.readexactly(6) == b"hello "
    return reader, writer


async def stays_silent(coming, limit_s=0.15):
    """Return True if nothing arrives within the limit."""
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(coming, limit_s)
        return False
    return True


async def test_partition_stalls_data_and_delivers_it_after_the_heal(side, node):
    reader, writer = await connected(side, node)
    evidence = await side.cut("1", BOTH)
    assert evidence["in_place"] and [pair["proof"] for pair in evidence["pairs"]] == ["probe", "probe"]
    assert side.traces() == ["all clients cannot reach n1", "n1 cannot reach all clients"]
    writer.write(b"late")
    assert await stays_silent(asyncio.open_connection(*side.site(node, "n1").endpoint(N1, 7)))  # no refusal either
    assert node.got == b"hello " and node.came == 1
    figures = await side.undo("1")
    assert figures["exercised"] and figures["in_place"] and side.traces() == []
    assert {(pair["src"], pair["dst"]): pair["dropped"] > 0 for pair in figures["pairs"]} == {
        (ALL_CLIENTS, "n1"): True,
        ("n1", ALL_CLIENTS): False,
    }
    assert await asyncio.wait_for(reader.readexactly(4), 5) == b"late"
    assert await side.undo("1") == {"exercised": False, "in_place": True}  # a second call does nothing


async def test_request_is_executed_when_only_responses_are_blocked(side, node):
    reader, writer = await connected(side, node)
    await side.cut("1", [("n1", ALL_CLIENTS)])
    writer.write(b"done")
    assert await stays_silent(reader.read(4)) and node.got == b"hello done"
    figures = await side.undo("1")
    assert figures["exercised"] and [pair["dropped"] > 0 for pair in figures["pairs"]] == [True]
    assert await asyncio.wait_for(reader.readexactly(4), 5) == b"done"


async def test_only_the_named_clients_are_isolated(side, node):
    mine, other = await connected(side, node, "n1"), await connected(side, node, "n2")
    await side.cut("1", [(clients_of("n2"), "n1"), ("n1", clients_of("n2"))])
    for _, writer in (mine, other):
        writer.write(b"?")
    assert await asyncio.wait_for(mine[0].read(1), 5) == b"?" and await stays_silent(other[0].read(1))
    reader, writer = await asyncio.open_connection("127.0.0.1", node.port)  # its owner
    writer.write(b"owner")
    assert await reader.readexactly(5) == b"owner"
    writer.close()


async def test_idle_partition_is_not_exercised_and_overlapping_ones_end_with_the_last(side, node):
    reader, writer = await connected(side, node)
    assert (await side.cut("1", BOTH))["in_place"] and (await side.cut("2", BOTH[:1]))["in_place"]
    assert not (await side.undo("1"))["exercised"]
    writer.write(b"x")
    assert await stays_silent(reader.read(1))
    assert (await side.undo("2"))["exercised"]
    assert await asyncio.wait_for(reader.read(1), 5) == b"x"


async def test_relay_refuses_connections_while_the_node_is_down(side, node):
    await connected(side, node)
    node.server.close()
    at = side.site(node, "n1").endpoint(N1, 7)
    with contextlib.suppress(ConnectionResetError):  # the relay learns it from the first one
        reader, _ = await asyncio.open_connection(*at)
        assert not await reader.read(1)
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*at)
    again = await Server().open(node.port)
    for _ in range(100):
        with contextlib.suppress(ConnectionRefusedError):
            reader, writer = await asyncio.open_connection(*at)
            break
        await asyncio.sleep(0.01)
    writer.write(b"up")
    assert await reader.readexactly(2) == b"up"
    assert again.came == 1  # the connection that found it up is the client's
    again.server.close()


@pytest.mark.costly
async def test_large_data_and_eof_pass_in_both_directions(side, node):
    reader, writer = await asyncio.open_connection(*side.site(node, "n1").endpoint(N1, 7))
    data = os.urandom(1 << 20) * 8
    writer.write(data)
    writer.write_eof()
    assert await reader.read(-1) == data == node.got


async def test_partition_lapses_when_the_harness_is_silent(node):
    side = ClientRelay(lambda event: None, silence_s=0.05)  # heartbeats are further apart
    await side.open()
    reader, writer = await connected(side, node)
    await side.cut("1", BOTH)
    writer.write(b"x")
    assert await asyncio.wait_for(reader.read(1), 5) == b"x"
    figures = await side.undo("1")
    assert not figures["exercised"] and figures["in_place"] and "no heartbeat from the harness" in figures["why"]
    await side.close()


async def test_killed_relay_is_replaced_and_its_partition_is_not_exercised(side, node):
    reader, writer = await connected(side, node)
    await side.cut("1", BOTH)
    writer.write(b"x")
    os.kill((await side._request("counts"))["pid"], signal.SIGKILL)
    with contextlib.suppress(ConnectionResetError):
        assert not await asyncio.wait_for(reader.read(1), 5)
    end = time.monotonic() + 5
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            await connected(side, node)
            break
        await asyncio.sleep(0.02)
    assert [kind for kind, _ in side.events] == ["client-relay-lost"]
    figures = await side.undo("1")
    assert not figures["exercised"] and figures["in_place"] and "lost" in figures["why"]
    assert (await side.cut("2", BOTH))["in_place"]


class FakeBackend:
    """A fake cluster fault backend that records its calls."""

    def __init__(self):
        self.asked = []

    async def cut(self, token, pairs):
        self.asked.append(("cut", pairs))
        return {"mechanism": "wires", "in_place": True, "pairs": [{"src": a, "dst": b, "in_place": True} for a, b in pairs], "took_ms": 1}

    async def undo(self, token):
        self.asked.append(("undo", token))
        return {"exercised": False, "in_place": True}

    async def heal(self, closing=False):
        return {"healed": True, "left": [], "ours": [], "tokens": {"9": {"exercised": True, "in_place": True}}}


async def test_partition_of_clients_and_nodes_is_healed_for_both(node):
    between = FakeBackend()
    plane = ClientFaultBackend(between, lambda event: None)
    assert plane.site(node, "n1") is node  # directly
    with pytest.raises(Unsupported, match="no fault requested it"):
        await plane.cut("1", BOTH)
    await plane.start_relay()
    reader, writer = await asyncio.open_connection(*plane.site(node, "n1").endpoint(N1, 7))
    evidence = await plane.cut("1", [*BOTH, ("n1", "n2")])
    assert between.asked == [("cut", [("n1", "n2")])]
    assert evidence["in_place"] and [pair["src"] for pair in evidence["pairs"]] == ["n1", ALL_CLIENTS, "n1"]
    writer.write(b"x")
    assert await stays_silent(reader.read(1))
    healed = await plane.heal(closing=True)
    assert healed["healed"] and {token: each["exercised"] for token, each in healed["tokens"].items()} == {"9": True, "1": True}
    assert await asyncio.wait_for(reader.read(1), 5) == b"x"
    with pytest.raises(Unsupported, match="the final heal has started"):
        await plane.cut("2", BOTH)
    await plane.stop_relay()


class AnnouncingSite:
    """A site whose node announces a name and an address on its own network."""

    nodes = (N1, N2)

    def __init__(self, server):
        self.server = server

    def address(self, node):
        return {"n1": "198.51.100.1", "n2": "198.51.100.2"}[node.name]

    def listen(self, node):
        return {"n1": "2001:db8::1", "n2": "2001:db8::2"}[node.name]

    def endpoint(self, node, port):
        return self.server.endpoint(node, port)


def blocking(*address):
    with socket.create_connection(address, 5) as made:
        made.send(b"hi")
        return made.recv(2)


def by_ipv6(*address):
    with socket.socket(socket.AF_INET6) as made:
        made.settimeout(5)
        made.connect(("2001:db8::1", address[1], 0, 0))
        made.send(b"hi")
        return made.recv(2)


async def by_asyncio(*address):
    reader, writer = await asyncio.open_connection(*address)
    writer.write(b"hi")
    return await reader.readexactly(2)


def in_a_thread_of_its_own(*address):
    got = []
    thread = threading.Thread(target=lambda: got.append(blocking(*address)))
    thread.start()
    thread.join()
    return got[0]


async def test_clients_that_follow_announced_addresses_are_isolated_too(node):
    plane, there = ClientFaultBackend(FakeBackend(), lambda event: None), "198.51.100.1"
    await plane.start_relay()

    async def client(connect, host):
        plane.bind_client(AnnouncingSite(node), "n1")
        return await (connect(host, 7) if connect is by_asyncio else asyncio.to_thread(connect, host, 7))

    def clients():
        ways = ((by_asyncio, "n1"), (blocking, there), (in_a_thread_of_its_own, there), (by_ipv6, ""))
        return asyncio.gather(*(asyncio.create_task(client(*way)) for way in ways))

    try:
        assert await clients() == [b"hi"] * 4
        assert (await plane.cut("1", BOTH))["in_place"]
        waiting = clients()
        assert await stays_silent(asyncio.shield(waiting)) and node.came == 4
        assert (await plane.undo("1"))["exercised"]
        assert await asyncio.wait_for(waiting, 5) == [b"hi"] * 4
    finally:
        await plane.stop_relay()
    assert "connect" not in vars(socket.socket)
