"""The relay between clients and nodes that is used where socket filters do not work."""

import asyncio
import contextlib
import errno
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of
from splitbrain.harness.clusters.clients import socket_filter
from splitbrain.harness.clusters.clients.backend import ClientFaultBackend
from splitbrain.harness.clusters.clients.holding_relay import HoldingRelay
from splitbrain.harness.core.protocols.site import Node

N1 = Node("n1", 0)
REQUESTS, ANSWERS = (ALL_CLIENTS, "n1"), ("n1", ALL_CLIENTS)


@contextlib.asynccontextmanager
async def open_node(address="127.0.0.1"):
    """Yield the site of a node that echoes. `received` has what reached it."""
    received = bytearray()

    async def echo(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(100):
                received.extend(data)
                writer.write(data)

    with contextlib.closing(await asyncio.start_server(echo, address, 0)) as server:
        yield SimpleNamespace(received=received, endpoint=lambda node, port: server.sockets[0].getsockname())


@pytest.fixture
async def node():
    async with open_node() as site:
        yield site


@pytest.fixture
async def relay():
    made = HoldingRelay()
    yield made
    await made.close()


async def send(relay, site, data, home="n1"):
    reader, writer = await asyncio.open_connection(*await asyncio.to_thread(relay.site(site, home).endpoint, N1, 7))
    writer.write(data)
    return reader, writer


async def is_silent(reader):
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(reader.read(1), 0.2)
        return False
    return True


async def test_clients_that_come_during_a_partition_wait_for_the_last_heal(relay, node):
    await relay.cut("1", [REQUESTS])
    await relay.cut("2", [REQUESTS])
    reader, _writer = await send(relay, node, b"late")
    assert await is_silent(reader) and relay.traces() == ["all clients cannot reach n1"]
    assert (await relay.undo("1"))["exercised"] and await is_silent(reader) and node.received == b""
    await relay.undo("2")
    assert await reader.readexactly(4) == b"late" and relay.fault_ids == []


async def test_a_request_is_executed_when_only_answers_are_held(relay, node):
    reader, writer = await send(relay, node, b"a")
    assert await reader.readexactly(1) == b"a"
    await relay.cut("1", [ANSWERS])
    writer.write(b"b")
    while node.received != b"ab":
        await asyncio.sleep(0.01)
    assert await is_silent(reader)
    assert (await relay.undo("1"))["pairs"] == [{"src": "n1", "dst": ALL_CLIENTS, "bytes": 1}]
    assert await reader.readexactly(1) == b"b"


async def test_other_clients_pass_and_do_not_exercise_the_fault(relay, node):
    await relay.cut("1", [(clients_of("n2"), "n1")])
    reader, _writer = await send(relay, node, b"a")
    assert await reader.readexactly(1) == b"a"
    assert not (await relay.undo("1"))["exercised"]


async def test_a_node_is_followed_to_its_new_address(relay, node):
    async with open_node() as moved:
        assert relay.site(node, "n1").endpoint(N1, 7) == relay.site(moved, "n1").endpoint(N1, 7)
        reader, _writer = await send(relay, moved, b"a")
        assert await reader.readexactly(1) == b"a" and (node.received, moved.received) == (b"", b"a")


async def test_a_user_who_may_not_filter_sockets_cuts_clients_off_from_a_containers_address(monkeypatch):
    """Clients' connections to that address are redirected to the relay. The relay's own connection to it must not be."""

    def refuse(sock):
        raise PermissionError(errno.EPERM, "Operation not permitted")

    async def undo_nothing(token):
        return {"exercised": False, "in_place": True}

    async def ask(data):
        plane.bind_client(site, "n1")
        reader, writer = await asyncio.open_connection(*site.endpoint(N1, 7))
        with contextlib.closing(writer):
            writer.write(data)
            return await reader.read(1)

    monkeypatch.setattr(socket_filter, "attach_drop_filter", refuse)
    plane = ClientFaultBackend(SimpleNamespace(undo=undo_nothing), lambda event: None)
    async with open_node("127.0.0.9") as site, asyncio.timeout(10):
        site.nodes = [N1]
        site.address = site.listen = lambda node: "127.0.0.9"
        await plane.start_relay()
        try:
            assert await asyncio.create_task(ask(b"a")) == b"a"
            assert (await plane.cut("1", [REQUESTS]))["in_place"]
            waiting = asyncio.create_task(ask(b"b"))
            await asyncio.wait([waiting], timeout=0.2)
            assert site.received == b"a"
            assert (await plane.undo("1"))["exercised"]
            assert await waiting == b"b"
        finally:
            await plane.stop_relay()
