"""The relay of a run by URL holds back, delays and resets real connections, and enforces its caps."""

import asyncio
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS
from splitbrain.harness.clusters.clients.url_relay import UrlRelay
from splitbrain.harness.clusters.url.backend import UrlBackend
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.cluster import Caps
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.urls import Server

REQUESTS, ANSWERS = (ALL_CLIENTS, "n1"), ("n1", ALL_CLIENTS)


class Echo(Target):
    name = "echo"


@pytest.fixture
async def lab():
    """An echo server behind a relay that allows two connections and 1,000 bytes."""
    received, connections = [], []

    async def echo(reader, writer):
        connections.append(writer)
        try:
            while data := await reader.read(1000):
                received.append(data)
                writer.write(data)
        except ConnectionResetError:
            received.append("reset")
        writer.close()

    async def connect():
        reader, writer = await asyncio.open_connection(*access.endpoint(target.run_facts.servers[0].port))
        connections_to_close.append(writer)
        return reader, writer

    server, target, connections_to_close = await asyncio.start_server(echo, "127.0.0.1", 0), Echo({}), []
    target.run_facts = target.run_facts._replace(servers=[Server(*server.sockets[0].getsockname())])
    site = UrlSite(target)
    relay = UrlRelay(site.servers, Caps(2, 0.001))
    backend = UrlBackend(site, relay)
    await backend.start_relay()
    access = Access(site.nodes[0], backend.site(site, "n1"), {}, 1.0)
    yield SimpleNamespace(backend=backend, relay=relay, connect=connect, received=received, connections=connections, access=access)
    for writer in connections_to_close:
        writer.close()
    await backend.stop_relay()
    server.close()


async def wait_until(condition):
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.005)


async def open_working(lab):
    reader, writer = await lab.connect()
    writer.write(b"hello")
    assert await reader.readexactly(5) == b"hello"
    return reader, writer


@pytest.mark.parametrize(("link", "arrives"), [(ANSWERS, True), (REQUESTS, False)])
async def test_blocked_link_holds_bytes_until_the_heal(lab, link, arrives):
    reader, writer = await open_working(lab)
    await lab.backend.cut("idle", [link])
    assert not (await lab.backend.undo("idle"))["exercised"]
    await lab.backend.cut("1", [link])
    writer.write(b"write")
    answer = asyncio.ensure_future(reader.readexactly(5))
    await wait_until(lambda: lab.relay.held)
    assert (b"write" in lab.received) == arrives and not answer.done()
    assert (await lab.backend.heal())["tokens"]["1"]["exercised"] and await answer == b"write"


async def test_connection_that_is_given_up_during_a_cut_never_reaches_the_server(lab):
    await lab.backend.cut("1", [ANSWERS])
    reader, writer = await lab.connect()
    writer.write(b"late")
    writer.write_eof()
    with pytest.raises(ConnectionResetError):
        await reader.read()
    await lab.backend.undo("1")
    await open_working(lab)
    assert lab.received == [b"hello"] and len(lab.connections) == 1


async def test_delay_holds_bytes_and_ends_with_its_fault(lab):
    reader, writer = await open_working(lab)
    await lab.backend.shape("1", [REQUESTS], delay_ms=600_000.0)
    writer.write(b"slow")
    await wait_until(lambda: lab.relay.shaper.worsened)
    assert b"slow" not in lab.received
    assert (await lab.backend.undo("1"))["exercised"] and await reader.readexactly(4) == b"slow"


async def test_reset_reaches_both_ends(lab):
    reader, _ = await open_working(lab)
    assert (await lab.backend.reset("1", [REQUESTS]))["connections"] == 1
    with pytest.raises(ConnectionResetError):
        await reader.read()
    await wait_until(lambda: "reset" in lab.received)
    await open_working(lab)


async def test_caps(lab):
    (reader, writer), _ = await open_working(lab), await open_working(lab)
    with pytest.raises(ConnectionResetError):
        await open_working(lab)
    assert (len(lab.connections), lab.relay.refused, lab.relay.cap_reached.is_set()) == (2, 1, False)
    writer.write(bytes(500))
    await reader.readexactly(500)
    assert lab.relay.cap_reached.is_set()


async def test_connection_to_the_servers_own_address_is_redirected(lab):
    async def connect_as_client():
        lab.backend.bind_client(None, "n1")
        assert (await asyncio.get_running_loop().getaddrinfo(*lab.access.named_endpoint(0)))[0][4] == lab.access.endpoint(0)
        _, writer = await asyncio.open_connection(*lab.access.named_endpoint(0))
        writer.close()
        return writer.get_extra_info("peername")

    assert await asyncio.create_task(connect_as_client()) == lab.access.endpoint(0) != lab.access.named_endpoint(0)


async def test_nothing_else_is_reachable(lab):
    with pytest.raises(ConnectionRefusedError, match="does not name port"):
        lab.access.endpoint(1)
    with pytest.raises(Unsupported):
        await lab.backend.cut("1", [("n1", "n2")])
    await lab.backend.heal(closing=True)
    with pytest.raises(Unsupported):
        await lab.backend.cut("2", [REQUESTS])
