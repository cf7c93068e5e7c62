"""The relay behind node links, runs by URL and the client check keeps streams whole and in order under each fault."""

import asyncio
import contextlib
import os
import time

import pytest

from splitbrain.harness.clusters.relays.fault_relay import CHUNK, MAX_QUEUED_CHUNKS, FaultRelay
from splitbrain.targets.program.lossy_relay import LossyRelay

REQUESTS, ANSWERS = ("a", "b"), ("b", "a")


@contextlib.asynccontextmanager
async def relayed(allows_half_close=True, counted=True):
    """Yield a relay, and the streams of a caller and a server that are connected through it."""
    accepted, relay = asyncio.Queue(), FaultRelay()
    relay.allows_half_close = allows_half_close
    async with asyncio.timeout(60), await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), "127.0.0.1", 0) as listener:
        upstream = listener.sockets[0].getsockname()
        address = await relay.listen(
            lambda ends: relay.forward(REQUESTS, ends, asyncio.open_connection(*upstream), counted), host="127.0.0.1", port=0
        )
        caller, server = await asyncio.open_connection(*address), await accepted.get()
        yield relay, caller, server
        caller[1].close()
        server[1].close()
        await relay.close()


async def wait_until(condition):
    while not condition():
        await asyncio.sleep(0.002)


@pytest.mark.timing
async def test_delays_of_successive_messages_overlap():
    async with relayed() as (relay, caller, server):
        relay.shaper.set({REQUESTS: {"delay_ms": 400.0}})
        start = time.monotonic()
        for sent in range(1, 21):
            caller[1].write(b"x")
            await wait_until(lambda sent=sent: relay.shaper.worsened[REQUESTS] == sent)
        assert await server[0].readexactly(20) == b"x" * 20
        assert 0.4 <= time.monotonic() - start < 4, "one after the other, they would take 8 s"


async def test_more_than_the_queue_holds_arrives_in_order_after_jitter_and_a_block():
    data = os.urandom(2 * MAX_QUEUED_CHUNKS * CHUNK)
    async with relayed() as (relay, caller, server):
        relay.shaper.set({REQUESTS: {"delay_ms": 3.0, "jitter_ms": 3.0}})
        relay.block([REQUESTS])
        caller[1].write(data)
        caller[1].write_eof()
        arrival = asyncio.ensure_future(server[0].read())
        await wait_until(lambda: relay.held[REQUESTS])
        await asyncio.sleep(0.1)
        assert relay.shaper.worsened[REQUESTS] <= (MAX_QUEUED_CHUNKS + 1) * CHUNK and not arrival.done()
        relay.block([])
        assert await arrival == data and relay.shaper.worsened[REQUESTS] == len(data)


@pytest.mark.parametrize(("allows_half_close", "answer"), [(True, b"late"), (False, b"")])
async def test_answer_after_the_end_of_the_requests(allows_half_close, answer):
    async with relayed(allows_half_close) as (relay, caller, server):
        caller[1].write_eof()
        assert await server[0].read() == b""
        await wait_until(lambda: allows_half_close or not relay.connections)
        server[1].write(b"late")
        server[1].close()
        assert await caller[0].read() == answer
        await wait_until(lambda: not relay.connections)


async def test_blocked_link_holds_back_the_end_of_the_stream():
    async with relayed() as (relay, caller, server):
        relay.block([ANSWERS])
        server[1].close()
        end = asyncio.ensure_future(caller[0].read())
        await wait_until(lambda: ANSWERS in relay.held)
        assert not (await asyncio.wait([end], timeout=0.05))[0]
        relay.block([])
        assert await end == b""


@pytest.mark.parametrize("link", [REQUESTS, ANSWERS])
async def test_reset_of_either_direction_ends_the_connection(link):
    async with relayed() as (relay, caller, server):
        caller[1].write(b"x")
        await server[0].readexactly(1)
        assert (relay.reset([("a", "c")]), relay.reset([link])) == (0, 1)
        for reader, _ in (caller, server):
            with pytest.raises(ConnectionResetError):
                await reader.read()


@pytest.mark.parametrize("counted", [True, False], ids=["traffic", "probe"])
async def test_link_stays_blocked_when_another_changes_and_a_probe_is_not_counted(counted):
    async with relayed(counted=counted) as (relay, caller, server):
        relay.block([REQUESTS])
        caller[1].write(b"x")
        arrival = asyncio.ensure_future(server[0].readexactly(1))
        for blocked in ([REQUESTS, ANSWERS], []):
            assert not (await asyncio.wait([arrival], timeout=0.05))[0]
            relay.block(blocked)
        assert await arrival == b"x" and relay.held[REQUESTS] <= counted


async def test_lossy_relay_forwards_the_request_and_closes_without_the_response():
    received = []

    async def echo(reader, writer):
        while line := await reader.readline():
            received.append(line)
            writer.write(line)
        writer.close()

    async with await asyncio.start_server(echo, "127.0.0.1", 0) as node, LossyRelay(*node.sockets[0].getsockname()) as relay:
        reader, writer = await asyncio.open_connection("127.0.0.1", relay.port)
        writer.write(b"hello\n")
        assert await reader.readline() == b"hello\n" and not relay.lost
        relay.drop_response(1)
        writer.write(b"write\n")
        assert await reader.read() == b"" and relay.lost and received == [b"hello\n", b"write\n"]
        writer.close()
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", relay.port)
