"""The relay's listeners in place of a project's published ports."""

import asyncio
import socket
from types import SimpleNamespace

from splitbrain.nemeses.intercept.serve import Relay
from testkit.url_servers import find_free_port


async def echo(reader, writer):
    writer.write(await reader.read())
    writer.close()


async def send(port):
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        writer.write(b"hello")
        writer.write_eof()
        return await reader.read()
    except ConnectionResetError:
        return b""
    finally:
        writer.close()


async def test_a_port_leads_to_its_service_only_while_that_runs():
    relay, host_port = Relay(), find_free_port()
    relay._members["api-1"] = member = SimpleNamespace(service="api", addresses=["127.0.0.1"], is_running=lambda: True)
    async with await asyncio.start_server(echo, "127.0.0.1", 0) as server:
        assert await relay.do_publish(host_port, "api", server.sockets[0].getsockname()[1]) == {}
        assert await send(host_port) == b"hello"
        member.is_running = lambda: False
        assert await send(host_port) == b""
    for listener in relay._published:
        listener.close()


async def test_a_port_that_is_in_use_is_reported():
    with socket.create_server(("127.0.0.1", 0)) as other:
        assert "in use" in (await Relay().do_publish(other.getsockname()[1], "api", 8000))["problem"]
