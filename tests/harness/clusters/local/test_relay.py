"""Tests relays between real processes: callers are identified from the first packet, each direction is blocked alone, nothing is lost."""

import asyncio
import contextlib
import os
import select
import signal
import socket
import sys
from pathlib import Path

import pytest

from splitbrain.harness.clusters.local.links import RelayLinks
from splitbrain.harness.clusters.local.service_process import node_processes
from splitbrain.harness.clusters.relays import callers
from splitbrain.harness.core.errors import SetupError
from tests.harness.relay_nodes import NET, PORT, RUN, Nodes

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.fixture
async def links():
    links = RelayLinks(RUN)
    yield links
    await links.close()


@pytest.fixture
async def world(links):
    nodes = Nodes()
    await links.open({f"n{i}": {"relay": f"{NET}{100 + i}", "listen": f"{NET}{i}", "ports": [PORT]} for i in (1, 2)})
    await nodes.start(1)
    await nodes.start(2)
    yield nodes, links
    await nodes.close()


@pytest.mark.slow
async def test_partition_blocks_only_its_ordered_pair_and_counts_held_data(world):
    nodes, links = world
    assert [await nodes.call(1, 2), await nodes.call(2, 1)] == ["n2 heard hello", "n1 heard hello"]
    assert await links.probe("n1", "n2") and await links.probe("n2", "n1")
    await links.set_cut([("n1", "n2")])
    assert not await links.probe("n1", "n2") and await links.probe("n2", "n1")
    assert await nodes.call(1, 2) == "nothing"  # its request is held back
    assert await nodes.call(2, 1) == "nothing"  # the request arrives, but the answer's direction is blocked
    held = await links.dropped()
    assert held[("n1", "n2")] >= len("hello\n") and ("n2", "n1") not in held
    await links.set_cut([])
    assert await links.probe("n1", "n2")
    assert [await nodes.call(1, 2), await nodes.call(2, 1)] == ["n2 heard hello", "n1 heard hello"]


@pytest.mark.slow
async def test_node_started_during_a_partition_is_blocked_from_its_first_packet(world):
    nodes, links = world
    await links.set_cut([("n1", "n2")])
    nodes.processes[1].kill()
    await nodes.processes[1].wait()
    await nodes.start(1)
    assert await nodes.call(1, 2) == "nothing"
    await links.set_cut([])
    assert await nodes.call(1, 2) == "n2 heard hello"


async def test_caller_that_is_not_a_node_passes(world):
    _nodes, links = world
    await links.set_cut([("n1", "n2"), ("n2", "n1")])
    reader, writer = await asyncio.open_connection(f"{NET}102", PORT)
    writer.write(b"hello\n")
    assert await asyncio.wait_for(reader.readline(), 2) == b"n2 heard hello\n"
    writer.close()


async def test_address_in_use_gives_a_clear_error(links):
    taken = await asyncio.start_server(lambda reader, writer: None, f"{NET}109", PORT)
    with pytest.raises(SetupError, match="address already in use"):
        await links.open({"n9": {"relay": f"{NET}109", "listen": f"{NET}9", "ports": [PORT]}})
    taken.close()


def open_files(links):
    [relay] = node_processes(links._link._process.pid, "")  # the child of the heartbeat process
    return len(os.listdir(f"/proc/{relay}/fd"))


async def until(condition):
    """Return whether the condition becomes true within a few seconds."""
    end = asyncio.get_running_loop().time() + 10
    while not condition() and asyncio.get_running_loop().time() < end:
        await asyncio.sleep(0.02)
    return condition()


async def test_closed_connections_are_released(world):
    _nodes, links = world
    before = open_files(links)
    for _ in range(30):
        reader, writer = await asyncio.open_connection(f"{NET}102", PORT)
        writer.write(b"hello\n")
        await reader.readline()
        writer.close()
    assert await until(lambda: open_files(links) <= before)


@pytest.mark.slow
@pytest.mark.parametrize("stays_s", [0, 0.02])  # 0: it is gone before the relay can ask who it was
async def test_data_of_a_caller_that_gives_up_during_a_partition_never_arrives(links, stays_s):
    heard = []

    async def accept(reader, writer):
        heard.append(await reader.read())
        writer.close()

    async def call(word):
        each = f"s = socket.create_connection(('{NET}109', {PORT})); s.sendall(b'{word}'); time.sleep({stays_s}); s.close()"
        env = {**os.environ, "SPLITBRAIN_RUN": RUN, "SPLITBRAIN_NODE": "n1"}
        caller = await asyncio.create_subprocess_exec(sys.executable, "-c", f"import socket, time\nfor _ in range(10): {each}", env=env)
        assert await caller.wait() == 0

    async with await asyncio.start_server(accept, f"{NET}9", PORT):
        await links.open({"n9": {"relay": f"{NET}109", "listen": f"{NET}9", "ports": [PORT]}})
        before = open_files(links)
        await links.set_cut([("n1", "n9")])
        await call("early")
        assert not await links.probe("n1", "n9")  # it came after them: all have been asked who they are
        assert await until(lambda: open_files(links) <= before)
        await links.set_cut([])
        await call("late")
        assert await until(lambda: len(heard) >= 10) and heard == [b"late"] * 10


def test_inet_diag_and_proc_find_the_same_socket():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as caller:
        inode = int(os.readlink(f"/proc/self/fd/{caller.fileno()}").strip("socket:[]"))
        ends = caller.getsockname(), server.getsockname()
        assert callers.inode_from_proc(*ends) == inode
        told = callers.inode_from_inet_diag(*ends)
    nobody = ("127.0.0.1", 1), ("127.0.0.1", 2)
    assert callers.inode_from_proc(*nobody) == callers.inode_from_inet_diag(*nobody) == 0
    if not told:
        pytest.skip("this kernel does not answer such questions: the list alone was tried")
    assert told == inode


async def test_a_stuck_relay_process_ends_with_the_run():
    links = RelayLinks("stuck")
    await links.open({})
    heartbeat = links._link._process.pid
    relay = os.pidfd_open(int(Path(f"/proc/{heartbeat}/task/{heartbeat}/children").read_text()))
    try:
        signal.pidfd_send_signal(relay, signal.SIGSTOP)
        await asyncio.wait_for(links.close(), 30)
        assert select.select([relay], [], [], 10)[0]
    finally:
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(relay, signal.SIGKILL)
        os.close(relay)
