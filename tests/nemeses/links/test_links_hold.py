"""Tests of held links in the lab, observed at both ends of a real TCP connection."""

import asyncio
import select
import subprocess
import sys
from contextlib import contextmanager

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from testkit.nemeses.lab import NET, Lab, bare_agent, needs_lab, until
from testkit.nemeses.link_talk import EchoServer

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab]

OUT, BACK = ("n1", "n2"), ("n2", "n1")
RELAY = f"""
import os, select, socket
peer = socket.create_connection(("{NET}2", 9100), 5)
peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
os.write(1, b"connected")
while True:
    if peer in select.select([0, peer], [], [])[0]: os.write(1, peer.recv(99))
    else: peer.send(os.read(0, 99))
"""


@pytest.fixture(scope="module")
def lab():
    made = Lab()
    yield made
    made.close()


@pytest.fixture
async def plane(lab):
    made = AgentBackend(lab, lambda event: None, lambda line: None)
    await made.open()
    yield made
    await made.close()


@contextmanager
def connect(lab):
    """Yield a process on n1 that sends its input to an echo server on n2, and prints the answers."""
    command = ["nsenter", "--net=" + lab.netns("n1"), sys.executable, "-I", "-c", RELAY]
    with (
        EchoServer(["nsenter", "--net=" + lab.netns("n2")], f"{NET}2"),
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as client,
    ):
        try:
            yield client
        finally:
            client.kill()


def read(client, seconds):
    return client.stdout.read(99) if select.select([client.stdout], [], [], seconds)[0] else b""


async def count_bytes(plane, link):
    """Return the bytes that wait on a link, apart from the lab's heartbeats, which are shorter than the test's messages."""
    await asyncio.sleep(0.1)
    return sum(burst.size for burst in (await plane.list_held())[link] if burst.size >= 20)


async def release_all(plane, link):
    await plane.release({link: len((await plane.list_held())[link])})


async def test_a_request_and_its_answer_arrive_only_when_each_is_released(lab, plane):
    evidence = await plane.shape("1", [OUT, BACK], hold=1)
    assert evidence["in_place"] and {(pair["proof"], pair["measured"]["arrived"]) for pair in evidence["pairs"]} == {("probe", 0)}
    with connect(lab) as client:
        assert read(client, 5) == b"connected"
        client.stdin.write(b"a" * 30)
        assert read(client, 0.7) == b""  # TCP repeats the request meanwhile
        assert (await count_bytes(plane, OUT) // 30, await count_bytes(plane, BACK)) == (1, 0)
        await release_all(plane, OUT)
        assert await count_bytes(plane, BACK) // 30 == 1 and read(client, 0) == b""
        await release_all(plane, BACK)
        assert read(client, 2) == b"a" * 30
        client.stdin.write(b"b" * 30)
        assert read(client, 0.1) == b""
        healed = await plane.undo("1")
        assert healed["in_place"] and healed["exercised"] and not healed["idle"], healed
        assert read(client, 3) == b"b" * 30
    assert await plane.list_held() == {} and await plane.traces() == []


async def test_a_link_is_held_until_its_last_hold_ends_and_then_keeps_its_delay(lab, plane):
    assert (await plane.shape("1", [OUT], hold=1))["in_place"] and (await plane.shape("2", [OUT], hold=1))["in_place"]
    delayed = await plane.shape("3", [OUT], delay_ms=20)
    assert delayed["in_place"] and delayed["pairs"][0]["proof"] == "rule"
    assert (await plane.undo("1"))["in_place"] and "1" not in lab.hears("n2") and (await plane.list_held())[OUT]
    assert (await plane.undo("2"))["in_place"] and "1" in lab.hears("n2")
    assert (await plane.undo("3"))["exercised"]


async def test_a_release_does_not_cross_a_partition(lab, plane):
    assert (await plane.shape("1", [OUT], hold=1))["in_place"] and (await plane.cut("2", [OUT]))["in_place"]
    before = lab.ask("n2")["heard"]["1"]
    assert (await plane.list_held())[OUT]
    await release_all(plane, OUT)
    await asyncio.sleep(0.1)
    assert lab.ask("n2")["heard"]["1"] == before
    assert (await plane.heal())["healed"] and "1" in lab.hears("n2")


@pytest.mark.parametrize("dies", ["agent", "harness"])
def test_a_hold_ends_with_its_owner(lab, dies):
    with bare_agent(lab.agent_argv()) as ask:
        ask("open", run=lab.run_id)
        assert ask("shape", token="1", pairs=[list(OUT)], nodes=lab.places(), quality={"hold": 1})["in_place"]
        assert "1" not in lab.hears("n2")
        (ask.process.kill if dies == "agent" else ask.process.stdin.close)()
        until(lambda: "1" in lab.hears("n2", 0.1), 3)
