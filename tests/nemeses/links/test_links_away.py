"""Tests of link faults while a node is down without an address: other links are affected at once, and its own when it is back."""

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.core.protocols.cluster import NodeLocation
from testkit.nemeses.lab import Lab, needs_lab

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab]


@pytest.fixture(scope="module")
def lab():
    made = Lab()
    yield made
    made.close()


@pytest.fixture
async def plane(lab):
    made = AgentBackend(lab, lambda event: None, lambda line: None)
    await made.open()
    here, away = lab.place, {"n3"}

    async def place(node):
        return NodeLocation([], "", []) if node in away else await here(node)

    lab.place, made.away = place, away
    yield made
    lab.place = here
    await made.close()


BOTH = [("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n3", "n1")]


@pytest.mark.slow
async def test_partition_reaches_a_down_node_when_it_is_back(lab, plane):
    evidence = await plane.cut("1", BOTH)
    assert evidence["in_place"] and "why" not in evidence, evidence
    waits = {(pair["src"], pair["dst"]): pair.get("waits") for pair in evidence["pairs"]}
    words = "n3 is down: the fault applies to its links once it restarts"
    assert waits == {("n1", "n2"): None, ("n2", "n1"): None, ("n1", "n3"): words, ("n3", "n1"): words}
    assert lab.hears("n2") == {"3", "3v6"}
    plane.away.clear()  # n3 has an address again
    await plane.renew(["n3"])
    assert lab.hears("n1") == set() and lab.hears("n3") == {"2", "2v6"}
    figures = await plane.undo("1")
    assert figures["in_place"] and figures["idle"] == [] and lab.hears("n1") == {"2", "2v6", "3", "3v6"}


@pytest.mark.slow
async def test_partition_of_only_a_down_node_is_not_verified(plane):
    evidence = await plane.cut("1", [("n1", "n3")])
    assert not evidence["in_place"] and evidence["why"] == "n3 is down: the fault applies to its links once it restarts"


@pytest.mark.slow
async def test_degraded_link_reaches_a_down_node_when_it_is_back(lab, plane):
    evidence = await plane.shape("1", BOTH, delay_ms=40.0)
    assert evidence["in_place"], evidence
    assert [pair["dst"] for pair in evidence["pairs"] if pair.get("waits")] == ["n3", "n1"]
    plane.away.clear()
    await plane.renew(["n3"])
    assert any("198.18.77.3" in trace for trace in await plane.traces())
    assert (await plane.undo("1"))["in_place"]
