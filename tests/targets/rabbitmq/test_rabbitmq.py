"""The rabbitmq target on one real server on a loopback address: the client's operations, and which errors are definite."""

import asyncio
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.capabilities import AckQueue, client_of
from splitbrain.targets.rabbitmq import RabbitMQ, preflight, topology
from testkit.lab import Lab, LoopbackSite

SERVER = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.skipif(not SERVER.exists(), reason="no RabbitMQ here: apt-get install rabbitmq-server"),
]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    """One server for all tests, because it takes seconds to start, with its own Erlang port mapper."""
    lab = Lab(RabbitMQ, LoopbackSite(tmp_path_factory.mktemp("rabbitmq"), 1))
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        env = {"ERL_EPMD_PORT": str(one.getsockname()[1]), "RABBITMQ_DIST_PORT": str(other.getsockname()[1])}
    mapper = subprocess.Popen(["epmd"], env={**os.environ, **env, "ERL_EPMD_ADDRESS": lab.site.address(lab.site.nodes[0])})
    try:
        lab.start(**env)
        asyncio.run(lab.ready(limit_s=60))
        yield lab
    finally:
        lab.kill()
        mapper.kill()
        mapper.wait()


@pytest.fixture
def lab(running):
    made = Lab(RabbitMQ, running.site)
    made.processes = running.processes
    return made


@pytest.mark.slow
async def test_elements_come_out_in_order_and_a_drain_takes_the_rest(lab):
    client, other = await lab.client("n1"), await lab.client("n1")
    assert await client.dequeue("test-q") is None
    for value in range(5):
        await client.enqueue("test-q", value)
    assert [await other.dequeue("test-q"), await client.dequeue("test-q")] == [0, 1]
    assert sorted(await asyncio.gather(client.drain("test-q"), other.drain("test-q"))) == [[], [2, 3, 4]]
    assert await lab.target.in_sync(lab.access("n1")) is None
    await client.close()
    await other.close()


async def test_unacknowledged_message_is_redelivered_after_client_closes(lab):
    client, other = await lab.client("n1"), await lab.client("n1")
    queue = client_of(client, AckQueue)
    for value in ("kept", "given back"):
        await queue.enqueue("test-a", value)
    first, second = await queue.dequeue("test-a"), await queue.dequeue("test-a")
    assert [first.value, second.value] == ["kept", "given back"] and await other.dequeue("test-a") is None
    await queue.ack("test-a", first.ext["delivery"])
    await client.close()
    assert await other.drain("test-a") == ["given back"]
    with pytest.raises(Indefinite, match="unknown delivery tag"):
        await other.ack("test-a", 77)
    await other.close()


@pytest.mark.slow
async def test_whole_queue_read_resumes_and_excludes_other_readers(lab):
    client, other = await lab.client("n1"), await lab.client("n1", timeout_s=0.3)
    await asyncio.gather(*(client.add("test-l", value) for value in range(20)))
    for read in (client.elements, client.drain):
        client.access = client.access._replace(timeout_s=0.2)  # less than it waits for the last ones
        with pytest.raises(Definite, match="messages, but more remain"):
            await read("test-l")
        with pytest.raises(Definite, match="another client"):
            await other.drain("test-l")
        client.access = client.access._replace(timeout_s=9.0)
        assert sorted(await read("test-l")) == list(range(20))
    assert await client.elements("test-l") == []
    await client.close()
    await other.close()


@pytest.mark.slow
async def test_concurrent_readers_all_see_whole_set(lab):
    clients = [await lab.client("n1", timeout_s=5.0) for _ in range(3)]
    for value in range(3):
        await clients[value].add("test-s", value)
    assert await asyncio.gather(*(client.elements("test-s") for client in clients)) == [[0, 1, 2]] * 3
    for client in clients:
        await client.close()


async def test_cleanup_removes_only_the_runs_queues(lab):
    async with topology.connect(lab.access("n1")) as connection:
        await connection.declare("orders", "classic")
        await connection.publish("orders", b"12 apples")
        client = await lab.client("n1")
        await client.enqueue("test-t", 1)
        assert await lab.target.tidy(lab.site, "test-") > 0 == await lab.target.tidy(lab.site, "test-")
        assert (await connection.get_auto_ack("orders")).body == b"12 apples"
        with pytest.raises(Definite, match="PublishError"):  # its queue is gone
            await client.enqueue("test-t", 2)
        await client.close()


async def test_wrong_password_or_virtual_host_is_refused(lab):
    for option, error, says in (
        ({"password": "wrong"}, UsageError, "n1 rejects the login: .*ACCESS_REFUSED"),
        ({"vhost": "/shop"}, UsageError, "no virtual host /shop for this user"),
    ):
        with pytest.raises(error, match=says):
            await RabbitMQ({**lab.target.opt, **option}).survey(lab.site)


@pytest.mark.slow
async def test_timeout_is_indefinite_and_failed_connection_is_definite(lab, monkeypatch):
    monkeypatch.setattr(preflight, "QUERY_TIMEOUT_S", 0.3)
    client = await lab.client("n1", timeout_s=0.3)
    await client.enqueue("test-p", 1)
    lab.signal("n1")
    try:
        with pytest.raises(Indefinite, match="no answer"):
            await client.enqueue("test-p", 2)
        with pytest.raises(Definite, match="not sent: no connection"):
            await client.enqueue("test-p", 3)
        with pytest.raises(SetupError, match="n1 does not answer"):
            await lab.target.survey(lab.site)
    finally:
        lab.signal("n1", signal.SIGCONT)
    other = await lab.client("n1")
    assert await other.drain("test-p") in ([1], [1, 2])
    await other.close()


@pytest.mark.slow
async def test_stream_can_be_reread_and_poll_is_empty_only_at_its_end(running):
    lab = Lab(RabbitMQ, running.site, queue="stream")
    client, other = await lab.client("n1"), await lab.client("n1")
    for value in range(1100):
        await client.send("stream-s", value)
    assert await other.elements("stream-s") == await client.elements("stream-s") == list(range(1100))
    await other.assign(["stream-s"])
    await other.seek("stream-s", 5)
    polled = []
    while found := await other.poll():
        polled += found["stream-s"]
    assert polled == [[number, number] for number in range(5, 1100)]
    await client.close()
    await other.close()
