"""Tests of delays, rate limits and resets in relay mode, and that faults on single packets are refused there."""

import asyncio
import time

import pytest

from splitbrain.harness.clusters.backends.relay_degradation import mechanisms
from splitbrain.harness.clusters.backends.relay_partitions import RelayPartitions
from splitbrain.harness.clusters.local.links import RelayLinks
from tests.harness.relay_nodes import NET, PORT, RUN, Nodes

pytestmark = pytest.mark.cluster


class Up:
    running, pids = True, ()


async def up(node):
    return Up()


@pytest.fixture
async def relayed():
    nodes, links = Nodes(), RelayLinks(RUN)
    await asyncio.gather(*(nodes.start(i) for i in (1, 2, 3)))
    await links.open({f"n{i}": {"relay": f"{NET}{100 + i}", "listen": f"{NET}{i}", "ports": [PORT]} for i in (1, 2, 3)})
    try:
        yield nodes, RelayPartitions(links, up)
    finally:
        await links.close()
        await nodes.close()


async def took_ms(nodes, i, j):
    start = time.monotonic()
    assert await nodes.call(i, j) == f"n{j} heard hello"
    return (time.monotonic() - start) * 1e3


@pytest.mark.slow
async def test_delay_affects_only_its_pair_until_undone(relayed):
    nodes, cuts = relayed
    await took_ms(nodes, 1, 2)
    assert await took_ms(nodes, 1, 2) < 40
    found = await cuts.shape("1", [("n1", "n2")], {"delay_ms": 100.0})
    assert found["in_place"] and found["pairs"][0]["proof"] == "probe" and found["pairs"][0]["measured"]["delay_ms"] >= 100, found
    more = await cuts.shape("2", [("n1", "n2"), ("n2", "n1")], {"delay_ms": 40.0})
    assert more["in_place"], more
    assert 180 <= await took_ms(nodes, 1, 2) < 250  # 100 + 40 there, 40 back
    assert await took_ms(nodes, 3, 2) < 40 or await took_ms(nodes, 3, 2) < 40  # its first call makes the connection
    figures = await cuts.undo("1")
    assert figures["exercised"] and figures["in_place"] and figures["pairs"][0]["bytes"] >= 6, figures
    assert 80 <= await took_ms(nodes, 1, 2) < 130
    assert (await cuts.undo("2"))["in_place"]
    assert await took_ms(nodes, 1, 2) < 40
    assert cuts.traces() == []


@pytest.mark.slow
async def test_rate_limit_applies_and_a_partition_overrides_it(relayed):
    nodes, cuts = relayed
    found = await cuts.shape("1", [("n1", "n2")], {"rate_kbit": 400.0})
    assert found["in_place"] and found["pairs"][0]["measured"]["delay_ms"] >= 200, found  # 10,000 bytes at 50 bytes a ms
    assert (await cuts.cut("2", [("n1", "n2")]))["in_place"]
    assert await nodes.call(1, 2) == "nothing"
    figures = await cuts.undo("2")
    assert figures["exercised"] and figures["in_place"], figures
    assert (await cuts.undo("1"))["in_place"]


async def test_reset_breaks_only_the_connections_of_its_pair(relayed):
    nodes, cuts = relayed
    for i, j in ((1, 2), (2, 1), (1, 3)):
        await took_ms(nodes, i, j)
    found = await cuts.shapes.reset([("n1", "n2"), ("n2", "n1")])
    assert found["connections"] == 2 and found["exercised"] and found["pairs"][0]["before"] == 2, found
    assert await nodes.call(1, 3) == "n3 heard hello"
    assert (await cuts.shapes.reset([("n2", "n3")]))["exercised"] is False


def test_packet_faults_are_refused_with_a_reason():
    found = mechanisms("relays")
    assert {effect for effect, each in found.items() if each.works} == {"shape:delay", "shape:rate", "reset"}
    assert "packets cannot be lost" in found["shape:loss"].why and "timer" in found["flap"].why
    found = mechanisms("a network that carries messages", lossy=True)
    assert {effect for effect, each in found.items() if each.works} == {"shape:delay", "shape:rate", "shape:loss"}
    assert all("can only be delayed" in each.why for each in found.values() if not each.works)
